//! Four or more groups: arrows between boxes would cross, so the subscriptions are a matrix. Writes go from a row's
//! group to a column's.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Span;
use replab_model::cluster::primaries::subscriptions::SubscriptionStatus;
use replab_model::{Lab, Model, Shared};

use crate::panels::subscriptions::SubscriptionArrow;
use crate::panels::topology::mesh::{self, GroupArea, NAME_WIDTH};
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::{self, draw_text_at};

/// The width of a cell includes the blank before it.
const MIN_CELL_WIDTH: u16 = 2;
const MAX_CELL_WIDTH: u16 = 13;
/// How much wider a standby's line is than its primary's.
const STANDBY_INDENT: u16 = 5;

/// Where the matrix is drawn.
pub(super) struct Matrix {
    /// The line with the names of the subscribing groups.
    heading: Rect,
    /// The line of each publishing group.
    lines: Vec<u16>,
    /// The cells end at the heading's right edge.
    cell_width: u16,
    /// Whether the nodes are boxes above it; else each line begins with its group's primary.
    is_below_boxes: bool,
}

/// The matrix and the areas of the groups' nodes. None for fewer than four groups, without subscriptions, or where it
/// doesn't fit.
pub(super) fn layout(area: Rect, lab: &Lab, view: &View) -> Option<(Vec<GroupArea>, Matrix)> {
    let groups = lab.group_count() as u16;
    let standbys = |model: Model| model.nodes.len().saturating_sub(1) as u16;
    let has_standbys = lab.iter().any(|model| standbys(model) > 0);
    let names_width = if has_standbys {
        NAME_WIDTH + STANDBY_INDENT
    } else {
        NAME_WIDTH
    };
    let cell_width = (area.width.checked_sub(names_width)? / groups).min(MAX_CELL_WIDTH);
    let spare = area.height.checked_sub(groups + 1)?;
    if groups < 4 || cell_width < MIN_CELL_WIDTH || !lab.shared.has_drawn_subscriptions() {
        return None;
    }

    if let Some(parts) = mesh::side_by_side_layout(widgets::top_rows(area, spare), lab, 0, 0) {
        let bottom = parts
            .iter()
            .flat_map(|part| &part.boxes)
            .map(|rect| rect.bottom())
            .max()?;
        let y = (bottom + 1).min(area.y + spare);
        let matrix = Matrix {
            heading: widgets::centred_area(Rect { y, height: 1, ..area }, (NAME_WIDTH + groups * cell_width, 1)),
            lines: (y + 1..=y + groups).collect(),
            cell_width,
            is_below_boxes: true,
        };
        return Some((parts, matrix));
    }

    // Where not all standbys have a line, those of the group shown get what is left.
    let all_fit = lab.iter().map(standbys).sum::<u16>() <= spare;
    let mut parts = Vec::new();
    let mut lines = Vec::new();
    let mut y = area.y + 1;
    for model in lab.iter() {
        let height = if all_fit || model.number == view.group {
            1 + standbys(model).min(spare)
        } else {
            1
        };

        parts.push(GroupArea::list(Rect {
            y,
            height,
            width: area.width - groups * cell_width,
            ..area
        }));
        lines.push(y);
        y += height;
    }

    let matrix = Matrix {
        heading: widgets::top_rows(area, 1),
        lines,
        cell_width,
        is_below_boxes: false,
    };
    Some((parts, matrix))
}

impl Matrix {
    pub(super) fn draw(&self, buf: &mut Buffer, lab: &Lab, theme: &Theme) {
        let names = &lab.shared.group_names;
        let heading = self.heading;
        let left = heading.right() - names.len() as u16 * self.cell_width;
        let width = usize::from(self.cell_width - 1);
        let columns = || (left + 1..).step_by(usize::from(self.cell_width)).zip(names);

        draw_text_at(buf, heading, heading.x + 1, heading.y, "from ↓", theme.dim);
        draw_text_at(buf, heading, left - 4, heading.y, "to →", theme.dim);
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
                let name = prose::clip(from.as_str(), usize::from(NAME_WIDTH - 1));
                draw_text_at(buf, line, line.x + 1, y, &name, theme.title);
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
fn cell_text(shared: &Shared, subscription: &SubscriptionStatus, width: usize, theme: &Theme) -> Span<'static> {
    let arrow = SubscriptionArrow::of(shared, subscription, theme);
    let word = match subscription.age_us {
        Some(age_us) if arrow.is_healthy => metrics::format_micros(age_us),
        _ => arrow.word,
    };
    let short_word = arrow.short_word.unwrap_or(&word);

    let head = arrow.right_head;
    let texts = [
        format!("{head} {word}"),
        format!("{head} {short_word}"),
        format!("{}{head}", arrow.line),
    ];
    let text = prose::first_fitting(texts, width).unwrap_or_else(|| head.to_owned());
    Span::styled(text, arrow.style)
}
