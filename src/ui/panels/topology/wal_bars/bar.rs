//! A bar, on the scale that it shares with others.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_cluster::replication::wal_extent::WalExtent;
use replab_data::Lsn;
use replab_lab::LabModel;

use crate::marks;
use crate::widgets::plot::fill_row;

/// The WAL's scale spans at least this many bytes, and at least the WAL of so many seconds. The lag of a healthy standby
/// then takes less than a column.
const MIN_SPAN_BYTES: u64 = 32 * 1024;
const MIN_SPAN_S: u64 = 3;

/// WAL that only an old primary has takes at least this many columns.
const MIN_OVERHANG: u16 = 2;

/// The gaps in a bar are at least this many columns apart.
const MIN_GAP_DISTANCE: u64 = 6;

/// A linear scale of positions, in bytes or microseconds, that ends at the newest one. It widens smoothly with the
/// largest lag that it must cover, so that bar keeps shrinking, but never below a fifth of the width. Any earlier
/// position is off the scale, and is drawn at an eighth of the width.
#[derive(Clone, Copy, Debug)]
pub(super) struct WalScale {
    end: u64,
    span: u64,
}

impl WalScale {
    pub(super) fn new(end: u64, min_span: u64, largest_lag: u64) -> Self {
        let span = min_span.saturating_add(largest_lag).saturating_add(largest_lag / 4);
        Self { end, span }
    }

    /// Each extent comes with whether the scale must cover it.
    pub(super) fn of_wal(model: LabModel, extents: impl Iterator<Item = (WalExtent, bool)>) -> Self {
        let rates = model.primary_node().map(|primary| primary.wal_rates);
        // A checkpoint only raises one of the two rates.
        let bytes_per_s = rates.map_or(0, |[last, previous]| last.min(previous));
        Self::at_rate(bytes_per_s, extents)
    }

    fn at_rate(bytes_per_s: u64, extents: impl Iterator<Item = (WalExtent, bool)>) -> Self {
        let mut oldest = Lsn(u64::MAX);
        let mut end = Lsn(0);
        for (extent, must_be_covered) in extents {
            if must_be_covered {
                oldest = oldest.min(extent.replayed);
            }
            end = end.max(extent.end);
        }

        let min_span = MIN_SPAN_BYTES.max(bytes_per_s.saturating_mul(MIN_SPAN_S));
        Self::new(end.0, min_span, end.bytes_ahead_of(oldest))
    }

    /// How many of `width` columns this distance between two positions takes.
    fn length(&self, distance: u64, width: u16) -> u16 {
        let columns = u128::from(distance) * u128::from(width) / u128::from(self.span);
        columns.min(u128::from(width)) as u16
    }

    fn exact_columns(&self, position: u64, width: u16) -> u16 {
        width - self.length(self.end.saturating_sub(position), width)
    }

    /// How many of `width` columns a bar fills that ends at this position.
    pub(super) fn columns(&self, position: u64, width: u16) -> u16 {
        self.exact_columns(position, width).max(width.div_ceil(8))
    }

    fn is_off_scale(&self, position: u64, width: u16) -> bool {
        self.exact_columns(position, width) < self.columns(position, width)
    }

    /// The columns of evenly spaced positions. They move to the left as the scale's end advances.
    fn gap_columns(&self, width: u16) -> impl Iterator<Item = u16> {
        let least = (self.span / u64::from(width.max(1))).saturating_mul(MIN_GAP_DISTANCE);
        let step = least.checked_next_power_of_two().unwrap_or(u64::MAX);
        let distances = std::iter::successors(Some(self.end % step), move |distance| distance.checked_add(step));
        distances.map_while(move |distance| (width - self.length(distance, width)).checked_sub(1))
    }
}

/// Where the parts of a bar end, in columns from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BarShape {
    /// The WAL that it has replayed, and shares with the primary.
    pub replayed: u16,
    /// The WAL that it has received, but not replayed.
    pub received: u16,
    /// The WAL that the primary lacks.
    pub overhang: u16,
    /// Whether `replayed` stands for an earlier position.
    is_off_scale: bool,
}

/// What must be visible, however little WAL it is.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Emphasis {
    /// It has stopped short of the newest WAL.
    pub is_held_back: bool,
    /// It has writes that the primary lacks, even if its last sample was taken before them.
    pub has_lost_writes: bool,
}

impl BarShape {
    /// A bar that is solid up to this position.
    pub(super) fn up_to(position: u64, scale: &WalScale, width: u16, emphasis: Emphasis) -> Self {
        let extent = WalExtent {
            end: Lsn(position),
            replayed: Lsn(position),
            fork: None,
        };
        Self::of(extent, scale, width, emphasis)
    }

    pub(super) fn of(extent: WalExtent, scale: &WalScale, width: u16, emphasis: Emphasis) -> Self {
        if let Some(fork) = extent.fork
            && (extent.end > fork || emphasis.has_lost_writes)
        {
            let shared = scale.columns(fork.0, width).min(width.saturating_sub(MIN_OVERHANG));
            // Off the scale, it keeps the length that it has had on it.
            let least = scale
                .length(extent.bytes_beyond_fork(), width)
                .min(width / 3)
                .max(MIN_OVERHANG);
            let overhang = scale.columns(extent.end.0, width).max(shared + least).min(width);
            return Self {
                replayed: shared,
                received: shared,
                overhang,
                is_off_scale: scale.is_off_scale(fork.0, width),
            };
        }

        let columns = |position: Lsn| {
            let is_short = emphasis.is_held_back && position.0 < scale.end;
            scale
                .columns(position.0, width)
                .min(width.saturating_sub(is_short.into()))
        };
        let received = columns(extent.end);
        Self {
            replayed: columns(extent.replayed).min(received),
            received,
            overhang: received,
            is_off_scale: scale.is_off_scale(extent.replayed.0, width),
        }
    }
}

/// How much of its line a bar's solid part fills.
#[derive(Clone, Copy)]
pub(super) enum Thickness {
    Full,
    /// Bars in adjacent lines mustn't run together.
    Reduced,
    /// For a standby among several primaries.
    Thin,
}

impl Thickness {
    /// The solid character, and the one for a gap.
    fn symbols(self) -> (char, char) {
        match self {
            Self::Full => (marks::REPLAYED, '▉'),
            Self::Reduced => ('▆', '▅'),
            Self::Thin => ('▃', '▂'),
        }
    }
}

/// How the parts of a bar are drawn.
pub(super) struct BarLook {
    pub thickness: Thickness,
    pub solid: Style,
    pub overhang: Style,
    /// None leaves the rest of the row empty, because the server isn't meant to get those writes.
    pub missing: Option<Style>,
}

/// Whether a cell has a part of a bar, and not a label or another mark.
pub(super) fn is_part_of_bar(symbol: &str) -> bool {
    symbol.starts_with(|symbol| matches!(symbol, '▁'..='▉' | marks::FLUSHED | marks::BEYOND_FORK | marks::MISSING))
}

/// `target` is the column at which the bar would end without lag.
pub(super) fn render(buf: &mut Buffer, line: Rect, shape: BarShape, scale: &WalScale, target: u16, look: &BarLook) {
    let (solid, gap) = look.thickness.symbols();
    let mut fill = |from: u16, to: u16, symbol, style| fill_row(buf, line.x + from..line.x + to, line.y, symbol, style);
    fill(0, shape.replayed, solid, look.solid);
    fill(shape.replayed, shape.received, marks::FLUSHED, look.solid);
    fill(shape.received, shape.overhang, marks::BEYOND_FORK, look.overhang);
    if let Some(style) = look.missing {
        fill(shape.overhang, target.max(shape.overhang), marks::MISSING, style);
    }

    if shape.is_off_scale {
        return fill(0, 1, marks::OFF_SCALE, look.solid.bold());
    }
    for column in scale.gap_columns(line.width).filter(|column| *column < shape.replayed) {
        fill(column, column + 1, gap, look.solid);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const END: u64 = 1 << 40;

    fn ending_at(end: u64, fork: Option<u64>) -> WalExtent {
        WalExtent {
            end: Lsn(end),
            replayed: Lsn(end),
            fork: fork.map(Lsn),
        }
    }

    #[test]
    fn the_gaps_move_left_as_the_end_advances() {
        let gaps = |end: u64| WalScale::new(end, 64, 0).gap_columns(64).collect::<Vec<_>>();
        assert_eq!(gaps(END), [63, 55, 47, 39, 31, 23, 15, 7]);
        assert_eq!(gaps(END + 3), [60, 52, 44, 36, 28, 20, 12, 4]);
    }

    proptest! {
        #[test]
        fn more_lag_is_never_a_longer_bar(lag in 0..END / 2, more in 0..END / 2, width in 4u16..200) {
            let length = |lag: u64| {
                let standby = ending_at(END - lag, None);
                let scale = WalScale::at_rate(0, [(ending_at(END, None), true), (standby, true)].into_iter());
                BarShape::of(standby, &scale, width, Emphasis::default()).received
            };
            prop_assert!(length(lag + more) <= length(lag) && length(lag + more) >= width / 5);
        }

        #[test]
        fn one_byte_is_visible_on_any_scale(other_lag in 0..END, bytes_per_s in 0..END, width in 4u16..200) {
            let blocking = ending_at(END - 1, None);
            let forked = ending_at(END - other_lag + 1, Some(END - other_lag));
            let extents = [(ending_at(END, None), true), (blocking, true), (forked, false)];
            let scale = WalScale::at_rate(bytes_per_s, extents.into_iter());

            let held_back = Emphasis { is_held_back: true, ..Emphasis::default() };
            prop_assert!(BarShape::of(blocking, &scale, width, held_back).received < width);
            let shape = BarShape::of(forked, &scale, width, Emphasis::default());
            prop_assert!(shape.received < shape.overhang && shape.overhang <= width);
        }
    }
}
