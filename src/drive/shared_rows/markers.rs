//! Detects when the writes of one server have reached another, and which rows still differ then.
//!
//! A marker that is replicated in the same way shows that everything has arrived. WAL positions
//! don't show it, because they also move with what isn't published; nor does a moment of silence.

use std::collections::BTreeSet;
use std::time::Duration;

use replab_data::NodeName;
use tokio::time::Instant;

use crate::polling::{POLL_INTERVAL, poll_until_true};
use crate::{Context, Failure, Result};

/// Writes that have not arrived within this are reported as missing.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits until everything that one server has written by now has reached another.
pub(crate) async fn wait_until_writes_arrive(
    lab: &Context,
    from: &NodeName,
    to: &NodeName,
    limit: Duration,
) -> Result<()> {
    let source = lab.control_connection(from)?;
    let target = lab.control_connection(to)?;
    let started = Instant::now();
    let token = source.write_catch_up_token(from).await?;

    let remaining = limit.saturating_sub(started.elapsed());
    let has_arrived = poll_until_true(remaining, POLL_INTERVAL, || target.has_catch_up_token(from, &token)).await?;
    if !has_arrived {
        return Err(Failure::Other(format!(
            "writes from {from} did not arrive at {to} within {} s",
            limit.as_secs()
        )));
    }
    Ok(())
}

/// Repeated readings of two copies, with markers sent both ways between them. A row counts as different only if both
/// sides still have the versions (`V`) that they had in the previous reading. Otherwise a change may still be in
/// transit.
pub(crate) struct DiffRounds<V> {
    end: Instant,
    before: BTreeSet<V>,
}

impl<V: Ord> DiffRounds<V> {
    pub(crate) fn with_time_limit(limit: Duration) -> Self {
        Self {
            end: Instant::now() + limit,
            before: BTreeSet::new(),
        }
    }

    /// Keeps only those `unequal` rows whose versions are the same as in the previous reading. Returns the number of
    /// the others, which are still changing.
    pub(crate) fn drop_and_count_changing_rows<T>(&mut self, unequal: &mut Vec<T>, versions: impl Fn(&T) -> V) -> u64 {
        let before = std::mem::replace(&mut self.before, unequal.iter().map(&versions).collect());
        unequal.extract_if(.., |row| !before.contains(&versions(row))).count() as u64
    }

    /// Whether another reading is of no use: no row is changing, or the time is up.
    pub(crate) fn is_finished(&self, changing_rows: u64) -> bool {
        changing_rows == 0 || Instant::now() > self.end
    }
}
