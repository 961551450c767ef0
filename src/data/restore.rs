//! Base backups and point-in-time recovery: the actions, and their results.

pub mod target;

use serde::{Deserialize, Serialize};

use crate::restore::target::{PointName, RestoreRequest};
use crate::work::write_ids::WriteIds;
use crate::{Lsn, NodeName};

/// The name of a base backup, with the same rules as a node's name.
pub type BackupName = NodeName;

/// What a base backup has. Of one that was taken by hand, only the segment is known in which it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupContents {
    pub timeline: u32,
    /// Recovery begins here.
    pub start: Lsn,
    /// Recovery is consistent from here on.
    pub end: Lsn,
    /// All transactions with lower ids had ended when it was finished.
    pub xmin: u64,
    pub bytes: u64,
}

/// What was read from a restored copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyReading {
    /// The server's clock when the operation started, in microseconds since 1970.
    pub clock_us: i64,
    /// The later of its last replayed commit and its `recovery_target_time`, in microseconds since 1970.
    pub reached_us: Option<i64>,
    /// The timeline that it recovered along, and where replay ended.
    pub end: Option<(u32, Lsn)>,
    /// The tables that replay keeps locked.
    pub locked: Vec<String>,
    /// The databases that refuse a connection, each with its error.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable_databases: Vec<(String, String)>,
    /// The commit that `before drop` chose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen_drop: Option<CommitRecord>,
    /// The writer's rows, or why they can't be read.
    pub rows: Result<WriteIds, String>,
}

/// A commit, as `pg_waldump` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitRecord {
    pub xid: u32,
    pub lsn: Lsn,
    /// By the server's clock, with its time zone.
    pub time: String,
}

/// The result of a backup, a restore point, a restore, or of counting a copy's writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreOutput {
    /// `clock_us` is the server's clock when the operation started, in microseconds since 1970.
    BackedUp {
        contents: BackupContents,
        clock_us: i64,
    },
    PointCreated(Lsn),
    Restored {
        backup: BackupName,
        reading: CopyReading,
    },
    Counted(CopyReading),
}

/// How much a backup or a restored copy may take.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskSpace {
    pub bytes: u64,
    /// What limits it, as the end of the sentence "the backup needs 30 MB, but …".
    pub limited_by: String,
}

/// What `drive` does for the commands about backups and restores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreAction {
    Backup {
        name: BackupName,
        source: NodeName,
        space: DiskSpace,
    },
    CreatePoint {
        node: NodeName,
        name: PointName,
    },
    Restore(RestorePlan),
    /// Counts the writes that a restored copy has.
    Count(NodeName),
    /// `resets_lock_timeout` is set if the lab gave the copy a `lock_timeout` while it was paused.
    Promote {
        node: NodeName,
        resets_lock_timeout: bool,
        archives: bool,
    },
}

/// A restore, ready to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePlan {
    /// Its target is never relative to the lab's time.
    pub request: RestoreRequest,
    /// The backups that may be used, each with its end; the best one last. Only the search for a drop leaves a choice.
    pub backups: Vec<(BackupName, Lsn)>,
    /// Settings that recovery needs as high as they were on the primary, where a server has raised them.
    pub limits: Vec<(&'static str, u64)>,
}
