//! The charts' data: one point about every 250 ms. The last minute in full, for the screen; and
//! the lab's whole run for reports, downsampled as it grows, so that its size is bounded.

use std::collections::VecDeque;

use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::replication::status::{LinkStatus, StandbyStatus};

/// A minute at four points a second, and the few seconds by which a time axis may be longer.
const RECENT_POINTS: usize = 270;
/// At this many points the whole run is downsampled by two; must be even.
const MAX_RUN_POINTS: usize = 1_200;

/// How far a standby's replay is behind the primary. None is a gap in the graph: the standby is disconnected, or the
/// value unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyLag {
    pub standby: NodeName,
    pub bytes: Option<u64>,
    /// In microseconds.
    pub us: Option<u64>,
}

impl From<StandbyStatus> for StandbyLag {
    fn from(status: StandbyStatus) -> Self {
        let is_listed = matches!(status.link, LinkStatus::Connected(_) | LinkStatus::LastKnown { .. });
        let (bytes, us) = if is_listed || status.from_archive {
            (status.behind, status.lag_us)
        } else {
            (None, None)
        };

        Self {
            standby: status.name,
            bytes,
            us: us.and_then(|us| u64::try_from(us).ok()),
        }
    }
}

/// One moment of the charts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChartPoint {
    pub at: Stamp,
    pub commits_per_s: f64,
    /// Median commit latency in microseconds; None if no commit returned.
    pub p50_us: Option<u64>,
    /// 99th percentile.
    pub p99_us: Option<u64>,
    /// Age of the oldest write in progress, in microseconds.
    pub oldest_us: u64,
    /// Whether commits were blocked, and not only slow.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_blocked: bool,
    /// One for each standby, in the order of the nodes.
    pub lags: Vec<StandbyLag>,
    /// The amount of the [`LargestLag`](crate::replication::largest_lag::LargestLag).
    pub largest_lag: Option<u64>,
    /// Percentage of stale reads, if clients read.
    pub stale: Option<f64>,
}

impl ChartPoint {
    /// Merges a later point into this one, which stands for `merged_count` points. The result has the worst latencies
    /// and lags, and the mean throughput.
    fn merged(mut self, merged_count: u32, other: &Self) -> Self {
        self.commits_per_s =
            (self.commits_per_s * f64::from(merged_count) + other.commits_per_s) / f64::from(merged_count + 1);
        self.p50_us = self.p50_us.max(other.p50_us);
        self.p99_us = self.p99_us.max(other.p99_us);
        self.oldest_us = self.oldest_us.max(other.oldest_us);
        self.is_blocked |= other.is_blocked;
        self.largest_lag = self.largest_lag.max(other.largest_lag);
        self.stale = [self.stale, other.stale].into_iter().flatten().reduce(f64::max);

        for lag in &other.lags {
            match self.lags.iter_mut().find(|known| known.standby == lag.standby) {
                Some(worst) => {
                    worst.bytes = worst.bytes.max(lag.bytes);
                    worst.us = worst.us.max(lag.us);
                }
                None => self.lags.push(lag.clone()),
            }
        }
        self
    }
}

/// The points of the charts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ChartHistory {
    last: VecDeque<ChartPoint>,
    /// The whole run, at one point for each `1 << halvings`.
    whole: Vec<ChartPoint>,
    halvings: u32,
    /// The next point of the whole run, and how many it stands for so far.
    pending: Option<(ChartPoint, u32)>,
}

impl ChartHistory {
    pub fn push(&mut self, point: ChartPoint) {
        self.push_to_whole_run(&point);
        if self.last.len() == RECENT_POINTS {
            self.last.pop_front();
        }
        self.last.push_back(point);
    }

    /// The points of about the last minute, oldest first.
    pub fn recent_points(&self) -> impl DoubleEndedIterator<Item = &ChartPoint> {
        self.last.iter()
    }

    /// The lab's whole run, oldest first, in at most 1,200 points.
    pub fn whole_run_points(&self) -> impl Iterator<Item = &ChartPoint> {
        self.whole.iter().chain(self.pending.iter().map(|(point, _)| point))
    }

    fn push_to_whole_run(&mut self, point: &ChartPoint) {
        let (merged, count) = match self.pending.take() {
            Some((pending, count)) => (pending.merged(count, point), count + 1),
            None => (point.clone(), 1),
        };
        if count < 1 << self.halvings {
            self.pending = Some((merged, count));
            return;
        }

        self.whole.push(merged);
        if self.whole.len() == MAX_RUN_POINTS {
            let (pairs, _) = self.whole.as_chunks();
            self.whole = pairs.iter().map(|[a, b]| a.clone().merged(1, b)).collect();
            self.halvings += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn point(n: u64, lag: u64) -> ChartPoint {
        ChartPoint {
            at: Stamp(n * 250_000),
            commits_per_s: n as f64,
            p50_us: None,
            p99_us: Some(lag),
            oldest_us: 0,
            is_blocked: false,
            lags: vec![StandbyLag {
                standby: "s1".parse().unwrap(),
                bytes: Some(lag),
                us: None,
            }],
            largest_lag: Some(lag),
            stale: None,
        }
    }

    proptest! {
        /// However long the run, its history stays small and keeps the worst moment.
        #[test]
        fn run_history_is_bounded_and_keeps_the_worst_point(count in 1u64..20_000, worst in any::<prop::sample::Index>()) {
            let mut history = ChartHistory::default();
            let worst = worst.index(count as usize) as u64;
            for n in 0..count {
                history.push(point(n, if n == worst { 9_999 } else { 1 }));
            }
            let whole: Vec<&ChartPoint> = history.whole_run_points().collect();
            prop_assert!(whole.len() <= MAX_RUN_POINTS && (count < MAX_RUN_POINTS as u64) <= (whole.len() as u64 == count));
            prop_assert_eq!(whole[0].at, Stamp(0));
            prop_assert!(whole.is_sorted_by_key(|p| p.at));
            prop_assert_eq!(whole.iter().filter(|p| p.lags[0].bytes == Some(9_999) && p.p99_us == Some(9_999)).count(), 1);
        }
    }

    #[test]
    fn throughput_is_the_mean() {
        let mut history = ChartHistory::default();
        for n in 0..MAX_RUN_POINTS as u64 {
            history.push(point(n, 0));
        }

        let whole: Vec<f64> = history.whole_run_points().map(|p| p.commits_per_s).collect();
        assert_eq!((whole.len(), whole[0], whole[599]), (600, 0.5, 1_198.5));
    }
}
