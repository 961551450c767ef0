//! Where each server's row is, and where the parts of a row are. A server has three lines with a box, or two with its
//! name above its bar, or one.

use ratatui::layout::Rect;
use replab_cluster::{Group, Node};
use replab_lab::Lab;

use super::{is_highlighted, is_plain_standby, marked_write};
use crate::panels::topology::tree::NodeTree;
use crate::view::View;
use crate::widgets::{self, split_columns};

/// Lines of a server with its box, and with its name above its bar.
pub(super) const BOXED: u16 = 3;
const STACKED: u16 = 2;

/// In a single line: the columns for a state such as "no answer", and for the longest name.
const STATE_WIDTH: u16 = 9;
const MAX_NAME_WIDTH: u16 = 12;

/// Beside another panel, the drawing insists on at most this many lines. It counts the servers that don't fit.
const MAX_LEAST_HEIGHT: u16 = 7;

/// The lines with which each server has one.
pub(crate) fn least_height(lab: &Lab) -> u16 {
    let heading = u16::from(lab.group_count() > 1);
    (server_count(lab) + heading).clamp(2, MAX_LEAST_HEIGHT)
}

fn server_count(lab: &Lab) -> u16 {
    lab.groups.iter().map(|group| group.nodes.len() as u16).sum()
}

/// The lines for the drawing. It has boxes if they fit into `comfortable` lines, and never more than `most`.
pub(crate) fn needed_height(lab: &Lab, comfortable: u16, most: u16) -> u16 {
    let servers = server_count(lab);
    let groups = lab.group_count() as u16;
    let heading = u16::from(groups > 1);
    if servers * BOXED + heading <= comfortable {
        // Without a heading, a spare line sets the boxes off from the text above them.
        (servers * BOXED + 1).min(comfortable)
    } else if groups > 1 && servers + groups <= most {
        servers + groups
    } else if groups == 1 && servers * STACKED <= most {
        servers * STACKED
    } else {
        (servers + heading).min(most).max(2)
    }
}

/// A server that is shown, and its lines.
pub(super) struct Slot {
    pub group: usize,
    /// Its index in its group's tree.
    pub branch: usize,
    pub lines: Rect,
}

/// The servers that fit, from the top down. With several groups, the first line is left free for a heading.
pub(super) fn slots(trees: &[NodeTree], area: Rect, view: &View) -> Vec<Slot> {
    let mut servers: Vec<(usize, usize)> = Vec::new();
    for (group, tree) in trees.iter().enumerate() {
        let branch_of = |node: &Node| tree.branches.iter().position(|branch| std::ptr::eq(branch.node, node));
        servers.extend(
            tree.model
                .nodes
                .iter()
                .filter_map(branch_of)
                .map(|branch| (group, branch)),
        );
    }

    let has_groups = trees.len() > 1;
    let area = widgets::skip_top_rows(area, has_groups.into());
    let height = (area.height / (servers.len() as u16).max(1)).clamp(1, BOXED);
    if servers.len() > usize::from(area.height) {
        // The last line counts the others.
        let mut kept = servers.clone();
        kept.sort_by_cached_key(|(group, branch)| importance(&trees[*group], *branch, view));
        kept.truncate(usize::from(area.height.saturating_sub(1)));
        servers.retain(|server| kept.contains(server));
    }

    let spare = area.height - height * servers.len() as u16;
    let margin = u16::from(!has_groups && spare > u16::from(height == 1));
    let gap = u16::from(height == 1 && usize::from(spare) + 1 >= trees.len());

    let mut slots = Vec::new();
    for (number, (group, branch)) in (0..).zip(servers) {
        let y = area.y + margin + number * height + gap * group as u16;
        let lines = Rect { y, height, ..area };
        slots.push(Slot { group, branch, lines });
    }
    slots
}

/// The servers with the lowest numbers are shown if not all fit.
fn importance(tree: &NodeTree, branch: usize, view: &View) -> u8 {
    let node = tree.node(branch);
    if tree.is_selected(branch, view) || is_highlighted(node, tree.model) {
        0
    } else if node.is_primary() {
        1
    } else if !is_plain_standby(tree, branch) {
        2
    } else if tree.sync_word(branch).is_some() {
        3
    } else {
        4
    }
}

/// The parts of a server's row. All but `clients` and `link` are within `server`.
#[derive(Clone, Copy)]
pub(super) struct RowAreas {
    pub clients: Rect,
    pub server: Rect,
    pub link: Rect,
    /// The name and the state. If the server has several lines, a note shares this one with them.
    pub title: Rect,
    pub bar: Rect,
    /// The server's value of a conflict's row.
    pub conflict: Rect,
    /// Whether it finds the marked write.
    pub answer: Rect,
}

/// The widths that all rows share.
pub(super) struct Columns {
    clients: u16,
    link: u16,
    /// Before the bar, where a server has a single line.
    name: u16,
    conflict: u16,
    /// After the bar, where a server has no box.
    answer: u16,
}

impl Columns {
    pub(super) fn new(lab: &Lab, width: u16, conflict: u16) -> Self {
        let has_groups = lab.group_count() > 1;
        let has_links = !has_groups || lab.groups.iter().any(|group| group.nodes.len() > 1);
        // Several bars need more columns than one, so the clients' words go first.
        let needs_room = has_groups && has_links;
        let (clients, link) = match width {
            100..140 if needs_room => (15, 17),
            100.. => (20, 22),
            72.. if !needs_room => (15, 17),
            56.. => (4, 15),
            _ if has_groups => (2, 4),
            _ => (2, 12),
        };

        let names = lab.groups.iter().flat_map(Group::node_names);
        let longest_name = names.map(|name| name.as_str().len()).max().unwrap_or(0);
        // The region follows a state such as "frozen", and is left out after a longer one.
        let regions = lab.shared.regions.region_names();
        let region_width = regions.iter().map(|name| name.as_str().len()).max().unwrap_or(0) as u16;
        Self {
            clients,
            link: if has_links { link } else { 1 },
            name: (longest_name as u16).min(MAX_NAME_WIDTH) + STATE_WIDTH + region_width.min(MAX_NAME_WIDTH) + 5,
            conflict,
            answer: marked_write::width(lab),
        }
    }

    pub(super) fn divide(&self, lines: Rect) -> RowAreas {
        let (clients, rest) = split_columns(lines, self.clients);
        let (server, link_area) = split_right(rest, self.link);

        let is_boxed = lines.height >= BOXED;
        let (title, line) = if lines.height > 1 {
            let title = widgets::inset_horizontally(widgets::top_rows(server, 1), is_boxed.into());
            let line = widgets::inset_horizontally(title, 1);
            (title, Rect { y: lines.y + 1, ..line })
        } else {
            let (title, rest) = split_columns(server, self.name.min(server.width / 2));
            (title, split_right(rest, 1).0)
        };

        let (line, answer) = if is_boxed {
            (line, Rect { y: lines.y + 2, ..line })
        } else {
            split_right(line, self.answer.min(line.width / 2))
        };
        let (bar, conflict) = split_right(line, self.conflict.min(line.width / 2));
        RowAreas {
            clients,
            server,
            link: link_area,
            title,
            bar,
            conflict,
            answer,
        }
    }
}

/// The other columns, and the last `width` of them.
fn split_right(area: Rect, width: u16) -> (Rect, Rect) {
    split_columns(area, area.width.saturating_sub(width))
}
