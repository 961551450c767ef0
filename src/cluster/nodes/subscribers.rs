//! Subscriptions that the lab didn't plan, such as those that a user creates between any two servers. `primaries`
//! follows the planned ones.

use replab_data::log::logged_errors::LoggedError;
use replab_data::nodes::sample::{Role, Sample};
use replab_data::nodes::setup::SampledSubscription;
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};

use crate::journal::EntryKind;
use crate::primaries::subscriptions::{SubscriptionState as State, SubscriptionStatus};
use crate::{Cluster, Model, ModelMut, Node, Op};

/// A subscription counts as failing for this long after an error: by default PostgreSQL tries again after five seconds.
const FAILING_MS: u64 = 7_000;
/// A worker that still receives this long after the last error has got past it.
const RECOVERED_MS: u64 = 3_000;

impl Cluster {
    /// Each subscription that the lab didn't plan: "the subscription shop on b".
    pub fn describe_unplanned_subscriptions(&self) -> Vec<String> {
        let mut all = Vec::new();
        for group in self.iter() {
            for node in group.nodes.iter().filter(|node| node.is_primary()) {
                let rows = group.unplanned_subscriptions(node);
                all.extend(rows.map(|row| format!("the subscription {} on {}", row.name, node.name)));
            }
        }
        all
    }
}

impl<'a> Model<'a> {
    /// A node's subscriptions, without those between groups that the lab manages.
    fn unplanned_subscriptions(self, node: &'a Node) -> impl Iterator<Item = &'a SampledSubscription> {
        node.setup()
            .into_iter()
            .flat_map(|setup| &setup.subscriptions)
            .filter(move |row| !self.is_planned(row))
    }

    fn is_planned(self, row: &SampledSubscription) -> bool {
        self.shared.subscriptions.iter().any(|plan| plan.name() == row.name)
    }

    /// One of a node's unplanned subscriptions that doesn't stream, else any, with its state in a word.
    pub fn worst_subscription(self, node: &Node) -> Option<(&SampledSubscription, &'static str)> {
        let all = node.setup()?.subscriptions.iter().filter(|row| !self.is_planned(row));
        all.map(|row| (row, self.subscription_word(node, row)))
            .min_by_key(|(_, state)| *state == "streaming")
    }

    fn subscription_word(self, node: &Node, row: &SampledSubscription) -> &'static str {
        let is_cut = row
            .publisher
            .node
            .as_ref()
            .is_some_and(|from| self.is_link_cut(from, &node.name));
        match self.subscription_state(node, row) {
            state @ (State::Unseen | State::Disabled) => state.word(),
            _ if is_cut => "cut",
            State::Failing => "failing",
            State::Idle | State::Silent | State::Missing => "disconnected",
            state @ (State::Copying | State::Streaming | State::Connected) => state.word(),
        }
    }

    pub fn subscription_state(self, node: &Node, row: &SampledSubscription) -> State {
        let failed_at = node.reported.subscription_errors.get(&row.key());
        let failing_ms = if row.receives { RECOVERED_MS } else { FAILING_MS };
        if !node.is_responding() {
            State::Unseen
        } else if !row.enabled {
            State::Disabled
        } else if failed_at.is_some_and(|at| self.shared.now.ms_since(*at) < failing_ms) {
            State::Failing
        } else if row.copies {
            State::Copying
        } else if row.receives {
            State::Streaming
        } else {
            State::Idle
        }
    }
}

/// The unplanned subscriptions from one group to another, as the screen draws them. A pair of groups has one arrow in
/// each direction: that of its planned subscription, else of its worst unplanned one.
pub(crate) fn unplanned_status(cluster: &Cluster) -> Vec<SubscriptionStatus> {
    let mut all = Vec::new();
    for group in cluster.iter().filter(|group| group.group_name.is_some()) {
        let Some(node) = group.primary_node() else { continue };
        all.extend(
            group
                .unplanned_subscriptions(node)
                .filter_map(|row| status_of(cluster, group, node, row)),
        );
    }

    let planned = &cluster.shared.subscriptions;
    all.retain(|one| !planned.iter().any(|plan| plan.from == one.from && plan.to == one.to));
    all.sort_by_key(|one| (one.from.clone(), one.to.clone(), one.state.is_healthy()));
    all.dedup_by_key(|one| (one.from.clone(), one.to.clone()));
    all
}

/// The status of an unplanned subscription of `node`; None unless the publisher is a node of another group. The
/// heartbeat may not be published, so the lag is unknown.
fn status_of(cluster: &Cluster, target: Model, node: &Node, row: &SampledSubscription) -> Option<SubscriptionStatus> {
    let publisher = row.publisher.node.as_ref()?;
    let source_number = cluster.group_index_of_node(publisher)?;
    if source_number == target.number {
        return None;
    }

    let source = cluster.group_at(source_number);
    let publisher_is_down = source.node(publisher).is_some_and(Node::is_down);
    let failed_at = node.reported.subscription_errors.get(&row.key()).copied();
    let state = target.subscription_state(node, row);
    let error = node.last_error_of(row);

    // PostgreSQL counts an unreachable publisher as an error, too.
    let is_unreachable =
        state == State::Failing && (publisher_is_down || error.is_some_and(LoggedError::is_connection_error));

    let last_error = match error {
        Some(error) if state == State::Failing && !is_unreachable => Some(error.message().to_owned()),
        _ => None,
    };

    Some(SubscriptionStatus {
        from: source.group_name.clone()?,
        to: target.group_name.clone()?,
        publisher: publisher.clone(),
        subscriber: node.name.clone(),
        state: if is_unreachable { State::Idle } else { state },
        publisher_is_down,
        since: Stamp::default(),
        age_us: None,
        lag_us: None,
        errors: row.errors,
        failed_at,
        conflicts: None,
        no_row: None,
        origin_differs: None,
        missing: None,
        last_error,
        stuck_at: None,
        repointed_to: [None, None],
    })
}

/// Reports which of a node's unplanned subscriptions were created, enabled or dropped since the sample `before`, and
/// notes those that have failed.
pub fn report_changes(model: &mut ModelMut, name: &NodeName, before: Option<&Sample>) {
    let view = model.view();
    let now = model.shared.now;
    let Some(node) = view.node(name).filter(|n| n.is_primary()) else {
        return;
    };

    let Some(old) = before
        .filter(|b| b.role == Role::Primary)
        .and_then(|b| b.setup.as_ref())
    else {
        return;
    };

    let uses_subscriptions = |op: &Op| op.command.as_ref().is_some_and(|c| c.facts().uses_subscriptions);
    if view.shared.ops.values().any(uses_subscriptions) {
        return;
    }

    let is_same = |a: &SampledSubscription, b: &SampledSubscription| a.name == b.name && a.database == b.database;
    let mut entries = Vec::new();
    let mut failed = Vec::new();
    for row in view.unplanned_subscriptions(node) {
        let what = &row.name;
        let from = row.describe_publisher();
        let previous = old
            .subscriptions
            .iter()
            .find(|was| is_same(was, row) && was.publisher == row.publisher);
        match previous {
            None => {
                entries.push(format!(
                    "{name} subscribes to {from}: {what}, in database {}",
                    row.database
                ));
            }
            Some(was) if !was.enabled && row.enabled => {
                entries.push(format!("the subscription {what} on {name} is enabled"));
            }
            Some(was) if was.errors < row.errors => failed.push(row.key()),
            Some(_) => {}
        }
    }

    for was in old.subscriptions.iter().filter(|was| !view.is_planned(was)) {
        if !view.unplanned_subscriptions(node).any(|row| is_same(was, row)) {
            entries.push(format!("the subscription {} on {name} was dropped", was.name));
        }
    }

    if let Some(node) = model.node_mut(name) {
        node.reported
            .subscription_errors
            .extend(failed.into_iter().map(|what| (what, now)));
    }

    for text in entries {
        model.log(EntryKind::Subscription, Tone::Plain, text);
    }
}
