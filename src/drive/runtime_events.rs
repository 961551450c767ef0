//! Forwards runtime events: node starts and exits, logs, and free disk space.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::log::events::LogEvent;
use replab_data::nodes::sample::{LogLine, NodeObservation, NodeState, Observation};
use replab_data::patroni::PatroniObservation;
use replab_runtime::RuntimeEvent;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::{Context, data_directory, refresh_relay_targets};

/// An unthrottled writer fills about 10 MB between two samples.
const DISK_SPACE_INTERVAL: Duration = Duration::from_millis(500);
const DISK_SPACE_TIMEOUT: Duration = Duration::from_secs(5);

/// Reports free space on the data disk. Sampling takes at most 1% of the time, because a remote engine is slow to
/// query.
pub fn watch_disk_space(lab: &Arc<Context>) {
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        loop {
            let started = Instant::now();
            let free = timeout(DISK_SPACE_TIMEOUT, lab.runtime.free_bytes())
                .await
                .ok()
                .flatten();
            lab.send_to_model(Event::Observed(Observation::Disk(free))).await;
            tokio::select! {
                () = lab.shutdown.cancelled() => return,
                () = tokio::time::sleep(DISK_SPACE_INTERVAL.max(started.elapsed() * 100)) => {}
            }
        }
    });
}

/// Turns the runtime's events into messages until the lab ends. Relays get the new address of a node that started, and
/// none for one that ended.
pub fn forward_events(lab: &Arc<Context>) {
    let Some(mut events) = lab.runtime.take_event_receiver() else {
        return;
    };

    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        let mut directory_watches = BTreeMap::new();
        while let Some(mut event) = lab.shutdown.run_until_cancelled(events.recv()).await.flatten() {
            if let RuntimeEvent::State(node, NodeState::Exited(_) | NodeState::Running) = &event {
                let lab = Arc::clone(&lab);
                let node = node.clone();
                tokio::spawn(async move { refresh_relay_targets(&lab, &node).await });
            }

            if let RuntimeEvent::State(node, state) = &event {
                directory_watches.remove(node);
                if matches!(state, NodeState::Exited(_)) && lab.patroni().is_none() {
                    let task = tokio::spawn(data_directory::watch(Arc::clone(&lab), node.clone()));
                    directory_watches.insert(node.clone(), AbortOnDropHandle::new(task));
                }
            }

            if let Some(node) = node_worth_another_login(&event)
                && let Ok(control) = lab.control_connection(node)
            {
                tokio::spawn(async move { control.end_backoff().await });
            }

            // At a reload a server logs its new `primary_conninfo` as the user wrote it. Logs are recorded and shared.
            if let RuntimeEvent::Log(node, lines) = &mut event {
                lab.cluster.stream_errors.follow_log(node, lines);
                for line in lines {
                    line.text = lab.without_secrets(&line.text);
                }
            }
            if let RuntimeEvent::PatroniFailed(_, lines) = &mut event {
                for line in lines {
                    *line = lab.without_secrets(line);
                }
            }

            if lab
                .out
                .send(Event::Observed(event_to_observation(event)))
                .await
                .is_err()
            {
                return;
            }
        }
    });
}

/// The node whose answer to a login may have changed with this event.
fn node_worth_another_login(event: &RuntimeEvent) -> Option<&NodeName> {
    let is_change = |line: &LogLine| line.event() == Some(LogEvent::Ready) || line.text.starts_with("received SIGHUP");
    if let RuntimeEvent::State(node, _) = event {
        Some(node)
    } else if let RuntimeEvent::Log(node, lines) = event {
        lines.iter().any(is_change).then_some(node)
    } else {
        None
    }
}

fn event_to_observation(event: RuntimeEvent) -> Observation {
    match event {
        RuntimeEvent::State(node, state) => Observation::Node(node, NodeObservation::State(state)),
        RuntimeEvent::Log(node, lines) => Observation::Node(node, NodeObservation::Log(lines)),
        RuntimeEvent::OutOfMemory(node, limit) => Observation::Node(node, NodeObservation::OutOfMemory(limit)),
        RuntimeEvent::Moved(node, from, to) => Observation::Node(node, NodeObservation::PortChanged { from, to }),
        RuntimeEvent::Removed(node) => Observation::Node(node, NodeObservation::Removed),
        RuntimeEvent::Engine(why) => Observation::Engine(why),
        RuntimeEvent::Relays(why) => Observation::Relays(why),
        RuntimeEvent::PatroniFailed(node, error) => {
            Observation::Patroni(Box::new(PatroniObservation::Failed(node, error)))
        }
        RuntimeEvent::Service(service, state) => {
            Observation::Patroni(Box::new(PatroniObservation::Process(service, state)))
        }
    }
}
