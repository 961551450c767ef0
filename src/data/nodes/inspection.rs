//! What is read from a server only every few seconds: what its processes wait for, what holds back VACUUM, and how far
//! its subscriptions have come.

use serde::{Deserialize, Serialize};

use crate::Lsn;
use crate::text::joined;

/// An `xmin` counts as old from this age on, in transactions.
pub const OLD_XMIN_AGE: u64 = 1_000;

/// The result of one inspection. On a healthy server without subscriptions it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inspection {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<Wait>,
    /// The slots and WAL senders with an `xmin` of at least [`OLD_XMIN_AGE`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub xmin_holders: Vec<XminHolder>,
    /// The oldest open transaction that has written. It is read only while a logical slot keeps much WAL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_writer: Option<Session>,
    /// The enabled subscriptions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<SubscriptionProgress>,
    /// Why the last new connection has failed, while the open ones still work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login_error: Option<String>,
    /// Whether the attempt before that has failed too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_login_error_repeated: bool,
    /// The first few lines of the configuration files that would make a start fail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub config_errors: Vec<String>,
    /// The first few edits of those files that aren't in force.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unapplied_edits: Vec<UnappliedEdit>,
    /// Whether it has `primary_conninfo`, but would start as a primary.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_standby_signal: bool,
    /// The tables in which a `diff` has found differences, and that this server no longer has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dropped_tables: Vec<String>,
}

/// A valid change to a configuration file that has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnappliedEdit {
    pub reason: UnappliedReason,
    /// Its position, its setting, and what it is waiting for or overridden by.
    pub description: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnappliedReason {
    NotReloaded,
    Overridden,
}

impl Inspection {
    /// Where a lock has prevented the comparison of tables, takes over the last one if that found a fault. One that found
    /// none may be outdated by now.
    pub fn keep_table_comparisons(&mut self, previous: &Self) {
        for subscription in &mut self.subscriptions {
            let earlier = previous.subscription(&subscription.name, &subscription.database);
            let tables = earlier.and_then(|earlier| earlier.publisher.as_ref()?.tables.clone());
            let tables = tables.filter(|tables| *tables != TableComparison::default());
            if let Some(publisher) = &mut subscription.publisher {
                publisher.tables = publisher.tables.take().or(tables);
            }
        }
    }

    pub fn subscription(&self, name: &str, database: &str) -> Option<&SubscriptionProgress> {
        let mut all = self.subscriptions.iter();
        all.find(|known| known.name == name && known.database == database)
    }
}

/// A process of replication, archiving or a backup that waits for something other than new work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    pub pid: i32,
    /// `backend_type` in `pg_stat_activity`.
    pub process: String,
    /// Its `application_name`.
    pub application: String,
    pub kind: WaitKind,
    /// `wait_event`, as PostgreSQL spells it.
    pub event: String,
    /// The session that holds the lock. In a recovery conflict, the one with the oldest snapshot.
    pub blocker: Option<Session>,
    /// The setting that decides how long it waits, as in a configuration file.
    pub setting: Option<String>,
}

impl Wait {
    /// Whether replay waits for a session on the standby.
    pub fn is_recovery_conflict(&self) -> bool {
        self.process == "startup"
            && matches!(
                self.kind,
                WaitKind::Lock | WaitKind::SnapshotConflict | WaitKind::BufferPin
            )
    }
}

/// What a process waits for (manual, "Wait Event Types").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitKind {
    /// A lock on a table or a row, or the end of a transaction.
    Lock,
    /// Replay would remove rows that a query may still need.
    SnapshotConflict,
    /// Replay needs a page that a query is reading.
    BufferPin,
    ApplyDelay,
    RestoreCommand,
    ArchiveCommand,
    /// A WAL receiver or a subscription's worker is connecting.
    Connect,
    SynchronousStandby,
    /// A logical WAL sender waits for the standbys in `synchronized_standby_slots`.
    StandbySlots,
    Checkpoint,
    /// A base backup waits until its last segment is archived.
    BackupArchive,
}

impl WaitKind {
    /// The kind of a `wait_event_type` and a `wait_event`; None for all others. Some events are spelled differently before
    /// PostgreSQL 17.
    pub fn of(event_type: &str, event: &str) -> Option<Self> {
        Some(match (event_type, event.to_ascii_lowercase().as_str()) {
            // A parallel apply worker waits for this lock until the publisher's transaction continues.
            ("Lock", "applytransaction") => return None,
            ("Lock", _) => Self::Lock,
            (_, "recoveryconflictsnapshot" | "recoveryconflicttablespace") => Self::SnapshotConflict,
            (_, "bufferpin" | "buffercleanup") => Self::BufferPin,
            (_, "recoveryapplydelay") => Self::ApplyDelay,
            (_, "restorecommand") => Self::RestoreCommand,
            (_, "archivecommand") => Self::ArchiveCommand,
            (_, "libpqwalreceiverconnect") => Self::Connect,
            (_, "syncrep") => Self::SynchronousStandby,
            (_, "waitforstandbyconfirmation") => Self::StandbySlots,
            (_, "checkpointstart" | "checkpointdone") => Self::Checkpoint,
            (_, "backupwaitwalarchive") => Self::BackupArchive,
            _ => return None,
        })
    }
}

/// A session with an open transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub pid: i32,
    /// The first 120 characters of its last statement.
    pub query: String,
    /// Seconds since its transaction began.
    pub open_s: u64,
    /// Whether it has committed locally, and waits for a synchronous standby.
    pub is_committing: bool,
}

/// A slot or a WAL sender that keeps VACUUM from removing the rows that were deleted since its `xmin`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct XminHolder {
    /// None for a WAL sender without a slot.
    pub slot: Option<String>,
    /// The `application_name` of its WAL sender; None for a slot that isn't active.
    pub application: Option<String>,
    pub xmin: u32,
    /// `age(xmin)`, in transactions.
    pub age: u64,
    /// Whether `xmin` is the `catalog_xmin` of a logical slot that isn't active, and so concerns only the system catalogs.
    pub is_catalog_xmin: bool,
}

impl XminHolder {
    /// The name of its slot, else of its WAL sender.
    pub fn name(&self) -> &str {
        self.slot.as_deref().or(self.application.as_deref()).unwrap_or_default()
    }
}

/// How far a subscription has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SubscriptionProgress {
    pub name: String,
    pub database: String,
    /// `received_lsn` of its apply worker; None without one.
    pub received: Option<Lsn>,
    /// Milliseconds since that worker last read a message.
    pub silent_ms: Option<u64>,
    /// The tables whose first copy isn't complete.
    #[serde(skip_serializing_if = "Tables::is_empty")]
    pub uncopied: Tables,
    /// The first 100 of its tables, if it takes changes of any origin, and its database has a publication too. Tables
    /// that are published with a row filter are left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub forwardable_tables: Vec<String>,
    /// Bytes that the running copies have read.
    pub copied_bytes: u64,
    /// What its workers wait for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<Wait>,
    /// None if the publisher is no node of the lab, or doesn't answer.
    pub publisher: Option<PublisherState>,
    /// Why it couldn't be read on its own server or on its publisher.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A subscription, as its publisher sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublisherState {
    /// The end of the WAL that it can send.
    pub wal: Lsn,
    /// The subscription's publications that don't exist there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_publications: Vec<String>,
    /// None if the tables couldn't be listed, because of a lock.
    pub tables: Option<TableComparison>,
    /// What the subscription's WAL senders wait for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<Wait>,
}

/// How the tables of a subscription differ from those of its publications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TableComparison {
    /// Published tables that the subscription doesn't have.
    #[serde(skip_serializing_if = "Tables::is_empty")]
    pub unsubscribed: Tables,
    /// Tables of the subscription that the publisher has, and doesn't publish.
    #[serde(skip_serializing_if = "Tables::is_empty")]
    pub unpublished: Tables,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub publishes_nothing: bool,
}

/// A number of tables, and the names of the first few.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tables {
    pub count: usize,
    names: Vec<String>,
}

impl Tables {
    const NAMED: usize = 3;

    pub fn new(mut names: Vec<String>) -> Self {
        let count = names.len();
        names.sort_unstable();
        names.truncate(Self::NAMED);
        Self { count, names }
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// "public.a, public.b, public.c and 2 more".
    pub fn describe(&self) -> String {
        let names = joined(&self.names, ", ");
        match self.count.saturating_sub(self.names.len()) {
            0 => names,
            more => format!("{names} and {more} more"),
        }
    }
}

/// A session that is waiting for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedSession {
    pub pid: i32,
    /// The process that holds the lock, or is ahead in its queue; 0 for a prepared transaction.
    pub blocker: i32,
}
