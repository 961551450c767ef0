//! Two or three primaries that get each other's writes: a box each, and an arrow for each subscription. A ring looks like one. Standbys have a
//! line in the box of their group.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::model::primaries::subscriptions::SubscriptionStatus;
use crate::model::{Lab, Model};
use crate::ui::subscriptions::SubscriptionArrow;
use crate::ui::theme::Theme;
use crate::ui::topology::{NodeTree, StreamState, graph, side, state_words};
use crate::ui::view::View;
use crate::ui::widgets::{self, draw_text_at};
use crate::ui::{node_badge, prose};

/// The narrowest and the widest box.
const WIDTHS: (u16, u16) = (13, 22);
/// Lines of a box at least, and at most.
const HEIGHTS: (u16, u16) = (3, 5);
/// Columns between two boxes: at least, and at most.
const BETWEEN: (u16, u16) = (6, 24);
/// From the outer side of an upper box to the arrow that comes to it from below, and to the one that leaves it.
const COMES: u16 = 2;
const LEAVES: u16 = 6;

/// A box for each group: two side by side, the third below them. None where they don't fit.
pub(super) fn layout(area: Rect, lab: &Lab) -> Option<Vec<Rect>> {
    let count = lab.group_count() as u16;
    let others = lab
        .iter()
        .map(|model| model.nodes.len().saturating_sub(1) as u16)
        .max()?;
    let levels = count.checked_sub(1).filter(|levels| (1..=2).contains(levels))?;
    let width = (area.width.checked_sub(BETWEEN.0)? / 2).min(WIDTHS.1);
    let height = (area.height / levels).min(HEIGHTS.1);
    if width < WIDTHS.0 || height < HEIGHTS.0.max(others + 2) {
        return None;
    }
    let whole = (area.width - 2 * width).min(BETWEEN.1) + 2 * width;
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

/// The nodes of a group: the box is its first one's, and each other one has a line at its end.
pub(super) fn node_areas(rect: Rect, model: Model) -> Vec<Rect> {
    let others = model.nodes.len().saturating_sub(1);
    let line = |at: usize| Rect {
        y: rect.bottom() - 1 - (others - at) as u16,
        height: 1,
        ..rect
    };
    std::iter::once(rect).chain((0..others).map(line)).collect()
}

/// A node inside the box of its group: how its link is, its sign and name, and what is wrong with it.
fn draw_node_line(buf: &mut Buffer, line: Rect, tree: &NodeTree, branch_index: usize, view: &View) {
    let (node, subscription) = (tree.node(branch_index), tree.upstream_stream_state(branch_index));
    let face = node_badge::badge_for_node(tree.model, node, &view.theme);
    let sign = match subscription {
        _ if tree.branches[branch_index].parent.is_none() => "  ",
        StreamState::Live(_) => "┗▶",
        StreamState::Silent => "┗▷",
        StreamState::Cut => "┗╳",
        StreamState::Gone => "┗┄",
    };
    let available = usize::from(line.width).saturating_sub(4);
    let name = format!("{} {}", face.glyph, node.name);
    let with_state = state_words(face.word, tree.sync_word(branch_index)).map(|state| format!("{name} {state}"));
    let text = prose::first_fitting(with_state, available).unwrap_or(name);
    let inside = Rect {
        x: line.x + 1,
        width: line.width.saturating_sub(2),
        ..line
    };
    widgets::clear_area(buf, inside, &view.theme);
    draw_text_at(buf, inside, inside.x, inside.y, sign, subscription.style(&view.theme));
    draw_text_at(
        buf,
        inside,
        inside.x + 2,
        inside.y,
        &prose::clip(&text, available),
        face.style,
    );
    if tree.is_selected(branch_index, view) {
        buf.set_style(inside, view.theme.selected);
    }
}

pub(super) fn render(buf: &mut Buffer, area: Rect, boxes: &[Rect], lab: &Lab, view: &View) {
    for (model, rect) in lab.iter().zip(boxes) {
        let tree = NodeTree::of(model);
        side::draw_box(buf, &tree, &[*rect], 0, view, "");
        for (at, line) in node_areas(*rect, model).into_iter().enumerate().skip(1) {
            draw_node_line(buf, line, &tree, at, view);
        }
    }
    for subscription in lab.shared.drawn_subscriptions() {
        if let Some((from, to)) = lab
            .group_index_by_name(&subscription.from)
            .zip(lab.group_index_by_name(&subscription.to))
        {
            draw_subscription_arrow(
                buf,
                area,
                &arrow_path(boxes, from, to),
                subscription,
                lab.group_at(from),
                &view.theme,
            );
        }
    }
}

/// From one box to another. The two directions of a pair are next to each other.
fn arrow_path(boxes: &[Rect], from: usize, to: usize) -> Vec<(u16, u16)> {
    let (first, second) = (boxes[from.min(to)], boxes[from.max(to)]);
    // Of a box with three lines these are the first and the last one, else those beside the middle.
    let rows = |rect: Rect| (rect.y + rect.height / 2 - 1, rect.y + rect.height / 2 + 1);
    let mut path: Vec<(u16, u16)> = if from.max(to) == 1 {
        let (there, back) = rows(first);
        (first.right() + 1..second.x - 1)
            .map(|x| (x, if from < to { there } else { back }))
            .collect()
    } else {
        // The third box is below: down from an upper one, then to its side.
        let (upper, row) = if from < to {
            (LEAVES, second.y + second.height / 2)
        } else {
            (COMES, second.y + second.height / 2 + 1)
        };
        let is_left = first.x < second.x;
        let x = if is_left {
            first.x + upper
        } else {
            first.right() - 1 - upper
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
        let sign = match (before, path.get(at + 1)) {
            (Some(before), None) if before.0 == here.0 => upward_arrowhead(arrow.ends[0]),
            (Some(before), None) => arrow.ends[usize::from(before.0 > here.0)],
            (before, after) => path_glyph(&arrow, before.unwrap_or(*here), *here, after.copied().unwrap_or(*here)),
        };
        draw_text_at(buf, area, here.0, here.1, sign, arrow.style);
    }
    if arrow.is_healthy && source.writer.pulse.commits > 0 {
        graph::draw_moving_dots(
            buf,
            area,
            &path[..path.len().saturating_sub(1)],
            source.shared.now,
            theme,
        );
    }
}

/// The character that joins a cell to those before and after it. Corners are below an upper box.
fn path_glyph(arrow: &SubscriptionArrow, before: (u16, u16), here: (u16, u16), after: (u16, u16)) -> &'static str {
    let is_vertical = before.0 == here.0 && after.0 == here.0;
    let is_corner = before.0 != after.0 && before.1 != after.1;
    match (is_vertical, is_corner) {
        (_, true) if before.0.max(after.0) > here.0 => "┗",
        (_, true) => "┛",
        (true, _) if arrow.line == "━" => "┃",
        (true, _) => "╏",
        _ => arrow.line,
    }
}

fn upward_arrowhead(end: &'static str) -> &'static str {
    match end {
        "▶" => "▲",
        "▷" => "△",
        end => end,
    }
}
