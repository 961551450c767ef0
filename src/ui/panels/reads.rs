//! Read staleness for each server that clients read from: how many reads were stale, by how much, and how soon a write
//! is visible.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::text::{Line, Span};
use replab_cluster::Node;
use replab_cluster::work::readers::{ReadCounts, Readers};
use replab_data::NodeName;
use replab_data::durations::format_micros;
use replab_data::work::reads::ReadStats;
use replab_lab::LabModel;

use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;
use crate::widgets::rows::{self, Importance, Shortfall};

const WINDOW_US: u64 = 60_000_000;

/// Bars by their height in eighths of a line.
const EIGHTHS: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];

pub(crate) fn title(model: LabModel) -> String {
    let clients = model.readers.plan.as_ref().map_or(0, |plan| plan.clients);
    format!("Reads · {}", metrics::plural(clients as usize, "client"))
}

pub(crate) fn render(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let Some(plan) = &model.readers.plan else {
        widgets::draw_placeholder(buf, inner, "No readers. `readers 4 from standbys` starts four.", theme);
        return 0;
    };

    let inner = widgets::inset_horizontally(inner, 1);
    let width = usize::from(inner.width);
    let servers: Vec<&str> = model.readers.targets.nodes.iter().map(NodeName::as_str).collect();
    let from = if servers.is_empty() {
        "(no server responding)".to_owned()
    } else {
        format!("from {}", servers.join(", "))
    };

    let latency = model
        .readers
        .pulse
        .p50_us
        .map_or(String::new(), |us| format!(" · p50 {}", format_micros(us)));

    let head = [
        Span::styled(metrics::format_rate(model.readers.reads_per_second()), theme.strong),
        span!(theme.dim; " {from} ({}){latency}", plan.route),
    ];
    let mut top = prose::wrap_spans(&head, width, 0);
    if let Some(why) = &model.readers.pulse.last_error {
        let is_starting =
            |node: &&Node| model.readers.pulse.failed_node.as_ref() == Some(&node.name) && model.is_starting(node);
        let text = match model.nodes.iter().find(is_starting) {
            Some(node) => format!("▲ {} is starting", node.name),
            None => format!("▲ {why}"),
        };
        top.push(prose::clipped_line(&text, theme.warn, width));
    }

    let rest = widgets::lines(buf, inner, top);
    let chart = stale_reads_chart(&model.readers, model.shared.now.0, width, theme);
    let table_height = HEAD_LINES + model.readers.totals_by_node.len() as u16;
    widgets::line(buf, widgets::skip_top_rows(rest, table_height), chart);
    draw_server_table(buf, rest, model, view)
}

/// The columns of the table. A narrow panel has less room for the name and the count, and leaves the last column out.
const WIDTHS: [u16; 7] = [6, 9, 6, 7, 7, 10, 13];
const NARROW_WIDTHS: [u16; 6] = [3, 6, 5, 6, 6, 9];
const MIN_WIDTH_FOR_ALL: u16 = 64;
const HEAD_LINES: u16 = 2;
const HEADS: [[&str; 7]; HEAD_LINES as usize] = [
    ["", "all", "stale", "writes", "oldest", "went back", "99% of reads"],
    ["", "reads", "reads", "lacked", "missed", "in time", "see a write"],
];

/// A row for each server below the heads of the columns.
fn draw_server_table(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let nodes = &model.readers.totals_by_node;
    let widths: &[u16] = if area.width >= MIN_WIDTH_FOR_ALL {
        &WIDTHS
    } else {
        &NARROW_WIDTHS
    };
    for (heads, line) in HEADS.iter().zip(area.rows()) {
        let heads = heads.map(|head| Span::styled(head, theme.dim));
        widgets::draw_row(buf, line, &widgets::table_row_cells(widths, 1, heads));
    }

    let body = widgets::skip_top_rows(area, HEAD_LINES);
    let ranked = nodes
        .iter()
        .map(|(name, tally)| (Importance::essential_if(tally.stale > 0), (name, tally)));
    let (visible, shortfall) = rows::lay_out(buf, body, ranked, (1, view.scroll_offset(Panel::Reads)), theme);
    for ((name, tally), row) in visible {
        let spans = server_row_spans(name, tally, theme);
        widgets::draw_row(buf, row, &widgets::table_row_cells(widths, 1, spans));
    }

    shortfall
}

fn server_row_spans<'a>(name: &'a NodeName, tally: &ReadStats, theme: &Theme) -> [Span<'a>; 7] {
    let dash = || "–".to_owned();
    let stale = if tally.stale > 0 { theme.warn } else { theme.dim };
    let back = if tally.went_back_in_time > 0 {
        theme.bad
    } else {
        theme.dim
    };
    let if_stale = |text: String| if tally.stale > 0 { text } else { dash() };
    let format_delay = |us| {
        if us == 0 {
            "at once".to_owned()
        } else {
            format!("in ≤{}", format_micros(us))
        }
    };

    [
        Span::styled(name.as_str(), theme.strong),
        Span::raw(metrics::format_count(tally.reads)),
        Span::styled(tally.stale_percent().map_or_else(dash, format_percent), stale),
        Span::styled(if_stale(metrics::format_count(tally.max_missing_writes)), stale),
        Span::styled(if_stale(format_micros(tally.oldest_us)), stale),
        Span::styled(metrics::format_count(tally.went_back_in_time), back),
        Span::raw(tally.visibility_delay_us(99).map_or_else(dash, format_delay)),
    ]
}

/// "0.4%"; 0% and 100% only where that is exact.
fn format_percent(share: f64) -> String {
    match share {
        0.0 => "0%".to_owned(),
        ..0.1 => "<0.1%".to_owned(),
        ..9.95 => format!("{share:.1}%"),
        ..100.0 => format!("{:.0}%", share.min(99.0)),
        _ => "100%".to_owned(),
    }
}

/// The share of stale reads over the last minute: a full bar means that all were stale.
fn stale_reads_chart(readers: &Readers, now_us: u64, width: usize, theme: &Theme) -> Line<'static> {
    const WORD: &str = "stale, last minute ";
    let columns = width.saturating_sub(WORD.len());
    if columns < 10 {
        return Line::default();
    }

    let mut sums = vec![(0_u64, 0_u64); columns];
    for ReadCounts { at, reads, stale } in &readers.last_minute {
        let age = now_us.saturating_sub(at.0).min(WINDOW_US);
        let column = columns - 1 - (age as usize * (columns - 1) / WINDOW_US as usize);
        let (reads_sum, stale_sum) = &mut sums[column];
        *reads_sum += reads;
        *stale_sum += stale;
    }

    let height = |(reads, stale): &(u64, u64)| {
        if *reads == 0 {
            0
        } else {
            (stale * 8).div_ceil(*reads).min(8) as usize
        }
    };
    let bars: String = sums.iter().map(|sum| EIGHTHS[height(sum)]).collect();
    line![Span::styled(WORD, theme.dim), Span::styled(bars, theme.warn)]
}
