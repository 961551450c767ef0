//! The graph of the commit latency, for the timeline and for its own panel.
//!
//! Its scale is linear. A stretch in which the latency stays about the same is drawn flat, and a blocked commit is
//! hatched, because it has no latency yet.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_cluster::work::commit_cost::Latency;
use replab_cluster::work::history::ChartPoint;
use replab_data::durations::format_micros;
use replab_data::time_axis::TimeAxis;
use replab_lab::LabModel;

use self::levels::{Level, find_levels, is_close};
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets::columns::{draw_column, worst_in_each_column};
use crate::widgets::draw_text_at;
use crate::widgets::plot::{GUTTER, fill_row};

mod levels;

/// The scale reaches at least this many microseconds, so that the noise of an idle machine stays at the bottom.
const MIN_TOP_US: u64 = 20_000;
/// A write in progress only counts once it has waited this long, because it may be about to fail.
const LONG_WAIT_US: u64 = 50_000;
const BLOCKED: char = '░';

/// Draws the worst latency of these groups into `graph`, and its scale into the [`GUTTER`] to the left.
pub(crate) fn render(buf: &mut Buffer, graph: Rect, axis: TimeAxis, groups: &[LabModel], theme: &Theme) {
    if graph.is_empty() {
        return;
    }

    let mut flowing = Vec::new();
    for (column, latency) in worst_in_each_column(groups, axis, latency_at) {
        let x = graph.x + column as u16;
        match latency {
            Latency::Micros(us) => flowing.push((column, us)),
            Latency::Blocked => {
                for y in graph.top()..graph.bottom() {
                    fill_row(buf, x..x + 1, y, BLOCKED, theme.bad.not_bold());
                }
            }
        }
    }

    // A spike reaches the top at most, so that it doesn't flatten the levels.
    let levels = find_levels(&flowing);
    let top_us = top_of_scale(levels.iter().map(|level| level.us).max().unwrap_or(0));
    for (column, us) in flowing {
        let mut around = levels.iter().filter(|level| level.columns.contains(&column));
        let level = around.find(|level| is_close(level.us, us));
        let shown_us = level.map_or(us, |level| level.us);
        draw_column(buf, graph, column, shown_us as f64 / top_us as f64, theme.steps[1]);
    }

    // A single level's value is in the row of numbers, or in the legend.
    if levels.len() > 1 {
        for level in &levels {
            draw_value(buf, graph, level, level.us as f64 / top_us as f64, theme);
        }
    }
    draw_scale(buf, graph, top_us, theme);
}

fn latency_at(point: &ChartPoint) -> Option<Latency> {
    if point.is_blocked {
        return Some(Latency::Blocked);
    }
    let oldest_us = Some(point.oldest_us).filter(|us| *us >= LONG_WAIT_US);
    point.p50_us.max(oldest_us).map(Latency::Micros)
}

/// The next value above this one that is 1, 2 or 5 times a power of ten.
fn top_of_scale(highest_us: u64) -> u64 {
    let least = highest_us.max(MIN_TOP_US);
    let power = 10_u64.pow(least.ilog10());
    let mut tops = [1, 2, 5].into_iter().map(|factor| factor * power);
    tops.find(|top| *top >= least).unwrap_or(power.saturating_mul(10))
}

/// A graph of one line has its name in the gutter, so its scale covers its oldest columns.
fn draw_scale(buf: &mut Buffer, graph: Rect, top_us: u64, theme: &Theme) {
    let top = if top_us < 1_000_000 {
        format!("{} ms", top_us / 1_000)
    } else {
        format!("{} s", top_us / 1_000_000)
    };
    if graph.height == 1 {
        return draw_text_at(buf, graph, graph.x, graph.y, &format!("0–{top} "), theme.dim);
    }

    let gutter = Rect {
        x: graph.x.saturating_sub(GUTTER),
        width: GUTTER,
        ..graph
    };
    draw_text_at(buf, gutter, gutter.x, gutter.y, &format!("{top:>7}"), theme.dim);
    for y in graph.top()..graph.bottom() {
        let line = if y == graph.y { '┐' } else { '│' };
        fill_row(buf, graph.x - 1..graph.x, y, line, theme.border);
    }
}

/// Writes a level's value into its lowest line if it fills that line, and otherwise above it.
fn draw_value(buf: &mut Buffer, graph: Rect, level: &Level, share: f64, theme: &Theme) {
    let text = format!(" {} ", format_micros(level.us));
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
    draw_text_at(buf, graph, x, y, &text, style);
}
