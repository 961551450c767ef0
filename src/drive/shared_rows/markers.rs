//! Detects when the writes of one server have reached another, and which rows still differ then.
//!
//! A marker that is replicated in the same way shows that everything has arrived. WAL positions
//! don't show it, because they also move with what isn't published; nor does a moment of silence.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::drive::polling::{POLL_INTERVAL, poll_until_true};
use crate::drive::{Context, Failure, Result};
use crate::model::NodeName;
use crate::runtime::Nodes;

/// Writes that have not arrived within this are reported as missing.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits until everything that one server has written by now has reached another.
pub async fn wait_until_writes_arrive(
    lab: &Context<impl Nodes>,
    from: &NodeName,
    to: &NodeName,
    limit: Duration,
) -> Result<()> {
    let (source, target, started) = (
        lab.control_connection(from)?,
        lab.control_connection(to)?,
        Instant::now(),
    );
    let mark = source.write_catch_up_token(from).await?;
    if !poll_until_true(limit.saturating_sub(started.elapsed()), POLL_INTERVAL, || {
        target.has_catch_up_token(from, &mark)
    })
    .await?
    {
        return Err(Failure(format!(
            "writes of {from} did not arrive at {to} within {} s",
            limit.as_secs()
        )));
    }
    Ok(())
}

/// Readings of two copies, with markers sent both ways between them. A row differs only if both
/// sides still have the versions `V` of the reading before: else a change may still be in transit.
pub struct DiffRounds<V> {
    end: Instant,
    before: BTreeSet<V>,
}

impl<V: Ord> DiffRounds<V> {
    pub fn with_time_limit(limit: Duration) -> Self {
        Self {
            end: Instant::now() + limit,
            before: BTreeSet::new(),
        }
    }

    /// Of the rows that are unequal in this reading, keeps those that differ. Returns the number of the others: they are still changing.
    pub fn drop_and_count_changing_rows<T>(&mut self, unequal: &mut Vec<T>, versions: impl Fn(&T) -> V) -> u64 {
        let before = std::mem::replace(&mut self.before, unequal.iter().map(&versions).collect());
        unequal.extract_if(.., |row| !before.contains(&versions(row))).count() as u64
    }

    /// Whether another reading is of no use: no row is changing, or the time is up.
    pub fn is_finished(&self, changing_rows: u64) -> bool {
        changing_rows == 0 || Instant::now() > self.end
    }
}
