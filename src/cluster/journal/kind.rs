//! What a journal entry is about. Code and tests decide by this, never by the entry's sentence.

use replab_data::NodeName;
use replab_data::error_report::ErrorReport;
use replab_data::work::writer::Burst;
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::symptom::Symptom;

/// The subject of an entry. Where a state begins and ends, both entries have the same kind, and the tone of the second
/// is `Good`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EntryKind {
    /// A command was accepted. One that needs no work has no further entry.
    Command(Command),
    CommandRefused(Command),
    CommandDone(Command),
    CommandFailed(Command, ErrorReport),
    /// A command has made its change, but has left standbys that can't stream.
    BrokenStandbys,
    /// `heal` leaves a fault as it is.
    NotHealed,
    /// A remark of the lesson.
    Lesson,
    /// The lesson continues, although these commands of a step have failed.
    Skipped(Vec<Command>),
    /// A replay no longer matches its recording.
    Drift,
    /// The entry may have had a password.
    Redacted,

    // The lab itself.
    BringUp,
    /// What the lab can't do on this machine, or does differently.
    Platform,
    Engine,
    RelayContainer,
    /// Whether a container's connections reach this host.
    HostReachability,
    /// replab itself got no CPU time.
    Stalled,
    /// replab itself is running late.
    Overloaded,
    /// The writer pauses or resumes because of `--disk-floor`.
    DiskFloor,

    // A node.
    Started(NodeName),
    Exited(NodeName),
    /// One of its server processes was killed.
    Crash(NodeName),
    /// Whether it answers the lab's samples.
    Reachability(NodeName),
    OutOfMemory(NodeName),
    SharedMemoryFull(NodeName),
    DiskFull(NodeName),
    PortChanged(NodeName),
    SessionEnded,
    /// A problem or a warning, with its cause.
    Finding(NodeName, Symptom),

    // Roles and histories.
    PrimaryChanged,
    SecondPrimary(NodeName),
    /// Its role or its timeline has changed.
    RoleChanged(NodeName),
    UpstreamChanged(NodeName),
    /// It was copied or rewound by hand.
    DataReplaced(NodeName),
    OtherCluster(NodeName),
    Diverged(NodeName),
    TimelineIdClash,
    StrandedRows,
    /// Rows that a command discards on it were saved, or couldn't be.
    Dumped(NodeName),
    /// Its WAL has committed transactions that the primary lacks.
    TransactionsCounted(NodeName),

    // Replication.
    /// The state of a standby's connection to its upstream.
    LinkState(NodeName),
    ForeignSlots,
    SettingBelowPrimary(NodeName),
    RecoveryTargetReached(NodeName),
    RuleChanged(NodeName),
    UnknownNameInRule,
    /// How many commits wait for a synchronous standby.
    BlockedCommits(usize),
    CommitsLeftBehind,
    /// A subscription was created, changed or dropped, or `verify` has found writes that it hasn't delivered.
    Subscription,

    // Failover.
    ProbeRefused,
    PrimaryFailed,
    Fencing,
    ElectionWaits,
    ElectionCancelled,
    Elected,
    /// Another standby has more WAL than the one that is promoted.
    StandbyAhead,
    /// A command changes roles although a node has a finding that may get in its way.
    RiskyRoleChange,
    UnloggedTables,
    HandoverTimings,
    /// A standby still follows the old primary.
    LateStandby,
    LateStandbyReturned,

    // The archive.
    HeartbeatTurnedOff,
    WalFromArchive(NodeName),
    RestoredByHand(NodeName),

    // Patroni.
    LeaderKey,
    PatroniConfig,
    PatroniLog(NodeName),
    PatroniFailed(NodeName),
    ClientsStayBehind,
    EtcdQuorum,
    WatchdogFired(NodeName),

    // The clients.
    WriterTarget,
    ClientLimit,
    /// All writes of a `write` have their results.
    BurstFinished(Burst),
    Trace,
    ExamGraded,
}

impl EntryKind {
    /// The commands that the entry is about.
    pub fn commands(&self) -> &[Command] {
        if let Self::Command(command)
        | Self::CommandRefused(command)
        | Self::CommandDone(command)
        | Self::CommandFailed(command, _) = self
        {
            std::slice::from_ref(command)
        } else if let Self::Skipped(commands) = self {
            commands
        } else {
            &[]
        }
    }
}
