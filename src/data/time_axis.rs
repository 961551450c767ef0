//! The time axis of the timeline and the graphs, on the screen and in reports.

use std::ops::Range;

use crate::Stamp;

/// The intervals between ticks, in seconds. Beyond the last one they double.
const TICK_SECONDS: [u64; 14] = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200];

/// Maps time to columns: cells of the screen, or pixels.
///
/// Ticks are at round times of the lab's clock, and a whole number of columns apart. Columns count from the lab's
/// start, so a moment stays in its column while the axis scrolls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeAxis {
    tick_us: u64,
    tick_columns: u64,
    /// The number of the first column, counted from the lab's start.
    first: u64,
    columns: usize,
}

impl TimeAxis {
    /// An axis of `columns` columns that includes both moments, with ticks at least `min_tick_columns` apart.
    /// `to` is in the last column, unless the axis would then begin before the lab.
    pub fn covering(from: Stamp, to: Stamp, columns: usize, min_tick_columns: usize) -> Self {
        let columns = columns.max(2);
        let span_us = u128::from(to.us_since(from).max(1_000_000));
        let columns_for = |tick_us: u64| (u128::from(tick_us) * (columns as u128 - 1) / span_us) as u64;

        let doubled = std::iter::successors(Some(14_400_000_000_u64), |us| us.checked_mul(2));
        let mut intervals = TICK_SECONDS.iter().map(|seconds| seconds * 1_000_000).chain(doubled);
        let tick_us = intervals
            .find(|us| columns_for(*us) >= min_tick_columns.max(1) as u64)
            .unwrap_or(u64::MAX);

        let axis = Self {
            tick_us,
            tick_columns: columns_for(tick_us).max(1),
            first: 0,
            columns,
        };

        Self {
            first: (axis.position(to, 1) as u64).saturating_sub(columns as u64 - 1),
            ..axis
        }
    }

    pub fn columns(&self) -> usize {
        self.columns
    }

    /// Where a moment is, if each column has so many `parts`. Negative before the axis.
    pub fn position(&self, at: Stamp, parts: u64) -> i64 {
        let absolute = u128::from(at.0) * u128::from(self.tick_columns * parts) / u128::from(self.tick_us);
        absolute.min(1 << 62) as i64 - (self.first * parts) as i64
    }

    /// The column of a moment; None outside the axis.
    pub fn column(&self, at: Stamp) -> Option<usize> {
        usize::try_from(self.position(at, 1))
            .ok()
            .filter(|column| *column < self.columns)
    }

    /// Like [`Self::column`], but 0 before the axis, and the number of columns after it.
    pub fn clamped_column(&self, at: Stamp) -> usize {
        self.position(at, 1).clamp(0, self.columns as i64) as usize
    }

    /// The time that the axis shows.
    pub fn period(&self) -> Range<Stamp> {
        let start_of = |column: u64| {
            let us = (u128::from(column) * u128::from(self.tick_us)).div_ceil(u128::from(self.tick_columns));
            Stamp(u64::try_from(us).unwrap_or(u64::MAX))
        };
        start_of(self.first)..start_of(self.first + self.columns as u64)
    }

    /// The column and the time of each tick.
    pub fn ticks(self) -> impl Iterator<Item = (usize, Stamp)> {
        let tick = move |n: u64| {
            (
                (n * self.tick_columns - self.first) as usize,
                Stamp(n.saturating_mul(self.tick_us)),
            )
        };
        (self.first.div_ceil(self.tick_columns)..)
            .map(tick)
            .take_while(move |(column, _)| *column < self.columns)
    }
}
