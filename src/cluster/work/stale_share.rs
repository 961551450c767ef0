//! How many of the latest reads are stale, in steps that can be put into words, and that don't change back and forth.

use std::collections::VecDeque;

use replab_data::Stamp;
use serde::{Deserialize, Serialize};

/// The share is that of the reads in this time. If there are fewer than `MIN_READS`, earlier ones count too.
const WINDOW_MS: u64 = 2_000;
const MAX_WINDOW_MS: u64 = 30_000;
const MIN_READS: u64 = 50;
/// Without an answered read for this long, the share is unknown.
const SILENCE_MS: u64 = 3_000;
/// The step stays until the share has left its range by this many percentage points.
const MARGIN_PERCENT: u64 = 6;
/// A healthy standby has a stale read now and then. After such a read, it takes this long until none is stale.
const SPORADIC_MS: u64 = 60_000;
/// A report that arrives within this time after a change of the setup may have reads from before it.
const OVERLAP_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StaleShare {
    None,
    Few,
    Quarter,
    Half,
    Most,
    NearlyAll,
}

impl StaleShare {
    /// The step for a percentage of reads, of which at least one was stale.
    fn of(percent: u64) -> Self {
        match percent {
            ..15 => Self::Few,
            15..38 => Self::Quarter,
            38..63 => Self::Half,
            63..88 => Self::Most,
            88.. => Self::NearlyAll,
        }
    }

    /// Whether it is more than asynchronous replication has on a healthy link.
    pub fn is_notable(self) -> bool {
        self > Self::Few
    }
}

/// The latest reads of one server, or of all servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentReads {
    /// When, the reads that could be evaluated, and how many of them were stale; oldest first.
    reports: VecDeque<(Stamp, u64, u64)>,
    share: Option<StaleShare>,
    /// When a read was last stale, unless the share has been notable since it was last `None`.
    sporadic_at: Option<Stamp>,
    /// When something last changed that may have cured the stale reads.
    #[serde(default)]
    changed_at: Option<Stamp>,
}

impl RecentReads {
    /// None while no read is answered.
    pub fn share(&self) -> Option<StaleShare> {
        self.share
    }

    /// Call this when the setup has changed. The reads until now then only count for [`WINDOW_MS`].
    pub(super) fn record_change(&mut self, now: Stamp) {
        self.changed_at = Some(now);
        self.sporadic_at = None;
    }

    fn may_predate_change(&self, at: Stamp) -> bool {
        self.changed_at
            .is_some_and(|changed_at| at < changed_at.plus_ms(OVERLAP_MS))
    }

    /// Adds the readers' report that has arrived at `now`.
    pub(super) fn record(&mut self, now: Stamp, reads: u64, stale: u64) {
        if reads > 0 {
            self.reports.push_back((now, reads, stale));
        }
        if self
            .reports
            .back()
            .is_none_or(|(at, ..)| now.ms_since(*at) > SILENCE_MS)
        {
            *self = Self::default();
            return;
        }
        self.drop_old_reports(now);

        let is_sporadic = self.share == Some(StaleShare::None) || self.sporadic_at.is_some();
        if stale > 0 && is_sporadic && !self.may_predate_change(now) {
            self.sporadic_at = Some(now);
        }
        let share = self.current_share(now);
        if share != StaleShare::Few {
            self.sporadic_at = None;
        }
        self.share = Some(share);
    }

    fn totals(&self) -> (u64, u64) {
        let add =
            |(all_reads, all_stale), (_, reads, stale): &(Stamp, u64, u64)| (all_reads + reads, all_stale + stale);
        self.reports.iter().fold((0, 0), add)
    }

    fn drop_old_reports(&mut self, now: Stamp) {
        while let Some(&(at, reads, _)) = self.reports.front() {
            let has_enough_without = self.totals().0 - reads >= MIN_READS;
            let is_outdated = self.may_predate_change(at) && self.reports.len() > 1;
            let limit_ms = if has_enough_without || is_outdated {
                WINDOW_MS
            } else {
                MAX_WINDOW_MS
            };
            if now.ms_since(at) <= limit_ms {
                return;
            }
            self.reports.pop_front();
        }
    }

    fn current_share(&self, now: Stamp) -> StaleShare {
        let (reads, stale) = self.totals();
        if stale == 0 {
            let had_one_lately = self.sporadic_at.is_some_and(|at| now.ms_since(at) < SPORADIC_MS);
            return if had_one_lately {
                StaleShare::Few
            } else {
                StaleShare::None
            };
        }

        let percent = stale * 100 / reads.max(1);
        let lowest = StaleShare::of(percent.saturating_sub(MARGIN_PERCENT));
        let highest = StaleShare::of(percent + MARGIN_PERCENT);
        match self.share {
            Some(share) if (lowest..=highest).contains(&share) => share,
            _ => StaleShare::of(percent),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps that follow each other, for four reports a second with 25 reads each, of which so many are stale.
    fn steps(stale_reads: impl IntoIterator<Item = u64>) -> Vec<StaleShare> {
        let mut recent = RecentReads::default();
        let mut steps = Vec::new();
        for (report, stale) in (1..).zip(stale_reads) {
            recent.record(Stamp(report * 250_000), 25, stale);
            steps.extend(recent.share());
        }
        steps.dedup();
        steps
    }

    #[test]
    fn a_share_at_the_border_of_two_steps_stays_in_one() {
        let around_three_eighths = [[9; 10], [10; 10]].concat().repeat(10);
        assert_eq!(steps(around_three_eighths), [StaleShare::Quarter]);
    }

    #[test]
    fn a_stale_read_every_ten_seconds_is_one_step() {
        let reports = (1..400).map(|report| u64::from(report % 40 == 0));
        assert_eq!(steps(reports), [StaleShare::None, StaleShare::Few]);
    }

    #[test]
    fn a_cure_shows_within_three_seconds() {
        let all = steps([[12; 12], [0; 12]].concat());
        assert_eq!((all[0], all.last()), (StaleShare::Half, Some(&StaleShare::None)));
    }

    #[test]
    fn without_answers_the_share_is_unknown() {
        let mut recent = RecentReads::default();
        recent.record(Stamp(0), 25, 25);
        recent.record(Stamp(1_000_000), 0, 0);
        assert_eq!(recent.share(), Some(StaleShare::NearlyAll));
        recent.record(Stamp(4_000_000), 0, 0);
        assert_eq!(recent.share(), None);
    }
}
