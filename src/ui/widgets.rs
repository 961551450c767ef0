//! Building blocks that all panels share: frames, rows of columns, choices, badges, spinners, windows.

use std::borrow::Cow;

use ratatui::buffer::{self, Buffer};
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Widget};
use replab_data::Stamp;
use replab_data::tone::Tone;

use crate::input::keys::Key;
use crate::text::prose;
use crate::theme::Theme;

pub(crate) mod columns;
pub(crate) mod node_badge;
pub(crate) mod pane;
pub(crate) mod plot;
pub(crate) mod rows;

pub(super) fn spinner_frame(now: Stamp) -> &'static str {
    const FRAMES: [&str; 10] = ["⠋", "⠙", "⠹", "⠸", "⠼", "⠴", "⠦", "⠧", "⠇", "⠏"];
    FRAMES[(now.0 / 100_000 % 10) as usize]
}

/// Writes text from (x, y) on, never outside `area`.
pub(super) fn draw_text_at(buf: &mut Buffer, area: Rect, x: u16, y: u16, text: &str, style: Style) {
    let area = area.intersection(buf.area);
    if x < area.left() || x >= area.right() || y < area.top() || y >= area.bottom() {
        return;
    }

    let available = usize::from(area.right() - x);
    if has_one_column_per_char(text) {
        let start = buf.index_of(x, y);
        fill_cells(&mut buf.content[start..start + available], text, style);
    } else {
        buf.set_stringn(x, y, text, available, style);
    }
}

/// Whether a text has only ASCII, lines and blocks. Most have, and then need no search for graphemes and their widths,
/// which is a large part of a frame's time.
fn has_one_column_per_char(text: &str) -> bool {
    text.chars().all(|c| matches!(c, ' '..='~' | '·' | '─'..='▟'))
}

/// Writes one character into each cell, as many as fit. Returns the cells after them.
fn fill_cells<'a>(cells: &'a mut [buffer::Cell], text: &str, style: Style) -> &'a mut [buffer::Cell] {
    let mut count = 0;
    for (cell, symbol) in cells.iter_mut().zip(text.chars()) {
        cell.set_char(symbol).set_style(style);
        count += 1;
    }
    &mut cells[count..]
}

/// The same as [`Line::render`], but faster for most lines.
fn draw_line(buf: &mut Buffer, row: Rect, line: &Line<'_>) {
    let row = top_rows(row.intersection(buf.area), 1);
    let is_empty = row.is_empty() || line.spans.iter().all(|span| span.content.is_empty());
    let is_simple = line.alignment.is_none() && line.spans.iter().all(|span| has_one_column_per_char(&span.content));
    if is_empty || !is_simple {
        line.render(row, buf);
        return;
    }

    if line.style != Style::new() {
        buf.set_style(row, line.style);
    }
    let start = buf.index_of(row.x, row.y);
    let mut cells = &mut buf.content[start..start + usize::from(row.width)];
    for span in &line.spans {
        cells = fill_cells(cells, &span.content, span.style);
    }
}

/// Writes lines from the top of `area` on, and returns the area below them. Where text is left out, because a line is
/// too wide or there are too many, it ends in `…`.
pub(super) fn lines<'a>(buf: &mut Buffer, area: Rect, lines: impl IntoIterator<Item = Line<'a>>) -> Rect {
    let width = usize::from(area.width);
    let mut lines = lines.into_iter();
    let mut rest = area;
    for row in area.rows() {
        let Some(mut line) = lines.next() else { break };
        rest = skip_top_rows(rest, 1);

        if prose::loses_text(&line, width) {
            prose::end_in_mark(&mut line, "…", width);
        } else if rest.is_empty() && lines.any(|hidden| prose::loses_text(&hidden, 0)) {
            prose::end_in_ellipsis(&mut line, width);
        }
        draw_line(buf, row, &line);
    }
    rest
}

/// Like [`lines`], but if the text doesn't fit, it ends with `offer`, which says how to see the rest.
pub(super) fn draw_text_or_offer(buf: &mut Buffer, area: Rect, mut text: Vec<Line<'_>>, offer: &str) {
    let height = usize::from(area.height);
    if text.len() > height && !offer.is_empty() {
        text.truncate(height);
        if let Some(last) = text.last_mut() {
            prose::end_in_mark(last, &format!(" … ({offer})"), area.width.into());
        }
    }
    lines(buf, area, text);
}

/// Writes a line at the top of `area`.
pub(super) fn line<'a>(buf: &mut Buffer, area: Rect, line: impl Into<Line<'a>>) {
    lines(buf, area, [line.into()]);
}

/// Writes a line at the top of `area`, so that it ends at the right edge.
pub(super) fn draw_right_aligned(buf: &mut Buffer, area: Rect, text: Line<'_>) {
    let width = (text.width() as u16).min(area.width);
    let right_part = Rect {
        x: area.right() - width,
        width,
        ..area
    };
    line(buf, right_part, text);
}

/// Writes lines in the middle of `area`.
pub(super) fn draw_centred(buf: &mut Buffer, area: Rect, text: Vec<Line<'_>>) {
    let top = area.height.saturating_sub(text.len() as u16) / 2;
    lines(buf, skip_top_rows(area, top), text.into_iter().map(Line::centered));
}

/// Writes a window's text from `first_line` on, or its last page if that line is too far down. If more follows, the
/// frame below `area` gets an arrow.
pub(super) fn draw_scrolled_text(buf: &mut Buffer, area: Rect, text: Vec<Line<'_>>, first_line: usize) {
    let height = usize::from(area.height);
    let last_page = text.len().saturating_sub(height);
    lines(buf, area, text.into_iter().skip(first_line.min(last_page)).take(height));

    if first_line < last_page {
        let mark = if area.width >= 70 { " ▼ more " } else { "▼" };
        draw_right_aligned(
            buf,
            Rect {
                y: area.bottom(),
                height: 1,
                ..area
            },
            mark.into(),
        );
    }
}

/// The frame of a panel. The focused one's title has a mark and is in reverse, so that it needs no colour.
pub(super) fn panel_block<'a>(title: impl Into<Line<'a>>, focused: bool, theme: &Theme) -> Block<'a> {
    let mut spans = vec![Span::raw(if focused { "▸" } else { " " })];
    spans.extend(title.into().spans);
    spans.push(Span::raw(" "));
    let (border, title) = if focused {
        (theme.focus, theme.key.reversed())
    } else {
        (theme.border, theme.title)
    };

    Block::bordered()
        .border_type(BorderType::Rounded)
        .border_style(border)
        .title(Line::from(spans).style(title))
}

/// Draws a panel's frame with its title, and returns the area inside.
pub(super) fn draw_panel_frame<'a>(
    buf: &mut Buffer,
    area: Rect,
    title: impl Into<Line<'a>>,
    focused: bool,
    theme: &Theme,
) -> Rect {
    let block = panel_block(title, focused, theme);
    let inner = block.inner(area);
    block.render(area, buf);
    inner
}

/// The widest note that fits in the corner of a frame, next to the title.
fn max_corner_note_width(area: Rect) -> usize {
    usize::from(area.width).saturating_sub(23)
}

/// A note in the upper right of a frame, if it fits.
pub(super) fn draw_top_corner_note(buf: &mut Buffer, area: Rect, note: Line<'_>) {
    if note.width() <= max_corner_note_width(area) {
        draw_note_on_border(buf, area, area.y, note);
    }
}

pub(super) fn draw_bottom_corner_note(buf: &mut Buffer, area: Rect, note: Line<'_>) {
    if note.width() + 6 <= usize::from(area.width) && area.height > 2 {
        draw_note_on_border(buf, area, area.bottom() - 1, note);
    }
}

pub(super) fn draw_note_on_border(buf: &mut Buffer, area: Rect, y: u16, note: Line<'_>) {
    let spans = note.spans.into_iter().map(|span| span.patch_style(note.style));
    let padded = [Span::raw(" ")].into_iter().chain(spans).chain([Span::raw(" ")]);
    let border = Rect {
        y,
        width: area.width - 1,
        height: 1,
        ..area
    };
    draw_right_aligned(buf, border, padded.collect());
}

pub(super) fn badge(text: &str, style: Style) -> Span<'static> {
    span!(style; " {text} ")
}

/// A key with its label.
pub(super) fn key_hint(key: Key, label: &str, theme: &Theme) -> [Span<'static>; 2] {
    [span!(theme.key; "{key}"), span!(" {label}  ")]
}

/// A line of the first hints, as many as fit.
pub(super) fn hint_line(hints: impl Iterator<Item: Into<Vec<Span<'static>>>>, available: usize) -> Line<'static> {
    let mut line = Line::from(Span::raw(" "));
    let mut used = 1;
    for hint in hints.map(Into::into) {
        used += prose::width_of(&hint);
        if used > available {
            break;
        }
        line.extend(hint);
    }
    line
}

/// A column's part of a row.
pub(super) struct Cell<'a> {
    width: u16,
    text: Span<'a>,
    is_right_aligned: bool,
}

impl<'a> Cell<'a> {
    /// A cell with its text at the left.
    pub(crate) fn new(width: u16, text: impl Into<Cow<'a, str>>, style: Style) -> Self {
        Self {
            width,
            text: Span::styled(text, style),
            is_right_aligned: false,
        }
    }

    /// A cell with its text at the right, as for numbers.
    pub(crate) fn right_aligned(width: u16, text: impl Into<Cow<'a, str>>, style: Style) -> Self {
        Self {
            width,
            text: Span::styled(text, style),
            is_right_aligned: true,
        }
    }
}

/// A row of columns with a blank between, at the top of `area`; those of width 0 are left out.
pub(super) fn draw_row(buf: &mut Buffer, area: Rect, cells: &[Cell<'_>]) {
    let mut x = area.x;
    for cell in cells.iter().filter(|c| c.width > 0) {
        let text = prose::clip(&cell.text.content, usize::from(cell.width));
        let pad = if cell.is_right_aligned {
            cell.width - prose::width(&text) as u16
        } else {
            0
        };
        draw_text_at(buf, area, x + pad, area.y, &text, cell.text.style);
        x = x.saturating_add(cell.width + 1);
    }
}

/// The cells of a table's row: the first `left_aligned_count` columns have their text at the left, the others are
/// right-aligned numbers.
pub(super) fn table_row_cells<'a>(
    widths: &[u16],
    left_aligned_count: usize,
    texts: impl IntoIterator<Item = Span<'a>>,
) -> Vec<Cell<'a>> {
    let columns = texts.into_iter().zip(widths).enumerate();
    columns
        .map(|(at, (text, &width))| Cell {
            width,
            text,
            is_right_aligned: at >= left_aligned_count,
        })
        .collect()
}

/// A row of a list, at the top of `area`: the one under the cursor has a mark and a colour.
pub(super) fn draw_list_row(buf: &mut Buffer, area: Rect, selected: bool, cells: &[Cell<'_>], theme: &Theme) {
    if selected {
        buf.set_style(top_rows(area, 1), theme.selected);
    }

    draw_text_at(buf, area, area.x, area.y, if selected { "▸" } else { " " }, theme.key);
    let rest = Rect {
        x: area.x + 2,
        width: area.width.saturating_sub(2),
        ..area
    };
    draw_row(buf, rest, cells);
}

pub(super) fn tone(theme: &Theme, tone: Tone) -> Style {
    match tone {
        Tone::Plain => Style::new(),
        Tone::Good => theme.good,
        Tone::Warn => theme.warn,
        Tone::Bad => theme.bad,
    }
}

pub(super) fn tone_glyph(tone: Tone) -> &'static str {
    match tone {
        Tone::Plain => " ",
        Tone::Good => "✔",
        Tone::Warn => "▲",
        Tone::Bad => "✖",
    }
}

/// Draws a window's frame in the middle of the screen, at most as large as `max_size`, and returns the area inside.
pub(super) fn draw_window_frame(
    buf: &mut Buffer,
    max_size: (u16, u16),
    title: &str,
    footer: &str,
    theme: &Theme,
) -> Rect {
    let window = centred_area(buf.area, max_size);
    clear_area(buf, window, theme);
    panel_block(title, true, theme)
        .border_type(BorderType::Thick)
        .render(window, buf);

    let footer = prose::clip(footer, usize::from(window.width).saturating_sub(6));
    if window.height > 2 && !footer.is_empty() {
        let footer = line![" ", footer, " "].style(theme.dim);
        let footer_area = Rect {
            x: window.x + 2,
            width: footer.width() as u16,
            ..last_row(window)
        };
        line(buf, footer_area, footer);
    }

    inset_horizontally(inside_border(window), 1)
}

/// Draws a window that is no larger than its text. `lines` gets the width that the text may have.
pub(super) fn draw_text_window<'a>(
    buf: &mut Buffer,
    (max_width, title, footer): (u16, &str, &str),
    first_line: usize,
    theme: &Theme,
    lines: impl FnOnce(usize) -> Vec<Line<'a>>,
) {
    let max_size = (max_width, buf.area.height.saturating_sub(4));
    draw_text_window_within(buf, (max_size, title, footer), first_line, theme, lines);
}

/// The same, with a limit on the height that may be the whole screen's.
pub(super) fn draw_text_window_within<'a>(
    buf: &mut Buffer,
    (max_size, title, footer): ((u16, u16), &str, &str),
    first_line: usize,
    theme: &Theme,
    lines: impl FnOnce(usize) -> Vec<Line<'a>>,
) {
    // The frame takes two rows, and with its margins four columns. The title and the footer have wider margins.
    const MARGIN: usize = 4;
    let largest = centred_area(buf.area, max_size);
    let lines = lines(usize::from(largest.width).saturating_sub(MARGIN));
    let frame_width = prose::width(title).max(prose::width(footer)) + 2;
    let width = lines.iter().map(Line::width).fold(frame_width, usize::max) + MARGIN;

    let size = (
        width.min(largest.width.into()) as u16,
        (lines.len() + 2).min(largest.height.into()) as u16,
    );
    let inner = draw_window_frame(buf, size, title, footer, theme);
    draw_scrolled_text(buf, inner, lines, first_line);
}

/// Draws lines so that the last one is in the area's last row.
pub(super) fn draw_at_bottom(buf: &mut Buffer, area: Rect, text: Vec<Line<'_>>) {
    let unused_rows = usize::from(area.height).saturating_sub(text.len());
    lines(buf, skip_top_rows(area, unused_rows as u16), text);
}

pub(super) fn clear_area(buf: &mut Buffer, area: Rect, theme: &Theme) {
    let area = area.intersection(buf.area);
    for position in area.positions() {
        buf[position].reset();
    }
    buf.set_style(area, theme.base);
}

/// The area without `by` columns on each side, unless it is narrow already.
pub(super) fn inset_horizontally(area: Rect, by: u16) -> Rect {
    if area.width > by * 2 + 10 {
        Rect {
            x: area.x + by,
            width: area.width - by * 2,
            ..area
        }
    } else {
        area
    }
}

/// The area without its first `n` rows.
pub(super) fn skip_top_rows(area: Rect, n: u16) -> Rect {
    let n = n.min(area.height);
    Rect {
        y: area.y + n,
        height: area.height - n,
        ..area
    }
}

/// The first `n` rows of the area.
pub(super) fn top_rows(area: Rect, n: u16) -> Rect {
    Rect {
        height: n.min(area.height),
        ..area
    }
}

/// The first `width` columns, and the others.
pub(super) fn split_columns(area: Rect, width: u16) -> (Rect, Rect) {
    let width = width.min(area.width);
    let left = Rect { width, ..area };
    let right = Rect {
        x: area.x + width,
        width: area.width - width,
        ..area
    };
    (left, right)
}

pub(super) fn last_row(area: Rect) -> Rect {
    skip_top_rows(area, area.height.saturating_sub(1))
}

/// The area inside a frame.
pub(super) fn inside_border(area: Rect) -> Rect {
    Rect::new(
        area.x + 1,
        area.y + 1,
        area.width.saturating_sub(2),
        area.height.saturating_sub(2),
    )
}

/// An area of at most this size, in the middle of another one.
pub(super) fn centred_area(area: Rect, (width, height): (u16, u16)) -> Rect {
    let width = width.min(area.width);
    let height = height.min(area.height);
    Rect {
        x: area.x + (area.width - width) / 2,
        y: area.y + (area.height - height) / 2,
        width,
        height,
    }
}

/// A sentence in the middle of an empty panel.
pub(super) fn draw_placeholder(buf: &mut Buffer, area: Rect, text: &str, theme: &Theme) {
    draw_centred(buf, area, prose::wrap(text, theme.dim, usize::from(area.width)));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use ratatui::style::Color;

    use super::*;

    fn any_style() -> impl Strategy<Value = Style> {
        let styles = vec![
            Style::new(),
            Style::new().bold(),
            Style::new().bg(Color::Red).not_bold(),
        ];
        prop::sample::select(styles)
    }

    fn any_span() -> impl Strategy<Value = Span<'static>> {
        let text = prop_oneof![5 => "[ -~·─-▟]{0,6}", 1 => "[a界\u{301}❄]{0,3}"];
        (text, any_style()).prop_map(|(text, style)| Span::styled(text, style))
    }

    proptest! {
        #[test]
        fn lines_are_drawn_as_ratatui_draws_them(
            spans in prop::collection::vec(any_span(), 0..4),
            style in any_style(),
            row in (0..14_u16, 0..3_u16, 0..14_u16).prop_map(|(x, y, width)| Rect::new(x, y, width, 1)),
        ) {
            let line = Line::from(spans).style(style);
            let mut ours = Buffer::with_lines(["old text....", "............"]);
            let mut theirs = ours.clone();

            draw_line(&mut ours, row, &line);
            line.render(row, &mut theirs);
            prop_assert_eq!(ours, theirs);
        }
    }
}
