//! The commands for subscriptions between groups.

use replab_data::nodes::topology::GroupName;
use replab_data::primaries::ResolvedSubscription;
use replab_data::primaries::shared_rows::ConflictPolicy;

use crate::Model;
use crate::command::facts::{CommandFacts, CommandScope, NodeScope};
use crate::command::syntax::spellings;
use crate::primaries::subscriptions::SubscriptionStatus;

#[derive(Clone, Debug, PartialEq)]
pub enum SubscriptionCommand {
    Reconnect,
    Skip {
        from: GroupName,
        to: GroupName,
    },
    ConflictPolicy(ConflictPolicy),
    Join {
        sides: [GroupName; 2],
        one_way: bool,
        forwards: bool,
    },
    Leave(GroupName),
    Ddl(String),
    DisableOnError(bool),
}

spellings! {
    SubscriptionCommand;
    "reconnect" "" "connect a group's subscriptions to its current primary":
        [] => Reconnect;
    "skip" "FROM TO" "let TO skip the whole transaction from FROM that TO can't apply"
        with { is_destructive: true }:
        [from to] => Skip { from, to };
    "join" "GROUP GROUP [one-way] [origin any]" "subscribe two groups to each other's new writes; one-way: only the second subscribes; origin any: forwarded writes, too":
        [a b] => Join { sides: [a, b], one_way: false, forwards: false };
        [a b "one-way"] => Join { sides: [a, b], one_way: true, forwards: false };
        [a b "origin" "any"] => Join { sides: [a, b], one_way: false, forwards: true };
        [a b "one-way" "origin" "any"] => Join { sides: [a, b], one_way: true, forwards: true };
    "leave" "GROUP" "drop all subscriptions from and to a group"
        with { is_destructive: true }:
        [group] => Leave(group);
    "ddl" "SQL" "run DDL on the primaries of all groups; they commit it only if it gives the same definitions and rows on each"
        with { free_text_from: Some(0) }:
        [(text..)] => Ddl(text);
    "disable-on-error" "on | off" "on: PostgreSQL disables a subscription that can't apply a change; off: the subscription retries":
        ["on"] => DisableOnError(true);
        ["off"] => DisableOnError(false);
    "conflict-policy" "last-writer | first-writer | owners | off" "resolve conflicts in replab.items with triggers; owners: only the group that created a row may change it; off: PostgreSQL's default":
        [(policy..)] => ConflictPolicy(policy);
}

impl SubscriptionCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        match self {
            Self::Reconnect => CommandFacts {
                validated_against: NodeScope::AllNodes,
                uses_subscriptions: true,
                ..CommandFacts::default()
            },
            Self::ConflictPolicy(_) | Self::Join { .. } | Self::Ddl(_) | Self::DisableOnError(_) => CommandFacts {
                scope: CommandScope::Lab,
                uses_subscriptions: true,
                ..CommandFacts::default()
            },
            Self::Leave(_) | Self::Skip { .. } => CommandFacts {
                scope: CommandScope::Lab,
                needs_confirmation: true,
                uses_subscriptions: true,
                ..CommandFacts::default()
            },
        }
    }
}

impl Model<'_> {
    /// The subscriptions from and to this group, between the servers that are primaries now.
    pub fn resolved_subscriptions(self) -> Vec<ResolvedSubscription> {
        let Some(group) = self.group_name.as_ref() else {
            return Vec::new();
        };

        let subscription = |status: &SubscriptionStatus| {
            let plan = self
                .shared
                .subscriptions
                .iter()
                .find(|plan| plan.name() == status.name())?
                .clone();
            let publisher = self.shared.primaries.get(&plan.from)?.clone();
            let subscriber = self.shared.primaries.get(&plan.to)?.clone();
            Some(ResolvedSubscription {
                plan,
                publisher,
                subscriber,
            })
        };

        self.shared
            .subscription_status
            .iter()
            .filter(|status| [&status.from, &status.to].contains(&group))
            .filter_map(subscription)
            .collect()
    }
}
