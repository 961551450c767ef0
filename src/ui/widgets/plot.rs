//! Plots values over time as lines of braille dots, with evenly spaced ticks on both axes. Terminals without braille
//! get half blocks or ASCII.

use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_data::Stamp;
use replab_data::time_axis::TimeAxis;

use crate::theme::{Glyphs, Theme};
use crate::view::View;
use crate::widgets::draw_text_at;

/// Columns left of a plot, for its labels. All plots have the same, so that their time axes line up.
pub(crate) const GUTTER: u16 = 9;

/// Columns between two ticks of the time axis, at least.
pub(crate) const TICK_COLUMNS: usize = 9;

/// Points that are further apart aren't joined: replab was stalled in between.
const MAX_JOINED_MS: u64 = 2_000;

/// The bit of each dot of a braille cell, by its column and by its row from the bottom.
const DOTS: [[u8; 4]; 2] = [[0x40, 0x04, 0x02, 0x01], [0x80, 0x20, 0x10, 0x08]];

/// How values are spread over the height.
#[derive(Clone, Copy)]
pub(crate) enum Scale {
    /// From 0 to the greatest value, but to this one at least. Ticks are 1, 2 or 5 times a power of ten apart.
    Decimal(f64),
    /// The same with powers of two, for bytes.
    Binary(f64),
}

/// A line: one value for each moment of the plot. None is a gap.
pub(crate) struct Series<'a> {
    /// Written beside the line's peak, where that is free; may be empty.
    pub name: &'a str,
    pub values: Vec<Option<f64>>,
    pub style: Style,
    /// Whether the area below the line is filled.
    pub is_filled: bool,
}

/// What to plot.
pub(crate) struct Plot<'a> {
    pub moments: &'a [Stamp],
    /// Where lines meet, the later one gives the colour.
    pub series: &'a [Series<'a>],
    pub scale: Scale,
    /// Writes a value with its unit, in at most seven columns.
    pub format: fn(f64) -> String,
}

/// The ticks of the vertical axis: one in the bottom row, and then in every `rows_apart`-th.
#[derive(Clone, Copy)]
struct ValueAxis {
    rows_apart: u16,
    /// The difference between two ticks.
    step: f64,
}

impl ValueAxis {
    fn new(scale: Scale, greatest: f64, rows: u16) -> Self {
        let above = rows.saturating_sub(1);
        let rows_apart = 1 + rows / 5;

        // The top row has two dots above its tick.
        let least_step = |top: f64| greatest.max(top) * f64::from(rows_apart) / (f64::from(above) + 0.5);
        match scale {
            Scale::Binary(top) => Self {
                rows_apart,
                step: least_step(top).log2().ceil().exp2(),
            },
            Scale::Decimal(top) => {
                let least = least_step(top);
                let power = 10_f64.powf(least.log10().floor());
                let step = [1.0, 2.0, 5.0]
                    .into_iter()
                    .map(|n| n * power)
                    .find(|step| *step >= least);
                Self {
                    rows_apart,
                    step: step.unwrap_or(10.0 * power),
                }
            }
        }
    }

    /// The height of a value in dots. A tick is at the second dot of its row.
    fn dot(self, value: f64) -> i64 {
        (value / self.step * f64::from(self.rows_apart * 4) + 1.5) as i64
    }
}

/// Dots, two across and four high in each cell. The origin is at the bottom left.
struct Canvas {
    width: usize,
    height: usize,
    /// The dots of each cell, and the number of the series that set the last of them.
    cells: Vec<(u8, usize)>,
}

impl Canvas {
    /// Sets the dots of column `x` between two heights. Heights outside the canvas are moved to its edge.
    fn set_column(&mut self, x: i64, from_y: i64, to_y: i64, series: usize) {
        let Some(x) = usize::try_from(x).ok().filter(|x| *x < self.width * 2) else {
            return;
        };

        let top = self.height as i64 * 4 - 1;
        let lowest = from_y.min(to_y).clamp(0, top) as usize;
        let highest = from_y.max(to_y).clamp(0, top) as usize;
        for y in lowest..=highest {
            let cell = &mut self.cells[y / 4 * self.width + x / 2];
            *cell = (cell.0 | DOTS[x % 2][y % 4], series);
        }
    }

    /// A line from one dot to another that isn't to its left.
    fn join(&mut self, (x0, y0): (i64, i64), (x1, y1): (i64, i64), series: usize, is_filled: bool) {
        let mut before = y0;
        for x in (x0 + 1).min(x1).max(0)..=x1 {
            let y = if x == x1 {
                y1
            } else {
                y0 + (y1 - y0) * (x - x0) / (x1 - x0)
            };
            let from_y = if is_filled { 1 } else { before + (y - before).signum() };
            self.set_column(x, from_y, y, series);
            before = y;
        }
    }
}

/// The character for a cell's dots, or the closest one that the terminal has.
fn glyph(dots: u8, glyphs: Glyphs) -> char {
    let has = |rows: Range<usize>| rows.into_iter().any(|y| dots & (DOTS[0][y] | DOTS[1][y]) != 0);
    match glyphs {
        Glyphs::All => char::from_u32(0x2800 + u32::from(dots)).unwrap_or(' '),
        Glyphs::Console => match (has(0..2), has(2..4)) {
            (false, false) => ' ',
            (true, false) => '▄',
            (false, true) => '▀',
            (true, true) => '█',
        },
        Glyphs::Ascii => match (has(0..1), has(1..3), has(3..4)) {
            (true, _, true) => '|',
            (_, true, _) => '-',
            (true, ..) => '_',
            _ => '\'',
        },
    }
}

impl Plot<'_> {
    /// Draws the lines into `area`, which has the columns of `axis`, and the labels into the [`GUTTER`] to its left.
    pub(crate) fn draw(&self, buf: &mut Buffer, area: Rect, axis: TimeAxis, view: &View) {
        if area.is_empty() {
            return;
        }

        let greatest = self
            .series
            .iter()
            .flat_map(|series| series.values.iter().flatten())
            .fold(0.0, |a, b| b.max(a));
        let values = ValueAxis::new(self.scale, greatest, area.height);
        self.draw_value_axis(buf, area, values, &view.theme);

        let width = usize::from(area.width);
        let height = usize::from(area.height);
        let mut canvas = Canvas {
            width,
            height,
            cells: vec![(0, 0); width * height],
        };
        let xs: Vec<i64> = self.moments.iter().map(|at| axis.position(*at, 2)).collect();
        let mut peaks = Vec::new();
        for (number, series) in self.series.iter().enumerate() {
            let mut previous = None;
            let mut peak = (0, 0);
            for (n, value) in series.values.iter().enumerate() {
                let Some(value) = value else {
                    previous = None;
                    continue;
                };

                let dot = (xs[n], values.dot(*value));
                let from = match previous {
                    Some(previous) if self.moments[n].ms_since(self.moments[n - 1]) <= MAX_JOINED_MS => previous,
                    _ => dot,
                };
                canvas.join(from, dot, number, series.is_filled);

                if dot.1 >= peak.1 {
                    peak = dot;
                }
                previous = Some(dot);
            }

            peaks.push(peak);
        }

        for (n, (dots, series)) in canvas.cells.iter().enumerate().filter(|(_, (dots, _))| *dots != 0) {
            let x = area.x + (n % width) as u16;
            let y = area.bottom() - 1 - (n / width) as u16;
            fill_row(buf, x..x + 1, y, glyph(*dots, view.glyphs), self.series[*series].style);
        }

        for (series, peak) in self.series.iter().zip(peaks) {
            draw_series_name(buf, area, series, peak);
        }
    }

    fn draw_value_axis(&self, buf: &mut Buffer, area: Rect, values: ValueAxis, theme: &Theme) {
        let gutter = Rect {
            x: area.x.saturating_sub(GUTTER),
            width: GUTTER,
            ..area
        };
        for (row, y) in (0_u16..).zip((area.top()..area.bottom()).rev()) {
            let tick = row / values.rows_apart;
            let is_tick = row.is_multiple_of(values.rows_apart);
            let line = if is_tick { '┤' } else { '│' };
            fill_row(buf, gutter.right() - 1..gutter.right(), y, line, theme.border);

            if is_tick {
                let label = (self.format)(f64::from(tick) * values.step);
                draw_text_at(buf, gutter, gutter.x, y, &format!("{label:>7}"), theme.dim);
            }
        }
    }
}

/// Writes a line's name into the nearest empty cells left of its highest dot, unless that dot is in the bottom row.
fn draw_series_name(buf: &mut Buffer, area: Rect, series: &Series, (peak_x, peak_y): (i64, i64)) {
    if peak_y < 4 || series.name.is_empty() {
        return;
    }

    let y = area.bottom() - 1 - (peak_y / 4).min(i64::from(area.height) - 1) as u16;
    let peak_column = peak_x / 2;
    let mut starts = (peak_column - 8..peak_column)
        .rev()
        .filter_map(|end| u16::try_from(end - series.name.len() as i64).ok());
    if let Some(start) = starts.find(|start| is_blank(buf, area, area.x + start, y, series.name.len() + 1)) {
        draw_text_at(buf, area, area.x + start, y, series.name, series.style.bold());
    }
}

/// Whether so many cells from (x, y) on are empty, and within `area`.
fn is_blank(buf: &Buffer, area: Rect, x: u16, y: u16, width: usize) -> bool {
    let end = x.saturating_add(width as u16);
    end <= area.right() && (x..end).all(|x| buf.cell((x, y)).is_some_and(|cell| cell.symbol() == " "))
}

/// Marks events, oldest first, with vertical lines behind the plots in `area`. Its top three rows get the labels that
/// fit, the latest first.
pub(crate) fn draw_marks(buf: &mut Buffer, area: Rect, axis: TimeAxis, marks: &[(Stamp, String)], theme: &Theme) {
    let placed = || {
        marks
            .iter()
            .filter_map(|(at, label)| Some((area.x + axis.column(*at)? as u16, label)))
    };

    for (x, _) in placed() {
        for y in area.top()..area.bottom() {
            if is_blank(buf, area, x, y, 1) {
                fill_row(buf, x..x + 1, y, '┊', theme.dim);
            }
        }
    }

    for (x, label) in placed().rev().filter(|(_, label)| !label.is_empty()) {
        if let Some((x, y)) = mark_label_position(buf, area, x, crate::text::prose::width(label)) {
            draw_text_at(buf, area, x, y, label, theme.dim);
        }
    }
}

/// Where a label of this width fits beside the mark in column `mark_x`: as high as possible, and rather right than
/// left.
fn mark_label_position(buf: &Buffer, area: Rect, mark_x: u16, width: usize) -> Option<(u16, u16)> {
    let sides = [
        Some(mark_x + 1),
        mark_x.checked_sub(width as u16).filter(|x| *x >= area.x),
    ];
    let is_text = |x: u16, y: u16| {
        buf.cell((x, y))
            .is_some_and(|cell| cell.symbol().is_ascii() && cell.symbol() != " ")
    };
    let is_blank_or_mark = |x: u16, y: u16| buf.cell((x, y)).is_some_and(|cell| [" ", "┊"].contains(&cell.symbol()));

    // If no position is empty, a label may cross the lines of other marks.
    let mut across_marks = None;
    for y in (area.top()..area.bottom()).take(3) {
        for x in sides.into_iter().flatten() {
            // Two labels must not read as one word.
            let end = x + width as u16;
            if is_text(x.saturating_sub(1), y) || is_text(end, y) {
                continue;
            }

            if is_blank(buf, area, x, y, width) {
                return Some((x, y));
            }
            if across_marks.is_none() && (x..end).all(|x| x < area.right() && is_blank_or_mark(x, y)) {
                across_marks = Some((x, y));
            }
        }
    }
    across_marks
}

/// One row: a line with a tick and the lab's clock at round times.
pub(crate) fn draw_time_axis(buf: &mut Buffer, row: Rect, axis: TimeAxis, theme: &Theme) {
    fill_row(buf, row.left()..row.right(), row.y, '─', theme.border);
    for (column, at) in axis.ticks() {
        let x = row.x + column as u16;
        let label = at.format_elapsed();
        fill_row(buf, x..(x + 1).min(row.right()), row.y, '┴', theme.dim);
        if x + (label.len() as u16) < row.right() {
            draw_text_at(buf, row, x + 1, row.y, &label, theme.dim);
        }
    }
}

/// Sets cells of one row to a character that is one column wide. This is much faster than writing text.
pub(crate) fn fill_row(buf: &mut Buffer, columns: Range<u16>, y: u16, symbol: char, style: Style) {
    let mut bytes = [0; 4];
    let symbol = symbol.encode_utf8(&mut bytes);
    for x in columns {
        if let Some(cell) = buf.cell_mut((x, y)) {
            cell.set_symbol(symbol).set_style(style);
        }
    }
}

/// The frame of the panel that has this inside.
pub(crate) fn frame_around(inner: Rect) -> Rect {
    Rect::new(
        inner.x.saturating_sub(1),
        inner.y.saturating_sub(1),
        inner.width + 2,
        inner.height + 2,
    )
}
