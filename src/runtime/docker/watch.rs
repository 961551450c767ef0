//! Watches the engine for one lab: its events become states of nodes, and regular pings show whether it answers.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bollard::Docker;
use bollard::models::{ContainerSummary, ContainerSummaryStateEnum, EventMessage};
use bollard::query_parameters::EventsOptionsBuilder;
use futures_util::{Stream, StreamExt, stream};
use jiff::Timestamp;
use replab_data::nodes::sample::NodeState;
use replab_data::{NodeName, escape_control_chars};
use replab_pg::overload::timeout;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::confine::SERVER_LIMITS;
use super::container::Container;
use super::logs::LogFollower;
use super::table::NodeTable;
use super::{failure, labels, listing};
use crate::RuntimeEvent;
use crate::events::EventSender;

const PING_EVERY: Duration = Duration::from_millis(700);
/// Time for an answer to a ping. With `PING_EVERY` this means that a hanging engine is reported and shown within two
/// seconds.
const PING_TIMEOUT: Duration = Duration::from_millis(900);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How often the containers are listed in addition to the events: Podman may report much later that a container has
/// exited on its own.
const LIST_INTERVAL: Duration = Duration::from_secs(1);
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// Actions requested from the event stream; exec and health checks would flood it. Podman says "remove" for Docker's
/// "destroy".
const ACTIONS: [&str; 7] = ["start", "die", "oom", "pause", "unpause", "destroy", "remove"];

/// Each node with the id and the state of its container.
type NodeStates = Vec<(NodeName, String, NodeState)>;

#[derive(Debug)]
pub(super) struct EngineWatch {
    docker: Docker,
    /// The label of the lab's containers, with its value.
    label: String,
    nodes: NodeTable,
    events: EventSender,
    followers: HashMap<String, LogFollower>,
    /// The containers that were last reported as running.
    up: HashSet<String>,
    /// Those of them that a list showed as ended, without an event so far.
    missed: HashSet<String>,
}

struct StreamFailure {
    why: String,
    /// The engine doesn't answer; else only its event stream has ended.
    is_lost: bool,
}

impl EngineWatch {
    pub(super) fn new(docker: Docker, lab: &str, nodes: NodeTable, events: EventSender) -> Self {
        let label = labels::lab_label_selector(lab);
        Self {
            docker,
            label,
            nodes,
            events,
            followers: HashMap::new(),
            up: HashSet::new(),
            missed: HashSet::new(),
        }
    }

    pub(super) async fn run(mut self) {
        // The engine's clock may differ from this one, but there are no older events of this lab.
        let mut since = Timestamp::now();
        let mut retry = ticker(RETRY_INTERVAL);
        loop {
            let broken = self.handle_events_until_failure(since).await;

            let states;
            (since, states) = self.wait_for_engine(&broken, &mut retry).await;
            for (name, id, state) in states {
                self.report_state(&name, &id, state, false).await;
            }
        }
    }

    /// Waits until the engine answers, and returns its time and the nodes' states. An event stream may end although the
    /// engine answers, so an outage is only reported once a ping or a request has failed.
    async fn wait_for_engine(&mut self, broken: &StreamFailure, retry: &mut Interval) -> (Timestamp, NodeStates) {
        let mut is_reported = broken.is_lost;
        if is_reported {
            self.report_engine_unreachable(&broken.why, "a ping got no answer")
                .await;
        }

        loop {
            retry.tick().await;
            match self.engine_time_and_node_states().await {
                Ok(answer) => {
                    if is_reported {
                        // Without a reason, the event says that the outage is over.
                        self.events.send(RuntimeEvent::Engine(None)).await;
                    }
                    return answer;
                }
                Err(why) if is_reported => tracing::debug!(why, "the engine is still unreachable"),
                Err(why) => {
                    self.report_engine_unreachable(&broken.why, &why).await;
                    is_reported = true;
                }
            }
        }
    }

    async fn handle_events_until_failure(&mut self, since: Timestamp) -> StreamFailure {
        let mut filters = labels::label_filter(&self.label);
        filters.insert("type".to_owned(), vec!["container".to_owned()]);
        filters.insert("event".to_owned(), ACTIONS.map(str::to_owned).to_vec());
        let since = format!("{}.{:09}", since.as_second(), since.subsec_nanosecond());
        let options = EventsOptionsBuilder::new().since(&since).filters(&filters).build();
        let docker = self.docker.clone();
        let mut events = Box::pin(docker.events(Some(options)));
        let mut pings = Box::pin(ping_until_lost(docker.clone()));
        let mut lists = Box::pin(list_regularly(docker.clone(), self.label.clone()));

        loop {
            tokio::select! {
                biased;
                why = &mut pings => return StreamFailure { why, is_lost: true },
                event = events.next() => match event {
                    Some(Ok(event)) => self.handle_event(event).await,
                    Some(Err(err)) => return StreamFailure { why: escape_control_chars(&failure::engine_error_message(&err)), is_lost: false },
                    None => return StreamFailure { why: "the engine's event stream ended".to_owned(), is_lost: false },
                },
                Some(states) = lists.next() => self.report_missed_exits(states).await,
            }
        }
    }

    /// Reports containers that ended without an event. Two lists in a row must show it, because the event may just be
    /// late.
    async fn report_missed_exits(&mut self, states: NodeStates) {
        // A supervisor gets its answers through the log, so a stream that broke must be opened again.
        for (id, follower) in &self.followers {
            if self.up.contains(id) {
                follower.resume();
            }
        }

        let ended = |(_, id, state): &(_, String, _)| matches!(state, NodeState::Exited(_)) && self.up.contains(id);
        let ended: Vec<_> = states.into_iter().filter(ended).collect();
        let before = std::mem::take(&mut self.missed);
        for (name, id, state) in ended {
            if before.contains(&id) {
                tracing::info!(%name, "container exited without an event");
                self.report_state(&name, &id, state, false).await;
            } else {
                self.missed.insert(id);
            }
        }
    }

    async fn handle_event(&mut self, event: EventMessage) {
        let Some(action) = event.action else { return };
        let Some(actor) = event.actor else { return };

        let id = actor.id.unwrap_or_default();
        let attributes = actor.attributes.unwrap_or_default();
        let Some(name) = attributes.get(labels::NODE).and_then(|name| name.parse().ok()) else {
            return;
        };

        if action == "oom" {
            return self
                .events
                .send(RuntimeEvent::OutOfMemory(name, SERVER_LIMITS.memory_mb))
                .await;
        }

        let Some(state) = state_after(&action, &attributes) else {
            return;
        };
        if action == "destroy" || action == "remove" {
            self.followers.remove(&id);
            // The lab forgets a node before it removes its container.
            if self.nodes.get_if_in_container(&name, &id).is_some() {
                self.events.send(RuntimeEvent::Removed(name.clone())).await;
            }
        }
        self.report_state(&name, &id, state, action == "start").await;
    }

    /// Passes a container's state on to its node. `is_start`: it comes from the event that the container has started.
    async fn report_state(&mut self, name: &NodeName, container_id: &str, state: NodeState, is_start: bool) {
        let Some(node) = self.nodes.get_if_in_container(name, container_id) else {
            return;
        };
        let container = Container::new(&self.docker, container_id, "watch a node");
        self.missed.remove(container_id);

        // The node's tunnel leads to its container, or nowhere, whichever program started or stopped that.
        match (&node.tunnel, &state) {
            // The ping reports an engine that doesn't answer.
            (Some(tunnel), NodeState::Running) => {
                if let Ok(Ok(address)) = timeout(PING_TIMEOUT, container.address(None)).await {
                    tunnel.set_target_address(Some(address));
                }
            }
            (Some(tunnel), NodeState::Exited(_)) => tunnel.set_target_address(None),
            _ => {}
        }

        let is_up = matches!(state, NodeState::Running | NodeState::Frozen);
        if is_start {
            node.supervisor.on_container_start().await;
        } else {
            node.supervisor.on_container_state(state).await;
        }

        if is_up {
            let follower = || LogFollower::new(container, name.clone(), node.supervisor, self.events.clone());
            self.followers
                .entry(container_id.to_owned())
                .or_insert_with(follower)
                .resume();
            self.up.insert(container_id.to_owned());
        } else {
            self.up.remove(container_id);
        }
    }

    /// The time on the engine's clock and the states of all nodes, after the event stream broke.
    async fn engine_time_and_node_states(&self) -> Result<(Timestamp, NodeStates), String> {
        ping(&self.docker).await?;
        let started = engine_time(&self.docker).await;
        Ok((started, node_states(&self.docker, &self.label).await?))
    }

    async fn report_engine_unreachable(&self, stream_error: &str, why: &str) {
        tracing::warn!(stream_error, why, "the engine is unreachable");
        self.events
            .send(RuntimeEvent::Engine(Some(stream_error.to_owned())))
            .await;
    }
}

/// The current states of all nodes. The ping before notices a lost engine faster than the list, which may take long.
async fn node_states(docker: &Docker, label: &str) -> Result<NodeStates, String> {
    ping(docker).await?;
    let listed = timeout(LIST_TIMEOUT, listing::list_containers(docker, label)).await;
    let listed = listed.map_err(|_| "the engine didn't list its containers in time".to_owned())?;
    let listed = listed.map_err(|err| failure::engine_error_message(&err))?;
    Ok(listed.into_iter().filter_map(node_state_from_summary).collect())
}

/// A stream, so that a list that hangs delays neither pings nor events. A list that fails is left out: the ping reports
/// an engine that doesn't answer.
fn list_regularly(docker: Docker, label: String) -> impl Stream<Item = NodeStates> {
    let state = (docker, label, ticker(LIST_INTERVAL));
    stream::unfold(state, |(docker, label, mut ticks)| async move {
        loop {
            ticks.tick().await;
            if let Ok(Ok(states)) = timeout(PING_TIMEOUT, node_states(&docker, &label)).await {
                return Some((states, (docker, label, ticks)));
            }
        }
    })
}

/// Ticks immediately and then regularly; a late tick delays those after it.
fn ticker(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// The time on the engine's clock, which its events use; another machine's clock may differ.
async fn engine_time(docker: &Docker) -> Timestamp {
    let info = timeout(LIST_TIMEOUT, docker.info())
        .await
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default();
    info.system_time
        .and_then(|time| time.parse().ok())
        .unwrap_or_else(Timestamp::now)
}

async fn ping_until_lost(docker: Docker) -> String {
    let mut ticks = ticker(PING_EVERY);
    loop {
        ticks.tick().await;
        if let Err(why) = ping(&docker).await {
            return why;
        }
    }
}

async fn ping(docker: &Docker) -> Result<(), String> {
    match timeout(PING_TIMEOUT, docker.ping()).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(err)) => Err(escape_control_chars(&failure::engine_error_message(&err))),
        Err(_) => Err("the engine isn't responding".to_owned()),
    }
}

fn state_after(action: &str, attributes: &HashMap<String, String>) -> Option<NodeState> {
    match action {
        "start" | "unpause" => Some(NodeState::Running),
        "pause" => Some(NodeState::Frozen),
        "die" => Some(NodeState::Exited(
            attributes.get("exitCode").and_then(|code| code.parse().ok()),
        )),
        "destroy" | "remove" => Some(NodeState::Exited(None)),
        _ => None,
    }
}

fn node_state_from_summary(found: ContainerSummary) -> Option<(NodeName, String, NodeState)> {
    let name = found.labels?.get(labels::NODE)?.parse().ok()?;
    let state = match found.state? {
        ContainerSummaryStateEnum::CREATED => NodeState::Created,
        ContainerSummaryStateEnum::RUNNING | ContainerSummaryStateEnum::STOPPING => NodeState::Running,
        ContainerSummaryStateEnum::PAUSED => NodeState::Frozen,
        _ => NodeState::Exited(parse_exit_code(&found.status.unwrap_or_default())),
    };
    Some((name, found.id?, state))
}

/// Parses the code in "Exited (137) 3 seconds ago".
fn parse_exit_code(status: &str) -> Option<i64> {
    status.split_once('(')?.1.split_once(')')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::super::scripted::ScriptedEngine;
    use super::*;

    #[test]
    fn actions_become_states() {
        let code = HashMap::from([("exitCode".to_owned(), "137".to_owned())]);
        assert_eq!(state_after("die", &code), Some(NodeState::Exited(Some(137))));
        assert_eq!(state_after("pause", &code), Some(NodeState::Frozen));
        assert_eq!(state_after("unpause", &code), Some(NodeState::Running));
        assert_eq!(state_after("exec_start: sh", &code), None);
    }

    #[tokio::test]
    async fn time_comes_from_engine_clock() {
        let info = br#"{"SystemTime":"2001-02-03T05:05:06.789+01:00"}"#.to_vec();
        let engine = ScriptedEngine::new(vec![("GET", "/info", 200, info)]);
        assert_eq!(
            engine_time(&engine.docker).await.to_string(),
            "2001-02-03T04:05:06.789Z"
        );
    }

    #[test]
    fn listing_yields_node_states() {
        let found = |state, status: &str| ContainerSummary {
            id: Some("c1".into()),
            labels: Some(HashMap::from([(labels::NODE.to_owned(), "p".to_owned())])),
            state: Some(state),
            status: Some(status.into()),
            ..ContainerSummary::default()
        };
        let state_of = |state, status| node_state_from_summary(found(state, status)).map(|(_, _, state)| state);
        assert_eq!(
            state_of(ContainerSummaryStateEnum::PAUSED, "Up 3 seconds (Paused)"),
            Some(NodeState::Frozen)
        );
        // Podman's `stopped` means that it has ended, and hasn't been cleaned up yet.
        for ended in [ContainerSummaryStateEnum::EXITED, ContainerSummaryStateEnum::STOPPED] {
            let state = state_of(ended, "Exited (137) 3 seconds ago");
            assert_eq!(state, Some(NodeState::Exited(Some(137))));
        }
    }
}
