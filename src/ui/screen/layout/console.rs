//! The screen with the console: the servers' rows, the lesson's text, and below them the console.

use ratatui::layout::Rect;
use replab_lesson::script::Script;

use crate::panels::topology::wal_bars;
use crate::panels::{lesson, transcript};
use crate::screen::layout::lesson::panels_of;
use crate::screen::layout::{DIAGRAM, PaneAllocator, split_columns, split_rows};
use crate::screen::summary;
use crate::view::Panel;

/// Lines of the console with its title, while the user works on a task in it.
const TASK_HEIGHT: u16 = 11;
/// The same for a few commands.
const SQUEEZED_HEIGHT: u16 = 5;
/// Its title and its prompt.
const MIN_HEIGHT: u16 = 2;
/// Once it has this many, the servers and the text get the lines that they can do without.
const AMPLE_HEIGHT: u16 = 16;

/// The lines between the header and the key line at 80x24.
const SMALLEST_FULL_BODY: u16 = 20;

/// Columns that a panel and the servers need side by side.
const MIN_WIDTH_FOR_PANEL: u16 = 78;

/// Lines of a small table with its frame.
pub(super) const TABLE_HEIGHT: u16 = 7;

/// Columns that the commands of a lesson are written for.
pub(super) const COMMAND_WIDTH: u16 = 80;

impl PaneAllocator<'_> {
    /// A terminal that isn't in use only gets the lines that the lesson can spare. Without any, it is hidden until the user
    /// types.
    pub(super) fn shows_console(&self, body: Rect) -> bool {
        if self.is_console_in_use() {
            return true;
        }
        if !self.view.has_open_console() {
            return false;
        }
        if !self.view.has_lesson(self.model) {
            return true;
        }
        if body.width >= 2 * COMMAND_WIDTH {
            return !self.shows_recipe() && !self.shows_transcript();
        }
        self.with_status_row(body).height >= self.needed_above_console(body) + MIN_HEIGHT
    }

    fn is_console_in_use(&self) -> bool {
        self.view.prompt().is_some() || self.view.is_terminal_in_use(self.model)
    }

    /// Whether it is in use, or has output that belongs to the current text.
    fn is_console_wanted(&self) -> bool {
        self.is_console_in_use() || self.view.terminals.is_used_since_text || self.view.shows_statements
    }

    /// The lines that the lesson needs to show all that its text is about.
    fn needed_above_console(&self, body: Rect) -> u16 {
        let picture = match self.pointed_panel() {
            Some(panel) if body.width >= MIN_WIDTH_FOR_PANEL => self.height_with_panel(panel),
            Some(_) => body.height,
            None => self.height_of_rows(body),
        };
        picture + self.height_of_text(body) + self.height_of_transcript(body)
    }

    fn height_of_rows(&self, body: Rect) -> u16 {
        let least = wal_bars::least_height(self.lab);
        if self.is_about_bars() && !self.is_console_wanted() {
            wal_bars::needed_height(self.lab, body.height / 2, body.height / 2).max(least)
        } else {
            least
        }
    }

    /// A table can stand beside the rows, but a diagram needs the whole width. The lesson's title may lie on the panel's
    /// lower border.
    fn height_with_panel(&self, panel: Panel) -> u16 {
        let rows = wal_bars::least_height(self.lab);
        if panel.is_diagram() || panel == Panel::Compared {
            DIAGRAM.1 + rows - 1
        } else if self.is_console_in_use() {
            TABLE_HEIGHT.max(rows) - 1
        } else {
            (TABLE_HEIGHT + 1).max(rows)
        }
    }

    fn height_of_text(&self, body: Rect) -> u16 {
        if self.shows_recipe() && !self.is_console_in_use() {
            lesson::needed_height(body, self.model, self.view)
        } else {
            lesson::essential_height(body, self.model, self.view)
        }
    }

    /// What the lab has typed gives way once the user types.
    fn height_of_transcript(&self, body: Rect) -> u16 {
        if !self.shows_transcript() || self.is_console_in_use() {
            return 0;
        }
        let (essential, _) = transcript::heights(body.width, self.model, &self.view.theme);
        essential
    }

    pub(super) fn pointed_panel(&self) -> Option<Panel> {
        panels_of(self.model.script()?.highlights(), self.model).next()
    }

    pub(super) fn lay_out_with_console(&mut self, body: Rect) {
        let has_lesson = self.view.has_lesson(self.model);
        if has_lesson && body.width < 2 * COMMAND_WIDTH {
            return self.stack_lesson_and_console(body);
        }

        // The `:` prompt alone only takes the place of a sandbox's lower panel, so that the picture doesn't move.
        let is_lasting = has_lesson || self.view.has_open_console();
        let has_panel = is_lasting && body.width >= MIN_WIDTH_FOR_PANEL && self.needs_panel_beside_cluster();
        let height = if has_panel {
            (body.height * 40 / 100).max(wal_bars::least_height(self.lab))
        } else {
            let shared_height = body.height.saturating_sub(summary::needed_height(self.model));
            let usual = self.cluster_height(shared_height);
            let comfortable = shared_height.saturating_sub(AMPLE_HEIGHT);
            if is_lasting {
                wal_bars::needed_height(self.lab, comfortable, usual)
            } else {
                usual
            }
        };

        let (upper, rest) = split_rows(body, height);
        let rest = self.place_summary(rest);
        if has_panel {
            self.lay_out_cluster_and_panel(upper);
        } else {
            self.place_panel(Panel::Cluster, upper);
        }

        let text_width = if has_lesson {
            COMMAND_WIDTH.max(body.width * 40 / 100)
        } else {
            0
        };
        let (text, console) = split_columns(rest, text_width);
        if has_lesson {
            self.place_panel(Panel::Lesson, text);
        }

        self.place_panel(Panel::Console, console);
    }

    /// Puts the picture, the text and the console one below the other. The console gets every line that the others don't
    /// need.
    fn stack_lesson_and_console(&mut self, body: Rect) {
        let is_working = self.is_console_in_use() && self.model.script().is_some_and(Script::has_open_task);
        let wanted = match self.view.prompt() {
            None if is_working => TASK_HEIGHT,
            _ if self.is_console_in_use() => SQUEEZED_HEIGHT,
            _ => MIN_HEIGHT,
        };
        let text = self.height_of_text(body);
        let typed = self.height_of_transcript(body);

        // The status's second row is the first to go.
        let mut body = body;
        if body.height < self.needed_above_console(body) + wanted {
            body = self.with_status_row(body);
            self.status.height = self.status.height.min(body.y - self.status.y);
        }

        // Lessons are written for 80x24. On a smaller screen, their text has to scroll anyway.
        let is_small = body.width < COMMAND_WIDTH || body.height < SMALLEST_FULL_BODY;
        let reserved = if is_small { 0 } else { self.height_of_rows(body) + text };
        let least = wanted
            .min(SQUEEZED_HEIGHT)
            .min(body.height.saturating_sub(reserved))
            .max(MIN_HEIGHT);

        let spare = body.height.saturating_sub(text + typed);
        let rest = self.place_above_text(body, spare.saturating_sub(least), spare.saturating_sub(wanted));
        let whole_text = lesson::needed_height(rest, self.model, self.view);
        let for_console = if self.is_console_wanted() { AMPLE_HEIGHT } else { least };
        let text = whole_text
            .min(rest.height.saturating_sub(typed + for_console))
            .max(text);
        let (text, rest) = split_rows(rest, text.min(rest.height.saturating_sub(typed + least)));
        let (typed, console) = split_rows(rest, typed);

        self.place_panel(Panel::Lesson, text);
        if !typed.is_empty() {
            self.place_panel(Panel::Transcript, typed);
        }
        self.place_panel(Panel::Console, console);
    }

    /// Places the servers' rows in at most `spare` lines, or with the panel that the text points at if both fit into
    /// `spare_for_panel`. Returns the rest of the body.
    fn place_above_text(&mut self, body: Rect, spare: u16, spare_for_panel: u16) -> Rect {
        let rows = self.height_of_rows(body);
        // The lines that the console doesn't need.
        let ample = (spare + MIN_HEIGHT).saturating_sub(AMPLE_HEIGHT + SQUEEZED_HEIGHT);
        let fits =
            |panel: &Panel| self.height_with_panel(*panel) <= spare_for_panel && body.width >= MIN_WIDTH_FOR_PANEL;

        if let Some(panel) = self.pointed_panel().filter(fits) {
            let needed = self.height_with_panel(panel);
            let comfortable = if self.is_console_in_use() {
                ample
            } else {
                spare_for_panel
            };
            let (upper, rest) = split_rows(body, comfortable.clamp(needed, needed + rows + 2));
            self.lesson_title_y = Some(rest.y);
            self.lay_out_cluster_and_panel(upper);
            return rest;
        }

        let comfortable = ample.min(body.height / 4);
        let height = wal_bars::needed_height(self.lab, comfortable, comfortable).max(rows);
        let (upper, rest) = split_rows(body, if rows > spare { 1 } else { height.min(spare) });
        self.place_panel(Panel::Cluster, upper);
        rest
    }
}
