//! A lab of several groups: each in a column, with the subscriptions between them; if columns don't fit, one below the
//! other. `ring` draws two or three groups where that is too large, and `matrix` four or more.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_model::cluster::primaries::subscriptions::SubscriptionStatus;
use replab_model::{Lab, Model};

use crate::panels::subscriptions::SubscriptionArrow;
use crate::panels::topology::matrix::{self, Matrix};
use crate::panels::topology::tree::NodeTree;
use crate::panels::topology::{graph, list, ring};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::{self, draw_text_at};

/// Space between two groups for an arrow with a word over it.
const ARROW_WIDTH: u16 = 15;
/// The narrowest column of one node; the widest is twice that.
const MIN_COLUMN_WIDTH: u16 = 18;
/// The columns that a primary's name and role take in a list.
pub(super) const NAME_WIDTH: u16 = 14;

/// A group's area in the panel.
pub(super) struct GroupArea {
    /// The area of its nodes.
    pub area: Rect,
    /// Its boxes; none where it is a list.
    pub boxes: Vec<Rect>,
    /// Where its subscriptions are named; empty where arrows show them.
    incoming: Rect,
}

impl GroupArea {
    /// A list of nodes, whose subscriptions are shown elsewhere.
    pub(super) fn list(area: Rect) -> Self {
        Self {
            area,
            boxes: Vec::new(),
            incoming: Rect::default(),
        }
    }
}

/// How the panel is divided.
pub(super) struct MeshLayout {
    pub groups: Vec<GroupArea>,
    /// The lines below the groups that say why changes can't be applied.
    errors: Rect,
    matrix: Option<Matrix>,
}

/// Divides the inside of the panel, using the best drawing that fits.
pub(super) fn layout(inner: Rect, lab: &Lab, view: &View) -> MeshLayout {
    let error_lines = apply_error_lines(lab, usize::from(inner.width), &view.theme).len() as u16;
    let without_rows = |count: u16| widgets::top_rows(inner, inner.height - count);

    // An arrow shows what fails, too: the drawing takes priority over the reasons.
    let has_arrows = |area| ring_layout(area, lab).is_some() || matrix::layout(area, lab, view).is_some();
    let mut candidates = (0..=error_lines.min(inner.height)).rev().map(without_rows);
    let above = candidates
        .find(|area| error_lines == 0 || has_arrows(*area))
        .unwrap_or_else(|| without_rows(error_lines.min(inner.height / 3)));

    let errors = widgets::skip_top_rows(inner, above.height);
    if let Some((groups, matrix)) = matrix::layout(above, lab, view) {
        return MeshLayout {
            groups,
            errors,
            matrix: Some(matrix),
        };
    }

    let incoming_lines = lab
        .iter()
        .map(|model| incoming_subscriptions(model).count())
        .max()
        .unwrap_or(0) as u16;
    let groups = side_by_side_layout(above, lab, ARROW_WIDTH, 0)
        .or_else(|| ring_layout(above, lab))
        .or_else(|| side_by_side_layout(above, lab, 0, incoming_lines))
        .unwrap_or_else(|| stacked_layout(above, lab, view));
    MeshLayout {
        groups,
        errors,
        matrix: None,
    }
}

fn ring_layout(area: Rect, lab: &Lab) -> Option<Vec<GroupArea>> {
    let boxes = ring::layout(area, lab)?;
    let groups = boxes.into_iter().zip(lab.iter()).map(|(area, model)| GroupArea {
        area,
        boxes: ring::node_areas(area, model),
        incoming: Rect::default(),
    });
    Some(groups.collect())
}

/// Side by side, each as wide as its nodes need; `gap_width` columns are kept free for arrows, which only two groups
/// have, and `incoming_lines` for the names of subscriptions.
pub(super) fn side_by_side_layout(
    area: Rect,
    lab: &Lab,
    gap_width: u16,
    incoming_lines: u16,
) -> Option<Vec<GroupArea>> {
    let trees: Vec<NodeTree> = lab.iter().map(NodeTree::of).collect();
    let is_pair = trees.len() == 2 && trees.iter().all(|tree| tree.root_indices().count() == 1);
    if gap_width > 0 && (!is_pair || !lab.shared.has_drawn_subscriptions()) {
        return None;
    }

    let leaves: u16 = trees.iter().map(NodeTree::leaf_count).sum();
    let leaf_width = (area.width.checked_sub(gap_width)? / leaves.max(1)).min(2 * MIN_COLUMN_WIDTH);
    let height = area.height.checked_sub(incoming_lines)?;

    let mut x = area.x + (area.width - gap_width - leaf_width * leaves) / 2;
    let mut parts = Vec::with_capacity(trees.len());
    for tree in &trees {
        let column = Rect {
            x,
            y: area.y,
            width: leaf_width * tree.leaf_count(),
            height,
        };
        x = column.right() + gap_width;
        parts.push(GroupArea {
            area: column,
            boxes: graph::layout(tree, column)?,
            incoming: Rect::default(),
        });
    }

    // The primaries stand side by side, however deep the trees below them are.
    let top = parts.iter().map(|part| part.boxes[0].y).min()?;
    for part in &mut parts {
        let offset = part.boxes[0].y - top;
        for rect in &mut part.boxes {
            rect.y -= offset;
        }
    }

    let bottom = parts
        .iter()
        .flat_map(|part| &part.boxes)
        .map(|rect| rect.bottom())
        .max()?;

    for part in &mut parts {
        part.incoming = Rect {
            y: bottom,
            height: incoming_lines,
            ..part.area
        };
    }
    Some(parts)
}

/// The groups as lists, one below the other. If not all nodes can have a line, the group shown gets lines for all of
/// its nodes, and each other group one line for its primary.
fn stacked_layout(area: Rect, lab: &Lab, view: &View) -> Vec<GroupArea> {
    let node_counts: Vec<u16> = lab.iter().map(|model| model.nodes.len() as u16).collect();
    let total_nodes = node_counts.iter().sum::<u16>();
    let groups = node_counts.len() as u16;
    let has_subscription_lines = total_nodes + groups <= area.height;
    let lines_per_node = if total_nodes * 2 + groups <= area.height { 2 } else { 1 };
    let lines_for_shown_group = area.height.saturating_sub(groups - 1).max(1);

    let mut y = area.y;
    let mut parts = Vec::with_capacity(node_counts.len());
    for (number, (model, nodes)) in lab.iter().zip(&node_counts).enumerate() {
        let needed = nodes * lines_per_node;
        let wanted = if total_nodes <= area.height {
            needed
        } else if number == view.group {
            needed.min(lines_for_shown_group)
        } else {
            1
        };
        let lines = wanted.min(area.bottom().saturating_sub(y));
        let mut part = GroupArea::list(Rect {
            y,
            height: lines,
            ..area
        });
        let mut next_y = part.area.bottom();

        if has_subscription_lines {
            part.incoming = Rect {
                y: y + lines,
                height: 1,
                ..area
            };
            next_y += 1;
        } else {
            // The subscriptions are named beside the name and role of the primary.
            let available = area.width.saturating_sub(NAME_WIDTH);
            let taken = describe_incoming_changes(model, available, &view.theme)
                .map_or(0, |(text, _)| prose::width(&text) as u16 + 1);
            part.area.width = area.width - taken;
            part.incoming = Rect {
                x: area.x + part.area.width,
                y,
                width: taken,
                height: lines.min(1),
            };
        }

        parts.push(part);
        y = next_y;
    }
    parts
}

/// Draws all groups. Returns false if there was space only for lists of their nodes.
pub(super) fn render(buf: &mut Buffer, inner: Rect, lab: &Lab, view: &View) -> bool {
    let MeshLayout { groups, errors, matrix } = layout(inner, lab, view);
    let area = Rect {
        height: inner.height - errors.height,
        ..inner
    };
    let boxes: Vec<Rect> = groups.iter().map(|part| part.area).collect();

    if ring::layout(area, lab).is_some_and(|areas| areas == boxes) {
        ring::render(buf, area, &boxes, lab, view);
    } else {
        for (model, part) in lab.iter().zip(&groups) {
            draw_group(buf, part, model, view);
        }
        if let [left, right] = &groups[..]
            && right.area.x >= left.area.right() + ARROW_WIDTH
            && let Some(left_primary) = left.boxes.first()
            && let Some(right_primary) = right.boxes.first()
        {
            draw_subscription_arrows(buf, inner, lab, *left_primary, *right_primary, &view.theme);
        }
    }

    widgets::lines(
        buf,
        errors,
        apply_error_lines(lab, usize::from(inner.width), &view.theme),
    );
    if let Some(matrix) = &matrix {
        matrix.draw(buf, lab, &view.theme);
    }

    matrix.is_some() || groups.iter().all(|part| !part.boxes.is_empty())
}

/// The nodes of a group, and its subscriptions by name.
fn draw_group(buf: &mut Buffer, group_area: &GroupArea, model: Model, view: &View) {
    let tree = NodeTree::of(model);
    let theme = &view.theme;
    if !group_area.boxes.is_empty() {
        let area = Rect {
            height: group_area.incoming.y.saturating_sub(group_area.area.y),
            ..group_area.area
        };
        graph::render(buf, area, &tree, &group_area.boxes, view, &[]);
        widgets::lines(
            buf,
            group_area.incoming,
            incoming_subscriptions(model).map(|subscription| subscription_line(model, subscription, theme)),
        );
        return;
    }

    list::render(buf, group_area.area, &tree, view, &[]);

    // Indented like the second line of a node, where it has a line of its own.
    let indent = if group_area.incoming.x == group_area.area.x {
        "   "
    } else {
        " "
    };
    let available = group_area.incoming.width.saturating_sub(indent.len() as u16);
    if let Some((text, style)) = describe_incoming_changes(model, available, theme) {
        widgets::line(buf, group_area.incoming, Line::styled(format!("{indent}{text}"), style));
    }
}

/// The subscriptions of a group, planned or not.
fn incoming_subscriptions(model: Model<'_>) -> impl Iterator<Item = &SubscriptionStatus> {
    model
        .shared
        .drawn_subscriptions()
        .filter(move |status| Some(&status.to) == model.group_name.as_ref())
}

/// "◀ b streaming"
fn subscription_line(model: Model, subscription: &SubscriptionStatus, theme: &Theme) -> Line<'static> {
    let arrow = SubscriptionArrow::of(model.shared, subscription, theme);
    line![
        span!(arrow.style; " {} ", arrow.left_head),
        format!("{} ", subscription.from),
        Span::styled(arrow.word, arrow.style)
    ]
}

/// What a group gets: "gets b, c · misses d (cut)"; where that is too long, only what it misses.
fn describe_incoming_changes(model: Model, max_width: u16, theme: &Theme) -> Option<(String, Style)> {
    let arrows = incoming_subscriptions(model).map(|subscription| {
        (
            subscription.from.as_str(),
            SubscriptionArrow::of(model.shared, subscription, theme),
        )
    });
    let (healthy, unhealthy): (Vec<_>, Vec<_>) = arrows.partition(|(_, arrow)| arrow.is_healthy);

    let names: Vec<&str> = healthy.iter().map(|(from, _)| *from).collect();
    let gets = (!names.is_empty()).then(|| format!("gets {}", names.join(", ")));
    let failures: Vec<String> = unhealthy
        .iter()
        .map(|(from, arrow)| format!("{from} ({})", arrow.word))
        .collect();
    let misses = (!failures.is_empty()).then(|| format!("misses {}", failures.join(", ")));

    let max_width = usize::from(max_width);
    let shown = match (gets, misses) {
        (None, None) => return None,
        (Some(text), None) | (None, Some(text)) => text,
        (Some(gets), Some(misses)) => {
            let both = format!("{gets} · {misses}");
            if prose::width(&both) <= max_width { both } else { misses }
        }
    };
    let style = if unhealthy.is_empty() { theme.dim } else { theme.bad };
    Some((prose::clip(&shown, max_width), style))
}

/// The subscriptions of two groups, between the boxes of their primaries.
fn draw_subscription_arrows(buf: &mut Buffer, area: Rect, lab: &Lab, left: Rect, right: Rect, theme: &Theme) {
    let x = left.right() + 1;
    let width = right.x.saturating_sub(left.right() + 2);

    // The word is over the upper line, and under the lower one.
    let rows = [
        (false, left.y, left.y + 1),
        (true, left.bottom() - 1, left.bottom() - 2),
    ];
    for (source, (points_left, word_y, line_y)) in lab.iter().zip(rows) {
        let is_outgoing = |subscription: &&SubscriptionStatus| Some(&subscription.from) == source.group_name.as_ref();
        let Some(subscription) = lab.shared.drawn_subscriptions().find(is_outgoing) else {
            continue;
        };

        let arrow = SubscriptionArrow::of(&lab.shared, subscription, theme);
        let word = arrow.word_within(width);
        let word = prose::clip(&word, usize::from(width));
        let word_x = x + (width - prose::width(&word) as u16) / 2;
        draw_text_at(buf, area, word_x, word_y, &word, arrow.style);

        let mut path: Vec<(u16, u16)> = (x..x + width).map(|at| (at, line_y)).collect();
        if points_left {
            path.reverse();
        }

        let Some((end, stem)) = path.split_last() else { continue };
        for (x, y) in stem {
            draw_text_at(buf, area, *x, *y, arrow.line, arrow.style);
        }

        let head = if points_left { arrow.left_head } else { arrow.right_head };
        draw_text_at(buf, area, end.0, end.1, head, arrow.style);
        if arrow.is_healthy && source.writer.pulse.commits > 0 {
            graph::draw_moving_dots(buf, area, stem, lab.shared.now, theme);
        }
    }
}

/// The last error of each subscription that has one, wrapped to `width`.
fn apply_error_lines(lab: &Lab, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    for subscription in lab.shared.drawn_subscriptions() {
        if let Some(why) = &subscription.last_error {
            let text = format!(
                "{} can't apply what {} wrote: {why}",
                subscription.to, subscription.from
            );
            lines.extend(prose::wrap(&text, theme.bad, width));
        }
    }
    lines
}
