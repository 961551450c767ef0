//! The screen during a lesson: the text at the bottom, and above it the cluster and the one panel that the text is
//! about.
//!
//! The text's pane depends on the screen and the lesson, not on the text, so that nothing jumps. It only grows for a
//! recipe, or for something unforeseen such as a hint or an error.

use ratatui::layout::Rect;
use replab_model::Model;
use replab_model::lessons::script::{HighlightTarget, Script, Step, StepProgress};

use crate::panels::lesson;
use crate::panels::topology::{self, wal_bars};
use crate::screen::layout::shell::TABLE_HEIGHT;
use crate::screen::layout::{DIAGRAM, PaneAllocator, split_columns, split_rows};
use crate::view::Panel;
use crate::widgets::pane::Pane;
use crate::widgets::top_rows;

/// Lines above the text on a screen of 80x24, in a lesson without diagrams: enough for three standbys.
const USUAL_HEIGHT: u16 = 9;

/// Columns that the cluster's drawing needs, and that a table beside it needs.
const CLUSTER_WIDTH: u16 = 36;
const TABLE_WIDTH: u16 = 42;

/// Lines of a panel with its frame, at least.
pub(super) const PANEL_HEIGHT: u16 = 5;
/// Lines in which a table shows all that it has.
const FULL_TABLE_HEIGHT: u16 = 14;

/// The panels that a text highlights and that exist now, without the cluster.
pub(super) fn panels_of<'a>(highlights: &'a [HighlightTarget], model: Model<'a>) -> impl Iterator<Item = Panel> {
    let panels = highlights.iter().filter_map(Panel::for_highlight);
    panels.filter(move |panel| *panel != Panel::Cluster && panel.is_available(model))
}

/// The panels that the lesson has highlighted so far, the latest first.
pub(crate) fn highlighted_so_far(model: Model<'_>) -> impl Iterator<Item = Panel> {
    model
        .shared
        .script
        .iter()
        .flat_map(Script::highlights_so_far)
        .flat_map(move |all| panels_of(all, model))
}

impl PaneAllocator<'_> {
    pub(super) fn lay_out_lesson(&mut self, body: Rect) {
        let usual_height = self.height_above_text(body);
        let mut height = usual_height;
        if self.shows_recipe() {
            let recipe_height = lesson::needed_height(body, self.model, self.view);
            height = height.min(body.height.saturating_sub(recipe_height));
        }

        let (upper, text) = split_rows(body, if height < PANEL_HEIGHT { 0 } else { height });
        if self.shows_transcript() {
            return self.lay_out_with_transcript(upper, text);
        }
        if height == usual_height {
            self.lay_out_cluster_and_panel(upper);
        } else if !upper.is_empty() {
            self.place_panel(Panel::Cluster, upper);
        }

        self.place_panel(Panel::Lesson, text);
    }

    /// If the text and its panel don't both fit, the large sentence stands in for the text. It can't do that for
    /// choices, instructions or the lesson's result.
    pub(super) fn lay_out_below_large_text(&mut self, body: Rect) {
        let Some(script) = &self.model.shared.script else {
            return;
        };
        if body.height >= 20 {
            return self.lay_out_lesson(body);
        }

        let typed = self.shows_transcript().then_some(Panel::Transcript);
        let cluster = (!script.highlights().is_empty()).then_some(Panel::Cluster);
        let Some(panel) = self.pointed_panel().or(typed).or(cluster) else {
            return self.place_panel(Panel::Lesson, body);
        };

        let text_height = lesson::essential_height(body, self.model, self.view);
        let (upper, text) = split_rows(body, body.height.saturating_sub(text_height));
        let is_reading = matches!(script.progress, StepProgress::Reading(_))
            && !script.is_over()
            && !script.is_text_stale(self.model.shared.now);
        let min_height = if panel.is_diagram() { DIAGRAM.1 } else { TABLE_HEIGHT };
        if upper.height >= min_height {
            self.place_panel(panel, upper);
            self.place_panel(Panel::Lesson, text);
        } else if is_reading && self.view.focus != Panel::Lesson {
            self.place_panel(panel, body);
        } else {
            self.place_panel(Panel::Lesson, body);
        }
    }

    /// Whether the text is a recipe that must be shown whole. It need not be while the user has focused another panel.
    pub(super) fn shows_recipe(&self) -> bool {
        let step = self.model.shared.script.as_ref().and_then(Script::displayed_text_step);
        matches!(self.view.focus, Panel::Cluster | Panel::Lesson | Panel::Shell) && step.is_some_and(Step::is_recipe)
    }

    fn height_above_text(&self, body: Rect) -> u16 {
        if body.height < 19 {
            return (body.height * 40 / 100).max(PANEL_HEIGHT);
        }

        let script = self.model.shared.script.as_ref();
        let steps = script.map_or(&[][..], |script| &script.steps);
        let has_diagram = steps
            .iter()
            .flat_map(|step| &step.highlights)
            .filter_map(Panel::for_highlight)
            .any(Panel::is_diagram);
        let least = if has_diagram { DIAGRAM.1 } else { USUAL_HEIGHT };
        let wanted_for_text = 20 - least + body.height.saturating_sub(20) / 2;
        let most_for_text = (body.height * 30 / 100).max(15);
        let limit = wanted_for_text.min(most_for_text);
        let text = match script.and_then(|script| lesson::height::of_tallest_text(script, body.width)) {
            Some(tallest) if tallest < limit => {
                let current = lesson::essential_height(top_rows(body, tallest), self.model, self.view);
                current.clamp(tallest, limit)
            }
            _ => limit,
        };

        // At 80x24 the time bar of the past takes its line from the text.
        (body.height - text).max(least)
    }

    /// Puts the cluster and one panel side by side on a wide screen. Otherwise the cluster is above the panel; in a low
    /// area it is beside a table, or has only one line.
    pub(super) fn lay_out_cluster_and_panel(&mut self, area: Rect) {
        if self.shows_wal() && self.focused_or_pointed_panel().is_none() {
            return self.lay_out_wal_bars(area);
        }

        // Beside a table, the bars of several groups have no room for their labels.
        let leaves_labels = !self.has_groups() || fits_beside_diagram(area);
        let fits = |panel| (leaves_labels && fits_beside_cluster(panel, area)) || self.fits_below_cluster(panel, area);
        let Some(panel) = self.panel_to_show(fits) else {
            return self.place_panel(Panel::Cluster, area);
        };
        let rest = self.place_cluster_next_to(panel, area);
        self.place_lesson_panel(panel, rest);
    }

    pub(super) fn shows_wal(&self) -> bool {
        self.model.shared.script.is_some() && topology::has_wal_bars(self.model)
    }

    /// The bars need the whole width. As in a sandbox, the timeline is below them, if it fits.
    fn lay_out_wal_bars(&mut self, area: Rect) {
        let (bars, rest) = split_rows(area, wal_bars::needed_height(self.lab, area.height, area.height));
        self.place_panel(Panel::Cluster, bars);
        if rest.height >= DIAGRAM.1 {
            self.place_panel(Panel::Timeline, rest);
        }
    }

    pub(super) fn focused_or_pointed_panel(&self) -> Option<Panel> {
        let focused = self
            .unplaced_panels()
            .into_iter()
            .find(|panel| *panel == self.view.focus);
        focused.or(self.pointed_panel())
    }

    /// The lines that the cluster's drawing needs.
    fn drawing_height(&self) -> u16 {
        let nodes = self.model.nodes.len().max(self.model.shared.group_names.len()) as u16;
        (nodes * 2 + 2).clamp(7, 9)
    }

    fn fits_below_cluster(&self, panel: Panel, area: Rect) -> bool {
        area.height >= self.drawing_height() + min_height(panel)
    }

    /// Places the cluster, and returns what is left of the area for this panel.
    pub(super) fn place_cluster_next_to(&mut self, panel: Panel, area: Rect) -> Rect {
        let drawing = self.drawing_height();
        let is_tall = area.height >= drawing + DIAGRAM.1;
        let (cluster, rest) = if fits_beside_diagram(area) || (fits_beside_cluster(panel, area) && !is_tall) {
            // The cluster is as wide beside a table as beside a diagram, where that fits.
            let widest = if fits_beside_diagram(area) {
                area.width - DIAGRAM.0
            } else {
                area.width
            };
            let share = if area.width < 140 || self.has_groups() { 45 } else { 38 };
            split_columns(area, (area.width * share / 100).min(widest))
        } else if self.fits_below_cluster(panel, area) {
            let cluster_height = area.height.div_ceil(2).min(area.height - min_height(panel));
            split_rows(area, cluster_height.max(drawing))
        } else if self.status.height > 1 && self.status.bottom() == area.y {
            // The cluster's line replaces the status's second row, so that the panel has all of the area.
            self.status.height -= 1;
            let with_status_row = Rect {
                y: area.y - 1,
                height: area.height + 1,
                ..area
            };
            split_rows(with_status_row, 1)
        } else {
            split_rows(area, 1)
        };
        self.place_panel(Panel::Cluster, cluster);
        rest
    }

    /// The panel in focus; else the one that the text highlights; else the one last focused or highlighted. For a text
    /// about the cluster, such an earlier panel stays only if `leaves_drawing` says that the cluster's drawing still
    /// fits with it.
    fn panel_to_show(&self, leaves_drawing: impl Fn(Panel) -> bool) -> Option<Panel> {
        let model = self.model;
        let view = self.view;
        if let Some(panel) = self.focused_or_pointed_panel() {
            return Some(panel);
        }

        let deck = self.unplaced_panels();
        let script = model.shared.script.as_ref();
        let latest = script.and_then(|script| script.highlights_so_far().next());
        let is_about_cluster = latest.is_none_or(|all| panels_of(all, model).next().is_none());
        let focused = view.recent.iter().copied().filter(|panel| deck.contains(panel));
        let mut earlier = focused
            .chain(highlighted_so_far(model))
            .chain(self.requested_panels())
            .chain([Panel::Replication]);
        earlier.find(|panel| !is_about_cluster || leaves_drawing(*panel))
    }

    /// Places the panel, and below it a second one that the text highlights, if both fit. A highlighted panel or a
    /// diagram has tabs only while it is focused: they would cover the label "look here" or the legend.
    fn place_lesson_panel(&mut self, panel: Panel, mut area: Rect) {
        let highlights = self.model.shared.script.as_ref().map_or(&[][..], Script::highlights);
        let highlighted: Vec<Panel> = panels_of(highlights, self.model).collect();
        let height = |panel: Panel| if panel.is_diagram() { DIAGRAM.1 } else { PANEL_HEIGHT };
        let fits = |other: &Panel| {
            area.height / 2 >= height(panel).max(height(*other))
                && (panel.is_diagram() || !other.is_diagram() || area.width >= DIAGRAM.0)
        };
        let has_tabs = self.view.medium.has_keys()
            && (self.view.focus == panel || !(highlighted.contains(&panel) || panel.is_diagram()));

        if let [first, second, ..] = highlighted[..]
            && first == panel
            && fits(&second)
        {
            let (upper, lower) = split_rows(area, area.height.div_ceil(2));
            self.place_panel(second, lower);
            area = upper;
        } else {
            area = self.place_further_panels(panel, area);
        }

        let deck = if has_tabs { self.unplaced_panels() } else { Vec::new() };
        self.panes.push(Pane { panel, area, deck });
    }

    /// Where the area has room for more than this panel needs, gives its lower part to other panels. Returns the rest.
    fn place_further_panels(&mut self, panel: Panel, mut area: Rect) -> Rect {
        // These fill any area. And a task that hides the journal shouldn't show what has happened before.
        let is_long = matches!(panel, Panel::Trace | Panel::Journal);
        let hides_journal = self.model.shared.script.as_ref().is_some_and(Script::hides_faults);
        if is_long || hides_journal || area.width < DIAGRAM.0 || !self.view.has_lesson(self.model) {
            return area;
        }

        let replication_height = (self.model.nodes.len() as u16 * 2 + 3).max(DIAGRAM.1);
        let height_of = |panel: Panel| match panel {
            Panel::Replication => replication_height,
            _ => panel.wanted_height(self.model).unwrap_or(FULL_TABLE_HEIGHT),
        };
        // A timeline also has lanes for the nodes that have been removed.
        let needed = match panel {
            Panel::Timeline => height_of(panel).max(FULL_TABLE_HEIGHT),
            _ => height_of(panel).max(DIAGRAM.1),
        };

        let mut further = Vec::new();
        for other in [Panel::Replication, Panel::Timeline, Panel::Lag] {
            let height = height_of(other);
            if other != panel && area.height >= needed + height {
                area.height -= height;
                further.push((other, height));
            }
        }

        let mut y = area.bottom();
        for (other, height) in further {
            self.place_panel(other, Rect { y, height, ..area });
            y += height;
        }
        area
    }
}

fn fits_beside_diagram(area: Rect) -> bool {
    area.width >= CLUSTER_WIDTH + DIAGRAM.0
}

fn fits_beside_cluster(panel: Panel, area: Rect) -> bool {
    let is_wide = panel.is_diagram() || matches!(panel, Panel::Compared | Panel::Transcript);
    let width = if is_wide { DIAGRAM.0 } else { TABLE_WIDTH };
    area.width >= CLUSTER_WIDTH + width
}

fn min_height(panel: Panel) -> u16 {
    if panel.is_diagram() { DIAGRAM.1 } else { 8 }
}
