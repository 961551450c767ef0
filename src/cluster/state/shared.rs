//! What all groups of a lab have in common: time, engine, links, operations and journal.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use replab_data::network::links::{Links, Traffic};
use replab_data::network::regions::Regions;
use replab_data::nodes::psql::ConnectionId;
use replab_data::nodes::sql_result::SqlResult;
use replab_data::nodes::topology::{GroupName, Subscription, Topology};
use replab_data::outcome::Platform;
use replab_data::primaries::shared_rows::{ConflictPolicy, DiffResult};
use replab_data::work::comparison::ComparisonTable;
use replab_data::work::exam::{Grade, Trial};
use replab_data::work::shop::ShopActivity;
use replab_data::work::trace::CommitTrace;
use replab_data::{NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::CommandOrigin;
use crate::decisions::Decisions;
use crate::journal::Journal;
use crate::lesson_policy::LessonPolicy;
use crate::nodes::psql::PsqlSession;
use crate::nodes::sql_sessions::SqlSessionStatus;
use crate::nodes::statements::Statement;
use crate::nodes::watch::Watch;
use crate::old_rules::OldRule;
use crate::primaries::conflict_row::ConflictRow;
use crate::primaries::delivery::Delivery;
use crate::primaries::differences::Difference;
use crate::primaries::row_checks::RowCheck;
use crate::primaries::row_gaps::RowGap;
use crate::primaries::subscriptions::SubscriptionStatus;
use crate::symptom::Badge;
use crate::work::dumps::Dumps;
use crate::work::marked_write::MarkedWrite;
use crate::work::other_writers::OtherWriters;
use crate::{Fault, Op};

/// Whether the lab starts, runs, or has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LabStage {
    /// The nodes are being created.
    #[default]
    Starting,
    Live,
    /// Bring-up or `reset` failed, for this reason.
    Failed(String),
}

/// The state that all groups share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Shared {
    /// The time of the latest message.
    pub now: Stamp,
    /// Whether the lab is starting, live or failed.
    pub stage: LabStage,
    /// The lab's id.
    pub lab: String,
    /// The names of the groups; empty in a lab of one group.
    pub group_names: Vec<GroupName>,
    /// "docker" or "process".
    pub runtime: String,
    /// The image, or the directory with PostgreSQL's programs.
    pub source: String,
    /// The server's version, once known.
    pub postgres: String,
    /// What `reset` returns to.
    pub topology: Topology,
    /// Whether actions are refused.
    pub read_only: bool,

    // Bring-up, and the machine.
    /// What bring-up is doing.
    pub phase: String,
    /// How long bring-up took, in milliseconds, once it is done.
    pub bring_up_ms: Option<u64>,
    /// What can be done to nodes and links here, once known.
    pub platform: Platform,
    /// Since when the engine hasn't answered, and why.
    pub engine_down: Option<(Stamp, String)>,
    /// Free bytes on the disk of the nodes' data at the last sample; None where that can't be seen.
    pub disk_free: Option<u64>,
    /// The writer stops when fewer bytes are free; 0 turns that off.
    pub disk_floor: u64,
    /// Whether the writer has stopped for that reason.
    pub disk_low: bool,

    // Faults and distances.
    /// The faults of all links, also of links that don't exist yet.
    pub links: Links,
    /// In a lab of several groups: the faults of all nodes, each with the number of its group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub node_faults: Vec<(usize, Fault)>,
    /// The badges of all groups, if there are several: a group sees only its own nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub badges: Vec<Badge>,
    /// Where nodes and clients are. Faults come on top of the distances.
    pub regions: Regions,

    // Logical replication between the groups.
    /// The primary of each named group.
    pub primaries: BTreeMap<GroupName, NodeName>,
    /// Which group subscribes to which now; `topology` has the initial set.
    pub subscriptions: Vec<Subscription>,
    /// The status of each subscription.
    pub subscription_status: Vec<SubscriptionStatus>,
    /// The status of the subscriptions between groups that were created by hand. The lab only shows them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) unplanned_status: Vec<SubscriptionStatus>,
    /// What each subscription has confirmed to its publisher, by the subscription's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) deliveries: BTreeMap<String, Delivery>,
    /// Rows that will never reach another primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub row_gaps: Vec<RowGap>,
    /// The lab's own comparisons, one for each pair of groups that exchange their writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub row_checks: Vec<RowCheck>,
    /// Two groups, and the last comparison of their copies.
    pub copies: Option<([GroupName; 2], DiffResult)>,
    /// When `copies` was last compared.
    pub compared_at: Stamp,
    /// The comparisons whose differences are still there, as far as the lab knows; oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<Difference>,
    /// See [`Self::current_conflict_row`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) conflict_row: Option<ConflictRow>,
    pub conflict_policy: ConflictPolicy,

    // The results of measurements and exams.
    /// The last measurements of `compare`, one table for each subject.
    pub comparisons: Vec<ComparisonTable>,
    /// The last two traced commits, the latest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traces: Vec<CommitTrace>,
    /// The last trial of an exam, its grade, and why.
    pub exam: Option<(Trial, Grade, String)>,
    /// What the shop did in the last trial of the command `exam`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shop: Option<ShopActivity>,
    /// The traffic of the links.
    pub traffic: Vec<Traffic>,

    // Writes that aren't the lab's own.
    /// Whether programs other than the lab's own have connected to its servers.
    pub has_external_clients: bool,
    pub other_writers: OtherWriters,
    /// The files in which repairs have saved those writes.
    pub dumps: Dumps,

    // Delays of replab itself.
    /// When replab last resumed after a stall: no server is to blame for silence before that.
    pub stall_ended_at: Option<Stamp>,
    /// Whether replab's own timers are firing late.
    pub is_overloaded: bool,
    pub(crate) overload_ended_at: Option<Stamp>,

    // Recording and replay.
    /// Empty, except in the replay of a recording that holds no decisions.
    pub old_rules: BTreeSet<OldRule>,
    #[serde(skip)]
    pub decisions: Decisions,
    /// When a replay first failed to do what the recorded lab did.
    pub drifted_at: Option<Stamp>,

    // The user's and the lesson's SQL.
    /// The result of the last `sql`, and its node.
    pub sql: Option<(NodeName, SqlResult)>,
    /// The last statements of `sql` and of psql, the oldest first.
    pub statements: VecDeque<Statement>,
    /// The results of the last operations that ran SQL.
    pub sql_results: BTreeMap<OpId, SqlResult>,
    /// The query of `watch`, and its results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watch: Option<Watch>,
    /// The row of `write 1`, and which servers have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub marked_write: Option<MarkedWrite>,
    /// The persistent sessions, by their own names, which have the syntax of a node's.
    pub sessions: BTreeMap<NodeName, SqlSessionStatus>,
    /// The open connections of psql.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub psql_sessions: BTreeMap<ConnectionId, PsqlSession>,

    // Commands.
    /// How the last operations ended, for a lesson that waits for them: the error, if there was one.
    pub finished_ops: BTreeMap<OpId, Option<String>>,
    /// Operations in progress.
    pub ops: BTreeMap<OpId, Op>,
    /// The number of the next operation.
    pub next_op: u64,
    pub journal: Journal,
    pub lesson: LessonPolicy,
}

impl Shared {
    /// The image that the nodes' containers are created from; None where nodes are processes.
    pub fn container_image(&self) -> Option<&str> {
        (self.runtime == "docker").then_some(&self.source)
    }

    /// Whether the lab's steps can be shown as commands for a shell: these name the nodes' containers.
    pub fn can_show_steps_as_shell(&self) -> bool {
        self.container_image().is_some()
    }

    /// Whether a command is a part of the running trial, not an action of the learner.
    pub fn is_from_exam(&self, origin: CommandOrigin) -> bool {
        matches!(
            (origin, &self.exam),
            (CommandOrigin::External(_), Some((_, Grade::Running, _)))
        )
    }
}
