//! The largest lag, as a filled graph on the timeline's axis.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_data::durations::format_micros;
use replab_data::text::format_bytes;
use replab_data::time_axis::TimeAxis;
use replab_lab::LabModel;

use crate::theme::Theme;
use crate::widgets::columns::{draw_column, worst_in_each_column};
use crate::widgets::draw_text_at;
use crate::widgets::plot::GUTTER;

/// The scale is linear, and reaches the peak, but at least this many bytes or, with several groups, microseconds.
const MIN_TOP_BYTES: u64 = 32 * 1024;
const MIN_TOP_US: u64 = 4_000_000;

/// From this height on, the top of the scale has a label.
const MIN_HEIGHT_FOR_SCALE: u16 = 4;

pub(super) fn render(buf: &mut Buffer, graph: Rect, axis: TimeAxis, groups: &[LabModel], theme: &Theme) {
    let (min_top, format): (u64, fn(u64) -> String) = if groups[0].group_name.is_none() {
        (MIN_TOP_BYTES, format_bytes)
    } else {
        (MIN_TOP_US, format_micros)
    };

    let lags = worst_in_each_column(groups, axis, |point| point.largest_lag);
    let top = lags.iter().map(|(_, amount)| *amount).fold(min_top, u64::max);
    for (column, amount) in lags {
        let style = if amount >= min_top / 4 {
            theme.warn
        } else {
            theme.steps[1]
        };
        draw_column(buf, graph, column, amount as f64 / top as f64, style);
    }

    if graph.height >= MIN_HEIGHT_FOR_SCALE {
        let gutter = Rect {
            x: graph.x.saturating_sub(GUTTER),
            width: GUTTER,
            ..graph
        };
        draw_text_at(
            buf,
            gutter,
            gutter.x,
            gutter.y,
            &format!("{:>7}", format(top)),
            theme.dim,
        );
    }
}
