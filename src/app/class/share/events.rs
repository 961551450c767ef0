//! The event stream of a shared lab. It is stored once for all viewers; each viewer holds only the number of its next
//! event.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::timeout;

/// Bytes of events that are kept for viewers who join late or reconnect.
const RETAINED_BYTES: usize = 16 << 20;
/// After this long without an event a viewer gets an empty one, meaning that the connection is alive but no lab is
/// running.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);

/// The events since the last keyframe.
#[derive(Debug, Default)]
pub(super) struct EventFeed(watch::Sender<EventLog>);

#[derive(Debug, Default)]
struct EventLog {
    /// The number of the first event that is kept.
    first: usize,
    events: Vec<Bytes>,
    bytes: usize,
}

impl EventFeed {
    /// Adds a single-line event. A keyframe doesn't depend on earlier events, so those are discarded.
    pub(super) fn push_event(&self, data: &str, is_keyframe: bool) {
        self.0.send_modify(|log| {
            let number = log.first + log.events.len();
            if is_keyframe {
                *log = EventLog {
                    first: number,
                    ..EventLog::default()
                };
            }

            log.bytes += data.len();
            log.events.push(Bytes::copy_from_slice(
                format!("id: {number}\ndata: {data}\n\n").as_bytes(),
            ));
        });
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.borrow().bytes > RETAINED_BYTES
    }

    pub(super) fn viewer_count(&self) -> usize {
        self.0.receiver_count()
    }

    /// A viewer who starts at this event, or at the first one that is kept.
    pub(super) fn subscribe_from(&self, first_event: usize) -> Viewer {
        Viewer {
            log: self.0.subscribe(),
            next: first_event,
        }
    }
}

pub(super) struct Viewer {
    log: watch::Receiver<EventLog>,
    next: usize,
}

impl Viewer {
    pub(super) async fn next_event_or_keepalive(&mut self) -> Option<Bytes> {
        let next = self.next;
        let has_next = self.log.wait_for(|log| log.first + log.events.len() > next);
        let Ok(log) = timeout(KEEPALIVE_INTERVAL, has_next).await else {
            return Some(Bytes::from_static(b"data: {}\n\n"));
        };

        let log = log.ok()?;
        let at = next.saturating_sub(log.first);
        self.next = log.first + at + 1;
        Some(log.events[at].clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn viewer_resumes_at_its_position_or_last_keyframe() {
        let events = EventFeed::default();
        for (data, is_keyframe) in [("a", true), ("b", false), ("c", true), ("d", false)] {
            events.push_event(data, is_keyframe);
        }

        for (next, gets) in [
            (1, "id: 2\ndata: c\n\n"),
            (3, "id: 3\ndata: d\n\n"),
            (4, "data: {}\n\n"),
        ] {
            assert_eq!(
                events.subscribe_from(next).next_event_or_keepalive().await.unwrap(),
                gets
            );
        }
    }
}
