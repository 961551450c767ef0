//! The screen during a lesson: the text at the bottom, and above it the cluster and the one panel that the text is
//! about.
//!
//! The text's pane depends on the screen and the lesson, not on the text, so that nothing jumps. It only grows for a
//! recipe, or for something unforeseen such as a hint or an error.

use ratatui::layout::Rect;
use replab_lab::LabModel;
use replab_lesson::script::{HighlightTarget, Script, Step, StepProgress};

use crate::panels::topology::wal_bars;
use crate::panels::{lesson, timeline};
use crate::screen::layout::console::TABLE_HEIGHT;
use crate::screen::layout::{DIAGRAM, PaneAllocator, split_columns, split_rows};
use crate::view::{Medium, Panel};
use crate::widgets::pane::Pane;
use crate::widgets::top_rows;

/// Lines above the text on a screen of 80x24, in a lesson without diagrams: enough for three standbys.
const USUAL_HEIGHT: u16 = 9;

/// Columns that the servers' rows need, and that a table beside it needs.
const CLUSTER_WIDTH: u16 = 36;
const TABLE_WIDTH: u16 = 42;

/// Lines of a panel with its frame, at least.
pub(super) const PANEL_HEIGHT: u16 = 5;
/// Lines in which a table shows all that it has.
const FULL_TABLE_HEIGHT: u16 = 14;

/// The panels that a text highlights and that exist now, without the cluster.
pub(super) fn panels_of<'a>(highlights: &'a [HighlightTarget], model: LabModel<'a>) -> impl Iterator<Item = Panel> {
    let panels = highlights.iter().filter_map(Panel::for_highlight);
    panels.filter(move |panel| *panel != Panel::Cluster && panel.is_available(model))
}

/// The panels that the lesson has highlighted so far, the latest first.
pub(crate) fn highlighted_so_far(model: LabModel<'_>) -> impl Iterator<Item = Panel> {
    model
        .script()
        .into_iter()
        .flat_map(Script::highlights_so_far)
        .flat_map(move |all| panels_of(all, model))
}

impl PaneAllocator<'_> {
    pub(super) fn lay_out_lesson(&mut self, body: Rect) {
        let mut height = self.height_above_text(body);
        // A slide can't turn pages.
        if self.view.medium == Medium::Slide {
            let text_height = lesson::essential_height(body, self.model, self.view);
            height = height.min(body.height.saturating_sub(text_height)).max(USUAL_HEIGHT);
        }
        let usual_height = height;
        if self.shows_recipe() {
            let recipe_height = lesson::needed_height(body, self.model, self.view);
            height = height.min(body.height.saturating_sub(recipe_height));
        }

        let (upper, text) = split_rows(body, if height < PANEL_HEIGHT { 0 } else { height });
        self.lesson_title_y = Some(text.y);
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
        let Some(script) = self.model.script() else {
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
        let is_reading = matches!(script.playback.progress, StepProgress::Reading(_))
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
        let step = self.model.script().and_then(Script::displayed_text_step);
        matches!(self.view.focus, Panel::Cluster | Panel::Lesson | Panel::Console) && step.is_some_and(Step::is_recipe)
    }

    fn height_above_text(&self, body: Rect) -> u16 {
        if body.height < 19 {
            return (body.height * 40 / 100).max(PANEL_HEIGHT);
        }

        let script = self.model.script();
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

    /// Puts the servers' rows above one panel. If no panel is asked for, the rows get the room that they can use.
    pub(super) fn lay_out_cluster_and_panel(&mut self, area: Rect) {
        if let Some(panel) = self.panel_to_show(area) {
            let rest = self.place_cluster_next_to(panel, area);
            return self.place_lesson_panel(panel, rest);
        }

        let (rows, rest) = split_rows(area, wal_bars::needed_height(self.lab, area.height, area.height));
        let earlier = self.earlier_panels().into_iter();
        let mut candidates = earlier.chain([self.default_panel()]);
        match candidates.find(|panel| rest.height >= self.min_height(*panel)) {
            Some(panel) => {
                self.place_panel(Panel::Cluster, rows);
                self.place_lesson_panel(panel, rest);
            }
            None => self.place_panel(Panel::Cluster, area),
        }
    }

    pub(super) fn is_about_bars(&self) -> bool {
        self.model.script().is_some_and(Script::is_about_bars)
    }

    pub(super) fn focused_or_pointed_panel(&self) -> Option<Panel> {
        let focused = self
            .unplaced_panels()
            .into_iter()
            .find(|panel| *panel == self.view.focus);
        focused.or(self.pointed_panel())
    }

    /// The panel in focus; else the one that the text highlights; else the one last focused or highlighted. Since a text
    /// that highlights servers, such an earlier panel only stays if it fits below their rows.
    fn panel_to_show(&self, area: Rect) -> Option<Panel> {
        if let Some(panel) = self.focused_or_pointed_panel() {
            return Some(panel);
        }
        if self.is_about_bars() {
            return None;
        }

        let script = self.model.script();
        let latest = script.and_then(|script| script.highlights_so_far().next());
        let fits = |panel: &Panel| self.fits_below_rows(*panel, self.with_title_line(area));
        let mut earlier = self.earlier_panels().into_iter();
        match latest {
            None => earlier.next().or(Some(self.default_panel()).filter(fits)),
            Some(all) if panels_of(all, self.model).next().is_some() => earlier.next(),
            Some(_) => earlier.find(fits),
        }
    }

    /// The panels that were focused, highlighted or requested, the latest first.
    fn earlier_panels(&self) -> Vec<Panel> {
        let deck = self.unplaced_panels();
        let focused = self.view.recent.iter().copied().filter(|panel| deck.contains(panel));
        focused
            .chain(highlighted_so_far(self.model))
            .chain(self.requested_panels())
            .collect()
    }

    /// The timeline would show the faults that a task hides.
    fn default_panel(&self) -> Panel {
        if self.model.shared.disclosure().hides_faults {
            Panel::Replication
        } else {
            Panel::Timeline
        }
    }

    /// The lines that a panel needs below the rows, with its frame.
    fn min_height(&self, panel: Panel) -> u16 {
        let script = self.model.script();
        let has_highlighted = script.is_some_and(|script| script.highlights_so_far().next().is_some());
        let is_highlighted = highlighted_so_far(self.model).any(|other| other == panel);
        match panel {
            Panel::Timeline if is_highlighted => timeline::height_of_lanes(self.model).max(DIAGRAM.1),
            Panel::Timeline if has_highlighted => timeline::needed_height(self.model),
            // At the start of a lesson, it has nothing to measure yet.
            Panel::Timeline => timeline::height_of_lanes(self.model),
            Panel::Transcript => TABLE_HEIGHT,
            _ if panel.is_diagram() || panel == Panel::Compared => DIAGRAM.1,
            _ => TABLE_HEIGHT + 1,
        }
    }

    fn fits_below_rows(&self, panel: Panel, area: Rect) -> bool {
        area.height >= wal_bars::least_height(self.lab) + self.min_height(panel)
    }

    /// The area with the line below it, if the lesson's title is there. That can lie on a panel's lower border.
    fn with_title_line(&self, area: Rect) -> Rect {
        Rect {
            height: area.height + u16::from(self.lesson_title_y == Some(area.bottom())),
            ..area
        }
    }

    fn with_title_line_if_low(&self, panel: Panel, area: Rect) -> Rect {
        if area.height < self.min_height(panel) && panel != Panel::Transcript {
            self.with_title_line(area)
        } else {
            area
        }
    }

    /// The area with the status's second row, if that is right above it.
    pub(super) fn with_status_row(&self, area: Rect) -> Rect {
        let extra = u16::from(self.status.height > 1 && self.status.bottom() == area.y);
        Rect {
            y: area.y - extra,
            height: area.height + extra,
            ..area
        }
    }

    /// Places the cluster, and returns the area for this panel. To keep the rows above the panel, it may use the lines of
    /// the lesson's title and of the status's second row. If even that isn't enough, the rows are beside the panel, or
    /// the servers share one line.
    pub(super) fn place_cluster_next_to(&mut self, panel: Panel, area: Rect) -> Rect {
        let with_title = if panel == Panel::Transcript {
            area
        } else {
            self.with_title_line(area)
        };
        let mut areas = [area, with_title, self.with_status_row(with_title)].into_iter();

        let (cluster, rest) = if let Some(area) = areas.find(|area| self.fits_below_rows(panel, *area)) {
            let spare = area.height.saturating_sub(self.usual_height(panel));
            let height = wal_bars::needed_height(self.lab, spare, spare);
            split_rows(area, height.max(wal_bars::least_height(self.lab)))
        } else if area.width >= CLUSTER_WIDTH + min_width(panel) {
            let width = (area.width * 45 / 100).min(area.width - min_width(panel));
            let (rows, rest) = split_columns(area, width);
            (rows, self.with_title_line_if_low(panel, rest))
        } else {
            let (line, rest) = split_rows(self.with_status_row(area), 1);
            (line, self.with_title_line_if_low(panel, rest))
        };

        self.status.height = self.status.height.min(cluster.y - self.status.y);
        self.place_panel(Panel::Cluster, cluster);
        rest
    }

    /// The lines that a panel gets before the rows grow.
    fn usual_height(&self, panel: Panel) -> u16 {
        let wanted = panel.wanted_height(self.model).unwrap_or(0);
        self.min_height(panel).max(wanted).max(DIAGRAM.1 + 1)
    }

    /// Places the panel, and below it a second one that the text highlights, if both fit. A highlighted panel or a
    /// diagram has tabs only while it is focused: they would cover the label "look here" or the legend.
    fn place_lesson_panel(&mut self, panel: Panel, mut area: Rect) {
        let highlights = self.model.script().map_or(&[][..], Script::highlights);
        let highlighted: Vec<Panel> = panels_of(highlights, self.model).collect();
        let height = |panel: Panel| if panel.is_diagram() { DIAGRAM.1 } else { PANEL_HEIGHT };
        let fits = |other: &Panel| {
            area.height / 2 >= height(panel).max(height(*other))
                && (panel.is_diagram() || !other.is_diagram() || area.width >= DIAGRAM.0)
        };
        let has_own_border = self.lesson_title_y.is_none_or(|y| area.bottom() <= y);
        let has_tabs = self.view.medium.has_keys()
            && has_own_border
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
        let hides_journal = self.model.shared.disclosure().hides_faults;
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
        for other in [Panel::Timeline, Panel::Replication, Panel::Lag] {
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

fn min_width(panel: Panel) -> u16 {
    let is_wide = panel.is_diagram() || matches!(panel, Panel::Compared | Panel::Transcript);
    if is_wide { DIAGRAM.0 } else { TABLE_WIDTH }
}
