//! A server's WAL as a bar, on the scale that all bars share.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_model::cluster::replication::wal_extent::WalExtent;
use replab_model::{Lsn, Model};

use crate::widgets::plot::fill_row;

/// The scale spans at least this many bytes, and at least the WAL of so many seconds. The lag of a healthy standby then
/// takes less than a column.
const MIN_SPAN_BYTES: u64 = 32 * 1024;
const MIN_SPAN_S: u64 = 3;

/// WAL that only an old primary has takes at least this many columns.
const MIN_OVERHANG: u16 = 2;

/// A linear scale that ends at the newest WAL. It widens smoothly with the largest lag, so the shortest bar keeps
/// shrinking, but never below a fifth of the width.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scale {
    end: Lsn,
    span_bytes: u64,
}

impl Scale {
    pub fn covering(model: Model, extents: impl Iterator<Item = WalExtent>) -> Self {
        let rates = model.primary_node().map(|primary| primary.wal_rates);
        // A checkpoint only raises one of the two rates.
        let bytes_per_s = rates.map_or(0, |[last, previous]| last.min(previous));
        Self::new(bytes_per_s, extents)
    }

    fn new(bytes_per_s: u64, extents: impl Iterator<Item = WalExtent>) -> Self {
        let mut oldest = Lsn(u64::MAX);
        let mut end = Lsn(0);
        for extent in extents {
            oldest = oldest.min(extent.replayed).min(extent.fork.unwrap_or(oldest));
            end = end.max(extent.end);
        }

        let gap = end.bytes_ahead_of(oldest);
        let base = MIN_SPAN_BYTES.max(bytes_per_s.saturating_mul(MIN_SPAN_S));
        Self {
            end,
            span_bytes: base.saturating_add(gap).saturating_add(gap / 4),
        }
    }

    /// How many of `width` columns the WAL up to this position fills.
    pub fn columns(&self, position: Lsn, width: u16) -> u16 {
        let missing = u128::from(self.end.bytes_ahead_of(position)) * u128::from(width) / u128::from(self.span_bytes);
        width.saturating_sub(missing.min(u128::from(width)) as u16)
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
    pub fn of(extent: WalExtent, scale: &Scale, width: u16, emphasis: Emphasis) -> Self {
        if let Some(fork) = extent.fork
            && (extent.end > fork || emphasis.has_lost_writes)
        {
            let shared = scale.columns(fork, width).min(width.saturating_sub(MIN_OVERHANG));
            let overhang = scale.columns(extent.end, width).max(shared + MIN_OVERHANG).min(width);
            return Self {
                replayed: shared,
                received: shared,
                overhang,
            };
        }

        let columns = |position: Lsn| {
            let is_short = emphasis.is_held_back && position < scale.end;
            scale
                .columns(position, width)
                .min(width.saturating_sub(is_short.into()))
        };
        let received = columns(extent.end);
        Self {
            replayed: columns(extent.replayed).min(received),
            received,
            overhang: received,
        }
    }
}

/// The character and the style of each part of a bar.
pub(super) struct BarLook {
    pub solid: (char, Style),
    pub overhang: Style,
    /// None leaves the rest of the row empty, because the server isn't meant to get that WAL.
    pub missing: Option<Style>,
}

/// `target` is the column at which the bar would end without lag.
pub(super) fn render(buf: &mut Buffer, line: Rect, shape: BarShape, target: u16, look: &BarLook) {
    let (solid, style) = look.solid;
    let mut fill = |from: u16, to: u16, symbol, style| fill_row(buf, line.x + from..line.x + to, line.y, symbol, style);
    fill(0, shape.replayed, solid, style);
    fill(shape.replayed, shape.received, '░', style);
    fill(shape.received, shape.overhang, '▚', look.overhang);
    if let Some(style) = look.missing {
        fill(shape.overhang, target.max(shape.overhang), '·', style);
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

    proptest! {
        #[test]
        fn more_lag_is_never_a_longer_bar(lag in 0..END / 2, more in 0..END / 2, width in 4u16..200) {
            let length = |lag: u64| {
                let standby = ending_at(END - lag, None);
                let scale = Scale::new(0, [ending_at(END, None), standby].into_iter());
                BarShape::of(standby, &scale, width, Emphasis::default()).received
            };
            prop_assert!(length(lag + more) <= length(lag) && length(lag + more) >= width / 5);
        }

        #[test]
        fn one_byte_is_visible_on_any_scale(other_lag in 0..END, bytes_per_s in 0..END, width in 4u16..200) {
            let blocking = ending_at(END - 1, None);
            let forked = ending_at(END - other_lag + 1, Some(END - other_lag));
            let scale = Scale::new(bytes_per_s, [ending_at(END, None), blocking, forked].into_iter());

            let held_back = Emphasis { is_held_back: true, ..Emphasis::default() };
            prop_assert!(BarShape::of(blocking, &scale, width, held_back).received < width);
            let shape = BarShape::of(forked, &scale, width, Emphasis::default());
            prop_assert!(shape.received < shape.overhang && shape.overhang <= width);
        }
    }
}
