//! The desired cluster: nodes, groups, regions and subscriptions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::archive::{ArchiveMode, ONE_GROUP_ONLY};
use crate::patroni::PatroniPlan;

/// A primary has at most this many standbys.
pub const MAX_STANDBYS: u32 = 16;

/// The cluster that startup creates and `reset` returns to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// Nodes in the order of display; a node without upstream is a primary.
    pub nodes: Vec<NodePlan>,
    /// Settings for every node, besides the lab's own.
    pub settings: BTreeMap<String, String>,
    /// Where the clients are; if None, where the first primary of their group is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<RegionName>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub distances: Vec<Distance>,
    /// Which group receives another group's writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<Subscription>,
    /// Whether applications get an empty database and its superuser, instead of the lab's database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub test_database: bool,
    /// `archive_mode` of every node, with the lab's `archive_command`.
    #[serde(default, skip_serializing_if = "ArchiveMode::is_off")]
    pub archive: ArchiveMode,
    /// Whether Patroni takes the cluster over, and with what.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patroni: Option<PatroniPlan>,
}

impl Topology {
    /// The usual topology: primary p with standbys s1 to sN.
    pub fn primary_with_standbys(standbys: u32) -> Self {
        Self {
            nodes: primary_and_standbys("p", "s", standbys as usize, None),
            ..Self::default()
        }
    }

    /// A primary and two standbys under Patroni.
    pub fn under_patroni(plan: PatroniPlan) -> Self {
        Self {
            patroni: Some(plan),
            ..Self::primary_with_standbys(2)
        }
    }

    /// Groups a, b, c and so on, each with so many standbys. Every group subscribes to all others.
    pub fn with_primaries(count: usize, standbys: usize) -> Self {
        let groups: Vec<GroupName> = ('a'..='z')
            .take(count)
            .map(|letter| valid_node_name(&letter.to_string()))
            .collect();
        let mut topology = Self::default();
        for to in &groups {
            topology
                .nodes
                .extend(primary_and_standbys(to.as_str(), to.as_str(), standbys, Some(to)));
            for from in groups.iter().filter(|from| *from != to) {
                topology.subscriptions.push(Subscription {
                    from: from.clone(),
                    to: to.clone(),
                    forwards: false,
                });
            }
        }
        topology
    }

    /// This topology with the lab's archive in this mode. Fails if the archive is on and there are several groups.
    pub fn with_archive(self, archive: ArchiveMode) -> Result<Self, &'static str> {
        if archive.is_off() || self.groups().len() < 2 {
            Ok(Self { archive, ..self })
        } else {
            Err(ONE_GROUP_ONLY)
        }
    }

    /// The oldest major version that works; None if all do. Subscriptions need 16, which brought `origin = none`, and
    /// applies changes with the rights of the table's owner.
    pub fn min_postgres_major(&self) -> Option<u32> {
        (!self.subscriptions.is_empty()).then_some(16)
    }

    /// Whether links must pass relays: for distant regions, and for subscriptions.
    pub fn needs_relays(&self) -> bool {
        !self.distances.is_empty() || !self.subscriptions.is_empty()
    }

    /// The first primary of a group.
    pub fn primary_of(&self, group: &GroupName) -> Option<&NodeName> {
        self.nodes
            .iter()
            .find(|n| n.upstream.is_none() && n.group.as_ref() == Some(group))
            .map(|n| &n.name)
    }

    /// The node without upstream; with several groups, the first group's.
    pub fn primary(&self) -> Option<&NodeName> {
        self.primaries().next()
    }

    /// The nodes without upstream, one for each group.
    pub fn primaries(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.iter().filter(|n| n.upstream.is_none()).map(|n| &n.name)
    }

    /// The groups' names, in the order of their first nodes; a lab of one group has None.
    pub fn groups(&self) -> Vec<Option<GroupName>> {
        let mut names: Vec<Option<GroupName>> = Vec::new();
        for node in &self.nodes {
            if !names.contains(&node.group) {
                names.push(node.group.clone());
            }
        }
        names
    }
}

/// A primary, and standbys whose names are `standby_prefix` and a number.
fn primary_and_standbys(
    primary: &str,
    standby_prefix: &str,
    standbys: usize,
    group: Option<&GroupName>,
) -> Vec<NodePlan> {
    let plan = |text: &str, upstream| NodePlan {
        name: valid_node_name(text),
        upstream,
        group: group.cloned(),
        region: None,
    };
    let standbys = (1..=standbys).map(|n| plan(&format!("{standby_prefix}{n}"), Some(valid_node_name(primary))));
    std::iter::once(plan(primary, None)).chain(standbys).collect()
}

fn valid_node_name(text: &str) -> NodeName {
    text.parse()
        .unwrap_or_else(|_| unreachable!("a letter, with or without a number, is a name"))
}

/// One node of a topology.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePlan {
    /// Its name, also its `application_name` and the name of its slot.
    pub name: NodeName,
    /// The node that it follows; None for a primary.
    pub upstream: Option<NodeName>,
    /// Its group; None in a lab of one group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupName>,
    /// Its region; None in a single-region lab.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<RegionName>,
}

impl NodePlan {
    /// A primary in a lab of one group.
    pub fn new_primary(name: NodeName) -> Self {
        Self {
            name,
            upstream: None,
            group: None,
            region: None,
        }
    }
}

/// The text of a group's marker row: which lab and group the rows belong to.
pub fn lab_identity_text(lab: &str, group: Option<&GroupName>) -> String {
    group.map_or_else(|| lab.to_owned(), |name| format!("{lab}/{name}"))
}

/// Logical replication from one group to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The group that publishes.
    pub from: GroupName,
    /// The group that subscribes.
    pub to: GroupName,
    /// Whether it also forwards what the publisher got from others (`origin = any`, else `none`).
    #[serde(default)]
    pub forwards: bool,
}

impl Subscription {
    /// The name of the subscription, and of its slot on the publisher: `a_to_b`.
    pub fn name(&self) -> String {
        format!("{}_to_{}", self.from, self.to)
    }

    /// The value of the option `origin`.
    pub fn origin_option(&self) -> &'static str {
        if self.forwards { "any" } else { "none" }
    }
}

/// The name of a group, with the same rules as a node's name.
pub type GroupName = NodeName;

/// The name of a region, with the same rules.
pub type RegionName = NodeName;

/// The distance between two regions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Distance {
    /// The two regions, in any order.
    pub between: [RegionName; 2],
    /// The round trip in microseconds; half of it each way.
    pub round_trip_us: u64,
}

impl Distance {
    /// Whether it is the distance between these two.
    pub fn is_between(&self, a: &RegionName, b: &RegionName) -> bool {
        let [one, other] = &self.between;
        (one, other) == (a, b) || (other, one) == (a, b)
    }
}
