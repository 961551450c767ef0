//! The last change of the primary, however it came about: by the lab, by Patroni or by hand.

use serde::{Deserialize, Serialize};

use crate::cluster::failover::handover::HandoverKind;
use crate::cluster::work::acked_wal::AckedWal;
use crate::cluster::work::loss_estimate::{LossEstimate, MissingWrites};
use crate::cluster::work::verdict::Verification;
use crate::{Group, Lsn, Stamp};

/// The lab learns of a promotion, of its timeline and of its handover separately, but within this time.
const SAME_EVENT_MS: u64 = 5_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryChange {
    /// When the lab began to treat the new primary as such.
    pub at: Stamp,
    /// Where the old primary's acknowledged writes were in its WAL.
    pub(crate) acked_wal: AckedWal,
}

impl Group {
    /// The last change of the primary, unless the lab only went back to a server that had been a primary all along.
    pub fn last_promotion(&self) -> Option<&PrimaryChange> {
        let change = self.primary_change.as_ref()?;
        let primary = self.primary_node()?;
        let timeline = self.timelines.get(primary.history?)?;
        let is_old_timeline = timeline.node == primary.name && change.at.ms_since(timeline.at) > SAME_EVENT_MS;
        let is_first_primary = timeline.node == primary.name && timeline.parent.is_none();
        (!is_old_timeline && !is_first_primary).then_some(change)
    }

    /// Whether a switchover has brought this change about.
    pub(crate) fn is_switchover(&self, change: &PrimaryChange) -> bool {
        self.handovers.last().is_some_and(|handover| {
            let is_same_event = handover
                .promoted
                .is_none_or(|at| change.at.ms_since(at) <= SAME_EVENT_MS);
            handover.kind == HandoverKind::Switchover && handover.failed.is_none() && is_same_event
        })
    }

    /// Whether the present primary lacks acknowledged writes of its predecessor, by the count or else by the estimate.
    pub fn has_lost_writes_in_last_promotion(&self) -> bool {
        match (self.current_verification(), &self.primary_change) {
            (Some(verification), _) => verification.lost > 0,
            (None, Some(change)) => self.estimate_loss_by(change).is_loss(),
            (None, None) => false,
        }
    }

    /// The last verification, if it has counted the present primary's rows.
    pub fn current_verification(&self) -> Option<&Verification> {
        let verification = self.verification.as_ref()?;
        let changed_at = self.primary_change.as_ref().map(|change| change.at);
        let is_current = verification.primary == self.primary && Some(verification.at) >= changed_at;
        (verification.evaluated && is_current).then_some(verification)
    }

    /// What the present primary lacks of its predecessor's acknowledged writes.
    pub(crate) fn estimate_loss_by(&self, change: &PrimaryChange) -> LossEstimate {
        if self.is_switchover(change) {
            return LossEstimate::Nothing;
        }
        self.missing_writes_after(change)
            .map_or(LossEstimate::Unknown, LossEstimate::from)
    }

    /// What may be lost although `verify` has found every write, because it can't count the commits of other sessions.
    pub(crate) fn uncounted_loss_by(&self, change: &PrimaryChange) -> Option<LossEstimate> {
        if self.is_switchover(change) {
            return None;
        }

        let uncounted = MissingWrites {
            writes: 0,
            ..self.missing_writes_after(change)?
        };
        let estimate = LossEstimate::from(uncounted);
        matches!(estimate, LossEstimate::Wal(_) | LossEstimate::NothingIfSynchronous).then_some(estimate)
    }

    /// None until it is known where the present primary's timeline began.
    fn missing_writes_after(&self, change: &PrimaryChange) -> Option<MissingWrites> {
        let fork = self.fork_of_primary().or_else(|| self.expected_fork(change))?;
        Some(change.acked_wal.missing_after_fork(fork))
    }

    /// A failover only reports the fork at its end, when the other standbys have been repointed.
    fn expected_fork(&self, change: &PrimaryChange) -> Option<Lsn> {
        let handover = self.handovers.last().filter(|last| last.promoted == Some(change.at))?;
        handover.elected_at_lsn
    }

    fn fork_of_primary(&self) -> Option<Lsn> {
        let primary = self.primary_node()?;
        let timeline = self.timelines.get(primary.history?)?;
        if timeline.node != primary.name {
            return None;
        }
        timeline.fork
    }
}
