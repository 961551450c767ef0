//! The screen while a task hides the panels: its text, and below or beside it the shell.

use ratatui::layout::Rect;

use crate::panels::lesson;
use crate::screen::layout::console::COMMAND_WIDTH;
use crate::screen::layout::{PaneAllocator, split_columns, split_rows};
use crate::view::Panel;

/// Lines that the shell's pane keeps, however long the hints are.
const MIN_SHELL_HEIGHT: u16 = 7;

impl PaneAllocator<'_> {
    pub(super) fn lay_out_without_panels(&mut self, body: Rect) {
        if self.shows_transcript() && !self.view.is_terminal_in_use(self.model) {
            return self.place_text_above_transcript(body);
        }
        if self.view.current_terminal().is_none() {
            return self.place_panel(Panel::Lesson, body);
        }
        if self.view.zoom && self.view.focus == Panel::Console {
            return self.place_panel(Panel::Console, body);
        }

        let (text, shell) = if body.width >= 2 * COMMAND_WIDTH {
            split_columns(body, COMMAND_WIDTH)
        } else {
            let wanted = lesson::essential_height(body, self.model, self.view);
            split_rows(body, wanted.min(body.height.saturating_sub(MIN_SHELL_HEIGHT)))
        };
        self.place_panel(Panel::Lesson, text);
        self.place_panel(Panel::Console, shell);
    }
}
