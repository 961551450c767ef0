//! Filled graphs with one value in each column of a time axis.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_cluster::work::history::ChartPoint;
use replab_data::time_axis::TimeAxis;
use replab_lab::LabModel;

use crate::widgets::plot::fill_row;

/// A cell, filled by one eighth up to eight.
const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// A point stands for the time since the one before, unless that is longer: replab was stalled then.
const MAX_INTERVAL_MS: u64 = 5_000;

/// The recent points. An axis that begins before them gets the coarser ones of the whole run first.
fn points_on(axis: TimeAxis, model: LabModel<'_>) -> Vec<&ChartPoint> {
    let history = &model.group.history;
    let start = axis.period().start;
    let mut points = Vec::new();
    if let Some(oldest) = history.recent_points().next().filter(|oldest| oldest.at > start) {
        points.extend(history.whole_run_points().take_while(|point| point.at < oldest.at));
    }
    points.extend(history.recent_points());
    points.retain(|point| point.at >= start);
    points
}

/// Each column that has a value, with the greatest one among the points of all groups.
pub(crate) fn worst_in_each_column<T: Copy + Ord>(
    groups: &[LabModel],
    axis: TimeAxis,
    value: impl Fn(&ChartPoint) -> Option<T>,
) -> Vec<(usize, T)> {
    let mut columns = vec![None; axis.columns()];
    for model in groups {
        let points = points_on(axis, *model);
        for (number, point) in points.iter().enumerate() {
            let Some(last) = axis.column(point.at) else { continue };
            let previous = points[number.saturating_sub(1)].at;
            let first = if point.at.ms_since(previous) <= MAX_INTERVAL_MS {
                (axis.clamped_column(previous) + 1).min(last)
            } else {
                last
            };

            let value = value(point);
            for worst in &mut columns[first..=last] {
                *worst = value.max(*worst);
            }
        }
    }
    (0..)
        .zip(columns)
        .filter_map(|(column, worst)| Some((column, worst?)))
        .collect()
}

/// Fills this share of a column from the bottom up, and always its lowest eighth.
pub(crate) fn draw_column(buf: &mut Buffer, area: Rect, column: usize, share: f64, style: Style) {
    let x = area.x + column as u16;
    let all_eighths = usize::from(area.height) * BLOCKS.len();
    let mut eighths = ((share * all_eighths as f64).round() as usize).clamp(1, all_eighths);
    for y in (area.top()..area.bottom()).rev() {
        let filled = eighths.min(BLOCKS.len());
        if filled == 0 {
            return;
        }
        fill_row(buf, x..x + 1, y, BLOCKS[filled - 1], style.not_bold());
        eighths -= filled;
    }
}
