//! What one change of the primary has lost.

use replab_data::failover::transactions::TransactionCount;
use replab_data::work::write_ids::count_ids;

use super::{Checked, Doubt, Loss};
use crate::failover::lost_writes::CountedLoss;
use crate::failover::primary_change::PrimaryChange;
use crate::work::loss_estimate::LossEstimate;
use crate::{Model, Node};

/// If the WAL hasn't been counted this long after the change, the loss is unknown.
const COUNT_TIMEOUT_MS: u64 = 30_000;

pub type ChangeLoss = Loss<LostWork>;

/// What a primary lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostWork {
    pub writes: ClientLoss,
    /// Everybody else's committed transactions; None until they have been counted.
    pub transactions: Option<Box<TransactionCount>>,
}

/// The writes that were acknowledged to the lab's clients, and that the primary lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientLoss {
    Counted(u64),
    /// `verify` has counted this many, but an earlier failover may have lost some of them.
    CountedWithEarlier(u64),
    Estimated(LossEstimate),
}

impl ClientLoss {
    /// Whether any write is known or estimated to be missing.
    pub fn is_loss(self) -> bool {
        match self {
            Self::Counted(lost) | Self::CountedWithEarlier(lost) => lost > 0,
            Self::Estimated(estimate) => estimate.is_loss(),
        }
    }
}

impl From<&CountedLoss> for ClientLoss {
    fn from(counted: &CountedLoss) -> Self {
        if counted.perhaps_earlier.is_empty() {
            Self::Counted(count_ids(&counted.writes))
        } else {
            Self::CountedWithEarlier(counted.at_most())
        }
    }
}

impl LostWork {
    /// The count of the other transactions, if it has found any.
    pub fn found_transactions(&self) -> Option<&TransactionCount> {
        self.transactions.as_deref().filter(|count| count.transactions > 0)
    }
}

impl Model<'_> {
    pub fn loss_of(self, change: &PrimaryChange) -> ChangeLoss {
        let count = self.transactions_lost_by(change);
        let work = LostWork {
            writes: self.client_loss_of(change, count.as_ref()),
            transactions: count.map(Box::new),
        };
        if work.writes.is_loss() || work.found_transactions().is_some() {
            return Loss::Lost(work);
        }
        let is_last = self.primary_changes.last().is_some_and(|last| last.at == change.at);
        let may_add_to_it = |rival: &&Node| is_last || rival.history == change.old_history;
        if let Some(rival) = self.rival_primaries().find(may_add_to_it) {
            return Loss::Unknown(Doubt::SecondPrimary(rival.name.clone()));
        }

        let is_overdue = self.shared.now.ms_since(change.at) >= self.shared.extended(COUNT_TIMEOUT_MS);
        let count = match work.transactions {
            Some(count) if count.is_exact => count,
            None if !is_overdue => return Loss::Counting,
            Some(_) | None => return Loss::Unknown(Doubt::WalUnread),
        };

        let unlogged = self.tables_emptied_by(change, &count);
        if !unlogged.is_empty() {
            Loss::Unknown(Doubt::UnloggedTables(unlogged.to_vec()))
        } else if change.may_have_unflushed_commits {
            Loss::Unknown(Doubt::UnflushedCommits)
        } else if matches!(work.writes, ClientLoss::Estimated(_)) {
            Loss::Unknown(Doubt::Unverified)
        } else {
            Loss::Nothing(Checked(()))
        }
    }

    /// The same, or None where a lesson withholds it: it may ask what was lost, so it has to run `verify` first. During
    /// a task, it only has the writes that `verify` has missed.
    pub fn disclosed_loss_of(self, change: &PrimaryChange) -> Option<ChangeLoss> {
        if self.shared.lesson.is_playing && change.counted.is_none() {
            return None;
        }

        let loss = self.loss_of(change);
        if !self.shared.disclosure().hides_causes {
            return Some(loss);
        }
        match loss {
            Loss::Lost(LostWork { writes, .. }) if writes.is_loss() => Some(Loss::Lost(LostWork {
                writes,
                transactions: None,
            })),
            Loss::Lost(_) | Loss::Counting | Loss::Unknown(_) | Loss::Nothing(_) => None,
        }
    }

    /// Whether `verify` could now count what the last change of the primary has done to the clients' writes.
    pub fn should_verify(self) -> bool {
        let Some(change) = self.primary_changes.last() else {
            return false;
        };
        let is_open = match self.loss_of(change) {
            Loss::Nothing(_) => false,
            Loss::Unknown(Doubt::Unverified) => true,
            Loss::Counting | Loss::Unknown(_) | Loss::Lost(_) => self.current_verification().is_none(),
        };
        is_open && !self.is_changing_primary() && self.primary_node().is_some_and(Node::is_responding)
    }

    /// `count` is that of the WAL beyond the fork.
    fn client_loss_of(self, change: &PrimaryChange, count: Option<&TransactionCount>) -> ClientLoss {
        let writes_in_wal = count.map_or(0, |count| count.client_writes);
        // An old primary that runs again may have acknowledged more since `verify`.
        if let Some(counted) = &change.counted
            && !self.has_returned_after(change)
            && (counted.at_most() > 0 || writes_in_wal <= counted.writes_in_wal)
        {
            return counted.into();
        }

        let is_all_in_wal = !self.ledger.had_unflushed_commits || self.is_lossless_switchover(change);
        if is_all_in_wal && writes_in_wal == 0 && count.is_some_and(|count| count.is_exact) {
            return ClientLoss::Counted(0);
        }
        ClientLoss::Estimated(self.estimate_loss_by(change))
    }

    /// The unlogged tables, which are empty on a promoted standby.
    fn tables_emptied_by<'t>(&'t self, change: &PrimaryChange, count: &'t TransactionCount) -> &'t [String] {
        let mut handovers = self.handovers.iter();
        match handovers.rfind(|handover| handover.promoted == Some(change.at)) {
            Some(handover) if !handover.unlogged_tables.is_empty() => &handover.unlogged_tables,
            _ => &count.unlogged_tables,
        }
    }
}
