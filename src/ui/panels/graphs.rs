//! Graphs of the last minute: replication lag, commit latency and throughput. They have the same time axis and the same
//! marks for events.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::Span;
use replab_cluster::incident::lanes::{LaneState, SpanDetail};
use replab_cluster::journal::{Actor, JournalEntry};
use replab_cluster::work::history::ChartPoint;
use replab_data::durations::{format_elapsed, format_micros};
use replab_data::text::format_bytes;
use replab_data::time_axis::TimeAxis;
use replab_data::{NodeName, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::script::Script;

use crate::panels::latency;
use crate::screen::layout;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;
use crate::widgets::plot::{self, GUTTER, Plot, Scale, Series, TICK_COLUMNS};

/// The lines of a graph's panel with its frame: a legend, six rows of the plot, and the time axis.
pub(crate) const NEEDED_HEIGHT: u16 = 10;

/// The time that the graphs show: the shortest of these that has all points.
const WINDOWS_US: [u64; 3] = [15_000_000, 30_000_000, 60_000_000];

/// From this height on, the maximised graph of lag has the other two below it.
const STACKED_HEIGHT: u16 = 17;

/// With fewer lines than a legend, three rows and the axis need, a graph can't be read, and shows only its numbers.
const MIN_HEIGHT: u16 = 5;

/// At most this many events are marked.
const MAX_MARKS: usize = 12;
const MAX_MARK_WIDTH: usize = 20;

/// The points of a graph.
struct GraphData<'a> {
    model: LabModel<'a>,
    points: Vec<&'a ChartPoint>,
    moments: Vec<Stamp>,
    axis: TimeAxis,
}

/// Draws one graph into an area: the legend in its top row, and the plot below.
type DrawGraph = fn(&mut Buffer, Rect, &GraphData, &View);

pub(crate) fn lag_title(view: &View) -> &'static str {
    if view.lag_as_time {
        "Lag · as time"
    } else {
        "Lag · in bytes"
    }
}

pub(crate) fn show_lag_or_switch_unit(lab: &Lab, view: &mut View) {
    let screen = layout::layout_at_last_size(lab, view);
    if screen.pane(Panel::Lag).is_some() {
        view.lag_as_time = !view.lag_as_time;
    } else {
        view.focus_on(Panel::Lag);
    }
}

pub(crate) fn draw_lag(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) {
    if model.nodes.len() < 2 {
        widgets::draw_placeholder(buf, inner, "No standby. `a` adds one.", &view.theme);
    } else if view.zoom && inner.height >= STACKED_HEIGHT {
        draw_stacked(buf, inner, model, view, &[lag_graph, latency_graph, throughput_graph]);
    } else {
        draw_stacked(buf, inner, model, view, &[lag_graph]);
    }
}

pub(crate) fn draw_latency(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) {
    draw_stacked(buf, inner, model, view, &[latency_graph]);
}

pub(crate) fn draw_throughput(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) {
    draw_stacked(buf, inner, model, view, &[throughput_graph]);
}

/// Graphs of equal height above one time axis. The first gets the spare rows, and the labels of the marks.
fn draw_stacked(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View, graphs: &[DrawGraph]) {
    if inner.width < GUTTER + 3 || inner.is_empty() {
        return;
    }

    let now = model.shared.now;
    let history = &model.group.history;
    let oldest = history.recent_points().next().map_or(now, |oldest| oldest.at);
    let age_us = now.us_since(oldest);
    let window_us = WINDOWS_US.into_iter().find(|us| *us >= age_us).unwrap_or(WINDOWS_US[2]);
    let usual_start = Stamp(now.0 - window_us.min(age_us));
    let from = start_for_text(model).map_or(usual_start, |start| start.min(usual_start));
    let to = Stamp(usual_start.0.saturating_add(window_us));
    let axis_row = widgets::last_row(plot_area(inner));
    let axis = TimeAxis::covering(from, to, axis_row.width.into(), TICK_COLUMNS);

    let start = axis.period().start;
    let older = history.whole_run_points().take_while(|point| point.at < oldest);
    let all = older.chain(history.recent_points());
    let points: Vec<&ChartPoint> = all.skip_while(|point| point.at < start).collect();

    let data = GraphData {
        model,
        moments: points.iter().map(|point| point.at).collect(),
        points,
        axis,
    };
    if inner.height < MIN_HEIGHT {
        return graphs[0](buf, widgets::top_rows(inner, 1), &data, view);
    }

    let mut marks = event_marks(model, start);
    let mut rest = widgets::top_rows(inner, inner.height - 1);

    for (n, draw) in graphs.iter().enumerate() {
        let area = widgets::top_rows(rest, rest.height.div_ceil((graphs.len() - n) as u16));
        draw(buf, area, &data, view);
        plot::draw_marks(buf, plot_area(area), axis, &marks, &view.theme);
        for (_, label) in &mut marks {
            label.clear();
        }
        rest = widgets::skip_top_rows(rest, area.height);
    }

    plot::draw_time_axis(buf, axis_row, axis, &view.theme);
}

/// While a lesson's text is about a graph, what happened just before it doesn't scroll away.
fn start_for_text(model: LabModel) -> Option<Stamp> {
    let script = model.script()?;
    let mut highlighted = script.highlights().iter().filter_map(Panel::for_highlight);
    highlighted.find(|panel| matches!(panel, Panel::Lag | Panel::Latency | Panel::Throughput))?;

    let appeared = script.playback.progress.started_at()?;
    let first = model.group.history.whole_run_points().next()?.at;
    Some(Stamp(appeared.0.saturating_sub(WINDOWS_US[0])).max(first))
}

/// Below the legend, and right of the labels.
fn plot_area(area: Rect) -> Rect {
    Rect {
        x: area.x + GUTTER,
        width: area.width - GUTTER - 1,
        ..widgets::skip_top_rows(area, 1)
    }
}

impl GraphData<'_> {
    fn series<'a>(&self, name: &'a str, style: Style, value: &dyn Fn(&ChartPoint) -> Option<f64>) -> Series<'a> {
        Series {
            name,
            values: self.points.iter().map(|point| value(point)).collect(),
            style,
            is_filled: false,
        }
    }

    /// Draws a plot below the entries of its legend that fit.
    fn draw(&self, buf: &mut Buffer, area: Rect, legend: Vec<[Span<'static>; 2]>, plot: &Plot, view: &View) {
        draw_legend(buf, area, legend);
        plot.draw(buf, plot_area(area), self.axis, view);
    }
}

fn draw_legend(buf: &mut Buffer, area: Rect, entries: Vec<[Span<'static>; 2]>) {
    let all_spans = entries.as_flattened().len();
    let mut legend = widgets::hint_line(entries.into_iter(), usize::from(area.width) + 2);
    if legend.spans.len() < all_spans {
        legend.push_span("…");
    }
    widgets::line(buf, area, legend);
}

fn legend_entry(name: &str, style: Style, value: &str, theme: &Theme) -> [Span<'static>; 2] {
    [span!(style; "{name} "), span!(theme.strong; "{value}  ")]
}

fn lag_graph(buf: &mut Buffer, area: Rect, data: &GraphData, view: &View) {
    let theme = &view.theme;
    let model = data.model;
    let colours = [
        theme.info,
        theme.warn,
        theme.good,
        theme.steps[3],
        theme.bad,
        theme.steps[1],
    ];

    let (scale, format): (Scale, fn(f64) -> String) = if view.lag_as_time {
        (Scale::Decimal(10_000.0), format_axis_micros)
    } else {
        (Scale::Binary(8_192.0), |bytes| format_bytes(bytes as u64))
    };
    let mut lines = Vec::new();
    let mut legend = Vec::new();
    let mut position = 0;

    for (n, node) in model.nodes.iter().enumerate() {
        // The first node is usually the primary, so the second node gets the first colour.
        let style = colours[(n + colours.len() - 1) % colours.len()];
        let series = data.series(node.name.as_str(), style, &|point| {
            lag_of(point, &node.name, position, view)
        });
        let is_standby = node.upstream.is_some() && !node.is_primary();

        if is_standby {
            let value = match series.values.last().copied().flatten() {
                Some(us) if view.lag_as_time => format_micros(us as u64),
                Some(bytes) => format(bytes),
                None if model.is_fetching_from_archive(node) => "from archive".to_owned(),
                None if node.is_down() || node.receiver().is_none() => "disconnected".to_owned(),
                None => "unknown".to_owned(),
            };
            legend.push(legend_entry(node.name.as_str(), style.bold(), &value, theme));
            position += 1;
        }

        lines.push(series);
    }

    lines.reverse();
    let plot = Plot {
        moments: &data.moments,
        series: &lines,
        scale,
        format,
    };
    data.draw(buf, area, legend, &plot, view);
}

/// A standby's lag at a point. It is at the `expected` position among the point's lags, unless standbys have changed.
fn lag_of(point: &ChartPoint, name: &NodeName, expected: usize, view: &View) -> Option<f64> {
    let lag = match point.lags.get(expected) {
        Some(lag) if lag.standby == *name => lag,
        _ => point.lags.iter().find(|lag| lag.standby == *name)?,
    };
    let value = if view.lag_as_time { lag.us? } else { lag.bytes? };
    Some(value as f64)
}

fn latency_graph(buf: &mut Buffer, area: Rect, data: &GraphData, view: &View) {
    let theme = &view.theme;
    let pulse = &data.model.writer.pulse;

    let entry = |name, style, us: Option<u64>| {
        let value = us.map_or_else(|| "–".to_owned(), format_micros);
        legend_entry(name, style, &value, theme)
    };
    let mut legend = Vec::new();
    if let Some(oldest_us) = pulse.waiting.iter().map(|write| write.age_us).max() {
        let age = format_elapsed(oldest_us / 1_000);
        legend.push(legend_entry("waiting", theme.warn, &age, theme));
    }
    legend.extend([
        entry("p50", theme.steps[1], pulse.p50_us),
        entry("p99", theme.dim, pulse.p99_us),
        entry("max", theme.dim, pulse.max_us),
    ]);

    draw_legend(buf, area, legend);
    latency::render(buf, plot_area(area), data.axis, &[data.model], theme);
}

fn throughput_graph(buf: &mut Buffer, area: Rect, data: &GraphData, view: &View) {
    let theme = &view.theme;
    let line = Series {
        is_filled: true,
        ..data.series("", theme.good, &|point| Some(point.commits_per_s))
    };
    let current_rate = metrics::format_rate(data.model.commit_rate());
    let format: fn(f64) -> String = |rate| {
        if rate < 10_000.0 {
            metrics::format_rate(rate)
        } else {
            format!("{}k/s", rate / 1e3)
        }
    };

    let plot = Plot {
        moments: &data.moments,
        series: &[line],
        scale: Scale::Decimal(20.0),
        format,
    };

    let legend = vec![legend_entry("commits", theme.good, &current_rate, theme)];
    data.draw(buf, area, legend, &plot, view);
}

/// A round number of microseconds, without needless digits.
fn format_axis_micros(us: f64) -> String {
    let us = us.round();
    if us < 1e6 {
        format!("{} ms", us / 1e3)
    } else {
        format!("{} s", us / 1e6)
    }
}

/// The latest events from `start` on, oldest first: commands that the journal shows, and promotions and stops that no
/// command explains.
fn event_marks(model: LabModel, start: Stamp) -> Vec<(Stamp, String)> {
    let journal = &model.shared.journal;
    let hidden = model.script().map(Script::hidden_journal_entries);
    let newest_first = (0..journal.total_entries_written()).rev().zip(journal.entries().rev());
    let commands = newest_first
        .take_while(|(_, entry)| entry.at >= start)
        .filter(|(n, _)| !hidden.as_ref().is_some_and(|hidden| hidden.contains(*n)))
        .filter_map(|(_, entry)| Some((entry.at, command_mark_label(entry)?)));

    let mut marks: Vec<(Stamp, String)> = commands.take(MAX_MARKS).collect();
    let command_count = marks.len();

    for lane in &model.incidents.lanes {
        let recent_spans = lane.spans.iter().rev().take_while(|span| span.from >= start);
        for span in recent_spans.take(MAX_MARKS) {
            let what = match (span.state, span.detail) {
                (LaneState::Primary, SpanDetail::Fork { .. }) => "promoted",
                (LaneState::Down, _) => "down",
                _ => continue,
            };
            let follows_command = marks[..command_count]
                .iter()
                .any(|(at, _)| *at <= span.from && span.from.ms_since(*at) < 1_000);
            if !follows_command {
                marks.push((span.from, format!("{} {what}", lane.owner.name())));
            }
        }
    }

    marks.sort();
    marks.dedup();
    marks.split_off(marks.len().saturating_sub(MAX_MARKS))
}

/// The command that an entry starts; None for other entries, for SQL and shell commands, and for the lab's own commands.
fn command_mark_label(entry: &JournalEntry) -> Option<String> {
    let command = entry.given_command()?;
    let is_marked = entry.actor != Actor::Lab && command.sql().is_none() && command.shell_script().is_none();
    is_marked.then(|| prose::clip(&command.to_string(), MAX_MARK_WIDTH))
}
