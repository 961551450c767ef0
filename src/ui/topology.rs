//! The cluster panel: nodes, their upstreams, and the links between them. A drawing where there is room, else a tree of lines.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;

use crate::model::failover::handover::Timeline;
use crate::model::network::links::{End, Harm};
use crate::model::nodes::sample::{Role, Sample};
use crate::model::replication::status::{Link, Rung};
use crate::model::{Lab, Model, Node, NodeName};
use crate::ui::figures;
use crate::ui::node_badge::{self, Face};
use crate::ui::place::Place;
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{self, spinner};

mod graph;
mod list;
mod mesh;
mod ring;
mod side;

pub(super) fn render(buf: &mut Buffer, place: &Place, lab: &Lab, view: &View) {
    let focused = view.focus == Panel::Cluster;
    let inner = widgets::panel(buf, place.area, Line::from("Cluster"), focused, &view.theme);
    let count = figures::plural(lab.iter().map(|model| model.nodes.len()).sum(), "node");
    if lab.count() > 1 {
        let text = format!("{}, {count}", figures::plural(lab.count(), "group"));
        widgets::corner(buf, place.area, Line::styled(text, view.theme.dim));
        if !mesh::render(buf, inner, lab, view) {
            widgets::corner_below(buf, place.area, Line::styled("no room to draw them", view.theme.dim));
        }
        return;
    }
    let model = lab.nth(0);
    let room = widgets::corner_room(place.area).saturating_sub(super::prose::width(&count));
    let header = lineage(model, room);
    widgets::corner(buf, place.area, Line::styled(format!("{header}{count}"), view.theme.dim));
    let tree = Tree::of(model);
    match Drawing::of(&tree, inner) {
        Drawing::Upright(boxes) => graph::render(buf, inner, &tree, &boxes, model, view, &header),
        Drawing::Side(boxes) => {
            // Its boxes have no line for where a timeline forked off, but the lower frame is free.
            let below = if header.is_empty() { lineage(model, usize::from(inner.width) - 3) } else { String::new() };
            if let Some(text) = below.strip_suffix(" · ") {
                widgets::corner_below(buf, place.area, Line::styled(text.to_owned(), view.theme.dim));
            }
            side::render(buf, inner, &tree, &boxes, model, view, &(header + &below));
        }
        Drawing::List => list::render(buf, inner, &tree, model, view, &header),
    }
}

/// How the nodes of one group are drawn; boxes by their index in the tree.
enum Drawing {
    Upright(Vec<(usize, Rect)>),
    Side(Vec<(usize, Rect)>),
    List,
}

impl Drawing {
    fn of(tree: &Tree, inner: Rect) -> Self {
        let side = || side::place(tree, inner).map(Self::Side);
        let upright = || graph::place(tree, inner).map(Self::Upright);
        // A narrow panel keeps its kind of drawing when a lesson's text gives it more lines or fewer.
        let drawn = if inner.width < graph::PAIR { side().or_else(upright) } else { upright().or_else(side) };
        drawn.unwrap_or(Self::List)
    }
}

/// The last timelines that fit, with where each forked off: "tl 1→2 at 0/3000060 · "; where two histories parted: "1→2 at ..., 1→2 at ...".
fn lineage(model: Model, room: usize) -> String {
    let forks: Vec<&Timeline> = model.timelines.iter().filter(|t| t.parent.is_some()).collect();
    let texts = (0..forks.len()).map(|first| format!("tl {} · ", branches(model, &forks[first..])));
    texts.into_iter().find(|text| super::prose::width(text) <= room).unwrap_or_default()
}

fn branches(model: Model, forks: &[&Timeline]) -> String {
    let mut text = String::new();
    let mut last: Option<&Timeline> = None;
    for fork in forks {
        let off = fork.off.and_then(|at| model.timelines.get(at));
        let goes_on = last.is_some_and(|last| off.map_or(fork.parent == Some(last.id), |off| std::ptr::eq(off, last)));
        if !goes_on {
            let comma = if last.is_some() { ", " } else { "" };
            let parent =
                off.map_or_else(|| fork.parent.unwrap_or_default().to_string(), |off| timeline_name(model, off));
            text += &format!("{comma}{parent}");
        }
        let at = fork.fork.map_or("?".to_owned(), |lsn| lsn.to_string());
        text += &format!("→{} at {at}", timeline_name(model, fork));
        last = Some(fork);
    }
    text
}

/// A timeline by its number; with the node that began it, where another timeline has that number too.
fn timeline_name(model: Model, timeline: &Timeline) -> String {
    let alone = model.timelines.iter().filter(|t| t.id == timeline.id).count() == 1;
    if alone { timeline.id.to_string() } else { format!("{} of {}", timeline.id, timeline.node) }
}

/// Where the timeline that this primary began forked off, unless the panel's header shows it.
fn fork_of(model: Model, node: &Node, header: &str) -> Option<String> {
    let timeline = node.sample.as_ref().filter(|s| s.role == Role::Primary)?.timeline;
    let began = model.timelines.iter().rev().find(|t| t.id == timeline && t.node == node.name)?;
    let fork = format!("fork {}", began.fork?);
    (!header.contains(&format!("→{} at ", timeline_name(model, began)))).then_some(fork)
}

/// The node drawn at this point of the panel, and the number of its group.
pub(crate) fn node_at(area: Rect, lab: &Lab, view: &View, x: u16, y: u16) -> Option<(usize, NodeName)> {
    places(area, lab, view)
        .into_iter()
        .rfind(|(_, _, r)| r.contains((x, y).into()))
        .map(|(group, name, _)| (group, name))
}

pub(super) fn area_of(area: Rect, lab: &Lab, view: &View, name: &NodeName) -> Option<Rect> {
    places(area, lab, view).into_iter().find(|(_, found, _)| found == name).map(|(_, _, at)| at)
}

/// Every node that is drawn, with the number of its group.
fn places(area: Rect, lab: &Lab, view: &View) -> Vec<(usize, NodeName, Rect)> {
    let inner = Rect {
        x: area.x + 1,
        y: area.y + 1,
        width: area.width.saturating_sub(2),
        height: area.height.saturating_sub(2),
    };
    let named = |model: Model, tree: &Tree, found: Vec<(usize, Rect)>| {
        let name = |at: usize| model.nodes[tree.branches[at].node].name.clone();
        found.into_iter().map(|(at, rect)| (model.number, name(at), rect)).collect::<Vec<_>>()
    };
    if lab.count() > 1 {
        let (parts, _) = mesh::parts(inner, lab, view);
        let places = |part: &mesh::Part| {
            let model = lab.nth(part.number);
            let tree = Tree::of(model);
            named(model, &tree, part.places(&tree, model, view))
        };
        return parts.iter().flat_map(places).collect();
    }
    let model = lab.nth(0);
    let tree = Tree::of(model);
    let found = match Drawing::of(&tree, inner) {
        Drawing::Upright(boxes) | Drawing::Side(boxes) => boxes,
        Drawing::List => list::place(&tree, inner, model, view),
    };
    named(model, &tree, found)
}

/// The nodes in the panel's order, each with the number of its group: for moving from one to the next.
pub(crate) fn order(lab: &Lab) -> Vec<(usize, NodeName)> {
    let names = |model: Model| {
        let tree = Tree::of(model);
        tree.branches.iter().map(|b| (model.number, model.nodes[b.node].name.clone())).collect::<Vec<_>>()
    };
    lab.iter().flat_map(names).collect()
}

struct Branch {
    /// Index in `Group::nodes`.
    node: usize,
    /// Index in `Tree::branches`.
    parent: Option<usize>,
    depth: usize,
    /// Whether it is its parent's last child.
    last: bool,
}

/// The nodes as a forest, parents before children.
struct Tree {
    branches: Vec<Branch>,
}

impl Tree {
    fn of(model: Model) -> Self {
        let mut tree = Self { branches: Vec::with_capacity(model.nodes.len()) };
        let mut taken = vec![false; model.nodes.len()];
        let first = model.nodes.iter().position(|n| Some(&n.name) == model.primary.as_ref());
        let roots = first.into_iter().chain((0..model.nodes.len()).filter(|i| parent(model, *i).is_none()));
        for root in roots {
            tree.grow(model, root, None, &mut taken);
        }
        for left in 0..model.nodes.len() {
            tree.grow(model, left, None, &mut taken); // circles, which shouldn't be
        }
        tree
    }

    fn grow(&mut self, model: Model, node: usize, on: Option<usize>, taken: &mut [bool]) {
        if std::mem::replace(&mut taken[node], true) {
            return;
        }
        let depth = on.map_or(0, |p| self.branches[p].depth + 1);
        let me = self.branches.len();
        self.branches.push(Branch { node, parent: on, depth, last: false });
        let primary = |i: usize| Some(&model.nodes[i].name) == model.primary.as_ref();
        for child in (0..model.nodes.len()).filter(|i| parent(model, *i) == Some(node) && !primary(*i)) {
            self.grow(model, child, Some(me), taken);
        }
        if let Some(last) = self.branches.iter_mut().skip(me).rfind(|b| b.parent == Some(me)) {
            last.last = true;
        }
    }

    /// Nodes without standbys: a drawing has a column for each.
    fn leaves(&self) -> u16 {
        (0..self.branches.len()).filter(|i| self.children(*i).next().is_none()).count() as u16
    }

    fn roots(&self) -> usize {
        self.branches.iter().filter(|branch| branch.parent.is_none()).count()
    }

    fn children(&self, of: usize) -> impl Iterator<Item = usize> + '_ {
        (0..self.branches.len()).filter(move |i| self.branches[*i].parent == Some(of))
    }
}

fn parent(model: Model, node: usize) -> Option<usize> {
    let node = &model.nodes[node];
    let upstream = node.upstream.as_ref().filter(|_| node.role() != Some(Role::Primary))?;
    model.nodes.iter().position(|n| n.name == *upstream)
}

/// The state of a replication link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    /// Connected; whether more than the heartbeat is written.
    Live(bool),
    /// Connected as far as is known, but silent.
    Silent,
    /// Cut by a command.
    Cut,
    Gone,
}

impl Flow {
    fn word(self) -> &'static str {
        match self {
            Self::Live(_) | Self::Cut => "",
            Self::Silent => "silent",
            Self::Gone => "no link",
        }
    }

    fn style(self, theme: &Theme) -> Style {
        match self {
            Self::Live(_) => theme.good,
            Self::Silent => theme.warn,
            Self::Cut => theme.bad,
            Self::Gone => theme.dim,
        }
    }
}

fn flow(model: Model, node: &Node, rung: &Rung) -> Flow {
    match (&rung.link, &node.upstream) {
        (_, Some(up)) if model.is_cut(up, &node.name) => Flow::Cut,
        (Link::Connected(_), _) => Flow::Live(!rung.idle && model.writer.pulse.commits > 0),
        (Link::LastKnown { .. }, _) => Flow::Silent,
        _ => Flow::Gone,
    }
}

/// What is wrong with a link; else the distance, else its state.
fn said(model: Model, node: &Node, flow: Flow, room: usize) -> String {
    let Some(up) = &node.upstream else { return flow.word().to_owned() };
    let (up, own) = (End::Node(up.clone()), End::Node(node.name.clone()));
    let fault = wrong(model, &up, &own, room);
    let far =
        || model.shared.places.away(&up, &own).filter(|_| matches!(flow, Flow::Live(_))).map(|away| away.to_string());
    if fault.is_empty() { far().unwrap_or_else(|| flow.word().to_owned()) } else { fault }
}

/// What is wrong between the clients and a node; else the distance, where they write there.
fn clients_way(model: Model, node: &Node, room: usize) -> String {
    let here = End::Node(node.name.clone());
    let fault = wrong(model, &End::Client, &here, room);
    let writes = model.writer.writes_to(&node.name);
    let far = model.shared.places.away(&End::Client, &here).filter(|_| fault.is_empty() && writes);
    far.map_or(fault, |away| away.to_string())
}

/// What is wrong with a link, worst first. A fault of one direction has an arrow: down from the upper end, or up to it. Beside a cut the
/// others are shown only if all fit: they matter when the cut is healed.
fn wrong(model: Model, up: &End, below: &End, room: usize) -> String {
    let (down, back) = (model.shared.links.lane(up, below), model.shared.links.lane(below, up));
    let one = |harm: Harm, arrow: &str| format!("{}{arrow}", harm.word());
    let mut words: Vec<(Harm, String)> =
        down.harms().map(|h| (h, one(h, if back.has(h) { "" } else { "↓" }))).collect();
    words.extend(back.harms().filter(|h| !down.has(*h)).map(|h| (h, one(h, "↑"))));
    let text = words.iter().map(|(_, word)| word.as_str()).collect::<Vec<_>>().join(" + ");
    let cut = words.iter().any(|(harm, word)| *harm == Harm::Cut && word == "cut");
    if cut && super::prose::width(&text) > room { "cut".to_owned() } else { text }
}

struct Card {
    name: String,
    face: Face,
    lsn: String,
    timeline: String,
    /// The node that began the timeline, where another timeline has the same number.
    began_by: String,
    note: String,
    stale: bool,
    /// Commits wait there.
    stalled: bool,
}

impl Card {
    fn of(model: Model, node: &Node, rung: Option<&Rung>, theme: &Theme) -> Self {
        let sample = node.sample.as_ref();
        // The upstream's sample has both positions of one moment. By a sample of its own, a standby would seem to be ahead of its primary.
        let streams = rung.filter(|r| matches!(r.link, Link::Connected(_))).and_then(|r| r.steps[3]);
        let own = |s: &Sample| if s.role == Role::Primary { s.wal } else { s.replayed.unwrap_or(s.wal) };
        let lsn = streams.or_else(|| sample.map(own));
        let waits = if model.serving() == Some(&node.name) { model.waits().len() } else { 0 };
        // A node that is named after its place needs no more.
        let place = model.shared.places.place(&node.name).filter(|place| **place != node.name);
        let place = place.map_or(String::new(), |place| format!(" ({place})"));
        Self {
            name: format!("{}{place}", node.name),
            face: node_badge::of(model, node, theme),
            lsn: lsn.map(|l| l.to_string()).unwrap_or_default(),
            timeline: sample.map(|s| format!("tl {}", s.timeline)).unwrap_or_default(),
            began_by: model.began_by(node).map(|by| format!(" of {by}")).unwrap_or_default(),
            note: note(model, node, rung, waits),
            stale: !node.answers() || model.shared.engine_down.is_some(),
            stalled: waits > 0,
        }
    }
}

fn note(model: Model, node: &Node, rung: Option<&Rung>, waits: usize) -> String {
    let told = activity(model, node, rung, waits);
    match (model.has_diverged(node), told.as_str()) {
        // The text says so itself, or the node is shown as a second primary.
        _ if rung.is_some_and(|r| r.link == Link::Forked) || model.rivals().any(|n| n.name == node.name) => told,
        (true, "") => "diverged".to_owned(),
        (true, told) => format!("diverged · {told}"),
        (false, _) => told,
    }
}

fn activity(model: Model, node: &Node, rung: Option<&Rung>, waits: usize) -> String {
    if let Some(phase) = &node.phase {
        return format!("{} {phase}", spinner(model.shared.now));
    }
    if let (Some(ms), true) = (model.stale_ms(node), node.sample.is_some()) {
        return format!("seen {} ago", figures::lasted(ms));
    }
    let stranger =
        node.sample.as_ref().is_some_and(|s| model.system_identifier.is_some_and(|id| id != s.system_identifier));
    match (node.role(), rung) {
        (Some(Role::Primary), _) if stranger => "another cluster".to_owned(),
        // Only the lab's own writes are counted: "0 writes/s" would be untrue beside a program that writes.
        (Some(Role::Primary), _) if model.shared.has_programs && model.writer.plan.paused && waits == 0 => {
            String::new()
        }
        (Some(Role::Primary), _) if model.writer.writes_to(&node.name) => {
            // "0 writes/s" alone would not say why.
            if waits > 0 && super::writes::rate(model) < 1.0 {
                return format!("{} wait", figures::plural(waits, "commit")).replacen(
                    "1 commit wait",
                    "1 commit waits",
                    1,
                );
            }
            format!("{} writes", figures::per_second(super::writes::rate(model))).replacen("/s writes", " writes/s", 1)
        }
        (Some(Role::Standby), Some(rung)) => behind(rung),
        _ => String::new(),
    }
}

fn behind(rung: &Rung) -> String {
    match (&rung.link, rung.behind) {
        (Link::Disconnected, _) => "disconnected".to_owned(),
        (Link::Forked, _) => "can't follow: forked".to_owned(),
        _ if rung.idle => "idle, up to date".to_owned(),
        (Link::LastKnown { ms, .. }, _) => format!("silent {}", figures::lasted(*ms)),
        (_, Some(bytes)) => format!("{} behind", figures::bytes(bytes)),
        _ => String::new(),
    }
}
