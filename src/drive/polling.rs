//! Polling for state changes that PostgreSQL doesn't announce.

use std::time::Duration;

use replab_data::nodes::sample::Sample;
use replab_pg::control::{Control, ControlError};
use replab_pg::polling::Polling;

use crate::{Failure, Result};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(4);
/// A sample shows a reload within this.
pub(crate) const RELOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// For how long the lab tries to find out what became of a change that timed out.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes a change that is safe to repeat. One that times out may still take effect, or only in part, so it is repeated
/// until the server confirms or refuses it. If neither happens, the error says that its effect is unknown.
pub(crate) async fn change_until_confirmed<F>(change: impl Fn() -> F) -> Result<()>
where
    F: Future<Output = Result<(), ControlError>>,
{
    match change().await {
        Err(ControlError::Timeout(_)) => {}
        done => return Ok(done?),
    }

    let polling = Polling::new(CONFIRM_TIMEOUT, POLL_INTERVAL);
    loop {
        match change().await {
            Ok(()) => return Ok(()),
            Err(refusal) if refusal.is_permanent() => return Err(refusal.into()),
            Err(_) if polling.retry().await => {}
            Err(why) => {
                return Err(Failure::Other(format!(
                    "{why}; it is unknown whether the change has taken effect"
                )));
            }
        }
    }
}

/// Polls until `accept` holds or `limit` expires; returns the last result.
pub(crate) async fn poll_until_accepted<T, E, F>(
    limit: Duration,
    interval: Duration,
    query: impl Fn() -> F,
    accept: impl Fn(&T) -> bool,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let polling = Polling::new(limit, interval);
    loop {
        let answer = query().await?;
        if accept(&answer) || !polling.retry().await {
            return Ok(answer);
        }
    }
}

/// Polls until the result is true; false on timeout.
pub(crate) async fn poll_until_true<E, F>(limit: Duration, interval: Duration, query: impl Fn() -> F) -> Result<bool, E>
where
    F: Future<Output = Result<bool, E>>,
{
    poll_until_accepted(limit, interval, query, |yes| *yes).await
}

/// The first sample that satisfies `accept`. Errors are ignored until `limit` expires.
pub(crate) async fn sample_until(
    control: &Control,
    limit: Duration,
    accept: impl Fn(&Sample) -> bool,
) -> Result<Sample> {
    let polling = Polling::new(limit, SAMPLE_INTERVAL);
    loop {
        match control.sample().await {
            Ok(sample) if accept(&sample) => return Ok(sample),
            _ if polling.retry().await => {}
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
