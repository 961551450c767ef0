//! Runs nodes as Docker containers; bollard is used only here. Everything created carries the lab's labels
//! (`labels`), and nothing without them is touched.

use std::path::PathBuf;
use std::sync::Mutex;

use tokio::sync::{OnceCell, mpsc};
use tokio::task::JoinHandle;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use crate::model::NodeName;
use crate::runtime::events::EventSender;
use crate::runtime::{Owner, Result, RuntimeEvent, locked};
use archive::TarArchive;
use container::Container;
use failure::plain;
use network::PendingNetwork;
use reachability::Reachability;
use relay_container::RelayContainer;
use table::{ContainerNode, NodeTable};
use template::TemplateImage;

mod archive;
mod builds;
mod confine;
mod connection;
mod container;
mod failure;
mod free_space;
mod freezer;
mod host;
mod image;
mod job;
mod kept_container;
mod labels;
mod leftovers;
mod listing;
mod logs;
mod network;
mod node;
mod nodes;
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
mod ssh;
mod table;
mod template;
mod text;
mod tunnel;
mod watch;

pub use builds::{BUILD, abandoned_builds, remove_build};
pub use connection::Engine;
pub use freezer::{CHECK as FREEZER_CHECK, cannot_freeze, no_freezer};
pub use image::{Image, ImageChoice, find_image};
pub use leftovers::{leftovers, remove, templates};
pub use pull::pull;
pub use recipe::{build, build_command, build_refusal};
pub use relay_mode::{NO_PORTS, NO_ROUTE, RelayMode};
pub use ssh::{FORWARD, abandoned_forwards, remove_forward};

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
    /// Whether a node was started since `prepare`. Locked by a node's first start, see `start_with_script`.
    any_started: tokio::sync::Mutex<bool>,
    prepared: Mutex<Option<Prepared>>,
    reachability: tokio::sync::Mutex<Option<Reachability>>,
    relays: RelayMode,
    /// The program that runs relays in a container, if it isn't this one.
    program: Option<PathBuf>,
    relay_container: Mutex<Option<RelayContainer>>,
    /// The lab's network, if it was requested for the relay container: the next call of `network` takes it.
    early_network: Mutex<Option<PendingNetwork>>,
    /// The removal of the container that tried the connections (`reachability`).
    probe_removal: tokio::sync::Mutex<Option<JoinHandle<()>>>,
    /// For events that the watch can't see: those of kept containers and of the relay container.
    events: EventSender,
    receiver: Mutex<Option<mpsc::Receiver<RuntimeEvent>>>,
    _watch: AbortOnDropHandle<()>,
}

#[derive(Clone, Debug)]
struct Prepared {
    /// The first template; its account, version and freezer hold for all.
    template: TemplateImage,
    /// The image ids of all templates.
    images: Vec<String>,
    network: PendingNetwork,
}

impl DockerRuntime {
    /// A lab on this engine with nodes created from this image. Starts to watch the engine, so call it inside tokio.
    pub fn new(owner: Owner, engine: Engine, image: Image) -> Self {
        let (nodes, (events, receiver)) = (NodeTable::default(), EventSender::new());
        let watch = watch::EngineWatch::new(engine.docker.clone(), &owner.lab, nodes.clone(), events.clone());
        Self {
            engine,
            owner,
            image,
            nodes,
            root: OnceCell::new(),
            tasks: TaskTracker::new(),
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

    /// The id of the template image; None before `prepare`.
    pub fn template_image(&self) -> Option<String> {
        locked(&self.prepared).as_ref().map(|prepared| prepared.template.id.clone())
    }

    /// Bytes free where containers are, asked of the first container that answers.
    pub async fn free_bytes_from_inside(&self) -> Option<u64> {
        for id in self.nodes.ids() {
            // A frozen or stopped container refuses; another one will do.
            if let Some(free) = free_space::query(&self.engine.docker, &id).await {
                return Some(free);
            }
        }
        None
    }

    fn prepared(&self, what: &str) -> Result<Prepared> {
        locked(&self.prepared).clone().ok_or_else(|| plain(what, "the template isn't prepared yet"))
    }

    /// An empty archive whose files will belong to the server's account.
    fn pack(&self, what: &str) -> Result<TarArchive> {
        Ok(TarArchive::new(self.prepared(what)?.template.account))
    }

    fn node(&self, name: &NodeName, what: &str) -> Result<(ContainerNode, Container)> {
        let node = self.nodes.get(name).ok_or_else(|| plain(what, format!("there is no node {name}")))?;
        let container = Container::new(&self.engine.docker, &node.id, what);
        Ok((node, container))
    }

    fn container(&self, name: &NodeName, what: &str) -> Result<Container> {
        self.node(name, what).map(|(_, container)| container)
    }
}
