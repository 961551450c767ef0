//! How far each standby has received, written, flushed and replayed the WAL of the primary; stale values show their age. While the primary is
//! down, the sandbox compares the standbys with each other.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::basics::terms::{Stream, SyncState, WalStatus};
use crate::model::nodes::recovery::format_delay;
use crate::model::nodes::slots::Slot;
use crate::model::replication::status::{LinkStatus, StandbyStatus};
use crate::model::{Lsn, Model, Node, NodeName};
use crate::ui::pane::Pane;
use crate::ui::rows::{self, Mentions};
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::{detection, metrics, node_badge, prose, subscriptions, widgets};

/// The bar's pieces, from the beginning of the log to its end.
const PIECES: [(&str, &str); 5] = [
    ("█", "replayed"),
    ("▓", "flushed"),
    ("▒", "written"),
    ("░", "sent"),
    ("·", "not sent"),
];

/// The bar shows at least this many bytes, so that a few don't look like a lot.
const SMALLEST_SPAN: u64 = 64 * 1024;

/// Lines of a standby in the zoomed panel: its row, one for each stage, and an empty one.
const ZOOMED_LINES: u16 = 6;

const STAGES: [&str; 4] = ["sent", "write", "flush", "replay"];

pub(super) fn render(buf: &mut Buffer, pane: &Pane, model: Model, view: &View) {
    let theme = &view.theme;
    // A lesson may ask which standby is ahead.
    let positions = model
        .shared
        .script
        .is_none()
        .then(|| model.lags_without_primary())
        .flatten();
    let compares = positions.is_some();
    let standbys = positions.unwrap_or_else(|| model.lags());
    let inner = widgets::draw_panel_frame(
        buf,
        pane.area,
        title(model, &standbys),
        view.focus == Panel::Replication,
        theme,
    );
    // Below the standbys, the subscriptions between groups.
    let standby_lines = if standbys.is_empty() {
        0
    } else {
        1 + 2 * standbys.len() as u16
    };
    let table = subscriptions::table_height(model).min(inner.height.saturating_sub(standby_lines));
    if standbys.is_empty() && table <= 1 {
        let advice = if model.shared.script.is_some() {
            ""
        } else {
            " Press a to add one."
        };
        return widgets::draw_placeholder(buf, inner, &format!("No standby follows anything.{advice}"), theme);
    }
    let (inner, at) = (
        widgets::top_rows(inner, standby_lines),
        widgets::top_rows(widgets::skip_top_rows(inner, standby_lines), table),
    );
    if table > 1 {
        subscriptions::draw_table(buf, at, model, theme);
    }
    if standbys.is_empty() {
        return;
    }
    let columns = StandbyColumns::of(inner.width, &standbys, model, compares);
    columns.draw_header(buf, inner, theme);
    let body = widgets::skip_top_rows(inner, 1);
    let deep = standbys.len() * 2 <= usize::from(body.height);
    let whole = view.zoom && body.height >= ZOOMED_LINES;
    let each = if whole {
        usize::from(ZOOMED_LINES)
    } else {
        1 + usize::from(deep)
    };
    let mentions = Mentions::in_current_lesson(model);
    let is_mentioned = |standby: &StandbyStatus| mentions.contains(standby.name.as_str());
    let span = bar_range_bytes(&standbys);
    for (standby, row) in rows::lay_out_visible_items(
        buf,
        body,
        &standbys,
        (each, view.scroll_offset(Panel::Replication)),
        is_mentioned,
        theme,
    ) {
        columns.standby(buf, row, standby, span, model, theme);
        let under = |indent, margin| Rect::new(row.x + indent, row.y + 1, row.width.saturating_sub(margin), 1);
        if whole {
            widgets::lines(
                buf,
                Rect {
                    height: ZOOMED_LINES - 2,
                    ..under(4, 4)
                }
                .intersection(body),
                stage_lines(standby, theme),
            );
        } else if deep && columns.bar == 0 {
            let at = under(2, 4);
            widgets::line(buf, at, lag_bar_line(standby, at.width, span, theme));
        } else if deep {
            let at = under(2, 2);
            let line = warning_line(model, &standby.name, at.width, theme);
            widgets::line(buf, at, line.unwrap_or_else(|| stage_summary(standby, at.width, theme)));
        }
    }
    // On the frame, so that it is there however many standbys there are.
    let (area, has_bars) = (pane.area, columns.bar > 0 || deep);
    match area.width {
        80.. => widgets::draw_top_corner_note(buf, area, lag_bar_legend(theme, &[0, 1, 2, 3, 4])),
        _ if !has_bars => {}
        _ if !pane.deck.is_empty() => widgets::draw_top_corner_note(buf, area, lag_bar_legend(theme, &[0, 3])),
        52.. => widgets::draw_bottom_corner_note(buf, area, lag_bar_legend(theme, &[0, 1, 2, 3, 4])),
        _ => widgets::draw_bottom_corner_note(buf, area, lag_bar_legend(theme, &[0, 1, 2, 3])),
    }
    if area.width < 80 && standbys.len() * each < usize::from(body.height) {
        let countdowns = detection::countdowns_line(&model.link_timeout_countdowns(), usize::from(body.width));
        let silent = (!countdowns.is_empty()).then(|| Line::styled(countdowns, theme.warn));
        let danger = || {
            model
                .slots()
                .iter()
                .filter(|s| s.fresh)
                .find_map(|s| slot_warning_line(s, body.width, theme))
        };
        widgets::lines(buf, widgets::last_row(body), silent.or_else(danger));
    }
}

/// What matters more than the lag: which end will give up on a silent link, and when; else that WAL which the standby needs may be removed.
fn warning_line(model: Model, standby: &NodeName, width: u16, theme: &Theme) -> Option<Line<'static>> {
    let node = model.node(standby)?;
    let both: Vec<_> = model
        .sender_countdown(node)
        .into_iter()
        .chain(model.receiver_countdown(node))
        .collect();
    if !both.is_empty() {
        return Some(Line::styled(
            detection::countdowns_line(&both, usize::from(width)),
            theme.warn,
        ));
    }
    // What a silent upstream reported last may be stale.
    let upstream = model.node(node.upstream.as_ref()?).filter(|up| up.is_responding())?;
    if model
        .counted_foreign_senders(upstream)
        .iter()
        .any(|row| node.connects_as(&row.name))
    {
        let text = format!(
            "another connection is also named {}: either one may confirm a commit",
            node.application_name()
        );
        return Some(prose::clipped_line(&text, theme.warn, usize::from(width)));
    }
    let slot = model
        .slot_of(node)
        .and_then(|slot| slot_warning_line(&slot, width, theme));
    slot.or_else(|| {
        Some(prose::clipped_line(
            &describe_recovery_settings(node)?,
            theme.info,
            usize::from(width),
        ))
    })
}

/// Why a standby stays behind on purpose.
fn describe_recovery_settings(node: &Node) -> Option<String> {
    let stops = if node.is_at_recovery_target() {
        "paused at"
    } else {
        "replays until"
    };
    let target = node.recovery_target().map(|target| format!("{stops} {target}"));
    target.or_else(|| {
        Some(format!(
            "delayed: recovery_min_apply_delay = {}",
            format_delay(node.apply_delay_ms()?)
        ))
    })
}

fn slot_warning_line(slot: &Slot, width: u16, theme: &Theme) -> Option<Line<'static>> {
    let (name, status) = (&slot.row.name, slot.row.wal_status?);
    let text = match (status, slot.retained_wal_bytes(), slot.limit) {
        (WalStatus::Lost, ..) => format!("slot {name} is lost: {name} must be rebuilt"),
        (WalStatus::Unreserved, Some(kept), Some(limit)) => {
            format!(
                "slot {name} unreserved: keeps {} of {}",
                metrics::format_bytes(kept),
                metrics::format_bytes(limit)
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

/// The upstreams: first the server that the clients write to, if it has standbys. The rows of the others' standbys name them again.
fn title(model: Model, standbys: &[StandbyStatus]) -> String {
    let upstreams = || standbys.iter().filter_map(|r| r.upstream.as_ref());
    let mut from: Vec<&str> = Vec::new();
    for upstream in model
        .write_target_name()
        .into_iter()
        .filter(|n| upstreams().any(|u| u == *n))
        .chain(upstreams())
    {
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
fn standby_row_label(standby: &StandbyStatus, model: Model) -> String {
    match &standby.upstream {
        Some(up) if model.write_target_name() != Some(up) => format!("{}←{up}", standby.name),
        Some(_) => standby.name.to_string(),
        None => format!("{}←?", standby.name),
    }
}

fn lag_bar_legend(theme: &Theme, stage_indices: &[usize]) -> Line<'static> {
    let piece = |n: &usize| {
        let (glyph, word) = PIECES[*n];
        [
            Span::raw(" "),
            Span::styled(glyph, theme.steps[*n]),
            span!(theme.dim; " {word}"),
        ]
    };
    stage_indices.iter().flat_map(piece).skip(1).collect()
}

/// Bytes that the bar's last three quarters stand for.
fn bar_range_bytes(standbys: &[StandbyStatus]) -> u64 {
    let gaps = standbys.iter().flat_map(|r| {
        r.stages
            .iter()
            .flatten()
            .filter_map(|s| Some(r.wal?.bytes_ahead_of(*s)))
    });
    gaps.fold(SMALLEST_SPAN, u64::max)
}

/// Widths; 0 where a column doesn't fit.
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
    fn of(width: u16, standbys: &[StandbyStatus], model: Model, compares: bool) -> Self {
        let longest = standbys
            .iter()
            .map(|r| prose::width(&standby_row_label(r, model)) + 2)
            .max()
            .unwrap_or(9)
            .min(14) as u16;
        let (state, sync) = if compares { (14, 12) } else { (17, 9) };
        let mut c = Self {
            name: longest.max(8),
            state,
            sync,
            bar: 0,
            behind: 8,
            lag: 0,
            compares,
        };
        if width < c.used_width() {
            c.name = (c.name + width).saturating_sub(c.used_width()).min(longest).max(6);
        }
        // "heard 58.2 s ago" still fits.
        c.state -= u16::from(width < c.used_width());
        if width >= c.used_width() + 9 && !compares {
            c.lag = 8;
        }
        if width >= c.used_width() + 27 {
            c.bar = width - c.used_width() - 1;
        }
        // Space for "last heard 58.2 s ago".
        if c.bar > 14 {
            (c.state, c.bar) = (c.state + 4, c.bar - 4);
        }
        c
    }

    fn widths(&self) -> [u16; 6] {
        [self.name, self.state, self.sync, self.bar, self.behind, self.lag]
    }

    fn used_width(&self) -> u16 {
        self.widths().iter().map(|w| w + u16::from(*w > 0)).sum::<u16>() - 1
    }

    fn draw_header(&self, buf: &mut Buffer, area: Rect, theme: &Theme) {
        let name = if self.name < 7 { "node" } else { "standby" };
        let heads = [
            name,
            "state",
            if self.compares { "received" } else { "sync" },
            "sent ▸ write ▸ flush ▸ replay",
            "behind",
            "time",
        ];
        widgets::draw_row(
            buf,
            area,
            &widgets::table_row_cells(&self.widths(), 4, heads.map(|head| Span::styled(head, theme.dim))),
        );
    }

    fn standby(
        &self,
        buf: &mut Buffer,
        row: Rect,
        standby: &StandbyStatus,
        bar_span_bytes: u64,
        model: Model,
        theme: &Theme,
    ) {
        let value = value_style(standby, theme);
        let badge = model
            .node(&standby.name)
            .map(|node| node_badge::badge_for_node(model, node, theme));
        let (glyph, style) = badge.map_or(("?", value), |face| (face.glyph, face.style));
        let lag = if standby.idle {
            "idle".to_owned()
        } else {
            standby.lag_us.map_or_else(|| "?".to_owned(), format_lag)
        };
        let (third, behind) = match (self.compares, standby.behind) {
            (true, behind) => {
                let at = standby.received().map_or_else(|| "?".to_owned(), |lsn| lsn.to_string());
                let style = if model.node(&standby.name).is_some_and(Node::is_responding) {
                    Style::new()
                } else {
                    theme.dim
                };
                let behind = if behind == Some(0) {
                    Span::styled("most WAL", theme.good)
                } else {
                    Span::styled(format_behind(behind), style)
                };
                (Span::styled(at, style), behind)
            }
            (false, behind) => (
                sync_state_span(standby, theme),
                Span::styled(format_behind(behind), value),
            ),
        };
        let texts = [
            span!(style; "{glyph} {}", standby_row_label(standby, model)),
            link_state_span(standby, self.state, theme),
            third,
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
            let heard = format!("heard {} ago", metrics::format_elapsed(*ms));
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
        Some(part @ (SyncState::Sync | SyncState::Quorum)) if is_connected(standby) => {
            Span::styled(part.word(), theme.strong)
        }
        Some(part) => Span::styled(part.word(), value_style(standby, theme)),
    }
}

fn format_behind(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "?".to_owned(), metrics::format_bytes)
}

fn format_lag(us: i64) -> String {
    metrics::format_micros(us.max(0).unsigned_abs())
}

fn lag_bar_line(standby: &StandbyStatus, width: u16, bar_span_bytes: u64, theme: &Theme) -> Line<'static> {
    let Some(wal) = standby.wal.filter(|_| standby.stages.iter().any(Option::is_some)) else {
        let why = match standby.link {
            LinkStatus::Forked => "another history: not comparable",
            LinkStatus::Unseen => "no data",
            _ => "nothing to compare with",
        };
        return prose::clipped_line(why, theme.dim, usize::from(width));
    };
    let width = u64::from(width);
    let reach = |lsn: Lsn| {
        width
            - (wal.bytes_ahead_of(lsn).min(bar_span_bytes) * (width * 3 / 4))
                .div_ceil(bar_span_bytes.max(1))
                .min(width)
    };
    let [sent, write, flush, replay] = standby.stages;
    let mut from = 0;
    let mut spans = Vec::with_capacity(5);
    for (i, step) in [replay, flush, write, sent].into_iter().enumerate() {
        let to = step.map_or(from, reach).max(from);
        let style = if is_connected(standby) {
            theme.steps[i]
        } else {
            theme.dim
        };
        spans.push(Span::styled(PIECES[i].0.repeat((to - from) as usize), style));
        from = to;
    }
    spans.push(Span::styled(
        PIECES[4].0.repeat((width - from) as usize),
        theme.steps[4],
    ));
    Line::from(spans)
}

/// The position of each stage, and how far it is behind in bytes and time: PostgreSQL has no time for what was sent.
fn stage_lines(standby: &StandbyStatus, theme: &Theme) -> Vec<Line<'static>> {
    let value = value_style(standby, theme);
    let lags = [None, standby.lags_us[0], standby.lags_us[1], standby.lag_us];
    let line = |((word, lsn), lag_us): ((&str, Option<Lsn>), Option<i64>)| {
        let behind = lsn
            .zip(standby.wal)
            .map(|(lsn, wal)| metrics::format_bytes(wal.bytes_ahead_of(lsn)));
        let known = [lsn.map(|lsn| lsn.to_string()), behind, lag_us.map(format_lag)];
        let [at, behind, time] = known.map(|text| text.unwrap_or_else(|| "–".to_owned()));
        line![
            span!(theme.dim; "{word:<8}"),
            span!(value; "{at:<14} {behind:>10} behind {time:>10}")
        ]
    };
    STAGES.into_iter().zip(standby.stages).zip(lags).map(line).collect()
}

fn stage_summary(standby: &StandbyStatus, width: u16, theme: &Theme) -> Line<'static> {
    let value = value_style(standby, theme);
    let long = width >= 112;
    let lead = if standby.wal.is_some() { "behind: " } else { "at: " };
    let mut spans = vec![Span::styled(if long { "" } else { lead }, theme.dim)];
    for (i, (word, lsn)) in STAGES.iter().zip(standby.stages).enumerate() {
        if i > 0 {
            spans.push(Span::styled(" ▸ ", theme.border));
        }
        let text = match lsn.zip(standby.wal) {
            None => lsn.map_or_else(|| "–".to_owned(), |lsn| lsn.to_string()),
            Some((lsn, wal)) if long => format!("{lsn} (−{})", metrics::format_bytes(wal.bytes_ahead_of(lsn))),
            Some((lsn, wal)) => metrics::format_bytes(wal.bytes_ahead_of(lsn)),
        };
        spans.push(span!(theme.dim; "{word} "));
        spans.push(Span::styled(text, value));
    }
    Line::from(spans)
}
