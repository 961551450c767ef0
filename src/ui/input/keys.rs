//! Terminal-independent keys, and the intents they send to the app. `input` maps keys to intents on the main screen.

use std::fmt;
use std::str::FromStr;

use crossterm::event::{Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use replab_cluster::command::Command;
use replab_lesson::playback::Playback;
use replab_lesson::script::Bookmark;

/// The prompt keyword that exports the cluster as plain files. Not a [`Command`]: lessons and scripts don't write
/// files.
pub const EJECT: &str = "eject";

/// The directory in `eject FOLDER`; None for any other text.
pub fn parse_eject_directory(text: &str) -> Option<&str> {
    argument_after_verb(EJECT, text).filter(|dir| !dir.is_empty())
}

/// The prompt keyword that shares the lab with browsers. Not a [`Command`]: lessons never open a port.
pub const SHARE: &str = "share";

/// What follows `share`, which may be nothing; None for any other text.
pub fn parse_share_argument(text: &str) -> Option<&str> {
    argument_after_verb(SHARE, text)
}

fn argument_after_verb<'a>(verb: &str, text: &'a str) -> Option<&'a str> {
    text.trim()
        .strip_prefix(verb)
        .filter(|rest| rest.is_empty() || rest.starts_with(' '))
        .map(str::trim)
}

/// A terminal-independent key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Key {
    Char(char),
    Ctrl(char),
    Enter,
    Esc,
    Tab,
    BackTab,
    Backspace,
    Delete,
    Left,
    Right,
    Up,
    Down,
    Home,
    End,
    PageUp,
    PageDown,
    F2,
    F4,
    F6,
    F9,
    /// The keys that edit a line by words. Each terminal has its own, with Ctrl or with Alt.
    WordLeft,
    WordRight,
    WordBackspace,
    WordDelete,
    /// One with a modifier that means nothing here: Alt-k is not k.
    Other,
}

/// The keys that print nothing, each with its name and its code in the terminal.
const NAMED_KEYS: [(Key, &str, KeyCode); 19] = [
    (Key::F2, "F2", KeyCode::F(2)),
    (Key::F4, "F4", KeyCode::F(4)),
    (Key::F6, "F6", KeyCode::F(6)),
    (Key::F9, "F9", KeyCode::F(9)),
    (Key::Char(' '), "Space", KeyCode::Char(' ')),
    (Key::Enter, "Enter", KeyCode::Enter),
    (Key::Esc, "Esc", KeyCode::Esc),
    (Key::Tab, "Tab", KeyCode::Tab),
    (Key::BackTab, "Shift-Tab", KeyCode::BackTab),
    (Key::Backspace, "Backspace", KeyCode::Backspace),
    (Key::Delete, "Delete", KeyCode::Delete),
    (Key::Left, "←", KeyCode::Left),
    (Key::Right, "→", KeyCode::Right),
    (Key::Up, "↑", KeyCode::Up),
    (Key::Down, "↓", KeyCode::Down),
    (Key::Home, "Home", KeyCode::Home),
    (Key::End, "End", KeyCode::End),
    (Key::PageUp, "PgUp", KeyCode::PageUp),
    (Key::PageDown, "PgDn", KeyCode::PageDown),
];

impl fmt::Display for Key {
    /// Writes it as the screen and docs/reference/keys.md do.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((_, name, _)) = NAMED_KEYS.iter().find(|(key, ..)| key == self) {
            return f.write_str(name);
        }

        match self {
            Self::Char(c) => write!(f, "{c}"),
            Self::Ctrl(c) => write!(f, "Ctrl-{}", c.to_ascii_uppercase()),
            _ => f.write_str("another key"),
        }
    }
}

impl FromStr for Key {
    type Err = String;

    /// Reads what [`Key`] writes, but no key with Ctrl.
    fn from_str(text: &str) -> Result<Self, String> {
        if let Some((key, ..)) = NAMED_KEYS.iter().find(|(_, name, _)| *name == text) {
            return Ok(*key);
        }

        match text.parse::<char>() {
            Ok(letter) if !letter.is_control() => Ok(Self::Char(letter)),
            _ => Err(format!("there is no key {text:?}")),
        }
    }
}

/// An input from the terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyInput {
    Key(Key),
    Paste(String),
    /// Printable keys that arrive faster than typing: a paste from a terminal without bracketed paste.
    Burst(String),
    /// A click at column, row.
    Click(u16, u16),
    /// The wheel turned over a cell of the screen.
    Wheel {
        is_up: bool,
        column: u16,
        row: u16,
    },
    /// The terminal's new size: columns, rows.
    Resized(u16, u16),
}

/// What happens to the lab on quitting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuitMode {
    /// It is removed.
    Destroy,
    /// Its servers stay.
    Keep,
    /// It is removed, and the lesson of this name opens.
    Next(String),
    /// It is removed, and the same lesson opens in a new lab, at the text with this number.
    Reopen(usize),
    /// It is removed, and the start screen opens.
    Start,
}

/// A seek or speed change in the time-travel view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seek {
    /// Play or pause.
    Play,
    /// Seek by this many seconds; negative is backwards.
    By(i64),
    /// To the next event.
    Step,
    /// To the next thing that a user or a lesson did, or the one before.
    Mark { forward: bool },
    /// To the lesson's next text, or the one before.
    Text { forward: bool },
    /// Faster or slower.
    Pace { faster: bool },
    /// To the beginning.
    Home,
    /// To the end.
    End,
    /// Back to the present; a recording is left.
    Leave,
}

/// What a key asks of the app.
#[derive(Clone, Debug, PartialEq)]
pub enum Intent {
    Command(Command),
    /// Move the lesson.
    Play(Playback),
    /// Continue an attempt from an earlier lab.
    Resume(Box<Bookmark>),
    Quit(QuitMode),
    /// Show the past.
    Past,
    /// Move in the past.
    Seek(Seek),
    /// Redraw the whole screen.
    Redraw,
    /// Copy this to the clipboard.
    Copy(String),
    /// Write the cluster as plain files into this directory.
    Eject(String),
    /// Let browsers see the lab at this address. `off` ends that; without an address it is asked for, or shown.
    Share(String),
    /// Let shells run in this lesson from now on, beginning with this command, if there is one.
    AllowShell(Option<Command>),
    /// Toggle this pair's "stuck" signal to the teacher.
    Stuck,
    Suspend,
    /// Capture the mouse (true), or release it so that the terminal can select text.
    Mouse(bool),
}

/// The terminal's event as an input; None for key releases, focus and mouse moves, which mean nothing here.
pub fn from_event(event: &Event) -> Option<KeyInput> {
    match event {
        Event::Key(key) if key.kind != KeyEventKind::Release => from_key_event(key).map(KeyInput::Key),
        Event::Paste(text) => Some(KeyInput::Paste(text.clone())),
        Event::Resize(w, h) => Some(KeyInput::Resized(*w, *h)),
        Event::Mouse(mouse) => from_mouse_event(*mouse),
        _ => None,
    }
}

fn from_key_event(event: &KeyEvent) -> Option<Key> {
    let ctrl = event.modifiers.contains(KeyModifiers::CONTROL);
    let shift = event.modifiers.contains(KeyModifiers::SHIFT);
    let alt = event.modifiers.contains(KeyModifiers::ALT);
    let unused_modifiers = KeyModifiers::SUPER | KeyModifiers::HYPER | KeyModifiers::META;
    if event.modifiers.intersects(unused_modifiers) {
        return Some(Key::Other);
    }

    let key = match event.code {
        KeyCode::Left if ctrl || alt => Key::WordLeft,
        KeyCode::Right if ctrl || alt => Key::WordRight,
        KeyCode::Backspace if ctrl || alt => Key::WordBackspace,
        KeyCode::Delete if ctrl || alt => Key::WordDelete,
        KeyCode::Char('b') if alt => Key::WordLeft,
        KeyCode::Char('f') if alt => Key::WordRight,
        KeyCode::Char('d') if alt => Key::WordDelete,
        _ if alt => Key::Other,
        // Some terminals send this for Backspace.
        KeyCode::Char('h') if ctrl => Key::Backspace,
        KeyCode::Char(c) if ctrl => Key::Ctrl(c.to_ascii_lowercase()),
        KeyCode::Char(c) if shift => Key::Char(c.to_ascii_uppercase()),
        KeyCode::Char(c) => Key::Char(c),
        _ if ctrl => Key::Other,
        KeyCode::Tab if shift => Key::BackTab,
        code => NAMED_KEYS.iter().find(|(.., named)| *named == code)?.0,
    };
    Some(key)
}

fn from_mouse_event(event: MouseEvent) -> Option<KeyInput> {
    match event.kind {
        MouseEventKind::Down(MouseButton::Left) => Some(KeyInput::Click(event.column, event.row)),
        MouseEventKind::ScrollUp => Some(KeyInput::Wheel {
            is_up: true,
            column: event.column,
            row: event.row,
        }),
        MouseEventKind::ScrollDown => Some(KeyInput::Wheel {
            is_up: false,
            column: event.column,
            row: event.row,
        }),
        _ => None,
    }
}

impl Key {
    /// The terminal's event for a key that [`Key::from_str`] reads.
    pub fn to_event(self) -> Option<KeyEvent> {
        if let Self::Char(c) = self {
            return Some(KeyCode::Char(c).into());
        }
        let (.., code) = NAMED_KEYS.iter().find(|(key, ..)| *key == self)?;
        Some(KeyEvent::from(*code))
    }

    /// What to say if this is a letter of another alphabet, which none of replab's keys is.
    pub(crate) fn layout_hint(self) -> Option<String> {
        const LAST_LATIN_LETTER: char = '\u{24f}';

        let Self::Char(letter) = self else { return None };
        let is_foreign = letter.is_alphabetic() && letter > LAST_LATIN_LETTER;
        is_foreign.then(|| format!("{letter} does nothing here: switch to a Latin keyboard layout"))
    }
}
