//! The first line: the rule and other settings, a running command, and the clock.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::{LabStage, Node};
use replab_data::durations::format_elapsed;
use replab_data::terms::CommitLevel;
use replab_lab::LabModel;

use crate::panels::rule;
use crate::text::prose;
use crate::theme::{ColourMode, Theme};
use crate::view::{Medium, View};
use crate::widgets::{self, spinner_frame};

/// From this width on, a sandbox's line also has the version and the runtime.
const MIN_WIDTH_FOR_VERSION: u16 = 130;
/// A running command gets at most this many columns, and is left out if fewer than the minimum are free.
const MAX_COMMAND_WIDTH: usize = 40;
const MIN_COMMAND_WIDTH: usize = 16;

pub(crate) fn draw_title_line(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) {
    let theme = &view.theme;
    // Without colour, a filled line would run together with an alarm in the next one.
    if theme.mode != ColourMode::None {
        buf.set_style(area, theme.badge);
    }

    let has_keys = view.medium == Medium::Terminal;
    let mut right = clock_line(model, view);
    if has_keys {
        right.push_span(Span::styled("  ? help ", theme.dim));
    }
    let available = usize::from(area.width).saturating_sub(right.width() + 1);

    let lesson = match view.lesson_number {
        Some(number) if model.script().is_some() => format!(" · lesson {number:02}"),
        _ => String::new(),
    };
    let mut left = line![span!(theme.strong; " replab{lesson}")];

    let (rule, stale_note, style) = if view.hides_panels(model) {
        (String::new(), "", theme.dim)
    } else {
        sync_rule_label(model, theme)
    };
    // A long rule is cut, but never the note that it may be old.
    let shown = prose::clip(&rule, available.saturating_sub(left.width() + 3 + stale_note.len())) + stale_note;
    left.extend([
        Span::styled(if rule.is_empty() { "" } else { " · " }, theme.dim),
        Span::styled(shown, style),
    ]);

    add_notes(&mut left, unusual_settings(model, view), available, theme);

    let command = running_command(model, view, available.saturating_sub(left.width()));
    let available = available.saturating_sub(command.as_ref().map_or(0, Span::width));
    right.spans.splice(0..0, command);
    if area.width >= MIN_WIDTH_FOR_VERSION || model.shared.stage != LabStage::Live || model.script().is_some() {
        add_notes(&mut left, version_and_runtime(model, view), available, theme);
    }

    widgets::line(buf, area, left);
    widgets::draw_right_aligned(buf, area, right);
}

/// Whether a task hides what the lab is doing.
pub(super) fn is_secret(model: LabModel, view: &View) -> bool {
    view.hides_panels(model) || model.shared.disclosure().hides_preparation
}

/// Appends those notes with which the line stays within `max_width` columns.
fn add_notes(line: &mut Line<'static>, notes: Vec<Span<'static>>, max_width: usize, theme: &Theme) {
    for note in notes {
        if line.width() + note.width() + 3 <= max_width {
            line.extend([Span::styled(" · ", theme.dim), note]);
        }
    }
}

fn unusual_settings(model: LabModel, view: &View) -> Vec<Span<'static>> {
    let theme = &view.theme;
    let mut notes = Vec::new();
    if model.shared.stage != LabStage::Live || is_secret(model, view) {
        return notes;
    }

    let writer = &model.writer;
    let is_usual = writer.level() == CommitLevel::On && writer.default_level.level == CommitLevel::On;
    if !is_usual && model.script().is_none() {
        notes.push(span!(theme.strong; "commit {}", writer.describe_level()));
    }
    // Without the heartbeat PostgreSQL's own delays show: the screen must say so.
    if !model.heartbeat {
        notes.push(span!(theme.warn; "heartbeat off"));
    }
    if model.detector.auto.is_some() {
        notes.push(span!(theme.info; "auto-failover"));
    }
    notes
}

fn version_and_runtime(model: LabModel, view: &View) -> Vec<Span<'static>> {
    let mut notes = Vec::new();
    if !model.shared.postgres.is_empty() {
        notes.push(span!("PostgreSQL {}", model.shared.postgres));
    }
    if !model.shared.runtime.is_empty() && view.medium != Medium::Slide {
        notes.push(Span::raw(model.shared.runtime.clone()));
    }
    notes
}

/// The oldest command in progress. A statement that a lesson repeats would flicker; the lesson's panel has it.
fn running_command(model: LabModel, view: &View, max_width: usize) -> Option<Span<'static>> {
    if max_width < MIN_COMMAND_WIDTH || is_secret(model, view) || view.medium == Medium::Slide {
        return None;
    }

    let op = model.shared.ops.values().find(|op| !op.is_retry)?;
    let state = if op.deferred {
        "waits".to_owned()
    } else {
        format_elapsed(model.shared.now.ms_since(op.since))
    };
    let command_width = max_width
        .min(MAX_COMMAND_WIDTH)
        .saturating_sub(prose::width(&state) + 6);
    let whole = op.command.as_ref()?.to_string();
    let command = Some(prose::fitting_words(&whole, command_width)).filter(|words| !words.is_empty())?;
    Some(span!(view.theme.info; "{} {command} {state}  ", spinner_frame(model.shared.now)))
}

fn clock_line(model: LabModel, view: &View) -> Line<'static> {
    let theme = &view.theme;
    if view.medium == Medium::Slide {
        return Line::default();
    }
    if view.shows_earlier_text && view.past.is_none() {
        return line![span!(theme.badge_warn; " ◀ the past {} ", model.shared.now.format_elapsed())];
    }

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
fn sync_rule_label(model: LabModel, theme: &Theme) -> (String, &'static str, Style) {
    let is_fresh = model.write_target_node().is_some_and(Node::is_responding) && model.shared.engine_down.is_none();
    let stale_note = if is_fresh { "" } else { " (last known)" };
    let server = match model.group_name {
        Some(_) => model.write_target_name(),
        None => rule::serving_primary_if_ambiguous(model),
    };
    let prefix = server.map_or(String::new(), |server| format!("{server}: "));

    match model.write_target_rule_text() {
        None if model.shared.stage != LabStage::Live => (String::new(), "", theme.dim),
        None => ("no rule known".to_owned(), "", theme.dim),
        Some(text) if text.trim().is_empty() => (format!("{prefix}asynchronous"), stale_note, theme.strong),
        Some(text) => (format!("{prefix}{}", spell_rule(model, text)), stale_note, theme.strong),
    }
}

/// Patroni writes a bare name for `FIRST 1`, which wouldn't look like a rule here.
fn spell_rule(model: LabModel, text: &str) -> String {
    match model.write_target_rule() {
        Some(rule) if model.patroni.is_some() => rule.to_setting_value(),
        _ => text.trim().to_owned(),
    }
}
