//! Polling for state changes that PostgreSQL doesn't announce.

use std::time::Duration;

use replab_model::cluster::nodes::sample::Sample;
use replab_pg::control::Control;
use tokio::time::{Instant, sleep};

use crate::{Failure, Result};

pub const POLL_INTERVAL: Duration = Duration::from_millis(5);
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(4);
/// A sample shows a reload within this.
pub const RELOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Polls until `accept` holds or `limit` expires; returns the last result.
pub async fn poll_until_accepted<T, E, F>(
    limit: Duration,
    interval: Duration,
    query: impl Fn() -> F,
    accept: impl Fn(&T) -> bool,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let deadline = Instant::now() + limit;
    loop {
        let answer = query().await?;
        if accept(&answer) || Instant::now() >= deadline {
            return Ok(answer);
        }
        sleep(interval).await;
    }
}

/// Polls until the result is true; false on timeout.
pub async fn poll_until_true<E, F>(limit: Duration, interval: Duration, query: impl Fn() -> F) -> Result<bool, E>
where
    F: Future<Output = Result<bool, E>>,
{
    poll_until_accepted(limit, interval, query, |yes| *yes).await
}

/// The first sample that satisfies `accept`. Errors are ignored until `limit` expires.
pub async fn sample_until(control: &Control, limit: Duration, accept: impl Fn(&Sample) -> bool) -> Result<Sample> {
    let deadline = Instant::now() + limit;
    loop {
        match control.sample().await {
            Ok(sample) if accept(&sample) => return Ok(sample),
            _ if Instant::now() < deadline => sleep(SAMPLE_INTERVAL).await,
            Ok(_) => {
                return Err(Failure::Other(format!(
                    "timed out after {} s; see the node's log",
                    limit.as_secs()
                )));
            }
            Err(error) => return Err(error.into()),
        }
    }
}
