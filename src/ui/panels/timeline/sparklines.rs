//! The commit latency and the largest lag, as filled graphs on the timeline's axis.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_model::cluster::work::history::ChartPoint;
use replab_model::diagnosis::incident::diagram::Diagram;
use replab_model::diagnosis::incident::lanes::LaneState;
use replab_model::vocabulary::time_axis::TimeAxis;
use replab_model::{Lab, Model};

use super::levels::{Level, find_levels};
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::widgets;
use crate::widgets::plot::{GUTTER, fill_row};

/// A cell, filled by one eighth up to eight.
const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The latency's scale is linear, and reaches its highest level, but at least this many microseconds.
const MIN_TOP_LATENCY_US: u64 = 10_000;

/// The lag's scale is linear, and reaches its peak, but at least this many bytes or, with several groups, microseconds.
const MIN_PEAK_BYTES: u64 = 32 * 1024;
const MIN_PEAK_US: u64 = 4_000_000;

const MIN_HEIGHT_FOR_PEAK: u16 = 4;

/// A point stands for the time since the one before, unless that is longer: replab was stalled then.
const MAX_INTERVAL_MS: u64 = 5_000;

pub(super) fn render(buf: &mut Buffer, [latency, lag]: [Rect; 2], diagram: &Diagram, lab: &Lab, theme: &Theme) {
    let points: Vec<Vec<&ChartPoint>> = lab.iter().map(|model| points_on(diagram.axis, model)).collect();

    let longest_wait = |point: &ChartPoint| point.p50_us.max(Some(point.oldest_us).filter(|us| *us > 0));
    let waits = worst_in_each_column(&points, diagram.axis, longest_wait);
    draw_latency(buf, latency, &waits, diagram, theme);

    let lags = worst_in_each_column(&points, diagram.axis, |point| point.largest_lag);
    let (min_peak, format): (u64, fn(u64) -> String) = if lab.group_count() == 1 {
        (MIN_PEAK_BYTES, metrics::format_bytes)
    } else {
        (MIN_PEAK_US, metrics::format_micros)
    };
    draw_peak(buf, lag, &lags, format, theme);
    let peak = lags.iter().map(|(_, amount)| *amount).fold(min_peak, u64::max);
    for (column, amount) in lags {
        let style = if amount >= min_peak / 4 {
            theme.warn
        } else {
            theme.steps[1]
        };
        draw_column(buf, lag, column, amount as f64 / peak as f64, style);
    }
}

/// A spike or a blocked commit reaches the top at most, so that it doesn't flatten the levels.
fn draw_latency(buf: &mut Buffer, graph: Rect, waits: &[(usize, u64)], diagram: &Diagram, theme: &Theme) {
    let bars = diagram.rows.iter().flat_map(|row| &row.bars);
    let blocked: Vec<_> = bars.filter(|bar| bar.span.state == LaneState::Blocked).collect();
    let is_blocked = |column: &usize| {
        blocked
            .iter()
            .any(|bar| (bar.columns.start..=bar.columns.end).contains(column))
    };

    let mut flowing = waits.to_vec();
    flowing.retain(|(column, _)| !is_blocked(column));
    let levels = find_levels(&flowing);
    let top_us = levels.iter().map(|level| level.us).fold(MIN_TOP_LATENCY_US, u64::max) as f64;
    for (column, us) in waits {
        let style = if is_blocked(column) { theme.bad } else { theme.steps[1] };
        draw_column(buf, graph, *column, *us as f64 / top_us, style);
    }

    // The row of numbers has the value of a single level.
    if levels.len() > 1 {
        for level in &levels {
            draw_value(buf, graph, level, level.us as f64 / top_us, theme);
        }
    }
}

/// Writes a level's value into its lowest line if it fills that line, and otherwise above it.
fn draw_value(buf: &mut Buffer, graph: Rect, level: &Level, share: f64, theme: &Theme) {
    let text = format!(" {} ", metrics::format_micros(level.us));
    let Some(margins) = level.columns.len().checked_sub(prose::width(&text)) else {
        return;
    };

    let x = graph.x + (level.columns.start + margins / 2) as u16;
    let lowest = graph.bottom() - 1;
    let (y, style) = if share * f64::from(graph.height) >= 0.75 {
        (lowest, theme.steps[1].reversed())
    } else {
        (lowest.saturating_sub(1).max(graph.y), theme.steps[1])
    };
    widgets::draw_text_at(buf, graph, x, y, &text, style);
}

/// A graph that is high enough has its greatest value above its name.
fn draw_peak(buf: &mut Buffer, graph: Rect, values: &[(usize, u64)], format: fn(u64) -> String, theme: &Theme) {
    if let Some(peak) = values.iter().map(|(_, value)| *value).max()
        && graph.height >= MIN_HEIGHT_FOR_PEAK
    {
        let gutter = Rect {
            x: graph.x.saturating_sub(GUTTER - 1),
            y: graph.bottom() - 3,
            width: GUTTER - 1,
            height: 2,
        };
        let lines = ["peak".to_owned(), format(peak)].map(|text| Line::styled(text, theme.dim));
        widgets::lines(buf, gutter, lines);
    }
}

/// The recent points. An axis that begins before them gets the coarser ones of the whole run first.
fn points_on(axis: TimeAxis, model: Model<'_>) -> Vec<&ChartPoint> {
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
fn worst_in_each_column(
    groups: &[Vec<&ChartPoint>],
    axis: TimeAxis,
    value: impl Fn(&ChartPoint) -> Option<u64>,
) -> Vec<(usize, u64)> {
    let mut columns = vec![None; axis.columns()];
    for points in groups {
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
fn draw_column(buf: &mut Buffer, area: Rect, column: usize, share: f64, style: Style) {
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
