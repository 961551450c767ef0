//! The lines at the top: what runs, the rule, the clock; then faults, running commands and the last answer, or that the
//! engine is silent.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_model::cluster::failover::detector::FailoverCause;
use replab_model::cluster::journal::{Actor, EntryKind, JournalEntry, Tone};
use replab_model::cluster::network::links::{LinkFault, LinkFaultKind};
use replab_model::cluster::patroni::ServiceState;
use replab_model::lessons::script::{Script, Step, StepProgress};
use replab_model::{Fault, LabStage, Model, Node};

use crate::panels::lesson::text::without_answer;
use crate::panels::rule_text;
use crate::screen::layout::{MIN_SIZE, ScreenLayout};
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Medium, Panel, View};
use crate::widgets::{self, badge, node_badge, spinner_frame, tone, tone_glyph};
use crate::windows::command::CommandWindow;
use crate::windows::shared_rows::SharedRowsWindow;
use crate::windows::sql::SqlWindow;

/// How long a refusal is shown in full when it doesn't fit into the journal, in milliseconds.
const SHOW_IN_FULL_MS: u64 = 10_000;

/// How many spans at the end of the state may move to the second row. They matter least: the heartbeat, auto-failover,
/// and two running commands with a gap each.
const MINOR_SPANS: usize = 6;

/// The rule gets this many columns before the version and the runtime get any.
const RESERVED_RULE_WIDTH: usize = 40;

/// On a narrower screen, the rule needs that key's room.
const MIN_WIDTH_FOR_GROUP_KEY: u16 = 70;

/// With fewer columns for its text, a fault's badge is replaced by the number of faults.
const MIN_BADGE_WIDTH: usize = 12;

/// A shorter beginning of a sentence says too little to be shown.
const MIN_CUT_SENTENCE_WIDTH: usize = 40;

pub(crate) fn draw_title_line(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    buf.set_style(area, theme.badge);

    let has_keys = view.medium == Medium::Terminal;
    let mut right = clock_line(model, view);
    if has_keys {
        right.push_span(Span::styled("  ? help ", theme.dim));
    }
    let available = usize::from(area.width).saturating_sub(right.width() + 1);

    let key = if has_keys && area.width >= MIN_WIDTH_FOR_GROUP_KEY {
        " (g: next)"
    } else {
        ""
    };
    let group = model
        .group_name
        .as_ref()
        .map_or(String::new(), |name| format!(" · group {name}{key}"));
    let mut left = line![span!(theme.strong; " replab{group}")];

    let (rule, stale_note, style) = if view.hides_panels(model) {
        (String::new(), "", theme.dim)
    } else {
        sync_rule_label(model, theme)
    };
    let rule_width = prose::width(&rule) + stale_note.len() + 3;
    let version = if model.shared.postgres.is_empty() {
        String::new()
    } else {
        format!("PostgreSQL {}", model.shared.postgres)
    };

    for part in [version, model.shared.runtime.clone()] {
        let needed = left.width() + prose::width(&part) + 3 + rule_width.min(RESERVED_RULE_WIDTH);
        if !part.is_empty() && needed <= available {
            left.extend([Span::styled(" · ", theme.dim), Span::raw(part)]);
        }
    }

    // A long rule is cut, but never the note that it may be old.
    let shown = prose::clip(&rule, available.saturating_sub(left.width() + 3 + stale_note.len())) + stale_note;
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
        return crate::past::replay_clock_line(past, theme);
    }

    let (glyph, word, style) = match &model.shared.stage {
        LabStage::Starting => (spinner_frame(model.shared.now), "starting", theme.info),
        LabStage::Failed(_) => ("✖", "failed", theme.bad),
        LabStage::Live if model.shared.engine_down.is_some() => ("▲", "stale", theme.bad),
        LabStage::Live => ("●", "live", theme.good),
    };

    let mut line = Line::default();
    if let Some(audience) = &view.audience {
        line.push_span(Span::styled(audience.attendance_summary() + "  ", theme.info));
    }
    if let Some(pair) = &view.pair {
        line.push_span(span!(theme.info; "{pair}  "));
    }
    if model.shared.read_only {
        line.push_span(Span::styled("read-only  ", theme.warn));
    }
    line.extend([
        span!(style; "{glyph} {word} "),
        Span::styled(model.shared.now.format_elapsed(), theme.strong),
    ]);
    line
}

/// The rule of the server that the clients write to, as the server spells it; a note if it may be stale; and their
/// style.
fn sync_rule_label(model: Model, theme: &Theme) -> (String, &'static str, Style) {
    let is_fresh = model.write_target_node().is_some_and(Node::is_responding) && model.shared.engine_down.is_none();
    let stale_note = if is_fresh { "" } else { " (last known)" };
    let prefix = rule_text::serving_primary_if_ambiguous(model).map_or(String::new(), |server| format!("{server}: "));

    match model.write_target_rule_text() {
        None if model.shared.stage != LabStage::Live => (String::new(), "", theme.dim),
        None => ("no rule known".to_owned(), "", theme.dim),
        Some(text) if text.trim().is_empty() => (format!("{prefix}asynchronous"), stale_note, theme.strong),
        Some(text) => (format!("{prefix}{}", text.trim()), stale_note, theme.strong),
    }
}

pub(crate) fn draw_status(buf: &mut Buffer, screen: &ScreenLayout, model: Model, view: &View) {
    let theme = &view.theme;
    let area = screen.status;
    let width = usize::from(screen.status.width);
    if let Some((since, why)) = &model.shared.engine_down {
        let engine = if model.shared.runtime.is_empty() {
            "The engine"
        } else {
            &model.shared.runtime
        };
        let time = metrics::format_elapsed(model.shared.now.ms_since(*since));

        // Only "may": running nodes still answer SQL.
        let text = format!(" ▲ What you see may be stale: {engine} has not answered for {time}: {why}");
        buf.set_style(area, theme.badge_bad);
        widgets::lines(buf, area, prose::wrap(&text, theme.badge_bad, width));
        return;
    }

    let mut spans = lab_state_spans(model, view, width);
    let message = status_message(screen, model, view);
    if area.height > 1 {
        let mut lines = wrap_status(&spans, message.as_ref(), width);
        prose::truncate_lines(&mut lines, usize::from(area.height), width);
        widgets::lines(buf, area, lines);
        return;
    }

    let available = width.saturating_sub(prose::width_of(&spans));
    if let Some(message) = message {
        // A phone's line never shows a clipped message.
        let may_be_clipped = area.width >= MIN_SIZE.0;
        if message.fits(available) && (may_be_clipped || prose::width(&message.text) <= available) {
            spans.push(message.clipped(available));
        }
    }
    widgets::line(buf, area, spans);
}

/// The state fills the first row; its rest and the message share the second. A message that must be whole displaces the
/// heartbeat and running commands from there. Where that isn't enough, state and message are wrapped as one text.
fn wrap_status(state: &[Span<'static>], message: Option<&StatusMessage>, width: usize) -> Vec<Line<'static>> {
    let Some(message) = message else {
        return prose::wrap_spans(state, width, 1);
    };

    let mut spans = state.to_vec();
    spans.push(Span::styled(message.text.clone(), message.style));
    let as_one_text = prose::wrap_spans(&spans, width, 1);
    if prose::width(&message.text) >= width && as_one_text.len() <= 2 {
        return as_one_text;
    }

    let fits_first_row = |count: &usize| prose::wrap_spans(&state[..*count], width, 1).len() == 1;
    let fewest = state.len().saturating_sub(MINOR_SPANS);
    if let Some(count) = (fewest..=state.len()).rev().find(fits_first_row) {
        let (first, rest) = state.split_at(count);
        let width_after = |spans| width.saturating_sub(1 + prose::width_of(spans));
        let kept = if message.fits(width_after(rest)) { rest } else { &[] };
        let available = width_after(kept);
        if message.fits(available) {
            let text = message.clipped(if available < MIN_BADGE_WIDTH { 0 } else { available });
            let second = [&[Span::raw(" ")], kept, &[text]].concat();
            return vec![first.to_vec().into(), second.into()];
        }
    }
    as_one_text
}

struct StatusMessage {
    text: String,
    style: Style,
    must_be_whole: bool,
    /// Whether to say where the rest is, if it has to be clipped.
    refers_to_journal: bool,
}

impl StatusMessage {
    /// Whether it may be shown in so many columns, clipped if that is allowed.
    fn fits(&self, available: usize) -> bool {
        !self.must_be_whole || prose::width(&self.text) <= available
    }

    /// As many of its sentences and clauses as fit. The journal has the rest.
    fn clipped(&self, available: usize) -> Span<'static> {
        const OFFER: &str = " (see Journal)";
        let mut text = prose::fitting_clauses(&self.text, " …", available);
        if text.is_empty() && available >= MIN_CUT_SENTENCE_WIDTH {
            text = format!("{} …", prose::fitting_words(&self.text, available - 2));
        }

        let is_cut = !text.is_empty() && text != self.text;
        if is_cut && self.refers_to_journal && prose::width(&text) + OFFER.len() <= available {
            text += OFFER;
        } else if is_cut && !self.refers_to_journal && prose::width(&text) < MIN_BADGE_WIDTH {
            text.clear();
        }
        Span::styled(text, self.style)
    }
}

/// The warning about an unsaved hand-in; else the answer to the last key; else the journal's
/// last entry, where the journal can't fit it.
fn status_message(screen: &ScreenLayout, model: Model, view: &View) -> Option<StatusMessage> {
    if let Some(why) = &view.hand_in_error {
        return Some(StatusMessage {
            text: format!("✖ Your hand-in isn't saved: {why}. Keep the lab open while replab retries."),
            style: view.theme.bad,
            must_be_whole: true,
            refers_to_journal: false,
        });
    }

    if let Some(toast) = &view.toast {
        let text = format!("{} {}", tone_glyph(toast.tone), toast.text)
            .trim_start()
            .to_owned();
        return Some(StatusMessage {
            text,
            style: tone(&view.theme, toast.tone),
            must_be_whole: true,
            refers_to_journal: false,
        });
    }

    if view.hides_panels(model) {
        return None;
    }

    let script = model.shared.script.as_ref();
    let last = model.shared.journal.entries().next_back()?;
    let last_number = model.shared.journal.total_entries_written().saturating_sub(1);
    if script.is_some_and(|script| script.hidden_journal_entries().contains(last_number)) {
        return None;
    }

    if script
        .and_then(first_entry_for_text)
        .is_some_and(|first| last_number < first)
    {
        return None;
    }

    // What the lesson's own shell commands and `watch` print isn't meant for the learner.
    let is_from_step = |script: &Script| {
        matches!(script.progress, StepProgress::Running { .. })
            || script.results.last().is_some_and(|step| step.after > last_number)
    };
    let is_preparation = last
        .kind
        .commands()
        .iter()
        .any(|command| command.shell_script().is_some() || command.facts().changes_watch);
    if last.tone == Tone::Plain && is_preparation && script.is_some_and(is_from_step) {
        return None;
    }

    // The lesson itself explains why one of its commands was refused, and what goes wrong in its lab.
    let is_explained_by_lesson =
        last.actor == Actor::Script || (last.actor == Actor::Lab && script.is_some_and(|script| !script.is_over()));
    let is_recent = model.shared.now.ms_since(last.at) < SHOW_IN_FULL_MS;
    let must_be_whole = last.tone == Tone::Bad && !is_explained_by_lesson && is_recent;

    if let Some(pane) = screen.pane(Panel::Journal)
        && (!must_be_whole || crate::panels::journal::fits_entry(pane.area, last, model))
    {
        return None;
    }
    if !must_be_whole && is_shown_elsewhere(last, screen, model) {
        return None;
    }

    let mut text = without_answer(model, last.sentences());
    if screen.pane(Panel::Words).is_some() {
        text = rule_text::without_repetition(text, last, model);
    }
    Some(StatusMessage {
        text,
        style: tone(&view.theme, last.tone),
        must_be_whole,
        refers_to_journal: script.is_none(),
    })
}

/// The number of the first journal entry that can be about the lesson's current text.
fn first_entry_for_text(script: &Script) -> Option<usize> {
    let earlier = &script.steps[..script.displayed_text_index()?];
    let previous_text = earlier.iter().rposition(Step::is_text)?;
    Some(script.results.get(previous_text)?.after)
}

/// Whether a running command, a fault's badge or the panel of the waiting commits already says what this entry does.
fn is_shown_elsewhere(entry: &JournalEntry, screen: &ScreenLayout, model: Model) -> bool {
    let mut running = model.shared.ops.values().filter_map(|op| op.command.as_ref());
    if let EntryKind::Command(started) = &entry.kind
        && running.any(|command| command == started)
    {
        return true;
    }

    let has_same_words = |fault: &Fault| {
        node_badge::fault(fault)
            .split_once(' ')
            .is_some_and(|(_, words)| words == entry.text)
    };
    if model.lab_faults().iter().any(has_same_words) {
        return true;
    }

    let is_about_waiting = matches!(entry.kind, EntryKind::BlockedCommits(1..));
    is_about_waiting && model.has_blocked_commits() && screen.pane(Panel::Commits).is_some()
}

/// Draws a message that doesn't fit into the status over the panels, avoiding what the lesson's text points at.
pub(crate) fn draw_long_message(
    buf: &mut Buffer,
    screen: &ScreenLayout,
    model: Model,
    view: &View,
    highlighted_areas: &[Rect],
) {
    let Some(message) = status_message(screen, model, view) else {
        return;
    };
    if !message.must_be_whole || model.shared.stage != LabStage::Live {
        return;
    }

    // A journal entry must not cover what is being typed, or the menu that resolves the conflict that it reports.
    let is_in_use = view.top_window::<CommandWindow>().is_some()
        || view.top_window::<SqlWindow>().is_some()
        || view.top_window::<SharedRowsWindow>().is_some();
    if view.toast.is_none() && is_in_use {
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

    // The status has the message's beginning, which would be shown twice.
    if model.shared.engine_down.is_none() && screen.status.height > 1 {
        widgets::clear_area(buf, screen.status, &view.theme);
        widgets::lines(buf, screen.status, wrap_status(&spans, None, width));
    }

    let lines = prose::wrap_spans(&[span!(message.style; " {}", message.text)], width.saturating_sub(1), 1);
    // A sandbox's numbers stay visible, unless the message would then cover a window's text.
    let below = if view.windows.is_empty() || screen.summary.is_empty() {
        screen.body
    } else {
        screen.summary.union(screen.body)
    };
    let top = widgets::top_rows(below, lines.len() as u16);
    let is_free = |area: Rect| !highlighted_areas.iter().any(|marked| marked.intersects(area));
    let mut area = top;
    if !is_free(top)
        && let Some(pane) = screen.pane(Panel::Lesson)
    {
        let over_lesson = Rect { y: pane.area.y, ..top }.intersection(screen.body);
        if is_free(over_lesson) {
            area = over_lesson;
        }
    }

    widgets::clear_area(buf, area, &view.theme);
    widgets::lines(buf, area, lines);
}

/// Low disk space, faults, and running commands.
fn lab_state_spans(model: Model, view: &View, width: usize) -> Vec<Span<'static>> {
    let theme = &view.theme;
    let mut spans = vec![Span::raw(" ")];
    if model.shared.disk_low
        && let Some(free) = model.shared.disk_free
    {
        let free = metrics::format_bytes(free);
        let floor = metrics::format_bytes(model.shared.disk_floor);
        let text = format!("▲ disk: {free} free, less than {floor}: writer paused");
        spans.extend([badge(&text, theme.badge_bad), Span::raw(" ")]);
    }

    if view.hides_panels(model) {
        spans.push(span!(theme.dim; "the panels are hidden  "));
        return spans;
    }
    if model.shared.script.as_ref().is_some_and(Script::is_preparing_in_secret) {
        return spans;
    }

    // A phone's line has space for one alert, or for the faults.
    let is_narrow = width < usize::from(MIN_SIZE.0);
    let alert = describe_split_brain(model)
        .or_else(|| describe_election(model))
        .or_else(|| describe_lease(model));
    if let Some(text) = alert {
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

    let badges_width = if is_narrow { width } else { width * 6 / 10 };
    let remaining_width = width.saturating_sub(prose::width_of(&spans));
    spans.extend(fault_badges(model, theme, badges_width, remaining_width));
    if is_narrow {
        return spans;
    }

    if model.shared.stage == LabStage::Live {
        // Without the heartbeat PostgreSQL's own delays show: the screen must say so.
        let heartbeat = if model.heartbeat { "" } else { "heartbeat off  " };
        spans.push(Span::styled(heartbeat, theme.warn));
        if model.detector.auto.is_some() {
            spans.push(Span::styled("auto-failover  ", theme.info));
        }
    }

    // On a narrow screen the answer to the last key goes before running commands.
    let max_ops = if view.toast.is_some() && width < 120 { 0 } else { 2 };
    let max_op_width = if width < 120 { 24 } else { 40 };

    // A statement that a lesson repeats would flicker; the lesson's panel has it.
    for op in model.shared.ops.values().filter(|op| !op.is_retry).take(max_ops) {
        let command = op
            .command
            .as_ref()
            .map_or_else(|| "starting".to_owned(), ToString::to_string);
        let state = if op.deferred {
            "waits".to_owned()
        } else {
            metrics::format_elapsed(model.shared.now.ms_since(op.since))
        };
        let command = prose::clip(&command, max_op_width - prose::width(&state) - 3);
        spans.push(span!(theme.info; "{} {command} {state}  ", spinner_frame(model.shared.now)));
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
    if let Some(election) = model.waiting_election() {
        return Some(format!("election waiting for {}", election.waits_for.join(", ")));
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

/// Under Patroni: that the leader key is about to expire, or that there is none.
fn describe_lease(model: Model) -> Option<String> {
    let patroni = model.patroni.as_ref()?;
    if let Some(lease) = patroni.expiring_lease() {
        return Some(format!("{}'s lease expires in {} s", lease.holder, lease.left_s));
    }

    let is_vacant = patroni.current_keys()?.lease.is_none();
    (is_vacant && model.shared.stage == LabStage::Live && !model.shared.is_resetting()).then(|| "no leader".to_owned())
}

/// Badges for the faults, then for the other problems and for the warnings: as many as fit into
/// `badges_width`. Together with the number of the others, they take at most `max_total_width` columns.
fn fault_badges(model: Model, theme: &Theme, badges_width: usize, max_total_width: usize) -> Vec<Span<'static>> {
    let hides_faults = model.shared.script.as_ref().is_some_and(Script::hides_faults);
    let faults = if hides_faults { Vec::new() } else { model.lab_faults() };
    let findings = model.badges();
    if faults.is_empty() && findings.is_empty() {
        // There may be a fault or a warning that isn't shown.
        if hides_faults {
            return Vec::new();
        }

        let none = span!(theme.dim; "no faults  ");
        return if model.shared.stage == LabStage::Live {
            vec![none]
        } else {
            Vec::new()
        };
    }

    // A split brain has a badge of its own.
    let split = model.split_brain_primaries().unwrap_or_default();
    let is_in_split = |fault: &Fault| matches!(fault, Fault::Rival(node) if split.contains(&node));
    let describe = |fault: &Fault| {
        let mut text = node_badge::fault(fault);
        if badges_width >= 60
            && let Some(ms) = model.ms_until_fault_noticed(fault)
        {
            text += &format!("; PostgreSQL notices in {}", metrics::format_elapsed(ms));
        }
        (text, fault_style(fault, theme))
    };
    let findings = findings
        .iter()
        .map(|found| (format!("▲ {}", found.summary), theme.badge_warn));
    let faults: Vec<_> = faults
        .iter()
        .filter(|fault| !is_in_split(fault))
        .map(describe)
        .chain(findings)
        .collect();

    let mut spans = Vec::new();
    for (i, (text, style)) in faults.iter().enumerate() {
        let rest = faults.len() - i;
        let rest_note = format!("and {rest} more  ");
        let reserved = if rest > 1 { rest_note.len() } else { 0 };
        // The first badge may take all the space, and may leave out its details.
        let max_width = if i == 0 { max_total_width } else { badges_width };
        let free = max_width
            .min(max_total_width.saturating_sub(reserved))
            .saturating_sub(prose::width_of(&spans) + 3);
        let shown = prose::fitting_clauses(text, " …", free);

        if shown.is_empty() || (i > 0 && shown != *text) {
            let number = if i > 0 {
                rest_note
            } else {
                format!("{}  ", metrics::plural(rest, "fault"))
            };
            spans.push(Span::styled(number, theme.warn));
            return spans;
        }

        spans.extend([badge(&shown, *style), Span::raw(" ")]);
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
        | Fault::Service(_, ServiceState::Frozen)
        | Fault::AtRecoveryTarget(_)
        | Fault::ReplayPaused(_) => theme.badge_warn,
        Fault::Link(_)
        | Fault::Isolated(_)
        | Fault::CutOff(_)
        | Fault::Down(_)
        | Fault::Service(..)
        | Fault::Rival(_)
        | Fault::ArchiveFails(_)
        | Fault::SegmentLost(_)
        | Fault::ReplayStopped(..) => theme.badge_bad,
    }
}
