//! Watches the nodes: one sampler each, on the lab's own connection, and the runtime's events. A sample that fails becomes a message, too.

pub mod addresses;
pub mod probe;
pub mod runtime_events;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;

use crate::model::NodeName;
use crate::model::lab::messages::Msg;
use crate::model::nodes::sample::{NodeObservation, Observation};
use crate::pg::control::Control;
use addresses::AddressBook;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Every Nth sample also checks for sessions waiting on a lock.
const LOCKS_EVERY: u32 = 8;
/// A sample that takes longer has failed: so a frozen server shows within a second.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(600);
/// Time between two heartbeats (facts, "Lag and detection").
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// Ticks immediately, then once per period. Missed ticks are skipped.
pub fn skipping_interval(period: Duration) -> Interval {
    let mut clock = interval(period);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    clock
}

/// Waits for the next tick; false once `stop` is cancelled.
pub async fn tick_unless_stopped(clock: &mut Interval, stop: &CancellationToken) -> bool {
    stop.run_until_cancelled(clock.tick()).await.is_some()
}

/// Samples a node until `stop`; with `subscribes` also its subscriptions to other groups. Sets `archives` if it has an archiver.
pub fn sample_until_stopped(
    node: NodeName,
    control: Control,
    addresses: AddressBook,
    with_subscriptions: bool,
    archives: Arc<AtomicBool>,
    out: mpsc::Sender<Msg>,
    stop: CancellationToken,
) {
    tokio::spawn(async move {
        let (mut clock, mut turn) = (skipping_interval(SAMPLE_INTERVAL), 0_u32);
        while tick_unless_stopped(&mut clock, &stop).await {
            turn += 1;
            let observations = stop
                .run_until_cancelled(sample_node(&control, with_subscriptions, turn % LOCKS_EVERY == 0))
                .await;
            for mut observation in observations.filter(|_| !stop.is_cancelled()).into_iter().flatten() {
                if let NodeObservation::Sample(sample) = &mut observation {
                    addresses.resolve(sample);
                    archives.fetch_or(sample.archiver.is_some(), Ordering::Relaxed);
                }
                if out
                    .send(Msg::Observed(Observation::Node(node.clone(), observation)))
                    .await
                    .is_err()
                {
                    return;
                }
            }
        }
    });
}

/// Takes a sample and runs the optional queries. Their failures are ignored: the sample already reports the server's state.
async fn sample_node(control: &Control, with_subscriptions: bool, with_locks: bool) -> Vec<NodeObservation> {
    let mut observations = match timeout(SAMPLE_TIMEOUT, control.sample()).await {
        Ok(Ok(sample)) => vec![NodeObservation::Sample(Box::new(sample))],
        Ok(Err(why)) => return vec![NodeObservation::Unreachable(why.to_string())],
        Err(_) => {
            return vec![NodeObservation::Unreachable(format!(
                "no answer within {} ms",
                SAMPLE_TIMEOUT.as_millis()
            ))];
        }
    };
    if with_subscriptions && let Ok(Ok(found)) = timeout(SAMPLE_TIMEOUT, control.sample_subscriptions()).await {
        observations.push(NodeObservation::Subscriptions(found));
    }
    if with_locks && let Ok(Ok(found)) = timeout(SAMPLE_TIMEOUT, control.long_lock_wait()).await {
        observations.push(NodeObservation::Locked(found));
    }
    observations
}

/// Writes a group's heartbeat until `stop`. A failed beat needs no message: the samples show why.
pub fn spawn_heartbeat(control: Control, group: usize, stop: CancellationToken) {
    tokio::spawn(async move {
        let (mut clock, mut count) = (skipping_interval(HEARTBEAT_INTERVAL), 0);
        while tick_unless_stopped(&mut clock, &stop).await {
            count += 1;
            if let Err(why) = control.write_heartbeat(group, count).await {
                tracing::debug!(%why, "no heartbeat");
            }
        }
    });
}
