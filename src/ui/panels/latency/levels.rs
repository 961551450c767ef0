//! Finds the levels in the latency graph: stretches in which the latency stayed about the same.

use std::ops::Range;

/// Two latencies are one level if they are within this many microseconds, or this share of the lower one.
const NOISE_US: u64 = 5_000;
const NOISE_PERCENT: u64 = 30;
/// A shorter stretch is a spike or a transition.
const MIN_COLUMNS: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Level {
    pub columns: Range<usize>,
    /// The median, in microseconds.
    pub us: u64,
}

pub(super) fn is_close(a_us: u64, b_us: u64) -> bool {
    a_us.abs_diff(b_us) <= NOISE_US.max(a_us.min(b_us) / 100 * NOISE_PERCENT)
}

/// The levels of these columns with their latencies, from left to right. A spike doesn't split a level.
pub(super) fn find_levels(latencies: &[(usize, u64)]) -> Vec<Level> {
    let stretches = latencies.chunk_by(|(a, a_us), (b, b_us)| b - a <= MIN_COLUMNS && is_close(*a_us, *b_us));
    let mut levels: Vec<Level> = Vec::new();
    for stretch in stretches.filter(|stretch| stretch.len() >= MIN_COLUMNS) {
        let columns = stretch[0].0..stretch[stretch.len() - 1].0 + 1;
        let mut values: Vec<u64> = stretch.iter().map(|(_, us)| *us).collect();
        values.sort_unstable();
        let us = values[values.len() / 2];

        match levels.last_mut() {
            Some(last) if is_close(last.us, us) && columns.start - last.columns.end < MIN_COLUMNS => {
                last.columns.end = columns.end;
            }
            // The value mustn't stand in an outage between the two.
            Some(last) if is_close(last.us, us) => *last = Level { columns, us },
            _ => levels.push(Level { columns, us }),
        }
    }
    levels
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels_ms(stretches: &[(usize, u64)]) -> Vec<u64> {
        let values = stretches
            .iter()
            .flat_map(|(count, ms)| std::iter::repeat_n(ms * 1_000, *count));
        let latencies: Vec<(usize, u64)> = values.enumerate().collect();
        find_levels(&latencies).iter().map(|level| level.us / 1_000).collect()
    }

    #[test]
    fn a_level_does_not_span_an_outage() {
        let latencies: Vec<(usize, u64)> = (0..9).chain(30..39).map(|column| (column, 84_000)).collect();
        let levels = find_levels(&latencies);
        assert_eq!((levels.len(), &levels[0].columns), (1, &(30..39)));
    }

    #[test]
    fn noise_and_spikes_are_no_levels() {
        assert_eq!(levels_ms(&[(9, 1), (9, 3), (2, 40), (9, 2)]).len(), 1);
        assert_eq!(
            levels_ms(&[(9, 1), (1, 45), (9, 90), (1, 130), (9, 167), (9, 1)]),
            [1, 90, 167, 1]
        );
    }
}
