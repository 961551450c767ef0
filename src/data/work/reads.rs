//! Where the lab's reading clients connect, and what they measure.

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::nodes::topology::RegionName;

/// Upper bounds, in microseconds, of the intervals in which stale reads are counted, by the age of the oldest write
/// that they lack.
const AGE_BOUNDS_US: [u64; 12] = [
    1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000, 1_000_000, 2_000_000, 5_000_000,
];

/// Fewer reads say nothing about percentages.
const MIN_READS: u64 = 20;

/// The plan, with the servers to read from now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadTargets {
    /// Number of the plan. Metrics carry it, so that none counts for another plan.
    pub generation: u64,
    pub clients: u32,
    /// Reads a second of all clients together; None: as fast as they are answered.
    pub per_second: Option<u32>,
    /// The servers to read from, in turn; empty while there is none.
    pub nodes: Vec<NodeName>,
    /// Each client stays with its server, as long as it can.
    pub sticky: bool,
    /// If set, a read waits until its server has replayed the client's own last write, which was made on this node.
    pub written_at: Option<NodeName>,
    /// Where the clients are, if not with the writers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<RegionName>,
}

/// What reads of one server lacked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadStats {
    /// Reads that were answered.
    pub reads: u64,
    /// Reads that lacked an acknowledged write that the primary has.
    pub stale: u64,
    /// Stale reads that lacked a write of the reading client itself.
    pub missing_own_write: u64,
    /// Reads that showed less than the same client had seen before.
    pub went_back_in_time: u64,
    /// The most writes that one read lacked.
    pub max_missing_writes: u64,
    /// The longest time since a missing write was acknowledged, in microseconds.
    pub oldest_us: u64,
    /// Reads that could be evaluated: those that lacked nothing, then by the age of
    /// the oldest missing write, below each bound of `AGE_BOUNDS_US` or above all.
    pub by_age: Vec<u64>,
}

impl ReadStats {
    /// A read that lacked so many writes, the oldest of them acknowledged so long before.
    pub fn from_single_read(missing_writes: u64, oldest_missing_age_us: u64) -> Self {
        let interval = if missing_writes == 0 {
            0
        } else {
            1 + AGE_BOUNDS_US.partition_point(|bound| *bound <= oldest_missing_age_us)
        };
        let mut by_age = vec![0; AGE_BOUNDS_US.len() + 2];
        by_age[interval] = 1;

        Self {
            reads: 1,
            stale: u64::from(missing_writes > 0),
            max_missing_writes: missing_writes,
            oldest_us: oldest_missing_age_us,
            by_age,
            ..Self::default()
        }
    }

    /// A read that lacked a write which the primary may lack, too: the write's client has not reconnected to a primary
    /// yet.
    pub fn from_unevaluated_read() -> Self {
        Self {
            reads: 1,
            ..Self::default()
        }
    }

    /// How many reads could be evaluated.
    pub fn evaluated_read_count(&self) -> u64 {
        self.by_age.iter().sum()
    }

    /// Adds later reads.
    pub fn add(&mut self, later: &Self) {
        self.reads += later.reads;
        self.stale += later.stale;
        self.missing_own_write += later.missing_own_write;
        self.went_back_in_time += later.went_back_in_time;
        self.max_missing_writes = self.max_missing_writes.max(later.max_missing_writes);
        self.oldest_us = self.oldest_us.max(later.oldest_us);
        self.by_age.resize(self.by_age.len().max(later.by_age.len()), 0);
        for (sum, reads) in self.by_age.iter_mut().zip(&later.by_age) {
            *sum += reads;
        }
    }

    /// After how many microseconds this percentage of reads showed every acknowledged write, 0 for at
    /// once. None if there were too few reads, or writes were missing for longer than the last bound.
    pub fn visibility_delay_us(&self, percent: u64) -> Option<u64> {
        let evaluated = self.evaluated_read_count();
        if evaluated < MIN_READS {
            return None;
        }

        let mut reads_so_far = 0;
        let interval = self.by_age.iter().position(|reads| {
            reads_so_far += reads;
            reads_so_far * 100 >= evaluated * percent
        })?;
        match interval {
            0 => Some(0),
            n => AGE_BOUNDS_US.get(n - 1).copied(),
        }
    }

    /// Percentage of stale reads; None if none could be evaluated.
    pub fn stale_percent(&self) -> Option<f64> {
        let evaluated = self.evaluated_read_count();
        (evaluated > 0).then(|| self.stale as f64 * 100.0 / evaluated as f64)
    }
}

/// What the readers measured since their last report (about every 250 ms).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadPulse {
    /// The number of the plan that these reads followed.
    pub generation: u64,
    /// Length of the interval in microseconds.
    pub interval_us: u64,
    /// What the reads of each server lacked.
    pub nodes: Vec<(NodeName, ReadStats)>,
    /// Median latency of the reads in microseconds; None if none was answered.
    pub p50_us: Option<u64>,
    /// The 99th percentile of that latency.
    pub p99_us: Option<u64>,
    /// The last reason why a client couldn't read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// The node of `last_error`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_node: Option<NodeName>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visibility_delay_percentiles() {
        let mut tally = ReadStats::default();
        let mut read = |times: u64, lacks, oldest_us| {
            for _ in 0..times {
                tally.add(&ReadStats::from_single_read(lacks, oldest_us));
            }
            [50, 99].map(|percent| tally.visibility_delay_us(percent))
        };
        assert_eq!(read(19, 0, 0), [None; 2], "too few");
        assert_eq!(read(41, 0, 0), [Some(0); 2]);
        assert_eq!(read(40, 2, 7_000), [Some(0), Some(10_000)]);
        assert_eq!(read(100, 3, 9_000_000), [Some(10_000), None], "for half of them");
        assert_eq!(
            (tally.reads, tally.stale, tally.max_missing_writes, tally.oldest_us),
            (200, 140, 3, 9_000_000)
        );
    }
}
