//! The screen with a shell: the cluster, the lesson's text, and the shell's pane.

use ratatui::layout::Rect;

use crate::panels::lesson;
use crate::panels::topology::wal_bars;
use crate::screen::layout::lesson::panels_of;
use crate::screen::layout::{DIAGRAM, PaneAllocator, split_columns, split_rows};
use crate::view::Panel;

/// Lines of the shell's pane with its title.
const SHELL_USUAL: u16 = 7;
/// The same when the lesson's text needs the other lines.
const SHELL_SQUEEZED: u16 = 5;
/// The same while the shell doesn't have the keys.
const SHELL_UNFOCUSED: u16 = 3;

/// Lines of a small table with its frame.
pub(super) const TABLE_HEIGHT: u16 = 7;

/// Columns that the commands of a lesson are written for.
pub(super) const COMMAND_WIDTH: u16 = 80;

impl PaneAllocator<'_> {
    /// A shell that isn't in use is hidden in favour of a recipe, of what the lab has typed, or of a panel
    /// that the text points at.
    pub(super) fn shows_shell(&self, body: Rect) -> bool {
        if self.view.shown_shell().is_none() {
            return false;
        }
        if !self.view.has_lesson(self.model) || self.view.is_shell_in_use(self.model) {
            return true;
        }
        let needs_rows = self.pointed_panel().is_some() || self.is_about_bars();
        let has_width_for_both = body.width >= 2 * COMMAND_WIDTH;
        !self.shows_recipe() && !self.shows_transcript() && (has_width_for_both || !needs_rows)
    }

    pub(super) fn pointed_panel(&self) -> Option<Panel> {
        panels_of(self.model.shared.script.as_ref()?.highlights(), self.model).next()
    }

    pub(super) fn lay_out_with_shell(&mut self, body: Rect) {
        let has_lesson = self.view.has_lesson(self.model);
        if has_lesson && body.width < 2 * COMMAND_WIDTH {
            return self.stack_lesson_and_shell(body);
        }

        let (upper, rest) = split_rows(body, body.height * 40 / 100);
        let rest = self.place_summary(rest);
        if body.width < 78 || !self.needs_panel_beside_cluster() {
            self.place_panel(Panel::Cluster, upper);
        } else {
            self.lay_out_cluster_and_panel(upper);
        }

        let text_width = if has_lesson {
            COMMAND_WIDTH.max(body.width * 40 / 100)
        } else {
            0
        };
        let (text, shell) = split_columns(rest, text_width);
        if has_lesson {
            self.place_panel(Panel::Lesson, text);
        }

        self.place_panel(Panel::Shell, shell);
        self.terminal_rows = shell.height.saturating_sub(1);
    }

    /// Puts the cluster, the text and the shell one below the other. Lines go first to the commands to type, then to a
    /// few lines of the shell, then to the panel that the text points at, then to the cluster.
    fn stack_lesson_and_shell(&mut self, body: Rect) {
        let is_tight = body.height < 28;
        let most = body.height / if is_tight { 5 } else { 4 };
        let cluster = wal_bars::needed_height(self.lab, most, most).max(wal_bars::least_height(self.lab));

        // The terminal's size doesn't depend on the text, so that its programs rarely redraw.
        let below = body.height.saturating_sub(cluster);
        let shell_percent = if is_tight { 42 } else { 50 };
        let usual = (below * shell_percent / 100).max(SHELL_USUAL.min(below / 2));
        self.terminal_rows = usual.saturating_sub(1);
        let least = match self.view.focused_shell() {
            Some(shell) if shell.terminal().alternate_screen() => usual,
            Some(_) => SHELL_SQUEEZED.min(usual),
            None => SHELL_UNFOCUSED,
        };

        let essential = lesson::essential_height(body, self.model, self.view);
        let spare = body.height.saturating_sub(essential + least);
        let for_panel = self
            .pointed_panel()
            .map(|panel| if panel.is_diagram() { DIAGRAM.1 } else { TABLE_HEIGHT });
        let rest = match for_panel {
            // The lesson's title may lie on the panel's lower border.
            Some(lines) if lines <= spare + 1 && body.width >= 78 => {
                let (upper, rest) = split_rows(body, (lines + 1 + cluster).min(spare));
                self.lesson_title_y = Some(rest.y);
                self.lay_out_cluster_and_panel(upper);
                rest
            }
            _ => {
                let (upper, rest) = split_rows(body, if cluster > spare { 1 } else { cluster });
                self.place_panel(Panel::Cluster, upper);
                rest
            }
        };

        let wanted = if self.view.focus == Panel::Shell {
            essential
        } else {
            lesson::needed_height(rest, self.model, self.view)
        };
        let shell_height = rest.height.saturating_sub(wanted).clamp(least.min(usual), usual);
        let (text, shell) = split_rows(rest, rest.height.saturating_sub(shell_height));
        self.place_panel(Panel::Lesson, text);
        self.place_panel(Panel::Shell, shell);
    }
}
