//! Which panel is where, by the size of the screen. Drawing and mouse clicks share it, so that they agree.

use ratatui::layout::Rect;
use replab_lab::{Lab, LabModel};

use crate::screen::summary;
use crate::suggestions;
use crate::text::large_text;
use crate::view::{Panel, View};
use crate::widgets::pane::Pane;
use crate::widgets::{skip_top_rows, split_columns, top_rows};

mod console;
pub(crate) mod lesson;
mod sandbox;
pub(crate) mod terminals;
mod transcript;
mod without_panels;

/// Below this width and height the screen says so instead of drawing.
pub(crate) const MIN_SIZE: (u16, u16) = (60, 16);

/// Columns and lines that a diagram needs, with its frame.
const DIAGRAM: (u16, u16) = (80, 10);

/// Lines of the `:` prompt below a layout that has no place for the console.
const PROMPT_HEIGHT: u16 = 5;

/// The whole screen.
pub(crate) struct ScreenLayout {
    /// What runs, the rule, the clock.
    pub header: Rect,
    /// The state line, and below it the consequence or an answer, if two rows fit.
    pub status: Rect,
    /// A sandbox's main numbers, and what it suggests trying.
    pub summary: Rect,
    pub suggestion: Rect,
    /// The sentence in large letters.
    pub large: Rect,
    pub panes: Vec<Pane>,
    /// The panels' area.
    pub body: Rect,
    pub hints: Rect,
    /// The row above the keys. It has the time bar while the past is shown, and is a part of the body otherwise.
    pub timeline: Rect,
}

impl ScreenLayout {
    /// Where the panel is drawn, if it is.
    pub(crate) fn pane(&self, panel: Panel) -> Option<&Pane> {
        self.panes.iter().find(|p| p.panel == panel)
    }
}

/// Divides the screen.
pub(crate) fn divide_screen(area: Rect, lab: &Lab, view: &View) -> ScreenLayout {
    let model = lab.group_at(view.group);
    let line = |y| top_rows(skip_top_rows(area, y), 1);
    let has_two_status_rows = area.height >= 24 && area.width >= MIN_SIZE.0;
    let status = Rect {
        height: if has_two_status_rows { 2 } else { 1 },
        ..line(1)
    };

    // The keys are below the body, and in the past the time bar too.
    let rows_above = 1 + status.height;
    let rows_below = if view.past.is_some() { 2 } else { 1 };
    let body = top_rows(
        skip_top_rows(area, rows_above),
        area.height.saturating_sub(rows_above + rows_below),
    );
    let suggestion_height = suggestions::needed_height(area.width, view);
    let (body, suggestion) = split_rows(body, body.height.saturating_sub(suggestion_height));

    let large_height = if view.large {
        large_text::needed_height(body, lab, view)
    } else {
        0
    };
    let (large, body) = split_rows(body, large_height);

    let mut allocator = PaneAllocator {
        panes: Vec::new(),
        lab,
        model,
        view,
        status,
        summary: Rect::default(),
        lesson_title_y: None,
    };
    allocator.lay_out_body(body);
    if view.prompt().is_some() && !allocator.is_placed(Panel::Console) {
        let (above, prompt) = split_rows(body, body.height.saturating_sub(PROMPT_HEIGHT));
        allocator.panes.clear();
        allocator.lay_out_body(above);
        allocator.place_panel(Panel::Console, prompt);
    }

    let timeline = line(area.height.saturating_sub(2));
    let hints = line(area.height.saturating_sub(1));
    ScreenLayout {
        header: line(0),
        status: allocator.status,
        summary: allocator.summary,
        suggestion,
        large,
        panes: allocator.panes,
        body,
        hints,
        timeline,
    }
}

/// The screen at the size that the terminal reported last.
pub(crate) fn layout_at_last_size(lab: &Lab, view: &View) -> ScreenLayout {
    divide_screen(Rect::new(0, 0, view.size.0, view.size.1), lab, view)
}

/// The first line of the next page of the lesson's text; None where it ends on this one.
pub(crate) fn next_lesson_page_start(lab: &Lab, view: &View) -> Option<usize> {
    let area = layout_at_last_size(lab, view).pane(Panel::Lesson)?.area;
    crate::panels::lesson::next_page_start(area, lab.group_at(view.group), view)
}

/// The first `height` rows, and the others.
fn split_rows(area: Rect, height: u16) -> (Rect, Rect) {
    (top_rows(area, height), skip_top_rows(area, height))
}

/// The panes assigned so far.
struct PaneAllocator<'a> {
    panes: Vec<Pane>,
    lab: &'a Lab,
    /// The group that the panels show.
    model: LabModel<'a>,
    view: &'a View,
    /// The status rows, of which the cluster's line may take one.
    status: Rect,
    summary: Rect,
    /// The line on which the lesson's panel begins, if that is known before the panels above it are placed.
    lesson_title_y: Option<u16>,
}

impl PaneAllocator<'_> {
    /// Chooses the layout for the view's state and the screen's size, and assigns the panes.
    fn lay_out_body(&mut self, body: Rect) {
        let view = self.view;
        let has_lesson = view.has_lesson(self.model);

        if view.hides_panels(self.model) {
            self.lay_out_without_panels(body);
        } else if view.large && has_lesson {
            self.lay_out_below_large_text(body);
        } else if view.zoom || (view.large && self.model.script().is_some()) {
            let is_focus_missing = view.focus == Panel::Lesson && !has_lesson;
            let panel = if is_focus_missing { Panel::Cluster } else { view.focus };
            let rest = self.place_summary(body);
            self.place_panel(panel, rest);
        } else if self.shows_console(body) {
            self.lay_out_with_console(body);
        } else if has_lesson {
            self.lay_out_lesson(body);
        } else if self.model.script().is_some() {
            // A page has the lesson's text outside the picture.
            self.lay_out_cluster_and_panel(body);
        } else {
            self.lay_out_sandbox(body);
        }
    }

    /// Gives the first rows of an area to a sandbox's numbers. Returns the others.
    fn place_summary(&mut self, area: Rect) -> Rect {
        let (summary, rest) = split_rows(area, summary::needed_height(self.model));
        self.summary = summary;
        rest
    }

    fn place_panel(&mut self, panel: Panel, area: Rect) {
        self.panes.push(Pane {
            panel,
            area,
            deck: Vec::new(),
        });
    }

    /// Panels that are there only because the user asked for them: they come first. A sandbox's picture has the readers.
    fn requested_panels(&self) -> impl Iterator<Item = Panel> {
        [Panel::Trace, Panel::Rows, Panel::Compared, Panel::Reads]
            .into_iter()
            .filter(|panel| panel.is_available(self.model))
            .filter(|panel| *panel != Panel::Reads || self.model.script().is_some())
            .filter(|panel| *panel != Panel::Trace || !self.view.is_trace_dismissed)
    }

    /// The panels that have no pane yet, the requested ones first. The cluster, the lesson's text and its transcript
    /// never share a pane.
    fn unplaced_panels(&self) -> Vec<Panel> {
        let mut deck: Vec<Panel> = self.requested_panels().collect();
        let first = self.model.script().is_none().then_some(Panel::Timeline);
        for panel in first.into_iter().chain(Panel::all_available(self.model)) {
            if !deck.contains(&panel) {
                deck.push(panel);
            }
        }
        deck.retain(|panel| {
            !matches!(panel, Panel::Cluster | Panel::Lesson | Panel::Transcript) && !self.is_placed(*panel)
        });
        deck
    }

    fn is_placed(&self, panel: Panel) -> bool {
        self.panes.iter().any(|pane| pane.panel == panel)
    }
}
