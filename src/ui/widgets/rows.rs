//! The one way in which a panel is cut. The panel ranks its lines, and [`fit`] keeps the most important ones.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;

use crate::theme::Theme;
use crate::widgets;

/// How many of a panel's essential lines didn't fit.
pub type Shortfall = usize;

/// How much a line matters. Within each kind, the lowest rank matters most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Importance {
    /// An essential line that also stays when the panel is scrolled.
    Heading,
    /// The lesson's step refers to it, or it is the panel's own point.
    Essential(usize),
    Ordinary(usize),
    /// It is dropped without a mark, and together with all other details of its rank.
    Detail(usize),
}

impl Importance {
    pub(crate) fn essential_if(is_essential: bool) -> Self {
        if is_essential {
            Self::Essential(0)
        } else {
            Self::Ordinary(0)
        }
    }

    pub(crate) fn is_essential(self) -> bool {
        matches!(self, Self::Heading | Self::Essential(_))
    }

    fn is_detail(self) -> bool {
        matches!(self, Self::Detail(_))
    }
}

/// Where a panel says that it was cut.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mark {
    /// This takes the place of a line, unless there is only one.
    InLastLine,
    /// This costs no line: it is on the frame, or in a row that would stay empty.
    Elsewhere,
}

pub(crate) struct Fitted<T> {
    /// In their original order.
    pub shown: Vec<T>,
    pub shortfall: Shortfall,
    /// How many lines scrolling down would reveal.
    hidden: usize,
}

impl<T> Fitted<T> {
    /// None if nothing but details was dropped.
    pub(crate) fn mark(&self, theme: &Theme) -> Option<Line<'static>> {
        (self.hidden > 0).then(|| Line::styled(format!("▼ {} more", self.hidden), theme.key))
    }
}

/// Keeps as many lines as fit into `height`. Scrolling skips the most important ones.
pub(crate) fn fit<T>(lines: Vec<(Importance, T)>, height: usize, scrolled: usize, mark: Mark) -> Fitted<T> {
    let mut ranked: Vec<(Importance, usize)> = lines.iter().map(|(importance, _)| *importance).zip(0..).collect();
    ranked.sort_unstable();
    while ranked.len() > height
        && let Some(&(least, _)) = ranked.last()
        && least.is_detail()
    {
        ranked.retain(|(importance, _)| *importance != least);
    }

    let headings = ranked.partition_point(|(importance, _)| *importance == Importance::Heading);
    let skipped = scrolled.min(ranked.len().saturating_sub(height.max(headings)));
    ranked.drain(headings..headings + skipped);
    let needs_line = mark == Mark::InLastLine && ranked.len() > height && height > 1;
    let dropped = ranked.split_off(ranked.len().min(height - usize::from(needs_line)));

    let is_kept = |position: &usize| ranked.iter().any(|(_, kept)| kept == position);
    let shown = (0..).zip(lines).filter(|(position, _)| is_kept(position));
    Fitted {
        shown: shown.map(|(_, (_, line))| line).collect(),
        shortfall: dropped
            .iter()
            .filter(|(importance, _)| importance.is_essential())
            .count(),
        hidden: dropped.len(),
    }
}

/// Fits a table's items into an area, and marks a cut in its last line. Each item comes with its first row.
pub(crate) fn lay_out<T>(
    buf: &mut Buffer,
    area: Rect,
    items: impl IntoIterator<Item = (Importance, T)>,
    (lines_per_item, scrolled): (usize, usize),
    theme: &Theme,
) -> (Vec<(T, Rect)>, Shortfall) {
    let height = usize::from(area.height);
    let has_spare_line = !height.is_multiple_of(lines_per_item);
    let mark = if has_spare_line {
        Mark::Elsewhere
    } else {
        Mark::InLastLine
    };
    let fitted = fit(items.into_iter().collect(), height / lines_per_item, scrolled, mark);
    if height > 1
        && let Some(mark) = fitted.mark(theme)
    {
        widgets::line(buf, widgets::last_row(area), mark);
    }

    let rows = area.rows().step_by(lines_per_item);
    (fitted.shown.into_iter().zip(rows).collect(), fitted.shortfall)
}

#[cfg(test)]
mod tests {
    use super::Importance::{Detail, Essential, Ordinary};
    use super::*;

    #[test]
    fn the_least_important_lines_go_first_and_the_order_stays() {
        let ranks = [
            Detail(0),
            Ordinary(0),
            Essential(1),
            Detail(0),
            Ordinary(1),
            Essential(0),
        ];
        for (height, scrolled, mark, expected) in [
            (6, 0, Mark::InLastLine, ("abcdef", 0, 0)),
            (5, 0, Mark::InLastLine, ("bcef", 0, 0)),
            (3, 0, Mark::Elsewhere, ("bcf", 1, 0)),
            (3, 0, Mark::InLastLine, ("cf", 2, 0)),
            (3, 9, Mark::InLastLine, ("bce", 0, 0)),
            (2, 0, Mark::InLastLine, ("f", 3, 1)),
            (0, 0, Mark::InLastLine, ("", 4, 2)),
        ] {
            let fitted = fit(ranks.into_iter().zip('a'..).collect(), height, scrolled, mark);
            let shown = String::from_iter(&fitted.shown);
            assert_eq!((shown.as_str(), fitted.hidden, fitted.shortfall), expected, "{height}");
        }
    }
}
