//! What the writer tried, the outcomes, and the last verdict.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::work::loss::LossSeverity;
use replab_cluster::work::verdict::{Verdict, Verification};
use replab_data::network::links::Traffic;
use replab_data::text::capitalize;
use replab_data::work::writer::Rate;
use replab_lab::LabModel;
use replab_lesson::script::Script;

use crate::panels::shop;
use crate::screen::layout::lesson::highlighted_so_far;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets::rows::{self, Importance, Shortfall};
use crate::widgets::{self, draw_text_at};

pub(crate) const RATE_UNIT: &str = " writes/s";

/// "120 writes/s"
pub(crate) fn describe_rate(model: LabModel) -> String {
    metrics::format_rate(model.commit_rate()).replacen("/s", RATE_UNIT, 1)
}

pub(crate) fn render(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let inner = widgets::inset_horizontally(inner, 1);
    let width = usize::from(inner.width);
    if let Some(verification) = &model.verification
        && is_only_tally_needed(model, verification)
    {
        return draw_tally(buf, inner, verification, theme);
    }

    let mut top = shop::activity_lines(model, width, theme);

    // The numbers of a writer that never wrote would be taken for the shop's.
    if !top.is_empty() && model.ledger.counts().tried == 0 {
        widgets::lines(buf, inner, top);
        return 0;
    }

    // In a small panel, errors and their counts matter more than the plan.
    let counts = model.ledger.counts();
    let has_trouble =
        model.writer.pulse.last_error.is_some() || counts.failed + counts.unknown + counts.acked_with_warning > 0;
    if inner.height > 2 || !has_trouble {
        top.extend(prose::wrap_spans(&describe_plan(model, width, theme), width, 0));
    }
    if let Some(why) = blocked_reason(model) {
        top.push(prose::clipped_line(&format!("▲ {why}"), theme.warn, width));
    }
    if let Some(text) = describe_applications(model) {
        top.push(prose::clipped_line(&text, theme.info, width));
    }
    let rest = widgets::lines(buf, inner, top);

    let verdict = match &model.verification {
        Some(verification) => verdict_lines(model, verification, width, theme),
        None => Vec::new(),
    };
    let rows_for_grid = rest.height.saturating_sub(verdict.len() as u16);
    let grid_height = draw_counts_grid(buf, rest, rows_for_grid, model, theme);
    let offer = if view.medium.has_keys() { "V shows all" } else { "" };
    let below = widgets::skip_top_rows(rest, grid_height);
    let lacks_verdict = below.is_empty() && !verdict.is_empty();
    widgets::draw_text_or_offer(buf, below, verdict, offer);
    usize::from(lacks_verdict)
}

/// A lesson's text explains a verdict itself, and only needs its numbers.
fn is_only_tally_needed(model: LabModel, verification: &Verification) -> bool {
    let is_simple = verification.evaluated && verification.sides.is_empty() && model.shared.shop.is_none();
    let is_explained = highlighted_so_far(model).any(|panel| panel == Panel::Writes)
        && !model.script().is_some_and(Script::has_open_task);
    is_simple && is_explained && why_verdict_is_stale(model, verification).is_none()
}

/// How many of the acknowledged writes each server had.
fn draw_tally(buf: &mut Buffer, area: Rect, verification: &Verification, theme: &Theme) -> Shortfall {
    const WIDTHS: [u16; 4] = [6, 12, 8, 8];
    let heads = ["", "acknowledged", "present", "missing"].map(|head| Span::styled(head, theme.dim));
    widgets::draw_row(buf, area, &widgets::table_row_cells(&WIDTHS, 1, heads));

    let is_primary = |name| verification.primary.as_ref() == Some(name);
    let nodes = verification.nodes.iter();
    let ranked = nodes.map(|(name, tally)| (Importance::essential_if(is_primary(name)), (name, tally)));
    let (visible, shortfall) = rows::lay_out(buf, widgets::skip_top_rows(area, 1), ranked, (1, 0), theme);
    for ((name, tally), row) in visible {
        let count = |count: u64, style: Style| match tally.unreadable {
            Some(_) => Span::styled("unknown", theme.dim),
            None => Span::styled(metrics::format_count(count), style),
        };
        let missing_style = match tally.missing {
            0 => theme.good,
            _ if is_primary(name) => theme.bad.bold(),
            _ => theme.warn,
        };
        let spans = [
            Span::styled(name.as_str(), theme.strong),
            Span::raw(metrics::format_count(verification.acked_count)),
            count(tally.present, Style::new()),
            count(tally.missing, missing_style),
        ];
        widgets::draw_row(buf, row, &widgets::table_row_cells(&WIDTHS, 1, spans));
    }
    shortfall
}

/// The connections of the user's applications to this group; None if there are none.
fn describe_applications(model: LabModel) -> Option<String> {
    let is_to_group = |t: &Traffic| t.to.node().is_some_and(|node| model.node(node).is_some());
    let traffic = model.shared.traffic.iter();
    let open: Vec<&Traffic> = traffic.filter(|t| t.external && t.open > 0 && is_to_group(t)).collect();
    if open.is_empty() {
        return None;
    }

    let sum = |field: fn(&Traffic) -> u64| open.iter().map(|t| field(t)).sum::<u64>();
    let connections = metrics::plural(sum(|t| t.open) as usize, "connection");
    let waiting = sum(|t| t.waiting);
    let trips = metrics::format_count(sum(|t| t.round_trips));
    Some(format!(
        "your apps: {connections}, {waiting} waiting, {trips} round trips"
    ))
}

/// What blocks the clients: in our words first, then in the system's or the server's.
fn blocked_reason(model: LabModel) -> Option<String> {
    let why = model.writer.pulse.last_error.as_ref()?;
    if model.writer.pulse.connected == 0
        && let Some(name) = &model.writer.plan.target
    {
        if model.node(name).is_some_and(|node| model.is_starting(node)) {
            return Some(format!("{name} is starting"));
        }
        return Some(format!("no connection to {name}: {why}"));
    }
    Some(why.clone())
}

pub(crate) fn title(model: LabModel) -> String {
    if model.shared.shop.is_some() && model.ledger.counts().tried == 0 {
        return "Writes · the shop".to_owned();
    }

    let writer = &model.writer;
    let guest_clients = writer.guests.map_or(0, |guests| guests.clients);
    let local_clients = if writer.away.is_some() { 0 } else { writer.plan.clients };
    format!(
        "Writes · {}",
        metrics::plural((guest_clients + local_clients) as usize, "client")
    )
}

fn describe_plan(model: LabModel, width: usize, theme: &Theme) -> Vec<Span<'static>> {
    let plan = &model.writer.plan;
    let wanted = match plan.rate {
        _ if model.shared.disk_low => "paused: low disk space".to_owned(),
        _ if plan.paused => "paused".to_owned(),
        Rate::Max => "max rate".to_owned(),
        Rate::PerSecond(n) => format!("{}/s target", metrics::format_count(n.into())),
    };

    let target = match (&model.writer.away, &plan.target) {
        (Some(host), _) => format!("its clients write to {host}"),
        (None, Some(node)) => format!("to {node}"),
        (None, None) => "no target".to_owned(),
    };
    let mix = plan.mix.map_or(String::new(), |mix| format!(" · mix {mix}"));
    let level = if width < 60 {
        String::new()
    } else {
        format!(" · synchronous_commit {}", model.writer.describe_level())
    };
    let rate = metrics::format_rate(model.commit_rate());
    let whole = format!(" now · {wanted} · {target}{mix}{level}");

    // If it would take a second line, the wanted rate and the commit level are left out.
    let fits = prose::width(&rate) + prose::width(&whole) <= width;
    let text = if fits { whole } else { format!(" now · {target}{mix}") };
    vec![Span::styled(rate, theme.strong), Span::styled(text, theme.dim)]
}

/// The numbers, in as many columns as fit; returns the rows used. Only a lesson shows zeros, because its text
/// may refer to them, and not if a verdict needs the space.
fn draw_counts_grid(buf: &mut Buffer, area: Rect, available_rows: u16, model: LabModel, theme: &Theme) -> u16 {
    let counts = model.ledger.counts();
    let mut cells = vec![
        ("tried", counts.tried, Style::new()),
        ("✔ acked", counts.acked, theme.good),
        ("▲ warned", counts.acked_with_warning, theme.warn),
        ("✖ failed", counts.failed, theme.bad),
        ("? unknown", counts.unknown, theme.warn),
        ("… pending", counts.pending, theme.info),
    ];

    let across = if area.width >= 66 {
        3
    } else {
        (area.width / 22).clamp(1, 2)
    };
    let rows = |cells: usize| (cells as u16).div_ceil(across);
    if model.script().is_none() || rows(cells.len()) > available_rows {
        let outcomes = cells.split_off(1);
        cells.extend(outcomes.into_iter().filter(|(_, count, _)| *count > 0));
    }

    let width = area.width / across;
    let rows = rows(cells.len());
    for (i, (word, n, style)) in cells.into_iter().enumerate() {
        let i = i as u16;
        let (column, line) = if across == 3 {
            (i % 3, i / 3)
        } else {
            (i / rows, i % rows)
        };
        let x = area.x + column * width;
        let style = if n > 0 { style } else { theme.dim };
        let number = metrics::format_count(n);
        let at = (x + width.saturating_sub(3))
            .saturating_sub(number.len() as u16)
            .max(x + 10);
        draw_text_at(buf, area, x, area.y + line, word, style);
        draw_text_at(buf, area, at, area.y + line, &number, style);
    }
    rows
}

/// Losses first, then whether a durability guarantee was broken.
fn verdict_lines(model: LabModel, verification: &Verification, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let phrases = if verification.evaluated {
        verification.loss_phrases()
    } else {
        Vec::new()
    };
    let (remarks, losses): (Vec<_>, Vec<_>) = phrases
        .into_iter()
        .partition(|(severity, _)| *severity == LossSeverity::Info);

    // The end may be cut off, so the time comes first if the verdict is out of date.
    let clock = verification.at.format_elapsed();
    let time_prefix = match why_verdict_is_stale(model, verification) {
        Some(why) => format!("Read at {clock}, {why}: "),
        // With two primaries it is out of date at once: what only one of them has grows with every write.
        None if !verification.sides.is_empty() => format!("Read at {clock}: "),
        None => String::new(),
    };
    let is_time_first = !time_prefix.is_empty();
    let mut spans = vec![Span::styled(time_prefix, theme.warn)];

    let mut losses = spans_by_severity(losses, theme);
    if verification.lost > 0
        && let Some(loss) = losses.first_mut()
    {
        *loss = widgets::badge(&format!("✖ {}", loss.content.trim_end()), theme.badge_bad);
        losses.insert(1, Span::raw(" "));
    }
    spans.extend(losses);

    let (sign, style) = match verification.verdict {
        Verdict::Sound if verification.is_healthy() => ("✔", theme.badge_good),
        Verdict::Sound => ("▲", theme.badge_warn),
        Verdict::Unknown(_) => ("?", theme.badge_warn),
        Verdict::Broken(_) => ("✖", theme.badge_bad),
    };
    let (guarantees, why) = verification.guarantee_status();

    // Next to lost writes, a badge saying that no guarantee was broken would distract from the loss.
    if verification.lost == 0 || verification.verdict != Verdict::Sound {
        spans.extend([widgets::badge(&format!("{sign} {guarantees}"), style), Span::raw(" ")]);
    }
    if let Some(why) = why {
        spans.push(span!(theme.warn; "{}. ", capitalize(&why)));
    }

    spans.extend(spans_by_severity(remarks, theme));
    if !is_time_first {
        spans.push(span!(theme.dim; "read at {clock}"));
    }

    for (severity, text) in verification.describe_writes_per_node() {
        let style = if severity == LossSeverity::Missing {
            theme.warn
        } else {
            theme.dim
        };
        spans.push(Span::styled(format!(" · {text}"), style));
    }
    prose::wrap_spans(&spans, width, 0)
}

/// What has made the verdict stale, if anything.
fn why_verdict_is_stale(model: LabModel, verification: &Verification) -> Option<String> {
    if let Some(timeline) = model.timelines.last()
        && timeline.at > verification.at
    {
        let has_taken_over = model.primary.as_ref() == Some(&timeline.node);
        let event = if has_taken_over {
            "took over"
        } else {
            "became a primary"
        };
        return Some(format!("before {} {event}", timeline.node));
    }

    let has_split_brain_ended = !verification.sides.is_empty() && model.rival_primaries().next().is_none();
    has_split_brain_ended.then(|| "while two primaries ran".to_owned())
}

fn spans_by_severity(parts: Vec<(LossSeverity, String)>, theme: &Theme) -> Vec<Span<'static>> {
    let style = |severity| match severity {
        LossSeverity::Intact => theme.good,
        LossSeverity::Missing => theme.warn,
        LossSeverity::Lost => theme.bad,
        LossSeverity::Info => theme.dim,
    };
    parts
        .into_iter()
        .map(|(severity, text)| Span::styled(format!("{}. ", capitalize(&text)), style(severity)))
        .collect()
}
