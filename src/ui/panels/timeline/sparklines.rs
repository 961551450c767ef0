//! The commit latency and the largest lag, as filled graphs on the timeline's axis.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_model::Model;
use replab_model::cluster::work::history::ChartPoint;
use replab_model::diagnosis::incident::diagram::Diagram;
use replab_model::diagnosis::incident::lanes::LaneState;
use replab_model::vocabulary::time_axis::TimeAxis;

use crate::text::metrics;
use crate::theme::Theme;
use crate::widgets;
use crate::widgets::plot::{GUTTER, fill_row};

/// A cell, filled by one eighth up to eight.
const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The latency's scale is logarithmic, and spans this many powers of ten from this many microseconds.
const LATENCY_DECADES: f64 = 4.0;
const MIN_LATENCY_US: f64 = 500.0;

/// The lag's scale is linear, and reaches its peak, but at least this many bytes or, for subscribers, microseconds.
const MIN_PEAK_BYTES: u64 = 32 * 1024;
const MIN_PEAK_US: u64 = 4_000_000;

const MIN_HEIGHT_FOR_PEAK: u16 = 4;

/// A point stands for the time since the one before, unless that is longer: replab was stalled then.
const MAX_INTERVAL_MS: u64 = 5_000;

pub(super) fn render(buf: &mut Buffer, [latency, lag]: [Rect; 2], diagram: &Diagram, model: Model, theme: &Theme) {
    let points = points_on(diagram.axis, model);
    let bars = diagram.rows.iter().flat_map(|row| &row.bars);
    let blocked: Vec<_> = bars.filter(|bar| bar.span.state == LaneState::Blocked).collect();

    let longest_wait = |point: &ChartPoint| point.p50_us.max(Some(point.oldest_us).filter(|us| *us > 0));
    let latencies = worst_in_each_column(&points, diagram.axis, longest_wait);
    draw_peak(buf, latency, &latencies, metrics::format_micros, theme);
    for (column, us) in latencies {
        let is_blocked = blocked
            .iter()
            .any(|bar| (bar.columns.start..=bar.columns.end).contains(&column));
        let style = if is_blocked { theme.bad } else { theme.steps[1] };
        let share = (us as f64 / MIN_LATENCY_US).max(1.0).log10() / LATENCY_DECADES;
        draw_column(buf, latency, column, share, style);
    }

    let lags = worst_in_each_column(&points, diagram.axis, |point| point.largest_lag);
    let (min_peak, format): (u64, fn(u64) -> String) = if model.nodes.len() > 1 {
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

/// Each column that has a value, with the greatest one.
fn worst_in_each_column(
    points: &[&ChartPoint],
    axis: TimeAxis,
    value: impl Fn(&ChartPoint) -> Option<u64>,
) -> Vec<(usize, u64)> {
    let mut columns = vec![None; axis.columns()];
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
