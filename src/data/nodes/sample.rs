//! The results of sampling a node: `observe` and `pg` fill these types, and the model keeps them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::archive::ArchiverSample;
use crate::archive::listing::StoreListing;
use crate::archive::segment::SEGMENT_BYTES;
use crate::error_report::ErrorReport;
use crate::failover::wal_reading::WalReading;
use crate::network::links::Traffic;
use crate::nodes::inspection::{BlockedSession, Inspection};
use crate::nodes::setup::{DataCopy, Setup};
use crate::patroni::PatroniObservation;
use crate::terms::{Stream, SyncState, WalStatus};
use crate::work::commit_level::DefaultLevel;
use crate::{Lsn, NodeName};

/// The state of a node's container or process tree, by the engine or the operating system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// Created, but never started.
    #[default]
    Created,
    /// Running; PostgreSQL in it may not answer.
    Running,
    /// Frozen: the container is paused, or a signal has stopped all processes.
    Frozen,
    /// Stopped, killed or crashed; with the exit code where known (137 after SIGKILL in a container).
    Exited(Option<i64>),
    /// Unknown, because the engine doesn't answer.
    Unknown,
}

/// Whether a server is in recovery, by `pg_is_in_recovery()`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Accepts writes.
    #[default]
    Primary,
    /// In recovery.
    Standby,
}

/// A row of `pg_stat_replication`: one WAL sender, and what it knows of its receiver.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SenderRow {
    /// `application_name`, which the synchronous rule matches.
    pub name: String,
    /// The WAL sender's process id.
    pub pid: i32,
    /// The state of the stream.
    pub state: Stream,
    /// Its role in the synchronous rule.
    pub sync_state: SyncState,
    /// Sent up to here.
    pub sent: Option<Lsn>,
    /// Written up to here by the standby, to its operating system.
    pub write: Option<Lsn>,
    /// Flushed up to here to the standby's disk.
    pub flush: Option<Lsn>,
    /// Replayed up to here, so visible on the standby.
    pub replay: Option<Lsn>,
    /// `write_lag` in microseconds; None when all is confirmed and idle.
    pub write_lag_us: Option<i64>,
    /// `flush_lag`, likewise.
    pub flush_lag_us: Option<i64>,
    /// `replay_lag`, likewise.
    pub replay_lag_us: Option<i64>,
    /// Microseconds since the standby's last reply (`clock_timestamp() - reply_time`).
    pub reply_age_us: Option<i64>,
}

/// The row of `pg_stat_wal_receiver`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReceiverRow {
    /// The state of the stream, as the receiver reports it.
    pub status: Stream,
    /// The relay's host and port that it connects to; never the password.
    pub sender: String,
    /// The slot it uses, if any.
    pub slot: Option<String>,
    /// Timeline of the last WAL received and flushed.
    pub received_tli: Option<i32>,
    /// Microseconds since the last message from the upstream.
    pub last_msg_age_us: Option<i64>,
}

/// A row of `pg_replication_slots`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SlotRow {
    pub name: String,
    /// Whether a connection uses it.
    pub active: bool,
    /// `restart_lsn`: it keeps WAL from here on.
    pub restart: Option<Lsn>,
    /// Whether that WAL is still there; None while the slot keeps none.
    pub wal_status: Option<WalStatus>,
    /// Bytes of WAL from `restart_lsn` to the current position.
    pub kept_bytes: Option<i64>,
    /// Bytes that can be written before the slot may get lost; None without `max_slot_wal_keep_size`.
    pub safe_bytes: Option<i64>,
    /// Process id of the WAL sender that uses it.
    pub pid: Option<i32>,
    /// Whether it is logical: a subscription's.
    #[serde(default)]
    pub logical: bool,
    /// Why it is lost (`wal_removed`, `idle_timeout`); PostgreSQL says so from 17 on.
    pub invalidated: Option<String>,
    /// Whether this copy of a subscription's slot on a standby would survive a promotion (manual, "Replication Slot
    /// Synchronization"); None if it is no copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<bool>,
    /// `confirmed_flush_lsn` of a logical slot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<Lsn>,
    /// Whether standbys are meant to keep a copy of it (from PostgreSQL 17 on).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failover: bool,
}

/// Slots of other programs on a former primary that is a standby now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherSlots {
    /// The primary that it follows now.
    pub source: NodeName,
    /// Slots that are still on the node.
    pub kept: Vec<String>,
    /// Failover slots: the new primary has them, and the node has dropped its own.
    pub moved: Vec<String>,
    /// Slots lost with the data that pg_rewind or pg_basebackup replaced.
    pub gone: Vec<String>,
}

impl OtherSlots {
    /// Whether there were no such slots.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty() && self.moved.is_empty() && self.gone.is_empty()
    }
}

/// A session whose commit waits for a synchronous standby (`wait_event` = `SyncRep`).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WaitingCommit {
    pub pid: i32,
    /// Microseconds since its statement began.
    pub age_us: i64,
    /// Its `application_name` (the lab's writers are `replab writer N`).
    pub application: String,
    /// The first 120 characters of its statement.
    pub query: String,
    /// Its transaction, unless it is one of the lab's writers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub xid: Option<u32>,
}

/// Settings that the lab always shows, as the node reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSettings {
    /// synchronous_standby_names, verbatim.
    pub synchronous_standby_names: String,
    /// On a primary, the `synchronous_commit` that the role or the database of the lab's clients has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login_level: Option<DefaultLevel>,
    /// The `synchronous_commit` that new sessions get.
    pub synchronous_commit: String,
    /// wal_sender_timeout in milliseconds.
    pub wal_sender_timeout_ms: u64,
    /// wal_receiver_timeout in milliseconds.
    pub wal_receiver_timeout_ms: u64,
    /// wal_receiver_status_interval in milliseconds.
    pub wal_receiver_status_interval_ms: u64,
    /// max_slot_wal_keep_size in bytes; None for no limit (-1).
    pub max_slot_wal_keep_bytes: Option<u64>,
}

/// A server's state, sampled by SQL in one round trip.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    pub role: Role,
    /// The timeline that a primary writes, or that a standby replayed last.
    pub timeline: u32,
    /// system_identifier of pg_control_system(): the same on every true copy.
    pub system_identifier: u64,
    /// The marker row, with the names of lab and group, if it could be read.
    pub lab_marker: Option<String>,
    /// Primary: pg_current_wal_lsn (written). Standby: greatest of received and replayed.
    pub wal: Lsn,
    /// Primary: pg_current_wal_flush_lsn. Standby: pg_last_wal_receive_lsn, if anything was ever received.
    pub flushed: Option<Lsn>,
    /// Standby: pg_last_wal_replay_lsn.
    pub replayed: Option<Lsn>,
    /// Standby: replay is paused, or will be in a moment (`pg_get_wal_replay_pause_state`).
    pub replay_paused: bool,
    /// Standby: microseconds since the last replayed commit, by the server's clock.
    pub replay_age_us: Option<i64>,
    /// When the server started, in microseconds since 1970: a change shows a restart.
    pub start_epoch_us: i64,
    /// Primary: the position of its last checkpoint when the lab connected. Right after a start, that is where it
    /// continued to write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Lsn>,
    /// The WAL senders of this server.
    pub senders: Vec<SenderRow>,
    /// The WAL receiver, on a standby that has one.
    pub receiver: Option<ReceiverRow>,
    /// Slots on this server.
    pub slots: Vec<SlotRow>,
    /// Commits that wait for a synchronous standby.
    pub waiting: Vec<WaitingCommit>,
    /// Effective settings.
    pub settings: NodeSettings,
    /// The values of the settings that may not be lower on a standby than on its primary, in the order of
    /// [`AT_LEAST`](crate::nodes::standby_settings::AT_LEAST).
    pub limits: Option<[u64; 5]>,
    /// How it is set up. A recording may lack this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<Setup>,
    /// None with `archive_mode = off`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archiver: Option<ArchiverSample>,
    /// How long sampling took, in microseconds.
    pub took_us: u64,
}

/// A subscription, as the subscribing server knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionRow {
    pub name: String,
    pub enabled: bool,
    /// Whether its apply worker runs.
    pub running: bool,
    /// Whether that worker has yet to hear from the publisher.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_connecting: bool,
    /// How often applying a change has failed.
    pub errors: u64,
    /// Its name in log lines: "pg_16412".
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin: String,
    /// How often each kind of conflict happened, by PostgreSQL's names; counted from PostgreSQL 18 on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub conflicts: BTreeMap<String, u64>,
}

impl SubscriptionRow {
    /// How many conflicts of these kinds happened.
    pub fn conflict_count(&self, conflict_kinds: &[&str]) -> u64 {
        conflict_kinds.iter().filter_map(|kind| self.conflicts.get(*kind)).sum()
    }
}

/// What a server receives from other groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriberSample {
    /// Its subscriptions.
    pub rows: Vec<SubscriptionRow>,
    /// Whether PostgreSQL counts conflicts (from 18 on).
    #[serde(default)]
    pub counts_conflicts: bool,
    /// Microseconds since each group's newest heartbeat that has arrived here, by the group's number.
    pub beats_us: BTreeMap<usize, u64>,
}

/// A line of a server's log, already safe to show in a terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// LOG, WARNING, ERROR, FATAL, PANIC, HINT, DETAIL … or empty when the line has none.
    pub severity: String,
    /// The message without the prefix.
    pub text: String,
    /// What the prefix says, on errors and on LOG messages. None on other lines, and if the `log_line_prefix` isn't
    /// the lab's. A recording may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<LogOrigin>,
}

/// Who has logged a line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOrigin {
    pub process: ServerProcess,
    /// None on a line that is no error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sqlstate: Option<String>,
}

/// The type of a server process (`%b` in `log_line_prefix`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerProcess {
    Postmaster,
    Startup,
    WalReceiver,
    Archiver,
    /// An apply worker or a table synchronization worker, with its process id.
    LogicalWorker(u32),
    /// A client's backend, a WAL sender, and all others.
    Other,
}

impl LogLine {
    /// A line whose origin is unknown.
    pub fn new(severity: &str, text: impl Into<String>) -> Self {
        Self {
            severity: severity.to_owned(),
            text: text.into(),
            origin: None,
        }
    }

    /// The process that has logged it, if that is known.
    pub fn process(&self) -> Option<ServerProcess> {
        self.origin.as_ref().map(|origin| origin.process)
    }

    /// None where `log_line_prefix` doesn't have it, and on a line that is no error.
    pub(crate) fn sqlstate(&self) -> Option<&str> {
        self.origin.as_ref()?.sqlstate.as_deref()
    }

    /// Whether it belongs to the message before it. A message's further lines begin with a blank.
    pub(crate) fn is_detail(&self) -> bool {
        match self.severity.as_str() {
            "DETAIL" | "HINT" | "CONTEXT" | "STATEMENT" | "QUERY" | "LOCATION" | "BACKTRACE" => true,
            "" => self.text.starts_with(' '),
            _ => false,
        }
    }
}

impl fmt::Display for LogLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.severity.as_str() {
            "" => f.write_str(self.text.trim_start()),
            severity => write!(f, "{severity}: {}", self.text),
        }
    }
}

/// One observation of a node, including a failed attempt to sample it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum NodeObservation {
    /// The server answered.
    Sample(Box<Sample>),
    /// The server could not be queried, and why.
    Unreachable(ErrorReport),
    /// The container or process changed state.
    State(NodeState),
    /// What it receives from other groups.
    Subscriptions(SubscriberSample),
    /// Sessions that have waited long for a lock; None if there are none.
    Locked(Option<LockWait>),
    /// All sessions that are waiting for a lock now.
    Blocked(Vec<BlockedSession>),
    /// What its processes wait for. An empty inspection is sent only once.
    Inspected(Box<Inspection>),
    /// It answers samples, but could not be inspected for this reason.
    InspectionFailed(String),
    /// What the data directory of its stopped server holds. It is sent again whenever that changes.
    Directory(DataDirectory),
    /// The transactions in its WAL beyond a fork.
    Wal(Box<WalReading>),
    /// The unlogged tables that its crash recovery has emptied.
    EmptiedTables(Vec<String>),
    /// New lines in the server's log.
    Log(Vec<LogLine>),
    /// It reached its memory limit, in megabytes, and the kernel killed one of its processes.
    OutOfMemory(u32),
    /// Another program has removed its container.
    Removed,
    /// It listens on another port than before, because another program uses the old one.
    PortChanged {
        /// The old port.
        from: u16,
        /// The new port.
        to: u16,
    },
    /// Why this standby's connections don't reach this host, and what helps; None once they do.
    HostUnreachable(Option<String>),
}

/// Sessions that wait for a lock, and the transaction that holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockWait {
    /// How many sessions wait, directly or behind others.
    pub waiting: u64,
    /// The table that they wait for.
    pub table: String,
    /// The process id of the session that holds the lock; 0 for a prepared transaction.
    pub pid: i32,
    /// Its `application_name`.
    pub holder: String,
    /// The last statement of its transaction.
    pub query: String,
    /// Seconds since its transaction began.
    pub open_s: u64,
}

/// An observation of a node, or of what all nodes share.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Observation {
    /// About one node.
    Node(NodeName, NodeObservation),
    /// None when the engine answers, else why it doesn't.
    Engine(Option<String>),
    /// None when a new container carries the links, else why the last one ended.
    Relays(Option<String>),
    /// The traffic of the links' relays.
    Traffic(Vec<Traffic>),
    /// Free bytes on the disk of the nodes' data; None where that can't be seen.
    Disk(Option<u64>),
    /// replab itself has begun or ceased to run late.
    Overloaded(bool),
    /// The new contents of the lab's store.
    Store(Box<StoreListing>),
    /// About Patroni or etcd.
    Patroni(Box<PatroniObservation>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataDirectory {
    /// Whether it has a database cluster at all.
    pub has_cluster: bool,
    pub has_standby_signal: bool,
    /// The last copy that it was made from, whether a server has started from that or not.
    pub copy: Option<DataCopy>,
}

/// The end of the WAL may be in the middle of a record, which nobody can replay or decode until the rest is written. So a
/// gap of one page means nothing.
pub const WAL_PAGE_BYTES: u64 = 8 * 1024;

impl Sample {
    /// Whether the WAL that a standby has received may end in the middle of a record. A primary flushes up to the end of
    /// a record, or else whole pages. The end of a segment is more likely a switch, unless replay is close to it.
    pub fn may_end_inside_record(&self) -> bool {
        let longest_record = if self.wal.0.is_multiple_of(SEGMENT_BYTES) {
            WAL_PAGE_BYTES
        } else {
            SEGMENT_BYTES
        };
        let is_close = self
            .replayed
            .is_some_and(|replayed| self.wal.bytes_ahead_of(replayed) <= longest_record);
        self.wal.0.is_multiple_of(WAL_PAGE_BYTES) && is_close
    }
}

impl SlotRow {
    /// Whether it keeps more WAL than `max_wal_size`, or keeps 16 MB although nobody uses it.
    pub fn keeps_much_wal(&self) -> bool {
        const UNUSED_LIMIT_BYTES: i64 = 16 << 20;

        // A standby's copy of a logical slot is never active.
        let is_unused = !self.active && self.copy.is_none();
        match self.wal_status {
            Some(WalStatus::Extended | WalStatus::Unreserved) => true,
            Some(WalStatus::Reserved | WalStatus::Unknown) => is_unused && self.kept_bytes >= Some(UNUSED_LIMIT_BYTES),
            Some(WalStatus::Lost) | None => false,
        }
    }
}

impl WaitingCommit {
    /// The number of the lab's client whose commit this is; None for anyone else's.
    pub fn writer_client(&self) -> Option<&str> {
        self.application.strip_prefix("replab writer ")
    }
}
