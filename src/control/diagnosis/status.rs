//! The findings of each node in words, as `why`, `replab status` and reports show them.

use replab_cluster::symptom::Symptom;
use replab_cluster::work::loss_status::LossStatus;
use replab_cluster::work::stale_share::StaleShare;
use replab_cluster::{Cluster, LabStage, Node};
use replab_data::NodeName;
use replab_data::text::{count_with_noun, format_bytes};
use serde::{Deserialize, Serialize};

use crate::Diagnoser;
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::findings::Finding;

/// A busy standby is often behind by less than this many bytes, which isn't worth a mention.
const NOTABLE_LAG_BYTES: u64 = 1024 * 1024;

/// The state of the whole lab: `replab status --json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Whether the lab has started and all nodes are healthy, apart from empty ones. Warnings don't change it.
    pub healthy: bool,
    /// Whether replab itself is running late, so that a hanging server is noticed later.
    #[serde(default)]
    pub overloaded: bool,
    pub nodes: Vec<NodeStatus>,
    /// What each change of the primary has lost, and whether each pair of primaries has the same rows.
    #[serde(default)]
    pub losses: Vec<LossStatus>,
}

/// The state of one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub name: NodeName,
    /// "primary", "standby" or "restored copy" at its last sample; None if it has never answered.
    pub role: Option<String>,
    pub upstream: Option<NodeName>,
    /// Bytes of its upstream's WAL that a standby hasn't replayed; None if that is unknown.
    pub lag_bytes: Option<u64>,
    /// How many subscriptions it has, in all databases.
    #[serde(default)]
    subscriptions: usize,
    /// Whether it was seen working, and so has no problems.
    pub healthy: bool,
    /// Whether a sandbox's readers are getting stale rows from it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_stale_reads: bool,
    /// What doesn't work now.
    pub problems: Vec<Diagnosis>,
    /// Where harm is growing, or a safeguard is missing.
    #[serde(default)]
    pub warnings: Vec<Diagnosis>,
}

impl NodeStatus {
    /// Its problems, and then its warnings.
    pub fn findings(&self) -> impl Iterator<Item = &Diagnosis> {
        self.problems.iter().chain(&self.warnings)
    }

    /// The sentence about a node without problems.
    pub fn describe_health(&self) -> String {
        let name = &self.name;
        if self.has_stale_reads {
            return format!(
                "{name} is working, but some of its reads are stale, because commits return before it has replayed \
                 them. To prevent that, make it a synchronous standby, and use `commit remote_apply`"
            );
        }
        if !self.warnings.is_empty() {
            return format!(
                "{name} is working, but has {}",
                count_with_noun(self.warnings.len() as u64, "warning")
            );
        }

        match (self.role.as_deref(), &self.upstream) {
            (Some("standby"), Some(upstream)) => {
                let lag = self.lag_bytes.filter(|bytes| *bytes >= NOTABLE_LAG_BYTES);
                let behind = lag.map_or(String::new(), |bytes| format!(", {} behind", format_bytes(bytes)));
                format!("{name} is healthy: it is streaming from {upstream} and replaying{behind}")
            }
            _ if self.subscriptions > 0 => {
                format!("{name} is healthy: changes are arriving, but this check doesn't compare rows")
            }
            (Some(role), _) => format!("{name} is a healthy {role}"),
            (None, _) => format!("{name} is healthy"),
        }
    }
}

/// The state of all nodes of all groups.
pub fn cluster_status(cluster: &Cluster) -> ClusterStatus {
    let nodes: Vec<NodeStatus> = cluster
        .iter()
        .map(Diagnoser)
        .flat_map(Diagnoser::node_statuses)
        .collect();
    let mut problems = nodes.iter().flat_map(|node| &node.problems);
    ClusterStatus {
        healthy: cluster.shared.stage == LabStage::Live
            && problems.all(|problem| problem.state == Symptom::Empty.word()),
        overloaded: cluster.shared.is_overloaded,
        nodes,
        losses: cluster.loss_statuses(),
    }
}

impl<'a> Diagnoser<'a> {
    /// The state of each node of this group.
    pub fn node_statuses(self) -> Vec<NodeStatus> {
        self.group.nodes.iter().map(|node| self.status_of(node)).collect()
    }

    /// The state of one node.
    pub(crate) fn status_of(self, node: &'a Node) -> NodeStatus {
        let role = if node.is_restored {
            Some("restored copy")
        } else if node.is_primary() {
            Some("primary")
        } else {
            node.is_standby().then_some("standby")
        };
        let lag = if node.is_responding() { node.progress.lag } else { None };

        let (problems, warnings): (Vec<_>, Vec<_>) = self.findings_of(node).into_iter().partition(Finding::is_problem);
        let in_words = |findings: &[Finding]| findings.iter().map(|finding| self.diagnose(finding)).collect();
        NodeStatus {
            name: node.name.clone(),
            role: role.map(str::to_owned),
            upstream: node.upstream.clone(),
            lag_bytes: lag.map(|lag| lag.bytes),
            subscriptions: node.subscriptions().len(),
            healthy: problems.is_empty(),
            has_stale_reads: !self.shared.lesson.is_playing
                && self.readers.stale_share_of(&node.name) > Some(StaleShare::None),
            problems: in_words(&problems),
            warnings: in_words(&warnings),
        }
    }
}
