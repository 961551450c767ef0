//! Samples the nodes, each on the lab's own connection. A sample that fails becomes a message, too.

pub mod addresses;
pub mod idle;
pub mod inspect;
pub mod probe;
pub mod wal;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use addresses::AddressBook;
use idle::IdleMode;
use inspect::{Controls, Inspector, Plan};
use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::nodes::sample::{NodeObservation, Observation, Sample};
use replab_pg::control::{Control, ControlError};
use replab_pg::overload::timeout;
use replab_pg::sql;
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// A sample that takes longer has failed: so a frozen server shows within a second.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(600);
/// Time between two heartbeats (facts, "Lag and detection"). At 100 ms they would keep step with the samples, and in
/// some labs every second sample would find one in transit.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(99);
/// The same in idle mode. A standby counts as silent after 500 ms, so this leaves time for a late beat.
const IDLE_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(299);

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

/// What the samplers of all nodes of a lab have in common.
#[derive(Debug)]
pub struct Sampling {
    pub addresses: AddressBook,
    pub controls: Controls,
    /// Whether a node's subscriptions to other groups are sampled too.
    pub with_subscriptions: bool,
    /// Set once a node has an archiver.
    pub archives: Arc<AtomicBool>,
    pub idle_mode: IdleMode,
    pub out: mpsc::Sender<Event>,
}

/// Samples and inspects a node until `stop`, and sends the results to `sampling.out`.
pub fn sample_until_stopped(node: NodeName, control: Control, sampling: Sampling, stop: CancellationToken) {
    let Sampling {
        addresses,
        controls,
        with_subscriptions,
        archives,
        idle_mode,
        out,
    } = sampling;

    controls.insert(node.clone(), control.clone());
    let plan = watch::Sender::default();
    let inspector = Inspector {
        node: node.clone(),
        control: control.clone(),
        controls,
        plan: plan.subscribe(),
        idle_mode: idle_mode.clone(),
        out: out.clone(),
    };
    tokio::spawn(stop.clone().run_until_cancelled_owned(inspector.run()));

    tokio::spawn(async move {
        let mut clock = idle_mode.interval(SAMPLE_INTERVAL);
        let mut replayed = None;
        // A call that is late stays pending. It may be a slow login, and only its own deadline replaces a hung connection.
        let mut pending = None;
        while pending.is_some() || stop.run_until_cancelled(clock.tick()).await.is_some() {
            let mut call = pending.take().unwrap_or_else(|| Box::pin(control.sample_routinely()));
            let observations = match stop.run_until_cancelled(timeout(SAMPLE_TIMEOUT, &mut call)).await {
                None => return,
                Some(Ok(Ok(sample))) => complete_sample(&control, sample, with_subscriptions).await,
                Some(Ok(Err(why))) => vec![NodeObservation::Unreachable(why.into())],
                Some(Err(_)) => {
                    pending = Some(call);
                    vec![NodeObservation::Unreachable(
                        ControlError::Timeout(SAMPLE_TIMEOUT).into(),
                    )]
                }
            };
            // The node may have been replaced just as its sample arrived.
            if stop.is_cancelled() {
                return;
            }

            for mut observation in observations {
                if let NodeObservation::Sample(sample) = &mut observation {
                    addresses.resolve(&node, sample);
                    archives.fetch_or(sample.archiver.is_some(), Ordering::Relaxed);
                    plan.send_replace(Plan::after(sample, replayed));
                    replayed = sample.replayed;
                } else if let NodeObservation::Unreachable(_) = observation {
                    plan.send_replace(Plan::Unreachable);
                }
                let message = Event::Observed(Observation::Node(node.clone(), observation));
                if out.send(message).await.is_err() {
                    return;
                }
            }
        }
    });
}

/// Optionally adds the subscriptions to a sample. A failure of that is ignored: the sample already reports the server's
/// state.
async fn complete_sample(control: &Control, sample: Sample, with_subscriptions: bool) -> Vec<NodeObservation> {
    let mut observations = vec![NodeObservation::Sample(Box::new(sample))];

    if with_subscriptions && let Ok(Ok(found)) = timeout(SAMPLE_TIMEOUT, control.sample_subscriptions()).await {
        observations.push(NodeObservation::Subscriptions(found));
    }
    observations
}

/// Writes a group's heartbeat until `stop`. A failed beat needs no message: the samples show why.
pub fn spawn_heartbeat(control: Control, group: usize, idle_mode: IdleMode, stop: CancellationToken) {
    tokio::spawn(async move {
        let mut clock = idle_mode.interval_slowing_to(HEARTBEAT_INTERVAL, IDLE_HEARTBEAT_INTERVAL);
        let mut count = 0;
        let mut was_refused = false;
        while stop.run_until_cancelled(clock.tick()).await.is_some() {
            // Each refused beat would be an error in the server's log.
            if was_refused && control.has_row(sql::ACCEPTS_HEARTBEAT).await != Ok(true) {
                continue;
            }

            count += 1;
            let written = control.write_heartbeat(group, count).await;
            was_refused = matches!(written, Err(ControlError::Server(_)));
            if let Err(why) = written {
                tracing::debug!(%why, "no heartbeat");
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lessons expect an idle standby to have no lag for a second, within five seconds.
    #[test]
    fn samples_miss_the_heartbeats_for_a_second_whenever_they_start() {
        const IN_TRANSIT_MS: u128 = 10;
        let heartbeat_ms = HEARTBEAT_INTERVAL.as_millis();

        for first_sample_ms in 0..heartbeat_ms {
            let times_ms = (0..20).map(|n| first_sample_ms + n * SAMPLE_INTERVAL.as_millis());
            let finds_lag: Vec<bool> = times_ms.map(|ms| ms % heartbeat_ms < IN_TRANSIT_MS).collect();

            let has_quiet_second = finds_lag.windows(6).any(|samples| !samples.contains(&true));
            assert!(has_quiet_second, "first sample at {first_sample_ms} ms");
        }
    }
}
