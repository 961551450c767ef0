//! An animation for a browser page: frames as diffs, in JSON that `src/app/page/screen.js` draws.

use ratatui::buffer::Buffer;
use serde_json::{Value, json};
use unicode_width::UnicodeWidthStr as _;

use crate::export::svg::{CellStyle, MODIFIERS, cell_style};
use crate::theme::Theme;

/// Stands for the second cell of a wide character.
const COVERED: char = '\u{1}';
/// Up to this many unchanged cells between two changed ones are sent again: that is shorter than a new run.
const BRIDGED: usize = 3;

/// Encodes frames incrementally.
#[derive(Debug)]
pub struct Animation {
    themes: [Theme; 2],
    /// Each style in both themes.
    styles: Vec<[CellStyle; 2]>,
    /// The cells of the last frame: each one's character, and its index in `styles`.
    before: Vec<(char, usize)>,
}

impl Animation {
    /// An empty animation for dark and light pages. The first frame is sent in full.
    pub fn new(themes: [Theme; 2]) -> Self {
        Self {
            themes,
            styles: Vec::new(),
            before: Vec::new(),
        }
    }

    /// Forgets the last frame, so that the next one is sent in full.
    pub fn forget_last_frame(&mut self) {
        self.before.clear();
    }

    /// Takes a frame in the first theme and returns what changed. `draw_in_second_theme` is called only if the frame
    /// has a new style.
    pub fn add_frame_and_diff(&mut self, frame: &Buffer, draw_in_second_theme: impl Fn() -> Buffer) -> Value {
        let mut second_frame = None;
        let mut cells: Vec<(char, usize)> = Vec::with_capacity(self.before.len());
        let mut is_covered = false;
        for (n, cell) in frame.content.iter().enumerate() {
            let style = cell_style(cell, &self.themes[0]);
            let style_index = if let Some(known) = self.styles.iter().position(|pair| pair[0] == style) {
                known
            } else {
                let drawn = second_frame.get_or_insert_with(&draw_in_second_theme);
                self.styles
                    .push([style, cell_style(&drawn.content[n], &self.themes[1])]);
                self.styles.len() - 1
            };

            let character = if is_covered {
                COVERED
            } else {
                cell.symbol().chars().next().unwrap_or(' ')
            };
            cells.push((character, style_index));
            is_covered = !is_covered && cell.symbol().width() > 1;
        }

        self.before.resize(cells.len(), (' ', usize::MAX));
        let changes = encode_cell_diff(&self.before, &cells);
        self.before = cells;
        changes
    }

    /// The colours and text attributes that frames refer to by number.
    pub fn style_table_json(&self) -> Vec<Value> {
        let encode = |[first, second]: &[CellStyle; 2]| {
            let mut attribute_bits = 0_u8;
            for (bit, (modifier, ..)) in MODIFIERS.iter().enumerate() {
                if first.modifier.contains(*modifier) {
                    attribute_bits |= 1 << bit;
                }
            }
            json!([first.fg, first.bg, second.fg, second.bg, attribute_bits])
        };
        self.styles.iter().map(encode).collect()
    }
}

/// `[cells skipped, style, text, ...]`: what has changed, run by run.
fn encode_cell_diff(before: &[(char, usize)], after: &[(char, usize)]) -> Value {
    let mut runs: Vec<Value> = Vec::new();
    let mut end: usize = 0;
    let mut at: usize = 0;
    while at < after.len() {
        if before[at] == after[at] {
            at += 1;
            continue;
        }

        let style = after[at].1;
        let from = at;
        let mut last = at;
        while at < after.len() && after[at].1 == style && at - last <= BRIDGED {
            if before[at] != after[at] {
                last = at;
            }
            at += 1;
        }

        let text: String = after[from..=last].iter().map(|(c, _)| c).collect();
        runs.extend([json!(from - end), json!(style), json!(text)]);
        end = last + 1;
        at = end;
    }
    runs.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_cells_are_sent() {
        let cells = |text: &str| {
            text.chars()
                .map(|c| (c, usize::from(c.is_uppercase())))
                .collect::<Vec<_>>()
        };
        for (before, now, sent) in [
            ("abcdef", "abcdef", json!([])),
            ("abcdef", "xbcdef", json!([0, 0, "x"])),
            ("abcdef", "axcxef", json!([1, 0, "xcx"])),
            ("abcdefghij", "xbcdefghix", json!([0, 0, "x", 8, 0, "x"])),
            ("abcdef", "aXydef", json!([1, 1, "X", 0, 0, "y"])),
        ] {
            assert_eq!(encode_cell_diff(&cells(before), &cells(now)), sent, "{before} {now}");
        }
    }
}
