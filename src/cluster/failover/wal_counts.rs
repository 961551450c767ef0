//! Counts the transactions beyond a fork: what the readings of the WAL add up to. `readings` schedules them.
//!
//! The unit is one timeline of one server, from the position where another history has left it. Whenever a server may
//! have such WAL, `Effect::CountTransactions` reads it, and `observe/wal.rs` counts it. A count is kept when its server
//! is rewound, because the transactions stay lost.
//!
//! # Terms
//!
//! - A *timeline* is an index into `Group::timelines`, because two servers can start timelines with the same number.
//!   Only a `WalRange` has PostgreSQL's number.
//! - A *history* is a timeline with all its ancestors. It is named by the index of that newest timeline.
//! - A `Reach` says how much of one timeline a history has: nothing, the part until a fork, or all. More is greater.
//! - A *reading* is what was counted in one range of one server's WAL.
//!
//! # Example
//!
//! p is killed at 0/900, and s1 is promoted at 0/500. The lab reads p's timeline 1 from 0/500, and finds 2 transactions.
//! They are what only p has, and also what the failover has lost. Because p has something of its own, the lab also
//! reads s1's timeline 2 from 0/500, so that the advice can say what going back to p would discard.

pub mod readings;

use std::collections::BTreeMap;

use replab_data::failover::transactions::TransactionCount;
use replab_data::failover::wal_reading::{CountedWal, WalRange};
use replab_data::{Lsn, NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::failover::primary_change::PrimaryChange;
use crate::failover::reach::Reach;
use crate::{Group, Model, Node};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredReading {
    node: NodeName,
    /// An index into `Group::timelines`.
    timeline: usize,
    /// Where the reading began. `wal` says where it ended.
    from: Lsn,
    wal: CountedWal,
    /// Whether the server was running as a primary, and so may have written more since.
    was_growing: bool,
    has_failed: bool,
    started_at: Stamp,
    took_ms: u64,
}

impl StoredReading {
    fn is_of(&self, node: &NodeName, timeline: usize, from: Lsn) -> bool {
        self.node == *node && self.timeline == timeline && self.from == from
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalCounts {
    readings: Vec<StoredReading>,
    /// The servers whose WAL is being read.
    pending: Vec<NodeName>,
    /// How many transactions the journal has reported for each server.
    reported: BTreeMap<NodeName, u64>,
    /// What each rejoining server is about to discard. Its history changes before the rejoin ends.
    discarding: BTreeMap<NodeName, TransactionCount>,
    /// When the primary first started on each of its histories, in microseconds since 1970.
    first_starts_us: BTreeMap<usize, i64>,
}

impl Group {
    /// The parts of a server's history that another history lacks, each with the index of its timeline. None if one of
    /// them begins at an unknown position.
    fn ranges_beyond(&self, node: &Node, other: usize) -> Option<Vec<(usize, WalRange)>> {
        if !self.has_own_system_identifier(node) {
            return None;
        }

        let own = node.history?;
        let ancestry = self.timeline_ancestry(own);
        let entry = |index: &usize| Some((self.timelines.get(*index)?.id, self.start_of_timeline(*index)?));
        let history: Vec<(u32, Lsn)> = ancestry.iter().map(entry).collect::<Option<_>>()?;

        let mut ranges = Vec::new();
        for timeline in ancestry {
            let Some(reach) = self.reach_beyond(own, other, timeline) else {
                continue;
            };

            let range = WalRange {
                timeline: self.timelines[timeline].id,
                from: self.first_position_outside(other, timeline)?,
                until: if let Reach::Until(end) = reach { Some(end) } else { None },
                history: history.clone(),
            };
            // After a restart, a standby only shows how much WAL it has once it has replayed that, and receives more.
            let has_receiver = node.sample.as_ref().is_some_and(|sample| sample.receiver.is_some());
            let is_known_to_end = node.is_responding() && has_receiver;
            let has_wal_in_range = self
                .reach_of_node(node, timeline)
                .is_some_and(|reach| reach > Reach::Until(range.from));
            if !is_known_to_end || has_wal_in_range {
                ranges.push((timeline, range));
            }
        }
        Some(ranges)
    }

    /// How much of a timeline a history has, if that is more than the `other` history has.
    fn reach_beyond(&self, history: usize, other: usize, timeline: usize) -> Option<Reach> {
        let reach = self.reach_of_history(history, timeline);
        (reach > self.reach_of_history(other, timeline)).then_some(reach)
    }

    /// None if its fork isn't known.
    fn start_of_timeline(&self, index: usize) -> Option<Lsn> {
        match index {
            0 => Some(Lsn::default()),
            _ => self.timelines.get(index)?.fork,
        }
    }

    /// Where the part of a timeline begins that a history lacks. None if it has all, or if the fork isn't known.
    fn first_position_outside(&self, history: usize, timeline: usize) -> Option<Lsn> {
        let start = self.start_of_timeline(timeline)?;
        match self.reach_of_history(history, timeline) {
            Reach::Nothing => Some(start),
            Reach::UNTIL_UNKNOWN_FORK | Reach::All => None,
            Reach::Until(fork) => Some(fork.max(start)),
        }
    }

    fn stored_reading(&self, node: &NodeName, timeline: usize, from: Lsn) -> Option<&StoredReading> {
        let mut readings = self.wal_counts.readings.iter();
        readings.find(|reading| reading.is_of(node, timeline, from))
    }

    /// What was committed on `node` that `other` lacks. None until it has been counted.
    pub fn transactions_only_on(&self, node: &Node, other: &Node) -> Option<TransactionCount> {
        let mut sum = TransactionCount::zero();
        for (timeline, range) in self.ranges_beyond(node, other.history?)? {
            let stored = self.stored_reading(&node.name, timeline, range.from)?;
            if stored.was_growing && stored.started_at < node.state_since {
                return None;
            }
            sum.add(stored.wal.count.clone());
        }
        Some(sum)
    }

    /// The readings that together cover the most of a timeline from a position on, in the order of the WAL.
    fn readings_covering(&self, timeline: usize, from: Lsn) -> Vec<&StoredReading> {
        let readings = self.wal_counts.readings.iter();
        let mut readings: Vec<&StoredReading> = readings
            .filter(|reading| reading.timeline == timeline && reading.from >= from)
            .collect();
        // Of readings with the same start, the longest is best, then an exact one, then that of the server that wrote it.
        let is_authors = |reading: &StoredReading| reading.node == self.timelines[timeline].node;
        readings.sort_by_key(|reading| {
            let rank = (reading.wal.end, reading.wal.count.is_exact, is_authors(reading));
            (reading.from, std::cmp::Reverse(rank))
        });

        let mut chosen: Vec<&StoredReading> = Vec::new();
        for reading in readings {
            if chosen
                .last()
                .is_none_or(|last| reading.from > last.from && reading.from >= last.wal.end)
            {
                chosen.push(reading);
            }
        }
        chosen
    }

    /// What a timeline has from a position on. Only the server that wrote it is sure to have had all of it.
    fn count_of_timeline(&self, timeline: usize, from: Lsn) -> Option<TransactionCount> {
        let readings = self.readings_covering(timeline, from);
        let last = readings.last()?;
        let author = &self.timelines[timeline].node;
        let is_outdated = |node: &Node| last.was_growing && last.started_at < node.state_since;
        let is_final = last.node == *author && !self.node(author).is_some_and(is_outdated);

        let mut sum = TransactionCount::zero();
        let mut covered = from;
        for reading in &readings {
            sum.is_exact &= reading.from <= covered;
            covered = reading.wal.end;
            sum.add(reading.wal.count.clone());
        }
        sum.is_exact &= is_final;

        let is_awaited = self.wal_counts.pending.contains(author) && !is_final;
        (!is_awaited).then_some(sum)
    }

    /// The committed transactions that this change of the primary has lost. None until they have been counted.
    pub fn transactions_lost_by(&self, change: &PrimaryChange) -> Option<TransactionCount> {
        if self.has_returned_after(change) {
            return Some(TransactionCount::zero());
        }

        let count = self.count_beyond_fork(change);
        if !self.is_lossless_switchover(change) {
            return count;
        }

        // The old primary may have run as a primary again.
        if let Some(count) = count.filter(|count| count.transactions + count.client_writes > 0) {
            return Some(count);
        }
        // The lab's own switchover has compared the positions before the promotion. Patroni's is only observed.
        let is_being_read = change.old.iter().any(|old| self.wal_counts.pending.contains(old));
        let is_checked = self.patroni.is_none() || (change.fork.is_some() && !is_being_read);
        is_checked.then(TransactionCount::zero)
    }

    /// What the old primary's history has beyond the new one's. None until it has been read, or if a fork isn't known.
    fn count_beyond_fork(&self, change: &PrimaryChange) -> Option<TransactionCount> {
        let mut sum = TransactionCount::zero();
        let (old, new) = change.old_history.zip(change.history)?;
        for timeline in self.timeline_ancestry(old) {
            let Some(old_reach) = self.reach_beyond(old, new, timeline) else {
                continue;
            };

            let from = self.first_position_outside(new, timeline)?;
            match old_reach {
                Reach::Until(until) if until <= from => {}
                // The old primary had left this timeline. Another server may have more of it, which this change didn't lose.
                Reach::Until(_) => {
                    let reading = self.stored_reading(change.old.as_ref()?, timeline, from)?;
                    sum.add(reading.wal.count.clone());
                }
                // This is the old primary's own timeline, so all that any server has of it is lost.
                Reach::All | Reach::Nothing => sum.add(self.count_of_timeline(timeline, from)?),
            }
        }
        Some(sum)
    }

    /// Whether a timeline ends at this position, because a switchover has stopped its primary there.
    fn ends_with_switchover(&self, timeline: usize, position: Lsn) -> bool {
        let mut changes = self.primary_changes.iter();
        // The history of a primary is named by the timeline that it writes.
        let last = changes.rfind(|change| change.old_history == Some(timeline));
        last.is_some_and(|change| {
            self.is_lossless_switchover(change) && change.fork.is_none_or(|fork| fork == position)
        })
    }

    /// The counts of all the timelines that the primary lacks a part of, each with the timeline's index. A count is None
    /// until that WAL has been read.
    fn lost_by_timeline(&self) -> Option<Vec<(usize, Option<TransactionCount>)>> {
        let history = self.last_primary_history()?;
        let mut lost = Vec::new();
        for (timeline, entry) in self.timelines.iter().enumerate() {
            let is_of_copy = self.node(&entry.node).is_some_and(|node| node.is_restored);
            if is_of_copy || self.reach_of_history(history, timeline) == Reach::All {
                continue;
            }

            let from = self.first_position_outside(history, timeline)?;
            match self.count_of_timeline(timeline, from) {
                None if self.ends_with_switchover(timeline, from) => {}
                count => lost.push((timeline, count)),
            }
        }
        Some(lost)
    }
}

impl Model<'_> {
    /// The committed transactions that the lab's primary lacks, on whichever timeline. None until they have been counted.
    pub fn lost_transactions(self) -> Option<TransactionCount> {
        let mut sum = TransactionCount::zero();
        let mut is_any_unread = false;
        for (timeline, count) in self.lost_by_timeline()? {
            match count {
                Some(mut count) => {
                    self.add_statements(timeline, &mut count);
                    sum.add(count);
                }
                None => is_any_unread = true,
            }
        }

        sum.is_exact &= !is_any_unread;
        (!is_any_unread || sum.transactions > 0).then_some(sum)
    }

    /// The same, unless a task hides what has happened.
    pub fn disclosed_lost_transactions(self) -> Option<TransactionCount> {
        if self.shared.disclosure().hides_causes {
            return None;
        }
        self.lost_transactions()
    }

    /// Whether a server could be kept instead of the primary: it is a second primary, or may have commits that the
    /// primary lacks.
    pub fn is_challenger(self, node: &Node) -> bool {
        if self.patroni.is_some() {
            return false;
        }
        let Some(primary) = self.primary_node() else {
            return false;
        };
        let is_member = !node.is_restored && self.has_own_system_identifier(node);
        if !is_member || node.name == primary.name || !node.has_sampled_data() {
            return false;
        }

        let is_rival = self.rival_primaries().any(|rival| rival.name == node.name);
        is_rival
            || match self.transactions_only_on(node, primary) {
                Some(count) => !count.is_nothing(),
                None => self.has_wal_that_primary_lacks(node),
            }
    }
}

impl WalCounts {
    /// What a finished rejoin has discarded; None if that wasn't counted.
    pub fn take_discard(&mut self, node: &NodeName) -> Option<TransactionCount> {
        self.discarding.remove(node)
    }

    /// Call this when a server's data has been replaced, so that its next transactions beyond a fork are reported.
    pub(crate) fn forget_report(&mut self, node: &NodeName) {
        self.reported.remove(node);
    }
}
