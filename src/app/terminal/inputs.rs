//! Terminal input, read on a dedicated thread: crossterm 0.29 never returns from a closed terminal, because it treats
//! end of file as "nothing yet" and reads again. On the lab's thread that would block everything, including signals.
//!
//! Keys that arrive faster than a user can type are not commands: text pasted without bracketed paste, and the key
//! right after an Escape, which is how Alt with a key is sent.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;
use std::{io, thread};

use crossterm::event::{Event, EventStream, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use futures_util::{Stream, StreamExt};
use replab_data::lock_ignoring_poison;
use tokio::runtime;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::background::ReplyFilter;

/// The reading thread is ready long before this, unless the terminal is gone.
const READY_TIMEOUT: Duration = Duration::from_secs(1);
/// Two printable keys closer together than this were not typed.
const BURST_GAP: Duration = Duration::from_millis(6);
/// Pasted text may come in pieces: keys that follow it this soon belong to it.
const PASTE_CHUNK_GAP: Duration = Duration::from_millis(100);
/// A key that follows an Escape this soon belongs to it.
const ESCAPE_TIMEOUT: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InputEvent {
    /// An event as crossterm reports it.
    Event(Event),
    /// Printable keys that came at once, like pasted text.
    Burst(String),
    /// Printable keys right after an Escape. For the lab that is Alt with a key; an editor in the shell pane needs
    /// them.
    AfterEscape(String),
}

/// Unconsumed input. One queue per process, as there is one terminal: input between two screens goes to the next one.
static UNREAD: InputQueue = InputQueue {
    typed: Mutex::new(VecDeque::new()),
    notify: Notify::const_new(),
};

/// Terminal events, read eagerly so that the time between two keys is known even if the screen polls late.
pub(crate) struct InputReader {
    _reads: DropGuard,
}

impl InputReader {
    /// Starts reading; resize events are seen from now on.
    pub(crate) fn start() -> Self {
        // Forget that an earlier terminal was gone: there may be another one now.
        lock_ignoring_poison(&UNREAD.typed).retain(io::Result::is_ok);
        let stop = CancellationToken::new();
        let cancel = stop.clone();
        let (ready, is_ready) = std::sync::mpsc::channel();
        thread::spawn(move || {
            let events = without_background_reply(EventStream::new());
            let _ = ready.send(());
            read_on_this_thread(events, &UNREAD, &cancel);
        });
        let _ = is_ready.recv_timeout(READY_TIMEOUT);
        Self {
            _reads: stop.drop_guard(),
        }
    }

    /// The next event; None when the terminal can't be read. Cancel safe: nothing is lost.
    pub(crate) async fn next_event(&mut self) -> Option<InputEvent> {
        UNREAD.next_event().await
    }
}

fn without_background_reply(events: EventStream) -> impl Stream<Item = io::Result<Event>> + Unpin {
    let mut replies = ReplyFilter::default();
    events.flat_map(move |event| {
        let passed = match event {
            Ok(event) => replies.filter(event).into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        futures_util::stream::iter(passed)
    })
}

struct InputQueue {
    typed: Mutex<VecDeque<io::Result<InputEvent>>>,
    notify: Notify,
}

impl InputQueue {
    fn push(&self, typed: impl IntoIterator<Item = io::Result<InputEvent>>) {
        lock_ignoring_poison(&self.typed).extend(typed);
        self.notify.notify_one();
    }

    /// None once the terminal is gone, on every call.
    async fn next_event(&self) -> Option<InputEvent> {
        loop {
            if let mut typed = lock_ignoring_poison(&self.typed)
                && !typed.is_empty()
            {
                // An error stays in the queue for the next call.
                return typed.pop_front_if(|first| first.is_ok())?.ok();
            }
            self.notify.notified().await;
        }
    }
}

/// Uses timers of its own. The lab's don't fire while the lab is busy, so that typed keys would count as pasted.
fn read_on_this_thread(
    events: impl Stream<Item = io::Result<Event>> + Unpin,
    queue: &InputQueue,
    cancel: &CancellationToken,
) {
    match runtime::Builder::new_current_thread().enable_time().build() {
        Ok(runtime) => runtime.block_on(read_events_into_queue(events, queue, cancel)),
        Err(error) => queue.push([Err(error)]),
    }
}

/// Reads until `cancel` is cancelled or the terminal is gone. A burst in progress is read to its end.
async fn read_events_into_queue(
    mut events: impl Stream<Item = io::Result<Event>> + Unpin,
    queue: &InputQueue,
    cancel: &CancellationToken,
) {
    let mut timing = KeyTiming::default();
    while let Some(event) = cancel.run_until_cancelled(events.next()).await {
        let mut together = Vec::new();
        let mut last = event.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));

        let mut last_key_at = Instant::now();

        // Only a printable key can start a burst.
        while let Ok(event) = &last
            && printable_char(event).is_some()
        {
            match timeout(BURST_GAP, events.next()).await {
                Ok(Some(next)) => together.push(std::mem::replace(&mut last, next)),
                Ok(None) | Err(_) => break,
            }
            last_key_at = Instant::now();
        }

        let is_terminal_gone = last.is_err();
        together.push(last);
        timing.classify_as_typed_or_pasted(together, last_key_at);
        queue.push(timing.ready.drain(..));
        if is_terminal_gone {
            return;
        }
    }
}

/// Distinguishes typed keys, pasted text and Alt combinations by their timing.
#[derive(Default)]
struct KeyTiming {
    ready: VecDeque<io::Result<InputEvent>>,
    /// When the last Escape came, or the last key that belongs to one.
    escaped_at: Option<Instant>,
    burst_at: Option<Instant>,
}

impl KeyTiming {
    /// Takes events that came together: all but perhaps the last are printable keys.
    fn classify_as_typed_or_pasted(&mut self, events: Vec<io::Result<Event>>, now: Instant) {
        let text: String = events.iter().flatten().map_while(printable_char).collect();
        let mut events = events.into_iter();
        let is_within =
            |since: Option<Instant>, limit| since.is_some_and(|at| now.saturating_duration_since(at) < limit);

        if let Some(first) = text.chars().next() {
            // Key repeat is not a paste.
            let has_different_keys = text.chars().any(|c| c != first);
            // The events up to this index are consumed if they are passed on as text.
            let last_printable = text.chars().count() - 1;
            if is_within(self.escaped_at, ESCAPE_TIMEOUT) {
                events.nth(last_printable);
                self.escaped_at = Some(now);
                self.ready.push_back(Ok(InputEvent::AfterEscape(text)));
            } else if has_different_keys || is_within(self.burst_at, PASTE_CHUNK_GAP) {
                events.nth(last_printable);
                self.burst_at = Some(now);
                self.ready.push_back(Ok(InputEvent::Burst(text)));
            }
        }

        for event in events {
            if let Ok(Event::Key(KeyEvent { code: KeyCode::Esc, .. })) = &event {
                self.escaped_at = Some(now);
            }
            self.ready.push_back(event.map(InputEvent::Event));
        }
    }
}

fn printable_char(event: &Event) -> Option<char> {
    let Event::Key(key) = event else { return None };
    if key.kind == KeyEventKind::Release || !(key.modifiers - KeyModifiers::SHIFT).is_empty() {
        return None;
    }

    match key.code {
        KeyCode::Char(c) => Some(c),
        KeyCode::Enter => Some('\n'),
        KeyCode::Tab => Some('\t'),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(code: KeyCode) -> Event {
        Event::Key(KeyEvent::new(code, KeyModifiers::NONE))
    }

    /// Classifies keys. Each group arrives at once, the given number of milliseconds after the first.
    fn classify(groups: &[(u64, &str)]) -> Vec<String> {
        let mut timing = KeyTiming::default();
        let started = Instant::now();
        for (ms, keys) in groups {
            let events = keys.chars().map(|c| {
                Ok(key(match c {
                    '\x1b' => KeyCode::Esc,
                    '\n' => KeyCode::Enter,
                    '<' => KeyCode::Left,
                    c => KeyCode::Char(c),
                }))
            });
            timing.classify_as_typed_or_pasted(events.collect(), started + Duration::from_millis(*ms));
        }

        let describe = |typed: io::Result<InputEvent>| match typed.unwrap() {
            InputEvent::Burst(text) => format!("burst {text:?}"),
            InputEvent::AfterEscape(_) => "alt".to_owned(),
            InputEvent::Event(Event::Key(key)) => key.code.to_string(),
            InputEvent::Event(other) => format!("{other:?}"),
        };
        timing.ready.into_iter().map(describe).collect()
    }

    /// The screen polls long after the keys arrived.
    #[tokio::test(start_paused = true)]
    async fn slow_screen_does_not_affect_key_timing() {
        static QUEUE: InputQueue = InputQueue {
            typed: Mutex::new(VecDeque::new()),
            notify: Notify::const_new(),
        };
        let (type_in, typed) = tokio::sync::mpsc::unbounded_channel::<io::Result<Event>>();
        let events = futures_util::stream::unfold(typed, |mut typed| async move { Some((typed.recv().await?, typed)) });
        let reading =
            tokio::spawn(async { read_events_into_queue(Box::pin(events), &QUEUE, &CancellationToken::new()).await });
        for (code, ms) in [(KeyCode::Esc, 0), (KeyCode::Char('k'), 20), (KeyCode::Char('f'), 300)] {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            type_in.send(Ok(key(code))).expect("it reads");
        }

        tokio::time::sleep(Duration::from_secs(2)).await;
        let mut received = Vec::new();
        for _ in 0..3 {
            received.push(QUEUE.next_event().await.expect("a key"));
            // It draws meanwhile.
            tokio::time::sleep(Duration::from_millis(200)).await;
        }

        let alt = InputEvent::AfterEscape("k".to_owned());
        assert_eq!(
            received,
            [
                InputEvent::Event(key(KeyCode::Esc)),
                alt,
                InputEvent::Event(key(KeyCode::Char('f')))
            ]
        );
        drop(type_in);
        for _ in 0..2 {
            let end = timeout(Duration::from_secs(1), QUEUE.next_event()).await;
            assert_eq!(end.expect("every call returns"), None, "the terminal is gone");
        }

        reading.await.expect("it has ended");
    }

    #[test]
    fn paste_is_detected_by_key_timing() {
        assert_eq!(classify(&[(0, "k"), (90, "f")]), ["k", "f"]);
        assert_eq!(classify(&[(0, "kf")]), ["burst \"kf\""]);
        assert_eq!(
            classify(&[(0, "kill p\n"), (20, "k"), (300, "f")]),
            ["burst \"kill p\\n\"", "burst \"k\"", "f"]
        );
        assert_eq!(classify(&[(0, "kf<"), (300, "k")]), ["burst \"kf\"", "Left", "k"]);

        // A key that is held down.
        assert_eq!(classify(&[(0, "++"), (30, "+")]), ["+", "+", "+"]);

        // An escape and a key, as Alt with the key sends them; or a sequence in two pieces.
        assert_eq!(classify(&[(0, "\x1b"), (3, "k"), (200, "k")]), ["Esc", "alt", "k"]);
        assert_eq!(classify(&[(0, "\x1b"), (3, "[A"), (200, "k")]), ["Esc", "alt", "k"]);
        assert_eq!(classify(&[(0, "\x1b"), (60, "k")]), ["Esc", "k"]);
    }
}
