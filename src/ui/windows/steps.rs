//! The exact steps behind a journal entry.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::text::{Line, Span};
use replab_data::ExactStep;
use replab_data::durations::format_lab_time;
use replab_data::steps::{format_as_shell_script, join_steps};
use replab_lab::LabModel;

use crate::input::keys::{Intent, Key};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, draw_text_window};
use crate::windows::cursor::scroll_from_top;

#[derive(Debug)]
pub struct StepsWindow {
    /// The entry's number.
    pub entry: usize,
    /// First line shown.
    pub scroll: usize,
}

impl StepsWindow {
    /// Shows the selected entry, or the last action.
    pub(crate) fn new(model: LabModel, view: &View) -> Self {
        let entry = view
            .journal
            .unwrap_or_else(|| model.shared.journal.last_entry_number_with_steps());
        Self { entry, scroll: 0 }
    }

    fn lines(&self, model: LabModel, width: usize, theme: &Theme) -> Vec<Line<'static>> {
        let Some((n, entry)) = model.visible_journal_entry(self.entry) else {
            return vec![Line::styled("Nothing has happened yet.", theme.dim)];
        };

        let head = format!("{}  {}", format_lab_time(entry.at), entry.actor.word());
        let mut lines = vec![Line::styled(head, theme.dim)];
        lines.extend(prose::wrap(
            &entry.text,
            widgets::tone(theme, entry.tone).patch(theme.title),
            width,
        ));
        lines.push(Line::default());
        let steps = model.shared.journal.steps_of_entry(n);

        if steps.is_empty() {
            let is_running = model.shared.ops.values().any(|op| op.entry == Some(n));
            let none = "This action needed no SQL, file change or Docker call.";
            let later = "The steps will appear here when the command finishes.";
            lines.push(Line::styled(if is_running { later } else { none }, theme.dim));
        } else {
            for step in steps {
                lines.extend(prose::wrap_spans(
                    &[Span::styled("▸ ", theme.key), span!("{step}")],
                    width,
                    2,
                ));
            }
            lines.push(Line::default());
            lines.extend(prose::wrap(manual_steps_note(steps, model), theme.dim, width));
        }
        lines
    }

    /// Copies the steps, or the entry itself where there are none.
    pub(crate) fn copy(&self, model: LabModel, view: &mut View) -> Option<Intent> {
        let (n, entry) = model.visible_journal_entry(self.entry)?;
        let (text, how) = match model.shared.journal.steps_of_entry(n) {
            [] => (entry.text.clone(), ""),
            steps if model.shared.can_show_steps_as_shell() => {
                (format_as_shell_script(steps, &model.shared.lab), ", as shell commands")
            }
            steps => (join_steps(steps, "\n"), ""),
        };
        Some(view.copy_to_clipboard(text, how))
    }
}

impl Window for StepsWindow {
    fn name(&self) -> &'static str {
        "the steps of an action"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let foot = "↑↓ scroll   ←→ other entries   y copies   Esc closes";
        let frame = (100, "What was done", foot);
        draw_text_window(buf, frame, self.scroll, theme, |width| self.lines(model, width, theme));
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        let nearest = |n: usize| model.visible_journal_entry(n).map_or(0, |(n, _)| n);
        self.entry = nearest(self.entry);
        match key {
            Key::Char('y') => return WindowOutcome::Stay(self.copy(model, view)),
            Key::Left => {
                self.entry = nearest(self.entry.saturating_sub(1));
                self.scroll = 0;
            }
            Key::Right => {
                self.entry = nearest(self.entry + 1);
                self.scroll = 0;
            }
            Key::Enter | Key::Char('q' | 'J') => return WindowOutcome::Close(None),
            _ => scroll_from_top(&mut self.scroll, key),
        }

        WindowOutcome::Stay(None)
    }
}

/// How the steps compare with what the user would do by hand.
fn manual_steps_note(steps: &[ExactStep], model: LabModel) -> &'static str {
    if steps.iter().any(|step| matches!(step, ExactStep::RealWorld(_))) {
        "The lab did this in its own way. Between real servers, the commands in parentheses do the same."
    } else if model.shared.can_show_steps_as_shell() {
        "These are the exact steps. The lab uses the Docker API. y copies SQL and Docker calls as shell commands, \
         and the rest as comments."
    } else {
        "These are the exact steps."
    }
}
