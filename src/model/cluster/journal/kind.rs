//! What a journal entry is about. Code and tests decide by this, never by the entry's sentence.

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::cluster::command::Command;
use crate::vocabulary::error_report::ErrorReport;
use crate::vocabulary::terms::WalStatus;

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
    /// The writer pauses or resumes because of `--disk-floor`.
    DiskFloor,

    // A node.
    Started(NodeName),
    Exited(NodeName),
    /// One of its server processes was killed.
    Crash(NodeName),
    /// Whether it answers the lab's samples.
    Reachability(NodeName),
    SlowStop,
    OutOfMemory(NodeName),
    SharedMemoryFull(NodeName),
    DiskFull(NodeName),
    PortChanged(NodeName),
    LockWait(NodeName),
    SessionEnded,
    /// Why it has a problem.
    Cause(NodeName),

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

    // Replication.
    /// The state of a standby's connection to its upstream.
    LinkState(NodeName),
    /// The name of a slot, and its new status.
    SlotStatus(String, WalStatus),
    ForeignSlots,
    SettingBelowPrimary(NodeName),
    RecoveryTargetSet(NodeName),
    RecoveryTargetReached(NodeName),
    RuleChanged(NodeName),
    UnknownNameInRule,
    /// The rule counts a connection that may be no standby of the lab.
    ForeignSender,
    /// How many commits wait for a synchronous standby.
    BlockedCommits(usize),
    CommitsLeftBehind,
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
    UnloggedTables,
    HandoverTimings,
    /// A standby still follows the old primary.
    LateStandby,
    LateStandbyReturned,

    // The archive.
    Archiver(NodeName),
    ArchiveHole,
    ArchiveSpace,
    HeartbeatTurnedOff,
    HistoryFileMissing,
    SegmentNotStored,
    ForeignArchiveTimeline,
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
