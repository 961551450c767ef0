//! Which panel is where, by the size of the screen. Drawing and mouse clicks share it, so that they agree.

use ratatui::layout::Rect;

use crate::model::Model;
use crate::model::lessons::script::{Script, Spot};
use crate::ui::lesson;
use crate::ui::place::Place;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::below;

/// Below this width and height the screen says so instead of drawing.
pub(crate) const SMALLEST: (u16, u16) = (60, 16);

/// Lines that a lesson's text takes with all that belongs to it.
const PAGE: u16 = 16;

/// Lines of a shared place that two parts can share at the same time.
const TWO_PARTS: u16 = 10;

/// Lines of charts at least; and of the panels above them, without the rows of the table of standbys.
const CHARTS: u16 = 9;
const ABOVE_CHARTS: u16 = 6;

/// From this width on the journal has a place beside the lesson.
const BESIDE: u16 = 150;

/// The whole screen.
pub(crate) struct Screen {
    /// What runs, the rule, the clock.
    pub header: Rect,
    /// Faults, running commands and the last answer: two rows where there is room.
    pub status: Rect,
    /// The sentence in large letters.
    pub large: Rect,
    /// The panels.
    pub places: Vec<Place>,
    /// The panels' area.
    pub body: Rect,
    /// The line of keys.
    pub hints: Rect,
    /// The timeline above the keys, while the past is shown.
    pub timeline: Option<Rect>,
}

impl Screen {
    /// Where the panel is drawn, if it is.
    pub fn place(&self, panel: Panel) -> Option<&Place> {
        self.places.iter().find(|p| p.panel == panel)
    }
}

/// Divides the screen.
pub(crate) fn screen(area: Rect, model: Model, view: &View) -> Screen {
    let line = |y| Rect { y: area.y + y, height: 1.min(area.height.saturating_sub(y)), ..area };
    let status = Rect { height: if area.height >= 24 { 2 } else { 1 }, ..line(1) };
    let timeline = view.past.as_ref().map(|_| line(area.height.saturating_sub(2)));
    let lines = 2 + status.height + u16::from(timeline.is_some());
    let body =
        Rect { y: area.y + (1 + status.height).min(area.height), height: area.height.saturating_sub(lines), ..area };
    let tall = if view.large { crate::ui::large_text::height(body, model, view) } else { 0 };
    let (large, body) = (Rect { height: tall, ..body }, below(body, tall));
    let lesson = view.has_lesson(model);
    let places = match (body.width, body.height) {
        _ if view.zoom && !view.large && lesson && view.focus == Panel::Lesson => projector(body, model, view),
        // The lesson's text, choices and hints belong to the large sentence.
        (_, 22..) if view.large && lesson => projector(body, model, view),
        _ if view.large && lesson => vec![Place { panel: Panel::Lesson, area: body, deck: Vec::new() }],
        _ if view.zoom || view.large => vec![Place { panel: shown(view.focus, lesson), area: body, deck: Vec::new() }],
        (110.., 30..) => wide(body, model, view),
        (78.., 20..) => medium(body, model, view),
        _ => narrow(body, model, view),
    };
    Screen { header: line(0), status, large, places, body, hints: line(area.height.saturating_sub(1)), timeline }
}

/// The first line of the next page of the lesson's text; None where it ends on this one.
pub(crate) fn next_page(model: Model, view: &View) -> Option<usize> {
    let screen = screen(Rect::new(0, 0, view.size.0, view.size.1), model, view);
    lesson::next_page(screen.place(Panel::Lesson)?.area, model, view)
}

fn shown(panel: Panel, lesson: bool) -> Panel {
    if panel == Panel::Lesson && !lesson { Panel::Cluster } else { panel }
}

fn pointed_at(model: Model) -> Vec<Panel> {
    let spots = model.shared.script.as_ref().map_or(&[][..], Script::looks_at);
    let part = |spot: &Spot| if let Spot::Part(part) = spot { Some(Panel::from(*part)) } else { None };
    spots.iter().filter_map(part).collect()
}

/// Panels that are there only because the user asked for them: they come first.
fn asked(model: Model) -> Vec<Panel> {
    let all = [(Panel::Compared, !model.shared.measured.is_empty()), (Panel::Reads, model.readers.plan.is_some())];
    all.into_iter().filter(|(_, is_there)| *is_there).map(|(panel, _)| panel).collect()
}

struct Cut {
    rest: Rect,
    places: Vec<Place>,
    asked: Vec<Panel>,
    /// What the lesson points at is shown in a shared place, unless the user has chosen another panel there.
    wanted: Vec<Panel>,
}

impl Cut {
    fn new(rest: Rect, model: Model) -> Self {
        Self { rest, places: Vec::new(), asked: asked(model), wanted: pointed_at(model) }
    }

    fn top(&mut self, height: u16) -> Rect {
        let height = height.min(self.rest.height);
        let area = Rect { height, ..self.rest };
        self.rest = below(self.rest, height);
        area
    }

    fn put(&mut self, panel: Panel, area: Rect) {
        self.places.push(Place { panel, area, deck: Vec::new() });
    }

    fn deck(&mut self, mut deck: Vec<Panel>, area: Rect, view: &View) {
        let new: Vec<Panel> = self.asked.iter().copied().filter(|panel| !deck.contains(panel)).collect();
        deck.splice(..0, new);
        // The lesson's text gives way to nothing.
        let free = !deck.contains(&view.focus) && !deck.contains(&Panel::Lesson);
        let mut all = self.wanted.iter().copied().filter(|panel| free && deck.contains(panel));
        let (wanted, second) = (all.next(), all.next());
        // Two parts that the text points at are both seen, if there is room.
        if let Some((first, second)) = wanted.zip(second).filter(|_| area.height >= TWO_PARTS) {
            let half = area.height / 2;
            self.put(first, Rect { height: half, ..area });
            self.places.push(Place { panel: second, area: below(area, half), deck });
            return;
        }
        if let Some(panel) = wanted.or_else(|| view.latest(&deck)) {
            self.places.push(Place { panel, area, deck });
        }
    }
}

fn split(area: Rect, left: u16) -> (Rect, Rect) {
    let left = left.min(area.width);
    (Rect { width: left, ..area }, Rect { x: area.x + left, width: area.width - left, ..area })
}

fn wide(body: Rect, model: Model, view: &View) -> Vec<Place> {
    let lesson = view.has_lesson(model);
    let bottom = if lesson { (body.height * 38 / 100).clamp(13, 22) } else { (body.height / 5).clamp(7, 14) };
    // A line that the lesson's text leaves empty may be a standby's.
    let rows = model.nodes.len() as u16 + crate::ui::subscriptions::lines(model) + ABOVE_CHARTS + CHARTS;
    let page = Rect { height: bottom, ..body };
    let free = if lesson { bottom.saturating_sub(lesson::height(page, model, view)) } else { 0 };
    let bottom = bottom - free.min(rows.saturating_sub(body.height - bottom));
    let mut cut = Cut::new(body, model);
    let top = cut.top(body.height - bottom);
    let foot = cut.rest;
    if lesson && body.width < BESIDE {
        cut.put(Panel::Lesson, foot);
    } else if lesson {
        let (left, right) = split(foot, body.width * 56 / 100);
        cut.put(Panel::Lesson, left);
        cut.put(Panel::Journal, right);
    } else {
        cut.put(Panel::Journal, foot);
    }
    let (left, right) = split(top, left_of(body.width, model));
    let words = if left.height < 24 { 6 } else { 8 };
    cut.rest = left;
    let cluster = cut.top(left.height - words);
    let rest = cut.rest;
    cut.put(Panel::Cluster, cluster);
    cut.put(Panel::Words, rest);
    wide_right(&mut cut, right, model, view);
    cut.places
}

/// The cluster panel is wider where it shows several groups.
fn left_of(width: u16, model: Model) -> u16 {
    if model.shared.group_names.is_empty() {
        (width * 38 / 100).clamp(46, 76)
    } else {
        (width * 47 / 100).clamp(46, 110)
    }
}

fn wide_right(cut: &mut Cut, right: Rect, model: Model, view: &View) {
    let (standbys, ways) = (model.nodes.len().saturating_sub(1) as u16, crate::ui::subscriptions::lines(model));
    // Without standbys there are only subscriptions, and no commit waits.
    let (rows, share) = if standbys == 0 && ways > 0 { (2, 70) } else { (standbys.max(1) * 2 + 4, 55) };
    let charts = (right.height * 34 / 100).clamp(CHARTS, 16);
    let above = right.height - charts;
    // A line for each standby comes before room for waiting commits.
    let least = (standbys + ways + 3).min(above.saturating_sub(4));
    let ladder = (rows + ways).min((above * share / 100).max(least));
    cut.rest = right;
    let replication = cut.top(ladder);
    let commits = cut.top(right.height - ladder - charts);
    let row = cut.rest;
    cut.put(Panel::Replication, replication);
    cut.put(Panel::Commits, commits);
    if !cut.asked.is_empty() {
        let (writes, rest) = split(row, row.width * 36 / 100);
        cut.put(Panel::Writes, writes);
        cut.deck(vec![Panel::Latency, Panel::Throughput, Panel::Slots], rest, view);
    } else if row.width >= 90 {
        let (writes, rest) = split(row, row.width * 36 / 100);
        let (latency, throughput) = split(rest, rest.width / 2);
        cut.put(Panel::Writes, writes);
        cut.put(Panel::Latency, latency);
        cut.deck(vec![Panel::Throughput, Panel::Slots], throughput, view);
    } else {
        let (writes, rest) = split(row, row.width / 2);
        cut.put(Panel::Writes, writes);
        let mut deck = vec![Panel::Latency, Panel::Throughput, Panel::Slots];
        if !cut.places.iter().any(|place| place.panel == Panel::Journal) {
            deck.push(Panel::Journal);
        }
        cut.deck(deck, rest, view);
    }
}

fn medium(body: Rect, model: Model, view: &View) -> Vec<Place> {
    use Panel as P;
    let mut cut = Cut::new(body, model);
    if view.has_lesson(model) {
        // Two lines for each node, as long as the text keeps more than half of a small screen. It needs no more than a page.
        let nodes = (model.nodes.len() as u16 * 2 + 2).clamp(6, body.height * 45 / 100);
        // A comparison that the text speaks of must be seen.
        let nodes = if cut.wanted.contains(&P::Compared) { nodes.max(body.height * 45 / 100) } else { nodes };
        let least = nodes.max(body.height.saturating_sub(PAGE));
        // Lines that the text leaves empty are the drawing's. A text that lacks some gets them: boxes may share borders.
        let page = Rect { height: body.height.saturating_sub(least), ..body };
        let free = body.height.saturating_sub(lesson::height(page, model, view));
        let shared = (model.nodes.len() as u16 * 2 + 1).clamp(5, least);
        let top = cut.top(free.max(if model.shared.group_names.is_empty() { shared } else { least }));
        let (cluster, beside) = split(top, cluster_width(body.width, model));
        let rest = cut.rest;
        cut.put(P::Cluster, cluster);
        let deck =
            vec![P::Replication, P::Commits, P::Words, P::Writes, P::Latency, P::Throughput, P::Slots, P::Journal];
        cut.deck(deck, beside, view);
        cut.put(P::Lesson, rest);
        return cut.places;
    }
    let top = cut.top(body.height * 40 / 100);
    let (cluster, replication) = split(top, cluster_width(body.width, model));
    cut.put(P::Cluster, cluster);
    cut.put(P::Replication, replication);
    let middle = cut.top(cut.rest.height.div_ceil(2));
    let (words, commits) = split(middle, body.width * 48 / 100);
    let rest = cut.rest;
    cut.put(P::Words, words);
    cut.put(P::Commits, commits);
    cut.deck(vec![P::Writes, P::Latency, P::Throughput, P::Slots, P::Journal], rest, view);
    cut.places
}

/// Boxes beside each other need more than a list; the subscriptions of several groups need the room beside it.
fn cluster_width(width: u16, model: Model) -> u16 {
    width * if model.shared.group_names.is_empty() { 45 } else { 43 } / 100
}

fn projector(body: Rect, model: Model, view: &View) -> Vec<Place> {
    let mut cut = Cut::new(body, model);
    let least = body.height.saturating_sub(PAGE).max(body.height * 45 / 100);
    let page = Rect { height: body.height - least, ..body };
    let top = cut.top(least.max(body.height.saturating_sub(lesson::height(page, model, view))));
    let rest = cut.rest;
    cut.put(Panel::Cluster, top);
    cut.put(Panel::Lesson, rest);
    cut.places
}

fn narrow(body: Rect, model: Model, view: &View) -> Vec<Place> {
    use Panel as P;
    let mut cut = Cut::new(body, model);
    let cluster = cut
        .top((model.nodes.len() as u16 + model.shared.group_names.len() as u16 + 2).clamp(3, body.height.max(6) / 2));
    let rest = cut.rest;
    cut.put(P::Cluster, cluster);
    let is_there = |panel: &P| *panel != P::Cluster && (*panel != P::Lesson || view.has_lesson(model));
    let deck = Panel::all_of(model).into_iter().filter(is_there).collect();
    cut.deck(deck, rest, view);
    cut.places
}
