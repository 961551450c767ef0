//! State shared by all actions of a lab.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::future::join_all;
use replab_data::event::Event;
use replab_data::nodes::sample::{NodeObservation, Observation, Sample};
use replab_data::work::comparison::{BenchTarget, ComparisonSubject};
use replab_data::{NodeName, OpId, Stamp, lock_ignoring_poison};
use replab_observe::addresses::AddressBook;
use replab_observe::idle::IdleMode;
use replab_observe::inspect::Controls;
use replab_pg::conf::Setting;
use replab_pg::control::Control;
use replab_pg::secret::{Passwords, TemplateKey};
use replab_pg::versions::major_of;
use replab_runtime::AnyRuntime;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::archive::store::StoreWatch;
use crate::halts::Halts;
use crate::lab::consoles::Consoles;
use crate::link::Network;
use crate::patroni::Patroni;
use crate::repair_check::SharedBaseline;
use crate::running_actions::RunningActions;
use crate::server_clock::ServerClock;
use crate::shell::psql::PsqlRoutes;
use crate::stream_errors::StreamErrors;
use crate::subscriptions::Subscriptions;
use crate::trace::TraceGeneration;
use crate::watch::Readers;
use crate::workload::Clients;
use crate::{Failure, Result, ShellActivity};

#[derive(Clone, Debug)]
pub(super) struct NodeHandle {
    pub(super) control: Control,
    pub(super) sampler_token: CancellationToken,
    /// The node that it follows, for its link and its slot.
    pub(super) upstream: Option<NodeName>,
    /// Set once the node has the password file of its shells.
    pub(super) shell_passfile: Arc<tokio::sync::OnceCell<()>>,
}

/// One lab: its runtime, and everything that its actions share.
#[derive(Debug)]
pub struct Context {
    pub runtime: AnyRuntime,
    pub id: String,
    pub passwords: Passwords,
    pub key: TemplateKey,
    /// Sends messages to the model.
    pub out: mpsc::Sender<Event>,
    /// Cancelled when the lab ends: all its tasks end then.
    pub shutdown: CancellationToken,
    pub idle_mode: IdleMode,
    pub shell_activity: ShellActivity,
    pub(super) actions: RunningActions,
    pub(super) baseline: SharedBaseline,
    pub(super) cluster: Cluster,
    pub(super) network: Network,
    pub(super) clients: Clients,
    pub(super) subscriptions: Subscriptions,
    pub(super) consoles: Mutex<Consoles>,
    pub(super) psql_routes: PsqlRoutes,
    pub(super) server_clock: ServerClock,
    /// The connections of each `watch` after its first reading, until the model continues it.
    pub(super) new_watches: Mutex<BTreeMap<OpId, Readers>>,
    /// The time of the model's last request to read the watched query at once.
    pub watch_requests: tokio::sync::watch::Sender<Stamp>,
    /// The comparison that is in progress, or not cleaned up yet.
    pub(super) comparison: Mutex<Option<(ComparisonSubject, BenchTarget)>>,
    pub(super) trace_generation: TraceGeneration,
    pub(super) patroni: Mutex<Option<Arc<Patroni>>>,
}

/// The nodes and cluster-wide state.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    nodes: Mutex<BTreeMap<NodeName, NodeHandle>>,
    pub(super) settings: Mutex<Vec<Setting>>,
    pub(super) addresses: AddressBook,
    pub(super) controls: Controls,
    pub(super) store: StoreWatch,
    pub(super) stream_errors: StreamErrors,
    pub(super) halts: Halts,
    pub(super) has_groups: AtomicBool,
    pub(super) has_test_database: AtomicBool,
    /// Whether a bring-up is in progress: it checks late standbys itself, so the firewall check leaves them alone.
    pub(super) is_starting: AtomicBool,
    /// Slots of these names are the lab's own, on every node.
    pub(super) own_slots: Mutex<BTreeSet<String>>,
}

impl Context {
    /// A lab without nodes.
    pub fn new(runtime: AnyRuntime, id: String, key: TemplateKey, out: mpsc::Sender<Event>) -> std::io::Result<Self> {
        Ok(Self {
            runtime,
            id,
            passwords: Passwords::random()?,
            key,
            out,
            shutdown: CancellationToken::new(),
            idle_mode: IdleMode::default(),
            shell_activity: ShellActivity::default(),
            actions: RunningActions::default(),
            baseline: SharedBaseline::default(),
            cluster: Cluster::default(),
            network: Network::default(),
            clients: Clients::default(),
            subscriptions: Subscriptions::default(),
            consoles: Mutex::default(),
            psql_routes: PsqlRoutes::default(),
            server_clock: ServerClock::default(),
            new_watches: Mutex::default(),
            watch_requests: tokio::sync::watch::Sender::default(),
            comparison: Mutex::default(),
            trace_generation: TraceGeneration::default(),
            patroni: Mutex::default(),
        })
    }

    pub(super) fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeName, NodeHandle>> {
        lock_ignoring_poison(&self.cluster.nodes)
    }

    pub(super) fn node_names(&self) -> Vec<NodeName> {
        self.nodes().keys().cloned().collect()
    }

    pub(super) fn upstream_of(&self, node: &NodeName) -> Option<NodeName> {
        self.nodes().get(node)?.upstream.clone()
    }

    /// Records a node's upstream; returns the previous one if it changed.
    pub fn set_upstream(&self, node: &NodeName, upstream: Option<&NodeName>) -> Option<NodeName> {
        let old = std::mem::replace(&mut self.nodes().get_mut(node)?.upstream, upstream.cloned());
        old.filter(|old| Some(old) != upstream)
    }

    pub(super) fn settings(&self) -> Vec<Setting> {
        lock_ignoring_poison(&self.cluster.settings).clone()
    }

    /// Whether standbys keep copies of the slots of other groups' subscriptions. That needs PostgreSQL 17
    /// (docs/reference/facts.md, "Differences between versions").
    pub(super) fn syncs_failover_slots(&self) -> bool {
        self.cluster.has_groups.load(Ordering::Relaxed) && self.version_at_least(17)
    }

    /// Whether applications get the test database. Known once the bring-up has started.
    pub fn has_test_database(&self) -> bool {
        self.cluster.has_test_database.load(Ordering::Relaxed)
    }

    /// Whether the lab's PostgreSQL has this major version or a later one.
    pub(super) fn version_at_least(&self, major: u32) -> bool {
        major_of(&self.runtime.postgres_version()).is_some_and(|actual| actual >= major)
    }

    /// The control connection of a node; an error where the node has never been started.
    pub fn control_connection(&self, node: &NodeName) -> Result<Control> {
        let control = self.nodes().get(node).map(|handle| handle.control.clone());
        control.ok_or_else(|| Failure::Other(format!("{node} has never been started")))
    }

    /// Like [`Self::control_connection`], after a restart of the node: its port may have changed.
    pub(super) async fn refresh_control(&self, node: &NodeName) -> Result<Control> {
        let control = self.control_connection(node)?;
        control.set_address(self.runtime.control_address(node).await?).await;
        self.note_direct_address(node).await;
        Ok(control)
    }

    /// Records the address under which other nodes reach a started node without a relay.
    pub(super) async fn note_direct_address(&self, node: &NodeName) {
        if let Ok((host, port)) = self.runtime.direct_address(node).await {
            self.cluster.addresses.insert(&host, port, node);
        }
    }

    /// Sends a message to the model. When nothing receives it any more, the lab ends.
    pub async fn send_to_model(&self, event: Event) {
        if self.out.send(event).await.is_err() {
            self.shutdown.cancel();
        }
    }

    pub(super) async fn report_observation(&self, node: &NodeName, observation: NodeObservation) {
        self.send_to_model(Event::Observed(Observation::Node(node.clone(), observation)))
            .await;
    }

    /// Shows what is being done to a node. An empty text clears it.
    pub(super) async fn show_node_activity(&self, node: &NodeName, text: &str) {
        self.send_to_model(Event::Phase(Some(node.clone()), text.to_owned()))
            .await;
    }

    /// Samples a node at once, so that the effect of an action is on the screen before the next sample is due.
    pub(super) async fn sample_node(&self, node: &NodeName) {
        if let Some(sample) = self.read_sample(node).await {
            self.report_observation(node, NodeObservation::Sample(Box::new(sample)))
                .await;
        }
    }

    /// A node's sample, with its addresses resolved; None if it doesn't answer.
    pub(super) async fn read_sample(&self, node: &NodeName) -> Option<Sample> {
        let mut sample = self.control_connection(node).ok()?.sample().await.ok()?;
        self.cluster.addresses.resolve(node, &mut sample);
        Some(sample)
    }

    /// Samples all nodes concurrently.
    pub(super) async fn sample_all_nodes(&self) {
        join_all(self.node_names().iter().map(|node| self.sample_node(node))).await;
    }
}
