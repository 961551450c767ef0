//! Inspects a node every few seconds. This is a task of its own, so that a slow publisher delays no sample.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use replab_data::archive::ArchiveMode;
use replab_data::event::Event;
use replab_data::nodes::inspection::{Inspection, PublisherState, SubscriptionProgress, Wait};
use replab_data::nodes::sample::{LockWait, NodeObservation, Observation, Role, Sample};
use replab_data::nodes::setup::SampledSubscription;
use replab_data::terms::Stream;
use replab_data::{Lsn, NodeName, escape_control_chars, lock_ignoring_poison};
use replab_pg::control::{Control, ControlError, SubscriptionReading};
use replab_pg::overload::timeout;
use tokio::sync::{mpsc, watch};

use crate::idle::IdleMode;

const INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(4);
/// This is shorter than the deadline of a call, after which the session of the samples would be closed.
const TIMEOUT: Duration = Duration::from_millis(1_500);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);

/// What the inspectors of all nodes share. Clones share it too.
#[derive(Clone, Debug, Default)]
pub struct Controls {
    /// The control connections of all sampled nodes, through which a subscriber's publisher is asked.
    connections: Arc<Mutex<BTreeMap<NodeName, Control>>>,
    watched_tables: Arc<Mutex<BTreeSet<String>>>,
}

impl Controls {
    pub(crate) fn insert(&self, node: NodeName, control: Control) {
        lock_ignoring_poison(&self.connections).insert(node, control);
    }

    fn get(&self, node: &NodeName) -> Option<Control> {
        lock_ignoring_poison(&self.connections).get(node).cloned()
    }

    /// Makes inspections report it when a server doesn't have one of these tables. They need their full names.
    pub fn watch_tables(&self, tables: impl IntoIterator<Item = String>) {
        lock_ignoring_poison(&self.watched_tables).extend(tables);
    }
}

/// What a node's last sample says is worth inspecting.
#[derive(Clone, Debug, Default)]
pub(crate) enum Plan {
    /// The node doesn't answer.
    #[default]
    Unreachable,
    /// It is a standby that only streams and replays, so only its logins and its files are checked.
    Nothing,
    /// The server, and these subscriptions.
    Server {
        subscriptions: Vec<SampledSubscription>,
        has_large_logical_slot: bool,
    },
}

impl Plan {
    /// `replayed_before` is the replay position of the previous sample.
    pub(crate) fn after(sample: &Sample, replayed_before: Option<Lsn>) -> Self {
        let streams = sample
            .receiver
            .as_ref()
            .is_some_and(|row| row.status == Stream::Streaming);
        let replays = sample.replayed != replayed_before || sample.replayed >= Some(sample.wal);
        // With `archive_mode = always`, a backup may wait for a segment that isn't even finished.
        let archives = sample
            .archiver
            .as_ref()
            .is_some_and(|archiver| archiver.waiting > 0 || archiver.mode == ArchiveMode::Always);
        let serves_others = !sample.senders.is_empty() || !sample.slots.is_empty();
        if sample.role == Role::Standby && streams && replays && !archives && !serves_others {
            return Self::Nothing;
        }

        let subscriptions = sample.setup.iter().flat_map(|setup| &setup.subscriptions);
        Self::Server {
            subscriptions: subscriptions.filter(|row| row.enabled).cloned().collect(),
            has_large_logical_slot: sample.slots.iter().any(|slot| slot.logical && slot.keeps_much_wal()),
        }
    }
}

/// Inspects one node.
#[derive(Debug)]
pub(crate) struct Inspector {
    pub node: NodeName,
    pub control: Control,
    pub controls: Controls,
    pub plan: watch::Receiver<Plan>,
    pub idle_mode: IdleMode,
    pub out: mpsc::Sender<Event>,
}

impl Inspector {
    /// Returns when nothing receives its messages any more.
    pub(crate) async fn run(self) {
        let mut clock = self.idle_mode.interval_slowing_to(INTERVAL, IDLE_INTERVAL);
        let mut was_empty = false;
        let mut was_locked = true;
        let mut config_errors = Vec::new();
        let mut edits = Vec::new();
        let mut lacks_signal = false;
        // The first tick comes at once, when the server is still busy starting.
        clock.tick().await;
        while !self.out.is_closed() {
            clock.tick().await;
            let plan = self.plan.borrow().clone();
            let inspected = match plan {
                Plan::Unreachable => continue,
                Plan::Nothing => Ok((Inspection::default(), None)),
                Plan::Server {
                    subscriptions,
                    has_large_logical_slot,
                } => self.inspect(&subscriptions, has_large_logical_slot).await,
            };
            let login_failure = self.control.check_login(LOGIN_TIMEOUT).await.ok().flatten();
            let is_refused = login_failure
                .as_ref()
                .is_some_and(|failure| !matches!(failure.error, ControlError::Timeout(_)));
            let (mut inspection, lock_wait) = match inspected {
                Ok(inspected) => inspected,
                // Both fail on a server that has lost its files, and the refusal says why.
                Err(_) if is_refused => (Inspection::default(), None),
                Err(why) => {
                    was_empty = false;
                    self.send(NodeObservation::InspectionFailed(why)).await;
                    continue;
                }
            };
            if let Some(failure) = login_failure {
                inspection.login_error = Some(escape_control_chars(&failure.error.to_string()));
                inspection.is_login_error_repeated = failure.is_repeated;
            }
            // A failed query doesn't mean that the files have been corrected.
            config_errors = answer_of(self.control.config_errors()).await.unwrap_or(config_errors);
            inspection.config_errors.clone_from(&config_errors);
            edits = answer_of(self.control.unapplied_edits()).await.unwrap_or(edits);
            inspection.unapplied_edits.clone_from(&edits);
            lacks_signal = answer_of(self.control.lacks_standby_signal())
                .await
                .unwrap_or(lacks_signal);
            inspection.lacks_standby_signal = lacks_signal;

            let is_empty = inspection == Inspection::default();
            if !(is_empty && was_empty) {
                self.send(NodeObservation::Inspected(Box::new(inspection))).await;
            }
            was_empty = is_empty;

            let has_lock_wait = lock_wait.is_some();
            if has_lock_wait || was_locked {
                self.send(NodeObservation::Locked(lock_wait)).await;
            }
            was_locked = has_lock_wait;
        }
    }

    async fn send(&self, observation: NodeObservation) {
        let message = Event::Observed(Observation::Node(self.node.clone(), observation));
        // The receiver is gone only when the lab is shutting down.
        drop(self.out.send(message).await);
    }

    async fn inspect(
        &self,
        subscriptions: &[SampledSubscription],
        has_large_logical_slot: bool,
    ) -> Result<(Inspection, Option<LockWait>), String> {
        let (mut inspection, lock_wait) = answer_of(self.control.inspect()).await?;
        if has_large_logical_slot {
            inspection.oldest_writer = answer_of(self.control.oldest_writer()).await?;
        }
        let watched = Vec::from_iter(lock_ignoring_poison(&self.controls.watched_tables).clone());
        if !watched.is_empty() {
            inspection.dropped_tables = answer_of(self.control.missing_tables(&watched)).await?;
        }
        for subscription in subscriptions {
            let progress = self.inspect_subscription(subscription, &inspection.waits).await;
            inspection.subscriptions.extend(progress);
        }
        Ok((inspection, lock_wait))
    }

    /// None if the subscription is gone.
    async fn inspect_subscription(
        &self,
        subscription: &SampledSubscription,
        waits: &[Wait],
    ) -> Option<SubscriptionProgress> {
        let mut reading = match answer_of(self.control.inspect_subscription(subscription, waits)).await {
            Ok(reading) => reading?,
            Err(why) => {
                return Some(SubscriptionProgress {
                    name: subscription.name.clone(),
                    database: subscription.database.clone(),
                    error: Some(format!("{}: {why}", self.node)),
                    ..SubscriptionProgress::default()
                });
            }
        };

        match self.inspect_publisher(subscription, &reading).await {
            Ok(publisher) => reading.progress.publisher = Some(publisher),
            Err(why) => reading.progress.error = Some(why),
        }
        Some(reading.progress)
    }

    async fn inspect_publisher(
        &self,
        subscription: &SampledSubscription,
        reading: &SubscriptionReading,
    ) -> Result<PublisherState, String> {
        let node = subscription.publisher.node.as_ref();
        let Some((node, control)) = node.and_then(|node| Some((node, self.controls.get(node)?))) else {
            return Err("its connection string doesn't point to a node in the lab".to_owned());
        };
        let database = subscription.source_database();
        if database.is_empty() {
            return Err("its connection string has no dbname".to_owned());
        }

        let answer = answer_of(control.inspect_publisher(database, reading)).await;
        answer.map_err(|why| format!("{node}: {why}"))
    }
}

async fn answer_of<T>(call: impl Future<Output = Result<T, ControlError>>) -> Result<T, String> {
    match timeout(TIMEOUT, call).await {
        Ok(answer) => answer.map_err(|why| escape_control_chars(&why.to_string())),
        Err(_) => Err(format!("no answer within {} ms", TIMEOUT.as_millis())),
    }
}
