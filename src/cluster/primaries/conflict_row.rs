//! The row that the last conflict or comparison was about, with its value on each group that was compared.

use std::collections::BTreeMap;

use replab_data::Stamp;
use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::{ConflictOutcome, DiffResult};
use serde::{Deserialize, Serialize};

use crate::Shared;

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
    values: [Option<String>; 2],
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
        let shown = result.differences.len().saturating_sub(1);
        let (key, values) = result.listed_rows().nth(shown)?;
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
        let differs_elsewhere = outcome.copies.others.iter().any(|(_, other)| other.has_diverged());
        if outcome.refused.is_some() || differs_elsewhere {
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
    /// The row's value on each group that was compared with its sides; None where there is no such row.
    pub fn values_of_conflict_row(&self, row: &ConflictRow) -> BTreeMap<GroupName, Option<String>> {
        let mut values = BTreeMap::from_iter(row.sides.clone().into_iter().zip(row.values.clone()));
        let mut comparisons = Vec::new();
        if self.conflict_row.is_none() {
            comparisons.extend(self.differences.iter().map(|known| (&known.sides, &known.result)));
        }
        if let Some((sides, last)) = &self.copies
            && row.at == self.compared_at
        {
            comparisons.extend(last.others.iter().map(|(sides, result)| (sides, result)));
            comparisons.push((sides, last));
        }

        // One pass may find the value that another needs.
        for (sides, result) in comparisons.iter().chain(&comparisons) {
            if let Some((_, found)) = result.listed_rows().find(|(key, _)| *key == row.key) {
                values.extend((*sides).clone().into_iter().zip(found));
            } else if result.lists_all_differences()
                && let Some(common) = sides.iter().find_map(|side| values.get(side).cloned())
            {
                values.extend((*sides).clone().map(|side| (side, common.clone())));
            }
        }
        values
    }

    /// Keeps the row of a conflict between these groups. Any other comparison has no `outcome`, and removes the row.
    pub fn record_conflict_row(&mut self, sides: &[GroupName; 2], outcome: Option<&ConflictOutcome>) {
        self.conflict_row = outcome.and_then(|outcome| ConflictRow::of_conflict(sides, outcome, self.now));
    }

    /// Removes the row once the conflict is no longer recent, and no longer stops a subscription.
    pub fn drop_outdated_conflict_row(&mut self) {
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
