//! A lab of several groups: each in a column, with the subscriptions between them; if columns don't fit, one below the other.
//! `ring` draws two or three groups where that is too large, and `matrix` four or more.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::primaries::subscriptions::SubscriptionStatus;
use crate::model::{Lab, Model};
use crate::ui::prose;
use crate::ui::subscriptions::SubscriptionArrow;
use crate::ui::theme::Theme;
use crate::ui::topology::matrix::{self, Matrix};
use crate::ui::topology::{NodeTree, graph, list, ring};
use crate::ui::view::View;
use crate::ui::widgets::{self, draw_text_at};

/// Space between two groups for an arrow with a word over it.
const ARROW: u16 = 15;
/// The narrowest column of one node; the widest is twice that.
const COLUMN: u16 = 18;
/// What a primary's name and role take in a list.
pub(super) const NAMED: u16 = 14;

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

/// An area for each group; below them, why changes can't be applied; and the matrix, if there is one.
pub(super) fn group_and_error_areas(inner: Rect, lab: &Lab, view: &View) -> (Vec<GroupArea>, Rect, Option<Matrix>) {
    let why = (apply_error_lines(lab, usize::from(inner.width), &view.theme).len() as u16).min(inner.height / 3);
    // An arrow shows what fails, too: the drawing takes priority over the reasons.
    let has_arrows = |area| ring_layout(area, lab).is_some() || matrix::layout(area, lab, view).is_some();
    let above = widgets::top_rows(inner, inner.height - why);
    let above = if why > 0 && !has_arrows(above) && has_arrows(inner) {
        inner
    } else {
        above
    };
    let foot = widgets::skip_top_rows(inner, above.height);
    if let Some((parts, matrix)) = matrix::layout(above, lab, view) {
        return (parts, foot, Some(matrix));
    }
    let incoming = lab
        .iter()
        .map(|model| incoming_subscriptions(model).count())
        .max()
        .unwrap_or(0) as u16;
    let drawn = side_by_side_layout(above, lab, ARROW, 0)
        .or_else(|| ring_layout(above, lab))
        .or_else(|| side_by_side_layout(above, lab, 0, incoming));
    (drawn.unwrap_or_else(|| stacked_layout(above, lab, view)), foot, None)
}

fn ring_layout(area: Rect, lab: &Lab) -> Option<Vec<GroupArea>> {
    let part = |(area, model)| GroupArea {
        area,
        boxes: ring::node_areas(area, model),
        incoming: Rect::default(),
    };
    Some(ring::layout(area, lab)?.into_iter().zip(lab.iter()).map(part).collect())
}

/// Side by side, each as wide as its nodes need; `gap_width` columns are kept free for arrows, which only two groups have, and
/// `incoming_lines` for the names of subscriptions.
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
    let each = (area.width.checked_sub(gap_width)? / leaves.max(1)).min(2 * COLUMN);
    let height = area.height.checked_sub(incoming_lines)?;
    let mut x = area.x + (area.width - gap_width - each * leaves) / 2;
    let mut parts = Vec::with_capacity(trees.len());
    for tree in &trees {
        let column = Rect {
            x,
            y: area.y,
            width: each * tree.leaf_count(),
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
        let lower = part.boxes[0].y - top;
        part.boxes.iter_mut().for_each(|rect| rect.y -= lower);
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

/// One below the other. Where not all nodes have a line, the group shown has all of its own, and the others their primary's.
fn stacked_layout(area: Rect, lab: &Lab, view: &View) -> Vec<GroupArea> {
    let all: Vec<u16> = lab.iter().map(|model| model.nodes.len() as u16).collect();
    let (nodes, groups) = (all.iter().sum::<u16>(), all.len() as u16);
    let own_lines = nodes + groups <= area.height;
    let each = if nodes * 2 + groups <= area.height { 2 } else { 1 };
    let left = area.height.saturating_sub(groups - 1).max(1);
    let mut y = area.y;
    let mut parts = Vec::with_capacity(all.len());
    for (number, (model, nodes)) in lab.iter().zip(&all).enumerate() {
        let wanted = match nodes * each {
            lines if area.height >= all.iter().sum() => lines,
            lines if number == view.group => lines.min(left),
            _ => 1,
        };
        let lines = wanted.min(area.bottom().saturating_sub(y));
        let whole = Rect {
            y,
            height: lines,
            ..area
        };
        let (area, gets) = if own_lines {
            (
                whole,
                Rect {
                    y: y + lines,
                    height: 1,
                    ..area
                },
            )
        } else {
            // Beside the name and role of its primary.
            let available = area.width.saturating_sub(NAMED);
            let taken = describe_incoming_changes(model, available, &view.theme)
                .map_or(0, |(text, _)| prose::width(&text) as u16 + 1);
            let free = area.width - taken;
            (
                Rect { width: free, ..whole },
                Rect {
                    x: area.x + free,
                    width: taken,
                    height: lines.min(1),
                    y,
                },
            )
        };
        y = whole.bottom() + u16::from(own_lines);
        parts.push(GroupArea {
            area,
            boxes: Vec::new(),
            incoming: gets,
        });
    }
    parts
}

/// Returns whether it is a drawing.
pub(super) fn render(buf: &mut Buffer, inner: Rect, lab: &Lab, view: &View) -> bool {
    let (parts, foot, matrix) = group_and_error_areas(inner, lab, view);
    let area = Rect {
        height: inner.height - foot.height,
        ..inner
    };
    let boxes: Vec<Rect> = parts.iter().map(|part| part.area).collect();
    if ring::layout(area, lab).is_some_and(|areas| areas == boxes) {
        ring::render(buf, area, &boxes, lab, view);
    } else {
        for (model, part) in lab.iter().zip(&parts) {
            draw_group(buf, part, model, view);
        }
        if let [left, right] = &parts[..]
            && right.area.x >= left.area.right() + ARROW
            && let (Some(left), Some(right)) = (left.boxes.first(), right.boxes.first())
        {
            draw_subscription_arrows(buf, inner, lab, [*left, *right], &view.theme);
        }
    }
    widgets::lines(buf, foot, apply_error_lines(lab, usize::from(inner.width), &view.theme));
    if let Some(matrix) = &matrix {
        matrix.draw(buf, lab, &view.theme);
    }
    matrix.is_some() || parts.iter().all(|part| !part.boxes.is_empty())
}

/// The nodes of a group, and its subscriptions by name.
fn draw_group(buf: &mut Buffer, group_area: &GroupArea, model: Model, view: &View) {
    let (tree, theme) = (NodeTree::of(model), &view.theme);
    if !group_area.boxes.is_empty() {
        let area = Rect {
            height: group_area.incoming.y.saturating_sub(group_area.area.y),
            ..group_area.area
        };
        graph::render(buf, area, &tree, &group_area.boxes, view, "");
        widgets::lines(
            buf,
            group_area.incoming,
            incoming_subscriptions(model).map(|subscription| subscription_line(model, subscription, theme)),
        );
        return;
    }
    list::render(buf, group_area.area, &tree, view, "");
    // Indented like the second line of a node, where it has a line of its own.
    let indent = if group_area.incoming.x == group_area.area.x {
        "   "
    } else {
        " "
    };
    if let Some((text, style)) = describe_incoming_changes(
        model,
        group_area.incoming.width.saturating_sub(indent.len() as u16),
        theme,
    ) {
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
        span!(arrow.style; " {} ", arrow.ends[1]),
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
    let each: Vec<String> = unhealthy
        .iter()
        .map(|(from, arrow)| format!("{from} ({})", arrow.word))
        .collect();
    let misses = (!unhealthy.is_empty()).then(|| format!("misses {}", each.join(", ")));
    let all = gets.iter().chain(&misses).cloned().collect::<Vec<_>>().join(" · ");
    let shown = if prose::width(&all) <= usize::from(max_width) {
        all
    } else {
        misses.or(gets)?
    };
    (!shown.is_empty()).then(|| {
        (
            prose::clip(&shown, usize::from(max_width)),
            if unhealthy.is_empty() { theme.dim } else { theme.bad },
        )
    })
}

/// The subscriptions of two groups, between the boxes of their primaries.
fn draw_subscription_arrows(buf: &mut Buffer, area: Rect, lab: &Lab, [left, right]: [Rect; 2], theme: &Theme) {
    let (x, width) = (left.right() + 1, right.x.saturating_sub(left.right() + 2));
    // The word is over the upper line, and under the lower one.
    let rows = [
        (false, left.y, left.y + 1),
        (true, left.bottom() - 1, left.bottom() - 2),
    ];
    for (source, (back, word_at, line_at)) in lab.iter().zip(rows) {
        let is_outflow = |subscription: &&SubscriptionStatus| Some(&subscription.from) == source.group_name.as_ref();
        let Some(subscription) = lab.shared.drawn_subscriptions().find(is_outflow) else {
            continue;
        };
        let arrow = SubscriptionArrow::of(&lab.shared, subscription, theme);
        let word = prose::clip(&arrow.word, usize::from(width));
        draw_text_at(
            buf,
            area,
            x + (width - prose::width(&word) as u16) / 2,
            word_at,
            &word,
            arrow.style,
        );
        let mut path: Vec<(u16, u16)> = (x..x + width).map(|at| (at, line_at)).collect();
        if back {
            path.reverse();
        }
        let Some((end, stem)) = path.split_last() else { continue };
        for (x, y) in stem {
            draw_text_at(buf, area, *x, *y, arrow.line, arrow.style);
        }
        draw_text_at(buf, area, end.0, end.1, arrow.ends[usize::from(back)], arrow.style);
        if arrow.is_healthy && source.writer.pulse.commits > 0 {
            graph::draw_moving_dots(buf, area, stem, lab.shared.now, theme);
        }
    }
}

fn apply_error_lines(lab: &Lab, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let trouble = |subscription: &SubscriptionStatus| {
        let why = subscription.last_error.as_deref()?;
        Some(prose::wrap(
            &format!(
                "{} can't apply what {} wrote: {why}",
                subscription.to, subscription.from
            ),
            theme.bad,
            width,
        ))
    };
    lab.shared.drawn_subscriptions().filter_map(trouble).flatten().collect()
}
