//! Controls the server in a node's container, and tracks its state, no matter who started the server.
//!
//! The container's first process is `node.sh`, and a `Supervisor` is the lab's side of the protocol with that script. A
//! *request* is a signal to the script. Its answer, and each change of the server's state, is a line on the container's
//! standard output, which [`super::logs`] passes on. Neither needs a connection of its own.
//!
//! # Holds
//!
//! A container normally exits with its server. A *hold* keeps it running without one, for a shell or between the steps
//! of a rejoin. Holds are counted (`CountedHold`), and the container is released two seconds after the last one ends,
//! because another program or a start often follows.
//!
//! # States
//!
//! While a container is held, its server can start and stop without any event from the engine. `States` therefore
//! tracks the two separately: the container from the engine's events (`watch.rs`), and the server from the lines `up`,
//! `frozen` and `down`. The node's reported state is the server's, which the container affects in three ways:
//!
//! - When the container starts, so does its server, unless the lab has started the container only to hold it.
//! - When the container exits, a server that was still alive exits with it.
//! - While the container is paused, a running server counts as frozen.
//!
//! Events and lines arrive on different streams, so a line can overtake the container's start event. It is then kept in
//! `early_report`, and applied after that event.
//!
//! # Invariants
//!
//! - Only one request is in progress at a time, because `node.sh` remembers only one.
//! - A signal can be lost, so a request is repeated until it is answered, the container exits, or `ANSWER_TIMEOUT` has
//!   passed. The script may therefore handle a request twice.
//! - The script prints the server's state before each answer, so the state is up to date after `Reply::Done`. The
//!   answer to `Stop` only means that the shutdown was requested.
//!
//! # Example
//!
//! ```text
//! the learner             request    node.sh prints       reported state
//! opens a shell on s1     Hold       up, done hold        (no change)
//! runs pg_ctl stop                   down 0               Exited(Some(0))
//! runs pg_ctl start                  up                   Running
//! closes the shell        Release    up, done release     (no change)
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use super::container::Container;
use super::failure::timeout_error;
use crate::Result;
use crate::events::EventSender;

/// A signal is lost if it arrives before `node.sh` has set its traps, so it is sent again after this time.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);
/// A repeated start would run a server again that has failed at once, so a slow answer to it gets more time.
const START_RESEND_INTERVAL: Duration = Duration::from_secs(5);
/// A container stays up this long after its last hold. The next program or start often follows, and a server that a
/// shell has started in the background needs a moment to appear.
const LINGER: Duration = Duration::from_secs(2);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The container's exit code if that of its server is unknown.
const UNKNOWN_EXIT_CODE: i64 = 250;

/// What `node.sh` is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Start,
    /// Begins a fast shutdown.
    Stop,
    Kill,
    Freeze,
    Thaw,
    /// Keeps the container up without a server.
    Hold,
    Release,
}

impl Request {
    /// Its name in `node.sh`, and the signal that carries it.
    fn name_and_signal(self) -> (&'static str, &'static str) {
        match self {
            Self::Start => ("start", "SIGUSR1"),
            Self::Stop => ("stop", "SIGUSR2"),
            Self::Kill => ("kill", "SIGABRT"),
            Self::Freeze => ("freeze", "SIGTSTP"),
            Self::Thaw => ("thaw", "SIGCONT"),
            Self::Hold => ("hold", "SIGALRM"),
            Self::Release => ("release", "SIGVTALRM"),
        }
    }
}

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// It was handled, and the server's state is up to date.
    Done,
    /// The container wasn't running, or has ended meanwhile.
    ContainerDown,
}

/// The lab's side of one container's `node.sh`.
#[derive(Debug)]
pub(super) struct Supervisor {
    node: NodeName,
    events: EventSender,
    /// Locked while a change is reported, so that the events of the engine and the lines of `node.sh` stay in order.
    states: Mutex<States>,
    /// Whether the container has a server, if it runs. Unlike `states`, it is right as soon as the lab has started it.
    has_server: watch::Sender<bool>,
    /// Whether the container's next start is one without a server.
    starts_idle: AtomicBool,
    /// The name of the request that was answered last.
    answered: watch::Sender<String>,
    /// Locked during a request: `node.sh` remembers only one.
    turn: Mutex<()>,
    holds: AtomicUsize,
    /// How many holds have ended. Only the last one to end releases the container.
    ended_holds: AtomicUsize,
}

#[derive(Debug)]
struct States {
    container: NodeState,
    server: NodeState,
    /// What `node.sh` reported while the container was not known to run: the event of its start may be late.
    early_report: Option<NodeState>,
}

impl States {
    /// The state of the node: a server in a paused container is frozen.
    fn of_node(&self) -> NodeState {
        if self.container == NodeState::Frozen && self.server == NodeState::Running {
            NodeState::Frozen
        } else {
            self.server.clone()
        }
    }
}

/// Whether the processes exist, frozen or not.
fn is_alive(state: &NodeState) -> bool {
    matches!(state, NodeState::Running | NodeState::Frozen)
}

impl Supervisor {
    /// The supervisor of a container that was never started.
    pub(super) fn new(node: &NodeName, events: &EventSender) -> Arc<Self> {
        let states = States {
            container: NodeState::Created,
            server: NodeState::Created,
            early_report: None,
        };
        Arc::new(Self {
            node: node.clone(),
            events: events.clone(),
            states: Mutex::new(states),
            has_server: watch::Sender::new(false),
            starts_idle: AtomicBool::new(false),
            answered: watch::Sender::default(),
            turn: Mutex::default(),
            holds: AtomicUsize::new(0),
            ended_holds: AtomicUsize::new(0),
        })
    }

    /// Whether the container has a server, frozen or not. Means nothing if the container is down.
    pub(super) fn has_server(&self) -> bool {
        *self.has_server.borrow()
    }

    /// The server's state as last reported.
    pub(super) async fn server_state(&self) -> NodeState {
        self.states.lock().await.server.clone()
    }

    /// Returns once the container is known to have no server.
    pub(super) async fn wait_until_server_is_down(&self) {
        let mut has_server = self.has_server.subscribe();
        // It can't fail: the sender lives as long as `self`.
        let _ = has_server.wait_for(|has_server| !has_server).await;
    }

    /// Call this right before the lab starts the container.
    pub(super) async fn expect_start(&self, with_server: bool) {
        self.states.lock().await.early_report = None;
        self.has_server.send_replace(with_server);
        self.starts_idle.store(!with_server, Ordering::Relaxed);
    }

    /// Sends a request and waits for its answer. The container must not be paused.
    pub(super) async fn request(&self, container: &Container, request: Request) -> Result<Reply> {
        let _turn = self.turn.lock().await;
        self.request_in_turn(container, request).await
    }

    async fn request_in_turn(&self, container: &Container, request: Request) -> Result<Reply> {
        let (name, signal) = request.name_and_signal();
        let resend_interval = match request {
            Request::Start => START_RESEND_INTERVAL,
            _ => RESEND_INTERVAL,
        };
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        self.answered.send_replace(String::new());
        let mut answered = self.answered.subscribe();

        while container.signal_if_running(signal).await? {
            tokio::select! {
                biased;
                _ = answered.wait_for(|answer| answer == name) => return Ok(Reply::Done),
                exited = container.wait_for_exit_code() => return exited.map(|_| Reply::ContainerDown),
                () = sleep(resend_interval) => {}
            }
            if Instant::now() >= deadline {
                return Err(timeout_error(&container.what, ANSWER_TIMEOUT));
            }
        }
        Ok(Reply::ContainerDown)
    }

    /// Whether something needs the container even without a server.
    pub(super) fn is_held(&self) -> bool {
        self.holds.load(Ordering::Relaxed) > 0
    }

    /// Counts a hold until the returned value is dropped. The caller sends [`Request::Hold`].
    pub(super) fn count_hold(self: &Arc<Self>, container: &Container) -> CountedHold {
        self.holds.fetch_add(1, Ordering::Relaxed);
        CountedHold {
            supervisor: Arc::clone(self),
            container: container.clone(),
        }
    }

    /// Unless something holds the container, lets it end with its server. If it has none, returns when it has ended.
    pub(super) async fn release_unless_held(&self, container: &Container) -> Result<()> {
        let _turn = self.turn.lock().await;
        if !self.is_held() {
            self.request_in_turn(container, Request::Release).await?;
        }
        Ok(())
    }

    /// Takes the engine's event that the container has started.
    pub(super) async fn on_container_start(&self) {
        let has_server = !self.starts_idle.swap(false, Ordering::Relaxed);
        let mut states = self.states.lock().await;
        states.container = NodeState::Running;
        self.has_server.send_replace(has_server);
        if has_server {
            states.server = NodeState::Running;
            self.events.send_state(&self.node, NodeState::Running).await;
        }

        if let Some(server) = states.early_report.take() {
            self.apply_report(&mut states, server).await;
        }
    }

    /// Takes the container's state from any other event of the engine, or from its list of containers.
    pub(super) async fn on_container_state(&self, container: NodeState) {
        let mut states = self.states.lock().await;
        states.container = container.clone();
        match container {
            NodeState::Exited(code) if is_alive(&states.server) => {
                states.server = NodeState::Exited(code.filter(|code| *code != UNKNOWN_EXIT_CODE));
            }
            NodeState::Running | NodeState::Frozen if is_alive(&states.server) => {}
            _ => return,
        }
        self.events.send_state(&self.node, states.of_node()).await;
    }

    /// Takes a line of `node.sh`: `up`, `frozen`, `down` with an exit code if it is known, or `done REQUEST`.
    pub(super) async fn on_line(&self, line: &str) {
        let line = line.trim();
        let server = match line.split_once(' ').unwrap_or((line, "")) {
            ("up", _) => NodeState::Running,
            ("frozen", _) => NodeState::Frozen,
            ("down", code) => NodeState::Exited(code.parse().ok()),
            ("done", request) => {
                self.answered.send_replace(request.to_owned());
                return;
            }
            _ => return,
        };

        let mut states = self.states.lock().await;
        if is_alive(&states.container) {
            self.apply_report(&mut states, server).await;
        } else {
            states.early_report = Some(server);
        }
    }

    async fn apply_report(&self, states: &mut States, server: NodeState) {
        self.has_server.send_replace(is_alive(&server));
        let is_change = server != states.server && (is_alive(&server) || is_alive(&states.server));
        if is_change {
            states.server = server;
            self.events.send_state(&self.node, states.of_node()).await;
        }
    }
}

/// One reason to keep a container up. The container is released shortly after the last one is dropped.
#[derive(Debug)]
pub(super) struct CountedHold {
    supervisor: Arc<Supervisor>,
    container: Container,
}

impl Drop for CountedHold {
    fn drop(&mut self) {
        self.supervisor.holds.fetch_sub(1, Ordering::Relaxed);
        let ended_before = self.supervisor.ended_holds.fetch_add(1, Ordering::Relaxed);
        let Ok(tasks) = tokio::runtime::Handle::try_current() else {
            return;
        };

        let supervisor = Arc::clone(&self.supervisor);
        let container = self.container.clone();
        tasks.spawn(async move {
            sleep(LINGER).await;
            let is_last = supervisor.ended_holds.load(Ordering::Relaxed) == ended_before + 1;
            // A paused container can't answer. The next stop of its server releases it.
            if !is_last || container.is_frozen().await.unwrap_or(true) {
                return;
            }
            if let Err(error) = supervisor.release_unless_held(&container).await {
                tracing::debug!(%error, "a container was not released");
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RuntimeEvent;

    /// The node's states after these inputs: `start` and `idle` are starts of the container, `die`, `pause` and
    /// `unpause` other events of the engine, and the rest are lines of `node.sh`. `expect` and `started` are the two
    /// halves of `idle`.
    async fn states_after(inputs: &[&str]) -> Vec<NodeState> {
        let (events, mut receiver) = EventSender::new();
        let supervisor = Supervisor::new(&"p".parse().unwrap(), &events);
        for input in inputs {
            match input.split_once(' ').unwrap_or((input, "")) {
                (kind @ ("start" | "idle"), _) => {
                    supervisor.expect_start(kind == "start").await;
                    supervisor.on_container_start().await;
                }
                ("expect", _) => supervisor.expect_start(false).await,
                ("started", _) => supervisor.on_container_start().await,
                ("die", code) => {
                    let exited = NodeState::Exited(code.parse().ok());
                    supervisor.on_container_state(exited).await;
                }
                ("pause", _) => supervisor.on_container_state(NodeState::Frozen).await,
                ("unpause", _) => supervisor.on_container_state(NodeState::Running).await,
                _ => supervisor.on_line(input).await,
            }
        }

        let mut states = Vec::new();
        while let Ok(RuntimeEvent::State(_, state)) = receiver.try_recv() {
            states.push(state);
        }
        states
    }

    #[tokio::test]
    async fn only_the_server_decides_the_state_of_a_node() {
        use NodeState::{Exited, Frozen, Running};
        let cases: [(&[&str], &[NodeState]); 10] = [
            (&["start", "up", "die 137"], &[Running, Exited(Some(137))]),
            (&["idle", "down", "die 250"], &[]),
            (&["start", "up", "down 1", "die 1"], &[Running, Exited(Some(1))]),
            (&["idle", "down", "up", "die 250"], &[Running, Exited(None)]),
            (
                &["idle", "up", "frozen", "up", "down "],
                &[Running, Frozen, Running, Exited(None)],
            ),
            (
                &["start", "die 1", "idle", "down", "pause"],
                &[Running, Exited(Some(1))],
            ),
            // Lines may arrive after the engine's events.
            (&["start", "die 1", "up"], &[Running, Exited(Some(1))]),
            (&["start", "die 1", "up", "idle", "down"], &[Running, Exited(Some(1))]),
            (&["expect", "down", "up", "started"], &[Running]),
            (&["start", "pause", "up", "unpause"], &[Running, Frozen, Running]),
        ];
        for (inputs, states) in cases {
            assert_eq!(states_after(inputs).await, states, "{inputs:?}");
        }
    }
}
