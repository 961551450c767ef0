//! Asks the terminal for its background colour (OSC 11).
//!
//! The reply arrives among the keys, and is picked out of them here. A library that reads the terminal itself would drop
//! whatever is typed while it waits, and a reply that came after its timeout would be taken for keys.

use std::io::Write as _;
use std::sync::{Condvar, Mutex, Once};
use std::time::Duration;

use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
use replab_model::lock_ignoring_poison;
use replab_ui::Shade;

use super::tty::Tty;

const QUERY: &[u8] = b"\x1b]11;?\x07";
/// The reply goes on with a colour, such as `rgb:ffff/ffff/ffff`.
const REPLY_PREFIX: &str = "11;";
/// The first frame waits this long for the reply. A later reply changes the colours when it arrives.
const FIRST_FRAME_TIMEOUT: Duration = Duration::from_millis(50);

static ASKED: Once = Once::new();
static SHADE: Mutex<Option<Shade>> = Mutex::new(None);
static REPLIED: Condvar = Condvar::new();

/// Sends the query, once per process, and waits briefly for the reply. The terminal's input must already be being read.
pub fn ask(tty: &mut Tty) {
    // These print the query, or pass it on to terminals that may not be the user's.
    let term = std::env::var("TERM").unwrap_or_default();
    if term.is_empty()
        || term == "screen"
        || ["screen.", "linux", "cons", "Eterm"]
            .iter()
            .any(|kind| term.starts_with(kind))
    {
        return;
    }

    ASKED.call_once(|| {
        let _ = tty.write_all(QUERY);
        drop(
            REPLIED.wait_timeout_while(lock_ignoring_poison(&SHADE), FIRST_FRAME_TIMEOUT, |shade| {
                shade.is_none()
            }),
        );
    });
}

/// What the terminal has replied, if it has.
pub fn reported_shade() -> Option<Shade> {
    *lock_ignoring_poison(&SHADE)
}

/// Removes the reply from the terminal's events. crossterm reports it as Alt-], some characters and a terminator.
#[derive(Default)]
pub struct ReplyFilter {
    /// The events that may be the beginning of a reply.
    held: Vec<Event>,
    /// Their characters, without the first.
    text: String,
}

impl ReplyFilter {
    /// Returns the events that have turned out not to belong to a reply.
    pub fn filter(&mut self, event: Event) -> Vec<Event> {
        let Event::Key(KeyEvent { code, modifiers, .. }) = event else {
            return vec![event];
        };

        match (code, modifiers - KeyModifiers::SHIFT) {
            (KeyCode::Char(']'), KeyModifiers::ALT) if self.held.is_empty() => {}
            (KeyCode::Char(next), KeyModifiers::NONE) if self.may_continue_with(next) => self.text.push(next),
            _ => return self.finish(event),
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

    fn finish(&mut self, last: Event) -> Vec<Event> {
        let Self { mut held, text } = std::mem::take(self);
        let Some(colour) = text.strip_prefix(REPLY_PREFIX) else {
            held.push(last);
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
