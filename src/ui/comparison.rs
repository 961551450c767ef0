//! The last comparison: a bar for the main metric, the other metrics as far as they fit, and notes on how to read them.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Span;

use crate::model::Model;
use crate::model::work::comparison::{ComparisonColumn, ComparisonTable};
use crate::ui::prose;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{self, Cell};

/// The narrowest and the widest bar.
const BAR: (u16, u16) = (8, 40);
/// Below this width numbers come before bars: they say more.
const NARROW: u16 = 60;
/// The widest name.
const NAME: usize = 26;

pub(super) fn title(model: Model) -> String {
    model
        .shared
        .comparisons
        .last()
        .map_or("Compared".to_owned(), |table| format!("Compared · {}", table.subject))
}

pub(super) fn render(buf: &mut Buffer, inner: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    let Some(table) = model.shared.comparisons.last() else {
        return widgets::draw_placeholder(buf, inner, "No comparison yet. Try `compare statements`.", theme);
    };
    let inner = widgets::inset_horizontally(inner, 1);
    if inner.height == 0 || table.cases.is_empty() {
        return widgets::draw_placeholder(buf, inner, "Measuring …", theme);
    }
    let widths = Widths::of(table, inner.width);
    let heads = widths
        .columns
        .iter()
        .map(|(column, width)| Cell::right_aligned(*width, column.short_heading(), theme.dim));
    widgets::draw_row(buf, inner, &widths.row_cells("", heads, Span::raw("")));
    let most = table
        .cases
        .iter()
        .filter_map(|case| case.values.first())
        .map(|(_, value)| *value)
        .fold(0.0, f64::max);
    let body = widgets::skip_top_rows(inner, 1);
    let first = view
        .scroll_offset(Panel::Compared)
        .min(table.cases.len().saturating_sub(body.height.into()));
    for (case, row) in table.cases.iter().skip(first).zip(body.rows()) {
        let share = case
            .values
            .first()
            .filter(|_| most > 0.0)
            .map_or(0.0, |(_, value)| value / most);
        let bar = if share > 0.0 {
            (share * f64::from(widths.bar)).round().max(1.0) as usize
        } else {
            0
        };
        let values = widths.columns.iter().enumerate().map(|(at, (column, width))| {
            Cell::right_aligned(
                *width,
                case.format_value(*column),
                if at == 0 { theme.strong } else { theme.dim },
            )
        });
        widgets::draw_row(
            buf,
            row,
            &widths.row_cells(&case.label, values, Span::styled("█".repeat(bar), theme.strong)),
        );
    }
    let notes = prose::wrap(&table.notes.join(" "), theme.dim, usize::from(inner.width));
    widgets::lines(buf, widgets::skip_top_rows(body, table.cases.len() as u16 + 1), notes);
}

struct Widths {
    name: u16,
    columns: Vec<(ComparisonColumn, u16)>,
    bar: u16,
}

impl Widths {
    fn of(table: &ComparisonTable, width: u16) -> Self {
        let widest = |texts: &mut dyn Iterator<Item = usize>| texts.max().unwrap_or(0) as u16;
        let name = widest(&mut table.cases.iter().map(|case| prose::width(&case.label).min(NAME)));
        let need = |column: ComparisonColumn| {
            let values = table.cases.iter().filter_map(|case| case.get(column));
            widest(
                &mut values
                    .map(|value| prose::width(&column.format_value(value)))
                    .chain([prose::width(column.short_heading())]),
            )
        };
        let mut left = width.saturating_sub(name + 1);
        let mut columns = Vec::new();
        for column in table.columns() {
            let need = need(column) + 1;
            // The first metric and its bar come before all others.
            let bar_width = if columns.is_empty() || width < NARROW {
                0
            } else {
                BAR.0 + 1
            };
            if left < need + bar_width {
                break;
            }
            left -= need;
            columns.push((column, need - 1));
        }
        Self {
            name,
            columns,
            bar: left.saturating_sub(1).min(BAR.1),
        }
    }

    /// A row: the name, the first metric, its bar if it fits, and the other metrics.
    fn row_cells<'a>(&self, name: &'a str, metrics: impl Iterator<Item = Cell<'a>>, bar: Span<'a>) -> Vec<Cell<'a>> {
        let mut cells: Vec<Cell> = std::iter::once(Cell::new(self.name, name, Style::new()))
            .chain(metrics)
            .collect();
        if cells.len() > 1 && self.bar >= BAR.0 {
            cells.insert(2, Cell::new(self.bar, bar.content, bar.style));
        }
        cells
    }
}
