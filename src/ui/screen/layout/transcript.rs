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
        let Some(script) = self.model.script() else {
            return false;
        };
        let is_working =
            script.has_open_task() && !script.playback.showing_solution && self.view.terminals.is_used_since_text;
        !script.shown_transcript().is_empty() && !is_working && !self.shows_recipe()
    }

    /// The transcript takes the place of the panel next to the cluster, however long it is. If the text or the user needs
    /// that panel, the transcript gets the rows that the text or the panel can spare, whichever are more.
    pub(super) fn lay_out_with_transcript(&mut self, upper: Rect, text: Rect) {
        let bars = self.is_about_bars().then_some(Panel::Cluster);
        let typed = if let Some(panel) = self.focused_or_pointed_panel().or(bars) {
            let (essential, whole) = transcript::heights(upper.width, self.model, &self.view.theme);
            let wanted = panel.wanted_height(self.model).unwrap_or(DIAGRAM.1);
            let spare_above = upper.height.saturating_sub(wanted).min(whole);
            let spare_below = text
                .height
                .saturating_sub(lesson::essential_height(text, self.model, self.view));
            if spare_below >= spare_above.max(essential) {
                self.lay_out_cluster_and_panel(upper);
                return self.place_text_above_transcript(text);
            }

            let height = upper.height.saturating_sub(spare_above.max(essential));
            let (panels, typed) = split_rows(upper, height.max(PANEL_HEIGHT));
            self.lay_out_cluster_and_panel(panels);
            typed
        } else {
            self.place_cluster_next_to(Panel::Transcript, upper)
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
