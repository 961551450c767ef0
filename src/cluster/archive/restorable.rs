//! How far a restore from the archive gets, in the lab's time and in acknowledged writes.
//!
//! The archive grows by whole segments, so it is enough to know the ledger's count when each segment began. A client
//! doesn't receive the LSN of its commit: of the writes between the two samples around that moment, the share in the
//! new segment is estimated.

use std::collections::BTreeMap;

use replab_data::archive::CommandKind;
use replab_data::archive::segment::Segment;
use replab_data::failover::histories::HistoryEntry;
use replab_data::nodes::sample::Role;
use replab_data::text::singular_or_plural;
use replab_data::{Lsn, Stamp};
use serde::{Deserialize, Serialize};

use crate::{Group, ModelMut, Node};

/// The starts of so many segments are kept: four times the default size limit.
const MAX_STARTS: u64 = 4_096;

/// The moment at which the primary began a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentStart {
    /// The last sample before it.
    pub(crate) at: Stamp,
    /// The acknowledged writes in earlier segments.
    acked: u64,
    /// Whether no write was acknowledged between the samples around it.
    is_exact: bool,
}

/// A sample of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Position {
    at: Stamp,
    /// Its index in `Group::timelines`.
    history: Option<usize>,
    wal: Lsn,
    /// The ledger's count of acknowledged writes.
    acked: u64,
}

/// When the segments of the present primary's history began, while archiving was configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SegmentStarts {
    by_number: BTreeMap<u64, SegmentStart>,
    /// The segment of the first sample, and the time of that.
    first: Option<(u64, Stamp)>,
    last: Option<Position>,
    /// Writes that another server than the primary acknowledged: no segment of this history has them.
    elsewhere: u64,
    /// Bytes of WAL for each write, between the last two samples within one segment.
    bytes_per_write: Option<u64>,
}

impl SegmentStarts {
    /// The start of the segment with this number, if the lab saw it.
    pub(crate) fn get(&self, number: u64) -> Option<SegmentStart> {
        self.by_number.get(&number).copied()
    }

    /// Each segment's number, and from when on the lab saw it being written; the oldest first.
    pub(crate) fn times(&self) -> impl DoubleEndedIterator<Item = (u64, Stamp)> {
        let next = self.by_number.keys().next();
        let first = self
            .first
            .filter(|(number, _)| next.is_none_or(|next| *next == number + 1));
        first
            .into_iter()
            .chain(self.by_number.iter().map(|(number, start)| (*number, start.at)))
    }

    /// Records the starts of the segments that the primary began since its previous sample. `fork` is where its
    /// timeline began, and `is_write_target` says whether the clients write to it.
    fn record(&mut self, current: Position, fork: Option<Lsn>, is_write_target: bool) {
        self.first.get_or_insert((Segment::number_at(current.wal), current.at));
        let Some(mut last) = self.last.replace(current) else {
            return;
        };

        if last.history != current.history {
            last.wal = last.wal.min(fork.unwrap_or_default());
            self.by_number
                .retain(|number, _| Segment::start_of(*number) <= last.wal);

            // The server was a primary for a while before it became the lab's, so its earlier segments weren't
            // observed.
            if Segment::number_at(current.wal) > Segment::number_at(last.wal) + 2 {
                return;
            }
        }

        let mut writes = current.acked.saturating_sub(last.acked);
        if !is_write_target {
            self.elsewhere += writes;
            writes = 0;
        }

        let first = Segment::number_at(last.wal) + 1;
        let newest = Segment::number_at(current.wal);
        let bytes = current.wal.bytes_ahead_of(last.wal).checked_div(writes);
        if first > newest {
            self.bytes_per_write = bytes.filter(|bytes| *bytes > 0).or(self.bytes_per_write);
            return;
        }

        // After a switch the rest of a segment is empty, so only the WAL in the new one says how many writes it has.
        let estimates = [self.bytes_per_write, bytes];
        let bytes_per_write = estimates.into_iter().flatten().min().unwrap_or(1).max(1);
        for number in first.max(newest.saturating_sub(MAX_STARTS))..=newest {
            let later_bytes = current.wal.bytes_ahead_of(Segment::start_of(number));
            let later_writes = (later_bytes / bytes_per_write).min(writes);
            let acked = current.acked.saturating_sub(self.elsewhere + later_writes);
            self.by_number.insert(
                number,
                SegmentStart {
                    at: last.at,
                    acked,
                    is_exact: writes == 0,
                },
            );
        }

        self.by_number.retain(|number, _| number + MAX_STARTS >= newest);
    }
}

/// Updates the starts of segments from the primary's last sample.
pub(super) fn record_primary_sample(model: &mut ModelMut) {
    let Some(node) = model.primary_node() else { return };
    let Some(sample) = node.sample.as_ref().filter(|sample| sample.role == Role::Primary) else {
        return;
    };

    let position = Position {
        at: model.shared.now,
        history: node.history,
        wal: sample.wal,
        acked: model.acked_count(),
    };

    let fork = node
        .setup()
        .and_then(|setup| setup.fork)
        .or_else(|| model.timelines.get(node.history?)?.fork);
    let is_write_target = model.writer.plan.target == model.primary;
    model.archive.starts.record(position, fork, is_write_target);
}

/// How far the archive has the primary's history without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restorable {
    /// The newest base backup of that history. Without one nothing can be restored, and the rest is counted from the
    /// archive's first segment.
    pub backup: Option<String>,
    /// The first segment that a restore doesn't find.
    pub end: Segment,
    /// Whether the archive has later segments of that history.
    pub ends_at_hole: bool,
    /// The timeline whose missing history file keeps a restore from finding the one that `end` belongs to.
    pub missing_history: Option<u32>,
    /// What was committed until then can be restored; None if the lab didn't see `end` begin.
    pub until: Option<Stamp>,
    /// The acknowledged writes from `end` on; None if the lab didn't see `end` begin.
    pub newer_writes: Option<u64>,
    /// Whether `newer_writes` is a count, and not an estimate.
    pub is_exact: bool,
}

impl Restorable {
    /// "restorable up to 00:41; 37 acknowledged writes are newer".
    pub fn describe(&self) -> String {
        let until = self
            .until
            .map_or_else(|| Segment::start_of(self.end.number).to_string(), Stamp::format_elapsed);
        let reach = if self.backup.is_some() {
            "restorable"
        } else {
            "no base backup yet, but archived"
        };

        let hole = match self.missing_history {
            Some(id) => format!(", where the archive is missing {id:08X}.history"),
            None if self.ends_at_hole => ", where the archive has a hole".to_owned(),
            None => String::new(),
        };

        let newer = match self.newer_writes {
            None => "the number of newer acknowledged writes is unknown".to_owned(),
            Some(0) => "no acknowledged write is newer".to_owned(),
            Some(count) => {
                let about = if self.is_exact { "" } else { "about " };
                format!(
                    "{about}{count} acknowledged {} newer",
                    singular_or_plural(count, "write is", "writes are")
                )
            }
        };
        format!("{reach} up to {until}{hole}; {newer}")
    }
}

/// What a missing history file does to a restore, and what helps.
pub fn describe_missing_history(group: &Group, missing: u32) -> String {
    let sample = group.primary_node().and_then(|node| node.sample.as_ref());
    let current = sample.map_or(missing, |sample| sample.timeline);
    format!(
        "the archive is missing {missing:08X}.history, and PostgreSQL's search for the newest timeline stops there. \
         Restore with `timeline {current}`, or copy that file from a server's pg_wal"
    )
}

impl Group {
    fn acked_count(&self) -> u64 {
        let counts = self.ledger.counts();
        counts.acked + counts.acked_with_warning
    }

    /// How far a restore along the primary's history gets; None if the store has nothing of that history, or the lab
    /// doesn't know it.
    pub fn restorable(&self) -> Option<Restorable> {
        let store = &self.archive.store;
        let history = self.primary_history();
        let is_known = history.first()?.id == 1 && history[1..].iter().all(|entry| entry.fork.is_some());
        if !is_known {
            return None;
        }

        let fork_number = |entry: &HistoryEntry| Segment::number_at(entry.fork.unwrap_or_default());
        let entry_at = |number: u64| {
            history
                .iter()
                .rev()
                .find(|entry| fork_number(entry) <= number)
                .unwrap_or(&history[0])
        };

        let segment_at = |number: u64| Segment {
            timeline: entry_at(number).id,
            number,
        };

        // The archive may begin in the segment in which its timeline was left.
        let is_in_history = |start: &Segment| {
            [start.number, start.number.saturating_sub(1)]
                .map(|number| entry_at(number).id)
                .contains(&start.timeline)
        };

        let is_complete = |name: &str| store.backups.get(name).is_some_and(|stored| stored.start.is_some());
        let backup = self
            .backups_in(&history)
            .into_iter()
            .rfind(|(name, _)| is_complete(name));
        let first = backup
            .map(|(_, start)| start)
            .or_else(|| store.ranges().map(|(first, _)| first).find(is_in_history))?;

        // Recovery follows a later timeline only if it finds its history file, and those of all lower numbers.
        let first_missing_history = store.missing_history_after(first.timeline);
        let can_follow = |entry: &HistoryEntry| {
            let archived_fork = store.timelines.get(&entry.id).and_then(|found| found.history.last());
            let is_found = first_missing_history.is_none_or(|missing| entry.id < missing);
            entry.id == first.timeline || (is_found && archived_fork.is_some_and(|(_, at)| Some(*at) == entry.fork))
        };
        let is_readable = |number: &u64| store.contains(segment_at(*number)) && can_follow(entry_at(*number));
        let end = segment_at((first.number..u64::MAX).find(|number| !is_readable(number))?);

        let is_later = |segment: Segment| segment.number > end.number && segment_at(segment.number) == segment;
        let start = self.archive.starts.get(end.number);
        let missing_history = first_missing_history.filter(|missing| *missing <= end.timeline);
        Some(Restorable {
            missing_history,
            backup: backup.map(|(name, _)| name.to_owned()),
            end,
            ends_at_hole: missing_history.is_some()
                || store.ranges().any(|(first, last)| is_later(first) || is_later(last)),
            until: start.map(|start| start.at),
            newer_writes: start.map(|start| self.acked_count().saturating_sub(start.acked)),
            is_exact: start.is_some_and(|start| start.is_exact),
        })
    }

    /// The acknowledged writes that the archive can't restore: all, while it has nothing. None if that is unknown.
    /// Only the archived WAL counts: there may be no base backup.
    pub fn unarchived_writes(&self) -> Option<u64> {
        if let Some(restorable) = self.restorable() {
            return restorable.newer_writes;
        }

        let has_foreign_or_no_command = self.primary_node().and_then(Node::archive_command) == Some(CommandKind::Other);
        let has_nothing = self.archive.store.timelines.is_empty() && !has_foreign_or_no_command;
        has_nothing.then(|| self.acked_count())
    }
}
