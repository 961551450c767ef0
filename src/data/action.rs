//! The actions that `drive` executes, as values.

use std::fmt;
use std::ops::RangeInclusive;

use ServiceAction::{Freeze, Kill, Start, Stop, Thaw};
use serde::{Deserialize, Serialize};

use crate::archive::ArchiveMode;
use crate::archive::segment::Segment;
use crate::failover::histories::HistoryPair;
use crate::failover::wal_reading::WalWork;
use crate::network::links::Links;
use crate::network::regions::Regions;
use crate::nodes::topology::{GroupName, Topology};
use crate::patroni::{Service, ServiceState};
use crate::primaries::ResolvedSubscription;
use crate::primaries::shared_rows::{ConflictKind, ConflictPolicy, ReplicationPair};
use crate::restore::RestoreAction;
use crate::sync_rule::SyncRule;
use crate::work::comparison::{BenchTarget, ComparisonSubject};
use crate::work::dumps::{DumpRequest, ServerDump};
use crate::work::trace::TracePlan;
use crate::{Lsn, NodeName, worded};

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
        histories: HistoryPair,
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

/// What `drive` does for an `ArchiveCommand`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveAction {
    /// Changes the lab's settings. Each node comes with whether its command stays broken.
    Configure(ArchiveMode, Vec<(NodeName, bool)>),
    /// Gives a node the broken `archive_command` (true), or the working one.
    SetBroken(NodeName, bool),
    Switch(NodeName),
    /// Gives a standby the lab's `restore_command`, or takes it away. `upstream` is the server that has the standby's
    /// slot, if that slot is lost.
    Fetch {
        standby: NodeName,
        on: bool,
        upstream: Option<NodeName>,
    },
    Lose(Option<Segment>),
    PutBack(Segment),
}

/// SQL for a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sql {
    /// The node that runs it.
    pub node: NodeName,
    /// The persistent session that runs it; None for a connection of its own.
    pub session: Option<NodeName>,
    pub text: String,
}

impl fmt::Display for Sql {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let session = self
            .session
            .as_ref()
            .map_or(String::new(), |session| format!(":{session}"));
        write!(f, "sql {}{session} {}", self.node, self.text)
    }
}

/// How a node that has left the cluster's history rejoins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RejoinMethod {
    /// By pg_rewind, and not otherwise.
    Rewind,
    /// By a fresh base backup.
    Rebuild,
}

/// What is done to all processes of a node at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerAction {
    /// SIGKILL, as in a crash.
    Kill,
    /// A clean shutdown, in fast mode.
    Stop,
    /// A start after a kill or a stop.
    Start,
    /// A clean shutdown and a start.
    Restart,
    /// SIGSTOP, or the container engine's pause.
    Freeze,
    /// The end of a freeze.
    Thaw,
}

worded! {
    /// What is done to the process of one program.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum ServiceAction {
        Kill = "kill",
        Stop = "stop",
        Start = "start",
        Freeze = "freeze",
        Thaw = "thaw",
    }
}

/// The members of etcd that a command is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdMembers {
    All,
    /// Counted from 1.
    One(u8),
}

impl fmt::Display for EtcdMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::One(number) => number.fmt(f),
        }
    }
}

/// What `drive` does in a lab under Patroni. Requests go to the REST API of `via`.
#[derive(Clone, Debug, PartialEq)]
pub enum PatroniAction {
    Services(ServiceAction, Vec<Service>),
    /// Acts on a node's Patroni and its PostgreSQL.
    Node(PowerAction, NodeName),
    Switchover {
        leader: NodeName,
        candidate: NodeName,
    },
    /// Changes a setting of the dynamic configuration. The value is `on`, `off`, a number or a word.
    Configure {
        via: NodeName,
        name: String,
        value: String,
    },
    /// Chooses the synchronous mode that leads to such a rule on `via`.
    Synchronize {
        via: NodeName,
        rule: SyncRule,
    },
    /// Changes a setting of PostgreSQL, or resets it if the value is `default`.
    SetParameter {
        via: NodeName,
        name: String,
        value: String,
    },
    Watchdog(bool),
    RevokeLease,
}

impl ServiceAction {
    /// The state that it leads to.
    pub fn outcome(self) -> ServiceState {
        match self {
            Kill | Stop => ServiceState::Down,
            Start | Thaw => ServiceState::Running,
            Freeze => ServiceState::Frozen,
        }
    }

    pub fn applies_to(self, state: ServiceState) -> bool {
        match self {
            Kill => state != ServiceState::Down,
            Stop | Freeze => state == ServiceState::Running,
            Start => state == ServiceState::Down,
            Thaw => state == ServiceState::Frozen,
        }
    }

    /// The same for PostgreSQL's processes.
    pub fn power(self) -> PowerAction {
        match self {
            Kill => PowerAction::Kill,
            Stop => PowerAction::Stop,
            Start => PowerAction::Start,
            Freeze => PowerAction::Freeze,
            Thaw => PowerAction::Thaw,
        }
    }
}
