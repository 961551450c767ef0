//! What happened to a group over time: the data of the timeline. It is derived from the other messages, and its size is
//! bounded.
//!
//! `lanes` has the states of nodes and clients, `acks` the time of each acknowledgement, `archive` the lanes of the WAL
//! archive, `sandbox_lanes` those of readers and subscriptions, and `diagram` puts an incident on an axis.

use acks::{AckLog, AckPeriod};
use lanes::{Lane, LaneOwner, LaneState, SpanDetail};
use recovery_points::RecoveryPoint;
use replab_data::durations::format_micros;
use replab_data::work::write_ids::{Ack, IdRange, WriteIds, ids_difference, ids_intersection, ids_union};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::failover::handover::Handover;
use crate::work::verdict::Verification;
use crate::{LabStage, Model, ModelMut};

pub mod acks;
pub mod archive;
pub mod diagram;
pub mod lanes;
mod recovery_points;
mod sandbox_lanes;

/// The log keeps at most this many incidents, and as many outages and losses.
const MAX_KEPT: usize = 128;
/// Beyond this many lanes, those of removed nodes are dropped.
const MAX_LANES: usize = 48;
/// An outage that begins this close to a fault counts from that fault.
const SAME_START_US: u64 = 500_000;

/// A change begins a new incident after so long without one, if all was healthy.
const HEALTHY_GAP_MS: u64 = 5_000;
/// A change begins a new incident after so long without one, even if something was still unhealthy.
const UNHEALTHY_GAP_MS: u64 = 300_000;
/// A change begins a new incident if the current one began this long ago.
const MAX_INCIDENT_MS: u64 = 900_000;

/// Without an acknowledgement for this long, the writer's last report decides the clients' state. It comes every 250
/// ms.
const QUIET_MS: u64 = 300;
/// At the lowest rate, the clients write once a second. After this long without an acknowledgement, they are idle.
const IDLE_MS: u64 = 2_000;
/// A shorter outage on one server is a single failed write among others.
const MIN_OUTAGE_MS: u64 = 100;

/// Changes that follow each other closely: from the first fault until all is healthy again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The first change.
    pub from: Stamp,
    /// The last change so far.
    to: Stamp,
    /// When the cluster was built.
    run_start: Stamp,
    /// When `reset` removed it.
    run_end: Option<Stamp>,
}

/// The time without an acknowledged write around a failure: the recovery time (RTO).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub from: Stamp,
    pub to: Stamp,
}

/// The phases of an outage that Patroni's handover has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct OutagePhases {
    outage: Outage,
    text: String,
}

/// Acknowledged writes that `verify` found missing. The length of their period is the recovery point (RPO).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossPeriod {
    pub period: AckPeriod,
    /// Whether only `server` has them, one side of a split brain. Otherwise `server` is the primary, and lacks them.
    pub is_one_sided: bool,
    pub server: NodeName,
    /// When the change of the primary was that lost them, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lost_at: Option<Stamp>,
}

/// The history of a group's nodes and clients. It continues across `reset`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncidentLog {
    /// In the order in which they are drawn.
    pub lanes: Vec<Lane>,
    /// A node's lane here covers its lane in `lanes`, wherever it has a state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sandbox_lanes: Vec<Lane>,
    /// Oldest first, like the next two.
    pub incidents: Vec<Incident>,
    pub outages: Vec<Outage>,
    pub losses: Vec<LossPeriod>,
    recovery_points: Vec<RecoveryPoint>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    phases: Option<OutagePhases>,
    /// The log is complete up to this moment.
    pub now: Stamp,
    /// When the present cluster was built; None during a reset.
    run_start: Option<Stamp>,
    acks: AckLog,
    /// Whether a write has failed or stayed unanswered since the last acknowledgement.
    has_failed: bool,
    is_healthy: bool,
    /// The time and the number of sides of the verification that `losses` shows.
    verified: Option<(Stamp, usize)>,
    /// The time of the last rejoin that a lane shows.
    rejoined_at: Stamp,
}

/// Brings the log up to date with the model.
pub fn record_changes(model: &mut ModelMut) {
    if model.shared.stage != LabStage::Live {
        return;
    }

    let mut log = std::mem::take(&mut model.incidents);
    log.now = model.shared.now;
    if let Some(handover) = model.handovers.last_mut() {
        handover.blocked_since = handover
            .blocked_since
            .or(log.start_of_block_before(handover.started_at));
    }

    if model.shared.is_resetting() {
        log.end_run();
    } else {
        log.run_start.get_or_insert(log.now);
        log.follow_nodes(model.view());
        log.follow_patroni(model.view());
        log.follow_clients(model.view());
        log.follow_sandbox_lanes(model.view());
        log.record_rejoin(model.view());
        log.record_handover(model.view());
        log.record_losses(model.view());
        log.record_recovery_points(model.view());

        let primaries = log
            .lanes
            .iter()
            .filter(|lane| lane.state() == LaneState::Primary)
            .count();
        log.is_healthy = primaries < 2 && log.lanes.iter().all(|lane| lane.state().is_healthy());
    }

    if let Some(change) = model.primary_changes.last_mut()
        && let Some(outage) = log.outages.last()
        && (outage.from..=outage.to).contains(&change.at)
    {
        change.outage_us = Some(outage.to.us_since(outage.from));
    }
    model.incidents = log;
}

impl IncidentLog {
    /// See [`AckLog::writes_until`].
    pub(crate) fn writes_until(&self, at: Stamp) -> WriteIds {
        self.acks.writes_until(at)
    }

    /// The last outage as a sum of its phases, if Patroni's handover has ended it: "RTO 20.3 s = lease 19.6 + …".
    pub fn describe_last_outage(&self) -> Option<String> {
        let OutagePhases { outage, text } = self.phases.as_ref()?;
        let is_last = self.outages.last() == Some(outage) && self.run_start.is_some_and(|start| start <= outage.from);
        let is_current = is_last && !self.state_of_clients().is_outage();
        is_current.then(|| format!("RTO {} = {text}", format_micros(outage.to.us_since(outage.from))))
    }

    /// Whether writes have failed, and none has been acknowledged for a while.
    pub fn are_clients_failing(&self) -> bool {
        self.lanes.iter().any(|lane| lane.state() == LaneState::Failing)
    }

    pub fn state_of_clients(&self) -> LaneState {
        self.state_of(&LaneOwner::Clients)
    }

    pub fn state_of(&self, owner: &LaneOwner) -> LaneState {
        let lane = self.lanes.iter().find(|lane| lane.owner == *owner);
        lane.map_or(LaneState::Absent, Lane::state)
    }

    /// When the last write was acknowledged.
    pub fn last_acknowledged_at(&self) -> Option<Stamp> {
        self.acks.last_at()
    }

    /// The longest time without an acknowledged write since the cluster was built, in milliseconds. Commits that only
    /// waited for a standby don't count, unless they still wait.
    pub fn longest_outage_ms(&self) -> u64 {
        let of_run = self.outages.iter().filter(|outage| Some(outage.from) >= self.run_start);
        let ended = of_run.map(|outage| outage.to.ms_since(outage.from));
        let is_out = self.lanes.iter().any(|lane| lane.state().is_outage());
        let lasting = match self.acks.last_at() {
            Some(at) if is_out => self.now.ms_since(at),
            _ => 0,
        };
        ended.max().unwrap_or(0).max(lasting)
    }

    /// The index of the lane whose owner satisfies `is_owner`. If there is none, a lane is added for `owner`.
    fn lane_index(&mut self, is_owner: impl Fn(&LaneOwner) -> bool, owner: impl FnOnce() -> LaneOwner) -> usize {
        if let Some(found) = self.lanes.iter().position(|lane| is_owner(&lane.owner)) {
            return found;
        }

        if self.lanes.len() >= MAX_LANES {
            self.lanes.retain(|lane| lane.state() != LaneState::Absent);
        }

        let owner = owner();
        let nodes = self
            .lanes
            .iter()
            .take_while(|lane| matches!(lane.owner, LaneOwner::Node(_)))
            .count();

        let at = if matches!(owner, LaneOwner::Node(_)) {
            nodes
        } else {
            self.lanes.len()
        };

        self.lanes.insert(
            at,
            Lane {
                owner,
                spans: Vec::new(),
            },
        );
        at
    }

    fn clients_lane(&mut self) -> &mut Lane {
        let at = self.lane_index(|owner| *owner == LaneOwner::Clients, || LaneOwner::Clients);
        &mut self.lanes[at]
    }

    /// Ends all spans and incidents of a cluster that `reset` removes.
    fn end_run(&mut self) {
        if self.run_start.take().is_none() {
            return;
        }

        for lane in self.lanes.iter_mut().chain(&mut self.sandbox_lanes) {
            lane.enter(self.now, LaneState::Absent, None);
        }
        for incident in &mut self.incidents {
            incident.run_end.get_or_insert(self.now);
        }

        self.acks = AckLog::default();
        self.has_failed = false;
    }

    /// Adds a change that began at `from` to the current incident, or begins a new one.
    fn record_change(&mut self, from: Stamp) {
        let now = self.now;
        let gap_ms = if self.is_healthy {
            HEALTHY_GAP_MS
        } else {
            UNHEALTHY_GAP_MS
        };

        if let Some(last) = self.incidents.last_mut()
            && last.run_end.is_none()
            && now.ms_since(last.to) < gap_ms
            && now.ms_since(last.from) < MAX_INCIDENT_MS
        {
            last.to = now;
        } else {
            let run_start = self.run_start.unwrap_or(now);
            let incident = Incident {
                from: from.min(now),
                to: now,
                run_start,
                run_end: None,
            };
            push_bounded(&mut self.incidents, incident);
        }
    }

    fn follow_nodes(&mut self, model: Model) {
        let mut changed = false;
        for (n, node) in model.nodes.iter().enumerate() {
            let is_this_node = |owner: &LaneOwner| matches!(owner, LaneOwner::Node(name) if *name == node.name);
            let is_in_order = self.lanes.get(n).is_some_and(|lane| is_this_node(&lane.owner));
            let at = if is_in_order {
                n
            } else {
                self.lane_index(is_this_node, || LaneOwner::Node(node.name.clone()))
            };

            let lane = &mut self.lanes[at];
            let was_absent = lane.state() == LaneState::Absent;
            let has_new_span = lane.follow_node(model, node).is_some();

            // A node that appears in a healthy state, as when the cluster is built, is no incident.
            changed |= has_new_span && !(was_absent && lane.state().is_healthy());
        }

        if self.lanes.len() > model.nodes.len() + 1 {
            for lane in &mut self.lanes {
                if matches!(&lane.owner, LaneOwner::Node(name) if model.node(name).is_none()) {
                    changed |= lane.enter(self.now, LaneState::Absent, None).is_some();
                }
            }
        }

        if changed {
            self.record_change(self.now);
        }
    }

    /// Records the states of the leader key and of etcd.
    fn follow_patroni(&mut self, model: Model) {
        let Some(patroni) = &model.patroni else { return };
        let lanes = [
            (LaneOwner::Lease, lanes::lease_state(patroni, self.now)),
            (LaneOwner::Etcd, (lanes::etcd_state(patroni), None, self.now)),
        ];

        for (owner, (state, holder, since)) in lanes {
            let at = self.lane_index(|known| *known == owner, || owner.clone());
            let was_absent = self.lanes[at].state() == LaneState::Absent;
            if let Some(from) = self.lanes[at].enter(since, state, holder)
                && !was_absent
            {
                self.record_change(from);
            }
        }
    }

    /// While no write is acknowledged, records the reason in the clients' lane.
    fn follow_clients(&mut self, model: Model) {
        let writer = &model.writer;
        let last_ack = self.acks.last_at();
        let has_clients = writer.plan.clients > 0 && writer.away.is_none();
        let are_active = has_clients && !writer.plan.paused && !writer.plan.held;
        let is_quiet = last_ack.is_none_or(|at| self.now.ms_since(at) >= QUIET_MS);
        let is_refused = writer.pulse.connected == 0 && writer.pulse.last_error.is_some();

        let state = if are_active && model.write_target_node().is_some_and(crate::Node::is_down) {
            LaneState::Failing
        } else if !is_quiet {
            return;
        } else if has_clients && !writer.pulse.waiting.is_empty() && model.has_blocked_commits() {
            LaneState::Blocked
        } else if !are_active {
            if has_clients {
                LaneState::Paused
            } else {
                LaneState::Absent
            }
        } else if self.has_failed || is_refused {
            LaneState::Failing
        } else {
            return self.end_overdue_acknowledgements();
        };

        // An outage counts from the last write, even if its cause is only known now.
        if state.is_outage() {
            self.clients_lane().spans.pop_if(|span| span.state == LaneState::Idle);
        }

        // A span of acknowledged writes ends with the last of them.
        let was_acknowledged = self.clients_lane().state() == LaneState::Acknowledged;
        let from = match last_ack {
            Some(at) if was_acknowledged => Stamp(at.0.saturating_add(1)),
            _ => self.now,
        };
        self.enter_client_state(from, state, None);
    }

    fn end_overdue_acknowledgements(&mut self) {
        if let Some(last) = self.acks.last_at()
            && self.now.ms_since(last) >= IDLE_MS
            && self.state_of_clients() == LaneState::Acknowledged
        {
            self.clients_lane()
                .enter(Stamp(last.0.saturating_add(1)), LaneState::Idle, None);
        }
    }

    fn enter_client_state(&mut self, from: Stamp, state: LaneState, server: Option<&NodeName>) {
        let lane = self.clients_lane();
        let is_notable = lane.state().is_outage() || state.is_outage();
        let has_begun = lane.state() != LaneState::Absent;
        if let Some(from) = lane.enter(from, state, server)
            && (is_notable || (has_begun && !self.is_healthy))
        {
            self.record_change(from);
        }
    }

    /// Records the writer's answers from `server`.
    pub fn record_answers(&mut self, now: Stamp, answers: &[(IdRange, Ack)], server: Option<&NodeName>) {
        if self.run_start.is_none() || answers.is_empty() {
            return;
        }

        self.now = now;
        let is_acked = |(_, ack): &&(IdRange, Ack)| matches!(ack, Ack::Acked | Ack::AckedWithWarning);
        self.has_failed = !answers.iter().any(|answer| is_acked(&answer));
        if self.has_failed {
            return;
        }

        // After a stall, the answers may come before the next tick.
        self.end_overdue_acknowledgements();
        let lanes = &self.lanes;
        let writes = answers.iter().filter(is_acked).map(|(range, _)| *range);
        self.acks.record(now, writes, || {
            let starts = lanes.iter().flat_map(|lane| &lane.spans).map(|span| span.from);
            starts.filter(|from| Some(*from) >= self.run_start).collect()
        });

        self.end_outage(server);
        self.enter_client_state(now, LaneState::Acknowledged, server);
    }

    /// Closes the clients' outage, if there is one, now that `server` acknowledges a write. It counts as a recovery
    /// time only if writes failed, or another server acknowledges them now. Otherwise commits only waited for a
    /// standby.
    fn end_outage(&mut self, server: Option<&NodeName>) {
        let now = self.now;
        let spans = &mut self.clients_lane().spans;
        let first = spans
            .iter()
            .rposition(|span| !span.state.is_outage())
            .map_or(0, |before| before + 1);
        let (before, outage) = spans.split_at(first);

        let Some(start) = outage.first() else { return };
        let Some(before) = before.last().filter(|span| span.state == LaneState::Acknowledged) else {
            return;
        };

        let from = start.from;
        let has_moved = before.peer.as_ref() != server;
        if !has_moved && now.ms_since(from) < MIN_OUTAGE_MS {
            spans.truncate(first);
        } else if has_moved || outage.iter().any(|span| span.state == LaneState::Failing) {
            push_bounded(&mut self.outages, Outage { from, to: now });
        }
    }

    /// When the clients were last answered, if their commits had been blocked for a while at the time of this fault.
    fn start_of_block_before(&self, fault_at: Stamp) -> Option<Stamp> {
        let lane = self.lanes.iter().find(|lane| lane.owner == LaneOwner::Clients)?;
        let earlier = lane.spans.iter().rev().skip_while(|span| span.from >= fault_at);
        let from = earlier.take_while(|span| span.state.is_outage()).last()?.from;
        (fault_at.us_since(from) >= SAME_START_US).then_some(from)
    }

    /// Records the outage that the last failover or switchover has measured. The journal and the lessons show that
    /// measurement, so it replaces the outages that overlap with it.
    fn record_handover(&mut self, model: Model) {
        let Some(handover) = model.handovers.last().filter(|handover| !handover.idle) else {
            return;
        };
        let Some(acked) = handover.acked else { return };
        if handover.by_patroni {
            return self.record_phases(handover, acked);
        }

        let outage = Outage {
            from: handover.writes_stopped_at(),
            to: acked,
        };

        if !self.outages.iter().rev().any(|known| *known == outage) {
            self.outages
                .retain(|known| known.to <= outage.from || known.from >= outage.to);
            push_bounded(&mut self.outages, outage);
        }
    }

    /// Splits the clients' outage that Patroni's handover has ended at `acked`. A leader may acknowledge writes for a
    /// part of its lease, so the outage may begin later than the handover.
    fn record_phases(&mut self, handover: &Handover, acked: Stamp) {
        let Some(outage) = self.outages.last_mut() else { return };
        let is_ended_by_it = handover.promoted.is_some_and(|at| outage.from <= at && at <= outage.to);
        let is_known = self.phases.as_ref().is_some_and(|last| last.outage == *outage);
        if !is_ended_by_it || outage.from > acked || is_known {
            return;
        }

        // Then the diagram has the same number as the journal.
        if outage.from.0.abs_diff(handover.started_at.0) < SAME_START_US {
            outage.from = handover.started_at;
            outage.to = acked;
        }

        let outage = *outage;
        let within_outage = Handover {
            started_at: outage.from,
            detected: handover.detected.max(Some(outage.from)),
            elected: handover.elected.max(Some(outage.from)),
            acked: Some(outage.to),
            ..handover.clone()
        };
        if let Some(text) = within_outage.describe_phases() {
            self.phases = Some(OutagePhases { outage, text });
        }
    }

    /// Adds the method of the last rejoin to the node's span, once the node is a standby again.
    fn record_rejoin(&mut self, model: Model) {
        let Some((at, node, how)) = model.rejoins.last().filter(|(at, ..)| *at > self.rejoined_at) else {
            return;
        };

        let lane = self
            .lanes
            .iter_mut()
            .find(|lane| matches!(&lane.owner, LaneOwner::Node(name) if name == node));
        if let Some(lane) = lane
            && let Some(span) = lane.spans.last_mut()
            && span.state == LaneState::Standby
        {
            span.detail = SpanDetail::Rejoined(how.method);
            self.rejoined_at = *at;
        }
    }

    /// Finds out when the writes were acknowledged that a new verification misses. These losses replace those of the
    /// previous verification.
    fn record_losses(&mut self, model: Model) {
        let Some(verification) = model
            .verification
            .as_ref()
            .filter(|verification| verification.evaluated)
        else {
            return;
        };

        let key = Some((verification.at, verification.sides.len()));
        if self.verified == key {
            return;
        }
        self.verified = key;

        let mut found = Vec::new();
        for missing in missing_writes(model, verification) {
            for period in self.acks.periods_of(&missing.ids) {
                found.push(LossPeriod {
                    period,
                    is_one_sided: missing.is_one_sided,
                    server: missing.server.clone(),
                    lost_at: missing.lost_at,
                });
            }
        }

        found.sort_by_key(|loss| loss.period.from);
        let is_known = |from: &Stamp| self.losses.iter().any(|old| old.period.to >= *from);
        let newly_found = found.iter().map(|loss| loss.period.from).find(|from| !is_known(from));

        let run_start = self.run_start.unwrap_or(self.now);
        self.losses.retain(|loss| loss.period.from < run_start);
        for loss in found {
            push_bounded(&mut self.losses, loss);
        }

        if let Some(from) = newly_found {
            self.extend_incident_back_to(from);
        }
    }

    /// Makes one incident of all that followed the start of a loss, so that the diagram shows the loss with its cause.
    fn extend_incident_back_to(&mut self, from: Stamp) {
        if self.incidents.last().is_none_or(|last| last.to < from) {
            self.record_change(from);
        }

        let first = self.incidents.partition_point(|incident| incident.to < from);
        let Some(start) = self.incidents.get(first) else { return };
        let Some(end) = self.incidents.last() else { return };

        let whole = Incident {
            from: from.min(start.from),
            ..*end
        };
        self.incidents.truncate(first);
        self.incidents.push(whole);
    }
}

/// The writes of a [`LossPeriod`], before they are divided into periods.
struct UndividedLoss<'a> {
    server: &'a NodeName,
    is_one_sided: bool,
    ids: WriteIds,
    lost_at: Option<Stamp>,
}

/// The acknowledged writes that only one side of a split brain has, and the others that the primary lacks, by
/// the change that lost them.
fn missing_writes<'a>(model: Model, verification: &'a Verification) -> Vec<UndividedLoss<'a>> {
    let acked = ids_union(&model.ledger.acked, &model.ledger.warned);
    let mut lost = verification.lost_ids.clone();
    let mut sets = Vec::new();

    // The primary's own writes are at risk only if there is a reason to keep another side.
    let has_choice = verification
        .sides
        .iter()
        .any(|(name, side)| Some(name) != verification.primary.as_ref() && side.acked_only > 0);
    if has_choice {
        for (name, side) in &verification.sides {
            lost = ids_difference(&lost, &side.only);
            sets.push(UndividedLoss {
                server: name,
                is_one_sided: true,
                ids: ids_intersection(&side.only, &acked),
                lost_at: None,
            });
        }
    }

    let Some(primary) = &verification.primary else {
        return sets;
    };
    let missing_on_primary = |ids, lost_at| UndividedLoss {
        server: primary,
        is_one_sided: false,
        ids,
        lost_at,
    };
    for change in &model.primary_changes {
        if let Some(counted) = &change.counted {
            sets.push(missing_on_primary(
                ids_intersection(&lost, &counted.writes),
                Some(change.at),
            ));
            lost = ids_difference(&lost, &counted.writes);
        }
    }
    sets.push(missing_on_primary(lost, None));
    sets
}

/// Appends an item, and drops the oldest if there are `MAX_KEPT` already.
fn push_bounded<T>(items: &mut Vec<T>, item: T) {
    if items.len() == MAX_KEPT {
        items.remove(0);
    }
    items.push(item);
}
