//! What all acts of a lab share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::drive::lab::consoles;
use crate::drive::link::{self, endpoints};
use crate::drive::steps::Steps;
use crate::model::NodeName;
use crate::model::lab::groups::clients_of;
use crate::model::lab::messages::Msg;
use crate::model::nodes::sample::{Look, Observation};
use crate::model::nodes::topology::{GroupName, Subscription};
use crate::model::work::comparison::{Bench, Subject};
use crate::pg::conf::{SYNC_SLOTS, Setting};
use crate::pg::control::Control;
use crate::pg::secret::{Passwords, Secret, TemplateKey};
use crate::runtime::versions::major_of;
use crate::runtime::{Nodes, RuntimeError};
use crate::workload::{self, Readers, WriterCommand, Writers};

/// What the lab keeps of each node.
#[derive(Clone, Debug)]
pub(crate) struct Handle {
    pub(super) control: Control,
    /// Ends its sampler.
    pub(super) watched: CancellationToken,
    /// The node that it follows, for its link and its slot.
    pub(super) upstream: Option<NodeName>,
}

/// One lab: its runtime, and everything that its acts share.
#[derive(Debug)]
pub struct Context<R: Nodes> {
    /// Runs the nodes.
    pub runtime: R,
    /// The lab's id.
    pub id: String,
    /// Its passwords.
    pub passwords: Passwords,
    /// The template's key.
    pub key: TemplateKey,
    /// The writers and the readers of each group; none while the lab is reset.
    pub(super) writers: Mutex<Vec<Staff>>,
    /// Sends messages to the model.
    pub out: mpsc::Sender<Msg>,
    /// Cancelled when the lab ends: all its tasks end then.
    pub end: CancellationToken,
    pub(super) nodes: Mutex<BTreeMap<NodeName, Handle>>,
    /// One relay per standby and upstream, and one per node whose link to the clients is slow or has a fault.
    pub(super) relays: Mutex<link::Relays>,
    /// Addresses of nodes for other programs than the lab's; none before a program asks.
    pub(super) endpoints: Mutex<endpoints::Endpoints>,
    /// Held while a node's address is asked for and passed to the relays, so that the latest answer wins.
    pub(super) dialling: tokio::sync::Mutex<()>,
    /// The faults of links, and the places of nodes.
    pub(super) told: Mutex<link::Told>,
    /// The routing of each group's clients. Locked while it changes.
    pub(super) ways: tokio::sync::Mutex<Vec<super::workload::Way>>,
    pub(super) consoles: Mutex<consoles::Consoles>,
    /// Why standbys connect without relays, if so; known after bring-up.
    pub(super) direct: Mutex<Option<String>>,
    pub(super) settings: Mutex<Vec<Setting>>,
    pub(super) trial: Mutex<Option<(Subject, Bench)>>,
    /// Whether a bring-up is under way: it checks late standbys itself, so the firewall check leaves them alone.
    pub(super) rising: AtomicBool,
    pub(super) groups: AtomicUsize,
    /// The subscriptions between groups, each with its publisher and its subscriber.
    pub(super) subscriptions: Mutex<Vec<(Subscription, NodeName, NodeName)>>,
    /// Subscribers that moved to a new primary without a slot for them, until that is reported.
    pub(super) led_anew: Mutex<Vec<GroupName>>,
    pub(super) own_slots: Mutex<BTreeSet<String>>,
    /// Standbys that may not copy slots yet, with their own setting from before (`failover::ripen`).
    pub(super) held_copying: Mutex<BTreeMap<NodeName, Option<Setting>>>,
}

impl<R: Nodes> Context<R> {
    /// A lab without nodes.
    pub fn new(runtime: R, id: String, key: TemplateKey, out: mpsc::Sender<Msg>) -> std::io::Result<Self> {
        Ok(Self {
            runtime,
            id,
            passwords: Passwords::random()?,
            key,
            writers: Mutex::default(),
            out,
            end: CancellationToken::new(),
            nodes: Mutex::default(),
            relays: Mutex::default(),
            endpoints: Mutex::default(),
            dialling: tokio::sync::Mutex::default(),
            told: Mutex::default(),
            ways: tokio::sync::Mutex::default(),
            consoles: Mutex::default(),
            direct: Mutex::default(),
            settings: Mutex::default(),
            trial: Mutex::default(),
            rising: AtomicBool::default(),
            groups: AtomicUsize::default(),
            subscriptions: Mutex::default(),
            led_anew: Mutex::default(),
            own_slots: Mutex::default(),
            held_copying: Mutex::default(),
        })
    }

    pub(super) fn nodes(&self) -> MutexGuard<'_, BTreeMap<NodeName, Handle>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn relays(&self) -> MutexGuard<'_, link::Relays> {
        self.relays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn consoles(&self) -> MutexGuard<'_, consoles::Consoles> {
        self.consoles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn writers(&self) -> MutexGuard<'_, Vec<Staff>> {
        self.writers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts the clients of so many groups. Their numbers begin at 1, and one million later in
    /// each next group. No table of this cluster has rows of earlier clients with the same numbers.
    pub fn start_writers(&self, groups: usize) -> std::io::Result<()> {
        for group in 0..groups.max(1) {
            let (events, passing) = workload::forward(self.out.clone(), group);
            let writers = Writers::spawn(self.passwords.writer.clone(), *clients_of(group).start(), events)?;
            let (figures, passing_reads) = workload::pass_on_reads(self.out.clone(), group);
            let readers = Readers::spawn(self.passwords.writer.clone(), writers.acked(), figures)?;
            self.writers().push(Staff { writers, readers, passing: [passing, passing_reads] });
        }
        Ok(())
    }

    /// Ends the clients; returns when their last results have been sent: later results come from new clients, even under the same numbers.
    pub async fn stop_writers(&self) {
        let all = std::mem::take(&mut *self.writers());
        for Staff { writers, readers, passing } in all {
            readers.stop().await;
            writers.stop().await;
            // These tasks end with the clients.
            drop(futures_util::future::join_all(passing).await);
        }
    }

    /// Whether any clients write by themselves now.
    pub(super) fn is_written_to(&self) -> bool {
        let writes = |plan: workload::WriterPlan| !(plan.paused || plan.held || plan.clients == 0);
        self.writers().iter().any(|staff| writes(staff.writers.plan()))
    }

    /// Makes a group's clients write so many rows in addition to their plan.
    pub fn burst(&self, group: usize, count: u32) {
        if let Some(Staff { writers, .. }) = self.writers().get(group) {
            writers.command(WriterCommand::Burst(u64::from(count)));
        }
    }

    pub(super) fn settings(&self) -> Vec<Setting> {
        self.settings.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// All passwords of this lab.
    pub fn secrets(&self) -> [&Secret; 5] {
        let Passwords { control, writer, replication, lesson } = &self.passwords;
        [control, writer, replication, lesson, &self.key.secret]
    }

    /// The passwords that may open a server of this lab, in the order to try them.
    pub(super) fn keys(&self) -> Vec<Secret> {
        vec![self.passwords.control.clone(), self.key.secret.clone()]
    }

    /// The same for a copy of the template that has not run yet: each refused log-in costs time and a line in the server's log.
    pub(super) fn template_keys(&self) -> Vec<Secret> {
        vec![self.key.secret.clone(), self.passwords.control.clone()]
    }

    /// Whether standbys keep copies of the slots of other groups' subscriptions: from 17 on (facts, "Logical replication").
    pub(super) fn copies_slots(&self) -> bool {
        self.groups.load(Ordering::Relaxed) > 1 && self.is_since(17)
    }

    /// Keeps a standby from copying slots until it has caught up (`failover::ripen`); then its own setting comes back. The
    /// slot sync worker waits for replay, and replay may wait for that worker's snapshot: for 30 seconds, where catalogs have changed.
    pub(super) fn hold_copying(&self, node: &NodeName, mut own: Vec<Setting>) -> Vec<Setting> {
        if self.copies_slots() {
            let before = own.iter().position(|s| s.name() == SYNC_SLOTS).map(|at| own.remove(at));
            own.extend(Setting::new(SYNC_SLOTS, "off"));
            self.held_copying.lock().unwrap_or_else(PoisonError::into_inner).insert(node.clone(), before);
        }
        own
    }

    /// A node's own settings without what [`Context::hold_copying`] changed.
    pub(super) fn before_holding(&self, node: &NodeName, mut own: Vec<Setting>) -> Vec<Setting> {
        if let Some(before) = self.held_copying.lock().unwrap_or_else(PoisonError::into_inner).get(node) {
            own.retain(|s| s.name() != SYNC_SLOTS);
            own.extend(before.clone());
        }
        own
    }

    /// Whether the lab's PostgreSQL has this major version or a later one.
    pub(super) fn is_since(&self, major: u32) -> bool {
        major_of(&self.runtime.postgres()).is_some_and(|own| own >= major)
    }

    /// The control connection of a node; an error where the node has never been started.
    pub fn control(&self, node: &NodeName) -> Result<Control, Failure> {
        let handle = self.nodes().get(node).map(|h| h.control.clone());
        handle.ok_or_else(|| Failure(format!("{node} has never been started")))
    }

    /// Runs SQL on a node, and shows it among the steps.
    pub(super) async fn execute(&self, node: &NodeName, text: &str, steps: &mut Steps) -> Result<(), Failure> {
        let control = self.control(node)?;
        steps.sql(node, text);
        Ok(control.execute(text).await?)
    }

    /// Sends a message to the model. When nothing receives it any more, the lab ends.
    pub async fn tell(&self, msg: Msg) {
        if self.out.send(msg).await.is_err() {
            self.end.cancel();
        }
    }

    pub(super) async fn phase(&self, node: Option<&NodeName>, text: &str) {
        self.tell(Msg::Phase(node.cloned(), text.to_owned())).await;
    }

    /// Samples a node at once, so that the effect of an act is on the screen before the next sample is due.
    pub(super) async fn look(&self, node: &NodeName) {
        if let Ok(control) = self.control(node)
            && let Ok(sample) = control.sample().await
        {
            self.tell(Msg::Observed(Observation::Node(node.clone(), Look::Sample(Box::new(sample))))).await;
        }
    }

    /// The same for all nodes at once.
    pub(super) async fn look_around(&self) {
        let names: Vec<NodeName> = self.nodes().keys().cloned().collect();
        futures_util::future::join_all(names.iter().map(|n| self.look(n))).await;
    }
}

/// The clients of a group, and the tasks that forward their messages.
#[derive(Debug)]
pub(super) struct Staff {
    pub(super) writers: Writers,
    pub(super) readers: Readers,
    passing: [JoinHandle<()>; 2],
}

/// Why an act failed, in words for a person, with the next step where one is known.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

impl From<RuntimeError> for Failure {
    fn from(error: RuntimeError) -> Self {
        let hint = error.hint.as_ref().map_or(String::new(), |h| format!(" ({h})"));
        Self(format!("{error}{hint}"))
    }
}

impl From<crate::pg::control::ControlError> for Failure {
    fn from(error: crate::pg::control::ControlError) -> Self {
        Self(error.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}
