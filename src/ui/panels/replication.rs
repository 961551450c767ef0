//! How far each standby has received, written, flushed and replayed the WAL of the primary; stale values show their
//! age. While the primary is down, the sandbox compares the standbys with each other.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::Node;
use replab_cluster::nodes::slots::Slot;
use replab_cluster::replication::status::{LinkStatus, StandbyStatus};
use replab_control::diagnosis::findings::Subject;
use replab_data::durations::{format_delay, format_elapsed, format_micros};
use replab_data::terms::{Stream, SyncState, WalStatus};
use replab_data::text::format_bytes;
use replab_data::{Lsn, NodeName};
use replab_lab::LabModel;

use crate::marks;
use crate::panels::lesson::mentions::Mentions;
use crate::panels::{detection, subscriptions};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets::pane::Pane;
use crate::widgets::rows::{self, Importance, Shortfall};
use crate::widgets::{self, node_badge};

/// The bar's pieces, from the beginning of the log to its end.
const PIECES: [(char, &str); 5] = [
    (marks::REPLAYED, "replayed"),
    (marks::FLUSHED, "flushed"),
    (marks::WRITTEN, "written"),
    (marks::SENT, "sent"),
    (marks::MISSING, "not sent"),
];

/// The bar shows at least this many bytes, so that a few don't look like a lot.
const SMALLEST_SPAN: u64 = 64 * 1024;

/// Lines of a standby in the zoomed panel: its row, one for each stage, and an empty one.
const ZOOMED_LINES: u16 = 6;
/// Columns for "disconnected", the longest state without a shorter form.
const MIN_STATE_WIDTH: u16 = 12;

const STAGES: [&str; 4] = ["sent", "write", "flush", "replay"];

pub(crate) fn render(buf: &mut Buffer, pane: &Pane, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    // A lesson may ask which standby is ahead.
    let without_primary = if model.script().is_none() {
        model.lags_without_primary()
    } else {
        None
    };
    let compares = without_primary.is_some();
    let standbys = without_primary.unwrap_or_else(|| model.lags());
    let is_focused = view.focus == Panel::Replication;
    let inner = widgets::draw_panel_frame(buf, pane.area, title(model, &standbys), is_focused, theme);

    // Below the standbys, the subscriptions between groups.
    let standby_lines = if standbys.is_empty() {
        0
    } else {
        1 + 2 * standbys.len() as u16
    };
    let table_lines = subscriptions::table_height(model).min(inner.height.saturating_sub(standby_lines));

    if standbys.is_empty() && table_lines <= 1 {
        let text = match model.script() {
            _ if model.nodes.iter().any(Node::is_standby) => "No standby is following this primary.",
            Some(_) => "There are no standbys.",
            None => "There are no standbys. Press a to add one.",
        };
        widgets::draw_placeholder(buf, inner, text, theme);
        return 0;
    }

    let mut shortfall = 0;
    if table_lines > 1 {
        let table = widgets::top_rows(widgets::skip_top_rows(inner, standby_lines), table_lines);
        shortfall = subscriptions::draw_table(buf, table, model, theme);
    }
    if standbys.is_empty() {
        return shortfall;
    }

    let inner = widgets::top_rows(inner, standby_lines);
    let columns = StandbyColumns::of(inner.width, &standbys, model, compares);
    columns.draw_header(buf, inner, theme);

    let body = widgets::skip_top_rows(inner, 1);
    let has_second_lines = standbys.len() * 2 <= usize::from(body.height);
    let shows_all_stages = view.zoom && body.height >= ZOOMED_LINES;
    let lines_per_standby = if shows_all_stages {
        usize::from(ZOOMED_LINES)
    } else if has_second_lines {
        2
    } else {
        1
    };

    let mentions = Mentions::in_current_lesson(model);
    let ranked = standbys.iter().map(|standby| {
        (
            Importance::essential_if(mentions.contains(standby.name.as_str())),
            standby,
        )
    });
    let scrolled = view.scroll_offset(Panel::Replication);
    let (visible, missing_standbys) = rows::lay_out(buf, body, ranked, (lines_per_standby, scrolled), theme);

    let span = bar_range_bytes(&standbys);
    for (standby, row) in visible {
        columns.draw_standby(buf, row, standby, span, model, theme);

        let line_below = |indent, margin| Rect::new(row.x + indent, row.y + 1, row.width.saturating_sub(margin), 1);
        if shows_all_stages {
            let area = Rect {
                height: ZOOMED_LINES - 2,
                ..line_below(4, 4)
            };
            widgets::lines(buf, area.intersection(body), stage_lines(standby, theme));
        } else if has_second_lines && columns.bar == 0 {
            let area = line_below(2, 4);
            widgets::line(buf, area, lag_bar_line(standby, area.width, span, theme));
        } else if has_second_lines {
            let area = line_below(2, 2);
            let line = warning_line(model, &standby.name, area.width, theme)
                .unwrap_or_else(|| stage_summary(standby, area.width, theme));
            widgets::line(buf, area, line);
        }
    }

    let has_bars = columns.bar > 0 || has_second_lines;
    if has_bars || pane.area.width >= 80 {
        draw_legend(buf, pane, theme);
    }

    let has_free_line = standbys.len() * lines_per_standby < usize::from(body.height);
    if pane.area.width < 80
        && has_free_line
        && let Some(line) = group_warning_line(model, body.width, theme)
    {
        widgets::line(buf, widgets::last_row(body), line);
    }
    shortfall + missing_standbys
}

/// Draws the bar's legend on the frame, so that it is there however many standbys there are.
fn draw_legend(buf: &mut Buffer, pane: &Pane, theme: &Theme) {
    let area = pane.area;
    let has_tabs_below = !pane.deck.is_empty();
    if area.width >= 80 {
        widgets::draw_top_corner_note(buf, area, lag_bar_legend(theme, &[0, 1, 2, 3, 4]));
    } else if has_tabs_below {
        widgets::draw_top_corner_note(buf, area, lag_bar_legend(theme, &[0, 1]));
    } else if area.width >= 52 {
        widgets::draw_bottom_corner_note(buf, area, lag_bar_legend(theme, &[0, 1, 2, 3, 4]));
    } else {
        widgets::draw_bottom_corner_note(buf, area, lag_bar_legend(theme, &[0, 1, 2, 3]));
    }
}

/// One warning for all standbys, for a narrow panel: the timeouts of silent links, or else a slot that loses WAL.
fn group_warning_line(model: LabModel, width: u16, theme: &Theme) -> Option<Line<'static>> {
    let countdowns = detection::countdowns_line(&model.link_timeout_countdowns(), usize::from(width));
    if !countdowns.is_empty() {
        return Some(Line::styled(countdowns, theme.warn));
    }

    model
        .slots()
        .iter()
        .filter(|slot| slot.fresh)
        .find_map(|slot| slot_warning_line(model, slot, width, theme))
}

/// What matters more than a standby's lag. In this order: which end will give up on a silent link and when, that
/// another connection has its name, that its slot loses WAL, or why it stays behind on purpose.
fn warning_line(model: LabModel, standby: &NodeName, width: u16, theme: &Theme) -> Option<Line<'static>> {
    let node = model.node(standby)?;
    let countdowns: Vec<_> = model
        .sender_countdown(node)
        .into_iter()
        .chain(model.receiver_countdown(node))
        .collect();
    if !countdowns.is_empty() {
        let text = detection::countdowns_line(&countdowns, usize::from(width));
        return Some(Line::styled(text, theme.warn));
    }

    // What a silent upstream reported last may be stale.
    let upstream = model.node(node.upstream.as_ref()?).filter(|up| up.is_responding())?;
    let has_namesake = model
        .counted_foreign_senders(upstream)
        .iter()
        .any(|row| node.connects_as(&row.name));
    if has_namesake {
        let text = format!(
            "another connection is also named {}: either one may confirm a commit",
            node.application_name()
        );
        return Some(prose::clipped_line(&text, theme.warn, usize::from(width)));
    }

    if let Some(slot) = model.slot_of(node)
        && let Some(line) = slot_warning_line(model, &slot, width, theme)
    {
        return Some(line);
    }

    let text = describe_recovery_settings(node)?;
    Some(prose::clipped_line(&text, theme.info, usize::from(width)))
}

/// Why a standby stays behind on purpose.
fn describe_recovery_settings(node: &Node) -> Option<String> {
    if let Some(target) = node.recovery_target() {
        let stops = if node.is_at_recovery_target() {
            "paused at"
        } else {
            "replays until"
        };
        return Some(format!("{stops} {target}"));
    }

    let delay = format_delay(node.apply_delay_ms()?);
    Some(format!("delayed: recovery_min_apply_delay = {delay}"))
}

/// The next step for a lost slot, as its finding has it. A lesson may be about to ask for that.
fn advice_for_slot(model: LabModel, slot: &Slot) -> Option<String> {
    if model.shared.disclosure().hides_diagnosis {
        return None;
    }

    let findings = model.findings_of(model.node(&slot.on)?);
    let finding = findings
        .iter()
        .find(|finding| finding.subject == Subject::Slot(&slot.row))?;
    model
        .diagnose(finding)
        .lab_command
        .map(|command| command.to_string())
        .or_else(|| Some(format!("why {}", slot.on)))
}

fn slot_warning_line(model: LabModel, slot: &Slot, width: u16, theme: &Theme) -> Option<Line<'static>> {
    let name = &slot.row.name;
    let status = slot.row.wal_status?;
    let text = match (status, slot.retained_wal_bytes(), slot.limit) {
        (WalStatus::Lost, ..) => match advice_for_slot(model, slot) {
            Some(command) => format!("slot {name} is lost; next: {command}"),
            None => format!("slot {name} is lost"),
        },
        (WalStatus::Unreserved, Some(kept), Some(limit)) => {
            format!(
                "slot {name} unreserved: keeps {} of {}",
                format_bytes(kept),
                format_bytes(limit)
            )
        }
        _ => return None,
    };

    let style = if status == WalStatus::Lost {
        theme.bad
    } else {
        theme.warn
    };
    Some(prose::clipped_line(&text, style, usize::from(width)))
}

/// The panel's title names the upstreams: first the server that the clients write to, if it has standbys.
fn title(model: LabModel, standbys: &[StandbyStatus]) -> String {
    let upstreams = || standbys.iter().filter_map(|standby| standby.upstream.as_ref());
    let mut from: Vec<&str> = Vec::new();
    if let Some(target) = model.write_target_name()
        && upstreams().any(|upstream| upstream == target)
    {
        from.push(target.as_str());
    }
    for upstream in upstreams() {
        if !from.contains(&upstream.as_str()) {
            from.push(upstream.as_str());
        }
    }

    if from.is_empty() {
        "Replication".to_owned()
    } else {
        format!("Replication from {}", from.join(", "))
    }
}

/// The standby's name; with its upstream, where that isn't the server that the clients write to.
fn standby_row_label(standby: &StandbyStatus, model: LabModel) -> String {
    match &standby.upstream {
        Some(up) if model.write_target_name() != Some(up) => format!("{}←{up}", standby.name),
        Some(_) => standby.name.to_string(),
        None => format!("{}←?", standby.name),
    }
}

/// The legend of the bar's pieces with these indices in `PIECES`.
fn lag_bar_legend(theme: &Theme, stage_indices: &[usize]) -> Line<'static> {
    let piece = |n: &usize| {
        let (glyph, word) = PIECES[*n];
        [
            Span::raw(" "),
            Span::styled(glyph.to_string(), theme.steps[*n]),
            span!(theme.dim; " {word}"),
        ]
    };
    stage_indices.iter().flat_map(piece).skip(1).collect()
}

/// Bytes that the bar's last three quarters stand for.
fn bar_range_bytes(standbys: &[StandbyStatus]) -> u64 {
    let mut range = SMALLEST_SPAN;
    for standby in standbys {
        let Some(wal) = standby.wal else { continue };
        for position in standby.stages.in_order().iter().flatten() {
            range = range.max(wal.bytes_ahead_of(*position));
        }
    }
    range
}

/// The widths of the table's columns; 0 where a column doesn't fit.
struct StandbyColumns {
    name: u16,
    state: u16,
    sync: u16,
    bar: u16,
    behind: u16,
    lag: u16,
    /// Whether the standbys are compared with each other: then their positions take the place of `sync`.
    compares: bool,
}

impl StandbyColumns {
    fn of(width: u16, standbys: &[StandbyStatus], model: LabModel, compares: bool) -> Self {
        let longest = standbys
            .iter()
            .map(|r| prose::width(&standby_row_label(r, model)) + 2)
            .max()
            .unwrap_or(9)
            .min(14) as u16;
        let mut columns = Self {
            name: longest.max(8),
            state: if compares { 14 } else { 17 },
            sync: if compares { 12 } else { 9 },
            bar: 0,
            behind: 8,
            lag: 0,
            compares,
        };
        if width < columns.used_width() {
            columns.name = longest.max(6);
        }
        // The states have shorter forms, and the names don't.
        let excess = |columns: &Self| columns.used_width().saturating_sub(width);
        columns.state = columns.state.saturating_sub(excess(&columns)).max(MIN_STATE_WIDTH);
        columns.name = columns.name.saturating_sub(excess(&columns)).max(6);

        if width >= columns.used_width() + 9 && !compares {
            columns.lag = 8;
        }
        if width >= columns.used_width() + 27 {
            columns.bar = width - columns.used_width() - 1;
        }

        // A wide bar gives up space for "last heard 58.2 s ago".
        if columns.bar > 14 {
            columns.state += 4;
            columns.bar -= 4;
        }
        columns
    }

    fn widths(&self) -> [u16; 6] {
        [self.name, self.state, self.sync, self.bar, self.behind, self.lag]
    }

    /// The width of the columns that are shown, with a blank between them.
    fn used_width(&self) -> u16 {
        let shown = self.widths().into_iter().filter(|width| *width > 0);
        shown.map(|width| width + 1).sum::<u16>() - 1
    }

    fn draw_header(&self, buf: &mut Buffer, area: Rect, theme: &Theme) {
        let name = if self.name < 7 { "node" } else { "standby" };
        let stages = ["sent ▸ write ▸ flush ▸ replay", "sent ▸ replay", "WAL"];
        let stages = prose::first_fitting(stages, self.bar.into());
        let heads = [
            name,
            "state",
            if self.compares { "received" } else { "sync" },
            stages.unwrap_or_default(),
            "behind",
            "time",
        ];

        let heads = heads.map(|head| Span::styled(head, theme.dim));
        widgets::draw_row(buf, area, &widgets::table_row_cells(&self.widths(), 4, heads));
    }

    fn draw_standby(
        &self,
        buf: &mut Buffer,
        row: Rect,
        standby: &StandbyStatus,
        bar_span_bytes: u64,
        model: LabModel,
        theme: &Theme,
    ) {
        let value = value_style(standby, theme);
        let badge = model
            .node(&standby.name)
            .map(|node| node_badge::badge_for_node(model, node, theme));
        let (glyph, style) = badge.map_or(("?", value), |badge| (badge.glyph, badge.style));
        let lag = if standby.idle {
            "idle".to_owned()
        } else {
            standby.lag_us.map_or_else(|| "?".to_owned(), format_lag)
        };

        let (sync_or_position, behind) = if self.compares {
            let is_responding = model.node(&standby.name).is_some_and(Node::is_responding);
            let style = if is_responding { Style::new() } else { theme.dim };
            let received = standby.received().map_or_else(|| "?".to_owned(), |lsn| lsn.to_string());
            let behind = if standby.behind == Some(0) {
                Span::styled("0 B", theme.good)
            } else {
                Span::styled(format_behind(standby.behind), style)
            };
            (Span::styled(received, style), behind)
        } else {
            let behind = Span::styled(format_behind(standby.behind), value);
            (sync_state_span(standby, theme), behind)
        };

        let texts = [
            span!(style; "{glyph} {}", standby_row_label(standby, model)),
            link_state_span(standby, self.state, theme),
            sync_or_position,
            Span::raw(""),
            behind,
            Span::styled(lag, value),
        ];
        widgets::draw_row(buf, row, &widgets::table_row_cells(&self.widths(), 4, texts));

        if self.bar > 0 {
            let at = Rect {
                x: row.x + self.name + self.state + self.sync + 3,
                width: self.bar,
                ..row
            };
            widgets::line(buf, at, lag_bar_line(standby, self.bar, bar_span_bytes, theme));
        }
    }
}

fn is_connected(standby: &StandbyStatus) -> bool {
    matches!(standby.link, LinkStatus::Connected(_))
}

/// Stale values are dimmed.
fn value_style(standby: &StandbyStatus, theme: &Theme) -> Style {
    if is_connected(standby) { Style::new() } else { theme.dim }
}

fn link_state_span(standby: &StandbyStatus, width: u16, theme: &Theme) -> Span<'static> {
    match &standby.link {
        LinkStatus::Connected(Stream::Streaming) => Span::styled("streaming", theme.good),
        LinkStatus::Connected(state) => Span::styled(state.word(), theme.info),
        LinkStatus::LastKnown { ms, .. } => {
            let heard = format!("heard {} ago", format_elapsed(*ms));
            let fitting = prose::first_fitting([format!("last {heard}"), heard], width.into());
            Span::styled(fitting.unwrap_or_else(|| "silent".to_owned()), theme.warn)
        }
        LinkStatus::Disconnected if standby.from_archive => Span::styled("from archive", theme.info),
        LinkStatus::Disconnected => Span::styled("disconnected", theme.bad),
        LinkStatus::Forked => Span::styled("can't follow", theme.bad),
        LinkStatus::Unseen if standby.upstream.is_none() => Span::styled("unknown", theme.dim),
        LinkStatus::Unseen => Span::styled("not seen yet", theme.dim),
    }
}

fn sync_state_span(standby: &StandbyStatus, theme: &Theme) -> Span<'static> {
    match standby.sync_state {
        None => Span::styled("–", theme.dim),
        Some(state @ (SyncState::Sync | SyncState::Quorum)) if is_connected(standby) => {
            Span::styled(state.word(), theme.strong)
        }
        Some(state) => Span::styled(state.word(), value_style(standby, theme)),
    }
}

fn format_behind(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "?".to_owned(), format_bytes)
}

fn format_lag(us: i64) -> String {
    format_micros(us.max(0).unsigned_abs())
}

fn lag_bar_line(standby: &StandbyStatus, width: u16, bar_span_bytes: u64, theme: &Theme) -> Line<'static> {
    let has_position = standby.stages.in_order().iter().any(Option::is_some);
    let wal = match standby.wal {
        Some(wal) if has_position => wal,
        _ => {
            let why = match standby.link {
                LinkStatus::Forked => ["another history: not comparable", "not comparable"],
                LinkStatus::Unseen => ["no data"; 2],
                _ => ["nothing to compare with", "not comparable"],
            };
            return Line::styled(prose::first_fitting(why, width.into()).unwrap_or("?"), theme.dim);
        }
    };

    let width = u64::from(width);
    let column_of = |lsn: Lsn| {
        let bytes_behind = wal.bytes_ahead_of(lsn).min(bar_span_bytes);
        let columns_behind = (bytes_behind * (width * 3 / 4)).div_ceil(bar_span_bytes.max(1));
        width.saturating_sub(columns_behind)
    };

    let [sent, write, flush, replay] = standby.stages.in_order();
    let mut from = 0;
    let mut spans = Vec::with_capacity(5);
    for (i, stage) in [replay, flush, write, sent].into_iter().enumerate() {
        let to = stage.map_or(from, column_of).max(from);
        let style = if is_connected(standby) {
            theme.steps[i]
        } else {
            theme.dim
        };
        spans.push(Span::styled(
            PIECES[i].0.to_string().repeat((to - from) as usize),
            style,
        ));
        from = to;
    }

    let not_sent = PIECES[4].0.to_string().repeat((width - from) as usize);
    spans.push(Span::styled(not_sent, theme.steps[4]));
    Line::from(spans)
}

/// The position of each stage, and how far it is behind in bytes and time: PostgreSQL has no time for what was sent.
fn stage_lines(standby: &StandbyStatus, theme: &Theme) -> Vec<Line<'static>> {
    let value = value_style(standby, theme);
    let lags = [None, standby.write_lag_us, standby.flush_lag_us, standby.lag_us];
    let line = |((word, lsn), lag_us): ((&str, Option<Lsn>), Option<i64>)| {
        let behind = lsn
            .zip(standby.wal)
            .map(|(lsn, wal)| format_bytes(wal.bytes_ahead_of(lsn)));
        let known = [lsn.map(|lsn| lsn.to_string()), behind, lag_us.map(format_lag)];
        let [at, behind, time] = known.map(|text| text.unwrap_or_else(|| "–".to_owned()));
        line![
            span!(theme.dim; "{word:<8}"),
            span!(value; "{at:<14} {behind:>10} behind {time:>10}")
        ]
    };
    STAGES
        .into_iter()
        .zip(standby.stages.in_order())
        .zip(lags)
        .map(line)
        .collect()
}

/// The four stages in one line: how far each is behind, and in a wide panel its position too.
fn stage_summary(standby: &StandbyStatus, width: u16, theme: &Theme) -> Line<'static> {
    let value = value_style(standby, theme);
    let is_wide = width >= 112;
    let lead = if standby.wal.is_some() { "behind: " } else { "at: " };

    let mut spans = vec![Span::styled(if is_wide { "" } else { lead }, theme.dim)];
    for (i, (word, lsn)) in STAGES.iter().zip(standby.stages.in_order()).enumerate() {
        if i > 0 {
            spans.push(Span::styled(" ▸ ", theme.border));
        }

        let text = match lsn.zip(standby.wal) {
            None => lsn.map_or_else(|| "–".to_owned(), |lsn| lsn.to_string()),
            Some((lsn, wal)) if is_wide => format!("{lsn} (−{})", format_bytes(wal.bytes_ahead_of(lsn))),
            Some((lsn, wal)) => format_bytes(wal.bytes_ahead_of(lsn)),
        };
        spans.push(span!(theme.dim; "{word} "));
        spans.push(Span::styled(text, value));
    }

    Line::from(spans)
}
