//! The lines at the top: what runs, the rule, the clock; then faults, running commands and the last answer, or that the engine is silent.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::commands::ShellCommand;
use crate::model::failover::detector::FailoverCause;
use crate::model::lab::journal::{Actor, Tone};
use crate::model::lessons::script::{Script, StepProgress};
use crate::model::network::links::{LinkFault, LinkFaultKind};
use crate::model::{Fault, LabStage, Model, Node};
use crate::ui::class::ClassStatus;
use crate::ui::layout::{MIN_SIZE, ScreenLayout};
use crate::ui::lesson::text::without_answer;
use crate::ui::theme::Theme;
use crate::ui::view::{Medium, Panel, View};
use crate::ui::widgets::{self, badge, spinner_frame, tone, tone_glyph};
use crate::ui::windows::command::CommandWindow;
use crate::ui::windows::sql::SqlWindow;
use crate::ui::{metrics, node_badge, prose, rule_text};

/// How long a refusal is shown in full when it doesn't fit into the journal, in milliseconds.
const SHOW_IN_FULL_MS: u64 = 10_000;

/// The last spans of the state, which matter least: the heartbeat, auto-failover, and two running commands with a gap each.
const MINOR: usize = 6;

/// The rule gets so many columns before the version and the runtime have any.
const RULE_FIRST: usize = 40;

/// With fewer columns for its text, a fault's badge is replaced by the number of faults.
const MIN_BADGE_WIDTH: usize = 12;

pub(super) fn draw_title_line(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    buf.set_style(area, theme.badge);
    let has_keys = view.medium == Medium::Terminal;
    let mut right = clock_line(model, view);
    right.extend(has_keys.then(|| Span::styled("  ? help ", theme.dim)));
    let available = usize::from(area.width).saturating_sub(right.width() + 1);
    let key = if has_keys { " (g: next)" } else { "" };
    let group = model
        .group_name
        .as_ref()
        .map_or(String::new(), |name| format!(" · group {name}{key}"));
    let mut left = line![span!(theme.strong; " replab{group}")];
    let (rule, age, style) = sync_rule_label(model, theme);
    let rule_width = prose::width(&rule) + age.len() + 3;
    let version = if model.shared.postgres.is_empty() {
        String::new()
    } else {
        format!("PostgreSQL {}", model.shared.postgres)
    };
    for part in [version, model.shared.runtime.clone()] {
        if !part.is_empty() && left.width() + prose::width(&part) + 3 + rule_width.min(RULE_FIRST) <= available {
            left.extend([Span::styled(" · ", theme.dim), Span::raw(part)]);
        }
    }
    // A long rule is cut, but never the note that it may be old.
    let shown = prose::clip(&rule, available.saturating_sub(left.width() + 3 + age.len())) + age;
    left.extend([
        Span::styled(if rule.is_empty() { "" } else { " · " }, theme.dim),
        Span::styled(shown, style),
    ]);
    widgets::line(buf, area, left);
    widgets::draw_right_aligned(buf, area, right);
}

fn clock_line(model: Model, view: &View) -> Line<'static> {
    let theme = &view.theme;
    // A page leaves out the time in which a text was read, so it has a clock of its own.
    if view.medium == Medium::Page {
        // A viewer's page says itself whether it shows the present.
        let (word, style) = if view.past.is_some() {
            ("recorded", theme.badge_warn)
        } else {
            ("at", theme.strong)
        };
        return line![span!(style; " {word} {} ", model.shared.now.format_elapsed())];
    }
    if let Some(past) = &view.past {
        return super::past::replay_clock_line(past, theme);
    }
    let (glyph, word, style) = match &model.shared.stage {
        LabStage::Starting => (spinner_frame(model.shared.now), "starting", theme.info),
        LabStage::Failed(_) => ("✖", "failed", theme.bad),
        LabStage::Live if model.shared.engine_down.is_some() => ("▲", "stale", theme.bad),
        LabStage::Live => ("●", "live", theme.good),
    };
    let class = view
        .audience
        .as_ref()
        .map(ClassStatus::attendance_summary)
        .into_iter()
        .chain(view.pair.clone());
    let mut line: Line = class.map(|text| Span::styled(text + "  ", theme.info)).collect();
    line.extend(model.shared.read_only.then(|| Span::styled("read-only  ", theme.warn)));
    line.extend([
        span!(style; "{glyph} {word} "),
        Span::styled(model.shared.now.format_elapsed(), theme.strong),
    ]);
    line
}

/// The rule of the server that the clients write to, as the server spells it; and a note where it may be old.
fn sync_rule_label(model: Model, theme: &Theme) -> (String, &'static str, Style) {
    let fresh = model.write_target_node().is_some_and(Node::is_responding) && model.shared.engine_down.is_none();
    let age = if fresh { "" } else { " (last known)" };
    let whose = rule_text::serving_primary_if_ambiguous(model).map_or(String::new(), |server| format!("{server}: "));
    match model.write_target_rule_text() {
        None if model.shared.stage != LabStage::Live => (String::new(), "", theme.dim),
        None => ("no rule known".to_owned(), "", theme.dim),
        Some(text) if text.trim().is_empty() => (format!("{whose}asynchronous"), age, theme.strong),
        Some(text) => (format!("{whose}{}", text.trim()), age, theme.strong),
    }
}

pub(super) fn draw_status(buf: &mut Buffer, screen: &ScreenLayout, model: Model, view: &View) {
    let (theme, area, width) = (&view.theme, screen.status, usize::from(screen.status.width));
    if let Some((since, why)) = &model.shared.engine_down {
        let engine = if model.shared.runtime.is_empty() {
            "The engine"
        } else {
            &model.shared.runtime
        };
        let time = metrics::format_elapsed(model.shared.now.ms_since(*since));
        // Only "may": running nodes still answer SQL.
        let text = format!(" ▲ What you see may be old: {engine} has not answered for {time}: {why}");
        buf.set_style(area, theme.badge_bad);
        widgets::lines(buf, area, prose::wrap(&text, theme.badge_bad, width));
        return;
    }
    let (mut spans, message) = (lab_state_spans(model, view, width), status_message(screen, model, view));
    if area.height > 1 {
        let mut lines = wrap_status(&spans, message.as_ref(), width);
        prose::truncate_lines(&mut lines, usize::from(area.height), width);
        widgets::lines(buf, area, lines);
        return;
    }
    let available = width.saturating_sub(prose::width_of(&spans));
    let is_legible = |message: &StatusMessage| {
        message.fits(available) && (area.width >= MIN_SIZE.0 || prose::width(&message.text) <= available)
    };
    spans.extend(message.filter(is_legible).map(|message| message.clipped(available)));
    widgets::line(buf, area, spans);
}

/// The state fills the first row; its rest and the message share the second. A message that must be whole displaces the heartbeat and running
/// commands from there. Where that isn't enough, state and message are wrapped as one text.
fn wrap_status(state: &[Span<'static>], message: Option<&StatusMessage>, width: usize) -> Vec<Line<'static>> {
    let Some(message) = message else {
        return prose::wrap_spans(state, width, 1);
    };
    let fits = |shown: &usize| prose::wrap_spans(&state[..*shown], width, 1).len() == 1;
    let shown = (state.len().saturating_sub(MINOR)..=state.len()).rev().find(fits);
    if let Some((first, rest)) = shown.map(|shown| state.split_at(shown)) {
        let width_after = |spans| width.saturating_sub(1 + prose::width_of(spans));
        let kept = if message.fits(width_after(rest)) { rest } else { &[] };
        let available = width_after(kept);
        if message.fits(available) {
            let text = message.clipped(if available < MIN_BADGE_WIDTH { 0 } else { available });
            return vec![
                first.to_vec().into(),
                [&[Span::raw(" ")], kept, &[text]].concat().into(),
            ];
        }
    }
    prose::wrap_spans(
        &[state, &[Span::styled(message.text.clone(), message.style)]].concat(),
        width,
        1,
    )
}

struct StatusMessage {
    text: String,
    style: Style,
    /// Whether it must not be cut short.
    whole: bool,
}

impl StatusMessage {
    fn fits(&self, available: usize) -> bool {
        !self.whole || prose::width(&self.text) <= available
    }

    fn clipped(&self, available: usize) -> Span<'static> {
        Span::styled(prose::clip(&self.text, available), self.style)
    }
}

/// The answer to the last key; else the journal's last entry, where the journal can't fit it.
fn status_message(screen: &ScreenLayout, model: Model, view: &View) -> Option<StatusMessage> {
    if let Some(toast) = &view.toast {
        let text = format!("{} {}", tone_glyph(toast.tone), toast.text)
            .trim_start()
            .to_owned();
        return Some(StatusMessage {
            text,
            style: tone(&view.theme, toast.tone),
            whole: true,
        });
    }
    let hidden = model.shared.script.as_ref().map(Script::hidden_journal_entries);
    let newest = model.shared.journal.total_entries_written().saturating_sub(1);
    let last = model
        .shared
        .journal
        .entries()
        .next_back()
        .filter(|_| hidden.is_none_or(|hidden| !hidden.contains(newest)))?;
    // The lesson itself explains why one of its commands was refused, and what goes wrong in its lab.
    let is_the_lessons = last.actor == Actor::Script
        || (last.actor == Actor::Lab && model.shared.script.as_ref().is_some_and(|s| !s.is_over()));
    // What the lesson's own shell commands print isn't meant for the learner.
    let is_of_step = |script: &Script| {
        matches!(script.progress, StepProgress::Running { .. })
            || script.results.last().is_some_and(|step| step.after > newest)
    };
    if last.tone == Tone::Plain
        && ShellCommand::is_shown_in(&last.text)
        && model.shared.script.as_ref().is_some_and(is_of_step)
    {
        return None;
    }
    let whole = last.tone == Tone::Bad && !is_the_lessons && model.shared.now.ms_since(last.at) < SHOW_IN_FULL_MS;
    if screen
        .pane(Panel::Journal)
        .is_some_and(|pane| !whole || super::journal::fits_entry(pane.area, last))
    {
        return None;
    }
    if !whole && is_shown_elsewhere(&last.text, screen, model) {
        return None;
    }
    Some(StatusMessage {
        text: without_answer(model, &last.text).into_owned(),
        style: tone(&view.theme, last.tone),
        whole,
    })
}

/// Whether the state says the same, or the panel of the waiting commits does.
fn is_shown_elsewhere(text: &str, screen: &ScreenLayout, model: Model) -> bool {
    let same = |fault: &Fault| {
        node_badge::fault(fault)
            .split_once(' ')
            .is_some_and(|(_, words)| words == text)
    };
    let waits = ["commit waits", "commits wait"]
        .iter()
        .any(|words| text.contains(words));
    let mut running = model.shared.ops.values().filter_map(|op| op.command.as_ref());
    let runs = running.any(|command| text.ends_with(&command.to_string()));
    runs || model.lab_faults().iter().any(same)
        || (waits && model.has_blocked_commits() && screen.pane(Panel::Commits).is_some())
}

/// An answer or a refusal that the status can't fit, over the panels; but not over what the lesson's text points at.
pub(super) fn draw_long_message(
    buf: &mut Buffer,
    screen: &ScreenLayout,
    model: Model,
    view: &View,
    highlighted_areas: &[Rect],
) {
    let is_live = model.shared.stage == LabStage::Live;
    let Some(message) = status_message(screen, model, view).filter(|message| message.whole && is_live) else {
        return;
    };
    // A journal entry must not cover what is being typed.
    if view.toast.is_none()
        && (view.top_window::<CommandWindow>().is_some() || view.top_window::<SqlWindow>().is_some())
    {
        return;
    }
    let width = usize::from(screen.status.width);
    let spans = lab_state_spans(model, view, width);
    let fits = match screen.status.height {
        0 | 1 => message.fits(width.saturating_sub(prose::width_of(&spans))),
        rows => wrap_status(&spans, Some(&message), width).len() <= usize::from(rows),
    };
    if model.shared.engine_down.is_none() && fits {
        // A window may lie over the second row.
        if !view.windows.is_empty() {
            widgets::clear_area(buf, screen.status, &view.theme);
            draw_status(buf, screen, model, view);
        }
        return;
    }
    let lines = prose::wrap_spans(&[span!(message.style; " {}", message.text)], width.saturating_sub(1), 1);
    let top = widgets::top_rows(screen.body, lines.len() as u16);
    let lesson = screen
        .pane(Panel::Lesson)
        .map(|pane| Rect { y: pane.area.y, ..top }.intersection(screen.body));
    let is_free = |area: &Rect| !highlighted_areas.iter().any(|marked| marked.intersects(*area));
    let area = [Some(top), lesson].into_iter().flatten().find(is_free).unwrap_or(top);
    widgets::clear_area(buf, area, &view.theme);
    widgets::lines(buf, area, lines);
}

/// Low disk space, faults, and running commands.
fn lab_state_spans(model: Model, view: &View, width: usize) -> Vec<Span<'static>> {
    let theme = &view.theme;
    let mut spans = vec![Span::raw(" ")];
    if let Some(free) = model.shared.disk_free.filter(|_| model.shared.disk_low) {
        let (free, floor) = (
            metrics::format_bytes(free),
            metrics::format_bytes(model.shared.disk_floor),
        );
        let text = format!("▲ disk: {free} free, less than {floor}: writer paused");
        spans.extend([badge(&text, theme.badge_bad), Span::raw(" ")]);
    }
    // A phone's line has space for one alert, or for the faults.
    let is_narrow = width < usize::from(MIN_SIZE.0);
    if let Some(text) = describe_split_brain(model).or_else(|| describe_election(model)) {
        if is_narrow {
            let first = text.split(';').next().unwrap_or_default();
            return vec![
                Span::raw(" "),
                badge(&prose::clip(first, width.saturating_sub(4)), theme.badge_bad),
            ];
        }
        spans.extend([
            badge(&prose::clip(&text, width.saturating_sub(4)), theme.badge_bad),
            Span::raw(" "),
        ]);
    }
    let left = width.saturating_sub(prose::width_of(&spans));
    spans.extend(fault_badges(
        model,
        theme,
        if is_narrow { width } else { width * 6 / 10 },
        left,
    ));
    if is_narrow {
        return spans;
    }
    if model.shared.stage == LabStage::Live {
        // Without the heartbeat PostgreSQL's own delays show: the screen must say so.
        spans.push(Span::styled(
            if model.heartbeat { "" } else { "heartbeat off  " },
            theme.warn,
        ));
        spans.extend(
            model
                .detector
                .auto
                .is_some()
                .then(|| Span::styled("auto-failover  ", theme.info)),
        );
    }
    // On a narrow screen the answer to the last key goes before running commands.
    let ops = if view.toast.is_some() && width < 120 { 0 } else { 2 };
    // A statement that a lesson repeats would flicker; the lesson's panel has it.
    for op in model.shared.ops.values().filter(|op| !op.is_retry).take(ops) {
        let what = op
            .command
            .as_ref()
            .map_or_else(|| "starting".to_owned(), ToString::to_string);
        let text = if op.deferred {
            format!("{what} waits for a sample")
        } else {
            format!(
                "{} {what} {}",
                spinner_frame(model.shared.now),
                metrics::format_elapsed(model.shared.now.ms_since(op.since))
            )
        };
        let most = if width < 120 { 24 } else { 40 };
        spans.extend([Span::styled(prose::clip(&text, most), theme.info), Span::raw("  ")]);
    }
    spans
}

fn describe_split_brain(model: Model) -> Option<String> {
    let all = model.split_brain_primaries()?;
    let (first, others) = all.split_first()?;
    let others = others.iter().map(|n| n.as_str()).collect::<Vec<_>>().join(", ");
    let writer = model.writer.plan.target.as_ref().map_or("nowhere", |n| n.as_str());
    Some(format!(
        "SPLIT BRAIN: {first} and {others} accept writes; the writer is on {writer}"
    ))
}

fn describe_election(model: Model) -> Option<String> {
    if let Some(h) = model.waiting_election() {
        return Some(format!("the election waits for {}", h.waits_for.join(", ")));
    }
    let primary = model.primary.as_ref()?;
    let (cause, left) = model.ms_until_failover()?;
    let why = if cause == FailoverCause::CutOff {
        "has lost every standby"
    } else {
        "is silent"
    };
    Some(format!(
        "{primary} {why}: failover in {}",
        metrics::format_elapsed(left)
    ))
}

/// Faults, then warnings about the archive. As many badges as fit into the given width; with the number of the others, they take at most `left` columns.
fn fault_badges(model: Model, theme: &Theme, badges_width: usize, max_total_width: usize) -> Vec<Span<'static>> {
    let (faults, warnings) = (model.lab_faults(), model.archive_warnings());
    if faults.is_empty() && warnings.is_empty() {
        let none = span!(theme.dim; "no faults  ");
        return if model.shared.stage == LabStage::Live {
            vec![none]
        } else {
            Vec::new()
        };
    }
    let mut spans = Vec::new();
    // A split brain has a badge of its own.
    let split = model.split_brain_primaries().unwrap_or_default();
    let is_in_split = |fault: &Fault| matches!(fault, Fault::Rival(node) if split.contains(&node));
    let describe = |fault: &Fault| {
        let noticed = model.ms_until_fault_noticed(fault).filter(|_| badges_width >= 60);
        let noticed = noticed.map_or(String::new(), |ms| {
            format!("; PostgreSQL notices in {}", metrics::format_elapsed(ms))
        });
        (node_badge::fault(fault) + &noticed, fault_style(fault, theme))
    };
    let warnings = warnings.iter().map(|text| (format!("▲ {text}"), theme.badge_warn));
    let faults: Vec<_> = faults
        .iter()
        .filter(|fault| !is_in_split(fault))
        .map(describe)
        .chain(warnings)
        .collect();
    for (i, (text, style)) in faults.iter().enumerate() {
        let rest = faults.len() - i;
        let more = format!("and {rest} more  ");
        let kept = if rest > 1 { more.len() } else { 0 };
        let free = badges_width
            .min(max_total_width.saturating_sub(kept))
            .saturating_sub(prose::width_of(&spans) + 3);
        if prose::width(text) > free && (i > 0 || free < MIN_BADGE_WIDTH) {
            let number = if i > 0 {
                more
            } else {
                format!("{}  ", metrics::plural(rest, "fault"))
            };
            spans.push(Span::styled(number, theme.warn));
            return spans;
        }
        spans.extend([badge(&prose::clip(text, free), *style), Span::raw(" ")]);
    }
    spans.push(Span::raw(" "));
    spans
}

/// Faults that only slow or pause are warnings.
fn fault_style(fault: &Fault, theme: &Theme) -> Style {
    match fault {
        Fault::Link(LinkFault {
            kind: LinkFaultKind::Slow(_) | LinkFaultKind::Throttle(_),
            ..
        })
        | Fault::Frozen(_)
        | Fault::AtRecoveryTarget(_)
        | Fault::ReplayPaused(_) => theme.badge_warn,
        Fault::Link(_)
        | Fault::Isolated(_)
        | Fault::CutOff(_)
        | Fault::Down(_)
        | Fault::Rival(_)
        | Fault::ArchiveFails(_)
        | Fault::SegmentLost(_)
        | Fault::ReplayStopped(..) => theme.badge_bad,
    }
}
