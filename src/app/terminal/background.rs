//! Asks the terminal for its background colour (OSC 11).
//!
//! The reply arrives among the keys, and is picked out of them here. A library that reads the terminal itself would drop
//! whatever is typed while it waits, and a reply that came after its timeout would be taken for keys.

use std::io::Write as _;
use std::sync::{Condvar, Mutex, OnceLock};
use std::time::{Duration, Instant};

use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
use replab_data::lock_ignoring_poison;
use replab_ui::Shade;

use super::tty::Tty;

const QUERY: &[u8] = b"\x1b]11;?\x07";
/// The reply goes on with a colour, such as `rgb:ffff/ffff/ffff`.
const REPLY_PREFIX: &str = "11;";
/// The first frame waits this long for the reply. A later reply changes the colours when it arrives.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_millis(50);
/// For this long, a `]` after an Escape may be a reply that has arrived in two pieces.
const SPLIT_REPLY_TIMEOUT: Duration = Duration::from_secs(3);

static ASKED_AT: OnceLock<Instant> = OnceLock::new();
static SHADE: Mutex<Option<Shade>> = Mutex::new(None);
static REPLIED: Condvar = Condvar::new();

/// Sends the query, once per process, and waits briefly for the reply. The terminal's input must already be being read.
pub(super) fn ask(tty: &mut Tty) {
    // These print the query, or pass it on to terminals that may not be the user's.
    let term = std::env::var("TERM").unwrap_or_default();
    if term.is_empty()
        || std::env::var_os("STY").is_some()
        || term == "screen"
        || ["screen.", "linux", "cons", "Eterm"]
            .iter()
            .any(|kind| term.starts_with(kind))
    {
        return;
    }

    if ASKED_AT.set(Instant::now()).is_ok() {
        let _ = tty.write_all(QUERY);
        drop(
            REPLIED.wait_timeout_while(lock_ignoring_poison(&SHADE), FIRST_FRAME_TIMEOUT, |shade| {
                shade.is_none()
            }),
        );
    }
}

/// What the terminal has replied, if it has.
pub(super) fn reported_shade() -> Option<Shade> {
    *lock_ignoring_poison(&SHADE)
}

fn is_reply_due() -> bool {
    reported_shade().is_none() && ASKED_AT.get().is_some_and(|at| at.elapsed() < SPLIT_REPLY_TIMEOUT)
}

/// Removes the reply from the terminal's events. crossterm reports it as Alt-], some characters and a terminator.
#[derive(Default)]
pub(super) struct ReplyFilter {
    /// The events that may be the beginning of a reply.
    held: Vec<Event>,
    /// Their characters, without the first.
    text: String,
    follows_escape: bool,
}

impl ReplyFilter {
    /// Returns the events that have turned out not to belong to a reply.
    pub(super) fn filter(&mut self, event: Event) -> Vec<Event> {
        let Event::Key(KeyEvent { code, modifiers, .. }) = event else {
            return vec![event];
        };

        let follows_escape = std::mem::replace(&mut self.follows_escape, code == KeyCode::Esc);
        match (code, modifiers - KeyModifiers::SHIFT) {
            (KeyCode::Char(']'), KeyModifiers::ALT) if self.held.is_empty() => {}
            (KeyCode::Char(next), KeyModifiers::NONE) if self.may_continue_with(next) => self.text.push(next),
            (KeyCode::Char(']'), KeyModifiers::NONE) if follows_escape && is_reply_due() => {}
            (KeyCode::Char('g'), KeyModifiers::CONTROL)
            | (KeyCode::Char('\\'), KeyModifiers::ALT)
            | (KeyCode::Esc, _)
                if self.text.starts_with(REPLY_PREFIX) =>
            {
                return self.finish();
            }
            _ => return [self.finish(), vec![event]].concat(),
        }
        self.held.push(event);
        Vec::new()
    }

    fn may_continue_with(&self, next: char) -> bool {
        match REPLY_PREFIX.chars().nth(self.text.len()) {
            Some(expected) => next == expected && !self.held.is_empty(),
            None => next.is_ascii_hexdigit() || "rg:/#".contains(next),
        }
    }

    fn finish(&mut self) -> Vec<Event> {
        let held = std::mem::take(&mut self.held);
        let text = std::mem::take(&mut self.text);
        let Some(colour) = text.strip_prefix(REPLY_PREFIX) else {
            return held;
        };

        if let Ok(colour) = xterm_color::Color::parse(colour.as_bytes()) {
            let is_light = colour.perceived_lightness() > 0.5;
            *lock_ignoring_poison(&SHADE) = Some(if is_light { Shade::Light } else { Shade::Dark });
            REPLIED.notify_all();
        }
        // This makes every screen redraw.
        Vec::from_iter(crossterm::terminal::size().map(|(width, height)| Event::Resize(width, height)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys that pass the filter. `^` stands for Escape, and `[` for Alt-].
    fn passed(keys: &str) -> String {
        let mut replies = ReplyFilter::default();
        let events = keys.chars().map(|c| match c {
            '^' => KeyCode::Esc.into(),
            '[' => KeyEvent::new(KeyCode::Char(']'), KeyModifiers::ALT),
            _ => KeyCode::Char(c).into(),
        });
        let passed = events.flat_map(|key| replies.filter(Event::Key(key)));
        passed
            .filter_map(|event| Some(event.as_key_event()?.code.to_string()))
            .collect()
    }

    #[test]
    fn only_replies_are_removed_even_if_they_are_split_or_incomplete() {
        assert_eq!(passed("^]11;[1k"), "Esc]11;]1k");
        assert_eq!(passed("[11;rgb:ffq"), "q");

        ASKED_AT.set(Instant::now() + Duration::from_hours(1)).unwrap();
        assert_eq!(passed("^]11;rgb:ff/ff/ff^k"), "Esck");
        assert_eq!(reported_shade(), Some(Shade::Light));
    }
}
