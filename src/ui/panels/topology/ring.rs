//! Two or three primaries that get each other's writes: a box each, and an arrow for each subscription. A ring looks
//! like one. Standbys have a line in the box of their group.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_model::cluster::network::links::LinkEnd;
use replab_model::cluster::primaries::subscriptions::SubscriptionStatus;
use replab_model::{Lab, Model};

use crate::panels::subscriptions::SubscriptionArrow;
use crate::panels::topology::card::state_words;
use crate::panels::topology::links::StreamState;
use crate::panels::topology::tree::NodeTree;
use crate::panels::topology::{graph, side};
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::{self, draw_text_at, node_badge};

const MIN_BOX_WIDTH: u16 = 13;
const MAX_BOX_WIDTH: u16 = 22;
const MIN_BOX_HEIGHT: u16 = 3;
const MAX_BOX_HEIGHT: u16 = 5;
/// Columns between the two upper boxes.
const MIN_GAP: u16 = 6;
const MAX_GAP: u16 = 24;
/// Columns from the outer side of an upper box to the arrow that comes to it from below.
const INCOMING_OFFSET: u16 = 2;
/// Columns from the outer side of an upper box to the arrow that leaves it downwards.
const OUTGOING_OFFSET: u16 = 6;

/// A box for each group: two side by side, the third below them. None where they don't fit.
pub(super) fn layout(area: Rect, lab: &Lab) -> Option<Vec<Rect>> {
    let count = lab.group_count() as u16;
    let most_standbys = lab
        .iter()
        .map(|model| model.nodes.len().saturating_sub(1) as u16)
        .max()?;
    let levels = count.checked_sub(1).filter(|levels| (1..=2).contains(levels))?;
    let width = (area.width.checked_sub(MIN_GAP)? / 2).min(MAX_BOX_WIDTH);
    let height = (area.height / levels).min(MAX_BOX_HEIGHT);
    if width < MIN_BOX_WIDTH || height < MIN_BOX_HEIGHT.max(most_standbys + 2) {
        return None;
    }

    let whole = (area.width - 2 * width).min(MAX_GAP) + 2 * width;
    let gap = (area.height - levels * height).min(2) * (levels - 1);
    let Rect { x, y, .. } = widgets::centred_area(area, (whole, levels * height + gap));
    let box_at = |x, y| Rect { x, y, width, height };
    let all = [
        box_at(x, y),
        box_at(x + whole - width, y),
        box_at(x + (whole - width) / 2, y + height + gap),
    ];
    Some(all.into_iter().take(usize::from(count)).collect())
}

/// The areas of a group's nodes. The first node has the whole box, and each other node a line at the bottom of it.
pub(super) fn node_areas(rect: Rect, model: Model) -> Vec<Rect> {
    let others = model.nodes.len().saturating_sub(1);
    let line = |at: usize| Rect {
        y: rect.bottom() - 1 - (others - at) as u16,
        height: 1,
        ..rect
    };
    std::iter::once(rect).chain((0..others).map(line)).collect()
}

/// A node inside the box of its group: the state of its link, its glyph and name, and its own state.
fn draw_node_line(buf: &mut Buffer, line: Rect, tree: &NodeTree, branch_index: usize, view: &View) {
    let node = tree.node(branch_index);
    let stream = tree.upstream_stream_state(branch_index);
    let badge = node_badge::badge_for_node(tree.model, node, &view.theme);
    let arrow = match stream {
        _ if tree.branches[branch_index].parent.is_none() => "  ",
        StreamState::Live { .. } => "┗▶",
        StreamState::Silent => "┗▷",
        StreamState::Cut => "┗╳",
        StreamState::Gone => "┗┄",
    };

    let available = usize::from(line.width).saturating_sub(4);
    let name = format!("{} {}", badge.glyph, node.name);
    let with_state = state_words(badge.word, tree.sync_word(branch_index)).map(|state| format!("{name} {state}"));
    let text = prose::first_fitting(with_state, available).unwrap_or(name);
    let text = prose::clip(&text, available);

    let inside = Rect {
        x: line.x + 1,
        width: line.width.saturating_sub(2),
        ..line
    };
    widgets::clear_area(buf, inside, &view.theme);
    draw_text_at(buf, inside, inside.x, inside.y, arrow, stream.style(&view.theme));
    draw_text_at(buf, inside, inside.x + 2, inside.y, &text, badge.style);
    if tree.is_selected(branch_index, view) {
        buf.set_style(inside, view.theme.selected);
    }
}

pub(super) fn render(buf: &mut Buffer, area: Rect, boxes: &[Rect], lab: &Lab, view: &View) {
    for (model, rect) in lab.iter().zip(boxes) {
        let tree = NodeTree::of(model);
        side::draw_box(buf, &tree, &[*rect], 0, view, &[]);
        for (at, line) in node_areas(*rect, model).into_iter().enumerate().skip(1) {
            draw_node_line(buf, line, &tree, at, view);
        }
    }

    for subscription in lab.shared.drawn_subscriptions() {
        if let Some(from) = lab.group_index_by_name(&subscription.from)
            && let Some(to) = lab.group_index_by_name(&subscription.to)
        {
            let path = arrow_path(boxes, from, to);
            draw_subscription_arrow(buf, area, &path, subscription, lab.group_at(from), &view.theme);
        }
    }
    draw_round_trips(buf, area, boxes, lab, &view.theme);
}

/// Labels each pair of arrows with the distance between its primaries.
fn draw_round_trips(buf: &mut Buffer, area: Rect, boxes: &[Rect], lab: &Lab, theme: &Theme) {
    let primary = |group: usize| lab.groups.get(group)?.primary.clone().map(LinkEnd::from);
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        let Some((a, b)) = primary(one).zip(primary(other)) else {
            continue;
        };
        let us = lab.shared.regions.round_trip_us(&a, &b);
        if us == 0 {
            continue;
        }

        // The label is between the upper arrows, or on the outer one of the lower arrows.
        let label = metrics::format_micros(us);
        let path = arrow_path(boxes, other, one);
        let Some(&(start, y)) = path.first() else { continue };
        let end = path.iter().rfind(|cell| cell.1 == y).map_or(start, |cell| cell.0);
        let x = (start + end + 1).saturating_sub(prose::width(&label) as u16) / 2;
        let (x, y) = match (one, other) {
            (0, 1) => (x, y - 1),
            (0, _) => (x.max(end + 1), y),
            _ => (x, y),
        };
        draw_text_at(buf, area, x, y, &label, theme.strong);
    }
}

/// The cells of the arrow from one box to another. The two directions of a pair are next to each other.
fn arrow_path(boxes: &[Rect], from: usize, to: usize) -> Vec<(u16, u16)> {
    let first = boxes[from.min(to)];
    let second = boxes[from.max(to)];

    let mut path: Vec<(u16, u16)> = if from.max(to) == 1 {
        // Between the two upper boxes, the arrows are above and below the middle line.
        let middle = first.y + first.height / 2;
        let row = if from < to { middle - 1 } else { middle + 1 };
        (first.right() + 1..second.x - 1).map(|x| (x, row)).collect()
    } else {
        // The third box is below: down from an upper one, then to its side.
        let middle = second.y + second.height / 2;
        let row = if from < to { middle } else { middle + 1 };
        let offset = if from < to { OUTGOING_OFFSET } else { INCOMING_OFFSET };
        let is_left = first.x < second.x;
        let x = if is_left {
            first.x + offset
        } else {
            first.right() - 1 - offset
        };

        let down = (first.bottom()..=row).map(|y| (x, y));
        let along: Vec<u16> = if is_left {
            (x + 1..second.x).collect()
        } else {
            (second.right()..x).rev().collect()
        };
        down.chain(along.into_iter().map(|x| (x, row))).collect()
    };

    if from > to {
        path.reverse();
    }
    path
}

fn draw_subscription_arrow(
    buf: &mut Buffer,
    area: Rect,
    path: &[(u16, u16)],
    subscription: &SubscriptionStatus,
    source: Model,
    theme: &Theme,
) {
    let arrow = SubscriptionArrow::of(source.shared, subscription, theme);
    for (at, here) in path.iter().enumerate() {
        let before = at.checked_sub(1).map(|at| path[at]);
        let glyph = match (before, path.get(at + 1)) {
            (Some(before), None) if before.0 == here.0 => upward_arrowhead(arrow.right_head),
            (Some(before), None) if before.0 > here.0 => arrow.left_head,
            (Some(_), None) => arrow.right_head,
            (before, after) => path_glyph(&arrow, before.unwrap_or(*here), *here, after.copied().unwrap_or(*here)),
        };
        draw_text_at(buf, area, here.0, here.1, glyph, arrow.style);
    }

    if arrow.is_healthy && source.writer.pulse.commits > 0 {
        let stem = &path[..path.len().saturating_sub(1)];
        graph::draw_moving_dots(buf, area, stem, source.shared.now, theme);
    }
}

/// The character that joins a cell to those before and after it. Corners are below an upper box.
fn path_glyph(arrow: &SubscriptionArrow, before: (u16, u16), here: (u16, u16), after: (u16, u16)) -> &'static str {
    let is_vertical = before.0 == here.0 && after.0 == here.0;
    let is_corner = before.0 != after.0 && before.1 != after.1;
    if is_corner {
        let is_open_to_right = before.0.max(after.0) > here.0;
        if is_open_to_right { "┗" } else { "┛" }
    } else if is_vertical {
        if arrow.line == "━" { "┃" } else { "╏" }
    } else {
        arrow.line
    }
}

fn upward_arrowhead(end: &'static str) -> &'static str {
    match end {
        "▶" => "▲",
        "▷" => "△",
        end => end,
    }
}
