//! Translates this machine's times into the servers', so that they can be compared with those of commit records. An
//! engine in a virtual machine has a clock of its own.

use std::ops::RangeInclusive;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use replab_data::nodes::sql_result::Execution;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::console::clock_us;
use replab_pg::sql;
use tokio::time::timeout;

use crate::Context;

/// Clocks drift, so the offset is measured again after this time.
const MAX_AGE: Duration = Duration::from_secs(2);
/// Each reading narrows the offset to its round trip.
const READINGS: usize = 3;
const MEASURE_TIMEOUT: Duration = Duration::from_millis(500);

/// When it was last measured how far the servers' clock is ahead, and the bounds of that.
#[derive(Debug, Default)]
pub(crate) struct ServerClock(Mutex<Option<(Instant, RangeInclusive<i64>)>>);

impl Context {
    /// Widens the window of a commit so that it holds by the server's clock. It is dropped if that clock can't be read.
    pub(crate) async fn with_server_clock(&self, node: &NodeName, mut execution: Execution) -> Execution {
        if let Some(window) = execution.commit_window_us.take()
            && let Some(offset) = self.clock_offset_us(node).await
        {
            execution.commit_window_us = Some(window.start() + offset.start()..=window.end() + offset.end());
        }
        execution
    }

    async fn clock_offset_us(&self, node: &NodeName) -> Option<RangeInclusive<i64>> {
        let is_this_machine = self.runtime.engine_cli_and_name_prefix().is_none();
        if is_this_machine {
            return Some(0..=0);
        }

        let known = lock_ignoring_poison(&self.server_clock.0).clone();
        if let Some((measured_at, offset)) = known
            && measured_at.elapsed() < MAX_AGE
        {
            return Some(offset);
        }
        let offset = timeout(MEASURE_TIMEOUT, self.measure_clock_offset(node)).await.ok()??;
        *lock_ignoring_poison(&self.server_clock.0) = Some((Instant::now(), offset.clone()));
        Some(offset)
    }

    async fn measure_clock_offset(&self, node: &NodeName) -> Option<RangeInclusive<i64>> {
        let control = self.control_connection(node).ok()?;
        let mut least = i64::MIN;
        let mut most = i64::MAX;
        for _ in 0..READINGS {
            let before = clock_us();
            let on_server: i64 = control.query_value(sql::CLOCK_US).await.ok()?;
            least = least.max(on_server - clock_us());
            most = most.min(on_server - before);
        }
        (least <= most).then_some(least..=most)
    }
}
