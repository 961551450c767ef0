//! Charts of commit latency and throughput over the last minute.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::text::Span;

use crate::model::Model;
use crate::model::work::history::ChartPoint;
use crate::ui::theme::Theme;
use crate::ui::view::View;
use crate::ui::widgets::{self, draw_text_at};
use crate::ui::{metrics, prose};

pub(super) const WINDOW_US: u64 = 60_000_000;

/// Bars by their height in eighths of a line.
pub(super) const EIGHTHS: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];

/// There is a point about every 250 ms: so many cover the window, and some to spare.
const POINTS: usize = 260;

/// Where the parts of a column end, from the bottom up, as shares of the chart's height.
#[derive(Clone, Copy, Default)]
struct ChartColumn {
    solid: f64,
    shade: f64,
    alarm: f64,
}

fn points_per_column(model: Model<'_>, columns: usize) -> Vec<Vec<&ChartPoint>> {
    let mut buckets = vec![Vec::new(); columns];
    for point in model.group.history.last_points(POINTS) {
        let age = model.shared.now.0.saturating_sub(point.at.0);
        if age <= WINDOW_US && columns > 0 {
            let from_right = (age * columns as u64 / (WINDOW_US + 1)) as usize;
            buckets[columns - 1 - from_right.min(columns - 1)].push(point);
        }
    }
    buckets
}

pub(super) fn draw_throughput(buf: &mut Buffer, inner: Rect, model: Model, view: &View) {
    let (theme, plot) = (&view.theme, plot_area(inner, 8));
    let buckets = points_per_column(model, usize::from(plot.width));
    let mean = |points: &[&ChartPoint]| points.iter().map(|p| p.commits_per_s).sum::<f64>() / points.len() as f64;
    let values = forward_fill(&buckets, mean);
    let top = round_up_scale(values.iter().copied().fold(1.0, f64::max));
    let columns: Vec<ChartColumn> =
        values.iter().map(|value| ChartColumn { solid: value / top, ..ChartColumn::default() }).collect();
    let now = metrics::format_rate(super::writes::commits_per_second(model));
    widgets::line(buf, inner, line![Span::styled(now, theme.strong), Span::styled(" commits now", theme.dim)]);
    draw_axes(buf, inner, plot, &[1.0, 0.5, 0.0].map(|share| (share, metrics::format_rate(top * share))), theme);
    draw_bars(buf, plot, &columns, theme);
}

/// Powers of ten, in microseconds, between which latency is drawn: 0.1 ms and 100 s.
const DECADES: (f64, f64) = (2.0, 8.0);

pub(super) fn draw_latency(buf: &mut Buffer, inner: Rect, model: Model, view: &View) {
    let (theme, plot) = (&view.theme, plot_area(inner, 7));
    let buckets = points_per_column(model, usize::from(plot.width));
    let top = buckets.iter().flatten().map(|p| p.oldest_us.max(p.p99_us.unwrap_or(0))).max().unwrap_or(0);
    let decades = ((top.max(10_000) as f64).log10().ceil().min(DECADES.1) - DECADES.0) as usize;
    // Where not every power of ten has a line, the labels still are the same factor apart.
    let step = decades.div_ceil(usize::from(plot.height).saturating_sub(1).max(1));
    let most = DECADES.0 + decades.next_multiple_of(step) as f64;
    let share = |us: u64| ((us.max(1) as f64).log10() - DECADES.0).max(0.02) / (most - DECADES.0);
    let max = |points: &[&ChartPoint], f: fn(&ChartPoint) -> Option<u64>| points.iter().filter_map(|p| f(p)).max();
    let columns = forward_fill(&buckets, |points| ChartColumn {
        solid: max(points, |p| p.p50_us).map_or(0.0, share),
        shade: max(points, |p| p.p99_us).map_or(0.0, share),
        alarm: max(points, |p| Some(p.oldest_us)).filter(|us| *us > 50_000).map_or(0.0, share),
    });
    let waited = columns.iter().any(|c| c.alarm > 0.0);
    widgets::line(buf, inner, latency_headline(model, inner.width, waited, theme));
    let mark = |power| ((f64::from(power) - DECADES.0) / (most - DECADES.0), decade_label(power));
    let powers = (DECADES.0 as i32..=most as i32).rev().step_by(step);
    let marks: Vec<(f64, String)> = powers.map(mark).collect();
    draw_axes(buf, inner, plot, &marks, theme);
    draw_bars(buf, plot, &columns, theme);
}

/// `waited`: the chart shows commits that waited for long, even if none does now.
fn latency_headline(model: Model, width: u16, shows_long_waits: bool, theme: &Theme) -> Vec<Span<'static>> {
    let pulse = &model.writer.pulse;
    let text = |us: Option<u64>| us.map_or_else(|| "–".to_owned(), metrics::format_micros);
    let mut spans = Vec::new();
    let wide = width >= 44;
    let values = [
        ("█ ", theme.good, "p50", pulse.p50_us),
        ("▒ ", theme.info, "p99", pulse.p99_us),
        ("", theme.info, "max", pulse.max_us),
    ];
    for (glyph, style, word, value) in values.into_iter().take(if wide { 3 } else { 2 }) {
        spans.extend([
            Span::styled(glyph, style),
            span!(theme.dim; "{word} "),
            span!(theme.strong; "{}  ", text(value)),
        ]);
    }
    if let Some(oldest) = pulse.waiting.iter().map(|w| w.age_us).max() {
        let word = if wide { "waiting" } else { "wait" };
        spans.push(span!(theme.warn; "░ {word} {}", metrics::format_elapsed(oldest / 1_000)));
    } else if shows_long_waits {
        spans.extend([Span::styled("░ ", theme.warn), Span::styled("waited", theme.dim)]);
    }
    spans
}

fn decade_label(log10_micros: i32) -> String {
    match log10_micros {
        2 => "0.1 ms".into(),
        3..6 => format!("{} ms", 10_u64.pow(log10_micros as u32 - 3)),
        _ => format!("{} s", 10_u64.pow((log10_micros - 6).clamp(0, 9) as u32)),
    }
}

/// The value of each column. Empty ones between others take the value before them, so that a chart with more columns than points has no holes.
fn forward_fill<T: Copy + Default>(buckets: &[Vec<&ChartPoint>], value: impl Fn(&[&ChartPoint]) -> T) -> Vec<T> {
    let end = buckets.iter().rposition(|points| !points.is_empty()).map_or(0, |last| last + 1);
    let mut values: Vec<T> = Vec::with_capacity(end);
    for points in &buckets[..end] {
        values.push(if points.is_empty() { values.last().copied().unwrap_or_default() } else { value(points) });
    }
    values
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_up_scale(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    [1.0, 2.0, 5.0, 10.0].into_iter().map(|m| m * power).find(|v| *v >= value * 0.999).unwrap_or(value)
}

/// Where the columns go: right of the labels, under the headline, over the time axis.
fn plot_area(inner: Rect, label_width: u16) -> Rect {
    let (x, y) = (inner.x + label_width.min(inner.width), inner.y + 1.min(inner.height));
    Rect::new(x, y, inner.width.saturating_sub(label_width + 1), inner.height.saturating_sub(2))
}

/// Marks come from the top down; those too near to the one above are left out.
fn draw_axes(buf: &mut Buffer, inner: Rect, plot: Rect, marks: &[(f64, String)], theme: &Theme) {
    if plot.is_empty() {
        return;
    }
    for y in plot.top()..plot.bottom() {
        draw_text_at(buf, inner, plot.x.saturating_sub(1), y, "│", theme.border);
    }
    let mut free = plot.y;
    for (share, text) in marks {
        let row = plot.y + ((1.0 - share) * f64::from(plot.height - 1)).round() as u16;
        if row >= free {
            let x = plot.x.saturating_sub(2 + prose::width(text) as u16).max(inner.x);
            draw_text_at(buf, inner, x, row, text, theme.dim);
            draw_text_at(buf, inner, plot.x.saturating_sub(1), row, "┤", theme.border);
            free = row + 1;
        }
    }
    let y = plot.bottom();
    draw_text_at(buf, inner, plot.x, y, "60 s ago", theme.dim);
    draw_text_at(buf, inner, plot.right().saturating_sub(3), y, "now", theme.dim);
}

fn draw_bars(buf: &mut Buffer, plot: Rect, columns: &[ChartColumn], theme: &Theme) {
    let height = f64::from(plot.height);
    for (column, x) in columns.iter().zip(plot.x..) {
        for row in 0..plot.height {
            let y = plot.bottom() - 1 - row;
            let level = f64::from(row);
            let part = ((column.solid * height - level) * 8.0).ceil().clamp(0.0, 8.0) as usize;
            if part > 0 {
                draw_text_at(buf, plot, x, y, EIGHTHS[part], theme.good);
            } else if column.shade * height > level + 0.3 {
                draw_text_at(buf, plot, x, y, "▒", theme.info);
            } else if column.alarm * height > level + 0.3 {
                draw_text_at(buf, plot, x, y, "░", theme.warn);
            }
        }
    }
}
