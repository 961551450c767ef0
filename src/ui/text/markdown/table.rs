//! A Markdown table as lines. Where it is too wide, the widest columns wrap.

use pulldown_cmark::Alignment;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::text::prose;

const SEPARATOR: &str = " │ ";
const SEPARATOR_WIDTH: usize = 3;
/// Narrower columns can't be read: each row is then a list of its cells.
const MIN_WRAPPED_WIDTH: usize = 6;

type Cell = Vec<Span<'static>>;

#[derive(Default)]
pub(super) struct Table {
    /// One for each column.
    pub alignments: Vec<Alignment>,
    /// The first is the header.
    pub rows: Vec<Vec<Cell>>,
}

impl Table {
    /// `rule` is the style of the lines between the cells.
    pub(super) fn lines(&self, width: usize, rule: Style) -> Vec<Line<'static>> {
        let Some(widths) = self.column_widths(width) else {
            return self.lines_as_lists(width);
        };

        let mut lines = Vec::new();
        for (n, row) in self.rows.iter().enumerate() {
            let wrap = |(cell, width): (&Cell, &usize)| prose::wrap_spans(cell, *width, 0);
            let cells: Vec<Vec<Line>> = row.iter().zip(&widths).map(wrap).collect();
            for at in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
                let mut spans = Vec::new();
                for (column, (cell, width)) in cells.iter().zip(&widths).enumerate() {
                    if column > 0 {
                        spans.push(Span::styled(SEPARATOR, rule));
                    }
                    let line = cell.get(at).cloned().unwrap_or_default();
                    spans.extend(padded(line, *width, self.alignments[column]));
                }

                lines.push(Line::from(spans));
            }

            if n == 0 {
                let dashes: Vec<String> = widths.iter().map(|width| "─".repeat(*width)).collect();
                lines.push(Line::from(Span::styled(dashes.join("─┼─"), rule)));
            }
        }
        lines
    }

    /// None if the columns don't fit.
    fn column_widths(&self, width: usize) -> Option<Vec<usize>> {
        let count = self.alignments.len();
        let widest = |n: usize| {
            self.rows
                .iter()
                .filter_map(|row| row.get(n))
                .map(|cell| prose::width_of(cell))
                .max()
        };
        let wanted: Vec<usize> = (0..count).map(|n| widest(n).unwrap_or(0).max(1)).collect();
        let available = width.checked_sub(count.saturating_sub(1) * SEPARATOR_WIDTH)?;
        let fits = |limit: &usize| wanted.iter().map(|width| width.min(limit)).sum::<usize>() <= available;
        let limit = (MIN_WRAPPED_WIDTH..=available).rev().find(fits)?;
        Some(wanted.into_iter().map(|width| width.min(limit)).collect())
    }

    fn lines_as_lists(&self, width: usize) -> Vec<Line<'static>> {
        let Some((header, rows)) = self.rows.split_first() else {
            return Vec::new();
        };

        let mut lines = Vec::new();
        for row in rows {
            for (column, (name, cell)) in header.iter().zip(row).enumerate() {
                let mut spans = vec![Span::raw(if column == 0 { "• " } else { "  " })];
                if !name.is_empty() {
                    spans.extend(name.iter().cloned());
                    spans.push(Span::raw(": "));
                }
                spans.extend(cell.iter().cloned());
                lines.extend(prose::wrap_spans(&spans, width, 4));
            }
        }
        lines
    }
}

fn padded(line: Line<'static>, width: usize, alignment: Alignment) -> Vec<Span<'static>> {
    let spare = width.saturating_sub(line.width());
    let before = match alignment {
        Alignment::None | Alignment::Left => 0,
        Alignment::Center => spare / 2,
        Alignment::Right => spare,
    };

    let mut spans = vec![Span::raw(" ".repeat(before))];
    spans.extend(line.spans);
    spans.push(Span::raw(" ".repeat(spare - before)));
    spans
}
