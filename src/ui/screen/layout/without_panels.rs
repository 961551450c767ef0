//! The screen while a task hides the panels: its text, and below or beside it the shell.

use ratatui::layout::Rect;

use crate::panels::lesson;
use crate::screen::layout::console::COMMAND_WIDTH;
use crate::screen::layout::{PaneAllocator, split_columns, split_rows};
use crate::view::Panel;

/// Lines that the shell's pane keeps, however long the hints are.
const MIN_SHELL_HEIGHT: u16 = 7;
/// Lines above the shell's terminal at its full size: the lesson's title, a short complaint and the goal.
const MIN_TEXT_HEIGHT: u16 = 6;

impl PaneAllocator<'_> {
    pub(super) fn lay_out_without_panels(&mut self, body: Rect) {
        if self.shows_transcript() && !self.view.is_console_in_use(self.model) {
            return self.place_text_above_transcript(body);
        }
        if self.view.shown_shell().is_none() {
            return self.place_panel(Panel::Lesson, body);
        }
        if self.view.zoom && self.view.focus == Panel::Console {
            return self.place_panel(Panel::Console, body);
        }

        let (text, shell) = if body.width >= 2 * COMMAND_WIDTH {
            split_columns(body, COMMAND_WIDTH)
        } else {
            // The terminal's size doesn't depend on the text, so that its programs rarely redraw.
            self.terminal_rows = body.height.saturating_sub(MIN_TEXT_HEIGHT + 1);
            let wanted = lesson::essential_height(body, self.model, self.view).max(MIN_TEXT_HEIGHT);
            split_rows(body, wanted.min(body.height.saturating_sub(MIN_SHELL_HEIGHT)))
        };
        self.place_panel(Panel::Lesson, text);
        self.place_panel(Panel::Console, shell);
    }
}
