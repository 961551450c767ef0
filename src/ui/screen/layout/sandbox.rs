//! The screen without a lesson: the cluster, a row of numbers, and one panel, which is the timeline until the user asks
//! for another. A tall screen has further panels below these.
//!
//! The layout depends on the screen's size, the cluster's shape and the user's choices. A fault never changes it.

use ratatui::layout::Rect;

use crate::panels::topology;
use crate::screen::layout::{PaneAllocator, split_columns, split_rows};
use crate::screen::summary;
use crate::view::Panel;
use crate::widgets::pane::Pane;

/// Lines of the lower panel: the fewest with which the timeline has all its kinds of rows, and the usual number.
const MIN_PANEL_HEIGHT: u16 = 9;
const USUAL_PANEL_HEIGHT: u16 = 11;
/// The lines that an archive adds to the timeline.
const ARCHIVE_HEIGHT: u16 = 3;
/// The lower panel gets this many lines before there are further panels, which need so many themselves.
const FULL_PANEL_HEIGHT: u16 = 17;
const MIN_FURTHER_HEIGHT: u16 = 7;
const TRACE_HEIGHT: u16 = 12;

/// Columns from which the standbys' table fits beside the journal.
const WIDTH_FOR_TWO_TABLES: u16 = 160;

impl PaneAllocator<'_> {
    pub(super) fn lay_out_sandbox(&mut self, body: Rect) {
        let shared_height = body.height.saturating_sub(summary::needed_height(self.model));
        let mut cluster_height = self.cluster_height(shared_height);

        // A trace needs a line for each message, so the cluster may have to do with a single one.
        let is_trace_shown = self.front_panel(&self.unplaced_panels()) == Some(Panel::Trace);
        if is_trace_shown && shared_height - cluster_height < TRACE_HEIGHT {
            cluster_height = 1;
        }

        let (cluster, rest) = split_rows(body, cluster_height);
        self.place_panel(Panel::Cluster, cluster);
        let rest = self.place_summary(rest);

        let has_further_panels = rest.height >= FULL_PANEL_HEIGHT + MIN_FURTHER_HEIGHT;
        let panel_height = if has_further_panels {
            FULL_PANEL_HEIGHT.max(rest.height * 60 / 100)
        } else {
            rest.height
        };
        let (area, further) = split_rows(rest, panel_height);
        self.place_further_tables(further);

        let deck = self.unplaced_panels();
        if let Some(panel) = self.front_panel(&deck) {
            self.panes.push(Pane { panel, area, deck });
        }
    }

    /// The cluster's part of the lines that it shares with the lower panel.
    pub(super) fn cluster_height(&self, shared_height: u16) -> u16 {
        let archive_height = if self.model.has_archive() { ARCHIVE_HEIGHT } else { 0 };
        let usual_panel_height = USUAL_PANEL_HEIGHT + archive_height;
        let min_panel_height = usual_panel_height.min((shared_height / 2).max(MIN_PANEL_HEIGHT) + archive_height);

        let most = shared_height.saturating_sub(min_panel_height).max(shared_height / 3);
        let comfortable = shared_height.saturating_sub(usual_panel_height);
        topology::wal_bars::needed_height(self.lab, comfortable, most)
    }

    fn place_further_tables(&mut self, area: Rect) {
        if area.is_empty() {
            return;
        }

        let table = if Panel::Patroni.is_available(self.model) {
            Panel::Patroni
        } else {
            Panel::Replication
        };
        if area.width < WIDTH_FOR_TWO_TABLES {
            return self.place_panel(Panel::Journal, area);
        }

        let (journal, right) = split_columns(area, area.width * 55 / 100);
        self.place_panel(Panel::Journal, journal);
        self.place_panel(table, right);
    }

    fn front_panel(&self, deck: &[Panel]) -> Option<Panel> {
        if deck.contains(&self.view.focus) {
            return Some(self.view.focus);
        }
        self.view.last_focused_panel(deck)
    }

    /// Whether a panel stands beside the cluster while the console has the lower part of the screen.
    pub(super) fn needs_panel_beside_cluster(&self) -> bool {
        let deck = self.unplaced_panels();
        self.model.script().is_some()
            || deck.contains(&self.view.focus)
            || self.front_panel(&deck) != Some(Panel::Timeline)
    }
}
