//! In a lesson, a learner may type a shell command while no shell has the keys. Its letters must not act as the lab's
//! keys.

use ratatui::buffer::Buffer;
use ratatui::style::Style;
use replab_lab::LabModel;

use crate::input::keys::Key;
use crate::text::prose;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};
use crate::windows::confirm::ConfirmWindow;

/// Two letters that are pressed within this time begin a word.
const TYPING_MS: u64 = 1_000;
/// Pressing one of these again undoes it.
const TOGGLES: &str = "tmAXZu";

/// A letter that the main screen has handled as a key.
#[derive(Clone, Copy, Debug)]
pub struct PressedLetter {
    letter: char,
    at_ms: u64,
}

impl View {
    /// Returns the first letter of a word, if this key is its second. The caller then lets [`Self::catch_typing`] take
    /// over.
    pub(crate) fn first_letter_of_word(&mut self, model: LabModel, key: Key) -> Option<char> {
        let before = self.last_letter.take();
        let at_ms = self.key_pressed_at_ms.take()?;
        let Key::Char(letter) = key else { return None };

        if let Some(first) = before
            && letter.is_alphabetic()
            && letter != first.letter
            && at_ms.saturating_sub(first.at_ms) < TYPING_MS
            && !self.top_window_expects(letter)
        {
            return Some(first.letter);
        }

        let is_for_lab = self.windows.is_empty() && self.past.is_none() && self.focused_terminal().is_none();
        let may_begin_word = letter.is_alphabetic() || letter == '\\';
        if may_begin_word && model.script().is_some() && is_for_lab {
            self.last_letter = Some(PressedLetter { letter, at_ms });
        }
        None
    }

    /// Whether the topmost window takes this letter: as an answer, or as text.
    fn top_window_expects(&mut self, letter: char) -> bool {
        let is_answer = self
            .top_window::<ConfirmWindow>()
            .is_some_and(|window| window.is_answered_by(letter));
        is_answer
            || self
                .windows
                .last_mut()
                .is_some_and(|window| window.input_line().is_some())
    }

    /// Closes what the first letter has opened. Returns the key that undoes what else it did.
    pub(crate) fn undo_letter(&mut self, letter: char) -> Option<Key> {
        self.windows.clear();
        TOGGLES.contains(letter).then_some(Key::Char(letter))
    }

    /// Takes all further keys, until Enter or Esc.
    pub(crate) fn catch_typing(&mut self, typed: String) {
        self.toast = None;
        self.windows.push(Box::new(StrayTypingWindow { typed }));
    }
}

#[derive(Debug)]
struct StrayTypingWindow {
    typed: String,
}

impl Window for StrayTypingWindow {
    fn name(&self) -> &'static str {
        "a notice"
    }

    fn draw(&self, buf: &mut Buffer, _: LabModel, view: &View) {
        let theme = &view.theme;
        let inner = draw_window_frame(
            buf,
            (66, 6),
            "You are typing outside the shell",
            "Enter or Esc closes",
            theme,
        );
        let width = usize::from(inner.width);
        let typed = prose::fitting_suffix(&self.typed, width);
        let mut lines = vec![prose::clipped_line(typed, theme.code, width)];
        let text =
            "Your typing was ignored. Close this notice, and press $ for a shell, or i for psql. Then type it again.";
        lines.extend(prose::wrap(text, Style::new(), width));
        widgets::lines(buf, inner, lines);
    }

    fn key(&mut self, key: Key, _: LabModel, _: &mut View) -> WindowOutcome {
        match key {
            // The command continues on the next line.
            Key::Enter if self.typed.ends_with('\\') => {
                self.typed.pop();
            }
            Key::Enter => return WindowOutcome::Close(None),
            Key::Char(c) => self.typed.push(c),
            Key::Backspace => {
                self.typed.pop();
            }
            _ => {}
        }
        WindowOutcome::Stay(None)
    }
}
