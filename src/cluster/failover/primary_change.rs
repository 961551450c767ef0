//! One record for each change of the primary, however it came about: by the lab, by Patroni or by hand.
//! `work/loss_status.rs` says what it has lost.
//!
//! `promotion::become_primary` creates the record. The rest is added as it becomes known: the new timeline and its fork
//! with the next sample, the outage with the first acknowledged write, and the lost writes with each `verify`
//! (`lost_writes.rs`).

use replab_data::nodes::sample::NodeState;
use replab_data::work::write_ids::{WriteIds, count_ids};
use replab_data::{Lsn, NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::failover::handover::HandoverKind;
use crate::failover::lost_writes::CountedLoss;
use crate::failover::reach::Reach;
use crate::work::acked_wal::AckedWal;
use crate::work::loss_estimate::{LossEstimate, MissingWrites};
use crate::work::verdict::Verification;
use crate::{Group, ModelMut, Node};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// A standby was promoted, without waiting for all of the old primary's WAL.
    Failover,
    /// The old primary was stopped in order to promote a standby.
    Switchover,
    /// The lab has turned to a server that was a primary already, such as the other side of a split brain.
    Kept,
    /// The same server continues, perhaps on a new timeline or from a restored backup.
    Resumed,
}

impl From<HandoverKind> for ChangeKind {
    fn from(kind: HandoverKind) -> Self {
        match kind {
            HandoverKind::Failover(_) => Self::Failover,
            HandoverKind::Switchover => Self::Switchover,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryChange {
    /// When the lab began to treat the new primary as such.
    pub at: Stamp,
    pub kind: ChangeKind,
    pub old: Option<NodeName>,
    pub new: NodeName,
    /// Whether a standby was promoted by hand while the old primary was still accepting writes.
    pub is_beside_working_primary: bool,
    /// The old primary's history, as an index into `Group::timelines`.
    pub old_history: Option<usize>,
    /// The new primary's history. None until the lab has seen its timeline begin.
    pub history: Option<usize>,
    /// Where the two histories part.
    pub fork: Option<Lsn>,
    /// For how many microseconds nobody could write. None until a write succeeds, and if the clients were paused.
    pub outage_us: Option<u64>,
    /// What the last `verify` has found to be lost in this change.
    pub counted: Option<CountedLoss>,
    /// The writes that the old primary was missing, if `verify` has read it since the change before.
    pub missing_before: Option<WriteIds>,
    /// Where the old primary's acknowledged writes were in its WAL.
    pub acked_wal: AckedWal,
    /// Whether somebody else's last commits may have been acknowledged before they were in the WAL.
    pub may_have_unflushed_commits: bool,
}

impl PrimaryChange {
    /// Whether a standby has replaced the primary.
    pub fn is_promotion(&self) -> bool {
        matches!(self.kind, ChangeKind::Failover | ChangeKind::Switchover)
    }
}

/// Call this while the lab's primary and the ledger are still those from before the change.
pub(super) fn record(model: &mut ModelMut, new: &NodeName, kind: ChangeKind) {
    let old = model.last_primary().cloned();
    let node = model.node(new);
    let is_own = |history: &usize| {
        model
            .timelines
            .get(*history)
            .is_some_and(|timeline| timeline.node == *new)
    };
    let handover = model.view().active_handover();
    let handover = handover.filter(|handover| handover.new.as_ref() == Some(new));
    // The lab's own failover reports the promotion before the timeline.
    let is_timeline_due = handover.is_some() && node.is_some_and(|node| !node.is_primary());
    let history = node.and_then(|node| node.history).filter(is_own);

    let was_working = old
        .as_ref()
        .and_then(|old| model.node(old))
        .is_some_and(Node::accepts_writes);

    let may_have_unflushed_commits = old
        .as_ref()
        .and_then(|old| model.node(old))
        .filter(|old| old.is_down() && old.state != NodeState::Exited(Some(0)))
        .is_some_and(|old| model.shared.may_have_unflushed_commits(old));

    let change = PrimaryChange {
        at: model.shared.now,
        kind: if old.as_ref() == Some(new) {
            ChangeKind::Resumed
        } else {
            kind
        },
        old,
        new: new.clone(),
        is_beside_working_primary: kind == ChangeKind::Failover && handover.is_none() && was_working,
        old_history: model.last_primary_history(),
        history: None,
        fork: handover.and_then(|handover| handover.elected_at_lsn),
        outage_us: None,
        counted: None,
        missing_before: model.current_verification().map(|last| last.lost_ids.clone()),
        acked_wal: model.ledger.acked_wal.clone(),
        may_have_unflushed_commits,
    };
    model.primary_changes.push(change);
    if !is_timeline_due {
        model.complete_last_change(history);
    }
}

/// Call this when a node has begun a timeline, or more is known about its fork. If the lab's primary does that without
/// a promotion by the lab, it has been restored or has resumed.
pub(crate) fn follow_timeline(model: &mut ModelMut, name: &NodeName) {
    let history = model.node(name).and_then(|node| node.history);
    if model.primary.as_ref() != Some(name) || history.is_none() {
        return;
    }

    if model.last_primary_history().is_none_or(|known| Some(known) == history) {
        model.complete_last_change(history);
    } else {
        record(model, name, ChangeKind::Resumed);
        // The positions of the earlier writes mean nothing on the new timeline.
        model.ledger.acked_wal = AckedWal::default();
    }
}

impl Group {
    fn complete_last_change(&mut self, history: Option<usize>) {
        let old_history = self.primary_changes.last().and_then(|change| change.old_history);
        let fork = old_history
            .zip(history)
            .and_then(|(old, new)| self.fork_between(old, new));
        if let Some(change) = self.primary_changes.last_mut() {
            change.history = history;
            change.fork = fork.or(change.fork);
        }
    }

    /// The server that was the lab's primary last, even if it is a standby now.
    fn last_primary(&self) -> Option<&NodeName> {
        match self.primary_changes.last() {
            Some(change) => Some(&change.new),
            None => self
                .primary
                .as_ref()
                .or(self.timelines.first().map(|first| &first.node)),
        }
    }

    /// The history that this server had as the primary.
    pub(crate) fn last_primary_history(&self) -> Option<usize> {
        match self.primary_changes.last() {
            Some(change) => change.history,
            None => (!self.timelines.is_empty()).then_some(0),
        }
    }

    /// The last change, if it was a promotion, and its server is still the primary.
    pub fn last_promotion(&self) -> Option<&PrimaryChange> {
        let change = self.primary_changes.last()?;
        (change.is_promotion() && self.primary.as_ref() == Some(&change.new)).then_some(change)
    }

    /// Whether the lab has since gone back to the very history that this change had left, and so had all its commits again.
    pub(crate) fn has_returned_after(&self, change: &PrimaryChange) -> bool {
        let mut later = self.primary_changes.iter().filter(|later| later.at > change.at);
        change.old_history.is_some() && later.any(|later| later.history == change.old_history)
    }

    /// The last verification, if it has counted the present primary's rows.
    pub fn current_verification(&self) -> Option<&Verification> {
        let verification = self.verification.as_ref()?;
        let changed_at = self.primary_changes.last().map(|change| change.at);
        let is_current = verification.primary == self.primary && Some(verification.at) >= changed_at;
        (verification.evaluated && is_current).then_some(verification)
    }

    /// What the new primary lacks of the writes that the old one had acknowledged to the lab's clients.
    pub(crate) fn estimate_loss_by(&self, change: &PrimaryChange) -> LossEstimate {
        if self.is_lossless_switchover(change) {
            return LossEstimate::Nothing;
        }
        match self.missing_writes_after(change).map(LossEstimate::from) {
            Some(LossEstimate::Wal(_)) | None => LossEstimate::Unknown,
            Some(estimate) => estimate,
        }
    }

    /// The lab's own switchover waits for all WAL, but Patroni's may promote a standby that is behind.
    pub(crate) fn is_lossless_switchover(&self, change: &PrimaryChange) -> bool {
        let has_gap = || {
            self.missing_writes_after(change)
                .is_some_and(|missing| missing.bytes > 0)
        };
        change.kind == ChangeKind::Switchover && (self.patroni.is_none() || !has_gap())
    }

    /// None until the fork is known. How far a restored primary has gone back is beyond what the lab remembers.
    fn missing_writes_after(&self, change: &PrimaryChange) -> Option<MissingWrites> {
        if change.kind == ChangeKind::Resumed {
            return None;
        }

        let mut missing = change.acked_wal.missing_after_fork(change.fork?);
        missing.writes = missing.writes.max(self.writes_on_skipped_timelines(change));
        Some(missing)
    }

    /// How many writes were acknowledged on timelines that the old primary had, and that the new one never reached.
    fn writes_on_skipped_timelines(&self, change: &PrimaryChange) -> u64 {
        let Some((old, new)) = change.old_history.zip(change.history) else {
            return 0;
        };
        let is_skipped = |timeline: usize| {
            self.reach_of_history(old, timeline) == Reach::All && self.reach_of_history(new, timeline) == Reach::Nothing
        };

        let timelines = self.ledger.timeline_writes.by_timeline.iter();
        let skipped = timelines.filter(|(timeline, _)| is_skipped(**timeline));
        skipped.map(|(_, writes)| count_ids(writes)).sum()
    }
}
