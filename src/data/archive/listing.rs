//! The contents of the lab's store: the archive's segments as ranges, its history files, and the base backups.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Lsn;
use crate::archive::segment::Segment;
use crate::ranges::Ranges;

/// What the store contains. It is sent to the model only when it has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreListing {
    /// The archive, by the timelines' numbers.
    pub timelines: BTreeMap<u32, ArchivedTimeline>,
    /// The size of all files in the archive, in bytes.
    pub wal_bytes: u64,
    /// The directories of base backups, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: BTreeMap<String, StoredBackup>,
    /// Segments that `archive lose` has taken out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<Segment>,
    /// Why the store can't be listed any more. The other fields are then outdated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What the archive has of one timeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchivedTimeline {
    /// The numbers of its complete segments. Recovery doesn't read `.partial` files.
    segments: Ranges,
    /// Its history file: each ancestor and where it was left, the oldest first. Empty if the archive lacks the file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<(u32, Lsn)>,
}

/// A directory among the base backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBackup {
    pub bytes: u64,
    /// Where its recovery starts, by its `backup_label`; None unless it is a complete backup in plain format.
    pub start: Option<Segment>,
}

/// Consecutive segments that the archive lacks, although it has later ones of the same history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    pub first: Segment,
    /// How many segments.
    pub count: u64,
}

impl StoreListing {
    pub fn add_segment(&mut self, Segment { timeline, number }: Segment) {
        self.timelines
            .entry(timeline)
            .or_default()
            .segments
            .insert(number, number);
    }

    pub fn contains(&self, segment: Segment) -> bool {
        self.timelines
            .get(&segment.timeline)
            .is_some_and(|found| found.segments.contains(segment.number))
    }

    pub fn segment_count(&self) -> u64 {
        self.timelines.values().map(|timeline| timeline.segments.count()).sum()
    }

    /// The size of the archive and all backups, in bytes.
    pub fn total_bytes(&self) -> u64 {
        self.backups
            .values()
            .fold(self.wal_bytes, |sum, backup| sum.saturating_add(backup.bytes))
    }

    /// The first timeline after `start` whose history file is missing, although the archive has that of a later one.
    /// With `recovery_target_timeline = latest`, PostgreSQL counts upwards and stops there (`findNewestTimeLine`).
    pub fn missing_history_after(&self, start: u32) -> Option<u32> {
        let later = self.timelines.range(start.checked_add(1)?..);
        let with_history = later.filter(|(_, found)| !found.history.is_empty());
        let mut expected_and_found = (start + 1..=u32::MAX).zip(with_history.map(|(id, _)| *id));
        expected_and_found.find_map(|(expected, found)| (expected != found).then_some(expected))
    }

    /// The highest timeline that the archive has anything of.
    pub fn newest_timeline(&self) -> Option<u32> {
        self.timelines.keys().next_back().copied()
    }

    /// The first and the last segment of each range, by timeline and then by number.
    pub fn ranges(&self) -> impl Iterator<Item = (Segment, Segment)> {
        self.timelines.iter().flat_map(|(&timeline, found)| {
            let segment = move |number| Segment { timeline, number };
            found
                .segments
                .as_slice()
                .iter()
                .map(move |&(first, last)| (segment(first), segment(last)))
        })
    }

    /// The holes of all timelines, in the order of their names. A timeline's own segments begin with the one in which
    /// it forked off.
    pub fn holes(&self) -> Vec<Hole> {
        let mut needed: BTreeMap<u32, Ranges> = BTreeMap::new();
        for (&id, timeline) in &self.timelines {
            let end_of_segments = timeline.segments.as_slice().last().map(|(_, last)| last + 1);
            let ancestor_ends = timeline
                .history
                .iter()
                .map(|&(ancestor, fork)| (ancestor, Segment::number_at(fork)));

            // Where the previous timeline of this history ends, once the archive has anything of the history.
            let mut previous_end = None;
            for (id, end) in ancestor_ends.chain(end_of_segments.map(|end| (id, end))) {
                let first_range = self
                    .timelines
                    .get(&id)
                    .and_then(|found| found.segments.as_slice().first());
                let first_archived = first_range.map(|(first, _)| *first).filter(|first| *first < end);
                let Some(start) = previous_end.or(first_archived) else {
                    continue;
                };
                if start < end {
                    needed.entry(id).or_default().insert(start, end - 1);
                }

                previous_end = Some(end);
            }
        }

        let mut holes = Vec::new();
        for (timeline, numbers) in needed {
            let missing = match self.timelines.get(&timeline) {
                Some(found) => numbers.difference(&found.segments),
                None => numbers,
            };
            for &(number, last) in missing.as_slice() {
                holes.push(Hole {
                    first: Segment { timeline, number },
                    count: last - number + 1,
                });
            }
        }
        holes
    }

    /// How many segments all holes have together.
    pub fn missing_segment_count(&self) -> u64 {
        self.holes().iter().map(|hole| hole.count).sum()
    }
}
