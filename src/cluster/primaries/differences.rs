//! The tables in which two primaries were found to differ. Each stays listed until the same pair compares it clean, or
//! one of them drops it.

use std::collections::BTreeSet;

use replab_data::Stamp;
use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::DiffResult;
use serde::{Deserialize, Serialize};

use crate::Shared;

/// A comparison that has found differing rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    pub sides: [GroupName; 2],
    pub at: Stamp,
    pub result: DiffResult,
    /// The full names of the tables that still differ.
    pub tables: BTreeSet<String>,
}

impl Difference {
    pub fn is_between(&self, groups: [&GroupName; 2]) -> bool {
        groups.iter().all(|group| self.sides.contains(group))
    }
}

impl Shared {
    /// Records the result of a comparison of these two groups.
    pub fn record_comparison(&mut self, sides: &[GroupName; 2], result: &DiffResult) {
        self.copies = Some((sides.clone(), result.clone()));
        self.compared_at = self.now;
        self.record_differences(sides, result);

        let (_, clean) = result.differing_and_clean_tables();
        self.outdate_row_check(sides.each_ref(), &clean);
    }

    pub(super) fn record_differences(&mut self, sides: &[GroupName; 2], result: &DiffResult) {
        let (differing, clean) = result.differing_and_clean_tables();
        let is_same_pair = |known: &Difference| known.is_between(sides.each_ref());
        self.forget_differences(is_same_pair, |table| {
            clean.contains(table) || (result.has_diverged() && differing.contains(table))
        });

        if result.has_diverged() {
            self.differences.push(Difference {
                sides: sides.clone(),
                at: self.now,
                result: result.clone(),
                tables: differing,
            });
        }
    }

    /// Records that a group's primary doesn't have these tables any more.
    pub fn record_dropped_tables(&mut self, group: &GroupName, dropped: &[String]) {
        self.forget_differences(|known| known.sides.contains(group), |table| dropped.contains(table));
    }

    fn forget_differences(&mut self, is_affected: impl Fn(&Difference) -> bool, is_over: impl Fn(&String) -> bool) {
        self.differences.retain_mut(|known| {
            if !is_affected(known) {
                return true;
            }
            known.tables.retain(|table| !is_over(table));
            !known.tables.is_empty()
        });
    }
}
