//! The one answer to "was anything lost?", for each change of the primary and for each pair of primaries.
//!
//! It covers the lab's clients and everybody else. The state line, History, the bars, the key line, `verify`, `status`
//! and the reports all read it, so none of them draws a conclusion from evidence of its own.
//!
//! [`Loss::Nothing`] needs a [`Checked`], which only this module's two children can create:
//!
//! | module | the check that has to finish |
//! |---|---|
//! | `change` | the WAL beyond the fork was read to its end, and `verify` has counted any client writes in it |
//! | `pair` | all writes had arrived, and the tables were compared |
//!
//! # Example
//!
//! After `kill p` and `failover`, the loss is `Counting` until p's WAL has been read. If that has no commit beyond the
//! fork, it is `Nothing`. If it has four writes of the lab's clients that were probably never answered, it is
//! `Unknown(Unverified)` until `verify`.

mod change;
mod pair;
mod wording;

use replab_data::{NodeName, worded};
use serde::{Deserialize, Serialize};

use crate::failover::primary_change::ChangeKind;
use crate::{Cluster, Model};

pub use self::change::{ChangeLoss, ClientLoss, LostWork};
pub use self::pair::{DifferingRows, PairLoss};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss<T> {
    /// A check is in progress.
    Counting,
    Unknown(Doubt),
    Nothing(Checked),
    Lost(T),
}

/// The proof that a check has finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked(());

/// Why the lab can't tell whether anything is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// This server is a primary too, so it may acknowledge a write at any moment.
    SecondPrimary(NodeName),
    /// Some of the WAL beyond the fork is gone, or can't be read.
    WalUnread,
    /// The rows of these tables are in no WAL.
    UnloggedTables(Vec<String>),
    /// Somebody may have committed with `synchronous_commit = off` just before the crash.
    UnflushedCommits,
    /// Only `verify` can tell whether the clients' last writes were acknowledged.
    Unverified,
    /// Something has happened that may have left the primaries with different rows.
    NotCompared,
    /// One of the two primaries has left.
    NotSubscribed,
    /// The comparison has failed for this reason.
    CannotCompare(String),
}

worded! {
    /// A [`Loss`] without its details. The word is the `state` in JSON.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    pub enum LossState {
        Counting = "counting",
        Unknown = "unknown",
        Nothing = "nothing",
        Lost = "lost",
    }
}

impl<T> Loss<T> {
    fn state(&self) -> LossState {
        match self {
            Self::Counting => LossState::Counting,
            Self::Unknown(_) => LossState::Unknown,
            Self::Nothing(_) => LossState::Nothing,
            Self::Lost(_) => LossState::Lost,
        }
    }

    pub fn is_nothing(&self) -> bool {
        matches!(self, Self::Nothing(_))
    }

    pub fn is_lost(&self) -> bool {
        matches!(self, Self::Lost(_))
    }
}

/// One loss as `replab status` and the reports list it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossStatus {
    /// "failover", "switchover", "kept" or "resumed" for a change of the primary, or "primaries" for a pair.
    pub kind: String,
    /// The old and the new primary, or the two primaries.
    servers: Vec<NodeName>,
    pub state: LossState,
    /// The same in a sentence.
    pub summary: String,
}

impl Cluster {
    /// The changes of the primary, oldest first, and then the pairs. A lesson may leave some out.
    pub fn loss_statuses(&self) -> Vec<LossStatus> {
        let mut all: Vec<LossStatus> = self.iter().flat_map(Model::loss_statuses_of_changes).collect();
        if self.shared.disclosure().hides_causes {
            return all;
        }

        for check in &self.shared.row_checks {
            let Some(loss) = self.shared.loss_between(check.sides.each_ref()) else {
                continue;
            };
            let [a, b] = &check.sides;
            let primaries = check.sides.iter().filter_map(|side| self.shared.primaries.get(side));
            all.push(LossStatus {
                kind: "primaries".to_owned(),
                servers: primaries.cloned().collect(),
                state: loss.state(),
                summary: format!("between {a} and {b}: {}", loss.describe()),
            });
        }
        all
    }
}

impl Model<'_> {
    pub fn loss_statuses_of_changes(self) -> Vec<LossStatus> {
        let mut all = Vec::new();
        for change in &self.primary_changes {
            let Some(loss) = self.disclosed_loss_of(change) else {
                continue;
            };
            let new = &change.new;
            let (kind, event) = match change.kind {
                ChangeKind::Failover => ("failover", format!("failover to {new}")),
                ChangeKind::Switchover => ("switchover", format!("switchover to {new}")),
                ChangeKind::Kept => ("kept", format!("keeping {new} as the primary")),
                ChangeKind::Resumed => ("resumed", format!("new history on {new}")),
            };
            all.push(LossStatus {
                kind: kind.to_owned(),
                servers: change.old.iter().chain([new]).cloned().collect(),
                state: loss.state(),
                summary: format!("{event} at {}: {}", change.at.format_elapsed(), loss.describe()),
            });
        }
        all
    }
}
