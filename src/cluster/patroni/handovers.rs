//! Failovers and switchovers that Patroni makes, as the leader key and the samples show them.

use replab_data::durations::format_micros;
use replab_data::patroni::{EtcdKeys, Lease};
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::failover::detector::FailoverCause;
use crate::failover::handover::{Handover, HandoverKind};
use crate::failover::primary_change::ChangeKind;
use crate::journal::{Actor, EntryKind, JournalEntry};
use crate::{Group, ModelMut, Node};

/// A key that disappears with at most so many seconds left has expired. Otherwise it was deleted.
const EXPIRED_WITHIN_S: u64 = 1;

/// What the lab has seen of the leader key since it last changed hands.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leadership {
    /// When the holder last renewed its lease, within a second.
    renewed_at: Stamp,
    /// When a switchover was requested, while the request stands.
    requested_at: Option<Stamp>,
    /// Whether `lease skip` has ended the lease, or is about to.
    pub is_skipped: bool,
    /// From the end of a lease until the next holder is the primary.
    pub pending: Option<Handover>,
    /// The synchronous standbys when the last lease ended.
    candidates: Vec<NodeName>,
    /// The changes of the rule that may explain the loss of guaranteed writes, in words.
    pub rule_changes: Vec<String>,
}

impl Group {
    /// The kind of the handover that Patroni is making, if its keys have shown one yet.
    pub(crate) fn kind_of_patronis_handover(&self) -> Option<ChangeKind> {
        let leadership = &self.patroni.as_ref()?.leadership;
        let pending = leadership.pending.as_ref().map(|handover| handover.kind.into());
        pending.or(leadership.requested_at.map(|_| ChangeKind::Switchover))
    }
}

/// Whether, in a synchronous mode, only a manual failover can have promoted this node. It is asked once for each
/// promotion.
pub(crate) fn take_was_forced(model: &mut ModelMut, promoted: &NodeName) -> bool {
    let Some(patroni) = &mut model.patroni else {
        return false;
    };
    let candidates = std::mem::take(&mut patroni.leadership.candidates);
    let pending = patroni.leadership.pending.as_ref();
    let is_new_leader = pending.is_some_and(|handover| handover.old.as_ref() != Some(promoted));
    is_new_leader && !candidates.is_empty() && !model.patroni_may_elect(promoted, &candidates)
}

/// Remembers if Patroni promotes a node under a rule that may not cover what an earlier rule has guaranteed.
pub(crate) fn record_rule_change(model: &mut ModelMut, promoted: &NodeName) {
    let Some((earlier, current)) = model.rule_coverage.uncovered_change() else {
        return;
    };
    let text = format!("Patroni had changed the rule from '{earlier}' to '{current}' before it promoted {promoted}");
    if let Some(patroni) = &mut model.patroni {
        patroni.leadership.rule_changes.push(text);
    }
}

/// Follows the keys, which have replaced `previous`.
pub(super) fn follow_leader_key(model: &mut ModelMut, previous: &EtcdKeys) {
    let now = model.shared.now;
    let Some(patroni) = &mut model.patroni else { return };
    let keys = patroni.keys.clone();
    if keys.is_handover_requested {
        patroni.leadership.requested_at.get_or_insert(now);
    }

    let holder = |keys: &EtcdKeys| keys.lease.as_ref().map(|lease| lease.holder.clone());
    if holder(previous) != holder(&keys) {
        if let Some(lease) = &previous.lease {
            let candidates = [&previous.sync_standbys[..], &keys.sync_standbys].concat();
            on_lease_ended(model, lease, candidates);
        }
        if let Some(lease) = &keys.lease {
            on_key_taken(model, &lease.holder);
        }
    }

    let Some(patroni) = &mut model.patroni else { return };
    if !keys.is_handover_requested {
        patroni.leadership.requested_at = None;
    }
    if let Some(lease) = &keys.lease {
        patroni.leadership.renewed_at = lease.renewed_at(&keys.config, now);
    }
}

fn on_lease_ended(model: &mut ModelMut, lease: &Lease, candidates: Vec<NodeName>) {
    let now = model.shared.now;
    let old = &lease.holder;
    let fault_at = model.fault_at.get(old).copied();
    let Some(patroni) = &mut model.patroni else { return };
    let leadership = &mut patroni.leadership;
    leadership.candidates = candidates;

    let cause = if std::mem::take(&mut leadership.is_skipped) {
        FailoverCause::LeaseSkipped
    } else if lease.left_s <= EXPIRED_WITHIN_S {
        FailoverCause::LeaseExpired
    } else {
        FailoverCause::KeyReleased
    };
    let (kind, started_at) = match leadership.requested_at {
        Some(at) if cause == FailoverCause::KeyReleased => (HandoverKind::Switchover, at),
        _ => (HandoverKind::Failover(cause), fault_at.unwrap_or(leadership.renewed_at)),
    };

    leadership.pending = Some(Handover {
        kind,
        old: Some(old.clone()),
        started_at,
        exact: fault_at.is_some() || kind == HandoverKind::Switchover,
        detected: Some(now),
        by_patroni: true,
        ..Handover::default()
    });
    let text = if kind == HandoverKind::Failover(FailoverCause::KeyReleased) {
        // The lab can't see whether its Patroni has deleted the key, or somebody else.
        format!("{old}'s leader key was deleted before its lease ended: there is no leader")
    } else {
        format!("{old} {}: there is no leader", cause.description())
    };
    model.add_entry(JournalEntry::new(EntryKind::LeaderKey, Tone::Warn, text).by(Actor::Patroni));
}

fn on_key_taken(model: &mut ModelMut, holder: &NodeName) {
    let now = model.shared.now;
    let Some(patroni) = &mut model.patroni else { return };
    let pending = &mut patroni.leadership.pending;
    pending.take_if(|handover| handover.old.as_ref() == Some(holder));
    if let Some(handover) = pending {
        handover.new = Some(holder.clone());
        handover.elected = Some(now);
    }
    model.add_entry(
        JournalEntry::new(
            EntryKind::LeaderKey,
            Tone::Plain,
            format!("{holder} holds the leader key"),
        )
        .by(Actor::Patroni),
    );
}

/// Records the pending handover once its new leader is the lab's primary, and later that the others follow it.
pub(super) fn record_handover(model: &mut ModelMut) {
    let now = model.shared.now;
    let Some(primary) = model.primary_node().filter(|node| node.accepts_writes()) else {
        return;
    };
    let primary = primary.name.clone();

    let is_complete = |handover: &mut Handover| handover.new.as_ref() == Some(&primary);
    let pending = model.patroni.as_mut().map(|patroni| &mut patroni.leadership.pending);
    if let Some(handover) = pending.and_then(|pending| pending.take_if(is_complete)) {
        let stay_behind = !model.writer.writes_to(&primary) && model.view().clients_are_served();
        if stay_behind && let Some(target) = &model.writer.plan.target {
            let text =
                format!("the clients stay on {target}: their sessions are open, and it is acknowledging their writes");
            model.log(EntryKind::ClientsStayBehind, Tone::Bad, text);
        }

        let op = model.shared.next_op_id();
        model.handovers.push(Handover {
            op,
            promoted: Some(now),
            idle: stay_behind,
            ..handover
        });
    }

    let mut standbys = model
        .nodes
        .iter()
        .filter(|node| node.is_standby() && node.is_responding());
    let follows = |node: &Node| node.follows(&primary) && node.receiver().is_some();
    let do_all_follow = standbys.clone().next().is_some() && standbys.all(follows);
    if do_all_follow && let Some(handover) = model.handovers.last_mut() {
        handover.repointed.get_or_insert(now);
    }
}

impl Handover {
    /// The phases of Patroni's handover up to the first write: "lease 19.6 s + election 0.1 s + …". None until then.
    pub(crate) fn describe_phases(&self) -> Option<String> {
        let moments = [
            self.started_at,
            self.detected?,
            self.elected?,
            self.promoted?,
            self.acked?,
        ];
        let names = self.phase_names().into_iter().chain(["reconnection"]);
        let describe = |(name, pair): (&str, &[Stamp])| {
            let seconds = pair[1].us_since(pair[0]) as f64 / 1e6;
            format!("{name} {seconds:.1}")
        };
        let phases: Vec<String> = names.zip(moments.windows(2)).map(describe).collect();
        Some(phases.join(" + "))
    }

    /// [`Self::timing_summary`] of Patroni's handover.
    pub(crate) fn patroni_timing_summary(&self) -> Option<String> {
        if self.idle {
            return None;
        }

        let from = match self.kind {
            HandoverKind::Switchover => "the request",
            HandoverKind::Failover(_) if self.exact => "the fault",
            HandoverKind::Failover(_) => "the lease's last renewal",
        };
        let skipped = if self.kind == HandoverKind::Failover(FailoverCause::LeaseSkipped) {
            "; the rest of the lease was skipped"
        } else {
            ""
        };

        Some(format!(
            "{} to {}: {} from {from} to the first acknowledged write ({}){skipped}",
            self.old.as_ref()?,
            self.new.as_ref()?,
            format_micros(self.acked?.us_since(self.started_at)),
            self.describe_phases()?
        ))
    }
}
