//! Timestamps the messages of one transaction's commit as they pass a relay. While no transaction is traced, it reads
//! one atomic number per chunk.
//!
//! All relays of a process run on one thread with one clock, so a message that causes another one never has the later
//! time.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::SystemTime;

use replab_data::work::trace::TraceMessage;
use replab_data::{Lsn, lock_ignoring_poison};
use replab_pg::framing::Framer;
use replab_pg::wal_stream::{CommitFinder, MESSAGE_HEAD_BYTES, reported_positions, wal_start};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Relay;
use super::protocol::{Direction, MessageCounter};

/// What a relay watches for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceRequest {
    /// The transaction's id; 0, which no transaction has, turns tracing off.
    pub xid: u32,
    /// Whether the relay carries the transaction's client, and not a standby.
    pub is_client: bool,
}

/// A message that passed. Times are microseconds on the clock of the relays' process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Passage {
    pub message: TraceMessage,
    /// When the relay read its last byte.
    pub read_us: u64,
    /// When the relay forwarded it.
    pub forwarded_us: u64,
}

/// What a relay has seen of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayTrace {
    pub request: TraceRequest,
    /// The end of the commit record.
    pub commit_lsn: Option<Lsn>,
    /// Each kind of message at most once, in the order of [`TraceMessage`].
    pub passages: Vec<Passage>,
}

impl RelayTrace {
    /// Adds a message, unless it or a later one is there already. `times` says when it was read, and when forwarded.
    fn record(&mut self, message: TraceMessage, [read_at, forwarded_at]: [Instant; 2]) {
        if self.passages.last().is_none_or(|last| last.message < message) {
            self.passages.push(Passage {
                message,
                read_us: micros(read_at),
                forwarded_us: micros(forwarded_at),
            });
        }
    }
}

/// An instant in microseconds, on a monotonic clock that starts at the time of day, so that a restarted sidecar
/// continues it.
fn micros(at: Instant) -> u64 {
    static START: LazyLock<(Instant, u64)> = LazyLock::new(|| {
        (
            Instant::now(),
            SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64,
        )
    });
    let (start, start_us) = *START;

    // `at` may be before or after the start, so one of these is zero.
    let after_us = at.duration_since(start).as_micros() as u64;
    let before_us = start.duration_since(at).as_micros() as u64;
    (start_us + after_us).saturating_sub(before_us)
}

/// The trace that a relay shares with its connections.
#[derive(Debug, Default)]
pub(super) struct LinkTrace {
    /// A copy of the request's `xid`, which is read without the lock.
    xid: AtomicU32,
    seen: Mutex<RelayTrace>,
}

impl LinkTrace {
    pub(super) fn is_on(&self) -> bool {
        self.xid.load(Ordering::Relaxed) != 0
    }

    pub(super) fn snapshot(&self) -> RelayTrace {
        lock_ignoring_poison(&self.seen).clone()
    }

    /// Takes over what the relay in the helper has seen, unless that is about an earlier request.
    pub(super) fn update_from_helper(&self, reported: RelayTrace) {
        let mut seen = lock_ignoring_poison(&self.seen);
        if seen.request == reported.request {
            *seen = reported;
        }
    }
}

impl Relay {
    /// Watches for another transaction, or for none. Setting the same request again changes nothing. It is in force
    /// after [`Relay::wait_for_faults_applied`].
    pub fn set_trace(&self, request: TraceRequest) {
        let mut seen = lock_ignoring_poison(&self.link.trace.seen);
        if seen.request != request {
            *seen = RelayTrace {
                request,
                ..RelayTrace::default()
            };
            self.link.trace.xid.store(request.xid, Ordering::Relaxed);
            drop(seen);

            if let Some(helper) = &self.helper {
                helper.notify_changed();
            }
        }
    }

    /// What it has seen so far. A relay in the helper reports ten times a second, and at
    /// [`Relay::wait_for_faults_applied`].
    pub fn trace(&self) -> RelayTrace {
        self.link.trace.snapshot()
    }
}

/// Reads the messages of one connection while a transaction is traced.
#[derive(Debug, Default)]
pub(super) struct ConnectionTrace {
    request: TraceRequest,
    /// One for each direction; None until it carries ordinary messages.
    readers: [Option<MessageReader>; 2],
    finder: CommitFinder,
}

#[derive(Debug, Default)]
struct MessageReader {
    framer: Framer,
    /// The type of the current message; 0 for one that began before the trace.
    kind: u8,
    /// The first bytes of its body.
    head: Vec<u8>,
}

impl ConnectionTrace {
    /// Reads bytes that were just forwarded, before `counter` gets them. `times`: when they were read, and when
    /// forwarded.
    pub(super) fn observe(
        &mut self,
        link: &LinkTrace,
        counter: &MessageCounter,
        direction: Direction,
        mut bytes: &[u8],
        times: [Instant; 2],
    ) {
        let mut seen = lock_ignoring_poison(&link.seen);
        if self.request != seen.request {
            let request = seen.request;
            *self = Self {
                request,
                finder: CommitFinder::new(request.xid),
                ..Self::default()
            };
        }

        let reader = &mut self.readers[direction as usize];
        if reader.is_none() {
            *reader = counter.framer(direction).map(|framer| MessageReader {
                framer,
                ..MessageReader::default()
            });
        }

        let Some(reader) = reader else { return };
        loop {
            let body = reader.framer.consume_body(&mut bytes);
            if reader.kind == b'd'
                && let Some(message) = reader.read_copy_data(body, &mut self.finder, &mut seen.commit_lsn)
            {
                seen.record(message, times);
            }

            let Some(header) = reader.framer.consume_header(&mut bytes, false) else {
                return;
            };

            reader.kind = header.kind;
            reader.head.clear();
            match (direction, header.kind) {
                (Direction::Up, b'Q') if self.request.is_client => seen.record(TraceMessage::Commit, times),
                // Bytes are read after they were forwarded, so the answer to the statement before the COMMIT may still
                // come by.
                (Direction::Down, b'Z') if self.request.is_client && !seen.passages.is_empty() => {
                    seen.record(TraceMessage::Answer, times);
                }
                _ => {}
            }
        }
    }
}

impl MessageReader {
    /// Reads a piece of a `CopyData` body. Returns what the message means for the commit, once that is known. Sets
    /// `commit_lsn` when it finds the end of the commit record.
    fn read_copy_data(
        &mut self,
        piece: &[u8],
        finder: &mut CommitFinder,
        commit_lsn: &mut Option<Lsn>,
    ) -> Option<TraceMessage> {
        let (head, rest) = piece.split_at(piece.len().min(MESSAGE_HEAD_BYTES - self.head.len()));
        self.head.extend_from_slice(head);
        if self.head.len() < MESSAGE_HEAD_BYTES {
            return None;
        }

        if let Some(end) = *commit_lsn {
            let [write, flush, replay] = reported_positions(&self.head)?;
            let stages = [
                (replay, TraceMessage::Replayed),
                (flush, TraceMessage::Flushed),
                (write, TraceMessage::Written),
            ];

            return stages
                .into_iter()
                .find(|(position, _)| *position >= end)
                .map(|(_, stage)| stage);
        }

        let start = wal_start(&self.head)?;
        if !head.is_empty() {
            finder.seek(start);
        }

        *commit_lsn = finder.feed(rest);
        commit_lsn.is_some().then_some(TraceMessage::Wal)
    }
}
