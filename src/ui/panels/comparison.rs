//! The last comparison: a bar for the main metric, the other metrics as far as they fit, and notes on how to read them.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Span;
use replab_data::work::comparison::{ComparisonColumn, ComparisonTable};
use replab_lab::LabModel;

use crate::panels::lesson::mentions::Mentions;
use crate::text::prose;
use crate::view::{Panel, View};
use crate::widgets::rows::{self, Importance, Shortfall};
use crate::widgets::{self, Cell};

const MIN_BAR_WIDTH: u16 = 8;
const MAX_BAR_WIDTH: u16 = 40;
/// Below this width numbers come before bars: they say more.
const NARROW: u16 = 60;
const MAX_NAME_WIDTH: usize = 26;

pub(crate) fn title(model: LabModel) -> String {
    model
        .shared
        .comparisons
        .last()
        .map_or("Compared".to_owned(), |table| format!("Compared · {}", table.subject))
}

pub(crate) fn render(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let Some(table) = model.shared.comparisons.last() else {
        widgets::draw_placeholder(buf, inner, "No comparison yet. Try `compare statements`.", theme);
        return 0;
    };

    let inner = widgets::inset_horizontally(inner, 1);
    if inner.height == 0 || table.cases.is_empty() {
        widgets::draw_placeholder(buf, inner, "Measuring …", theme);
        return 0;
    }

    // A lesson's text says how to read the table, and only needs the columns that it mentions.
    let is_in_lesson = model.script().is_some() && view.focus != Panel::Compared;
    let mentions = Mentions::in_current_lesson(model);
    let is_mentioned = |column: ComparisonColumn| column.short_heading().split(' ').all(|word| mentions.contains(word));
    let widths = Widths::of(table, inner.width, |column| !is_in_lesson || is_mentioned(column));
    let heads = widths
        .columns
        .iter()
        .map(|(column, width)| Cell::right_aligned(*width, column.short_heading(), theme.dim));
    widgets::draw_row(buf, inner, &widths.row_cells("", heads, Span::raw("")));

    let greatest = table
        .cases
        .iter()
        .filter_map(|case| case.get(widths.bar_column()?))
        .fold(0.0, f64::max);
    let body = widgets::skip_top_rows(inner, 1);
    let ranked = table
        .cases
        .iter()
        .map(|case| (Importance::essential_if(mentions.contains(case.name.as_str())), case));
    let (visible, shortfall) = rows::lay_out(buf, body, ranked, (1, view.scroll_offset(Panel::Compared)), theme);

    for (case, row) in visible {
        let share = match widths.bar_column().and_then(|column| case.get(column)) {
            Some(value) if greatest > 0.0 => value / greatest,
            _ => 0.0,
        };
        let bar_width = if share > 0.0 {
            (share * f64::from(widths.bar)).round().max(1.0) as usize
        } else {
            0
        };
        let bar = Span::styled("█".repeat(bar_width), theme.strong);

        let values = widths.columns.iter().enumerate().map(|(at, (column, width))| {
            let style = if at == 0 { theme.strong } else { theme.dim };
            Cell::right_aligned(*width, case.format_value(*column), style)
        });
        widgets::draw_row(buf, row, &widths.row_cells(&case.label, values, bar));
    }

    if !is_in_lesson {
        let notes = prose::wrap(&table.notes.join(" "), theme.dim, usize::from(inner.width));
        widgets::lines(buf, widgets::skip_top_rows(body, table.cases.len() as u16 + 1), notes);
    }
    // The bars are the point of this panel.
    shortfall + usize::from(widths.bar < MIN_BAR_WIDTH)
}

struct Widths {
    name: u16,
    columns: Vec<(ComparisonColumn, u16)>,
    bar: u16,
}

impl Widths {
    /// The first column is always wanted.
    fn of(table: &ComparisonTable, width: u16, is_wanted: impl Fn(ComparisonColumn) -> bool) -> Self {
        let name_widths = table.cases.iter().map(|case| prose::width(&case.label));
        let name = name_widths.max().unwrap_or(0).min(MAX_NAME_WIDTH) as u16;
        let column_width = |column: ComparisonColumn| {
            let values = table.cases.iter().filter_map(|case| case.get(column));
            let value_widths = values.map(|value| prose::width(&column.format_value(value)));
            value_widths.fold(prose::width(column.short_heading()), usize::max) as u16
        };

        let mut left = width.saturating_sub(name + 1);
        let mut columns = Vec::new();
        let mut wanted = table.columns();
        // Between regions, the times of local queries differ only by noise.
        wanted.sort_by_key(|column| *column != ComparisonColumn::Abroad);
        for column in wanted {
            if !columns.is_empty() && !is_wanted(column) {
                continue;
            }

            let need = column_width(column) + 1;
            // The first metric and its bar come before all others.
            let bar_width = if columns.is_empty() || width < NARROW {
                0
            } else {
                MIN_BAR_WIDTH + 1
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
            bar: left.saturating_sub(1).min(MAX_BAR_WIDTH),
        }
    }

    fn bar_column(&self) -> Option<ComparisonColumn> {
        self.columns.first().map(|(column, _)| *column)
    }

    /// A row: the name, the first metric, its bar if it fits, and the other metrics.
    fn row_cells<'a>(&self, name: &'a str, metrics: impl Iterator<Item = Cell<'a>>, bar: Span<'a>) -> Vec<Cell<'a>> {
        let mut cells: Vec<Cell> = std::iter::once(Cell::new(self.name, name, Style::new()))
            .chain(metrics)
            .collect();
        if cells.len() > 1 && self.bar >= MIN_BAR_WIDTH {
            cells.insert(2, Cell::new(self.bar, bar.content, bar.style));
        }
        cells
    }
}
