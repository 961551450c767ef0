//! The WAL archive, as samples show it.
//!
//! `archiver` has what each server does with the archive, `restorable` how far a restore gets, and `follow` keeps them up
//! to date. A lab of several groups has no archive.

use replab_data::archive::listing::StoreListing;
use replab_data::archive::{ArchiveMode, CommandKind};
use replab_data::text::format_bytes;
use restorable::SegmentStarts;
use serde::{Deserialize, Serialize};

use crate::{Fault, Group, Model};

pub mod archiver;
mod contents;
pub mod follow;
pub mod restorable;

/// The size limit of the store, in bytes, until `archive limit` changes it.
const DEFAULT_LIMIT_BYTES: u64 = 1 << 30;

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
    pub(crate) starts: SegmentStarts,
    /// The number of the segment with which the archive began.
    began_with: Option<u64>,
}

impl Archive {
    /// Returns to the state at the start of a lab, or after a `reset`. The store's listing is kept: it is sampled
    /// separately.
    pub(crate) fn reset(&mut self, mode: ArchiveMode) {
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
    pub(crate) fn archive_faults(&self) -> impl Iterator<Item = Fault> {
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
    /// Why the store accepts no more files, and what helps; None if it has space.
    pub fn why_store_is_full(self) -> Option<String> {
        let size = self.archive.store.total_bytes();
        let limit = self.archive.limit_bytes();
        if size >= limit {
            let size = format_bytes(size);
            let limit = format_bytes(limit);
            return Some(format!(
                "the archive and the backups take up {size}, and their limit is {limit}; `archive limit SIZE` raises \
                 it"
            ));
        }

        if !self.shared.disk_low {
            return None;
        }

        let floor = format_bytes(self.shared.disk_floor);
        Some(format!("the disk has less than {floor} free; free some disk space"))
    }
}
