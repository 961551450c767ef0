//! Moves the bytes of one connection in both directions, as the link's faults allow.
//!
//! Each direction asks the throttle before it reads, puts what it read on the delay line, and forwards what is due. A cut stops all of that. On a
//! healthy link bytes are written at once. Reads and writes are single cancel-safe calls: a fault between them loses and reorders nothing.
//!
//! The end or the failure of one side travels with the bytes, after those sent before it. If the relay hangs up, the bytes are lost.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::delay::{DelayLine, Segment};
use super::dial::UpstreamStream;
use super::faults::{self, RelayFaults};
use super::protocol::{Direction, MessageCounter};
use super::trace::ConnectionTrace;
use super::{LinkState, lock_ignoring_poison};

const CHUNK: usize = 32 * 1024;
/// A server that answers one connection answers all of them within this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Carries both directions until both have ended, or until the failure of one side has reached the other.
pub(super) async fn copy_bidirectional(
    downstream: &mut TcpStream,
    upstream: &mut UpstreamStream,
    link: &LinkState,
    hung_up: watch::Receiver<u64>,
) -> io::Result<()> {
    let connection = RelayedConnection {
        tracker: Mutex::new(MessageCounter::new()),
        trace: Mutex::default(),
        link,
        hung_up,
    };
    let ((near_in, near_out), (far_in, far_out)) = (downstream.split(), split(upstream));
    let (up, down) = (
        connection.copy_one_direction(Direction::Up, near_in, far_out),
        connection.copy_one_direction(Direction::Down, far_in, near_out),
    );
    tokio::select! {
        done = async { tokio::try_join!(up, down).map(drop) } => done,
        () = connection.wait_until_found_unanswered() => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// macOS refuses this once the other end has closed. That is no failure: the other direction may still have bytes to deliver.
async fn close_for_writing(stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    match stream.shutdown().await {
        Err(error) if !cfg!(target_os = "linux") && error.kind() == io::ErrorKind::NotConnected => Ok(()),
        done => done,
    }
}

/// Dropping it removes its unanswered request from the waiting count.
struct RelayedConnection<'a> {
    tracker: Mutex<MessageCounter>,
    trace: Mutex<ConnectionTrace>,
    link: &'a LinkState,
    hung_up: watch::Receiver<u64>,
}

impl Drop for RelayedConnection<'_> {
    fn drop(&mut self) {
        if lock_ignoring_poison(&self.tracker).request_pending {
            self.link.counts.abandon_request();
        }
    }
}

impl RelayedConnection<'_> {
    /// Returns when the upstream answers others but has never answered this connection, though no fault holds the answer back.
    async fn wait_until_found_unanswered(&self) {
        let mut answers = self.link.answers.subscribe();
        while answers.changed().await.is_ok() {
            let wait = RESPONSE_TIMEOUT + self.link.faults.borrow().round_trip_delay();
            sleep(wait).await;
            faults::wait_for_faults(&self.link.faults, |now| !now.is_cut()).await;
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
        let (mut chunk, mut line) = (vec![0_u8; CHUNK], DelayLine::default());
        let (mut faults, mut hung_up) = (self.link.faults.subscribe(), self.hung_up.clone());
        let bucket = &self.link.buckets[direction as usize];
        let own_lane = |faults: &RelayFaults| {
            if direction == Direction::Up {
                faults.up
            } else {
                faults.down
            }
        };
        loop {
            let now = own_lane(&faults.borrow_and_update());
            if now.cut {
                _ = faults.changed().await;
                continue;
            }
            let (reads, allowed) = (line.has_capacity(now.slow), bucket.available_bytes(now.rate, CHUNK));
            tokio::select! {
                biased;
                // A cut takes priority: it hides that the other end is gone.
                _ = faults.changed() => line.apply_changed_delay(own_lane(&faults.borrow()).slow),
                _ = hung_up.changed() => return close_for_writing(&mut to).await,
                written = write_when_due(&mut to, &line), if !line.is_empty() => {
                    // The other direction detects the error itself, after delivering what is still in flight.
                    let Ok(count) = written else { return Ok(()) };
                    if let Some((_, Some(bytes))) = line.peek_next_segment() {
                        self.record_traffic(direction, &bytes[..count], line.next_read_at().map(|at| [at, Instant::now()]));
                    }
                    if let Some(Segment::End(end)) = line.advance(count) {
                        end?;
                        return close_for_writing(&mut to).await;
                    }
                }
                read = from.read(&mut chunk[..allowed.unwrap_or(0)]), if reads && allowed.is_ok() => match read {
                    Ok(count @ 1..) => {
                        let read_at = self.link.trace.is_on().then(Instant::now);
                        bucket.consume(now.rate, count);
                        // Write immediately if there is no delay and nothing is queued.
                        let free = now.slow.is_none() && line.is_empty() && !faults.has_changed().unwrap_or(true);
                        let written = if free { to.write(&chunk[..count]).now_or_never() } else { None };
                        // What wasn't written, for whatever reason, is tried again from the line.
                        let sent = written.and_then(io::Result::ok).unwrap_or(0);
                        // A time taken after the write would be late: the receiver that it wakes may get this thread's CPU.
                        self.record_traffic(direction, &chunk[..sent], read_at.map(|at| [at, at]));
                        if sent < count {
                            let read_at = read_at.unwrap_or_else(Instant::now);
                            line.push(Segment::Bytes(chunk[sent..count].to_vec(), read_at), now.slow);
                        }
                    }
                    end => line.push(Segment::End(end.map(drop)), now.slow),
                },
                () = async { if let Err(when) = allowed { sleep_until(when).await } }, if reads && allowed.is_err() => {}
            }
        }
    }

    /// `times`: when the bytes were read, and when they were forwarded.
    fn record_traffic(&self, direction: Direction, bytes: &[u8], times: Option<[Instant; 2]>) {
        if bytes.is_empty() {
            return;
        }
        let mut tracker = lock_ignoring_poison(&self.tracker);
        if self.link.trace.is_on() {
            let times = times.unwrap_or_else(|| [Instant::now(); 2]);
            lock_ignoring_poison(&self.trace).observe((&self.link.trace, &tracker), direction, bytes, times);
        }
        self.link
            .counts
            .record(direction, bytes.len(), tracker.observe(direction, bytes));
    }
}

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
