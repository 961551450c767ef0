//! A snapshot of the current cluster, from which another lab or files can be created.

use std::collections::BTreeMap;

use replab_data::NodeName;
use replab_data::nodes::topology::{NodePlan, Topology};
use replab_data::text::joined;

use crate::{Cluster, Model, Node};

/// The current cluster, with the changes made since it began.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSnapshot {
    /// Nodes with their upstreams; upstreams come before their standbys.
    pub topology: Topology,
    /// synchronous_standby_names of each primary that has a rule.
    pub rules: BTreeMap<NodeName, String>,
    /// Settings that were changed on single nodes.
    pub node_settings: BTreeMap<NodeName, BTreeMap<String, String>>,
}

impl Cluster {
    /// The current cluster, without servers that were initialised separately.
    /// A former primary counts as a standby of the new one, as it will be after its return.
    pub fn snapshot(&self) -> ClusterSnapshot {
        let topology = Topology {
            nodes: sort_upstreams_first(self.iter().flat_map(current_node_plans).collect()),
            subscriptions: self.shared.subscriptions.clone(),
            distances: self.shared.regions.distances().cloned().collect(),
            archive: self.first_group().archive.mode,
            ..self.shared.topology.clone()
        };

        let rule = |group: Model| {
            let names = group.sync_rule_text().filter(|names| !names.is_empty())?;
            Some((group.primary.clone()?, names.to_owned()))
        };
        let changed = self
            .groups
            .iter()
            .flat_map(|group| &group.nodes)
            .filter(|node| !node.changed_settings.is_empty());

        ClusterSnapshot {
            topology,
            rules: self.iter().filter_map(rule).collect(),
            node_settings: changed
                .map(|node| (node.name.clone(), node.changed_settings.clone()))
                .collect(),
        }
    }

    /// Each upstream with its standbys, and which of them are down or frozen: "p (primary) → s1, s2 (frozen)".
    pub fn cluster_summary(&self) -> String {
        let mut parts = Vec::new();
        for group in self.iter() {
            for node in &group.nodes {
                let standbys = group
                    .nodes
                    .iter()
                    .filter(|n| n.follows(&node.name))
                    .map(|n| node_name_with_state(group, n));
                match joined(standbys, ", ").as_str() {
                    "" if node.upstream.is_some() => {}
                    "" => parts.push(node_name_with_state(group, node)),
                    standbys => parts.push(format!("{} → {standbys}", node_name_with_state(group, node))),
                }
            }
        }

        let subscriptions = &self.shared.subscription_status;
        if !subscriptions.is_empty() {
            let each = subscriptions
                .iter()
                .map(|status| format!("{} → {}", status.from, status.to));
            parts.push(format!("writes also go {}", joined(each, ", ")));
        }

        parts.join("; ")
    }
}

fn node_name_with_state(group: Model, node: &Node) -> String {
    let name = &node.name;
    if node.is_frozen() {
        format!("{name} (frozen)")
    } else if node.is_down() {
        format!("{name} (down)")
    } else if node.is_restored {
        format!("{name} (restored copy)")
    } else if node.is_primary() || (node.role().is_none() && group.primary.as_ref() == Some(name)) {
        format!("{name} (primary)")
    } else {
        name.to_string()
    }
}

fn current_node_plans(group: Model) -> Vec<NodePlan> {
    let primary = group.primary.as_ref();
    let upstream_of = |node: &Node| {
        if primary == Some(&node.name) {
            return None;
        }
        node.upstream.as_ref().or(primary).cloned()
    };
    let plan = |node: &Node| NodePlan {
        name: node.name.clone(),
        upstream: upstream_of(node),
        group: group.group_name.clone(),
        region: group.shared.regions.region(&node.name).cloned(),
    };

    // A server that was initialised separately can't follow another one.
    let is_copy = |node: &&Node| {
        let identifier = node.sample.as_ref().map(|sample| sample.system_identifier);
        identifier
            .zip(group.system_identifier)
            .is_none_or(|(of_node, of_group)| of_node == of_group)
    };
    let is_empty = |node: &Node| node.sample.is_none() && node.upstream.is_none() && primary != Some(&node.name);
    group
        .members()
        .filter(is_copy)
        .filter(|node| !is_empty(node))
        .map(plan)
        .collect()
}

fn sort_upstreams_first(mut rest: Vec<NodePlan>) -> Vec<NodePlan> {
    let mut nodes: Vec<NodePlan> = Vec::new();
    loop {
        let is_ready = |plan: &mut NodePlan| {
            plan.upstream
                .as_ref()
                .is_none_or(|up| nodes.iter().any(|n| n.name == *up))
        };
        let ready: Vec<NodePlan> = rest.extract_if(.., is_ready).collect();
        if ready.is_empty() {
            // No remaining node has its upstream in the list: they keep their order.
            return [nodes, rest].concat();
        }

        nodes.extend(ready);
    }
}
