//! Controls the server of a container that has had a shell. Such a container stays up without its server, so the engine's states
//! say nothing about the server any more. `attendant.sh` is the other end: it signals and starts servers, and reports their state.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::container::Container;
use super::exec::Exec;
use super::failure::{error_with_hint, runtime_error, timeout_error};
use crate::model::NodeName;
use crate::model::nodes::sample::NodeState;
use crate::runtime::events::EventSender;
use crate::runtime::{Result, lock_ignoring_poison};

const POLL: Duration = Duration::from_millis(150);
/// How often the state is asked for while the lab waits for the server's end.
const STOP_POLL: Duration = Duration::from_millis(10);
/// A signal is lost if the server hasn't set its handlers yet, so it is sent again after this time.
const SIGNAL_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Attendant {
    node: NodeName,
    events: EventSender,
    /// None while no server has run since the container's start.
    state: Mutex<Option<NodeState>>,
    /// None while it is being connected.
    channel: tokio::sync::Mutex<Option<Channel>>,
    is_gone: AtomicBool,
}

struct Channel {
    exec: Exec,
    unread: String,
    /// The number of the last request. Its answer starts with it, so that the answer to a cancelled request is skipped.
    number: u64,
}

impl fmt::Debug for Attendant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attendant")
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

impl Attendant {
    /// One that isn't connected yet.
    pub(super) fn new(node: &NodeName, events: &EventSender, server_runs: bool) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            events: events.clone(),
            state: Mutex::new(server_runs.then_some(NodeState::Running)),
            channel: tokio::sync::Mutex::default(),
            is_gone: AtomicBool::new(false),
        })
    }

    /// Waits for the container's start, runs the script in it, and polls the server's state from then on.
    pub(super) async fn connect(
        self: &Arc<Self>,
        container: &Container,
        started: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        {
            let mut channel = self.channel.lock().await;
            started.await?;
            let command = ["/bin/sh", "-c", "exec /bin/sh -s 2>/dev/null"]
                .map(str::to_owned)
                .to_vec();
            let exec = Exec::start(container, command, Vec::new(), false).await?;
            *channel = Some(Channel {
                exec,
                unread: String::new(),
                number: 0,
            });
        }
        self.ask(include_str!("attendant.sh"), &container.what).await?;
        let attendant = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(attendant) = attendant.upgrade().filter(|attendant| !attendant.is_gone()) {
                attendant.refresh().await;
                drop(attendant);
                sleep(POLL).await;
            }
        });
        Ok(())
    }

    /// Whether the connection has ended, usually with the container.
    pub(super) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Relaxed)
    }

    /// The server's state as last reported.
    pub(super) fn state(&self) -> Option<NodeState> {
        lock_ignoring_poison(&self.state).clone()
    }

    /// A frozen server counts as up.
    pub(super) fn is_server_up(&self) -> bool {
        matches!(self.state(), Some(NodeState::Running | NodeState::Frozen))
    }

    /// Asks for the server's state, and reports a change.
    pub(super) async fn refresh(&self) {
        if let Err(error) = self.ask("", "look at a server").await {
            tracing::debug!(%error, node = %self.node, "no answer");
        }
    }

    pub(super) async fn start_server(&self, operation: &str) -> Result<()> {
        self.refuse_if_frozen(operation)?;
        // Reported first, so that the end of a server that fails at once is a change too.
        self.set_state(NodeState::Running).await;
        self.ask("start_server", operation).await.map(drop)
    }

    /// Fast shutdown; succeeds if no server runs.
    pub(super) async fn stop_server(&self, limit: Duration, operation: &str) -> Result<()> {
        self.refuse_if_frozen(operation)?;
        self.ask("", operation).await?;
        self.repeat_until_down(r#"[ -z "$pid" ] || kill -s INT "$pid""#, limit, operation)
            .await
    }

    pub(super) async fn kill_server(&self, operation: &str) -> Result<()> {
        self.repeat_until_down("kill_servers", ANSWER_TIMEOUT, operation).await
    }

    /// Freezes or thaws the server's processes, but not the shells.
    pub(super) async fn set_frozen(&self, frozen: bool, operation: &str) -> Result<()> {
        self.ask(
            if frozen {
                "signal_servers STOP"
            } else {
                "signal_servers CONT"
            },
            operation,
        )
        .await?;
        if !self.is_server_up() {
            return Err(error_with_hint(
                operation,
                "it isn't running",
                format!("start {}", self.node),
            ));
        }
        self.set_state(if frozen { NodeState::Frozen } else { NodeState::Running })
            .await;
        Ok(())
    }

    /// Runs commands of `sh`, and returns the last line that they printed.
    pub(super) async fn ask(&self, script: &str, operation: &str) -> Result<String> {
        self.ask_within(script, ANSWER_TIMEOUT, operation).await
    }

    pub(super) async fn ask_within(&self, script: &str, limit: Duration, operation: &str) -> Result<String> {
        let asked = async {
            let mut channel = self.channel.lock().await;
            let channel = channel
                .as_mut()
                .ok_or_else(|| runtime_error(operation, "its container isn't up yet"))?;
            let Some((printed, state)) = channel.exchange(script).await else {
                self.is_gone.store(true, Ordering::Relaxed);
                return Err(runtime_error(operation, "its container went down meanwhile"));
            };
            match (state.strip_prefix("down"), self.is_server_up()) {
                (Some(code), true) => self.set_state(NodeState::Exited(code.trim().parse().ok())).await,
                (None, false) => self.set_state(NodeState::Running).await,
                _ => {}
            }
            Ok(printed)
        };
        timeout(limit, asked)
            .await
            .map_err(|_| timeout_error(operation, limit))?
    }

    async fn repeat_until_down(&self, script: &str, limit: Duration, operation: &str) -> Result<()> {
        let (started, mut due) = (Instant::now(), Instant::now());
        loop {
            let is_due = Instant::now() >= due;
            if is_due {
                due = Instant::now() + SIGNAL_RETRY_INTERVAL;
            }
            self.ask(if is_due { script } else { "" }, operation).await?;
            if !self.is_server_up() {
                return Ok(());
            }
            if started.elapsed() >= limit {
                return Err(timeout_error(operation, limit));
            }
            sleep(STOP_POLL).await;
        }
    }

    fn refuse_if_frozen(&self, operation: &str) -> Result<()> {
        if self.state() == Some(NodeState::Frozen) {
            return Err(error_with_hint(operation, "it is frozen", "thaw it first, or kill it"));
        }
        Ok(())
    }

    async fn set_state(&self, state: NodeState) {
        let before = lock_ignoring_poison(&self.state).replace(state.clone());
        if before.as_ref() != Some(&state) {
            self.events.send_state(&self.node, state).await;
        }
    }
}

impl Channel {
    /// Returns the last line that the script printed, and the server's state after it. None if the connection has ended.
    async fn exchange(&mut self, script: &str) -> Option<(String, String)> {
        self.number += 1;
        let (tag, mut printed) = (format!("{} ", self.number), String::new());
        self.exec
            .input
            .write_all(format!("{script}\ncheck {tag}\n").as_bytes())
            .await
            .ok()?;
        self.exec.input.flush().await.ok()?;
        loop {
            while let Some(end) = self.unread.find('\n') {
                let line: String = self.unread.drain(..=end).collect();
                match line.strip_prefix(&tag) {
                    Some(state) => return Some((printed, state.to_owned())),
                    None => printed = line,
                }
            }
            let part = self.exec.output.next().await?.ok()?;
            self.unread.push_str(&String::from_utf8_lossy(part.as_ref()));
        }
    }
}
