//! The WAL archive, as samples show it.
//!
//! `listing` has the contents of the lab's store, `archiver` what each server does with it, `restorable` how far a restore gets, and `reports`
//! the warnings. Only the first group of a lab has an archive.

use serde::{Deserialize, Serialize};

use crate::model::basics::terms::worded;
use crate::model::basics::text::format_bytes;
use crate::model::{Fault, Group, Model};
use archiver::CommandKind;
use listing::StoreListing;
use reports::ReportedArchive;
use restorable::SegmentStarts;

pub mod archiver;
pub mod listing;
pub mod reports;
pub mod restorable;
pub mod segment;

/// The size limit of the store, in bytes, until `archive limit` changes it.
pub const DEFAULT_LIMIT_BYTES: u64 = 1 << 30;

/// Why a lab of several groups has no archive.
pub const ONE_GROUP_ONLY: &str =
    "a lab with several primaries has no archive: their segments would have the same names";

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

/// What the lab knows of its archive.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Archive {
    /// The mode in the lab's own settings. A server has it from its next start on.
    pub mode: ArchiveMode,
    /// The store's last known contents.
    pub store: StoreListing,
    /// The size limit in bytes, if it isn't the default.
    pub limit: Option<u64>,
    /// Whether the lab's `archive_command` refuses new files, because of its limit or the disk floor.
    pub is_full: bool,
    /// When the primary began each segment.
    pub starts: SegmentStarts,
    reported: ReportedArchive,
}

impl Archive {
    /// The state at the start of a lab, or after a `reset`. The store is sampled separately.
    pub(in crate::model) fn reset(&mut self, mode: ArchiveMode) {
        *self = Self {
            mode,
            store: std::mem::take(&mut self.store),
            ..Self::default()
        };
    }

    /// Whether the lab has never had anything to do with an archive.
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// The store's size limit, in bytes.
    pub fn limit_bytes(&self) -> u64 {
        self.limit.unwrap_or(DEFAULT_LIMIT_BYTES)
    }
}

impl Group {
    /// Whether archiving is configured, by the lab or by hand, or the archive has segments.
    pub fn has_archive(&self) -> bool {
        !self.archive.mode.is_off()
            || !self.archive.store.timelines.is_empty()
            || self.nodes.iter().any(|node| node.archiver().is_some())
    }

    /// The faults that `archive fail` and `archive lose` have injected.
    pub(in crate::model) fn archive_faults(&self) -> impl Iterator<Item = Fault> {
        let broken = self
            .nodes
            .iter()
            .filter(|node| node.archive_command() == Some(CommandKind::Broken));
        let lost = self
            .archive
            .store
            .lost
            .iter()
            .filter(|segment| !self.archive.store.contains(**segment));
        broken
            .map(|node| Fault::ArchiveFails(node.name.clone()))
            .chain(lost.copied().map(Fault::SegmentLost))
    }
}

impl Model<'_> {
    /// Why the store takes nothing more, and what helps; None if it has space.
    pub fn why_store_is_full(self) -> Option<String> {
        let (size, limit) = (self.archive.store.total_bytes(), self.archive.limit_bytes());
        if size >= limit {
            let (size, limit) = (format_bytes(size), format_bytes(limit));
            return Some(format!(
                "the archive and the backups have {size}, and their limit is {limit}; `archive limit SIZE` raises it"
            ));
        }
        let floor = self.shared.disk_low.then(|| format_bytes(self.shared.disk_floor))?;
        Some(format!("the disk has less than {floor} free; free some disk space"))
    }
}
