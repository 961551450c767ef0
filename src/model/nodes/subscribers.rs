//! Subscriptions that the lab didn't plan, such as those that a user creates between any two servers. `primaries` follows the planned ones.

use crate::model::lab::journal::{Actor, Tone};
use crate::model::nodes::sample::{Role, Sample};
use crate::model::nodes::setup::SampledSubscription;
use crate::model::{Lab, Model, ModelMut, Node, NodeName};

/// A subscription counts as failing for this long after an error: by default PostgreSQL tries again after five seconds.
const FAILING_MS: u64 = 7_000;

impl SampledSubscription {
    /// The publisher's name, or its address if that is unknown to the lab.
    pub fn describe_publisher(&self) -> String {
        let unknown = || format!("an unknown server ({})", self.publisher.address);
        self.publisher.node.as_ref().map_or_else(unknown, ToString::to_string)
    }
}

impl Lab {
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
        node.setup().into_iter().flat_map(|setup| &setup.subscriptions).filter(move |row| !self.is_planned(row))
    }

    fn is_planned(self, row: &SampledSubscription) -> bool {
        self.shared.subscriptions.iter().any(|plan| plan.name() == row.name)
    }

    /// One of them that doesn't stream, else any, with its state in a word.
    pub fn worst_subscription(self, node: &Node) -> Option<(&SampledSubscription, &'static str)> {
        let all = node.setup()?.subscriptions.iter().filter(|row| !self.is_planned(row));
        all.map(|row| (row, self.subscription_state(node, row))).min_by_key(|(_, state)| *state == "streaming")
    }

    fn subscription_state(self, node: &Node, row: &SampledSubscription) -> &'static str {
        let failed_at = node.reported.subscription_errors.get(&row.name);
        match row {
            _ if !node.is_responding() => "unknown",
            SampledSubscription { enabled: false, .. } => "disabled",
            _ if row.publisher.node.as_ref().is_some_and(|from| self.is_link_cut(from, &node.name)) => "cut",
            _ if failed_at.is_some_and(|at| self.shared.now.ms_since(*at) < FAILING_MS) => "failing",
            SampledSubscription { copies: true, .. } => "copying",
            SampledSubscription { receives: true, .. } => "streaming",
            SampledSubscription { .. } => "disconnected",
        }
    }
}

/// Reports what has become of a node's unplanned subscriptions since the sample `before`.
pub fn report_changes(model: &mut ModelMut, name: &NodeName, before: Option<&Sample>) {
    let (view, now) = (model.view(), model.shared.now);
    let Some(node) = view.node(name).filter(|n| n.is_primary()) else { return };
    let Some(old) = before.filter(|b| b.role == Role::Primary).and_then(|b| b.setup.as_ref()) else { return };
    if view.shared.ops.values().any(|op| op.command.as_ref().is_some_and(|c| c.facts().uses_subscriptions)) {
        return;
    }
    let is_same = |a: &SampledSubscription, b: &SampledSubscription| a.name == b.name && a.database == b.database;
    let (mut news, mut failed) = (Vec::new(), Vec::new());
    for row in view.unplanned_subscriptions(node) {
        let (what, from) = (&row.name, row.describe_publisher());
        match old.subscriptions.iter().find(|was| is_same(was, row) && was.publisher == row.publisher) {
            None => {
                news.push((Tone::Plain, format!("{name} subscribes to {from}: {what}, in database {}", row.database)));
            }
            Some(was) if was.enabled != row.enabled => {
                let (tone, state) = if row.enabled { (Tone::Good, "enabled") } else { (Tone::Warn, "disabled") };
                news.push((tone, format!("the subscription {what} on {name} is {state}")));
            }
            Some(was) if was.errors < row.errors => {
                failed.push(what.clone());
                if node.reported.subscription_errors.get(what).is_none_or(|at| now.ms_since(*at) >= FAILING_MS) {
                    news.push((
                        Tone::Bad,
                        format!("the subscription {what} on {name} fails; the log of {name} says why"),
                    ));
                }
            }
            Some(_) => {}
        }
    }
    let is_gone = |was: &&SampledSubscription| !view.unplanned_subscriptions(node).any(|row| is_same(was, row));
    let gone = old.subscriptions.iter().filter(|was| !view.is_planned(was)).filter(is_gone);
    news.extend(gone.map(|was| (Tone::Plain, format!("the subscription {} on {name} is dropped", was.name))));
    if let Some(node) = model.node_mut(name) {
        node.reported.subscription_errors.extend(failed.into_iter().map(|what| (what, now)));
    }
    for (tone, text) in news {
        model.log(Actor::Lab, tone, text);
    }
}
