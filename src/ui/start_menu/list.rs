//! The entries of the start screen's current page.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use super::{CORE_MARK, MenuEntry, Page, StartMenu};
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets::{self, Cell};

/// Columns before a title: the cursor, and in a list with numbers also the tick, the number and the core path's mark.
const PLAIN_INDENT: u16 = 2;
const NUMBERED_INDENT: u16 = 9;
/// Sets a summary apart from the titles, also without colours.
const SUMMARY_INDENT: u16 = 2;

/// A line of the list. The numbers are indexes into the visible entries.
enum Row {
    Gap,
    Heading(String),
    Title(usize),
    Summary(usize, String),
}

impl Row {
    fn entry_index(&self) -> Option<usize> {
        match self {
            Self::Title(index) | Self::Summary(index, _) => Some(*index),
            Self::Gap | Self::Heading(_) => None,
        }
    }
}

impl Page {
    /// A long page has headings, and explains only the selected entry. The others explain every entry.
    fn is_long(self) -> bool {
        matches!(self, Self::Lessons | Self::Recordings)
    }

    fn has_numbers(self) -> bool {
        !matches!(self, Self::Home | Self::Sandboxes)
    }

    fn indent(self) -> u16 {
        if self.has_numbers() {
            NUMBERED_INDENT
        } else {
            PLAIN_INDENT
        }
    }
}

pub(super) fn group_heading(menu: &StartMenu, group: &str) -> String {
    let lessons = || menu.lessons.iter().filter(|lesson| lesson.group == group);
    match lessons().filter(|lesson| lesson.is_played()).count() {
        0 => group.to_owned(),
        played => format!("{group}: {played} of {} played", lessons().count()),
    }
}

fn rows(menu: &StartMenu, area: Rect) -> Vec<Row> {
    let is_long = menu.page.is_long();
    let summary_width = usize::from(area.width.saturating_sub(menu.page.indent() + SUMMARY_INDENT));
    let mut rows = Vec::new();
    let mut group = "";

    for (index, entry) in menu.visible_entries().into_iter().enumerate() {
        let starts_group = is_long && menu.search.is_none() && entry.group != group;
        if index > 0 && (starts_group || !is_long) {
            rows.push(Row::Gap);
        }
        if starts_group {
            group = &entry.group;
            rows.push(Row::Heading(group_heading(menu, group)));
        }

        rows.push(Row::Title(index));
        if index == menu.selected || !is_long {
            let lines = prose::wrap_plain(&entry.summary, summary_width);
            rows.extend(lines.into_iter().map(|line| Row::Summary(index, line)));
        }
    }

    if !is_long && rows.len() > area.height.into() {
        rows.retain(|row| !matches!(row, Row::Gap));
    }
    rows
}

/// Keeps the selected entry in the middle, so that the rest of its part is visible.
fn first_visible_row(rows: &[Row], selected: usize, height: u16) -> usize {
    let is_selected = |row: &Row| row.entry_index() == Some(selected);
    let title = rows.iter().position(is_selected).unwrap_or(0);
    let last = rows.iter().rposition(is_selected).unwrap_or(0);

    let end = (last + usize::from(height / 2).max(1)).min(rows.len());
    end.saturating_sub(height.into()).min(title)
}

pub(super) fn draw(buf: &mut Buffer, area: Rect, menu: &StartMenu, theme: &Theme) {
    let entries = menu.visible_entries();
    if entries.is_empty() {
        return widgets::line(buf, area, "Nothing matches. Try another word, or a shorter one.");
    }

    let rows = rows(menu, area);
    let first = first_visible_row(&rows, menu.selected, area.height);
    for (row, line) in rows[first..].iter().zip(area.rows()) {
        match row {
            Row::Gap => {}
            Row::Heading(text) => widgets::line(buf, line, Span::styled(text, theme.title)),
            Row::Title(index) => {
                let cells = title_cells(entries[*index], menu.page, line.width, theme);
                widgets::draw_list_row(buf, line, *index == menu.selected, &cells, theme);
            }
            Row::Summary(_, text) => {
                let x = line.x + menu.page.indent() + SUMMARY_INDENT;
                widgets::draw_text_at(buf, line, x, line.y, text, theme.dim);
            }
        }
    }

    // The layout leaves a blank line above and below the list.
    let mut draw_marker = |y, text| {
        widgets::draw_right_aligned(buf, Rect { y, height: 1, ..area }, Line::styled(text, theme.key));
    };
    if first > 0 {
        draw_marker(area.top().saturating_sub(1), "▲ more");
    }
    if rows.len() > first + usize::from(area.height) {
        draw_marker(area.bottom(), "▼ more");
    }
}

fn title_cells<'a>(entry: &'a MenuEntry, page: Page, width: u16, theme: &Theme) -> Vec<Cell<'a>> {
    let mut cells = Vec::new();
    if page.has_numbers() {
        cells.extend([
            Cell::new(1, if entry.is_played() { "✔" } else { "" }, theme.good),
            Cell::new(2, entry.number_label(), theme.key),
            Cell::new(1, if entry.is_core { CORE_MARK } else { "" }, theme.primary),
        ]);
    }

    let (remark, remark_style) = remark(entry, page, theme);
    let remark_width = (prose::width(&remark) as u16).min(width / 2);
    let title_width = width.saturating_sub(page.indent() + remark_width + 1);
    let title_style = if page.is_long() { Style::new() } else { theme.strong };
    cells.push(Cell::new(title_width, &entry.title, title_style));
    cells.push(Cell::new(remark_width, remark, remark_style));
    cells
}

/// The text at the right end of an entry's line.
fn remark(entry: &MenuEntry, page: Page, theme: &Theme) -> (String, Style) {
    if let Some(missing) = &entry.missing {
        (format!("needs {missing}"), theme.warn)
    } else if let Some((points, max_points)) = entry.points {
        (format!("{points}/{max_points} pts"), theme.strong)
    } else if let Some(minutes) = entry.minutes {
        (format!("{minutes} min"), theme.dim)
    } else if page == Page::Sandboxes {
        (entry.command.clone().unwrap_or_default(), theme.code)
    } else {
        (String::new(), theme.dim)
    }
}

/// The entry that is drawn at this position of the screen.
pub(super) fn entry_index_at(area: Rect, menu: &StartMenu, position: Position) -> Option<usize> {
    if !area.contains(position) {
        return None;
    }

    let rows = rows(menu, area);
    let first = first_visible_row(&rows, menu.selected, area.height);
    rows.get(first + usize::from(position.y - area.y))?.entry_index()
}
