//! A line of text being typed: its keys, and its drawing.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::Span;

use crate::input::keys::Key;
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets;

/// A line of text being typed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InputLine {
    pub text: String,
    /// The cursor, as a byte offset at a character's boundary.
    pub cursor: usize,
}

impl InputLine {
    /// With this text, the cursor at its end.
    pub fn with_text(text: impl Into<String>) -> Self {
        let text = text.into();
        Self {
            cursor: text.len(),
            text,
        }
    }

    /// Inserts at most 10,000 characters; control characters become blanks.
    pub fn insert(&mut self, text: &str) {
        for c in text.chars().take(10_000) {
            let c = if c.is_control() { ' ' } else { c };
            self.text.insert(self.cursor, c);
            self.cursor += c.len_utf8();
        }
    }

    /// Edits the line; returns false for a key that edits nothing.
    pub(crate) fn key(&mut self, key: Key) -> bool {
        let (before, after) = self.text.split_at(self.cursor);
        let previous_char = self.cursor - before.chars().next_back().map_or(0, char::len_utf8);
        let next_char = self.cursor + after.chars().next().map_or(0, char::len_utf8);

        match key {
            Key::Char(c) => self.insert(c.encode_utf8(&mut [0; 4])),
            Key::Backspace => self.erase_to_cursor(previous_char),
            Key::Ctrl('w') => self.erase_to_cursor(before.trim_end().rfind(' ').map_or(0, |i| i + 1)),
            Key::Delete => self.text.replace_range(self.cursor..next_char, ""),
            Key::Left => self.cursor = previous_char,
            Key::Right => self.cursor = next_char,
            Key::Home | Key::Ctrl('a') => self.cursor = 0,
            Key::End | Key::Ctrl('e') => self.cursor = self.text.len(),
            Key::Ctrl('u') => *self = Self::default(),
            _ => return false,
        }
        true
    }

    /// Removes what is between this offset and the cursor.
    fn erase_to_cursor(&mut self, from: usize) {
        self.text.replace_range(from..self.cursor, "");
        self.cursor = from;
    }

    /// Draws the prompt and then the text, with the cursor.
    pub(crate) fn draw(&self, buf: &mut Buffer, area: Rect, prompt: &str, theme: &Theme) {
        let (before, after) = self.text.split_at(self.cursor);
        let available = usize::from(area.width).saturating_sub(prose::width(prompt) + 2);
        let mut rest = after.chars();
        let under_cursor = span!(Style::new().reversed(); "{}", rest.next().unwrap_or(' '));

        widgets::line(
            buf,
            area,
            line![
                Span::styled(prompt, theme.key),
                prose::fitting_suffix(before, available),
                under_cursor,
                rest.as_str()
            ],
        );
    }
}
