//! Waits for what PostgreSQL doesn't report, by asking again and again.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::{Failure, Result};
use crate::model::nodes::sample::Sample;
use crate::pg::control::Control;

/// How often a server is asked, where nothing speaks for another pace.
pub const ASK_EVERY: Duration = Duration::from_millis(5);
pub const SAMPLE_EVERY: Duration = Duration::from_millis(4);
/// A sample shows a reload within this.
pub const RELOAD_LIMIT: Duration = Duration::from_secs(2);

/// Asks until the answer is `good`, or until `limit` is over; gives the last answer.
pub async fn poll<T, E, F>(
    limit: Duration,
    every: Duration,
    ask: impl Fn() -> F,
    good: impl Fn(&T) -> bool,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let end = Instant::now() + limit;
    loop {
        let answer = ask().await?;
        if good(&answer) || Instant::now() >= end {
            return Ok(answer);
        }
        sleep(every).await;
    }
}

/// Asks until the answer is yes; false where it is still no after `limit`.
pub async fn until<E, F>(limit: Duration, every: Duration, ask: impl Fn() -> F) -> Result<bool, E>
where
    F: Future<Output = Result<bool, E>>,
{
    poll(limit, every, ask, |yes| *yes).await
}

/// The first sample that is `good`. Samples may fail until `limit` is over.
pub async fn sample_until(control: &Control, limit: Duration, good: impl Fn(&Sample) -> bool) -> Result<Sample> {
    let end = Instant::now() + limit;
    loop {
        match control.sample().await {
            Ok(sample) if good(&sample) => return Ok(sample),
            _ if Instant::now() < end => sleep(SAMPLE_EVERY).await,
            Ok(_) => return Err(Failure(format!("not so after {} s; see the node's log", limit.as_secs()))),
            Err(error) => return Err(error.into()),
        }
    }
}
