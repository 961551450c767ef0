//! The cluster panel: nodes, their upstreams, and the links between them. This file chooses the drawing that fits, and
//! finds a node in it.
//!
//! `tree`, `card`, `links` and `forks` say what is shown. Each of the other modules is one kind of drawing.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;
use replab_model::lessons::script::Script;
use replab_model::{Lab, Model, NodeName};

use crate::panels::topology::forks::fitting_fork_note;
use crate::panels::topology::tree::NodeTree;
use crate::text::{metrics, prose};
use crate::view::{Panel, View};
use crate::widgets;

mod card;
mod forks;
mod graph;
mod links;
mod list;
mod side;
mod strip;
mod tree;
pub(crate) mod wal_bars;

pub(crate) use tree::upstream;

pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    if area.height == 1 {
        return strip::render(buf, area, lab, view);
    }
    if has_wal_bars(lab.first_group()) {
        return wal_bars::render(buf, area, lab, view);
    }

    let inner = widgets::draw_panel_frame(buf, area, "Cluster", view.focus == Panel::Cluster, &view.theme);
    if lab.group_count() > 1 {
        return wal_bars::render(buf, inner, lab, view);
    }

    let count = metrics::plural(lab.first_group().nodes.len(), "node");
    let tree = NodeTree::of(lab.first_group());
    let count_width = prose::width(&count) + prose::width(" · ");
    let history_width = widgets::max_corner_note_width(area).saturating_sub(count_width);
    let (header, mut shown_forks) = match fitting_fork_note(tree.model, history_width) {
        Some(note) => (format!("{} · {count}", note.text), note.forks),
        None => (count, Vec::new()),
    };
    widgets::draw_top_corner_note(buf, area, Line::styled(header, view.theme.dim));

    match Drawing::of(&tree, inner) {
        Drawing::Upright(boxes) => graph::render(buf, inner, &tree, &boxes, view, &shown_forks),
        Drawing::Side(boxes) => {
            // Its boxes have no line for where a timeline forked off, but the lower frame is free.
            if shown_forks.is_empty()
                && let Some(note) = fitting_fork_note(tree.model, usize::from(inner.width) - 6)
            {
                widgets::draw_bottom_corner_note(buf, area, Line::styled(note.text, view.theme.dim));
                shown_forks = note.forks;
            }

            side::render(buf, inner, &tree, &boxes, view, &shown_forks);
        }
        Drawing::List => list::render(buf, inner, &tree, view, &shown_forks),
    }
}

/// Whether the bars have the whole width, without a frame: in a sandbox, or where a lesson asks for them. In other
/// lessons, one group is drawn as boxes, because their texts refer to those.
pub(crate) fn has_wal_bars(model: Model) -> bool {
    model.shared.script.as_ref().is_none_or(Script::shows_wal)
}

/// How a lesson draws the nodes of one group; boxes are in the order of the tree.
enum Drawing {
    Upright(Vec<Rect>),
    Side(Vec<Rect>),
    List,
}

impl Drawing {
    fn of(tree: &NodeTree, inner: Rect) -> Self {
        let side = || side::layout(tree, inner).map(Self::Side);
        let upright = || graph::layout(tree, inner).map(Self::Upright);
        // A narrow panel keeps its kind of drawing when a lesson's text gives it more lines or fewer.
        let drawn = if inner.width < graph::PAIR_WIDTH {
            side().or_else(upright)
        } else {
            upright().or_else(side)
        };
        drawn.unwrap_or(Self::List)
    }
}

/// The node drawn at this point of the panel, and the number of its group.
pub(crate) fn node_at(area: Rect, lab: &Lab, view: &View, x: u16, y: u16) -> Option<(usize, NodeName)> {
    let found = node_areas(area, lab, view)
        .into_iter()
        .rfind(|(.., at)| at.contains((x, y).into()));
    found.map(|(group, name, _)| (group, name.clone()))
}

pub(crate) fn node_area(area: Rect, lab: &Lab, view: &View, name: &NodeName) -> Option<Rect> {
    node_areas(area, lab, view)
        .into_iter()
        .find(|(_, found, _)| *found == name)
        .map(|(.., at)| at)
}

/// Every node that is drawn, with the number of its group.
fn node_areas<'a>(area: Rect, lab: &'a Lab, view: &View) -> Vec<(usize, &'a NodeName, Rect)> {
    if area.height == 1 {
        return strip::layout(area, lab, view)
            .into_iter()
            .map(|node| (node.group, node.name, node.area))
            .collect();
    }

    if has_wal_bars(lab.first_group()) {
        return wal_bars::node_areas(area, lab, view);
    }
    let inner = widgets::inside_border(area);
    if lab.group_count() > 1 {
        return wal_bars::node_areas(inner, lab, view);
    }

    let tree = NodeTree::of(lab.first_group());
    let found = match Drawing::of(&tree, inner) {
        Drawing::Upright(boxes) | Drawing::Side(boxes) => (0..).zip(boxes).collect(),
        Drawing::List => list::layout(&tree, inner, view),
    };
    found
        .into_iter()
        .map(|(at, rect)| (0, &tree.node(at).name, rect))
        .collect()
}

/// The nodes in the panel's order, each with the number of its group: for moving from one to the next.
pub(crate) fn nodes_in_display_order(lab: &Lab) -> Vec<(usize, &NodeName)> {
    if has_wal_bars(lab.first_group()) || lab.group_count() > 1 {
        let groups = lab.groups.iter();
        return groups
            .flat_map(|group| group.node_names().map(|name| (group.number, name)))
            .collect();
    }

    let branches = NodeTree::of(lab.first_group()).branches;
    branches.iter().map(|branch| (0, &branch.node.name)).collect()
}
