//! The cluster in one line without a frame, above a panel that needs the space of the drawing.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::text::Line;
use replab_data::NodeName;
use replab_lab::Lab;

use crate::panels::topology::links::StreamState;
use crate::panels::topology::tree::NodeTree;
use crate::view::View;
use crate::widgets::{self, node_badge};

/// A node in the line. Its first column is for marks.
pub(super) struct StripNode<'a> {
    pub group: usize,
    pub name: &'a NodeName,
    pub area: Rect,
    text: Line<'static>,
    is_selected: bool,
}

/// How much is said of each node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Upstream,
    State,
    Name,
}

/// The nodes with as much detail as fits. If not all fit, the selected one is among them.
pub(super) fn layout<'a>(area: Rect, lab: &'a Lab, view: &View) -> Vec<StripNode<'a>> {
    let trees: Vec<NodeTree> = lab.iter().map(NodeTree::of).collect();
    let width = |nodes: &[StripNode]| nodes.iter().map(|node| node.text.width() + 1).sum::<usize>();
    let mut nodes = Vec::new();
    for detail in [Detail::Upstream, Detail::State, Detail::Name] {
        let all = trees
            .iter()
            .flat_map(|tree| (0..tree.branches.len()).map(move |at| (tree, at)));
        nodes = all.map(|(tree, at)| describe_node(tree, at, detail, view)).collect();
        if width(&nodes) <= usize::from(area.width) {
            break;
        }
    }

    let selected = nodes.iter().position(|node| node.is_selected).unwrap_or(0);
    let first = (0..selected).find(|first| width(&nodes[*first..=selected]) <= usize::from(area.width));
    nodes.drain(..first.unwrap_or(selected));

    let mut x = area.x;
    for node in &mut nodes {
        node.area = Rect {
            x,
            width: node.text.width() as u16,
            height: 1,
            ..area
        };
        x = node.area.right().saturating_add(1);
    }

    nodes.retain(|node| node.area.right() <= area.right());
    nodes
}

fn describe_node<'a>(tree: &NodeTree<'a>, at: usize, detail: Detail, view: &View) -> StripNode<'a> {
    let theme = &view.theme;
    let node = tree.node(at);
    let is_selected = tree.is_selected(at, view);
    let badge = node_badge::badge_for_node(tree.model, node, theme);
    let state = if detail == Detail::Name {
        String::new()
    } else {
        format!(" {}", badge.word)
    };

    let style = if is_selected {
        badge.style.patch(theme.selected)
    } else {
        badge.style
    };
    let mark = span!(theme.key; "{}", if is_selected { "▸" } else { " " });
    let mut text = line![mark, span!(style; "{} {}{state}", badge.glyph, node.name)];

    if detail == Detail::Upstream
        && let Some(parent) = tree.branches[at].parent
    {
        let link = tree.upstream_stream_state(at);
        let words = match link {
            StreamState::Live { .. } => "follows",
            StreamState::Silent => "silent to",
            StreamState::Cut => "cut from",
            StreamState::Gone => "no link to",
        };

        text.extend([
            span!(theme.dim; ", "),
            span!(link.style(theme); "{words} {}", tree.node(parent).name),
        ]);
    }

    text.push_span(" ");
    StripNode {
        group: tree.model.number,
        name: &node.name,
        area: Rect::default(),
        text,
        is_selected,
    }
}

pub(super) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    for node in layout(area, lab, view) {
        widgets::line(buf, node.area, node.text);
    }
}
