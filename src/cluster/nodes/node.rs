//! A node: its last known state, and predicates on it.

use std::collections::{BTreeMap, VecDeque};

use replab_data::error_report::ErrorReport;
use replab_data::log::logged_errors::{Activity, LoggedError, LoggedErrors};
use replab_data::nodes::sample::{
    DataDirectory, LogLine, NodeState, ReceiverRow, Role, Sample, SenderRow, SubscriberSample,
};
use replab_data::nodes::setup::{SampledSubscription, Setup, Source};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::nodes::standby_settings::Shortfall;
use replab_data::terms::Stream;
use replab_data::{Lsn, NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::Group;
use crate::archive::archiver::ArchiveActivity;
use crate::nodes::lifecycle::UnaskedExit;
use crate::nodes::progress::Progress;
use crate::symptom::{OngoingSymptom, Symptom};

/// A line of a server's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// When the lab read it.
    pub at: Stamp,
    pub line: LogLine,
}

/// The position in the WAL that a sample showed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(Stamp, u32, Lsn)", into = "(Stamp, u32, Lsn)")]
pub struct SampledPosition {
    pub sampled_at: Stamp,
    pub timeline: u32,
    pub wal: Lsn,
}

impl From<(Stamp, u32, Lsn)> for SampledPosition {
    fn from((sampled_at, timeline, wal): (Stamp, u32, Lsn)) -> Self {
        Self {
            sampled_at,
            timeline,
            wal,
        }
    }
}

impl From<SampledPosition> for (Stamp, u32, Lsn) {
    fn from(position: SampledPosition) -> Self {
        (position.sampled_at, position.timeline, position.wal)
    }
}

/// A node and what the lab last learned of it. Old values stay until there are new ones; `sampled_at` gives their age.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    pub name: NodeName,
    /// The node that it is configured to follow; None for a primary, and where `primary_conninfo` leads to no node of
    /// its group.
    pub upstream: Option<NodeName>,
    /// When a command's result last set `upstream`.
    pub commanded_at: Option<Stamp>,
    /// The state of its container or processes.
    pub state: NodeState,
    pub state_since: Stamp,
    /// The latest operation whose result has set `state`.
    pub state_set_by: Option<OpId>,
    /// Whether another program has removed its container, and so its data.
    pub is_gone: bool,
    /// The last successful sample.
    pub sample: Option<Sample>,
    /// When the last successful sample arrived.
    pub sampled_at: Option<Stamp>,
    /// The position in the sample before `sample`; None if the node had another role then.
    pub previous_position: Option<SampledPosition>,
    /// Bytes of WAL per second between the last three samples, the latest first.
    pub wal_rates: [u64; 2],
    /// The end of its WAL when the latest of its waiting commits was first sampled. They all lie before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_wal_end: Option<Lsn>,
    /// When an operation last ended whose effect on this node, or on its links, only a new sample shows.
    pub last_action_at: Option<Stamp>,
    /// Since when it can't be sampled, and why.
    pub unreachable: Option<(Stamp, ErrorReport)>,
    /// What is being done to it now, such as "pg_basebackup" or "starting".
    pub phase: Option<String>,
    /// The settings that were changed on this node since it was created: each name, with the value that the lab wrote.
    pub changed_settings: BTreeMap<String, String>,
    /// The lines of its files that differ from the defaults, and when `files` last read them.
    pub files: Option<(Stamp, SqlResult)>,
    /// When its data directory was last seen to change while it was down. Ask [`Node::data_directory`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory_reading: Option<(Stamp, DataDirectory)>,
    /// The last lines of its log.
    pub logs: VecDeque<LogEntry>,
    /// The errors in the log of its current run.
    pub errors: LoggedErrors,
    pub progress: Progress,
    /// The symptoms that it had at the last tick, or until a moment before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub symptoms: Vec<OngoingSymptom>,
    /// The history of its data, as an index into `Group::timelines`; None if unknown.
    pub history: Option<usize>,
    /// Whether its log or its history has shown that it can't follow its upstream. Ask [`Group::has_diverged`].
    pub was_seen_diverged: bool,
    /// The setting that its log last reported as too low for replay, until that is fixed.
    pub shortfall: Option<Shortfall>,
    /// Whether the user paused replay, as far as the lab knows.
    pub paused_by_user: bool,
    /// Whether its log has reported, since its last start, that it paused at its recovery target.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reached_target: bool,
    /// Whether it is a restored copy, and so neither a standby nor a primary of the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restored: bool,
    /// What it receives from other groups, by the last successful sample, and when that was.
    pub subscribed: Option<(Stamp, SubscriberSample)>,
    /// The rows of `subscribed`, for recordings whose samples have no `Setup`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subscriptions_without_setup: Vec<SampledSubscription>,
    /// Its use of an archive.
    #[serde(default, skip_serializing_if = "ArchiveActivity::is_unused")]
    pub archive: ArchiveActivity,
    /// What the journal has reported about it.
    pub reported: ReportedState,
}

/// The state of a standby's link, as far as the journal distinguishes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportedLink {
    Connected(Stream),
    LastKnown,
    Disconnected,
    Forked,
}

/// What the journal last reported about a node, so that each change is logged once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedState {
    /// Whether it can't be sampled.
    pub unreachable: bool,
    /// The state of its link to its upstream.
    pub link: Option<ReportedLink>,
    /// Whether it is a second primary.
    pub(crate) rival: bool,
    /// Whether its disk is full.
    pub(crate) disk_full: bool,
    /// The address in a standby's `primary_conninfo`, if it leads to no node.
    pub(crate) unknown_upstream: Option<String>,
    /// An exit that is not reported yet.
    pub(crate) exit: Option<UnaskedExit>,
    /// When each of its unplanned subscriptions last failed.
    pub(crate) subscription_errors: BTreeMap<String, Stamp>,
}

impl Node {
    /// A node of which nothing is known yet.
    pub fn new(name: NodeName, upstream: Option<NodeName>) -> Self {
        Self {
            name,
            upstream,
            commanded_at: None,
            state: NodeState::Created,
            state_since: Stamp(0),
            state_set_by: None,
            is_gone: false,
            sample: None,
            sampled_at: None,
            previous_position: None,
            wal_rates: [0; 2],
            waiting_wal_end: None,
            last_action_at: None,
            unreachable: None,
            phase: None,
            changed_settings: BTreeMap::new(),
            files: None,
            directory_reading: None,
            logs: VecDeque::new(),
            errors: LoggedErrors::default(),
            progress: Progress::default(),
            symptoms: Vec::new(),
            history: None,
            was_seen_diverged: false,
            shortfall: None,
            paused_by_user: false,
            reached_target: false,
            is_restored: false,
            subscribed: None,
            subscriptions_without_setup: Vec::new(),
            archive: ArchiveActivity::default(),
            reported: ReportedState::default(),
        }
    }

    /// Its role at the last successful sample.
    pub fn role(&self) -> Option<Role> {
        self.sample.as_ref().map(|s| s.role)
    }

    /// Its timeline's number and the end of its WAL, at the last successful sample.
    pub fn wal_position(&self) -> Option<(u32, Lsn)> {
        self.sample.as_ref().map(|sample| (sample.timeline, sample.wal))
    }

    /// When the last successful sample began: what was done later isn't in it.
    pub fn sample_started_at(&self) -> Option<Stamp> {
        let took = self.sample.as_ref()?.took_us;
        self.sampled_at.map(|at| Stamp(at.0.saturating_sub(took)))
    }

    /// Whether it has reported itself a primary since `state` last changed. An older sample says nothing of a server
    /// that was just started.
    pub fn is_primary_now(&self) -> bool {
        self.is_primary() && self.sampled_at.is_some_and(|at| at >= self.state_since)
    }

    /// Whether it runs and the last sample succeeded, so that what is known of it is fresh.
    pub fn is_responding(&self) -> bool {
        self.sample.is_some() && self.unreachable.is_none() && self.state == NodeState::Running
    }

    /// Whether its container or processes run; PostgreSQL in it may not answer.
    pub fn is_running(&self) -> bool {
        self.state == NodeState::Running
    }

    pub fn is_frozen(&self) -> bool {
        self.state == NodeState::Frozen
    }

    /// Whether it was stopped or killed, or has crashed.
    pub fn is_down(&self) -> bool {
        matches!(self.state, NodeState::Exited(_))
    }

    /// Whether it is down, frozen, or has missed more than one sample.
    pub fn has_failed(&self) -> bool {
        self.is_down() || self.is_frozen() || self.reported.unreachable
    }

    /// Whether its last sample shows a primary, and it is no restored copy; see also [`Node::is_primary_now`].
    pub fn is_primary(&self) -> bool {
        self.role() == Some(Role::Primary) && !self.is_restored
    }

    /// Whether its last sample shows a standby, and it is no restored copy.
    pub fn is_standby(&self) -> bool {
        self.role() == Some(Role::Standby) && !self.is_restored
    }

    /// Whether it answers as a primary now.
    pub fn accepts_writes(&self) -> bool {
        self.is_responding() && self.is_primary_now()
    }

    /// Since when it has had this symptom, if it has it.
    pub fn has_symptom_since(&self, symptom: Symptom) -> Option<Stamp> {
        let ongoing = self.symptoms.iter().filter(|ongoing| ongoing.symptom == symptom);
        ongoing.map(|ongoing| ongoing.since).min()
    }

    /// Whether it is configured to follow this node.
    pub fn follows(&self, upstream: &NodeName) -> bool {
        self.upstream.as_ref() == Some(upstream)
    }

    /// Whether one of its subscriptions leads to this node.
    pub(crate) fn subscribes_to(&self, publisher: &NodeName) -> bool {
        self.setup().is_some_and(|s| {
            s.subscriptions
                .iter()
                .any(|row| row.publisher.node.as_ref() == Some(publisher))
        })
    }

    /// `synchronous_standby_names` in its last sample.
    pub fn sync_rule_text(&self) -> Option<&str> {
        Some(&self.sample.as_ref()?.settings.synchronous_standby_names)
    }

    /// How it is set up, by its last sample.
    pub fn setup(&self) -> Option<&Setup> {
        self.sample.as_ref()?.setup.as_ref()
    }

    /// Its subscriptions, in all databases.
    pub fn subscriptions(&self) -> &[SampledSubscription] {
        self.setup()
            .map_or(&self.subscriptions_without_setup, |setup| &setup.subscriptions)
    }

    pub fn record_subscriber_sample(&mut self, now: Stamp, sample: SubscriberSample) {
        if self.setup().is_none() {
            let rows = sample.rows.iter().map(|row| SampledSubscription {
                name: row.name.clone(),
                enabled: row.enabled,
                receives: row.running && !row.is_connecting,
                errors: row.errors,
                ..SampledSubscription::default()
            });
            self.subscriptions_without_setup = rows.collect();
        }
        self.subscribed = Some((now, sample));
    }

    /// Where it streams from, if its last sample shows a standby.
    pub fn source(&self) -> Option<&Source> {
        if !self.is_standby() {
            return None;
        }
        self.setup()?.source.as_ref()
    }

    /// The name that a synchronous rule knows it by. The lab gives its standbys their own names.
    pub fn application_name(&self) -> &str {
        self.source()
            .map_or(self.name.as_str(), |source| &source.application_name)
    }

    /// Whether this is its `application_name`. PostgreSQL compares these names without case.
    pub fn connects_as(&self, name: &str) -> bool {
        self.application_name().eq_ignore_ascii_case(name)
    }

    /// The slot that it uses on its upstream, if any. The lab gives its standbys slots of their own names.
    pub fn slot_name(&self) -> Option<&str> {
        self.source()
            .map_or(Some(self.name.as_str()), |source| source.slot.as_deref())
    }

    /// The WAL senders in its last sample.
    pub fn senders(&self) -> impl Iterator<Item = &SenderRow> {
        self.sample.iter().flat_map(|sample| &sample.senders)
    }

    /// The WAL receiver in its last sample.
    pub fn receiver(&self) -> Option<&ReceiverRow> {
        self.sample.as_ref()?.receiver.as_ref()
    }

    /// The last error of a subscription's workers. One that names no subscription counts only if there is no other,
    /// or if it is the launcher's warning that it can't start a worker.
    pub fn last_error_of(&self, subscription: &SampledSubscription) -> Option<&LoggedError> {
        let is_only_one = self.subscriptions().len() == 1;
        let mut rows = self.subscribed.iter().flat_map(|(_, sample)| &sample.rows);
        let origin = rows
            .find(|row| row.name == subscription.name)
            .map(|row| row.origin.as_str());
        let origin = subscription.origin.as_deref().or(origin);
        let has_origin = |error: &LoggedError| origin.is_some() && error.replication_origin() == origin;

        // The log names no database. Of several subscriptions with one name, the origin or a failing worker decides.
        let namesakes = self
            .subscriptions()
            .iter()
            .filter(|row| row.name == subscription.name)
            .count();
        let is_about_it = |error: &LoggedError| match error.replication_origin().zip(origin) {
            _ if namesakes <= 1 => true,
            Some((logged, own)) => logged == own,
            None => !subscription.receives || subscription.errors > 0,
        };
        self.errors
            .all(Activity::Apply)
            .find(|error| match &error.subscription {
                Some(name) => *name == subscription.name && is_about_it(error),
                None => is_only_one || has_origin(error) || error.is_warning(),
            })
    }
}

impl Group {
    /// The node that this one is configured to follow.
    pub fn upstream_of(&self, node: &Node) -> Option<&Node> {
        self.node(node.upstream.as_ref()?)
    }

    /// The node that `server` knows by this `application_name`. Of several, one that follows it comes first, and the
    /// server itself last.
    pub fn node_by_application_name(&self, server: &Node, name: &str) -> Option<&Node> {
        let named = self.nodes.iter().filter(|node| node.connects_as(name));
        named.min_by_key(|node| (!node.follows(&server.name), node.name == server.name))
    }

    /// Whether a node's last sample shows a copy of this group's cluster.
    pub fn has_own_system_identifier(&self, node: &Node) -> bool {
        node.sample
            .as_ref()
            .is_some_and(|s| Some(s.system_identifier) == self.system_identifier)
    }
}
