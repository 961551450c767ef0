//! Notices that the machine is overloaded, by how late replab's own timers fire. Timeouts are then extended, so that a
//! slow machine isn't mistaken for a broken server.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use replab_data::durations::PATIENCE;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep_until, timeout_at};

const TICK: Duration = Duration::from_millis(200);
/// On a machine that is merely busy, a timer fires within a few milliseconds.
const LATE: Duration = Duration::from_millis(60);
/// Late timers are counted for this long.
const WINDOW: Duration = Duration::from_secs(10);
/// With this many late timers the machine is overloaded. A single one may come from a suspended laptop.
const LATE_TIMERS: usize = 3;

/// How many running monitors find the machine overloaded. All timeouts of the process depend on it.
static OVERLOADED_MONITORS: AtomicUsize = AtomicUsize::new(0);

/// Always false unless [`monitor`] is running.
pub fn is_overloaded() -> bool {
    OVERLOADED_MONITORS.load(Ordering::Relaxed) > 0
}

/// The time limit that applies now in place of `limit`.
pub fn extended(limit: Duration) -> Duration {
    if is_overloaded() { limit * PATIENCE } else { limit }
}

/// Like tokio's `timeout`, but waits [`PATIENCE`] times as long if replab is running late when the time is up.
pub fn timeout<T>(limit: Duration, work: impl Future<Output = T>) -> impl Future<Output = Result<T, Elapsed>> {
    let deadline = Instant::now() + limit;
    // An `async fn` would store `work` twice, and nested timeouts would overflow the stack of a debug build.
    let mut work = Box::pin(work);
    async move {
        match timeout_at(deadline, &mut work).await {
            Err(_) if is_overloaded() || deadline.elapsed() >= LATE => {
                tokio::time::timeout(limit * (PATIENCE - 1), work).await
            }
            result => result,
        }
    }
}

/// Keeps [`is_overloaded`] up to date until it is dropped. An overload ends when no timer has been late for a while.
pub async fn monitor() {
    let mut late_timers = VecDeque::new();
    let mut overload = None;
    loop {
        let due = Instant::now() + TICK;
        sleep_until(due).await;
        if due.elapsed() >= LATE {
            late_timers.push_back(Instant::now());
        }
        late_timers.retain(|at| at.elapsed() < WINDOW);

        if late_timers.len() >= LATE_TIMERS {
            overload.get_or_insert_with(Overload::begin);
        } else if late_timers.is_empty() {
            overload = None;
        }
    }
}

/// Counts in [`OVERLOADED_MONITORS`] for as long as it exists.
struct Overload;

impl Overload {
    fn begin() -> Self {
        OVERLOADED_MONITORS.fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for Overload {
    fn drop(&mut self) {
        OVERLOADED_MONITORS.fetch_sub(1, Ordering::Relaxed);
    }
}
