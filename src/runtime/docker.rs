//! Runs nodes as Docker containers; bollard is used only here. Everything created carries the lab's labels
//! (`labels`), and nothing without them is touched.

use std::path::PathBuf;
use std::sync::Mutex;

use archive::TarArchive;
use container::Container;
use failure::runtime_error;
use network::PendingNetwork;
use reachability::Reachability;
use relay_container::RelayContainer;
use replab_data::{NodeName, lock_ignoring_poison};
use table::{ContainerNode, NodeTable};
use template::TemplateImage;
use tokio::sync::{OnceCell, mpsc};
use tokio::task::JoinHandle;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::events::EventSender;
use crate::{Owner, Result, RuntimeEvent};

mod archive;
mod builds;
mod confine;
mod connect_error;
mod connection;
mod container;
mod exec;
mod failure;
mod forwarding;
mod free_space;
mod host;
mod image;
mod labels;
mod leftovers;
mod listing;
mod logs;
mod network;
mod node;
mod nodes;
mod podman;
mod power;
mod program;
mod provision;
mod pull;
mod reachability;
mod recipe;
mod relay_container;
mod relay_mode;
#[cfg(test)]
mod scripted;
mod shell;
mod ssh;
mod store;
mod supervisor;
mod system;
mod table;
mod template;
mod text;
mod tunnel;
mod watch;

pub use builds::{BUILD, abandoned_builds, remove_build};
pub use connect_error::{ConnectError, EngineState};
pub use connection::Engine;
pub use image::{Image, ImageChoice, find_image};
pub use leftovers::{has_running_containers, list_cached_images, list_leftovers, remove};
pub use podman::how_to_use_podman;
pub use pull::{IMAGE_SIZE, PullError, PullProgress, PullTimeouts, pull};
pub use recipe::{build, build_command_if_possible, why_image_cannot_be_built};
pub use relay_mode::{NO_PORTS, NO_ROUTE, RelayMode};
pub use ssh::{FORWARD, abandoned_forward_dirs, remove_forward_dir};

/// Runs one lab's nodes as containers.
#[derive(Debug)]
pub struct DockerRuntime {
    engine: Engine,
    owner: Owner,
    image: Image,
    nodes: NodeTable,
    /// The engine's data directory, if this machine can see it; asked once.
    root: OnceCell<Option<PathBuf>>,
    /// Tasks that create or remove resources. They must finish before the lab is torn down.
    tasks: TaskTracker,
    /// The same for the tasks that create nodes. A reset waits only for these, because the sidecar keeps running.
    node_creations: TaskTracker,
    /// Whether a node was started since `prepare_templates`. Locked by a node's first start, see `start_with_script`.
    any_started: tokio::sync::Mutex<bool>,
    prepared: Mutex<Option<Prepared>>,
    reachability: tokio::sync::Mutex<Option<Reachability>>,
    relays: RelayMode,
    /// The program that runs relays in a container, if it isn't this one.
    program: Option<PathBuf>,
    relay_container: Mutex<Option<RelayContainer>>,
    /// The lab's network, if it was requested for the relay container: the next call of `network` takes it.
    early_network: Mutex<Option<PendingNetwork>>,
    /// The task that removes the probe container of `reachability`.
    probe_removal: tokio::sync::Mutex<Option<JoinHandle<()>>>,
    /// For the events of supervisors and of the relay container.
    events: EventSender,
    receiver: Mutex<Option<mpsc::Receiver<RuntimeEvent>>>,
    _watch: AbortOnDropHandle<()>,
}

#[derive(Clone, Debug)]
struct Prepared {
    /// The first template; its account and version hold for all.
    template: TemplateImage,
    /// The image ids of all templates.
    images: Vec<String>,
    network: PendingNetwork,
}

impl DockerRuntime {
    /// A lab on this engine with nodes created from this image. Starts to watch the engine, so call it inside tokio.
    pub fn new(owner: Owner, engine: Engine, image: Image) -> Self {
        let nodes = NodeTable::default();
        let (events, receiver) = EventSender::new();
        let watch = watch::EngineWatch::new(engine.docker.clone(), &owner.lab, nodes.clone(), events.clone());
        Self {
            engine,
            owner,
            image,
            nodes,
            root: OnceCell::new(),
            tasks: TaskTracker::new(),
            node_creations: TaskTracker::new(),
            any_started: tokio::sync::Mutex::default(),
            prepared: Mutex::default(),
            reachability: tokio::sync::Mutex::default(),
            relays: RelayMode::default(),
            program: None,
            relay_container: Mutex::default(),
            early_network: Mutex::default(),
            probe_removal: tokio::sync::Mutex::default(),
            events,
            receiver: Mutex::new(Some(receiver)),
            _watch: AbortOnDropHandle::new(tokio::spawn(watch.run())),
        }
    }

    /// The id of the template image; None before `prepare_templates`.
    pub fn template_image_id(&self) -> Option<String> {
        lock_ignoring_poison(&self.prepared)
            .as_ref()
            .map(|prepared| prepared.template.id.clone())
    }

    /// Bytes free where containers are, asked of the first container that answers.
    pub async fn free_bytes_in_containers(&self) -> Option<u64> {
        for id in self.nodes.container_ids() {
            // A frozen or stopped container refuses; another one will do.
            if let Some(free) = free_space::query_free_bytes(&self.engine.docker, &id).await {
                return Some(free);
            }
        }
        None
    }

    fn require_prepared(&self, operation: &str) -> Result<Prepared> {
        lock_ignoring_poison(&self.prepared)
            .clone()
            .ok_or_else(|| runtime_error(operation, "the template isn't prepared yet"))
    }

    /// An empty archive whose files will belong to the server's account.
    fn new_server_owned_archive(&self, operation: &str) -> Result<TarArchive> {
        Ok(TarArchive::new(self.require_prepared(operation)?.template.account))
    }

    fn node_and_container(&self, name: &NodeName, operation: &str) -> Result<(ContainerNode, Container)> {
        let node = self
            .nodes
            .get(name)
            .ok_or_else(|| runtime_error(operation, format!("there is no node {name}")))?;
        let container = Container::new(&self.engine.docker, &node.id, operation);
        Ok((node, container))
    }

    fn container(&self, name: &NodeName, operation: &str) -> Result<Container> {
        self.node_and_container(name, operation).map(|(_, container)| container)
    }
}
