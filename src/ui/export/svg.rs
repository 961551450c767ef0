//! A rendered frame as SVG: every character in its cell of a grid, in the colours it has on the screen.

use ratatui::buffer::{Buffer, Cell};
use ratatui::style::{Color, Modifier};
use replab_report::markup::{Attribute, Markup};

use crate::theme::Theme;

/// The size of a character's cell, in the picture's units.
const WIDTH: f64 = 8.4;
const HEIGHT: f64 = 18.0;
/// The text's baseline, from the top of its cell.
const BASELINE: f64 = 13.5;

/// The terminal's sixteen colours in their order, as xterm has them.
const ANSI_COLOURS: [(Color, u32); 16] = [
    (Color::Black, 0x00_0000),
    (Color::Red, 0xcd_0000),
    (Color::Green, 0x00_cd00),
    (Color::Yellow, 0xcd_cd00),
    (Color::Blue, 0x5c_5cff),
    (Color::Magenta, 0xcd_00cd),
    (Color::Cyan, 0x00_cdcd),
    (Color::Gray, 0xe5_e5e5),
    (Color::DarkGray, 0x7f_7f7f),
    (Color::LightRed, 0xff_0000),
    (Color::LightGreen, 0x00_ff00),
    (Color::LightYellow, 0xff_ff00),
    (Color::LightBlue, 0x8c_8cff),
    (Color::LightMagenta, 0xff_00ff),
    (Color::LightCyan, 0x00_ffff),
    (Color::White, 0xff_ffff),
];

/// The supported text modifiers, each with its attribute in SVG.
pub(crate) const MODIFIERS: [(Modifier, &str, &str); 4] = [
    (Modifier::BOLD, "font-weight", "bold"),
    (Modifier::ITALIC, "font-style", "italic"),
    (Modifier::UNDERLINED, "text-decoration", "underline"),
    (Modifier::DIM, "opacity", "0.6"),
];

/// A cell's style: 24-bit colours, already swapped if the cell is reversed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CellStyle {
    pub fg: u32,
    pub bg: u32,
    pub modifier: Modifier,
}

/// The picture; `theme` has the colours for cells that leave theirs to the terminal.
pub fn render_svg(buffer: &Buffer, theme: &Theme) -> String {
    let mut page = start_svg_document(buffer, theme);
    draw(&mut page, buffer, theme);
    page.finish()
}

/// A looping animation of frames of one size, each shown for `seconds`. Where animation is off, it shows the last frame.
pub fn animated_svg(buffers: &[Buffer], theme: &Theme, seconds: u32) -> String {
    let Some(first) = buffers.first() else {
        return String::new();
    };

    let count = buffers.len() as u32;
    let total_seconds = count * seconds;
    let mut page = start_svg_document(first, theme);

    // One share of the time each: `step-end` has nothing between visible and hidden.
    let share = 100.0 / f64::from(count);
    let style = format!(
        "g{{animation:turn {total_seconds}s infinite step-end}}@media(prefers-reduced-motion){{g{{animation:none}}}}\
         @keyframes turn{{0%{{visibility:visible}}{share:.3}%,100%{{visibility:hidden}}}}"
    );
    page.text_element("style", &[], &style);
    for (number, buffer) in (0..).zip(buffers) {
        // A negative delay starts the animation at once, at the point where this frame isn't shown yet.
        let delay = format!("animation-delay:-{}s", total_seconds - number * seconds);
        let visibility = if number + 1 == count { "visible" } else { "hidden" };
        page.open("g", &[("style", &delay), ("visibility", &visibility)]);
        draw(&mut page, buffer, theme);
        page.close();
    }
    page.finish()
}

fn start_svg_document(buffer: &Buffer, theme: &Theme) -> Markup {
    let columns = f64::from(buffer.area.width);
    let rows = f64::from(buffer.area.height);
    let mut page = Markup::with_prologue("");
    let view_box = format!("0 0 {:.1} {:.1}", columns * WIDTH, rows * HEIGHT);
    let namespace = "http://www.w3.org/2000/svg";
    let fonts = "DejaVu Sans Mono, Menlo, Consolas, monospace";
    page.open(
        "svg",
        &[
            ("xmlns", &namespace),
            ("viewBox", &view_box),
            ("font-family", &fonts),
            ("font-size", &14),
            ("shape-rendering", &"crispEdges"),
        ],
    );

    page.empty_element(
        "rect",
        &[
            ("width", &"100%"),
            ("height", &"100%"),
            ("fill", &hex_colour(background_rgb(theme))),
        ],
    );
    page
}

fn background_rgb(theme: &Theme) -> u32 {
    colour(theme.base.bg, 0x0f_141b)
}

fn draw(page: &mut Markup, buffer: &Buffer, theme: &Theme) {
    for (y, row) in buffer.content.chunks(usize::from(buffer.area.width.max(1))).enumerate() {
        for run in same_style_runs(row, theme) {
            run.draw_background(page, y, background_rgb(theme));
        }
        for run in same_style_runs(row, theme) {
            run.draw_text(page, y);
        }
    }
}

/// Adjacent cells with identical style.
struct CellRun<'a> {
    first: usize,
    style: CellStyle,
    cells: &'a [Cell],
}

fn same_style_runs<'a>(row: &'a [Cell], theme: &'a Theme) -> impl Iterator<Item = CellRun<'a>> {
    let mut first = 0;
    row.chunk_by(move |a, b| cell_style(a, theme) == cell_style(b, theme))
        .map(move |cells| {
            let run = CellRun {
                first,
                style: cell_style(&cells[0], theme),
                cells,
            };
            first += cells.len();
            run
        })
}

impl CellRun<'_> {
    fn draw_background(&self, page: &mut Markup, y: usize, default_bg: u32) {
        if self.style.bg == default_bg {
            return;
        }

        let x = x_position(self.first);
        let y = y as f64 * HEIGHT;
        let width = x_position(self.cells.len());
        let fill = hex_colour(self.style.bg);
        page.empty_element(
            "rect",
            &[
                ("x", &x),
                ("y", &y),
                ("width", &width),
                ("height", &HEIGHT),
                ("fill", &fill),
            ],
        );
    }

    /// Word by word: a renderer may know only the first of an element's positions (librsvg does).
    fn draw_text(&self, page: &mut Markup, y: usize) {
        let mut first = self.first;
        let is_same_kind = |a: &Cell, b: &Cell| is_blank(a) == is_blank(b) && block_size(a) == block_size(b);
        for cells in self.cells.chunk_by(is_same_kind) {
            let part = CellRun {
                first,
                style: self.style,
                cells,
            };
            if let Some(size) = block_size(&cells[0]) {
                part.draw_blocks(page, y, size);
            } else if !is_blank(&cells[0]) {
                part.draw_word(page, y);
            }
            first += cells.len();
        }
    }

    /// A font's blocks don't fill their cells, and would leave stripes in a bar or a graph.
    fn draw_blocks(&self, page: &mut Markup, y: usize, (width, height): (f64, f64)) {
        let x = x_position(self.first);
        let top = (y + 1) as f64 * HEIGHT - height * HEIGHT;
        let width = format!("{:.1}", ((self.cells.len() - 1) as f64 + width) * WIDTH);
        let height = height * HEIGHT;
        let fill = hex_colour(self.style.fg);
        page.empty_element(
            "rect",
            &[
                ("x", &x),
                ("y", &top),
                ("width", &width),
                ("height", &height),
                ("fill", &fill),
            ],
        );
    }

    /// Every character has its own position, so that no font's widths move the next one.
    fn draw_word(&self, page: &mut Markup, y: usize) {
        let mut positions = Vec::new();
        let mut text = String::new();
        for (n, cell) in self.cells.iter().enumerate() {
            // A letter and its accent, which are two characters, share one position.
            let x = x_position(self.first + n);
            positions.extend(std::iter::repeat_n(x, cell.symbol().chars().count()));
            text.push_str(cell.symbol());
        }

        let positions = positions.join(" ");
        let baseline = y as f64 * HEIGHT + BASELINE;
        let fill = hex_colour(self.style.fg);
        let mut attributes: Vec<Attribute<'_>> = vec![("x", &positions), ("y", &baseline), ("fill", &fill)];
        for (modifier, name, value) in &MODIFIERS {
            if self.style.modifier.contains(*modifier) {
                attributes.push((name, value));
            }
        }

        page.text_element("text", &attributes, &text);
    }
}

/// The share of a cell's width and height that a block fills from its lower left corner; None for other characters.
fn block_size(cell: &Cell) -> Option<(f64, f64)> {
    match cell.symbol().chars().next()? {
        '▉' => Some((0.875, 1.0)),
        block @ '▁'..='█' => Some((1.0, f64::from(u32::from(block) - u32::from('▀')) / 8.0)),
        _ => None,
    }
}

fn is_blank(cell: &Cell) -> bool {
    cell.symbol().trim().is_empty()
}

pub(crate) fn cell_style(cell: &Cell, theme: &Theme) -> CellStyle {
    let mut fg = colour(Some(cell.fg), colour(theme.base.fg, 0xd7_dee8));
    let mut bg = colour(Some(cell.bg), background_rgb(theme));
    if cell.modifier.contains(Modifier::REVERSED) {
        std::mem::swap(&mut fg, &mut bg);
    }

    CellStyle {
        fg,
        bg,
        modifier: cell.modifier,
    }
}

fn x_position(column: usize) -> String {
    format!("{:.1}", column as f64 * WIDTH)
}

fn hex_colour(colour: u32) -> String {
    format!("#{colour:06x}")
}

/// A colour as 24 bits; `default_rgb` where a cell leaves the colour to the terminal.
fn colour(colour: Option<Color>, default_rgb: u32) -> u32 {
    let known = match colour {
        None | Some(Color::Reset) => None,
        Some(Color::Rgb(r, g, b)) => return u32::from_be_bytes([0, r, g, b]),
        Some(Color::Indexed(n)) => ANSI_COLOURS.get(usize::from(n)),
        Some(named) => ANSI_COLOURS.iter().find(|(name, _)| *name == named),
    };
    known.map_or(default_rgb, |(_, bits)| *bits)
}
