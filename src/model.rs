//! The lab's state, and [`update`], the only function that changes it. It reads no clock, does no I/O and never awaits.
//!
//! Each event arrives as a [`lab::messages::Msg`] with its time; the work that follows goes out as [`lab::messages::Effect`]s.
//! The same messages always make the same model.

#![warn(clippy::wildcard_enum_match_arm)]

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use basics::terms::WalStatus;
use failover::detector::Detector;
use failover::handover::{Handover, Timeline};
use failover::{downtime, lineage};
use lab::fault_log::FaultSpan;
use lab::messages::{WriterPlan, WriterPulse};
use network::links::{self, End};
use nodes::sample::{self, LogLine, NodeState, Role, Sample};
use nodes::topology::{self, GroupName};
use nodes::{sql_result, standby_settings};
use replication::sync_rule::SyncRule;
use work::history::History;
use work::ledger::Ledger;
use work::verdict::Verification;
use work::{client_log, durability_promise, readers};

pub mod basics;
pub mod commands;
pub mod failover;
pub mod lab;
pub mod lessons;
pub mod network;
pub mod nodes;
pub mod primaries;
pub mod replication;
pub mod work;

pub use basics::ids::{NodeName, OpId, Stamp, WriteId};
pub use basics::lsn::Lsn;
pub use basics::mutex::locked;
pub use basics::text::safe_text;
pub use commands::operations::Op;
pub use commands::steps::ExactStep;
pub use lab::faults::Fault;
pub use lab::groups::{Lab, Model, ModelMut};
pub use lab::shared::Shared;
pub use lab::update::update;

/// Whether the lab starts, runs, or has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The nodes are being made.
    #[default]
    Starting,
    /// The nodes run.
    Live,
    /// Bring-up or `reset` failed, for this reason.
    Failed(String),
}

/// A line of a server's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logged {
    /// When the lab read it.
    pub at: Stamp,
    /// The line.
    pub line: LogLine,
}

/// A node and what the lab last learned of it. Old values stay until there are new ones; `seen` tells their age.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// Its name.
    pub name: NodeName,
    /// The node that it was told to follow; None for a primary or a separately initialised server.
    pub upstream: Option<NodeName>,
    /// The state of its container or processes.
    pub state: NodeState,
    /// When `state` last changed.
    pub state_since: Stamp,
    /// The last successful sample.
    pub sample: Option<Sample>,
    /// When `sample` arrived.
    pub seen: Option<Stamp>,
    /// The sample before `sample`, if the node had the same role then: time, timeline, WAL position.
    pub before: Option<(Stamp, u32, Lsn)>,
    /// Bytes of WAL per second between the last three samples, the latest first.
    pub grew: [u64; 2],
    /// When an operation last ended whose effect on this node, or on its links, only a new sample shows.
    pub acted: Option<Stamp>,
    /// Since when it can't be sampled, and why.
    pub unreachable: Option<(Stamp, String)>,
    /// What is being done to it now, such as "pg_basebackup" or "starting".
    pub phase: Option<String>,
    /// Settings that were changed on it since it was made, with the values as the lab wrote them.
    pub changed: BTreeMap<String, String>,
    /// The lines of its files that differ from the defaults, and when `files` last read them.
    pub files: Option<(Stamp, sql_result::SqlResult)>,
    /// The last lines of its log.
    pub logs: VecDeque<Logged>,
    /// Whether the journal has reported that it can't be sampled.
    pub unreachable_told: bool,
    /// What the journal last reported of its link to its upstream.
    pub link_told: String,
    /// Whether the journal has reported that its history has forked from its upstream's.
    pub forked_told: bool,
    /// Whether the journal has reported it as a second primary.
    pub rival_told: bool,
    /// The status that the journal last reported for each of its slots.
    pub slots_told: BTreeMap<String, WalStatus>,
    /// The history of its data, as an index into `Group::timelines`; None if unknown.
    pub history: Option<usize>,
    /// The setting that its log last reported as too low for replay, until that is mended.
    pub shortfall: Option<standby_settings::Shortfall>,
    /// Whether a person paused replay, as far as the lab knows.
    pub paused_by_hand: bool,
    /// Whether the journal has reported that its disk is full.
    pub full_told: bool,
    /// What it receives from other groups, by the last successful sample, and when that was.
    pub subscribed: Option<(Stamp, sample::Subscribed)>,
    /// The process that holds a lock which others wait for, if the journal has reported one.
    pub holds_up: Option<i32>,
}

impl Node {
    /// A node of which nothing is known yet.
    pub fn new(name: NodeName, upstream: Option<NodeName>) -> Self {
        Self {
            name,
            upstream,
            state: NodeState::Created,
            state_since: Stamp(0),
            sample: None,
            seen: None,
            before: None,
            grew: [0; 2],
            acted: None,
            unreachable: None,
            phase: None,
            changed: BTreeMap::new(),
            files: None,
            logs: VecDeque::new(),
            unreachable_told: false,
            link_told: String::new(),
            forked_told: false,
            rival_told: false,
            slots_told: BTreeMap::new(),
            history: None,
            shortfall: None,
            paused_by_hand: false,
            full_told: false,
            subscribed: None,
            holds_up: None,
        }
    }

    /// Its role at the last successful sample.
    pub fn role(&self) -> Option<Role> {
        self.sample.as_ref().map(|s| s.role)
    }

    /// When the last successful sample began: what was done later isn't in it.
    pub fn look_began(&self) -> Option<Stamp> {
        let took = self.sample.as_ref()?.took_us;
        self.seen.map(|seen| Stamp(seen.0.saturating_sub(took)))
    }

    /// Whether it has reported itself a primary since `state` last changed. An older sample says nothing of a server that was just started.
    pub fn is_primary_now(&self) -> bool {
        self.role() == Some(Role::Primary) && self.seen.is_some_and(|seen| seen >= self.state_since)
    }

    /// Whether it runs and the last sample succeeded, so that what is known of it is fresh.
    pub fn answers(&self) -> bool {
        self.sample.is_some() && self.unreachable.is_none() && self.state == NodeState::Running
    }
}

/// The default major version of PostgreSQL.
pub const POSTGRES: u32 = 18;
/// A pulse that arrives this long after a moment covers all writes tried before it: pulses come every 250 ms.
const TOLD_MS: u64 = 300;

/// Clients of other groups that write here.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Guests {
    /// How many.
    pub clients: u32,
    /// How fast they write, all together.
    pub rate: commands::Rate,
}

/// The clients that write.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Writer {
    /// What they are to do now.
    pub plan: WriterPlan,
    /// What they were to do at first: `reset` returns to it.
    pub first: WriterPlan,
    /// Whether the target follows the primary.
    pub follows: bool,
    /// The group that they write to, while their own has no server that accepts writes.
    pub away: Option<topology::GroupName>,
    /// Clients of other groups that write here for that reason.
    pub guests: Option<Guests>,
    /// How many of the clients exceed the server's connection limit.
    pub without_room: u32,
    /// The node whose first acknowledgement arrived last. All answers from the target before it are in the ledger by then.
    pub arrived: Option<NodeName>,
    /// The latest figures.
    pub pulse: WriterPulse,
    /// When `pulse` arrived.
    pub pulse_at: Stamp,
    /// What one of the clients sent, and the answers.
    pub log: client_log::ClientLog,
}

impl Writer {
    /// Whether the clients write to this node, or would if it accepted writes.
    pub fn writes_to(&self, node: &NodeName) -> bool {
        self.away.is_none() && self.plan.target.as_ref() == Some(node)
    }

    /// Whether the ledger has all writes that were tried until then.
    pub fn has_told(&self, until: Stamp) -> bool {
        self.pulse_at.ms_since(until) >= TOLD_MS
    }
}

/// One group: the nodes of one history, and their clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// Its index among the groups.
    pub number: usize,
    /// Its name; None if the lab has one group.
    pub called: Option<GroupName>,
    /// The nodes, in the order they are shown.
    pub nodes: Vec<Node>,
    /// The node that the lab treats as the primary: the one made or promoted last.
    pub primary: Option<NodeName>,
    /// The cluster's system identifier.
    pub system_identifier: Option<u64>,
    /// What was reported when a node's system identifier changed. From then on nothing proves what became of the writes.
    pub foreign_node: Option<String>,
    /// The clients that write.
    pub writer: Writer,
    /// The clients that read.
    pub readers: readers::Readers,
    /// Whether the heartbeat is on.
    pub heartbeat: bool,
    /// Since when the heartbeat has run on the present primary without a break.
    pub heart_since: Stamp,
    /// The tried and acknowledged writes.
    pub ledger: Ledger,
    /// The rule at the last sample of the primary, for the durability promise; None while it may be changing.
    pub rule_seen: Option<String>,
    /// Whether the rule now in force covers what earlier rules promised.
    pub rule_coverage: durability_promise::RuleCoverage,
    /// Why a standby promoted since the last reset may not have been the most advanced; the first such reason. Which promises ended with
    /// that is in the ledger.
    pub unsafe_election: Option<String>,
    /// The failure detector.
    pub detector: Detector,
    /// Failovers and switchovers, oldest first.
    pub handovers: Vec<Handover>,
    /// Standbys that were away at a failover or switchover, and the old primary that they still follow.
    pub late_standbys: BTreeMap<NodeName, NodeName>,
    /// The cluster's timelines, as far as the lab saw them begin.
    pub timelines: Vec<Timeline>,
    /// When a command took a node out of service: the first one counts, until the node is well again.
    pub fault_at: BTreeMap<NodeName, Stamp>,
    /// Since when the primary's links are broken.
    pub broken_links: downtime::BrokenLinks,
    /// When each fault began and ended.
    pub fault_log: Vec<FaultSpan>,
    /// Nodes that rejoined: when, and what only they had.
    pub rejoins: Vec<(Stamp, NodeName, lineage::Rejoined)>,
    /// The result of the last `verify`.
    pub verification: Option<Verification>,
    /// What the journal last reported of connections that the rule counts although they are no standbys of the lab.
    pub impostors_told: Vec<String>,
    /// How many waiting commits the journal last reported.
    pub waiting_told: usize,
    /// The points of the charts.
    pub history: History,
}

impl Group {
    /// The node of that name.
    pub fn node(&self, name: &NodeName) -> Option<&Node> {
        self.nodes.iter().find(|n| n.name == *name)
    }

    fn node_mut(&mut self, name: &NodeName) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|n| n.name == *name)
    }

    /// The standbys that follow `node` directly.
    pub fn followers_of<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a Node> {
        self.nodes.iter().filter(move |n| n.role() == Some(Role::Standby) && n.upstream.as_ref() == Some(node))
    }

    /// The node that the lab treats as the primary.
    pub fn primary_node(&self) -> Option<&Node> {
        self.primary.as_ref().and_then(|name| self.node(name))
    }

    /// `synchronous_standby_names` of the primary, by its last sample.
    pub fn rule_text(&self) -> Option<&str> {
        let sample = self.primary_node()?.sample.as_ref()?;
        Some(&sample.settings.synchronous_standby_names)
    }

    /// The rule in force on the primary; None if it is unknown or the lab can't read it.
    pub fn rule(&self) -> Option<SyncRule> {
        SyncRule::from_setting(self.rule_text()?)
    }

    /// The same without the primary's own name, which stands for no standby there.
    pub fn election_rule(&self) -> Option<SyncRule> {
        let primary = self.primary.as_ref()?;
        self.rule().map(|rule| rule.on(primary.as_str()))
    }

    /// The names of the nodes.
    pub fn names(&self) -> impl Iterator<Item = &NodeName> + Clone {
        self.nodes.iter().map(|n| &n.name)
    }
}

impl<'a> Model<'a> {
    /// Why the results of this run are worth nothing, if so: the lab did not start, or lost its cluster.
    pub fn broken_off(self) -> Option<&'a str> {
        match &self.shared.stage {
            Stage::Failed(why) => Some(why),
            Stage::Starting | Stage::Live => self.group.foreign_node.as_deref(),
        }
    }

    /// Whether the link between two nodes is cut, in one direction at least.
    pub fn is_cut(self, a: &NodeName, b: &NodeName) -> bool {
        self.shared.links.is_cut(&End::Node(a.clone()), &End::Node(b.clone()))
    }

    /// Whether `from` connects to `to`, or would if it ran: clients to every node, a standby to its upstream, a subscriber to its publisher.
    pub fn connects(self, from: &End, to: &End) -> bool {
        match (from, to) {
            (End::Client, End::Node(_)) => true,
            (End::Node(from), End::Node(to)) => {
                self.node(from).is_some_and(|n| n.upstream.as_ref() == Some(to))
                    || self
                        .shared
                        .subscription_status
                        .iter()
                        .any(|flow| flow.subscriber == *from && flow.publisher == *to)
            }
            (_, End::Client) => false,
        }
    }

    /// Whether one of these links exists, or would if its ends ran.
    pub fn has_link(self, which: &links::Which) -> bool {
        which.pairs(self.linked().into_iter()).iter().any(|(a, b)| self.connects(a, b) || self.connects(b, a))
    }
}

impl ModelMut<'_> {
    /// Changes a node's state, unless the engine's event did so already: that often comes earlier, and the first report sets the time.
    fn set_state(&mut self, name: &NodeName, state: NodeState) {
        let now = self.shared.now;
        let differs = |now: &NodeState| std::mem::discriminant(now) != std::mem::discriminant(&state);
        if let Some(node) = self.node_mut(name).filter(|n| differs(&n.state)) {
            node.state_since = now;
            node.state = state;
        }
    }
}
