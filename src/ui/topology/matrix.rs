//! Four or more groups: arrows between boxes would cross, so the subscriptions are a matrix. Writes go from a row's group to a column's.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Span;

use crate::model::primaries::subscriptions::SubscriptionStatus;
use crate::model::{Lab, Model, Shared};
use crate::ui::subscriptions::SubscriptionArrow;
use crate::ui::theme::Theme;
use crate::ui::topology::mesh::{self, GroupArea, NAMED};
use crate::ui::view::View;
use crate::ui::widgets::{self, draw_text_at};
use crate::ui::{metrics, prose};

/// The narrowest and the widest cell, with the blank before it.
const CELLS: (u16, u16) = (2, 13);
/// How much wider a standby's line is than its primary's.
const STANDBY_INDENT: u16 = 5;

/// Where the matrix is drawn.
pub(super) struct Matrix {
    /// The line with the names of the subscribing groups.
    heading: Rect,
    /// The line of each publishing group.
    lines: Vec<u16>,
    /// Columns of a cell. The cells end at the heading's right edge.
    cell: u16,
    /// Whether the nodes are boxes above it; else each line begins with its group's primary.
    is_below_boxes: bool,
}

/// The matrix and the areas of the groups' nodes. None for fewer than four groups, without subscriptions, or where it doesn't fit.
pub(super) fn layout(area: Rect, lab: &Lab, view: &View) -> Option<(Vec<GroupArea>, Matrix)> {
    let groups = lab.group_count() as u16;
    let standbys = |model: Model| model.nodes.len().saturating_sub(1) as u16;
    let names = NAMED
        + if lab.iter().any(|model| standbys(model) > 0) {
            STANDBY_INDENT
        } else {
            0
        };
    let cell = (area.width.checked_sub(names)? / groups).min(CELLS.1);
    let spare = area.height.checked_sub(groups + 1)?;
    if groups < 4 || cell < CELLS.0 || !lab.shared.has_drawn_subscriptions() {
        return None;
    }
    if let Some(parts) = mesh::side_by_side_layout(widgets::top_rows(area, spare), lab, 0, 0) {
        let bottom = parts
            .iter()
            .flat_map(|part| &part.boxes)
            .map(|rect| rect.bottom())
            .max()?;
        let y = (bottom + 1).min(area.y + spare);
        let heading = widgets::centred_area(Rect { y, height: 1, ..area }, (NAMED + groups * cell, 1));
        return Some((
            parts,
            Matrix {
                heading,
                lines: (y + 1..=y + groups).collect(),
                cell,
                is_below_boxes: true,
            },
        ));
    }
    // Where not all standbys have a line, those of the group shown get what is left.
    let all_fit = lab.iter().map(standbys).sum::<u16>() <= spare;
    let (mut parts, mut lines, mut y) = (Vec::new(), Vec::new(), area.y + 1);
    for model in lab.iter() {
        let height = 1 + if all_fit || model.number == view.group {
            standbys(model).min(spare)
        } else {
            0
        };
        parts.push(GroupArea::list(Rect {
            y,
            height,
            width: area.width - groups * cell,
            ..area
        }));
        lines.push(y);
        y += height;
    }
    Some((
        parts,
        Matrix {
            heading: widgets::top_rows(area, 1),
            lines,
            cell,
            is_below_boxes: false,
        },
    ))
}

impl Matrix {
    pub(super) fn draw(&self, buf: &mut Buffer, lab: &Lab, theme: &Theme) {
        let (names, heading) = (&lab.shared.group_names, self.heading);
        let left = heading.right() - names.len() as u16 * self.cell;
        let width = usize::from(self.cell - 1);
        draw_text_at(buf, heading, heading.x + 1, heading.y, "from ↓", theme.dim);
        draw_text_at(buf, heading, left - 4, heading.y, "to →", theme.dim);
        let columns = || (left + 1..).step_by(usize::from(self.cell)).zip(names);
        for (x, to) in columns() {
            // The first letter says more than an ellipsis alone.
            let name = if width > 1 {
                prose::clip(to.as_str(), width)
            } else {
                to.as_str().chars().take(1).collect()
            };
            draw_text_at(buf, heading, x, heading.y, &name, theme.title);
        }
        for (y, from) in self.lines.iter().copied().zip(names) {
            let line = Rect { y, ..heading };
            if self.is_below_boxes {
                draw_text_at(
                    buf,
                    line,
                    line.x + 1,
                    y,
                    &prose::clip(from.as_str(), usize::from(NAMED - 1)),
                    theme.title,
                );
            }
            for (x, to) in columns() {
                let found = lab
                    .shared
                    .drawn_subscriptions()
                    .find(|one| one.from == *from && one.to == *to);
                let text = match found {
                    Some(subscription) => cell_text(&lab.shared, subscription, width, theme),
                    None => Span::styled(if from == to { "·" } else { "–" }, theme.dim),
                };
                draw_text_at(buf, line, x, y, &text.content, text.style);
            }
        }
    }
}

/// An arrow with the age of the newest change that has arrived, or what is wrong, as far as there is space.
fn cell_text(lab: &Shared, subscription: &SubscriptionStatus, width: usize, theme: &Theme) -> Span<'static> {
    let arrow = SubscriptionArrow::of(lab, subscription, theme);
    let age = subscription
        .age_us
        .filter(|_| arrow.is_healthy)
        .map(metrics::format_micros);
    let (word, end) = (age.unwrap_or(arrow.word), arrow.ends[0]);
    let first_word = word
        .split(' ')
        .next()
        .filter(|first| *first == "silent")
        .unwrap_or(&word);
    let texts = [
        format!("{end} {word}"),
        format!("{end} {first_word}"),
        format!("{}{end}", arrow.line),
    ];
    Span::styled(
        prose::first_fitting(texts, width).unwrap_or_else(|| end.to_owned()),
        arrow.style,
    )
}
