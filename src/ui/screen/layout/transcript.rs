//! Finds room for the shell commands that the lab has typed, without moving the lesson's text.

use ratatui::layout::Rect;

use crate::panels::{lesson, transcript};
use crate::screen::layout::lesson::PANEL_HEIGHT;
use crate::screen::layout::{DIAGRAM, PaneAllocator, split_rows};
use crate::view::Panel;

/// Its title and one line.
const MIN_HEIGHT: u16 = 2;

impl PaneAllocator<'_> {
    /// The solution of one task gives way when the learner begins the next one.
    pub(super) fn shows_transcript(&self) -> bool {
        let Some(script) = &self.model.shared.script else {
            return false;
        };
        let is_working = script.has_open_task() && !script.showing_solution && self.view.shell.is_used_since_text;
        !script.shown_transcript().is_empty() && !is_working && !self.shows_recipe()
    }

    /// The transcript takes the place of the panels. If the text or the user needs one of those, it gets the rows that
    /// the panel or the text can spare, whichever are more.
    pub(super) fn lay_out_with_transcript(&mut self, upper: Rect, text: Rect) {
        let (essential, whole) = transcript::heights(upper.width, self.model, &self.view.theme);
        let focused = self
            .unplaced_panels()
            .into_iter()
            .find(|panel| *panel == self.view.focus);
        let typed = if let Some(panel) = focused.or(self.pointed_panel()) {
            let wanted = panel.wanted_height(self.model).unwrap_or(DIAGRAM.1);
            let spare_above = upper.height.saturating_sub(wanted).min(whole);
            let spare_below = text
                .height
                .saturating_sub(lesson::essential_height(text, self.model, self.view));
            if spare_above < whole && spare_below >= spare_above.max(essential) {
                self.lay_out_cluster_and_panel(upper);
                return self.place_text_above_transcript(text);
            }

            let height = upper.height.saturating_sub(spare_above.max(essential));
            let (panels, typed) = split_rows(upper, height.max(PANEL_HEIGHT));
            self.lay_out_cluster_and_panel(panels);
            typed
        } else {
            let height = upper.height.saturating_sub(whole);
            let (cluster, typed) = split_rows(upper, if height < PANEL_HEIGHT { 1 } else { height });
            self.place_panel(Panel::Cluster, cluster);
            typed
        };

        if typed.height >= MIN_HEIGHT {
            self.place_panel(Panel::Transcript, typed);
        }
        self.place_panel(Panel::Lesson, text);
    }

    /// The text gives up its blank lines if the transcript needs them.
    pub(super) fn place_text_above_transcript(&mut self, area: Rect) {
        let (_, whole) = transcript::heights(area.width, self.model, &self.view.theme);
        let least = lesson::essential_height(area, self.model, self.view);
        let most = lesson::needed_height(area, self.model, self.view);
        let (text, typed) = split_rows(area, area.height.saturating_sub(whole).min(most).max(least));
        if typed.height < MIN_HEIGHT {
            return self.place_panel(Panel::Lesson, area);
        }
        self.place_panel(Panel::Lesson, text);
        self.place_panel(Panel::Transcript, typed);
    }
}
