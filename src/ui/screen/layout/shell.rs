//! The screen with a shell: the cluster, the lesson's text, and the shell's pane.

use ratatui::layout::Rect;

use crate::panels::lesson;
use crate::screen::layout::lesson::panels_of;
use crate::screen::layout::{DIAGRAM, PaneAllocator, split_columns, split_rows};
use crate::view::Panel;
use crate::widgets::{skip_top_rows, top_rows};

/// Lines of the shell's pane with its title.
const SHELL_USUAL: u16 = 7;
/// The same when the lesson's text needs the other lines.
const SHELL_SQUEEZED: u16 = 5;
/// The same while the shell doesn't have the keys.
const SHELL_UNFOCUSED: u16 = 3;

/// Lines of a table with its frame, beside the cluster's drawing.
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
        let needs_rows = self.pointed_panel().is_some() || self.shows_wal();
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
        let nodes = self.model.nodes.len().max(self.model.shared.group_names.len()) as u16;
        let is_tight = body.height < 28;
        let cluster = if is_tight {
            (nodes + 2).min(body.height / 3)
        } else {
            (nodes * 2 + 2).clamp(6, body.height / 3)
        };

        // On a small screen the lesson's title lies on the lower border of the panel above: one line overlaps.
        let overlap = u16::from(is_tight);

        // The terminal's size doesn't depend on the text, so that its programs rarely redraw.
        let below = body.height + overlap - cluster;
        let shell_percent = if is_tight { 42 } else { 50 };
        let usual = (below * shell_percent / 100).max(SHELL_USUAL.min(below / 2));
        self.terminal_rows = usual.saturating_sub(1);
        let least = match self.view.focused_shell() {
            Some(shell) if shell.terminal().alternate_screen() => usual,
            Some(_) => SHELL_SQUEEZED.min(usual),
            None => SHELL_UNFOCUSED,
        };

        let essential = lesson::essential_height(body, self.model, self.view);
        let spare = (body.height + overlap).saturating_sub(essential + least);
        let for_panel = self
            .pointed_panel()
            .map(|panel| if panel.is_diagram() { DIAGRAM.1 } else { TABLE_HEIGHT });
        let rest = match for_panel {
            Some(lines) if lines <= spare && body.width >= 78 => {
                let lines = lines.max(cluster.min(spare));
                self.lay_out_cluster_and_panel(top_rows(body, lines));
                // The lower border has the label "look here", so the lesson's title covers it only if no line is spare.
                skip_top_rows(body, if lines < spare { lines } else { lines - overlap })
            }
            _ if cluster > spare => {
                self.place_panel(Panel::Cluster, top_rows(body, 1));
                skip_top_rows(body, 1)
            }
            _ if is_tight || body.width < 78 => {
                self.place_panel(Panel::Cluster, top_rows(body, cluster));
                skip_top_rows(body, cluster - overlap)
            }
            _ => {
                self.lay_out_cluster_and_panel(top_rows(body, cluster));
                skip_top_rows(body, cluster)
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
