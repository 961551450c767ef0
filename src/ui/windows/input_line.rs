//! A line of text being typed: its keys, and its drawing.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::Span;
use tui_input::{Input, InputRequest};

use crate::input::keys::Key;
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets;

const MAX_INSERTED_CHARS: usize = 10_000;

/// A line of text being typed.
#[derive(Clone, Debug, Default)]
pub struct InputLine(Input);

impl PartialEq for InputLine {
    fn eq(&self, other: &Self) -> bool {
        self.text() == other.text() && self.0.cursor() == other.0.cursor()
    }
}

impl Eq for InputLine {}

impl InputLine {
    /// With this text, the cursor at its end.
    pub fn with_text(text: impl Into<String>) -> Self {
        Self(Input::new(text.into()))
    }

    pub fn text(&self) -> &str {
        self.0.value()
    }

    /// The text before the cursor, and the rest.
    fn split_at_cursor(&self) -> (&str, &str) {
        let text = self.text();
        let cursor = text.char_indices().nth(self.0.cursor());
        text.split_at(cursor.map_or(text.len(), |(at, _)| at))
    }

    /// Inserts at most [`MAX_INSERTED_CHARS`]; control characters become blanks.
    pub(crate) fn insert(&mut self, text: &str) {
        let inserted: String = text.chars().take(MAX_INSERTED_CHARS).collect();
        let (before, after) = self.split_at_cursor();
        let start = format!("{before}{}", inserted.replace(char::is_control, " "));
        self.0 = Input::new(format!("{start}{after}")).with_cursor(start.chars().count());
    }

    /// Edits the line as readline does; returns false for a key that edits nothing.
    pub(crate) fn key(&mut self, key: Key) -> bool {
        let request = match key {
            Key::Char(c) if c.is_control() => InputRequest::InsertChar(' '),
            Key::Char(c) => InputRequest::InsertChar(c),
            Key::Left | Key::Ctrl('b') => InputRequest::GoToPrevChar,
            Key::Right | Key::Ctrl('f') => InputRequest::GoToNextChar,
            Key::WordLeft => InputRequest::GoToPrevWord,
            Key::WordRight => InputRequest::GoToNextWord,
            Key::Home | Key::Ctrl('a') => InputRequest::GoToStart,
            Key::End | Key::Ctrl('e') => InputRequest::GoToEnd,
            Key::Backspace => InputRequest::DeletePrevChar,
            Key::Delete | Key::Ctrl('d') => InputRequest::DeleteNextChar,
            Key::WordBackspace | Key::Ctrl('w') => InputRequest::DeletePrevWord,
            Key::WordDelete => InputRequest::DeleteNextWord,
            Key::Ctrl('k') => InputRequest::DeleteTillEnd,
            Key::Ctrl('u') => InputRequest::DeleteLine,
            Key::Ctrl('y') => InputRequest::Yank,
            _ => return false,
        };
        self.0.handle(request);
        true
    }

    /// Draws the prompt and then the text, with the cursor.
    pub(crate) fn draw(&self, buf: &mut Buffer, area: Rect, prompt: &str, theme: &Theme) {
        let (before, after) = self.split_at_cursor();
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

#[cfg(test)]
mod tests {
    use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};

    use super::*;
    use crate::input::keys::{KeyInput, from_event};

    #[test]
    fn the_keys_that_terminals_send_edit_the_line() {
        use KeyCode::{Backspace, Char, Delete, Home, Left, Right};
        let ctrl = |code| KeyEvent::new(code, KeyModifiers::CONTROL);
        let alt = |code| KeyEvent::new(code, KeyModifiers::ALT);

        for (keys, expected) in [
            (vec![ctrl(Char('h'))], "one zwö thre|"),
            (vec![ctrl(Left)], "one zwö |three"),
            (vec![alt(Left), alt(Char('b'))], "one |zwö three"),
            (vec![Home.into(), ctrl(Right), alt(Char('f'))], "one zwö |three"),
            (vec![alt(Backspace)], "one zwö |"),
            (vec![Home.into(), ctrl(Delete), alt(Char('d'))], "|three"),
            (
                vec![ctrl(Left), ctrl(Char('k')), Home.into(), ctrl(Char('y'))],
                "three|one zwö ",
            ),
            (vec![alt(Char('k'))], "one zwö three|"),
        ] {
            let mut line = InputLine::with_text("one zwö three");
            for event in keys {
                if let Some(KeyInput::Key(key)) = from_event(&Event::Key(event)) {
                    line.key(key);
                }
            }
            line.insert("|");
            assert_eq!(line.text(), expected);
        }
    }
}
