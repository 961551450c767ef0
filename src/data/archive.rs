//! The WAL archive: its mode, the names of WAL files, the contents of the store, and what a sample shows of an archiver.

pub mod listing;
pub mod segment;

use serde::{Deserialize, Serialize};

use crate::archive::segment::Segment;
use crate::worded;

/// Why a lab of several groups has no archive.
pub const ONE_GROUP_ONLY: &str =
    "a lab with several primaries has no archive, because their WAL segments would have the same names";

worded! {
    /// A value of `archive_mode`.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum ArchiveMode {
        #[default]
        Off = "off",
        /// Only a primary archives.
        On = "on",
        /// Standbys archive too.
        Always = "always",
    }
}

impl ArchiveMode {
    pub fn is_off(&self) -> bool {
        *self == Self::Off
    }
}

/// Whose `archive_command` a server has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandKind {
    #[default]
    Lab,
    /// The lab's, after `archive fail`.
    Broken,
    /// The user's, or none.
    Other,
}

/// The part of a sample about archiving: settings, `pg_stat_archiver` and `pg_wal/archive_status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiverSample {
    pub mode: ArchiveMode,
    pub command: CommandKind,
    /// Whether `archive_timeout` is set.
    pub has_timeout: bool,
    /// `archived_count`.
    pub archived: u64,
    /// `failed_count`.
    pub failed: u64,
    /// The file of the last attempt, if that failed.
    pub failing_file: Option<String>,
    /// The file that the user's own command has archived last, if that is a segment. None with the lab's command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_segment: Option<Segment>,
    /// The number of `.ready` files.
    pub waiting: u64,
    /// The size of the segments among them, in bytes.
    pub waiting_bytes: u64,
}
