//! An animation for a browser page: frames as diffs, in JSON that `src/app/page/screen.js` draws.

use ratatui::buffer::Buffer;
use serde_json::{Value, json};
use unicode_width::UnicodeWidthStr as _;

use super::svg::{CellStyle, MODIFIERS, cell_style};
use super::theme::Theme;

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

    /// Takes a frame in the first theme and returns what changed. `other` draws it in the second theme, for new styles.
    pub fn add_frame_and_diff(&mut self, frame: &Buffer, draw_in_second_theme: impl Fn() -> Buffer) -> Value {
        let mut second = None;
        let mut now: Vec<(char, usize)> = Vec::with_capacity(self.before.len());
        let mut covered = false;
        for (n, cell) in frame.content.iter().enumerate() {
            let own = cell_style(cell, &self.themes[0]);
            let known = self.styles.iter().position(|pair| pair[0] == own);
            let number = known.unwrap_or_else(|| {
                let drawn = second.get_or_insert_with(&draw_in_second_theme);
                self.styles.push([own, cell_style(&drawn.content[n], &self.themes[1])]);
                self.styles.len() - 1
            });
            now.push((
                if covered {
                    COVERED
                } else {
                    cell.symbol().chars().next().unwrap_or(' ')
                },
                number,
            ));
            covered = !covered && cell.symbol().width() > 1;
        }
        self.before.resize(now.len(), (' ', usize::MAX));
        let changes = encode_cell_diff(&self.before, &now);
        self.before = now;
        changes
    }

    /// The colours and text attributes that frames refer to by number.
    pub fn style_table_json(&self) -> Vec<Value> {
        let one = |[a, b]: &[CellStyle; 2]| {
            let kind: u8 = MODIFIERS
                .iter()
                .enumerate()
                .map(|(n, (one, ..))| u8::from(a.modifier.contains(*one)) << n)
                .sum();
            json!([a.fg, a.bg, b.fg, b.bg, kind])
        };
        self.styles.iter().map(one).collect()
    }
}

/// `[cells skipped, style, text, ...]`: what has changed, run by run.
fn encode_cell_diff(before: &[(char, usize)], now: &[(char, usize)]) -> Value {
    let (mut all, mut end, mut at): (Vec<Value>, usize, usize) = (Vec::new(), 0, 0);
    while at < now.len() {
        if before[at] == now[at] {
            at += 1;
            continue;
        }
        let style = now[at].1;
        let (from, mut last) = (at, at);
        while at < now.len() && now[at].1 == style && at - last <= BRIDGED {
            if before[at] != now[at] {
                last = at;
            }
            at += 1;
        }
        let text: String = now[from..=last].iter().map(|(c, _)| c).collect();
        all.extend([json!(from - end), json!(style), json!(text)]);
        (end, at) = (last + 1, last + 1);
    }
    all.into()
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
