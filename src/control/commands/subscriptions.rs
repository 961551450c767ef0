//! Subscriptions between groups: create, drop and reconnect them, and skip a change.

use replab_cluster::command::{CommandOrigin, SubscriptionCommand};
use replab_cluster::effect::Effect;
use replab_cluster::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use replab_cluster::{Model, ModelMut};
use replab_data::action::{Action, SqlRights};
use replab_data::nodes::topology::{GroupName, Subscription};
use replab_data::outcome::OpOutput;
use replab_data::primaries::ResolvedSubscription;
use replab_data::primaries::shared_rows::ConflictPolicy;
use replab_data::tone::Tone;
use replab_data::{Lsn, NodeName};

use crate::commands::checks::{require_idle_subscriptions, require_primary, require_stable_topology};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for SubscriptionCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        require_idle_subscriptions(model)?;
        match self {
            Self::Reconnect => validate_reconnect(model),
            Self::Skip { from, to } => blocked_subscription(model, from, to).map(drop),
            Self::Join { .. } => validate_join(self, model),
            Self::Leave(_) => subscriptions_to_change(self, model).map(drop),
            Self::ConflictPolicy(_) | Self::Ddl(_) | Self::DisableOnError(_)
                if model.shared.subscription_status.is_empty() =>
            {
                Err("no groups share rows here; `replab up --masters 2` opens a lab with two that do".to_owned())
            }
            Self::Ddl(_) => require_healthy_subscriptions(model),
            Self::ConflictPolicy(_) | Self::DisableOnError(_) => Ok(()),
        }
    }

    fn confirmation_warning(&self, _: Model) -> String {
        match self {
            Self::Reconnect | Self::ConflictPolicy(_) | Self::Join { .. } | Self::Ddl(_) | Self::DisableOnError(_) => {
                String::new()
            }
            Self::Leave(group) => format!(
                "From then on, the other groups' writes won't reach {group}, and {group}'s writes won't reach them."
            ),
            Self::Skip { from, to } => {
                format!(
                    "{to} will skip a whole transaction from {from}: whatever else it changed will be missing on \
                     {to} too."
                )
            }
        }
    }

    fn start(&self, model: &mut ModelMut, origin: CommandOrigin) -> Result<Started, String> {
        Ok(Started::Work(match self {
            Self::Reconnect => {
                let node = model.primary.clone().ok_or("there is no primary")?;
                Action::Reconnect {
                    node,
                    subscriptions: model.view().resolved_subscriptions(),
                }
            }
            Self::Join { .. } => Action::Join(
                subscriptions_to_change(self, model.view())?,
                model.shared.conflict_policy,
            ),
            Self::Leave(_) => Action::Leave(subscriptions_to_change(self, model.view())?),
            Self::DisableOnError(on) => Action::DisableOnError(all_subscriptions(model.view())?, *on),
            Self::Ddl(text) => Action::Ddl {
                text: text.clone(),
                nodes: subscribed_primaries(model.view()),
                subscriptions: all_subscriptions(model.view())?,
                lesson: model.shared.lesson.sql_rights(origin) != SqlRights::Superuser,
            },
            Self::ConflictPolicy(policy) => Action::SetConflictPolicy {
                nodes: subscribed_primaries(model.view()),
                policy: *policy,
            },
            Self::Skip { from, to } => {
                let (status, end) = blocked_subscription(model.view(), from, to)?;
                Action::Skip {
                    subscription: status.name(),
                    node: status.subscriber.clone(),
                    end,
                }
            }
        }))
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        if let Self::ConflictPolicy(policy) = self {
            model.shared.conflict_policy = *policy;
        }

        let missed = if let OpOutput::Reconnected { missed, .. } = ended.outcome {
            missed.as_slice()
        } else {
            &[]
        };

        if let Ok(mut changed) = subscriptions_to_change(self, model.view()) {
            changed.retain(|subscription| !missed.iter().any(|(name, _)| *name == subscription.plan.name()));
            let names: Vec<String> = changed.iter().map(|subscription| subscription.plan.name()).collect();
            model.shared.subscriptions.retain(|plan| !names.contains(&plan.name()));

            if let Self::Join { .. } = self {
                let plans = changed.into_iter().map(|subscription| subscription.plan);
                model.shared.subscriptions.extend(plans);
            } else {
                model
                    .shared
                    .subscription_status
                    .retain(|status| !names.contains(&status.name()));
            }
        }

        let OpOutput::Reconnected { moved, new_slots, .. } = ended.outcome else {
            return Vec::new();
        };
        // Even after a switchover, a new slot leaves out what a subscriber hadn't received.
        if let Some(group) = &model.group.group_name
            && !new_slots.is_empty()
            && !model.view().has_row_gap()
        {
            model.shared.suspect_gaps(group, None);
        }

        for subscription in moved {
            if let Some(status) = model
                .shared
                .subscription_status
                .iter_mut()
                .find(|status| status.name() == subscription.plan.name())
            {
                status.publisher.clone_from(&subscription.publisher);
                status.subscriber.clone_from(&subscription.subscriber);
            }
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        match (self, ended.outcome) {
            (Self::Reconnect, OpOutput::Reconnected { new_slots, missed, .. }) => {
                describe_reconnect(model, new_slots, missed)
            }
            (Self::Skip { from, to }, _) => {
                let text = format!(
                    "{to} is skipping that transaction from {from}. `diff {from} {to}` shows which rows differ"
                );
                (Tone::Warn, text)
            }
            (
                Self::Join {
                    sides: [a, b], one_way, ..
                },
                _,
            ) => {
                let back = if *one_way {
                    String::new()
                } else {
                    format!(", and {a} gets {b}'s")
                };
                (
                    Tone::Good,
                    format!("{b} gets {a}'s writes from now on{back}; existing rows are not copied"),
                )
            }
            (Self::Leave(group), OpOutput::Reconnected { missed, .. }) if !missed.is_empty() => {
                let each: Vec<&str> = missed.iter().map(|(_, why)| why.as_str()).collect();
                (
                    Tone::Bad,
                    format!(
                        "{group} has not left completely: {}. `leave {group}` tries again",
                        each.join("; ")
                    ),
                )
            }
            (Self::Leave(group), _) => (Tone::Warn, format!("{group} no longer publishes or subscribes")),
            (
                Self::ConflictPolicy(policy @ (ConflictPolicy::LastWriter | ConflictPolicy::FirstWriter)),
                OpOutput::Unpublished(parts),
            ) => {
                let text = describe_policy(*policy, subscribed_primaries(model).len());
                let parts = parts.join(" and ");
                (
                    Tone::Warn,
                    format!("{text}. A publication leaves out {parts}, so the copies can differ there"),
                )
            }
            (Self::ConflictPolicy(policy), _) => (
                Tone::Good,
                describe_policy(*policy, subscribed_primaries(model).len()).to_owned(),
            ),
            (Self::DisableOnError(true), _) => {
                let text = "PostgreSQL now disables a subscription that can't apply a change. `resolve` or `skip` enables it again";
                (Tone::Plain, text.to_owned())
            }
            (Self::DisableOnError(false), _) => (
                Tone::Plain,
                "a subscription now retries a change that it can't apply. One that is already disabled stays disabled"
                    .to_owned(),
            ),
            (Self::Ddl(_), OpOutput::SchemaChanged(change)) => (
                if change.is_clean() { Tone::Good } else { Tone::Warn },
                change.describe(),
            ),
            // A stored result may have no comparison.
            (Self::Ddl(_), _) => (
                Tone::Good,
                "every group has the change. New tables and columns are replicated from now on".to_owned(),
            ),
            (Self::Reconnect, _) => (Tone::Plain, format!("{self}: done")),
        }
    }
}

fn validate_join(command: &SubscriptionCommand, model: Model) -> ValidationResult {
    // `origin = none` came with PostgreSQL 16: without it two servers would send each other's changes back for
    // ever.
    let major_version = model
        .shared
        .postgres
        .split('.')
        .next()
        .and_then(|n| n.parse::<u32>().ok());
    if let Some(major @ ..16) = major_version {
        return Err(format!(
            "groups on PostgreSQL {major} can't get each other's writes: that needs 16 or newer"
        ));
    }

    for subscription in subscriptions_to_change(command, model)? {
        let from = &subscription.publisher;
        let to = &subscription.subscriber;
        if model.is_link_cut(from, to) {
            return Err(format!(
                "the link between {from} and {to} is cut: `heal {from} {to}` first"
            ));
        }
    }
    Ok(())
}

/// The subscriptions that `join` creates or `leave` drops. Every other command gives an empty error.
fn subscriptions_to_change(command: &SubscriptionCommand, model: Model) -> Result<Vec<ResolvedSubscription>, String> {
    let exists = |plan: &Subscription| {
        model
            .shared
            .subscriptions
            .iter()
            .any(|existing| existing.name() == plan.name())
    };

    let plans: Vec<Subscription> = match command {
        SubscriptionCommand::Join { sides: [a, b], .. } if a == b => return Err(format!("{a} can't join itself")),
        SubscriptionCommand::Join {
            sides: [a, b],
            one_way,
            forwards,
        } => {
            let plan = |from: &GroupName, to: &GroupName| Subscription {
                from: from.clone(),
                to: to.clone(),
                forwards: *forwards,
            };
            let mut new = vec![plan(a, b)];
            if !one_way {
                new.push(plan(b, a));
            }

            new.retain(|plan| !exists(plan));
            if new.is_empty() {
                return Err(format!("{b} already subscribes to {a}"));
            }
            new
        }
        SubscriptionCommand::Leave(group) => {
            require_group(model, group)?;
            let involves_group = |plan: &&Subscription| [&plan.from, &plan.to].contains(&group);
            let dropped: Vec<Subscription> = model
                .shared
                .subscriptions
                .iter()
                .filter(involves_group)
                .cloned()
                .collect();
            if dropped.is_empty() {
                return Err(format!("{group} neither publishes nor subscribes"));
            }
            dropped
        }
        SubscriptionCommand::Reconnect
        | SubscriptionCommand::Skip { .. }
        | SubscriptionCommand::ConflictPolicy(_)
        | SubscriptionCommand::Ddl(_)
        | SubscriptionCommand::DisableOnError(_) => {
            return Err(String::new());
        }
    };

    plans
        .into_iter()
        .map(|plan| resolve_subscription(model, plan))
        .collect()
}

/// The subscriptions of the whole lab that have a status, between the servers that are primaries now.
fn all_subscriptions(model: Model) -> Result<Vec<ResolvedSubscription>, String> {
    let has_status = |plan: &&Subscription| {
        model
            .shared
            .subscription_status
            .iter()
            .any(|status| status.name() == plan.name())
    };
    model
        .shared
        .subscriptions
        .iter()
        .filter(has_status)
        .map(|plan| resolve_subscription(model, plan.clone()))
        .collect()
}

/// Finds the servers of a subscription: the current primaries of its two groups.
fn resolve_subscription(model: Model, plan: Subscription) -> Result<ResolvedSubscription, String> {
    let publisher = primary_of(model, &plan.from)?;
    let subscriber = primary_of(model, &plan.to)?;
    Ok(ResolvedSubscription {
        plan,
        publisher,
        subscriber,
    })
}

fn require_group(model: Model, group: &GroupName) -> ValidationResult {
    if model.shared.group_names.contains(group) {
        return Ok(());
    }

    let names: Vec<&str> = model.shared.group_names.iter().map(GroupName::as_str).collect();
    match names.as_slice() {
        [] => Err("this lab has one group; `replab up --masters 2` opens a lab with two groups".to_owned()),
        names => Err(format!(
            "there is no group {group}; the groups are {}",
            names.join(", ")
        )),
    }
}

fn validate_reconnect(model: Model) -> ValidationResult {
    require_stable_topology(model)?;
    if model.resolved_subscriptions().is_empty() {
        return Err("this primary neither publishes nor subscribes".to_owned());
    }
    require_primary(model.primary_node())
}

fn require_healthy_subscriptions(model: Model) -> ValidationResult {
    let is_stopped = |s: &&SubscriptionStatus| !s.state.is_healthy() && s.state != SubscriptionState::Unseen;
    let Some(stopped) = model.shared.subscription_status.iter().find(is_stopped) else {
        return Ok(());
    };
    Err(format!(
        "{} isn't receiving {}'s writes: `why {}` shows the cause and the next step",
        stopped.to, stopped.from, stopped.subscriber
    ))
}

fn primary_of(model: Model, group: &GroupName) -> Result<NodeName, String> {
    require_group(model, group)?;
    model
        .shared
        .primaries
        .get(group)
        .cloned()
        .ok_or_else(|| format!("{group} has no primary"))
}

/// The subscription that can't apply a change, and where the transaction with that change ends.
fn blocked_subscription<'a>(
    model: Model<'a>,
    from: &GroupName,
    to: &GroupName,
) -> Result<(&'a SubscriptionStatus, Lsn), String> {
    let status = model
        .shared
        .subscription_status
        .iter()
        .find(|status| status.from == *from && status.to == *to);
    let status = status.ok_or_else(|| format!("{to} does not subscribe to {from}"))?;

    match (status.state, status.stuck_at) {
        (SubscriptionState::Failing | SubscriptionState::Disabled, Some(end)) => Ok((status, end)),
        (SubscriptionState::Failing | SubscriptionState::Disabled, None) => Err(format!(
            "{}'s log doesn't yet show which transaction it can't apply",
            status.subscriber
        )),
        _ => Err(format!("{to} is applying {from}'s writes: there is nothing to skip")),
    }
}

/// The primaries of all groups that subscribe to others or are subscribed to.
pub(super) fn subscribed_primaries(model: Model) -> Vec<NodeName> {
    let shares = |group: &GroupName| {
        model
            .shared
            .subscription_status
            .iter()
            .any(|status| [&status.from, &status.to].contains(&group))
    };
    model
        .shared
        .primaries
        .iter()
        .filter(|(group, _)| shares(group))
        .map(|(_, node)| node.clone())
        .collect()
}

fn describe_policy(policy: ConflictPolicy, servers: usize) -> &'static str {
    match policy {
        ConflictPolicy::Off => {
            "the conflict policy is off: a duplicate key stops replication. Other changes are applied, or skipped where their row is gone"
        }
        ConflictPolicy::LastWriter if servers > 2 => {
            "when two writes change the same row of replab.items, the later one wins, and the losing client is not \
             notified. But with more than two servers an update can arrive before the row that it changes. It is \
             skipped there, and the copies differ: `diff` shows that"
        }
        ConflictPolicy::LastWriter => {
            "when two writes change the same row of replab.items, the later one wins, on every server. The other one \
             is lost, and its client is not notified"
        }
        ConflictPolicy::Owners => "a row can be changed only where it was created. Clients of other groups are refused",
        ConflictPolicy::FirstWriter => {
            "when two servers each write a row once, the earlier write wins. If one server writes both before and \
             after the other, the copies stay different"
        }
    }
}

/// The journal message for `reconnect`. `new_slots` has the groups for which a slot was created; `missed` has the name
/// of each subscription that wasn't reconnected, and why.
fn describe_reconnect(model: Model, new_slots: &[GroupName], missed: &[(String, String)]) -> (Tone, String) {
    let node = model.primary.as_ref().map_or("?", NodeName::as_str);
    let group = model.group_name.as_ref().map_or("the group", GroupName::as_str);
    if !missed.is_empty() {
        let each = missed
            .iter()
            .map(|(name, why)| format!("{name} ({why})"))
            .collect::<Vec<_>>()
            .join(", ");
        let text =
            format!("not all of {group}'s subscriptions point to {node}: {each}; `reconnect in {group}` tries again");
        return (Tone::Bad, text);
    }

    let moved = format!("{node} is the primary of {group} now, and the subscriptions use {node}");
    if new_slots.is_empty() && model.has_row_gap() {
        return (
            Tone::Warn,
            format!("{moved}. The primaries' rows may differ now; `verify` counts what is missing where"),
        );
    }
    if new_slots.is_empty() {
        return (Tone::Good, format!("{moved}; `verify` counts what has not arrived"));
    }

    let whom = new_slots.iter().map(GroupName::as_str).collect::<Vec<_>>().join(", ");
    let text = format!(
        "{moved}. {node} had no slot for {whom}, so the lab created one. Older writes that had not arrived stay missing; `verify` counts them"
    );
    (Tone::Warn, text)
}
