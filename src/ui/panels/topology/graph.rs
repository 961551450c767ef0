//! The cluster as a drawing: a box per node, heavy lines from each upstream to its standbys.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::widgets::Widget;
use replab_model::Stamp;
use replab_model::cluster::failover::handover::Timeline;

use crate::panels::topology::card::{NodeCard, fit_note};
use crate::panels::topology::forks::describe_node_fork;
use crate::panels::topology::links::StreamState;
use crate::panels::topology::tree::NodeTree;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::{self, draw_text_at};

const MIN_BOX_WIDTH: u16 = 17;
const MAX_BOX_WIDTH: u16 = 26;

/// Columns of two boxes side by side.
pub(super) const PAIR_WIDTH: u16 = 2 * (MIN_BOX_WIDTH + 1);

/// From this width on boxes may be larger.
const WIDE: u16 = 70;

/// Where each branch's box goes; None when they don't all fit.
pub(super) fn layout(tree: &NodeTree, area: Rect) -> Option<Vec<Rect>> {
    let levels = tree.branches.iter().map(|b| b.depth + 1).max()? as u16;
    let leaves = tree.leaf_count();
    let column_width = area.width / leaves;
    let lines_between_levels = |box_height: u16| {
        if levels < 2 {
            0
        } else {
            area.height.saturating_sub(levels * box_height) / (levels - 1)
        }
    };
    let links_fit = |box_height: u16| levels < 2 || lines_between_levels(box_height) >= 2;
    let height = if links_fit(5) { 5 } else { 4 };
    let fits = area.height >= levels * height && column_width > MIN_BOX_WIDTH && links_fit(height);
    if !fits {
        return None;
    }

    let widest = if area.width >= WIDE {
        MAX_BOX_WIDTH + 8
    } else {
        MAX_BOX_WIDTH
    };
    let width = (column_width - 1).min(widest);
    let gap = lines_between_levels(height).min(4);
    let column_width = column_width.min(width + 10);
    let all = widgets::centred_area(area, (column_width * leaves, levels * height + (levels - 1) * gap));

    let mut middles = vec![0; tree.branches.len()];
    let mut next_leaf = 0;
    for root in tree.root_indices() {
        assign_box_centres(tree, root, column_width, &mut next_leaf, &mut middles);
    }

    let boxes = tree.branches.iter().zip(middles).map(|(branch, middle)| {
        Rect::new(
            all.x + middle - width / 2,
            all.y + branch.depth as u16 * (height + gap),
            width,
            height,
        )
    });
    Some(boxes.collect())
}

/// Fills `middles` for a subtree, and returns that of its root. Leaves stand side by side, each parent over the middle
/// of its children.
fn assign_box_centres(
    tree: &NodeTree,
    branch_index: usize,
    column_width: u16,
    next_leaf: &mut u16,
    middles: &mut [u16],
) -> u16 {
    let children: Vec<u16> = tree
        .child_indices(branch_index)
        .map(|child| assign_box_centres(tree, child, column_width, next_leaf, middles))
        .collect();
    middles[branch_index] = if let Some(first) = children.first()
        && let Some(last) = children.last()
    {
        u16::midpoint(*first, *last)
    } else {
        *next_leaf += 1;
        (*next_leaf - 1) * column_width + column_width / 2
    };
    middles[branch_index]
}

pub(super) fn render(
    buf: &mut Buffer,
    area: Rect,
    tree: &NodeTree,
    boxes: &[Rect],
    view: &View,
    shown_forks: &[&Timeline],
) {
    let theme = &view.theme;
    for at in 0..boxes.len() {
        draw_standby_links(buf, area, tree, boxes, at, theme);
    }

    for (at, rect) in boxes.iter().enumerate() {
        let card = NodeCard::of(tree, at, theme);
        draw_box(buf, *rect, &card, tree.is_selected(at, view), theme);
        draw_clients(buf, area, tree, boxes, at, theme);
        if let Some(fork) = describe_node_fork(tree.model, tree.node(at), shown_forks) {
            draw_text_on_border(buf, *rect, rect.bottom() - 1, &fork, theme.dim);
        }
    }

    draw_network_partition(buf, area, tree, boxes, theme);
}

/// Marks the cut between nodes without an upstream, as after a promotion on one side of it.
fn draw_network_partition(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], theme: &Theme) {
    for (one, next) in tree.root_indices().zip(tree.root_indices().skip(1)) {
        let left = boxes[one];
        let gap = boxes[next].x.saturating_sub(left.right());
        if gap == 0 || !tree.is_link_cut(one, next) {
            continue;
        }

        let x = left.right() + gap / 2;
        for y in left.y..area.bottom() {
            draw_text_at(buf, area, x, y, if y == left.y + 1 { "╳" } else { "╎" }, theme.bad);
        }
        if gap > 4 {
            draw_text_at(buf, area, x - 1, left.y, "cut", theme.bad);
        }
    }
}

fn draw_box(buf: &mut Buffer, rect: Rect, card: &NodeCard, selected: bool, theme: &Theme) {
    widgets::border_block(selected, theme).render(rect, buf);
    if let Some(sync) = card.sync {
        draw_text_on_border(buf, rect, rect.bottom() - 1, sync, theme.strong);
    }

    let inner = widgets::inside_border(rect);
    let available = usize::from(inner.width).saturating_sub(2);
    let x = inner.x + 1;
    let right = inner.right().saturating_sub(1);
    let at_right = |text: &str| right.saturating_sub(prose::width(text) as u16);

    let head = format!("{} {}", card.badge.glyph, card.name);
    let head_width = available.saturating_sub(prose::width(card.badge.word) + 1);

    // The region is shown whole or not at all.
    let head = if prose::width(&head) > head_width {
        head.split(" (").next().unwrap_or_default()
    } else {
        &head
    };
    // Beside a long name, the glyph alone shows the state.
    let state = if prose::width(head) > head_width {
        ""
    } else {
        card.badge.word
    };
    draw_text_at(buf, inner, x, inner.y, &prose::clip(head, available), card.badge.style);
    draw_text_at(buf, inner, at_right(state), inner.y, state, card.badge.style);

    let full = format!("{}{}", card.timeline, card.timeline_creator);
    let beside_lsn = available.saturating_sub(prose::width(&card.lsn) + 1);
    let forms = [full, card.timeline.clone(), card.timeline.replace(' ', "")];
    let timeline = &prose::first_fitting(forms, beside_lsn).unwrap_or_default();

    let lsn_width = available.saturating_sub(prose::width(timeline) + 1);
    let has_note_line = inner.height >= 3;
    let lsn = if !has_note_line && let Some(text) = card.instead_of_position(lsn_width) {
        text
    } else {
        // Clipped without a mark, a position would read as another one.
        prose::clip(&card.lsn, lsn_width)
    };
    draw_text_at(buf, inner, x, inner.y + 1, &lsn, card.value_style);
    draw_text_at(buf, inner, at_right(timeline), inner.y + 1, timeline, theme.dim);

    let note = fit_note(&card.note, available);
    draw_text_at(buf, inner, x, inner.y + 2, &note, card.warning.unwrap_or_default());
}

/// Draws the clients, if they write to this node or their link to it has a fault. They are above a root's box. Other
/// nodes have their upstream's link there, so the clients are on their upper border.
fn draw_clients(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], branch_index: usize, theme: &Theme) {
    let rect = boxes[branch_index];
    let is_above_box = tree.branches[branch_index].parent.is_none() && rect.y > area.y;
    let available = if is_above_box {
        distance_to_next_box(boxes, branch_index)
    } else {
        usize::from(rect.width).saturating_sub(2)
    };
    let available = available.saturating_sub(prose::width("▼ clients "));
    let remark = tree.client_link_label(branch_index, available);
    let Some((sign, style)) = tree.client_link_glyph(branch_index, '▼', remark.is_some(), theme) else {
        return;
    };

    let remark = remark.unwrap_or_default();
    let text = format!("{sign} clients {}", prose::fitting_words(&remark, available));
    if is_above_box {
        draw_text_at(buf, area, centre_x(rect), rect.y - 1, text.trim_end(), style);
    } else {
        draw_text_on_border(buf, rect, rect.y, text.trim_end(), style);
    }
}

/// Words on a box's border, if they fit: the lines inside are for what is always shown.
fn draw_text_on_border(buf: &mut Buffer, rect: Rect, y: u16, text: &str, style: Style) {
    let available = usize::from(rect.width).saturating_sub(2);
    if let Some(text) = prose::first_fitting([&format!(" {text} "), text], available) {
        draw_text_at(buf, rect, rect.x + 1, y, text, style);
    }
}

/// Draws the links from a node to each of its standbys. They share a horizontal line, the bus.
fn draw_standby_links(buf: &mut Buffer, area: Rect, tree: &NodeTree, boxes: &[Rect], parent: usize, theme: &Theme) {
    let Some(first) = tree.child_indices(parent).next() else {
        return;
    };

    let from = centre_x(boxes[parent]);
    let y = boxes[parent].bottom();
    let end = boxes[first].y;
    let bus = if end - y >= 3 { y + 1 } else { y };
    let middles: Vec<u16> = tree.child_indices(parent).map(|child| centre_x(boxes[child])).collect();
    draw_link_trunk(buf, area, (from, y), bus, &middles, theme.dim);

    for (child, x) in tree.child_indices(parent).zip(middles) {
        let stream = tree.upstream_stream_state(child);
        for row in bus + 1..end {
            let glyph = link_glyph(stream, row + 1 == end);
            draw_text_at(buf, area, x, row, glyph, stream.style(theme));
        }

        // The label may reach up to the next box's link.
        let to_frame = usize::from(area.right().saturating_sub(x + 2));
        let available = distance_to_next_box(boxes, child).saturating_sub(4).min(to_frame);
        let remark = tree.upstream_link_label(child, available);
        let label = prose::fitting_words(remark.as_deref().unwrap_or(stream.label()), available);

        // A fault is worth a warning even if the link still streams.
        let style = if remark.is_none() || stream == StreamState::Cut {
            stream.style(theme)
        } else {
            theme.warn
        };
        draw_text_at(buf, area, x + 2, end - 1, label, style);

        if stream.is_busy() {
            let down = (y..bus).map(|row| (from, row));
            let along = coordinates_between(from, x).map(|x| (x, bus));
            let path: Vec<_> = down
                .chain(along)
                .chain((bus + 1..end - 1).map(|row| (x, row)))
                .collect();
            draw_moving_dots(buf, area, &path, tree.model.shared.now, theme);
        }
    }
}

/// The columns from a box's middle to that of the next one on its level; its own width if it is the last.
fn distance_to_next_box(boxes: &[Rect], box_index: usize) -> usize {
    let here = boxes[box_index];
    let right = boxes
        .iter()
        .filter(|r| r.y == here.y && r.x > here.x)
        .map(|r| centre_x(*r))
        .min();
    usize::from(right.map_or(here.width, |x| x - centre_x(here)))
}

fn centre_x(rect: Rect) -> u16 {
    rect.x + rect.width / 2
}

fn link_glyph(stream_state: StreamState, is_arrowhead: bool) -> &'static str {
    match (stream_state, is_arrowhead) {
        (StreamState::Live { .. }, true) => "▼",
        (StreamState::Live { .. } | StreamState::Cut, false) => "┃",
        (StreamState::Silent, true) => "▽",
        (StreamState::Silent, false) => "╏",
        (StreamState::Cut, true) => "╳",
        (StreamState::Gone, _) => "┊",
    }
}

/// Draws the stem from the cell below the parent down to the row `bus`, and in that row the bar over the columns in
/// `children`.
fn draw_link_trunk(buf: &mut Buffer, area: Rect, (from, y): (u16, u16), bus: u16, children: &[u16], style: Style) {
    for row in y..bus {
        draw_text_at(buf, area, from, row, "┃", style);
    }

    let left = children.iter().copied().fold(from, u16::min);
    let right = children.iter().copied().fold(from, u16::max);
    for x in left..=right {
        let glyph = junction_glyph((x == from, children.contains(&x)), (x > left, x < right));
        draw_text_at(buf, area, x, bus, glyph, style);
    }
}

/// The character that joins the lines that leave a cell in these directions.
pub(super) fn junction_glyph((up, down): (bool, bool), (left, right): (bool, bool)) -> &'static str {
    match (up, down, left, right) {
        (false, false, ..) => "━",
        (true, true, false, false) => "┃",
        (true, true, true, false) => "┫",
        (true, true, false, true) => "┣",
        (true, true, true, true) => "╋",
        (true, false, true, true) => "┻",
        (true, false, true, false) => "┛",
        (true, false, false, _) => "┗",
        (false, true, true, true) => "┳",
        (false, true, true, false) => "┓",
        (false, true, false, _) => "┏",
    }
}

/// The columns or rows from one to another, in either direction.
pub(super) fn coordinates_between(from: u16, to: u16) -> impl Iterator<Item = u16> {
    (0..=from.abs_diff(to)).map(move |step| if from <= to { from + step } else { from - step })
}

/// Dots that move along a path: at least one, however short it is.
pub(super) fn draw_moving_dots(buf: &mut Buffer, area: Rect, path: &[(u16, u16)], now: Stamp, theme: &Theme) {
    let step = (now.0 / 80_000) as usize;
    let spacing = path.len().clamp(1, 12);
    for (i, (x, y)) in path.iter().enumerate() {
        if (i + spacing - step % spacing).is_multiple_of(spacing) {
            draw_text_at(buf, area, *x, *y, "●", theme.good);
        }
    }
}
