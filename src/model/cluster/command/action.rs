//! The actions that `drive` executes, as values.

use std::ops::RangeInclusive;

use crate::cluster::command::{ArchiveAction, PatroniAction, PowerAction, RejoinMethod, Sql};
use crate::cluster::failover::lineage;
use crate::cluster::failover::wal_counts::WalWork;
use crate::cluster::network::links::Links;
use crate::cluster::network::regions::Regions;
use crate::cluster::nodes::topology::GroupName;
use crate::cluster::nodes::topology::Topology;
use crate::cluster::primaries::shared_rows::{ConflictKind, ConflictPolicy, ReplicationPair};
use crate::cluster::primaries::subscriptions::ResolvedSubscription;
use crate::cluster::replication::sync_rule::SyncRule;
use crate::cluster::restore::plan::RestoreAction;
use crate::cluster::work::comparison::{BenchTarget, ComparisonSubject};
use crate::cluster::work::dumps::{DumpRequest, ServerDump};
use crate::cluster::work::trace::TracePlan;
use crate::{Lsn, NodeName};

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
    /// Asks the standbys how much WAL they have. With `count_only`, only the number of answers matters, so WAL that may
    /// still arrive is not waited for.
    PollStandbys {
        standbys: Vec<NodeName>,
        fence: Option<NodeName>,
        after_ms: u64,
        count_only: bool,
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
    /// Fails if an error in the node's configuration files would keep it from starting again. Otherwise runs the action.
    IfFilesAreValid(NodeName, Box<Self>),
    /// Saves a server's rows, and then runs the action that discards them.
    AfterDump(Box<ServerDump>, Box<Self>),
    Rejoin {
        node: NodeName,
        source: NodeName,
        method: Option<RejoinMethod>,
        histories: lineage::HistoryPair,
        /// The clients of this group: only their rows are counted.
        clients: RangeInclusive<u32>,
        wal: WalWork,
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
    Patroni(PatroniAction),
    /// Sets the delays between the regions.
    SetRegions(Regions),
    /// Reads this query from every node once.
    Watch(String),
    /// Two nodes write the same row, each before it has the other's write.
    Conflict(ConflictKind, ReplicationPair),
    /// Compares these tables, or else all published ones.
    Diff(ReplicationPair, Option<String>),
    /// Runs a conflict or a repair, and then compares these tables between each of its sides and each further group.
    ThenCompareOthers {
        action: Box<Self>,
        pairs: Vec<([GroupName; 2], ReplicationPair)>,
        tables: Option<String>,
        /// False if some writes can't arrive, so that waiting for them is pointless.
        can_compare: bool,
    },
    /// Gives both nodes the rows of one of them: `keep` is its index in the pair, 0 or 1.
    Resolve {
        pair: ReplicationPair,
        keep: usize,
        table: Option<String>,
        /// For the other node's rows.
        dump: DumpRequest,
    },
    /// Connects a group's subscriptions to its new primary.
    Reconnect {
        node: NodeName,
        subscriptions: Vec<ResolvedSubscription>,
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
    /// Runs the same DDL on these nodes. `subscriptions` are those between them. With `lesson`, the DDL runs with
    /// a lesson's privileges.
    Ddl {
        text: String,
        nodes: Vec<NodeName>,
        subscriptions: Vec<ResolvedSubscription>,
        lesson: bool,
    },
    /// Two groups change the same rows for a while.
    Contend(ReplicationPair),
    /// Provokes every conflict under every conflict policy, then restores the given policy.
    Rehearse {
        pair: ReplicationPair,
        nodes: Vec<NodeName>,
        policy: ConflictPolicy,
        /// For the rows of the second node, which its repairs overwrite.
        dump: DumpRequest,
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
    Verify(Vec<NodeName>, WalWork),
    Sql {
        sql: Sql,
        /// Whether its session must be opened first.
        opens: bool,
        /// Whether it fails if the server has ended its session since the last statement. Otherwise it runs in a new
        /// one.
        reports_session_end: bool,
        rights: SqlRights,
        /// Whether a blocked commit is waited for as long as in a session, because the user is watching it.
        is_watched: bool,
    },
}

impl Action {
    /// The action itself, without the dump that may come before it.
    pub fn without_dump(&self) -> &Self {
        if let Self::AfterDump(_, action) = self {
            action
        } else {
            self
        }
    }
}

/// Whose rights a statement has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlRights {
    Superuser,
    /// Those of the lesson's role, which are limited to the lab's database.
    Lesson,
    /// Those of the lesson's role, and also the administrative rights that can't run a program or reach a file. The
    /// learner has these in an untrusted lesson.
    Learner,
}
