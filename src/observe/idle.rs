//! Idle mode: a lab that only waits for its reader is sampled less often, so that a server can host more labs.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, Interval, timeout_at};

use crate::skipping_interval;

/// The time between two samples, and between two frames, in idle mode.
pub const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Whether a lab is in idle mode. Its clones share that state.
#[derive(Clone, Debug, Default)]
pub struct IdleMode(watch::Sender<bool>);

impl IdleMode {
    pub fn set(&self, is_idle: bool) {
        self.0
            .send_if_modified(|was_idle| std::mem::replace(was_idle, is_idle) != is_idle);
    }

    pub fn is_on(&self) -> bool {
        *self.0.borrow()
    }

    /// An interval that has this period, and [`IDLE_INTERVAL`] in idle mode.
    pub fn interval(&self, period: Duration) -> SlowingInterval {
        self.interval_slowing_to(period, IDLE_INTERVAL)
    }

    /// An interval that has this period, and `idle_period` in idle mode.
    pub(crate) fn interval_slowing_to(&self, period: Duration, idle_period: Duration) -> SlowingInterval {
        SlowingInterval {
            clock: skipping_interval(period),
            idle_period,
            is_idle: self.0.subscribe(),
            ticked_at: Instant::now(),
        }
    }
}

/// See [`IdleMode::interval`].
#[derive(Debug)]
pub struct SlowingInterval {
    clock: Interval,
    idle_period: Duration,
    is_idle: watch::Receiver<bool>,
    ticked_at: Instant,
}

impl SlowingInterval {
    /// Waits for the next tick, which comes at once when idle mode ends. Cancel safe.
    pub async fn tick(&mut self) {
        if *self.is_idle.borrow() {
            let idle_mode_ends = self.is_idle.wait_for(|is_idle| !is_idle);
            let _ = timeout_at(self.ticked_at + self.idle_period, idle_mode_ends).await;
        }

        self.clock.tick().await;
        self.ticked_at = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn interval_slows_down_and_recovers_at_once() {
        let mode = IdleMode::default();
        let mut clock = mode.interval(Duration::from_millis(250));
        let began = Instant::now();

        let switch = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            mode.set(true);
            tokio::time::sleep(Duration::from_millis(2_600)).await;
            mode.set(false);
        };
        let tick = async {
            let mut ticks_ms = Vec::new();
            for _ in 0..7 {
                clock.tick().await;
                ticks_ms.push(began.elapsed().as_millis());
            }
            ticks_ms
        };

        let ((), ticks_ms) = tokio::join!(switch, tick);
        assert_eq!(ticks_ms, [0, 250, 500, 1_500, 2_500, 2_900, 3_150]);
    }
}
