//! The cluster as it is now, as values from which another lab or files can be made.

use std::collections::BTreeMap;

use crate::model::nodes::sample::{NodeState, Role};
use crate::model::nodes::topology::{NodePlan, Topology};
use crate::model::{Lab, Model, Node, NodeName};

/// The current cluster, with the changes made since it began.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Present {
    /// Nodes with their upstreams; upstreams come before their standbys.
    pub topology: Topology,
    /// synchronous_standby_names of each primary that has a rule.
    pub rules: BTreeMap<NodeName, String>,
    /// Settings that were changed on single nodes.
    pub own: BTreeMap<NodeName, BTreeMap<String, String>>,
}

impl Lab {
    /// The current cluster, without servers that were initialised separately.
    /// A former primary counts as a standby of the new one, as it will be after its return.
    pub fn present(&self) -> Present {
        let mut nodes: Vec<NodePlan> = self.iter().flat_map(|group| plans(group, self)).collect();
        put_upstreams_first(&mut nodes);
        let topology = Topology {
            nodes,
            subscriptions: self.shared.subscriptions.clone(),
            distances: self.shared.places.distances().cloned().collect(),
            ..self.shared.topology.clone()
        };
        let rule = |group: Model| {
            let names = &group.primary_node()?.sample.as_ref()?.settings.synchronous_standby_names;
            (!names.is_empty()).then(|| Some((group.primary.clone()?, names.clone())))?
        };
        let changed = self.iter().flat_map(|group| &group.group.nodes).filter(|node| !node.changed.is_empty());
        Present {
            topology,
            rules: self.iter().filter_map(rule).collect(),
            own: changed.map(|node| (node.name.clone(), node.changed.clone())).collect(),
        }
    }

    /// Each upstream with its standbys, and which of them are down or frozen: "p (primary) → s1, s2 (frozen)".
    pub fn in_a_line(&self) -> String {
        let followed = |group: Model, node: &Node| group.nodes.iter().any(|n| n.upstream.as_ref() == Some(&node.name));
        let line = |group: Model, node: &Node| {
            let followers = group.nodes.iter().filter(|n| n.upstream.as_ref() == Some(&node.name));
            let followers: Vec<String> = followers.map(|n| node_text(group, n)).collect();
            let arrow = if followers.is_empty() { "" } else { " → " };
            format!("{}{arrow}{}", node_text(group, node), followers.join(", "))
        };
        let heads = |group: Model| -> Vec<String> {
            let heads = group.nodes.iter().filter(|n| n.upstream.is_none() || followed(group, n));
            heads.map(|n| line(group, n)).collect()
        };
        let flows: Vec<String> =
            self.shared.subscription_status.iter().map(|flow| format!("{} → {}", flow.from, flow.to)).collect();
        let flows = if flows.is_empty() { Vec::new() } else { vec![format!("writes also go {}", flows.join(", "))] };
        self.iter().flat_map(heads).chain(flows).collect::<Vec<_>>().join("; ")
    }
}

fn node_text(group: Model, node: &Node) -> String {
    let is_primary =
        node.role() == Some(Role::Primary) || (node.role().is_none() && group.primary.as_ref() == Some(&node.name));
    let words = match node.state {
        NodeState::Frozen => "frozen",
        NodeState::Exited(_) => "down",
        _ if is_primary => "primary",
        NodeState::Created | NodeState::Running | NodeState::Unknown => return node.name.to_string(),
    };
    format!("{} ({words})", node.name)
}

fn plans(group: Model, lab: &Lab) -> Vec<NodePlan> {
    let plan = |node: &Node| NodePlan {
        name: node.name.clone(),
        upstream: node
            .upstream
            .clone()
            .or_else(|| group.primary.clone())
            .filter(|_| group.primary.as_ref() != Some(&node.name)),
        group: group.called.clone(),
        place: lab.shared.places.place(&node.name).cloned(),
    };
    // A server that was initialised separately can't follow another one.
    let is_copy = |node: &&Node| {
        let own = node.sample.as_ref().map(|sample| sample.system_identifier);
        own.zip(group.system_identifier).is_none_or(|(own, wanted)| own == wanted)
    };
    group.nodes.iter().filter(is_copy).map(plan).collect()
}

fn put_upstreams_first(nodes: &mut Vec<NodePlan>) {
    let mut rest = std::mem::take(nodes);
    while !rest.is_empty() {
        let is_ready = |plan: &NodePlan| plan.upstream.as_ref().is_none_or(|up| nodes.iter().any(|n| n.name == *up));
        let (ready, later): (Vec<_>, Vec<_>) = rest.into_iter().partition(is_ready);
        if ready.is_empty() {
            // None of the rest has its upstream in the list.
            return nodes.extend(later);
        }
        nodes.extend(ready);
        rest = later;
    }
}
