//! The screen with the console: the servers' rows, the lesson's text, and below them the console.

use ratatui::layout::Rect;

use crate::panels::lesson;
use crate::panels::topology::wal_bars;
use crate::screen::layout::lesson::panels_of;
use crate::screen::layout::{DIAGRAM, PaneAllocator, split_columns, split_rows};
use crate::screen::summary;
use crate::view::Panel;

/// Lines of the console with its title.
const USUAL_HEIGHT: u16 = 7;
/// The same when the lesson's text needs the other lines.
const SQUEEZED_HEIGHT: u16 = 5;
/// The same while it doesn't have the keys, or when the servers' rows need the other lines.
const LOW_HEIGHT: u16 = 3;
/// Its title and its prompt.
const MIN_HEIGHT: u16 = 2;

/// The lines between the header and the key line at 80x24.
const SMALLEST_FULL_BODY: u16 = 20;

/// Lines of a small table with its frame.
pub(super) const TABLE_HEIGHT: u16 = 7;

/// Columns that the commands of a lesson are written for.
pub(super) const COMMAND_WIDTH: u16 = 80;

impl PaneAllocator<'_> {
    /// A console that isn't in use is hidden in favour of a recipe, of what the lab has typed, or of a panel
    /// that the text points at.
    pub(super) fn shows_console(&self, body: Rect) -> bool {
        if self.view.prompt().is_some() {
            return true;
        }
        if !self.view.has_open_console() {
            return false;
        }
        if !self.view.has_lesson(self.model) || self.view.is_console_in_use(self.model) {
            return true;
        }
        let needs_rows = self.pointed_panel().is_some() || self.is_about_bars();
        let has_width_for_both = body.width >= 2 * COMMAND_WIDTH;
        !self.shows_recipe() && !self.shows_transcript() && (has_width_for_both || !needs_rows)
    }

    pub(super) fn pointed_panel(&self) -> Option<Panel> {
        panels_of(self.model.shared.script.as_ref()?.highlights(), self.model).next()
    }

    pub(super) fn lay_out_with_console(&mut self, body: Rect) {
        let has_lesson = self.view.has_lesson(self.model);
        if has_lesson && body.width < 2 * COMMAND_WIDTH {
            return self.stack_lesson_and_console(body);
        }

        // The `:` prompt alone only takes the place of a sandbox's lower panel, so that the picture doesn't move.
        let is_lasting = has_lesson || self.view.has_open_console();
        let has_panel = is_lasting && body.width >= 78 && self.needs_panel_beside_cluster();
        let height = if has_panel {
            (body.height * 40 / 100).max(wal_bars::least_height(self.lab))
        } else {
            self.cluster_height(body.height.saturating_sub(summary::needed_height(self.model)))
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
        self.terminal_rows = console.height.saturating_sub(1);
    }

    /// Puts the cluster, the text and the console one below the other. Lines go first to the text, the servers' rows and
    /// the prompt, then to a few more lines of the console, then to the panel that the text points at.
    fn stack_lesson_and_console(&mut self, body: Rect) {
        let is_tight = body.height < 28;
        let most = body.height / if is_tight { 5 } else { 4 };
        let rows = wal_bars::least_height(self.lab);
        let cluster = wal_bars::needed_height(self.lab, most, most).max(rows);

        // The terminal's size doesn't depend on the text, so that its programs rarely redraw.
        let below = body.height.saturating_sub(cluster);
        let percent = if is_tight { 42 } else { 50 };
        let usual = (below * percent / 100).max(USUAL_HEIGHT.min(below / 2));
        self.terminal_rows = usual.saturating_sub(1);

        let essential = lesson::essential_height(body, self.model, self.view);
        let mut body = body;
        if body.height < rows + essential + LOW_HEIGHT {
            body = self.with_status_row(body);
            self.status.height = self.status.height.min(body.y - self.status.y);
        }

        let is_full_screen = self
            .view
            .focused_shell()
            .is_some_and(|shell| shell.terminal().alternate_screen());
        let least = if is_full_screen {
            usual
        } else {
            let wanted = if self.view.is_typing() {
                SQUEEZED_HEIGHT
            } else {
                LOW_HEIGHT
            };
            // Lessons are written for 80x24. On a smaller screen, their text has to scroll anyway.
            let is_small = body.width < COMMAND_WIDTH || body.height < SMALLEST_FULL_BODY;
            let spare = body.height.saturating_sub(if is_small { 0 } else { rows + essential });
            wanted.min(usual).min(spare).max(MIN_HEIGHT)
        };

        let rest = self.place_above_text(body, body.height.saturating_sub(essential + least), cluster);
        let wanted = if self.view.is_typing() {
            essential
        } else {
            lesson::needed_height(rest, self.model, self.view)
        };
        let height = rest.height.saturating_sub(wanted).clamp(least.min(usual), usual);
        let (text, console) = split_rows(rest, rest.height.saturating_sub(height));
        self.place_panel(Panel::Lesson, text);
        self.place_panel(Panel::Console, console);
    }

    /// Places the cluster in at most `spare` lines, with the panel that the text points at if that fits too. Returns the
    /// rest of the body.
    fn place_above_text(&mut self, body: Rect, spare: u16, cluster: u16) -> Rect {
        let rows = wal_bars::least_height(self.lab);
        // A table can stand beside the rows, but a diagram needs the whole width.
        let needed = |panel: Panel| {
            if panel.is_diagram() {
                DIAGRAM.1 + rows
            } else {
                TABLE_HEIGHT.max(rows)
            }
        };
        match self.pointed_panel().map(needed) {
            // The lesson's title may lie on the panel's lower border.
            Some(lines) if lines <= spare + 1 && body.width >= 78 => {
                let (upper, rest) = split_rows(body, (lines + 1 + cluster).min(spare));
                self.lesson_title_y = Some(rest.y);
                self.lay_out_cluster_and_panel(upper);
                rest
            }
            _ => {
                let (upper, rest) = split_rows(body, if rows > spare { 1 } else { cluster.min(spare) });
                self.place_panel(Panel::Cluster, upper);
                rest
            }
        }
    }
}
