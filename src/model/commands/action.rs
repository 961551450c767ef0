//! The actions that `drive` executes, as values.

use std::ops::RangeInclusive;

use crate::model::commands::{ArchiveAction, PowerAction, RejoinMethod, Sql};
use crate::model::failover::lineage;
use crate::model::network::links::Links;
use crate::model::network::regions::Regions;
use crate::model::nodes::topology::Topology;
use crate::model::primaries::shared_rows::{ConflictKind, ConflictPolicy, ReplicationPair};
use crate::model::primaries::subscriptions::ResolvedSubscription;
use crate::model::replication::sync_rule::SyncRule;
use crate::model::restore::plan::RestoreAction;
use crate::model::work::comparison::{BenchTarget, ComparisonSubject};
use crate::model::work::trace::TracePlan;
use crate::model::{Lsn, NodeName};

/// An action for `drive`. Each value is self-contained, so that `drive` makes no decisions.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    BringUp(Topology),
    Reset(Topology),
    ApplyRule {
        node: NodeName,
        rule: SyncRule,
        nudge: bool,
    },
    Set {
        nodes: Vec<NodeName>,
        name: String,
        value: String,
    },
    File {
        node: NodeName,
        file: &'static str,
        line: String,
    },
    Files(NodeName),
    CancelWaiting {
        node: NodeName,
        terminate: bool,
    },
    Power(PowerAction, NodeName),
    Promote(NodeName),
    Follow {
        standby: NodeName,
        upstream: NodeName,
    },
    FollowAll {
        standbys: Vec<NodeName>,
        upstream: NodeName,
    },
    /// Asks how much WAL they have. `counts`: only the number of answers matters, so nothing that may still arrive is waited for.
    PollStandbys {
        standbys: Vec<NodeName>,
        fence: Option<NodeName>,
        after_ms: u64,
        counts: bool,
    },
    Failover {
        node: NodeName,
        rule: Option<SyncRule>,
        standbys: Vec<NodeName>,
    },
    Switchover {
        old: NodeName,
        node: NodeName,
        rule: Option<SyncRule>,
        standbys: Vec<NodeName>,
    },
    Rejoin {
        node: NodeName,
        source: NodeName,
        method: Option<RejoinMethod>,
        histories: lineage::HistoryPair,
        /// The clients of this group: only their rows are counted.
        clients: RangeInclusive<u32>,
    },
    Add {
        name: NodeName,
        upstream: NodeName,
    },
    Restore(RestoreAction),
    AddFresh(NodeName),
    AddEmpty(NodeName),
    /// Runs one line of `sh` on a node.
    Shell {
        node: NodeName,
        script: String,
    },
    Remove {
        node: NodeName,
        upstream: Option<NodeName>,
    },
    Raise {
        node: NodeName,
        settings: Vec<(String, u64)>,
    },
    Replay {
        node: NodeName,
        pause: bool,
    },
    Links(Links),
    Archive(ArchiveAction),
    /// Sets the delays between the regions.
    SetRegions(Regions),
    /// Reads this query from every node once.
    Watch(String),
    /// Two nodes write the same row, each before it has the other's write.
    Conflict(ConflictKind, ReplicationPair),
    Diff(ReplicationPair, Option<String>),
    /// Both get the rows of one of them: `keep` is its index, 0 or 1.
    Resolve {
        pair: ReplicationPair,
        keep: usize,
        table: Option<String>,
    },
    /// Connects a group's subscriptions to its new primary.
    Reconnect {
        node: NodeName,
        placed: Vec<ResolvedSubscription>,
    },
    /// Creates subscriptions, and lets their servers use the same conflict policy as the others.
    Join(Vec<ResolvedSubscription>, ConflictPolicy),
    /// Drops subscriptions.
    Leave(Vec<ResolvedSubscription>),
    SetConflictPolicy {
        nodes: Vec<NodeName>,
        policy: ConflictPolicy,
    },
    /// Sets `disable_on_error`: a subscription that can't apply a change is disabled, or retries.
    DisableOnError(Vec<ResolvedSubscription>, bool),
    /// Runs the same DDL on these nodes. `placed`: the subscriptions between them; `lesson`: with a lesson's privileges.
    Ddl {
        text: String,
        nodes: Vec<NodeName>,
        placed: Vec<ResolvedSubscription>,
        lesson: bool,
    },
    /// Two groups change the same rows for a while.
    Contend(ReplicationPair),
    /// Provokes every conflict under every conflict policy, then restores the given policy.
    Rehearse {
        pair: ReplicationPair,
        nodes: Vec<NodeName>,
        policy: ConflictPolicy,
    },
    /// The subscription skips the transaction that ends at `end`.
    Skip {
        subscription: String,
        node: NodeName,
        end: Lsn,
    },
    /// Measures several alternatives.
    Compare(ComparisonSubject, BenchTarget),
    /// Commits one transaction, and records its messages.
    Trace(TracePlan),
    Verify(Vec<NodeName>),
    Sql {
        sql: Sql,
        /// Whether its session must be opened first.
        opens: bool,
        /// Whether it fails if the server has ended its session since the last statement. Otherwise it runs in a new one.
        reports_session_end: bool,
        rights: SqlRights,
    },
}

/// Whose rights a statement has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlRights {
    Superuser,
    /// Those of the lesson's role, which are limited to the lab's database.
    Lesson,
    /// The same, and the administration that can't run a program or reach a file: for the learner in an untrusted lesson.
    Learner,
}
