//! The results of actions, and the progress of long ones.

use serde::{Deserialize, Serialize};

use crate::archive::segment::Segment;
use crate::error_report::ErrorReport;
use crate::failover::PollAnswer;
use crate::failover::histories::Rejoined;
use crate::nodes::sample::Sample;
use crate::nodes::sql_result::{Execution, SqlResult};
use crate::nodes::topology::GroupName;
use crate::nodes::watch::WatchAnswer;
use crate::primaries::ResolvedSubscription;
use crate::primaries::row_changes::ContentionResult;
use crate::primaries::schema_change::SchemaChange;
use crate::primaries::shared_rows::{ConflictKind, ConflictOutcome, ConflictPolicy, DiffResult};
use crate::restore::RestoreOutput;
use crate::work::comparison::ComparisonTable;
use crate::work::dumps::DumpFile;
use crate::work::node_rows::ClusterReading;
use crate::work::trace::CommitTrace;
use crate::work::write_ids::WriteIds;
use crate::{ExactStep, Lsn, NodeName};

/// What can be done to nodes and links where the lab runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Platform {
    /// Why links are direct and can't be cut; None where they pass relays.
    pub direct_links: Option<String>,
    /// Why the relays run in a container on the nodes' network; None where they run in this program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sidecar_reason: Option<String>,
    /// Why `freeze` is refused. Only a recording without decisions can have it, and needs it to replay that refusal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_freezer: Option<String>,
}

/// The result of an operation that succeeded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum OpOutput {
    /// Success, and nothing more to report.
    Plain,
    /// The lab is up.
    BroughtUp {
        /// Milliseconds from the first request until all standbys streamed.
        ms: u64,
        postgres: String,
        /// The system identifier of the cluster; with several groups, of the first group's.
        system_identifier: u64,
        /// The system identifiers of the other groups, in their order.
        #[serde(default)]
        others: Vec<u64>,
        /// The first sample of each node, so that a command can follow at once.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        samples: Vec<(NodeName, Sample)>,
        /// What can be done to nodes and links here.
        #[serde(flatten)]
        platform: Platform,
    },
    /// A synchronous rule is in force on a node, as PostgreSQL reports it.
    Rule {
        /// `synchronous_standby_names`, verbatim.
        names: String,
    },
    Promoted {
        /// Its new timeline.
        timeline: u32,
        /// Where that timeline forked off.
        fork: Option<Lsn>,
        /// `synchronous_standby_names` in the node's own files.
        names: String,
    },
    /// The standbys reported their positions; the old primary is fenced now if the poll asked for that.
    StandbysPolled(Vec<PollAnswer>),
    /// Another node is the primary now, and the upstream of the others.
    HandedOver(HandoverResult),
    /// Standbys got a new upstream.
    Followed {
        /// Standbys that did not get it, and why.
        missed: Vec<(NodeName, String)>,
        /// Standbys that got it, and don't stream yet.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        waiting: Vec<NodeName>,
    },
    /// A standby was restarted or repointed, and doesn't stream yet.
    NotStreaming,
    /// A standby was removed, but its slot on this upstream could not be dropped.
    SlotLeft(NodeName),
    /// A later command killed the node before its shutdown had finished.
    KilledMeanwhile,
    /// The change was made, but the command fails, because it has left standbys that can't stream.
    Incomplete {
        output: Box<Self>,
        /// Those standbys, and what is wrong with each.
        broken: Vec<(NodeName, String)>,
    },
    /// A node is a standby again.
    Rejoined(Rejoined),
    /// A backup was taken or restored, or a restored copy was read.
    Restore(Box<RestoreOutput>),
    /// This many sessions were cancelled or terminated.
    Sessions(u64),
    /// The rows of the nodes were read.
    Verified(ClusterReading),
    Sql(SqlResult),
    /// The lines of a server's files that differ from the defaults.
    Files(SqlResult),
    /// The first answer of each node to a watched query.
    Watched(Vec<(NodeName, WatchAnswer)>),
    /// A script succeeded: the end of its output, as one line.
    Printed(String),
    /// The segment that was completed or lost, and why a completed one isn't archived.
    Segment(Segment, Option<String>),
    /// Subscriptions connect to another server now.
    Reconnected {
        /// These subscriptions, with the servers that they connect.
        moved: Vec<ResolvedSubscription>,
        /// Subscribing groups that had no slot on that server, so that a new one was created.
        new_slots: Vec<GroupName>,
        /// Subscriptions that could not be moved, and why.
        missed: Vec<(String, String)>,
    },
    /// Two groups wrote the same row.
    ConflictMade(Box<ConflictOutcome>),
    /// Every kind of conflict was provoked under every conflict policy.
    Rehearsed {
        /// The outcome of each conflict.
        conflicts: Vec<(ConflictPolicy, ConflictKind, ConflictOutcome)>,
        /// For each conflict policy: both groups also changed the same rows for a while.
        contests: Vec<(ConflictPolicy, ContentionResult)>,
    },
    /// Two groups changed the same rows for a while.
    Contended(ContentionResult),
    /// The copies of two groups were compared.
    Diffed(DiffResult),
    /// All primaries have committed a schema change.
    SchemaChanged(SchemaChange),
    /// A conflict policy is set, but a publication leaves these columns or rows out of its table.
    Unpublished(Vec<String>),
    /// Several alternatives were measured side by side.
    Measured(ComparisonTable),
}

/// What is known of a node that was just promoted, and of its standbys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverResult {
    /// Its new timeline.
    pub timeline: u32,
    /// Where that timeline forked off.
    pub fork: Option<Lsn>,
    /// `synchronous_standby_names`, now in its files.
    pub names: String,
    /// Standbys that did not follow in time or could not be changed, and why.
    pub missed: Vec<(NodeName, String)>,
    /// Standbys that follow it.
    pub followed: Vec<NodeName>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpOutcome {
    /// The result, or why it failed.
    pub result: Result<OpOutput, ErrorReport>,
    /// The exact steps (SQL, file lines, engine calls), in order.
    pub steps: Vec<ExactStep>,
}

/// Progress of a long operation. It is sent at once: the writer and the screen must not wait for the operation's end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Milestone {
    /// The old primary has stopped, as requested.
    Stopped,
    /// This standby has all WAL of the old primary.
    Chosen(NodeName),
    /// This node accepts writes.
    Open(NodeName),
    /// All other nodes that answer follow it.
    Followed,
    /// These unlogged tables are empty on the node that was promoted; or why they could not be listed.
    UnloggedTables(NodeName, Result<Vec<String>, String>),
    /// The rows that only the rejoining node has were counted; nothing is deleted yet.
    Counted(WriteIds),
    /// Rows of this node that the operation is about to discard were saved in this file, or couldn't be.
    Dumped(NodeName, Result<DumpFile, String>),
    /// A statement is about to be sent to the backend with this process id.
    Sending(i32),
    /// A statement has ended, with or without an answer.
    Executed(Execution),
    /// Some of the cases to compare are measured.
    Measured(ComparisonTable),
    /// More of a traced commit was observed. For a commit that is blocked, this also comes after the operation's end.
    Traced(Box<CommitTrace>),
}
