//! A group: the nodes of one WAL history, with their rule, their clients and their ledger.

use std::collections::{BTreeMap, BTreeSet};

use replab_data::failover::histories::Rejoined;
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::topology::GroupName;
use replab_data::sync_rule::SyncRule;
use replab_data::{Lsn, NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::archive::Archive;
use crate::command::Command;
use crate::failover::detector::Detector;
use crate::failover::downtime;
use crate::failover::handover::{Handover, Timeline};
use crate::failover::primary_change::PrimaryChange;
use crate::failover::wal_counts::WalCounts;
use crate::fault_log::FaultSpan;
use crate::incident::IncidentLog;
use crate::nodes::roles::SeenPromotion;
use crate::old_rules::OldRule;
use crate::patroni::Patroni;
use crate::restore::RecoveryLog;
use crate::work::commit_cost::CommitCost;
use crate::work::crash::Crash;
use crate::work::history::ChartHistory;
use crate::work::ledger::Ledger;
use crate::work::verdict::Verification;
use crate::work::{durability_guarantee, readers};
use crate::{LabStage, Model, ModelMut, Node, Writer};

/// A replication group: the nodes that share one WAL history, and their clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// Its index among the groups.
    pub number: usize,
    /// Its name; None if the lab has one group.
    pub group_name: Option<GroupName>,
    /// The nodes, in the order they are shown.
    pub nodes: Vec<Node>,
    /// The node that the lab treats as the primary: the one created or promoted last. None if that one is a standby
    /// now, and no other primary runs.
    pub primary: Option<NodeName>,
    /// A promotion that `primary` is about to follow.
    pub seen_promotion: Option<SeenPromotion>,
    pub system_identifier: Option<u64>,
    /// The message reported when a node's system identifier changed. After that, writes can no longer be verified.
    pub foreign_node: Option<String>,
    /// The clients that write.
    pub writer: Writer,
    /// The clients that read.
    pub readers: readers::Readers,
    /// Whether the heartbeat is on.
    pub heartbeat: bool,
    /// Since when the heartbeat has run on the present primary without a break.
    pub heartbeat_since: Stamp,
    /// The tried and acknowledged writes.
    pub ledger: Ledger,
    /// The rule at the last sample of the primary, for the durability guarantee; None while it may be changing.
    pub sampled_rule: Option<String>,
    /// Whether the rule now in force covers what earlier rules guaranteed.
    pub rule_coverage: durability_guarantee::RuleCoverage,
    /// The strongest rule that a former primary has had since the user last set one.
    pub rule_before_promotion: Option<SyncRule>,
    /// The nodes that `remove` has removed. Their slots may still exist.
    pub removed_nodes: BTreeSet<NodeName>,
    /// The commands that have failed since the last change to the cluster, and when.
    pub failed_commands: Vec<(Stamp, Command)>,
    /// Why a standby promoted since the last reset may not have been the most advanced; the first such reason. Which
    /// guarantees ended with that is in the ledger.
    pub unsafe_election: Option<String>,
    pub detector: Detector,
    /// Failovers and switchovers, oldest first.
    pub handovers: Vec<Handover>,
    /// The changes of the primary since the cluster was built, oldest first.
    pub primary_changes: Vec<PrimaryChange>,
    /// The crashes from which the primary has recovered in a sandbox, oldest first.
    pub crashes: Vec<Crash>,
    /// The transactions in the WAL beyond each fork.
    pub wal_counts: WalCounts,
    /// Standbys that were unreachable at a failover or switchover, and the old primary that they still follow.
    pub late_standbys: BTreeMap<NodeName, NodeName>,
    /// The cluster's timelines, as far as the lab saw them begin.
    pub timelines: Vec<Timeline>,
    /// When a command took a node out of service: the first one counts, until the node is healthy again.
    pub fault_at: BTreeMap<NodeName, Stamp>,
    /// Since when the primary's links are broken.
    pub broken_links: downtime::BrokenLinks,
    /// When each fault began and ended.
    pub fault_log: Vec<FaultSpan>,
    /// Nodes that rejoined: when, and what only they had.
    pub rejoins: Vec<(Stamp, NodeName, Rejoined)>,
    /// Base backups, restore points and restores.
    #[serde(default, skip_serializing_if = "RecoveryLog::is_empty")]
    pub recovery: RecoveryLog,
    /// The result of the last `verify`.
    pub verification: Option<Verification>,
    /// How many waiting commits the journal last reported.
    pub reported_waiting: usize,
    /// The points of the charts.
    pub history: ChartHistory,
    pub commit_cost: CommitCost,
    /// The primary's history and position when the clients were held up. Ask `Model::wal_end_without_heartbeat`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_at_hold_up: Option<(usize, Lsn)>,
    /// The lanes of the timeline.
    pub incidents: IncidentLog,
    /// The WAL archive.
    #[serde(default, skip_serializing_if = "Archive::is_unused")]
    pub archive: Archive,
    /// Patroni and etcd; None in a lab without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub patroni: Option<Patroni>,
}

impl Group {
    pub fn node(&self, name: &NodeName) -> Option<&Node> {
        self.nodes.iter().find(|n| n.name == *name)
    }

    pub fn node_mut(&mut self, name: &NodeName) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|n| n.name == *name)
    }

    /// The standbys that follow `node` directly.
    pub fn standbys_of<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a Node> {
        self.nodes.iter().filter(move |n| n.is_standby() && n.follows(node))
    }

    /// The name itself, or the current primary's if it is the word `primary`.
    pub fn resolve_name<'a>(&'a self, name: &'a NodeName) -> &'a NodeName {
        match &self.primary {
            Some(primary) if name.is_primary_alias() => primary,
            _ => name,
        }
    }

    /// The node that the lab treats as the primary.
    pub fn primary_node(&self) -> Option<&Node> {
        self.primary.as_ref().and_then(|name| self.node(name))
    }

    pub fn node_names(&self) -> impl Iterator<Item = &NodeName> + Clone {
        self.nodes.iter().map(|n| &n.name)
    }
}

impl<'a> Model<'a> {
    /// Why the results of this run are invalid, if they are: the lab did not start, or lost its cluster.
    pub fn abort_reason(self) -> Option<&'a str> {
        match &self.shared.stage {
            LabStage::Failed(why) => Some(why),
            LabStage::Starting | LabStage::Live => self.group.foreign_node.as_deref(),
        }
    }
}

impl ModelMut<'_> {
    /// Records the state in which an operation has left a node, unless a later operation has already changed it.
    pub fn set_node_state_after(&mut self, op: OpId, name: &NodeName, state: NodeState) {
        let Some(node) = self.group.node_mut(name) else { return };
        if node.state_set_by > Some(op) && !self.shared.has_old_rule(OldRule::CommandsOverlap) {
            return;
        }
        node.state_set_by = Some(op);
        self.set_node_state(name, state);
    }

    /// Changes a node's state, unless the engine's event did so already: that often comes earlier, and the first report
    /// sets the time.
    pub fn set_node_state(&mut self, name: &NodeName, state: NodeState) {
        let now = self.shared.now;
        if let Some(node) = self.node_mut(name)
            && std::mem::discriminant(&node.state) != std::mem::discriminant(&state)
        {
            node.state_since = now;
            node.state = state;
            if node.is_down() {
                node.errors.on_exit();
                node.errors.mark_exit_reported();
            }
        }
    }
}
