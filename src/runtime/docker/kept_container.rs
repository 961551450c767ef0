//! Keeps a container up while its server is stopped, a program run in its place, and the server started again: starting a
//! container takes several times as long as starting a server or a program in it. `node.sh` is the other end.
//!
//! The container's first process reads commands from standard input. When a server or program ends, it reports that on standard output, which
//! nothing else uses: servers log to standard error. If the connection breaks, the first process ends and no server runs.
//!
//! When a connection is closed, an engine may discard data that it has not passed on yet (Docker from 25 on
//! does). So a container is released only after its first process has confirmed the command.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use bollard::container::{AttachContainerResults, LogOutput};
use bollard::errors::Error;
use bollard::query_parameters::AttachContainerOptionsBuilder;
use futures_util::{Stream, StreamExt};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::container::Container;
use super::failure::{self, ErrorContext as _, runtime_error};
use crate::model::NodeName;
use crate::model::nodes::sample::NodeState;
use crate::runtime::Result;
use crate::runtime::events::EventSender;

/// Ends each command for the first process: see `node.sh`.
const END_OF_COMMAND: &str = "# replab: that is all";
/// The first process reports an exit code after this word.
pub(super) const ENDED: &str = "ended ";
/// The first process confirms its release with this word.
const FREE: &str = "free";
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ContainerPhase {
    Serving,
    RunningJob,
    /// Nothing runs; the exit code of the last server or program.
    Idle(i64),
    /// The release was sent, but not confirmed.
    Releasing,
    /// Released: the container ends with its server.
    Released,
    Gone,
}

/// A container whose first process waits for commands; `node.sh` calls it held.
pub(super) struct KeptContainer {
    node: NodeName,
    events: EventSender,
    input: Mutex<Pin<Box<dyn AsyncWrite + Send>>>,
    phase: watch::Sender<ContainerPhase>,
    _listener: AbortOnDropHandle<()>,
}

impl fmt::Debug for KeptContainer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeptContainer")
            .field("phase", &*self.phase.borrow())
            .finish_non_exhaustive()
    }
}

impl KeptContainer {
    /// Starts a container that is marked to be kept, and its server. The engine doesn't see that server's states, so they go to `events`.
    pub(super) async fn start(container: &Container, node: &NodeName, events: &EventSender) -> Result<Self> {
        let Container { docker, id, what } = container;
        let options = AttachContainerOptionsBuilder::new()
            .stdin(true)
            .stdout(true)
            .stream(true)
            .build();
        let AttachContainerResults { input, output } = docker.attach_container(id, Some(options)).await.failed(what)?;
        container.start().await?;
        let phase = watch::Sender::new(ContainerPhase::Serving);
        let listener = AbortOnDropHandle::new(tokio::spawn(track_phase_from_output(
            output,
            phase.clone(),
            node.clone(),
            events.clone(),
        )));
        Ok(Self {
            node: node.clone(),
            events: events.clone(),
            input: Mutex::new(input),
            phase,
            _listener: listener,
        })
    }

    pub(super) async fn report_running(&self) {
        self.events.send_state(&self.node, NodeState::Running).await;
    }

    /// The exit code of the last server or program; None unless the container is idle.
    pub(super) fn exit_code(&self) -> Option<i64> {
        match *self.phase.borrow() {
            ContainerPhase::Idle(code) => Some(code),
            _ => None,
        }
    }

    pub(super) fn is_server_running(&self) -> bool {
        *self.phase.borrow() == ContainerPhase::Serving
    }

    pub(super) fn is_gone(&self) -> bool {
        *self.phase.borrow() == ContainerPhase::Gone
    }

    /// Stops the server; succeeds if the container is idle.
    pub(super) async fn stop_server(&self, container: &Container, limit: Duration) -> Result<()> {
        if self.exit_code().is_none() {
            container
                .request_stop(limit, || self.wait_for_phase_after(ContainerPhase::Serving))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn run_script_to_exit_code(&self, script: &str, limit: Duration, operation: &str) -> Result<i64> {
        self.phase.send_replace(ContainerPhase::RunningJob);
        self.send_script(script, operation).await?;
        match timeout(limit, self.wait_for_phase_after(ContainerPhase::RunningJob)).await {
            Ok(ContainerPhase::Idle(code)) => Ok(code),
            Ok(_) => Err(runtime_error(operation, "its container went down meanwhile")),
            Err(_) => Err(failure::timeout_error(operation, limit)),
        }
    }

    /// Starts the server again, in a container that stays kept.
    pub(super) async fn restart_server(&self, operation: &str) -> Result<()> {
        self.phase.send_replace(ContainerPhase::Serving);
        self.send_script("serve \"$@\"\n", operation).await?;
        self.report_running().await;
        Ok(())
    }

    /// Starts the server as any other start does, and releases the container. After success no command is still in flight.
    pub(super) async fn release_with_server(&self, operation: &str) -> Result<()> {
        self.phase.send_replace(ContainerPhase::Releasing);
        self.send_script(&format!("trap - INT\necho '{FREE}'\nrun_node \"$@\"\n"), operation)
            .await?;
        match timeout(RELEASE_TIMEOUT, self.wait_for_phase_after(ContainerPhase::Releasing)).await {
            Ok(ContainerPhase::Released) => Ok(()),
            Ok(_) => Err(runtime_error(
                operation,
                "its container stopped before it received the start command",
            )),
            Err(_) => Err(runtime_error(
                operation,
                "its container did not confirm the start command",
            )),
        }
    }

    async fn send_script(&self, script: &str, operation: &str) -> Result<()> {
        let mut input = self.input.lock().await;
        let sent = async {
            input
                .write_all(format!("{script}{END_OF_COMMAND}\n").as_bytes())
                .await?;
            input.flush().await
        };
        sent.await
            .map_err(|err| runtime_error(operation, format!("can't send a command to its container: {err}")))
    }

    /// Waits until this phase is over, and returns the next one.
    async fn wait_for_phase_after(&self, phase: ContainerPhase) -> ContainerPhase {
        let mut phases = self.phase.subscribe();
        // The sender lives as long as `self`.
        phases
            .wait_for(|now| *now != phase)
            .await
            .map_or(ContainerPhase::Gone, |now| *now)
    }
}

async fn track_phase_from_output(
    mut output: Pin<Box<dyn Stream<Item = std::result::Result<LogOutput, Error>> + Send>>,
    phase: watch::Sender<ContainerPhase>,
    node: NodeName,
    events: EventSender,
) {
    let mut buffer = String::new();
    while let Some(Ok(part)) = output.next().await {
        let LogOutput::StdOut { message } = part else { continue };
        buffer.push_str(&String::from_utf8_lossy(&message));
        while let Some(next) = take_next_reported_phase(&mut buffer) {
            let before = phase.send_replace(next);
            if let (ContainerPhase::Serving, ContainerPhase::Idle(code)) = (before, next) {
                events.send_state(&node, NodeState::Exited(Some(code))).await;
            }
        }
    }
    phase.send_replace(ContainerPhase::Gone);
}

/// Removes lines up to the first one that reports a new phase.
fn take_next_reported_phase(buffer: &mut String) -> Option<ContainerPhase> {
    while let Some(end) = buffer.find('\n') {
        let line: String = buffer.drain(..=end).collect();
        if line.trim() == FREE {
            return Some(ContainerPhase::Released);
        }
        if let Some(code) = line.trim().strip_prefix(ENDED).and_then(|code| code.parse().ok()) {
            return Some(ContainerPhase::Idle(code));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_are_parsed_from_complete_lines() {
        let mut buffer = "x\nended 1".to_owned();
        assert_eq!(take_next_reported_phase(&mut buffer), None);
        buffer.push_str("37\nended 0\nfree\nended");
        let phases = [(); 4].map(|()| take_next_reported_phase(&mut buffer));
        assert_eq!(
            phases,
            [
                Some(ContainerPhase::Idle(137)),
                Some(ContainerPhase::Idle(0)),
                Some(ContainerPhase::Released),
                None
            ]
        );
        assert_eq!(buffer, "ended");
    }
}
