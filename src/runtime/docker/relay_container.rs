//! Runs the lab's relays in one container on the nodes' network, controlled over the engine's attach stream. So this
//! host only has to reach the engine, and no port is opened. If the container ends for any reason, a new one replaces
//! it.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bollard::container::{AttachContainerResults, LogOutput};
use bollard::models::{ContainerCreateBody, HostConfig, HostConfigLogConfig};
use bollard::query_parameters::AttachContainerOptionsBuilder;
use futures_util::StreamExt as _;
use replab_data::escape_control_chars;
use replab_relay::helper::{HelperStream, RelayHelper};
use tokio::io::join;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};
use tokio_util::io::StreamReader;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use super::confine::{self, ContainerLimits};
use super::connection::Engine;
use super::container::{Container, spawn_create_container};
use super::failure::{self, ErrorContext as _, runtime_error};
use super::network::{self, PendingNetwork};
use super::program::{self, RelayProgram};
use super::{DockerRuntime, labels};
use crate::events::EventSender;
use crate::{Owner, Result, RuntimeEvent};

/// The container's host name for nodes. No node can have that name.
pub(super) const HOST: &str = "replab-relay";
const OPERATION: &str = "start the relay sidecar";
/// The memory for links is bounded: a lab of 16 nodes takes a tenth of this.
const LIMITS: ContainerLimits = ContainerLimits {
    memory_mb: 512,
    processes: 64,
    shared_mb: 1,
};
/// Pause before the next container.
const RESTART_DELAY: Duration = Duration::from_millis(250);
/// A running container answers long before this, even over a slow network.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The user `nobody`: the program needs no account.
const USER: &str = "65534:65534";

/// Which connections go through the relay container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SidecarScope {
    /// Links between nodes; the nodes' ports are on this host.
    Links,
    /// All connections, because no port of a node is on this host.
    All,
}

/// The relay container, which exists as long as this value.
#[derive(Debug)]
pub(super) struct RelayContainer {
    pub(super) helper: RelayHelper,
    pub(super) scope: SidecarScope,
    /// Why the relays don't run in this process.
    pub(super) why: String,
    /// The result of the first container's start, once it is known.
    first_start: watch::Receiver<Option<Result<()>>>,
    _supervisor: AbortOnDropHandle<()>,
}

impl RelayContainer {
    pub(super) fn start(
        runtime: &DockerRuntime,
        network: PendingNetwork,
        scope: SidecarScope,
        sidecar_reason: &str,
    ) -> Self {
        let helper = RelayHelper::default();
        let first_start = watch::Sender::new(None);
        let mut supervisor = Supervisor {
            engine: runtime.engine.clone(),
            owner: runtime.owner.clone(),
            network,
            program: runtime.program.clone(),
            tasks: runtime.tasks.clone(),
            events: runtime.events.clone(),
            helper: helper.clone(),
            first_start: first_start.clone(),
            is_lost: false,
        };
        let first_start = first_start.subscribe();

        // Tracked, because the removal of the lab must wait for it: otherwise it could still create a container.
        let task = runtime.tasks.spawn(async move {
            let Err(why) = supervisor.restart_container_forever().await;
            supervisor.first_start.send_replace(Some(Err(why)));
        });
        Self {
            helper,
            scope,
            why: sidecar_reason.to_owned(),
            first_start,
            _supervisor: AbortOnDropHandle::new(task),
        }
    }

    /// Waits until the first container runs; an error says why it can't.
    pub(super) fn wait_until_started(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        let mut first_start = self.first_start.clone();
        async move {
            let result = first_start
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|result| result.clone());
            result.unwrap_or_else(|| Err(runtime_error(OPERATION, "the lab is ending")))
        }
    }
}

/// Starts one container after the other.
struct Supervisor {
    engine: Engine,
    owner: Owner,
    network: PendingNetwork,
    /// See [`DockerRuntime::with_relay_program`].
    program: Option<PathBuf>,
    tasks: TaskTracker,
    events: EventSender,
    helper: RelayHelper,
    first_start: watch::Sender<Option<Result<()>>>,
    /// The loss of a container was reported, and no new one answers yet.
    is_lost: bool,
}

impl Supervisor {
    /// Returns only if the first container can't be started.
    async fn restart_container_forever(&mut self) -> Result<!> {
        // Build the image only once: after an upgrade this program's libraries may be gone.
        let mut program = program::find_or_build_relay_image(&self.engine, self.program.as_deref()).await?;
        loop {
            let why = match self.run_one_container(&mut program).await {
                Err(why) if self.first_start.borrow().is_none() => return Err(why),
                Err(why) => why.why,
                Ok(()) => String::new(),
            };

            if !self.is_lost {
                self.is_lost = true;
                self.events.send(RuntimeEvent::Relays(Some(why))).await;
            }
            sleep(RESTART_DELAY).await;
        }
    }

    /// Runs one container, from its creation to its removal.
    async fn run_one_container(&mut self, program: &mut RelayProgram) -> Result<()> {
        self.network.clone().await?;
        let id = self.create_relay_container(program).await?;
        let container = Container::new(&self.engine.docker, &id, OPERATION);

        let ended = self.start_and_control_relays(&container).await;
        if let Err(error) = container.remove().await {
            tracing::warn!(%error, "the relay container will be removed with the lab");
        }
        ended
    }

    /// Starts the container and controls its relays until it ends.
    async fn start_and_control_relays(&mut self, container: &Container) -> Result<()> {
        let (report, attached) = oneshot::channel();
        let engine = self.engine.clone();
        let id = container.id.clone();
        let stream = async move {
            let stream = attach_to_stdio(&engine, &id).await;
            let outcome = stream.as_ref().map(drop).map_err(Clone::clone);
            // Fails only if the caller is gone.
            let _ = report.send(outcome);
            stream.map_err(|err| io::Error::other(err.why))
        };
        let mut control_task = self.helper.spawn_control_task(Box::pin(stream)).failed(OPERATION)?;
        attached.await.failed(OPERATION)??;
        container.start().await?;

        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let has_answered = tokio::select! {
                            ended = &mut control_task => return ended.failed(OPERATION)?.failed(OPERATION),
            has_answered = self.helper.wait_until_changes_applied() => has_answered,
                        };
            if has_answered {
                break;
            }
            if Instant::now() >= deadline {
                return Err(failure::timeout_error(OPERATION, RESPONSE_TIMEOUT));
            }
        }

        self.first_start.send_replace(Some(Ok(())));
        if self.is_lost {
            self.is_lost = false;
            self.events.send(RuntimeEvent::Relays(None)).await;
        }

        control_task.await.failed(OPERATION)?.failed(OPERATION)
    }

    /// Creates the container and returns its id.
    async fn create_relay_container(&self, program: &mut RelayProgram) -> Result<String> {
        let docker = &self.engine.docker;
        // The last part of the name has a hyphen, which no node's name has.
        let name = format!("replab-{}-relay-helper", self.owner.lab);
        let request = |program: &RelayProgram| {
            spawn_create_container(&self.engine, &self.tasks, &name, self.container_create_body(program))
        };
        let is_own =
            |labels: &labels::Labels| labels::non_empty_value(labels, labels::LAB) == Some(self.owner.lab.as_str());

        match request(program).await.failed(OPERATION)? {
            // An old container that could not be removed while the engine was unreachable.
            Err(err)
                if failure::http_status(&err) == Some(409)
                    && Container::new(docker, &name, OPERATION)
                        .remove_if_labels_match(is_own)
                        .await? => {}
            // The image was removed while no container used it.
            Err(err) if failure::is_not_found(&err) => {
                *program = program::find_or_build_relay_image(&self.engine, self.program.as_deref()).await?;
            }
            created => return created.failed(OPERATION),
        }

        request(program).await.failed(OPERATION)?.failed(OPERATION)
    }

    fn container_create_body(&self, program: &RelayProgram) -> ContainerCreateBody {
        ContainerCreateBody {
            image: Some(program.image.clone()),
            hostname: Some(HOST.to_owned()),
            user: Some(USER.to_owned()),
            entrypoint: Some(program.entrypoint.clone()),
            cmd: Some(vec!["relay".to_owned()]),
            labels: Some(labels::lab_labels(&self.owner)),
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            open_stdin: Some(true),
            stdin_once: Some(true),
            host_config: Some(HostConfig {
                network_mode: Some(network::lab_network_name(&self.owner)),
                readonly_rootfs: Some(true),
                // The links' data must not end up in a log.
                log_config: Some(HostConfigLogConfig {
                    typ: Some("none".to_owned()),
                    config: None,
                }),
                ..confine::restricted_host_config(LIMITS)
            }),
            networking_config: Some(network::config_with_host_alias(&self.owner, HOST)),
            ..ContainerCreateBody::default()
        }
    }
}

/// Attaches to a container's standard input and output. Detaching by keys is off, because some engines look for the
/// keys in any stream.
async fn attach_to_stdio(engine: &Engine, container_id: &str) -> Result<HelperStream> {
    let options = AttachContainerOptionsBuilder::new()
        .stdin(true)
        .stdout(true)
        .stderr(true)
        .stream(true)
        .detach_keys("")
        .build();
    let attached = engine.new_client()?.attach_container(container_id, Some(options)).await;
    let AttachContainerResults { input, output } = attached.failed(OPERATION)?;
    let bytes = output.filter_map(async |part| match part {
        Ok(LogOutput::StdOut { message }) => Some(Ok(message)),
        // Standard error has only the reason for the program's end.
        Ok(LogOutput::StdErr { message }) => Some(Err(io::Error::other(escape_control_chars(
            String::from_utf8_lossy(&message).trim(),
        )))),
        Ok(_) => None,
        Err(error) => Some(Err(io::Error::other(error))),
    });
    Ok(join(Box::pin(StreamReader::new(bytes)), input))
}
