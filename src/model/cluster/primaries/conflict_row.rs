//! The row that the last conflict or comparison was about, with its value on each of the two sides.

use serde::{Deserialize, Serialize};

use crate::cluster::nodes::topology::GroupName;
use crate::cluster::primaries::shared_rows::{ConflictOutcome, DiffResult};
use crate::{Shared, Stamp};

/// A row that the two sides agree on is shown for this long.
const AGREED_MS: u64 = 30_000;
/// A sample shows within this time that a subscription has stopped.
const SAMPLED_MS: u64 = 3_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowState {
    /// All writes have arrived, and the sides differ.
    Diverged,
    /// The sides differ, and at least one of them can't apply what the other wrote.
    Stopped,
    /// Both have the same value, so this group's write is lost.
    Overwritten(GroupName),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConflictRow {
    pub key: String,
    pub sides: [GroupName; 2],
    /// None where a side has no such row.
    pub values: [Option<String>; 2],
    pub state: RowState,
    /// How many further rows differ.
    pub other_rows: u64,
    /// When it was read.
    pub at: Stamp,
}

impl ConflictRow {
    pub fn differs(&self) -> bool {
        !matches!(self.state, RowState::Overwritten(_))
    }

    /// The differing row with the highest key, which is the one that `conflict` has just written.
    fn of_difference(sides: &[GroupName; 2], result: &DiffResult, state: RowState, at: Stamp) -> Option<Self> {
        let (key, values) = if let Some(row) = result.differences.last() {
            let values = row.sides.clone().map(|side| Some(side?.value));
            (row.id.to_string(), values)
        } else {
            let row = result.other_tables.first()?;
            (result.row_label(row), row.sides.clone())
        };
        Some(Self {
            key,
            sides: sides.clone(),
            values,
            state,
            other_rows: result.differing.saturating_sub(1),
            at,
        })
    }

    /// None if the conflict has left no row, or if its copies have diverged: those are known differences.
    fn of_conflict(sides: &[GroupName; 2], outcome: &ConflictOutcome, at: Stamp) -> Option<Self> {
        if outcome.stopped.contains(&true) {
            return Self::of_difference(sides, &outcome.copies, RowState::Stopped, at);
        }
        if outcome.refused.is_some() {
            return None;
        }

        let (row, winner) = outcome.survivor.as_ref()?;
        Some(Self {
            key: row.id.to_string(),
            sides: sides.clone(),
            values: [Some(row.value.clone()), Some(row.value.clone())],
            state: RowState::Overwritten(sides[usize::from(*winner == 0)].clone()),
            other_rows: 0,
            at,
        })
    }
}

impl Shared {
    /// Keeps the row of a conflict between these groups. Any other comparison has no `outcome`, and removes the row.
    pub(crate) fn record_conflict_row(&mut self, sides: &[GroupName; 2], outcome: Option<&ConflictOutcome>) {
        self.conflict_row = outcome.and_then(|outcome| ConflictRow::of_conflict(sides, outcome, self.now));
    }

    /// Removes the row once the conflict is no longer recent, and no longer stops a subscription.
    pub(crate) fn drop_outdated_conflict_row(&mut self) {
        if self.conflict_row.as_ref().is_some_and(|row| !self.is_current(row)) {
            self.conflict_row = None;
        }
    }

    /// The row of the last conflict, or else one of the last known difference.
    pub fn current_conflict_row(&self) -> Option<ConflictRow> {
        if let Some(row) = &self.conflict_row {
            return Some(row.clone());
        }
        let known = self.differences.last()?;
        ConflictRow::of_difference(&known.sides, &known.result, RowState::Diverged, known.at)
    }

    fn is_current(&self, row: &ConflictRow) -> bool {
        let age_ms = self.now.ms_since(row.at);
        if !row.differs() {
            return age_ms < AGREED_MS;
        }

        let mut between = self
            .subscription_status
            .iter()
            .filter(|status| row.sides.contains(&status.from) && row.sides.contains(&status.to));
        age_ms < SAMPLED_MS || between.any(|status| !status.state.is_healthy())
    }
}
