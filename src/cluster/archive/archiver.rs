//! What one server does with an archive: its archiver, and on a standby its `restore_command`.

use replab_data::archive::segment::Segment;
use replab_data::archive::{ArchiveMode, ArchiverSample, CommandKind};
use replab_data::nodes::sample::Sample;
use replab_data::terms::Stream;
use replab_data::{Stamp, worded};
use serde::{Deserialize, Serialize};

use crate::replication::status::LinkStatus;
use crate::{Model, Node};

/// An archiver that has segments to archive, and archives none for this long, is stalled.
const STALLED_MS: u64 = 5_000;
/// With this many waiting files an archiver is behind.
const BEHIND_FILES: u64 = 32;
/// A listing of the store shows an archived segment within this time.
const LISTED_WITHIN_MS: u64 = 4_000;

worded! {
    /// How a server's archiver is doing.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub enum ArchiverState {
        #[default]
        Off = "off",
        /// A standby with `archive_mode = on`: it archives once it is promoted.
        Idle = "idle",
        Working = "working",
        /// It archives, but many segments wait.
        Behind = "behind",
        /// Segments wait, and PostgreSQL reports neither progress nor a failure.
        Stalled = "stalled",
        Failing = "failing",
    }
}

impl ArchiverState {
    /// Whether `pg_wal` grows because of it.
    pub(crate) fn is_warning(self) -> bool {
        matches!(self, Self::Behind | Self::Stalled | Self::Failing)
    }
}

worded! {
    /// Where a standby gets its WAL from.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum WalSource {
        Stream = "stream",
        Archive = "archive",
        Nowhere = "none",
    }
}

/// What several samples and the log show of a node's use of an archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveActivity {
    /// Since when files wait and none was archived.
    pub(super) waits_since: Option<Stamp>,
    /// A segment that it has reported as archived and that the store lacks, and since when.
    pub(super) unstored: Option<(Segment, Stamp)>,
    /// How many segments its log has reported as restored from an archive.
    pub fetched: u64,
    /// The newest of them. A standby restores a segment again each time it looks for more WAL.
    pub(super) newest_fetched: Option<Segment>,
    /// Whether it has restored one since it last streamed.
    pub(super) is_fetching: bool,
}

impl ArchiveActivity {
    pub(crate) fn is_unused(&self) -> bool {
        *self == Self::default()
    }
}

impl Node {
    /// Its archiver by the last sample; None with `archive_mode = off`.
    pub fn archiver(&self) -> Option<&ArchiverSample> {
        self.sample.as_ref()?.archiver.as_ref()
    }

    /// The `archive_mode` in force at its last sample.
    pub fn archive_mode(&self) -> ArchiveMode {
        self.archiver().map_or(ArchiveMode::Off, |archiver| archiver.mode)
    }

    /// Whose `archive_command` it has; None with `archive_mode = off`.
    pub fn archive_command(&self) -> Option<CommandKind> {
        self.archiver().map(|archiver| archiver.command)
    }

    /// The state of its archiver; None if it doesn't answer.
    pub fn archiver_state(&self) -> Option<ArchiverState> {
        if !self.is_responding() {
            return None;
        }

        let seen = self.sampled_at?;
        let is_stalled = self
            .archive
            .waits_since
            .is_some_and(|since| seen.ms_since(since) >= STALLED_MS);
        Some(match self.archiver() {
            None => ArchiverState::Off,
            Some(archiver) if archiver.mode == ArchiveMode::On && self.is_standby() => ArchiverState::Idle,
            Some(archiver) if archiver.failing_file.is_some() && archiver.waiting > 0 => ArchiverState::Failing,
            Some(_) if is_stalled => ArchiverState::Stalled,
            Some(archiver) if archiver.waiting >= BEHIND_FILES => ArchiverState::Behind,
            Some(_) => ArchiverState::Working,
        })
    }

    /// Whether its last two samples showed segments that waited to be archived, and no progress.
    pub fn had_archive_backlog(&self) -> bool {
        self.archive.waits_since.is_some()
    }

    /// A segment that its `archive_command` has reported as archived a while ago, and that the lab's archive lacks.
    pub fn unstored_segment(&self, now: Stamp) -> Option<Segment> {
        let (segment, since) = self.archive.unstored?;
        (now.ms_since(since) >= LISTED_WITHIN_MS).then_some(segment)
    }

    /// Whether its last sample shows a `restore_command`.
    pub fn has_restore_command(&self) -> bool {
        self.setup().is_some_and(|setup| setup.has_restore_command)
    }
}

impl Model<'_> {
    /// Where a standby gets its WAL from; None for a primary, and for a node that doesn't answer.
    pub fn wal_source(self, node: &Node) -> Option<WalSource> {
        if !node.is_responding() || !node.is_standby() {
            None
        } else if self.is_receiving_stream(node) {
            Some(WalSource::Stream)
        } else if self.is_fetching_from_archive(node) {
            Some(WalSource::Archive)
        } else {
            Some(WalSource::Nowhere)
        }
    }

    /// Whether a standby streams from its upstream. Both ends must say so: a standby that asks for WAL that is gone
    /// also shows as streaming for a moment.
    pub(super) fn is_receiving_stream(self, node: &Node) -> bool {
        node.receiver()
            .is_some_and(|receiver| receiver.status == Stream::Streaming)
            && matches!(
                self.standby_status(node).link,
                LinkStatus::Connected(_) | LinkStatus::Unseen
            )
    }

    /// Whether a standby has restored a segment since it last streamed, and can continue to.
    pub fn is_fetching_from_archive(self, node: &Node) -> bool {
        node.archive.is_fetching
            && node.is_responding()
            && node.is_standby()
            && node.has_restore_command()
            && !self.archive_has_passed(node)
    }

    /// Whether the archive has later segments, but not the one that a standby needs next.
    pub fn archive_has_passed(self, node: &Node) -> bool {
        let Some(sample) = &node.sample else { return false };
        let needed = self.next_segment_number(sample);
        let mut ranges = self.archive.store.ranges();
        self.archived_segment(sample, needed).is_none()
            && ranges.any(|(first, _)| first.timeline >= sample.timeline && first.number > needed)
    }

    /// The segment that a standby needs next, if the archive has it.
    pub fn archived_segment_needed_by(self, node: &Node) -> Option<Segment> {
        let sample = node.sample.as_ref()?;
        self.archived_segment(sample, self.next_segment_number(sample))
    }

    /// The segment with this number, on a standby's timeline or a later one.
    fn archived_segment(self, standby: &Sample, number: u64) -> Option<Segment> {
        let store = &self.archive.store;
        let mut candidates = store
            .timelines
            .range(standby.timeline..)
            .map(|(&timeline, _)| Segment { timeline, number });
        candidates.rfind(|segment| store.contains(*segment))
    }

    fn next_segment_number(self, standby: &Sample) -> u64 {
        let current = Segment::number_at(standby.wal);
        // Replay stops before a record that continues in a missing segment.
        let is_at_end = Segment::start_of(current + 1).bytes_ahead_of(standby.wal) < LAST_RECORD_BYTES;
        if is_at_end && self.archived_segment(standby, current).is_some() {
            current + 1
        } else {
            current
        }
    }
}

/// Replay that stops this close to the end of a segment probably needs the next one. Few records are longer: a
/// full-page image has 8 kB.
const LAST_RECORD_BYTES: u64 = 32 * 1024;
