//! The lanes of the timeline: the states that a node, or the clients, went through.
//!
//! # Adding a lane
//!
//! 1. In this file, add a `LaneOwner`, and a `LaneState` for each of its states. Compiler
//!    errors will lead you to their labels, symbols and colours. Check `is_healthy`, `is_landmark` and `is_outage`
//!    yourself, because they default to false for a new state.
//! 2. Set the lane's state in `record_changes` in `src/cluster/incident.rs`. Derive it from the model, so that
//!    recordings don't grow. If later events can change the lane's past, build it at drawing time instead, as
//!    `src/cluster/incident/archive.rs` does.

use replab_data::archive::segment::Segment;
use replab_data::failover::histories::RejoinedBy;
use replab_data::network::links::DirectionFaults;
use replab_data::nodes::sample::NodeState;
use replab_data::{Lsn, NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::{Command, CommandFacts};
use crate::failover::primary_change::{ChangeKind, PrimaryChange};
use crate::faults::NodeFault;
use crate::patroni::Patroni;
use crate::{Model, Node};

/// A lane keeps this many spans, and drops the oldest.
pub const MAX_SPANS: usize = 512;

/// Whose states a lane shows. Nodes are drawn first, the others in the order in which they appear.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LaneOwner {
    Node(NodeName),
    Clients,
    Readers,
    /// The rows that several primaries share.
    Rows,
    Backups,
    /// One history in the archive.
    Archive,
    /// Patroni's leader key.
    Lease,
    Etcd,
}

impl LaneOwner {
    pub fn name(&self) -> &str {
        match self {
            Self::Node(name) => name.as_str(),
            Self::Clients => "clients",
            Self::Readers => "readers",
            Self::Rows => "rows",
            Self::Backups => "backups",
            Self::Archive => "archive",
            Self::Lease => "lease",
            Self::Etcd => "etcd",
        }
    }
}

/// A state of a node (from `Primary` to `Down`), of the clients (from `Acknowledged` to `OneSided`), of backups and
/// WAL (from `Backup` to `Missing`), of Patroni's leader key and etcd (from `Renewed` to `NoQuorum`), or of a
/// sandbox's own lanes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LaneState {
    /// It doesn't exist, or the lab is being reset.
    Absent,
    Primary,
    Standby,
    /// A standby whose link is slow or throttled.
    SlowLink,
    /// A standby whose link is cut or refused.
    CutOff,
    /// A standby that doesn't stream, although its link has no fault.
    Disconnected,
    /// A standby that doesn't stream, and reads from the archive.
    FromArchive,
    /// A standby whose history has left its upstream's.
    Diverged,
    ReplayPaused,
    /// A restored copy, at its target or promoted.
    Restored,
    Starting,
    /// `rejoin` is working on it, and may start and stop it several times.
    Rejoining,
    NoAnswer,
    Frozen,
    Down,
    Acknowledged,
    Paused,
    /// No write has been acknowledged for seconds, although none has failed or is blocked: commits are very slow, or
    /// replab is suspended.
    Idle,
    Blocked,
    Failing,
    /// Acknowledged, and missing on the primary.
    Lost,
    /// Acknowledged, and only on one side of a split brain.
    OneSided,
    /// A base backup was finished; the span lasts until the next one.
    Backup,
    /// The WAL of that time is in the archive.
    Archived,
    /// It isn't, although later WAL is.
    Hole,
    NotArchived,
    /// An archived timeline that isn't in the primary's history.
    ForeignTimeline,
    /// A restored copy has replayed the WAL of that time.
    Replayed,
    /// It came after the copy's target.
    LeftOut,
    /// The copy should have it, and doesn't.
    Missing,
    /// The leader key's holder renews its lease.
    Renewed,
    /// It doesn't any more.
    RunningOut,
    NoLeader,
    /// All members of etcd run.
    Quorum,
    /// More than half of them do.
    Degraded,
    NoQuorum,
    FreshReads,
    FewStaleReads,
    StaleReads,
    /// A primary accepts writes, but one of its subscriptions is cut off or has stopped. Or a standby is connected, but
    /// gets no WAL.
    NotReceiving,
    RowsDiffer,
}

impl LaneState {
    pub fn is_healthy(self) -> bool {
        matches!(
            self,
            Self::Absent
                | Self::Primary
                | Self::Standby
                | Self::Restored
                | Self::Acknowledged
                | Self::Paused
                | Self::Idle
                | Self::Renewed
                | Self::Quorum
                | Self::FreshReads
                | Self::FewStaleReads
        )
    }

    /// Whether a diagram must show it, however short it is.
    pub(crate) fn is_landmark(self) -> bool {
        matches!(
            self,
            Self::Backup | Self::Hole | Self::NotArchived | Self::LeftOut | Self::Missing
        )
    }

    /// Whether the clients want to write and can't.
    pub fn is_outage(self) -> bool {
        matches!(self, Self::Blocked | Self::Failing)
    }
}

/// What else is known about a span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpanDetail {
    #[default]
    None,
    /// The WAL timeline of a primary, or of archived segments.
    Timeline(u32),
    /// The span began with a promotion: the new timeline, its parent, and where it forked.
    Fork {
        timeline: u32,
        parent: u32,
        lsn: Option<Lsn>,
    },
    /// How a standby came back.
    Rejoined(RejoinedBy),
    /// How many writes are lost, one-sided, left out or missing.
    Writes(u64),
    /// The segments of a hole.
    Segments { first: Segment, count: u64 },
    /// Replay stopped at a recovery target, at this time.
    Target(Stamp),
    /// The primary was initialised separately, so it doesn't compete with the lab's.
    OtherCluster,
}

/// A state, from its start until the next span of its lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaneSpan {
    pub from: Stamp,
    pub state: LaneState,
    /// A standby's upstream, the primary that a promoted node forked from, the server that the clients write to, or a
    /// backup.
    pub peer: Option<NodeName>,
    pub detail: SpanDetail,
}

/// The spans of one owner, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lane {
    pub owner: LaneOwner,
    pub spans: Vec<LaneSpan>,
}

impl Lane {
    pub fn state(&self) -> LaneState {
        self.spans.last().map_or(LaneState::Absent, |span| span.state)
    }

    /// Begins a span at `from`, or just after the start of the current one if that is later. Returns its start; None if
    /// nothing changes.
    pub(crate) fn enter(&mut self, from: Stamp, state: LaneState, peer: Option<&NodeName>) -> Option<Stamp> {
        let last = self.spans.last();
        // A primary's peer is set later, with its fork.
        let has_same_peer = state == LaneState::Primary || last.and_then(|span| span.peer.as_ref()) == peer;
        if self.state() == state && has_same_peer {
            return None;
        }
        Some(self.push(from, state, peer))
    }

    /// Begins a span like [`Self::enter`], but also if the state and the peer stay the same. Returns its start.
    pub(super) fn push(&mut self, from: Stamp, state: LaneState, peer: Option<&NodeName>) -> Stamp {
        let from = self
            .spans
            .last()
            .map_or(from, |span| from.max(Stamp(span.from.0.saturating_add(1))));
        if self.spans.len() == MAX_SPANS {
            self.spans.remove(0);
        }

        self.spans.push(LaneSpan {
            from,
            state,
            peer: peer.cloned(),
            detail: SpanDetail::None,
        });
        from
    }

    /// Brings the lane up to date with its node. Returns the start of the new span, if one begins.
    pub(super) fn follow_node(&mut self, model: Model, node: &Node) -> Option<Stamp> {
        let state = node_state(model, node, self.state());
        let has_upstream = !matches!(
            state,
            LaneState::Absent
                | LaneState::Primary
                | LaneState::Starting
                | LaneState::Rejoining
                | LaneState::NoAnswer
                | LaneState::Frozen
                | LaneState::Down
        );
        let upstream = if has_upstream { node.upstream.as_ref() } else { None };

        let began = self.enter(model.shared.now, state, upstream);
        if state == LaneState::Primary {
            self.record_timeline(model, node);
        }
        began
    }

    /// Adds a primary's WAL timeline to its current span. The lab learns of a new timeline only after the promotion,
    /// when the span has already begun.
    fn record_timeline(&mut self, model: Model, node: &Node) {
        if node.sample.is_some()
            && model.system_identifier.is_some()
            && !model.has_own_system_identifier(node)
            && let Some(span) = self.spans.last_mut()
        {
            span.detail = SpanDetail::OtherCluster;
            return;
        }
        let Some(timeline) = node.history.and_then(|at| model.timelines.get(at)) else {
            return;
        };

        // A primary that was only restarted had its timeline before the previous span.
        let previous_span = self.spans.iter().rev().nth(1);
        let began_here = timeline.node == node.name && previous_span.is_some_and(|span| span.from <= timeline.at);
        let has_resumed = |change: &PrimaryChange| change.kind == ChangeKind::Resumed && change.history == node.history;
        let is_new = began_here && !model.primary_changes.last().is_some_and(has_resumed);

        let Some(span) = self.spans.last_mut() else { return };
        let detail = match timeline.parent {
            Some(parent) if is_new => SpanDetail::Fork {
                timeline: timeline.id,
                parent,
                lsn: timeline.fork,
            },
            _ => SpanDetail::Timeline(timeline.id),
        };

        if span.detail != detail {
            let parent = match timeline.parent_index {
                Some(index) if is_new => model.timelines.get(index),
                _ => None,
            };
            span.detail = detail;
            span.peer = parent.map(|parent| parent.node.clone());
        }
    }
}

/// The state of the leader key, its holder, and since when.
pub(super) fn lease_state(patroni: &Patroni, now: Stamp) -> (LaneState, Option<&NodeName>, Stamp) {
    if let Some(lease) = patroni.expiring_lease() {
        return (
            LaneState::RunningOut,
            Some(&lease.holder),
            lease.renewed_at(&patroni.keys.config, now),
        );
    }

    match patroni.current_keys().map(|keys| &keys.lease) {
        Some(Some(lease)) => (LaneState::Renewed, Some(&lease.holder), now),
        Some(None) => (LaneState::NoLeader, None, now),
        None => (LaneState::NoAnswer, None, now),
    }
}

pub(super) fn etcd_state(patroni: &Patroni) -> LaneState {
    if !patroni.has_quorum() {
        LaneState::NoQuorum
    } else if patroni.running_etcd_members() < patroni.etcd.len() {
        LaneState::Degraded
    } else {
        LaneState::Quorum
    }
}

/// A node's state now; `before` is its state so far.
fn node_state(model: Model, node: &Node, before: LaneState) -> LaneState {
    let is_sampled = node.sample.is_some() && node.sampled_at >= Some(node.state_since);
    let rejoins = |facts: CommandFacts| facts.is_rejoin() && facts.may_terminate_node(&node.name);
    if model.active_commands().map(Command::facts).any(rejoins) {
        return LaneState::Rejoining;
    }

    match node.state {
        NodeState::Frozen => LaneState::Frozen,
        NodeState::Exited(_) => LaneState::Down,
        NodeState::Unknown => LaneState::NoAnswer,
        NodeState::Created | NodeState::Running if is_sampled => {
            // A sample that began before a promotion may arrive after it.
            let stays_primary = before == LaneState::Primary && model.primary.as_ref() == Some(&node.name);
            if node.reported.unreachable {
                LaneState::NoAnswer
            } else if node.is_restored {
                LaneState::Restored
            } else if node.is_primary() || stays_primary {
                LaneState::Primary
            } else {
                standby_state(model, node)
            }
        }
        NodeState::Running if before != LaneState::Frozen && model.gives_no_answer(node) => LaneState::NoAnswer,
        NodeState::Created | NodeState::Running => {
            let stays = before == LaneState::Frozen || (before == LaneState::Absent && node.phase.is_none());
            if stays { before } else { LaneState::Starting }
        }
    }
}

/// None if the lane shows the node as it would without the fault.
fn state_with_fault(fault: NodeFault) -> Option<LaneState> {
    match fault {
        NodeFault::Frozen => Some(LaneState::Frozen),
        NodeFault::Down => Some(LaneState::Down),
        NodeFault::ReplayPaused(_) => Some(LaneState::ReplayPaused),
        NodeFault::Rival => None,
    }
}

fn standby_state(model: Model, node: &Node) -> LaneState {
    // This runs at every tick, and mostly no link has a fault.
    let faults = match model.upstream_of(node) {
        Some(upstream) if !model.shared.links.is_healthy() => model.link_faults(upstream, node),
        _ => Default::default(),
    };

    if model.has_diverged(node) {
        LaneState::Diverged
    } else if faults.iter().any(DirectionFaults::blocks) {
        LaneState::CutOff
    } else if let Some(state) = model.group.fault_of(node).and_then(state_with_fault) {
        state
    } else if model.is_fetching_from_archive(node) {
        LaneState::FromArchive
    } else if node.receiver().is_none() {
        LaneState::Disconnected
    } else if faults.iter().any(DirectionFaults::delays) {
        LaneState::SlowLink
    } else {
        LaneState::Standby
    }
}
