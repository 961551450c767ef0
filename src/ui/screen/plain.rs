//! Last passes over the finished frame: drop what a terminal would act on, replace characters it lacks, drop colours,
//! or grey all of it.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};
use replab_data::text::is_terminal_control_char;

use crate::theme::Glyphs;

/// Characters, and the ASCII character that replaces each of them.
const ASCII: &[(&str, &str)] = &[
    ("─╌┄╍╾╼", "-"),
    ("━═", "="),
    ("│┃╎┊╏╿╽┇", "|"),
    ("╭╮╰╯┌┐└┘├┤┬┴┼┏┓┗┛┣┫┳┻╋╔╗╚╝╣┨┒┚╢╖╜", "+"),
    ("║", "|"),
    ("█▉▇▆▅", "#"),
    ("▓▄", "%"),
    ("▒▃", "="),
    ("░▂▁", ":"),
    ("·•∙", "."),
    ("▶▸▷❯→›", ">"),
    ("◀◂◁←«", "<"),
    ("▼▾↓▽", "v"),
    ("▲▴↑", "^"),
    ("◆●■", "*"),
    ("◇◈○□◌◔☆", "o"),
    ("★", "@"),
    ("❄", "*"),
    ("⊘", "0"),
    ("✔±", "+"),
    ("✖✘╳×▚", "x"),
    ("…", "~"),
    ("µ", "u"),
    ("–—−", "-"),
    ("“”„", "\""),
    ("‘’", "'"),
    ("⠋⠴", "-"),
    ("⠙⠦", "\\"),
    ("⠹⠧", "|"),
    ("⠸⠇⠼⠏", "/"),
    ("⚠≠", "!"),
    ("≥≤", "~"),
];

/// What the Linux console's fonts have: those of PCs (code page 437), and Debian's.
const CONSOLE: &str = "─│┌┐└┘├┤┬┴┼═║╔╗╚╝╠╣╦╩╬█▓▒░▄▀▌▐·•►◄▲▼↑↓→←◆±µ°";
/// Characters that those fonts lack, and what replaces each of them.
const CONSOLE_FALLBACKS: &[(&str, &str)] = &[
    ("╌┄╍╾╼", "─"),
    ("━", "═"),
    ("┃╿╽", "║"),
    ("╎┊╏┇", "│"),
    ("╭", "┌"),
    ("╮", "┐"),
    ("╰", "└"),
    ("╯", "┘"),
    ("┏", "╔"),
    ("┓┒╖", "╗"),
    ("┗", "╚"),
    ("┛┚╜", "╝"),
    ("┣", "╠"),
    ("┫┨╢", "╣"),
    ("┳", "╦"),
    ("┻", "╩"),
    ("╋", "╬"),
    ("▶▸❯▷", "►"),
    ("◀◂◁", "◄"),
    ("▾▽", "▼"),
    ("▴△", "▲"),
    ("▉", "▌"),
    ("▇▆▅", "▄"),
    ("▃▂▁", "░"),
];

/// Replaces what the terminal can't show; what has no replacement becomes `?`.
pub(crate) fn replace_missing_glyphs(buf: &mut Buffer, glyphs: Glyphs) {
    if glyphs == Glyphs::All {
        return;
    }
    for cell in &mut buf.content {
        if cell.symbol().is_ascii() {
            continue;
        }

        let first = cell.symbol().chars().next().unwrap_or(' ');
        if glyphs == Glyphs::Console {
            if let Some((_, fallback)) = CONSOLE_FALLBACKS.iter().find(|(from, _)| from.contains(first)) {
                cell.set_symbol(fallback);
                continue;
            }
            if CONSOLE.contains(first) || ('\u{a1}'..='\u{ff}').contains(&first) {
                continue;
            }
        }

        let replacement = ASCII
            .iter()
            .find(|(from, _)| from.contains(first))
            .map_or("?", |(_, to)| to);
        cell.set_symbol(replacement);
    }
}

/// Removes characters that turn the reading direction or move the cursor, from any source. Clipping doesn't remove
/// them, because they have no width.
pub(crate) fn strip_control_chars(buf: &mut Buffer) {
    let has_control_char = |symbol: &str| match symbol.as_bytes() {
        // Nearly all cells: ASCII, or a line, block or dot from U+2080 to U+2FFF.
        [_] | [0xE2, 0x82..=0xBF, _] => false,
        _ => symbol.chars().any(is_terminal_control_char),
    };
    for cell in buf.content.iter_mut().filter(|cell| has_control_char(cell.symbol())) {
        let rest: String = cell
            .symbol()
            .chars()
            .filter(|c| !is_terminal_control_char(*c))
            .collect();
        cell.set_symbol(if rest.is_empty() { "\u{fffd}" } else { &rest });
    }
}

pub(crate) fn remove_colours(buf: &mut Buffer) {
    for cell in &mut buf.content {
        cell.fg = Color::Reset;
        cell.bg = Color::Reset;
        cell.underline_color = Color::Reset;
    }
}

pub(crate) fn grey_out(buf: &mut Buffer, area: Rect, colour: Color) {
    buf.set_style(area, Style::new().fg(colour).not_bold().dim());
}
