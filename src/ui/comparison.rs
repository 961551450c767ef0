//! The last comparison: a bar for the figure that matters most, the others as far as there is room, and what one must know to read them.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::model::Model;
use crate::model::work::comparison::{Column, Comparison};
use crate::ui::prose;
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{self, Cell};

/// The narrowest and the widest bar.
const BAR: (u16, u16) = (8, 40);
/// Below this width figures come before bars: they say more.
const NARROW: u16 = 60;
/// The widest name.
const NAME: usize = 26;

pub(super) fn title(model: Model) -> String {
    model.shared.measured.last().map_or("Compared".to_owned(), |table| format!("Compared · {}", table.subject))
}

pub(super) fn render(buf: &mut Buffer, inner: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    let Some(table) = model.shared.measured.last() else {
        widgets::hollow(buf, inner, "Nothing was compared yet. `compare statements` is one way to begin.", theme);
        return;
    };
    let inner = widgets::inset(inner, 1);
    if inner.height == 0 || table.cases.is_empty() {
        return widgets::hollow(buf, inner, "Measuring …", theme);
    }
    let widths = Widths::of(table, inner.width);
    let heads = widths.columns.iter().map(|(column, _)| column.head().to_owned()).collect();
    widths.draw(buf, inner, inner.y, &Line { name: "", values: heads, styles: [theme.dim; 3], bar: 0 });
    let most = table.cases.iter().filter_map(|case| case.figures.first()).map(|(_, value)| *value).fold(0.0, f64::max);
    let room = usize::from(inner.height - 1);
    let first = view.scrolled(Panel::Compared).min(table.cases.len().saturating_sub(room));
    for (case, y) in table.cases.iter().skip(first).take(room).zip(inner.y + 1..) {
        let values = widths.columns.iter().map(|(column, _)| case.shown(*column)).collect();
        let share = case.figures.first().filter(|_| most > 0.0).map_or(0.0, |(_, value)| value / most);
        let bar = (share * f64::from(widths.bar)).round() as u16;
        let bar = if share > 0.0 { bar.max(1) } else { 0 };
        let styles = [Style::new(), theme.strong, theme.dim];
        widths.draw(buf, inner, y, &Line { name: &case.told, values, styles, bar });
    }
    notes(buf, widgets::below(inner, 1 + table.cases.len() as u16), table, theme);
}

fn notes(buf: &mut Buffer, area: Rect, table: &Comparison, theme: &Theme) {
    if area.height > 1 {
        let text = table.notes.join(" ");
        widgets::lines(buf, widgets::below(area, 1), prose::wrap(&text, theme.dim, usize::from(area.width)));
    }
}

struct Widths {
    name: u16,
    columns: Vec<(Column, u16)>,
    bar: u16,
}

impl Widths {
    fn of(table: &Comparison, width: u16) -> Self {
        let widest = |texts: &mut dyn Iterator<Item = usize>| texts.max().unwrap_or(0) as u16;
        let name = widest(&mut table.cases.iter().map(|case| prose::width(&case.told).min(NAME)));
        let need = |column: Column| {
            let values = table.cases.iter().filter_map(|case| case.get(column));
            widest(&mut values.map(|value| prose::width(&column.shown(value))).chain([prose::width(column.head())]))
        };
        let mut left = width.saturating_sub(name + 1);
        let mut columns = Vec::new();
        for column in table.columns() {
            let need = need(column) + 1;
            // The first figure and its bar come before all others.
            let bar_room = if columns.is_empty() || width < NARROW { 0 } else { BAR.0 + 1 };
            if left < need + bar_room {
                break;
            }
            left -= need;
            columns.push((column, need - 1));
        }
        Self { name, columns, bar: left.saturating_sub(1).min(BAR.1) }
    }

    fn draw(&self, buf: &mut Buffer, area: Rect, y: u16, line: &Line) {
        let bars = "█".repeat(usize::from(line.bar));
        let mut cells = vec![Cell::new(self.name, line.name, line.styles[0])];
        for (i, ((_, width), value)) in self.columns.iter().zip(&line.values).enumerate() {
            cells.push(Cell::right(*width, value, line.styles[if i == 0 { 1 } else { 2 }]));
            if i == 0 && self.bar >= BAR.0 {
                cells.push(Cell::new(self.bar, &bars, line.styles[1]));
            }
        }
        widgets::row(buf, area, y, &cells);
    }
}

struct Line<'a> {
    name: &'a str,
    values: Vec<String>,
    /// Of the name, the first figure, and the others.
    styles: [Style; 3],
    bar: u16,
}
