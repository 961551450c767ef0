//! What the writer tried, the outcomes, and the last verdict.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::Model;
use crate::model::basics::text::capitalize;
use crate::model::commands::Rate;
use crate::model::network::links::Traffic;
use crate::model::work::loss::LossSeverity;
use crate::model::work::verdict::{Verdict, Verification};
use crate::ui::theme::Theme;
use crate::ui::view::View;
use crate::ui::widgets::{self, draw_text_at};
use crate::ui::{metrics, prose, shop};

/// When the writer has reported nothing for so many milliseconds, its rate is shown as 0.
const QUIET_MS: u64 = 2_000;

/// Commits per second by the writer's last report; 0 when that is old.
pub(super) fn commits_per_second(model: Model) -> f64 {
    let pulse = &model.writer.pulse;
    if pulse.interval_us == 0 || model.shared.now.ms_since(model.writer.pulse_at) > QUIET_MS {
        return 0.0;
    }
    pulse.commits as f64 * 1e6 / pulse.interval_us as f64
}

/// "120 writes/s"
pub(super) fn describe_rate(model: Model) -> String {
    metrics::format_rate(commits_per_second(model)).replacen("/s", " writes/s", 1)
}

pub(super) fn render(buf: &mut Buffer, inner: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    let inner = widgets::inset_horizontally(inner, 1);
    let width = usize::from(inner.width);
    let mut top = shop::activity_lines(model, width, theme);
    // The numbers of a writer that never wrote would be taken for the shop's.
    if !top.is_empty() && model.ledger.counts().tried == 0 {
        widgets::lines(buf, inner, top);
        return;
    }
    top.extend(prose::wrap_spans(&describe_plan(model, width, theme), width, 0));
    if let Some(why) = blocked_reason(model) {
        top.push(prose::clipped_line(&format!("▲ {why}"), theme.warn, width));
    }
    top.extend(describe_applications(model).map(|text| prose::clipped_line(&text, theme.info, width)));
    let verdict = model
        .verification
        .as_ref()
        .map_or_else(Vec::new, |v| verdict_lines(model, v, width, theme));
    let rest = widgets::lines(buf, inner, top);
    let grid = draw_counts_grid(
        buf,
        rest,
        rest.height.saturating_sub(verdict.len() as u16),
        model,
        theme,
    );
    widgets::lines(buf, widgets::skip_top_rows(rest, grid), verdict);
}

/// The connections of the user's applications.
fn describe_applications(model: Model) -> Option<String> {
    let here = |t: &&Traffic| t.external && t.open > 0 && t.to.node().is_some_and(|node| model.node(node).is_some());
    let all: Vec<&Traffic> = model.shared.traffic.iter().filter(here).collect();
    let sum = |of: fn(&Traffic) -> u64| all.iter().map(|t| of(t)).sum::<u64>();
    let connections = metrics::plural(sum(|t| t.open) as usize, "connection");
    let (waiting, trips) = (sum(|t| t.waiting), metrics::format_count(sum(|t| t.round_trips)));
    (!all.is_empty()).then(|| format!("your apps: {connections}, {waiting} waiting, {trips} round trips"))
}

/// What blocks the clients: in our words first, then in the system's or the server's.
fn blocked_reason(model: Model) -> Option<String> {
    let why = model.writer.pulse.last_error.as_ref()?;
    let target = model
        .writer
        .plan
        .target
        .as_ref()
        .filter(|_| model.writer.pulse.connected == 0);
    Some(match target {
        Some(name) if model.node(name).is_some_and(|node| model.is_starting(node)) => format!("{name} is starting"),
        Some(name) => format!("no connection to {name}: {why}"),
        None => why.clone(),
    })
}

pub(super) fn title(model: Model) -> String {
    if model.shared.shop.is_some() && model.ledger.counts().tried == 0 {
        return "Writes · the shop".to_owned();
    }
    let writer = &model.writer;
    let here =
        writer.guests.map_or(0, |guests| guests.clients) + if writer.away.is_some() { 0 } else { writer.plan.clients };
    format!("Writes · {}", metrics::plural(here as usize, "client"))
}

fn describe_plan(model: Model, width: usize, theme: &Theme) -> Vec<Span<'static>> {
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
        format!(" · synchronous_commit {}", plan.level)
    };
    let now = metrics::format_rate(commits_per_second(model));
    let whole = format!(" now · {wanted} · {target}{mix}{level}");
    // Where it would take a second line, the wanted rate is left out.
    let short = prose::width(&now) + prose::width(&whole) > width;
    let text = if short { format!(" now · {target}{mix}") } else { whole };
    vec![Span::styled(now, theme.strong), Span::styled(text, theme.dim)]
}

/// The numbers, in as many columns as fit; returns the rows used. Zeros are dropped if a verdict needs the space.
fn draw_counts_grid(buf: &mut Buffer, area: Rect, available_rows: u16, model: Model, theme: &Theme) -> u16 {
    let c = model.ledger.counts();
    let mut cells = vec![
        ("tried", c.tried, Style::new()),
        ("✔ acked", c.acked, theme.good),
        ("▲ warned", c.acked_with_warning, theme.warn),
        ("✖ failed", c.failed, theme.bad),
        ("? unknown", c.unknown, theme.warn),
        ("… pending", c.pending, theme.info),
    ];
    let across = if area.width >= 66 {
        3
    } else {
        (area.width / 22).clamp(1, 2)
    };
    let rows = |cells: usize| (cells as u16).div_ceil(across);
    if rows(cells.len()) > available_rows {
        cells.retain(|(word, n, _)| *n > 0 || *word == "tried");
    }
    let (width, rows) = (area.width / across, rows(cells.len()));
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
fn verdict_lines(model: Model, v: &Verification, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let (aside, losses): (Vec<_>, Vec<_>) = v
        .loss_phrases()
        .into_iter()
        .filter(|_| v.evaluated)
        .partition(|(weight, _)| *weight == LossSeverity::Info);
    // The end may be cut off: where the verdict is out of date, its time comes first.
    let (clock, before) = (v.at.format_elapsed(), why_verdict_is_stale(model, v));
    // With two primaries, too: what only one of them has grows with every write.
    let first = match &before {
        Some(before) => format!("Read at {clock}, {before}: "),
        None if !v.sides.is_empty() => format!("Read at {clock}: "),
        None => String::new(),
    };
    let time_first = !first.is_empty();
    let mut spans = vec![Span::styled(first, theme.warn)];
    let mut losses = spans_by_severity(losses, theme);
    if v.lost > 0
        && let Some(loss) = losses.first_mut()
    {
        *loss = widgets::badge(&format!("✖ {}", loss.content.trim_end()), theme.badge_bad);
        losses.insert(1, Span::raw(" "));
    }
    spans.extend(losses);
    let (sign, style) = match v.verdict {
        Verdict::Sound if v.is_healthy() => ("✔", theme.badge_good),
        Verdict::Sound => ("▲", theme.badge_warn),
        Verdict::Unknown(_) => ("?", theme.badge_warn),
        Verdict::Broken(_) => ("✖", theme.badge_bad),
    };
    let (guarantees, why) = v.guarantee_status();
    // That lost writes broke no guarantee is no news to stand out.
    if v.lost == 0 || v.verdict != Verdict::Sound {
        spans.extend([widgets::badge(&format!("{sign} {guarantees}"), style), Span::raw(" ")]);
    }
    spans.extend(why.map(|why| span!(theme.warn; "{}. ", capitalize(&why))));
    spans.extend(spans_by_severity(aside, theme));
    if !time_first {
        spans.push(span!(theme.dim; "read at {clock}"));
    }
    let missing = |weight| {
        if weight == LossSeverity::Missing {
            theme.warn
        } else {
            theme.dim
        }
    };
    spans.extend(
        v.describe_writes_per_node()
            .map(|(weight, text)| Span::styled(format!(" · {text}"), missing(weight))),
    );
    prose::wrap_spans(&spans, width, 0)
}

/// What has made the verdict stale, if anything.
fn why_verdict_is_stale(model: Model, v: &Verification) -> Option<String> {
    let later = model.timelines.last().filter(|timeline| timeline.at > v.at);
    let fenced = !v.sides.is_empty() && model.rival_primaries().next().is_none();
    let failover = later.map(|timeline| format!("before {} took over", timeline.node));
    failover.or_else(|| fenced.then(|| "while two primaries ran".to_owned()))
}

fn spans_by_severity(parts: Vec<(LossSeverity, String)>, theme: &Theme) -> Vec<Span<'static>> {
    let style = |weight| match weight {
        LossSeverity::Intact => theme.good,
        LossSeverity::Missing => theme.warn,
        LossSeverity::Lost => theme.bad,
        LossSeverity::Info => theme.dim,
    };
    parts
        .into_iter()
        .map(|(weight, text)| Span::styled(format!("{}. ", capitalize(&text)), style(weight)))
        .collect()
}
