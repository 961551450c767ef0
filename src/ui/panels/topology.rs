//! The cluster panel: the servers, and the links between them. It draws them as rows (`wal_bars`), or side by side if it
//! only has one line (`strip`). `tree`, `card` and `links` say what both show.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_data::NodeName;
use replab_lab::Lab;

use crate::view::View;

mod card;
mod links;
mod strip;
mod tree;
pub(crate) mod wal_bars;

pub use links::StreamState;
pub(crate) use tree::upstream;
pub use wal_bars::server_marks::{BarNote, ServerMarks};

pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    if area.height == 1 {
        strip::render(buf, area, lab, view);
    } else {
        wal_bars::render(buf, area, lab, view);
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
    if area.height > 1 {
        return wal_bars::node_areas(area, lab, view);
    }
    let nodes = strip::layout(area, lab, view).into_iter();
    nodes.map(|node| (node.group, node.name, node.area)).collect()
}

/// The nodes in the order of their rows, each with the number of its group: for moving from one to the next.
pub(crate) fn nodes_in_display_order(lab: &Lab) -> Vec<(usize, &NodeName)> {
    let groups = lab.groups.iter();
    groups
        .flat_map(|group| group.node_names().map(|name| (group.number, name)))
        .collect()
}
