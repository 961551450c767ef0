//! What History says about the loss of each change of the primary. `verify` places the clients' lost writes on the time
//! axis. This adds the two results that have no period: that nothing was lost, and everybody else's transactions.

use replab_data::Stamp;
use replab_data::text::{count_with_noun, singular_or_plural};
use serde::{Deserialize, Serialize};

use super::diagram::BracketKind;
use super::{IncidentLog, push_bounded};
use crate::Model;
use crate::work::loss_status::Loss;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecoveryPoint {
    pub(crate) at: Stamp,
    result: PointResult,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum PointResult {
    NothingLost { has_earlier_loss: bool },
    TransactionsLost { count: u64, is_exact: bool },
}

impl IncidentLog {
    /// Replaces the points of the present cluster, because a result can change, as when an old primary runs again.
    pub(super) fn record_recovery_points(&mut self, model: Model) {
        let run_start = self.run_start;
        self.recovery_points.retain(|point| Some(point.at) < run_start);

        let mut has_earlier_loss = false;
        for change in &model.primary_changes {
            let result = match model.disclosed_loss_of(change) {
                Some(Loss::Nothing(_)) if change.is_promotion() => PointResult::NothingLost { has_earlier_loss },
                Some(Loss::Lost(work)) => {
                    has_earlier_loss = true;
                    let Some(found) = work.found_transactions() else {
                        continue;
                    };
                    PointResult::TransactionsLost {
                        count: found.transactions,
                        is_exact: found.is_exact,
                    }
                }
                Some(Loss::Nothing(_) | Loss::Counting | Loss::Unknown(_)) | None => continue,
            };
            push_bounded(&mut self.recovery_points, RecoveryPoint { at: change.at, result });
        }
    }
}

impl RecoveryPoint {
    pub(super) fn bracket_kind(&self) -> BracketKind {
        match self.result {
            PointResult::NothingLost { .. } => BracketKind::NoLoss,
            PointResult::TransactionsLost { .. } => BracketKind::Loss,
        }
    }

    /// The longest first.
    pub(super) fn labels(&self) -> Vec<String> {
        match self.result {
            PointResult::NothingLost { has_earlier_loss: true } => {
                vec![
                    "RPO 0: nothing was lost this time".to_owned(),
                    "RPO 0 this time".to_owned(),
                ]
            }
            PointResult::NothingLost { .. } => {
                let labels = ["RPO 0: no acknowledged write is lost", "RPO 0: nothing lost", "RPO 0"];
                labels.map(str::to_owned).to_vec()
            }
            PointResult::TransactionsLost { count, is_exact } => {
                let least = if is_exact { "" } else { "at least " };
                let are = singular_or_plural(count, "is", "are");
                vec![
                    format!("{least}{} {are} lost", count_with_noun(count, "committed transaction")),
                    format!("{least}{} lost", count_with_noun(count, "transaction")),
                    "lost".to_owned(),
                ]
            }
        }
    }
}
