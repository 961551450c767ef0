//! Which panel is where, by the size of the screen. Drawing and mouse clicks share it, so that they agree.

use ratatui::layout::Rect;

use crate::model::Model;
use crate::model::lessons::script::{Script, Step};
use crate::ui::pane::Pane;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{skip_top_rows, top_rows};
use crate::ui::{large_text, lesson, subscriptions};

/// Below this width and height the screen says so instead of drawing.
pub(super) const MIN_SIZE: (u16, u16) = (60, 16);

/// Lines that a lesson's text takes with all that belongs to it.
const PAGE: u16 = 16;

/// Lines of a shared pane that two parts can share at the same time.
const TWO_PARTS: u16 = 10;

/// Lines of charts at least; and of the panels above them, without the rows of the table of standbys.
const CHARTS: u16 = 9;
const ABOVE_CHARTS: u16 = 6;

/// From this width on the journal has a pane next to the lesson.
const SIDE_BY_SIDE_WIDTH: u16 = 150;

/// Lines of the shell pane with its title, at least: while it has the keys, and while it hasn't.
const SHELL_FOCUSED: u16 = 7;
const SHELL_UNFOCUSED: u16 = 3;

/// Columns that the commands of a lesson are written for.
const COMMAND_WIDTH: u16 = 80;

/// The whole screen.
pub(super) struct ScreenLayout {
    /// What runs, the rule, the clock.
    pub header: Rect,
    /// Faults, running commands and the last answer: two rows if they fit.
    pub status: Rect,
    /// The sentence in large letters.
    pub large: Rect,
    pub panes: Vec<Pane>,
    /// The panels' area.
    pub body: Rect,
    pub hints: Rect,
    /// The row above the keys. It has the timeline while the past is shown, and is a part of the body otherwise.
    pub timeline: Rect,
}

impl ScreenLayout {
    /// Where the panel is drawn, if it is.
    pub fn pane(&self, panel: Panel) -> Option<&Pane> {
        self.panes.iter().find(|p| p.panel == panel)
    }
}

/// Divides the screen.
pub(super) fn divide_screen(area: Rect, model: Model, view: &View) -> ScreenLayout {
    let line = |y| top_rows(skip_top_rows(area, y), 1);
    let status = Rect { height: if area.height >= 24 { 2 } else { 1 }, ..line(1) };
    let lines = 2 + status.height + u16::from(view.past.is_some());
    let body = top_rows(skip_top_rows(area, 1 + status.height), area.height.saturating_sub(lines));
    let (large, body) = split_rows(body, if view.large { large_text::needed_height(body, model, view) } else { 0 });
    let lesson = view.has_lesson(model);
    let mut all = PaneAllocator { panes: Vec::new(), model, view, pointed_at: highlighted_panels(model) };
    match (body.width, body.height) {
        _ if view.zoom && !view.large && lesson && view.focus == Panel::Lesson => all.lay_out_for_projector(body),
        // The lesson's text, choices and hints belong to the large sentence.
        (_, 22..) if view.large && lesson => all.lay_out_for_projector(body),
        _ if view.large && lesson => all.place_panel(Panel::Lesson, body),
        _ if (view.zoom || view.large) && !lesson && view.focus == Panel::Lesson => {
            all.place_panel(Panel::Cluster, body);
        }
        _ if view.zoom || view.large => all.place_panel(view.focus, body),
        _ if lesson && matches!(view.focus, Panel::Cluster | Panel::Lesson) && shows_recipe(model) => {
            all.lay_out_recipe(body);
        }
        _ if view.shown_shell().is_some() => all.lay_out_with_shell(body),
        (110.., 30..) => all.lay_out_wide(body),
        (78.., 20..) if lesson => all.lay_out_medium_with_lesson(body),
        (78.., 20..) => all.lay_out_medium(body),
        _ => all.lay_out_narrow(body),
    }
    let (timeline, hints) = (line(area.height.saturating_sub(2)), line(area.height.saturating_sub(1)));
    ScreenLayout { header: line(0), status, large, panes: all.panes, body, hints, timeline }
}

/// The screen at the size that the terminal reported last.
pub(super) fn layout_at_last_size(model: Model, view: &View) -> ScreenLayout {
    divide_screen(Rect::new(0, 0, view.size.0, view.size.1), model, view)
}

/// The first line of the next page of the lesson's text; None where it ends on this one.
pub(super) fn next_lesson_page_start(model: Model, view: &View) -> Option<usize> {
    lesson::next_page_start(layout_at_last_size(model, view).pane(Panel::Lesson)?.area, model, view)
}

fn shows_recipe(model: Model) -> bool {
    model.shared.script.as_ref().and_then(Script::displayed_text_step).is_some_and(Step::is_recipe)
}

fn highlighted_panels(model: Model) -> Vec<Panel> {
    model.shared.script.iter().flat_map(Script::highlights).filter_map(Panel::for_highlight).collect()
}

/// The first `height` rows, and the others.
fn split_rows(area: Rect, height: u16) -> (Rect, Rect) {
    (top_rows(area, height), skip_top_rows(area, height))
}

/// The first `width` columns, and the others.
fn split_columns(area: Rect, width: u16) -> (Rect, Rect) {
    let width = width.min(area.width);
    (Rect { width, ..area }, Rect { x: area.x + width, width: area.width - width, ..area })
}

/// The panes assigned so far.
struct PaneAllocator<'a> {
    panes: Vec<Pane>,
    model: Model<'a>,
    view: &'a View,
    /// What the lesson points at is shown in a shared pane, unless the user has chosen another panel there.
    pointed_at: Vec<Panel>,
}

impl PaneAllocator<'_> {
    fn place_panel(&mut self, panel: Panel, area: Rect) {
        self.panes.push(Pane { panel, area, deck: Vec::new() });
    }

    /// Panels that are there only because the user asked for them: they come first.
    fn requested_panels(&self) -> impl Iterator<Item = Panel> {
        [Panel::Compared, Panel::Reads].into_iter().filter(|panel| panel.is_available(self.model))
    }

    /// Gives several panels one pane.
    fn place_tabbed_panels(&mut self, panels: &[Panel], area: Rect) {
        let mut deck: Vec<Panel> = self.requested_panels().filter(|panel| !panels.contains(panel)).collect();
        deck.extend(panels);
        // The lesson's text is never displaced.
        let free = !deck.contains(&self.view.focus) && !deck.contains(&Panel::Lesson);
        let mut all = self.pointed_at.iter().copied().filter(|panel| free && deck.contains(panel));
        let (first, second) = (all.next(), all.next());
        // Two parts that the text points at are both seen, if they fit.
        if let Some((first, second)) = first.zip(second).filter(|_| area.height >= TWO_PARTS) {
            let (upper, lower) = split_rows(area, area.height / 2);
            self.place_panel(first, upper);
            self.panes.push(Pane { panel: second, area: lower, deck });
        } else if let Some(panel) = first.or_else(|| self.view.last_focused_panel(&deck)) {
            self.panes.push(Pane { panel, area, deck });
        }
    }

    fn has_groups(&self) -> bool {
        !self.model.shared.group_names.is_empty()
    }

    /// Lines of the body that the lesson leaves free, where it could have all but `least`.
    fn height_above_lesson(&self, body: Rect, min_height: u16) -> u16 {
        let page = top_rows(body, body.height.saturating_sub(min_height));
        body.height.saturating_sub(lesson::needed_height(page, self.model, self.view))
    }

    fn lay_out_wide(&mut self, body: Rect) {
        let (model, lesson) = (self.model, self.view.has_lesson(self.model));
        let bottom = if lesson { (body.height * 38 / 100).clamp(13, 22) } else { (body.height / 5).clamp(7, 14) };
        // A line that the lesson's text leaves empty may be a standby's.
        let wanted = model.nodes.len() as u16 + subscriptions::table_height(model) + ABOVE_CHARTS + CHARTS;
        let least = body.height - bottom;
        let free = if lesson { self.height_above_lesson(body, least) } else { 0 };
        let (upper, foot) = split_rows(body, wanted.min(free).max(least));
        if lesson && body.width >= SIDE_BY_SIDE_WIDTH {
            let (left, right) = split_columns(foot, body.width * 56 / 100);
            self.place_panel(Panel::Lesson, left);
            self.place_panel(Panel::Journal, right);
        } else {
            self.place_panel(if lesson { Panel::Lesson } else { Panel::Journal }, foot);
        }
        // The cluster panel is wider where it shows several groups.
        let (share, widest) = if self.has_groups() { (47, 110) } else { (38, 76) };
        let (left, right) = split_columns(upper, (body.width * share / 100).clamp(46, widest));
        let (cluster, words) = split_rows(left, left.height - if left.height < 24 { 6 } else { 8 });
        self.place_panel(Panel::Cluster, cluster);
        self.place_panel(Panel::Words, words);
        self.lay_out_wide_right_side(right);
    }

    fn lay_out_wide_right_side(&mut self, right: Rect) {
        let (standbys, table) =
            (self.model.nodes.len().saturating_sub(1) as u16, subscriptions::table_height(self.model));
        // Without standbys there are only subscriptions, and no commit waits.
        let (lines, share) = if standbys == 0 && table > 0 { (2, 70) } else { (standbys.max(1) * 2 + 4, 55) };
        let (above, charts) = split_rows(right, right.height - (right.height * 34 / 100).clamp(CHARTS, 16));
        // A line for each standby comes before space for waiting commits.
        let least = (standbys + table + 3).min(above.height.saturating_sub(4));
        let (replication, commits) = split_rows(above, (lines + table).min((above.height * share / 100).max(least)));
        self.place_panel(Panel::Replication, replication);
        self.place_panel(Panel::Commits, commits);
        let is_asked = self.requested_panels().next().is_some();
        let is_narrow = !is_asked && charts.width < 90;
        let (writes, rest) = split_columns(charts, charts.width * if is_narrow { 50 } else { 36 } / 100);
        self.place_panel(Panel::Writes, writes);
        if is_narrow && self.panes.iter().all(|pane| pane.panel != Panel::Journal) {
            self.place_tabbed_panels(&[Panel::Latency, Panel::Throughput, Panel::Slots, Panel::Journal], rest);
        } else if is_narrow || is_asked {
            self.place_tabbed_panels(&[Panel::Latency, Panel::Throughput, Panel::Slots], rest);
        } else {
            let (latency, rest) = split_columns(rest, rest.width / 2);
            self.place_panel(Panel::Latency, latency);
            self.place_tabbed_panels(&[Panel::Throughput, Panel::Slots], rest);
        }
    }

    fn lay_out_medium(&mut self, body: Rect) {
        // Boxes and lag bars take two lines for each standby. They get one more line where that is enough, unless a verdict needs it.
        let (usual, wanted) = (body.height * 40 / 100, self.model.nodes.len() as u16 * 2 + 1);
        let grows = wanted == usual + 1 && self.model.verification.is_none() && !self.has_groups();
        let (upper, rest) = split_rows(body, usual + u16::from(grows));
        let replication = self.place_cluster_at_left(upper);
        self.place_panel(Panel::Replication, replication);
        let (middle, rest) = split_rows(rest, rest.height.div_ceil(2));
        let (words, commits) = split_columns(middle, body.width * 48 / 100);
        self.place_panel(Panel::Words, words);
        self.place_panel(Panel::Commits, commits);
        self.place_tabbed_panels(
            &[Panel::Writes, Panel::Latency, Panel::Throughput, Panel::Slots, Panel::Journal],
            rest,
        );
    }

    fn lay_out_medium_with_lesson(&mut self, body: Rect) {
        use Panel as P;
        let (nodes, most) = (self.model.nodes.len() as u16, body.height * 45 / 100);
        // Two lines for each node, as long as the text keeps more than half of a small screen. It needs no more than a page.
        // A comparison that the text speaks of must be seen.
        let lines = if self.pointed_at.contains(&P::Compared) { most } else { (nodes * 2 + 2).clamp(6, most) };
        let least = lines.max(body.height.saturating_sub(PAGE));
        // Lines that the text leaves empty are the drawing's. A text that lacks some gets them: boxes may share borders.
        let tight = if self.has_groups() { least } else { (nodes * 2 + 1).clamp(5, least) };
        // The instructions for the learner's turn come before boxes: a list of the nodes will do.
        let is_turn = self.model.shared.script.as_ref().and_then(Script::expected_command).is_some();
        let tight = if is_turn && !self.has_groups() { (nodes + 2).clamp(5, tight) } else { tight };
        let (upper, rest) = split_rows(body, self.height_above_lesson(body, least).max(tight));
        let right = self.place_cluster_at_left(upper);
        let deck = [P::Replication, P::Commits, P::Words, P::Writes, P::Latency, P::Throughput, P::Slots, P::Journal];
        self.place_tabbed_panels(&deck, right);
        self.place_panel(P::Lesson, rest);
    }

    /// Returns the area next to the cluster. Side-by-side boxes need more width than a list; the subscriptions of several groups need that area.
    fn place_cluster_at_left(&mut self, area: Rect) -> Rect {
        let (cluster, right) = split_columns(area, area.width * if self.has_groups() { 43 } else { 45 } / 100);
        self.place_panel(Panel::Cluster, cluster);
        right
    }

    /// The cluster, the lesson and the shell. The focused shell's size doesn't depend on the text, so that its programs rarely redraw.
    fn lay_out_with_shell(&mut self, body: Rect) {
        use Panel as P;
        let lesson = self.view.has_lesson(self.model);
        let nodes = self.model.nodes.len().max(self.model.shared.group_names.len()) as u16;
        let is_stacked = lesson && body.width < 2 * COMMAND_WIDTH;
        let is_tight = is_stacked && body.height < 28;
        let lines = match (is_tight, is_stacked) {
            (true, _) => (nodes + 2).min(body.height / 3),
            (false, true) => (nodes * 2 + 2).clamp(6, body.height / 3),
            (false, false) => body.height * 40 / 100,
        };
        let (upper, rest) = split_rows(body, lines);
        if is_tight || body.width < 78 {
            self.place_panel(P::Cluster, upper);
        } else {
            let right = self.place_cluster_at_left(upper);
            self.place_tabbed_panels(&[P::Replication, P::Commits, P::Words, P::Writes, P::Slots, P::Journal], right);
        }
        if !is_stacked {
            let (text, shell) = split_columns(rest, if lesson { COMMAND_WIDTH.max(body.width * 40 / 100) } else { 0 });
            if lesson {
                self.place_panel(P::Lesson, text);
            }
            return self.place_panel(P::Shell, shell);
        }
        // The shell's title lies on the lesson's lower border; on a small screen the lesson's upper border is the cluster's lower one.
        let rest = skip_top_rows(body, lines.saturating_sub(u16::from(is_tight)));
        let shell = if is_tight { rest.height * 42 / 100 } else { rest.height / 2 };
        let mut text = rest.height.saturating_sub(shell.max(SHELL_FOCUSED.min(rest.height / 2)));
        if self.view.focus != P::Shell {
            let page = top_rows(rest, (rest.height + 1).saturating_sub(SHELL_UNFOCUSED));
            text = text.max(lesson::needed_height(page, self.model, self.view).min(page.height).saturating_sub(1));
        }
        self.place_panel(P::Lesson, top_rows(rest, text + 1));
        self.place_panel(P::Shell, skip_top_rows(rest, text));
    }

    /// A recipe is seen whole. The cluster gets the lines that it leaves, if they are enough.
    fn lay_out_recipe(&mut self, body: Rect) {
        let free = self.height_above_lesson(body, 0);
        if free < (self.model.nodes.len() as u16 * 2 + 1).max(6) {
            return self.place_panel(Panel::Lesson, body);
        }
        let (upper, rest) = split_rows(body, free);
        let right = self.place_cluster_at_left(upper);
        self.place_tabbed_panels(&[Panel::Replication, Panel::Writes, Panel::Slots, Panel::Journal], right);
        self.place_panel(Panel::Lesson, rest);
    }

    fn lay_out_for_projector(&mut self, body: Rect) {
        let least = body.height.saturating_sub(PAGE).max(body.height * 45 / 100);
        let (cluster, lesson) = split_rows(body, least.max(self.height_above_lesson(body, least)));
        self.place_panel(Panel::Cluster, cluster);
        self.place_panel(Panel::Lesson, lesson);
    }

    fn lay_out_narrow(&mut self, body: Rect) {
        let lines = (self.model.nodes.len() + self.model.shared.group_names.len()) as u16 + 2;
        let (cluster, rest) = split_rows(body, lines.clamp(3, body.height.max(6) / 2));
        self.place_panel(Panel::Cluster, cluster);
        let mut deck = Panel::all_available(self.model);
        deck.retain(|panel| *panel != Panel::Cluster && (*panel != Panel::Lesson || self.view.has_lesson(self.model)));
        self.place_tabbed_panels(&deck, rest);
    }
}
