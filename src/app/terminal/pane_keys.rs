//! What input means while a terminal in the pane has the keys: nearly all of it is encoded again as a terminal of type [`TERM`] sends
//! it.

use crossterm::event::{Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use replab_ui::input::keys::Key;
use replab_ui::panels::terminal::{ExpectedKey, Terminal, Terminals};

use crate::app::terminal::inputs::InputEvent;

/// The value of `TERM` in the pane. That of xterm promises sequences that the emulator lacks.
pub(super) const TERM: &str = "screen-256color";

/// The meaning of an input in the pane.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PaneInput {
    /// Bytes for the program.
    Send(Vec<u8>),
    /// Give the keys back to the lab.
    Leave,
    /// Maximise the pane, or restore it.
    Zoom,
    /// Show so many pages of older output; negative is newer.
    ScrollBack(isize),
    /// Scroll the lesson's text down by so many lines; negative is up.
    ScrollLesson(isize),
    /// Press this key of the lab, and stay in the terminal.
    LabKey(Key),
}

/// None for the mouse and for resizing, which the lab handles.
pub(super) fn interpret(input: &InputEvent, terminal: &Terminal, terminals: &Terminals) -> Option<PaneInput> {
    let screen = terminal.emulator.screen();
    let as_typed = |text: &str| text.replace("\r\n", "\r").replace('\n', "\r");
    let text = match input {
        // An escape in the text could end the paste early, and the rest would run.
        InputEvent::Event(Event::Paste(text)) if screen.bracketed_paste() => {
            format!("\x1b[200~{}\x1b[201~", as_typed(text).replace('\x1b', ""))
        }
        InputEvent::Burst(text) | InputEvent::AfterEscape(text) | InputEvent::Event(Event::Paste(text)) => {
            as_typed(text)
        }
        InputEvent::Event(Event::Key(key)) if key.kind != KeyEventKind::Release => {
            if let Some(lab_key) = lesson_key(key, terminal, terminals) {
                return Some(PaneInput::LabKey(lab_key));
            }
            if let Some(pane_input) = pane_key(key, terminal) {
                return Some(pane_input);
            }
            encode_key(key, screen.application_cursor())
        }
        InputEvent::Event(_) => return None,
    };
    Some(PaneInput::Send(text.into_bytes()))
}

fn runs_full_screen_program(terminal: &Terminal) -> bool {
    terminal.emulator.is_full_screen() && !terminal.has_ended()
}

/// The pane's own keys. A full-screen program gets all but the first few.
fn pane_key(key: &KeyEvent, terminal: &Terminal) -> Option<PaneInput> {
    Some(match key.code {
        // Terminals send the same byte for Ctrl-] and Ctrl-5, and crossterm reports the latter.
        KeyCode::Char(']' | '5') if key.modifiers.contains(KeyModifiers::CONTROL) => PaneInput::Leave,
        KeyCode::F(12) => PaneInput::Leave,
        KeyCode::F(9) => PaneInput::Zoom,
        KeyCode::Up if key.modifiers == KeyModifiers::SHIFT => PaneInput::ScrollLesson(-1),
        KeyCode::Down if key.modifiers == KeyModifiers::SHIFT => PaneInput::ScrollLesson(1),
        _ if runs_full_screen_program(terminal) => return None,
        KeyCode::Esc => PaneInput::Leave,
        KeyCode::F(2) => PaneInput::LabKey(Key::F2),
        KeyCode::F(6) => PaneInput::LabKey(Key::F6),
        KeyCode::PageUp => PaneInput::ScrollBack(1),
        KeyCode::PageDown => PaneInput::ScrollBack(-1),
        _ => return None,
    })
}

/// The lab's key that a key stands for in a lesson.
fn lesson_key(key: &KeyEvent, terminal: &Terminal, terminals: &Terminals) -> Option<Key> {
    let expected = terminals.expected_key;
    let has_modifier = key.modifiers.intersects(KeyModifiers::CONTROL | KeyModifiers::ALT);
    if expected == ExpectedKey::NoLesson || has_modifier || runs_full_screen_program(terminal) {
        return None;
    }

    match (key.code, expected) {
        (KeyCode::F(3), _) => Some(Key::Char('H')),
        (KeyCode::F(4), _) => Some(Key::F4),
        (KeyCode::Char(c @ ' '), ExpectedKey::Space) | (KeyCode::Char(c @ '1'..='9'), ExpectedKey::Digit) => {
            terminal.is_idle().then_some(Key::Char(c))
        }
        (_, ExpectedKey::None) => None,
        // A remote's buttons. Its back button goes to the previous text, unless the user has just used the terminal.
        (KeyCode::PageDown, _) => (terminal.emulator.screen().scrollback() == 0).then_some(Key::PageDown),
        (KeyCode::PageUp, _) => (terminal.is_idle() && !terminals.is_used_since_text).then_some(Key::PageUp),
        _ => None,
    }
}

/// The text that a terminal sends for a key; empty for a key that it has no code for.
fn encode_key(key: &KeyEvent, application_cursor: bool) -> String {
    let shift = key.modifiers.contains(KeyModifiers::SHIFT);
    let alt = key.modifiers.contains(KeyModifiers::ALT);
    let ctrl = key.modifiers.contains(KeyModifiers::CONTROL);
    // The modifier parameter of xterm's control sequences: 1 plus a bit mask.
    let modifiers = 1 + u8::from(shift) + 2 * u8::from(alt) + 4 * u8::from(ctrl);

    let plain = |c: char| if alt { format!("\x1b{c}") } else { c.to_string() };
    let lettered = |letter: char, is_application: bool| match modifiers {
        1 if is_application => format!("\x1bO{letter}"),
        1 => format!("\x1b[{letter}"),
        _ => format!("\x1b[1;{modifiers}{letter}"),
    };

    let numbered = |n: u8| {
        if modifiers == 1 {
            format!("\x1b[{n}~")
        } else {
            format!("\x1b[{n};{modifiers}~")
        }
    };

    match key.code {
        KeyCode::Char(c @ '4'..='7') if ctrl => plain(char::from(c as u8 - b'4' + 0x1c)),
        KeyCode::Char(c) if ctrl && c.is_ascii() => plain(char::from(c as u8 & 0x1f)),
        KeyCode::Char(c) => plain(c),
        KeyCode::Enter => plain('\r'),
        KeyCode::Tab => plain('\t'),
        KeyCode::Backspace => plain('\x7f'),
        KeyCode::Esc => plain('\x1b'),
        KeyCode::BackTab => "\x1b[Z".to_owned(),
        KeyCode::Up => lettered('A', application_cursor),
        KeyCode::Down => lettered('B', application_cursor),
        KeyCode::Right => lettered('C', application_cursor),
        KeyCode::Left => lettered('D', application_cursor),
        KeyCode::Home => numbered(1),
        KeyCode::Insert => numbered(2),
        KeyCode::Delete => numbered(3),
        KeyCode::End => numbered(4),
        KeyCode::PageUp => numbered(5),
        KeyCode::PageDown => numbered(6),
        KeyCode::F(n @ 1..=4) => lettered(char::from(b'O' + n), true),
        KeyCode::F(n @ 5..=12) => numbered([15, 17, 18, 19, 20, 21, 23, 24][usize::from(n - 5)]),
        _ => String::new(),
    }
}
