//! Moves the bytes of one connection in both directions, as the link's faults allow.
//!
//! Each direction asks the throttle before it reads, puts what it read on the delay line, and forwards what is due. A
//! cut stops all of that. On a healthy link bytes are written at once. Reads and writes are single cancel-safe calls: a
//! fault between them loses and reorders nothing.
//!
//! The end or the failure of one side travels with the bytes, after those sent before it. If the relay is asked to
//! close its connections, the bytes are lost.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt as _;
use replab_data::lock_ignoring_poison;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::LinkState;
use super::delay::{DelayLine, Segment};
use super::dial::UpstreamStream;
use super::faults::{self, RelayFaults};
use super::protocol::{Direction, MessageCounter};
use super::trace::ConnectionTrace;

const CHUNK: usize = 32 * 1024;
/// A server that answers one connection answers all of them within this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Carries both directions until both have ended, or until the failure of one side has reached the other.
pub(super) async fn copy_bidirectional(
    downstream: &mut TcpStream,
    upstream: &mut UpstreamStream,
    link: &LinkState,
    close_requests: watch::Receiver<u64>,
) -> io::Result<()> {
    let connection = RelayedConnection {
        tracker: Mutex::new(MessageCounter::new()),
        trace: Mutex::default(),
        link,
        close_requests,
    };

    let (from_downstream, to_downstream) = downstream.split();
    let (from_upstream, to_upstream) = split(upstream);
    let up = connection.copy_one_direction(Direction::Up, from_downstream, to_upstream);
    let down = connection.copy_one_direction(Direction::Down, from_upstream, to_downstream);
    tokio::select! {
        done = async { tokio::try_join!(up, down).map(drop) } => done,
        () = connection.wait_until_found_unanswered() => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// Shuts down the writing half. macOS refuses that once the other end has closed, which is no failure: the other
/// direction may still have bytes to deliver.
async fn close_for_writing(stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    match stream.shutdown().await {
        Err(error) if !cfg!(target_os = "linux") && error.kind() == io::ErrorKind::NotConnected => Ok(()),
        done => done,
    }
}

/// What both directions of a connection share. Dropping it removes its unanswered request from the waiting count.
struct RelayedConnection<'a> {
    tracker: Mutex<MessageCounter>,
    trace: Mutex<ConnectionTrace>,
    link: &'a LinkState,
    close_requests: watch::Receiver<u64>,
}

impl Drop for RelayedConnection<'_> {
    fn drop(&mut self) {
        if lock_ignoring_poison(&self.tracker).request_pending {
            self.link.counts.abandon_request();
        }
    }
}

impl RelayedConnection<'_> {
    /// Returns when the upstream answers others but has never answered this connection, though no fault holds the
    /// answer back.
    async fn wait_until_found_unanswered(&self) {
        let mut ready_signals = self.link.ready_signals.subscribe();
        while ready_signals.changed().await.is_ok() {
            let wait = RESPONSE_TIMEOUT + self.link.faults.borrow().round_trip_delay();
            sleep(wait).await;
            faults::wait_for_faults(&self.link.faults, |faults| !faults.is_cut()).await;
            // An answer that the cut held back arrives now.
            sleep(wait).await;
            if !lock_ignoring_poison(&self.tracker).answered {
                return;
            }
        }
    }

    async fn copy_one_direction(
        &self,
        direction: Direction,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut chunk = vec![0_u8; CHUNK];
        let mut line = DelayLine::default();
        let mut faults = self.link.faults.subscribe();
        let mut close_requests = self.close_requests.clone();
        let bucket = &self.link.buckets[direction as usize];
        let faults_of_direction = |faults: &RelayFaults| {
            if direction == Direction::Up {
                faults.up
            } else {
                faults.down
            }
        };

        loop {
            let current = faults_of_direction(&faults.borrow_and_update());
            if current.cut {
                _ = faults.changed().await;
                continue;
            }

            let may_read = line.has_capacity(current.slow);
            // While the throttle has no tokens, the error says when it will.
            let allowed = bucket.available_bytes(current.rate, CHUNK);
            let wait_for_tokens = async {
                if let Err(when) = allowed {
                    sleep_until(when).await;
                }
            };

            tokio::select! {
                biased;
                // A cut takes priority: it hides that the other end is gone.
                _ = faults.changed() => line.apply_changed_delay(faults_of_direction(&faults.borrow()).slow),
                _ = close_requests.changed() => return close_for_writing(&mut to).await,
                written = write_when_due(&mut to, &line), if !line.is_empty() => {
                    // The other direction detects the error itself, after delivering what is still in flight.
                    let Ok(count) = written else { return Ok(()) };
                    self.record_delayed_traffic(direction, &line, count);
                    if let Some(Segment::End(end)) = line.advance(count) {
                        end?;
                        return close_for_writing(&mut to).await;
                    }
                }
                read = from.read(&mut chunk[..allowed.unwrap_or(0)]), if may_read && allowed.is_ok() => match read {
                    Ok(count @ 1..) => {
                        bucket.consume(current.rate, count);
                        let has_same_faults = !faults.has_changed().unwrap_or(true);
                        let may_skip_line = current.slow.is_none() && line.is_empty() && has_same_faults;
                        let direct = may_skip_line.then_some(&mut to);
                        if let Some(rest) = self.forward_at_once(direction, &chunk[..count], direct) {
                            line.push(rest, current.slow);
                        }
                    }
                    end => line.push(Segment::End(end.map(drop)), current.slow),
                },
                () = wait_for_tokens, if may_read && allowed.is_err() => {}
            }
        }
    }

    /// Writes as much of what was just read as `to` takes without waiting. Returns the rest, for the delay line.
    fn forward_at_once(
        &self,
        direction: Direction,
        bytes: &[u8],
        to: Option<&mut (impl AsyncWrite + Unpin)>,
    ) -> Option<Segment> {
        // A time taken after the write would be late: the receiver that it wakes may get this thread's CPU.
        let read_at = self.link.trace.is_on().then(Instant::now);
        let written = to.and_then(|to| to.write(bytes).now_or_never());
        // A write that has failed is tried again from the line.
        let (sent, rest) = bytes.split_at(written.and_then(io::Result::ok).unwrap_or(0));

        self.record_traffic(direction, sent, read_at.map(|at| [at, at]));
        (!rest.is_empty()).then(|| Segment::Bytes(rest.to_vec(), read_at.unwrap_or_else(Instant::now)))
    }

    /// Records that the first `count` bytes of the line's next segment have been written.
    fn record_delayed_traffic(&self, direction: Direction, line: &DelayLine, count: usize) {
        if let Some((_, Some(bytes))) = line.peek_next_segment() {
            let times = line.next_read_at().map(|read_at| [read_at, Instant::now()]);
            self.record_traffic(direction, &bytes[..count], times);
        }
    }

    /// Counts and traces bytes that were forwarded. `times` says when they were read, and when they were forwarded.
    fn record_traffic(&self, direction: Direction, bytes: &[u8], times: Option<[Instant; 2]>) {
        if bytes.is_empty() {
            return;
        }

        let mut tracker = lock_ignoring_poison(&self.tracker);
        if self.link.trace.is_on() {
            let times = times.unwrap_or_else(|| [Instant::now(); 2]);
            lock_ignoring_poison(&self.trace).observe(&self.link.trace, &tracker, direction, bytes, times);
        }

        let activity = tracker.observe(direction, bytes);
        self.link.counts.record(direction, bytes.len(), activity);
    }
}

/// Writes from the next segment once it is due, and returns the number of bytes. That is 0 at the end of the stream.
async fn write_when_due(to: &mut (impl AsyncWrite + Unpin), line: &DelayLine) -> io::Result<usize> {
    let Some((due, bytes)) = line.peek_next_segment() else {
        return std::future::pending().await;
    };
    sleep_until(due).await;
    match bytes {
        Some(bytes) => to.write(bytes).await,
        None => Ok(0),
    }
}
