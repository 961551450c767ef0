//! Whether two primaries have the same rows.

use std::collections::BTreeSet;

use replab_data::nodes::topology::GroupName;

use super::{Checked, Doubt, Loss};
use crate::primaries::row_checks::CheckResult;
use crate::{Model, Shared};

pub type PairLoss = Loss<DifferingRows>;

/// The rows that one of two primaries lacks, or has in another version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DifferingRows {
    pub(crate) rows: u64,
    /// Empty if only `verify` has found them.
    pub(crate) tables: BTreeSet<String>,
}

impl Shared {
    /// None unless the two groups have exchanged their writes, and the lab has begun to compare them.
    pub fn loss_between(&self, sides: [&GroupName; 2]) -> Option<PairLoss> {
        let check = self.row_checks.iter().find(|check| check.is_between(sides))?;
        let gap = self.row_gaps.iter().find(|gap| gap.is_between(sides));

        let mut known = DifferingRows::default();
        for difference in self.differences.iter().filter(|known| known.is_between(sides)) {
            known.rows += difference.result.differing;
            known.tables.extend(difference.tables.iter().cloned());
        }
        known.rows = known.rows.max(gap.map_or(0, |gap| gap.missing.iter().sum()));
        if let Some(CheckResult::Different { rows, tables }) = &check.result {
            known.rows = known.rows.max(*rows);
            known.tables.extend(tables.iter().cloned());
        }

        if known.rows > 0 {
            return Some(Loss::Lost(known));
        }
        if gap.is_some() {
            return Some(Loss::Unknown(Doubt::NotCompared));
        }
        if !check.has_started {
            return None;
        }
        Some(match &check.result {
            _ if !self.exchange_writes(sides) => Loss::Unknown(Doubt::NotSubscribed),
            _ if !self.are_up_to_date(sides) => Loss::Unknown(Doubt::NotCompared),
            Some(CheckResult::Failed(why)) => Loss::Unknown(Doubt::CannotCompare(why.clone())),
            Some(CheckResult::Identical) if !check.is_suspect => Loss::Nothing(Checked(())),
            Some(CheckResult::Identical | CheckResult::Different { .. }) | None => Loss::Counting,
        })
    }
}

impl Model<'_> {
    /// Whether this group's tables differ from another's, or may, in a way that `verify` doesn't read.
    pub fn may_users_rows_differ(self) -> bool {
        let Some(group) = &self.group_name else { return false };
        let mut checks = self
            .shared
            .row_checks
            .iter()
            .filter(|check| check.sides.contains(group));
        checks.any(|check| match self.shared.loss_between(check.sides.each_ref()) {
            Some(Loss::Lost(found)) => !found.tables.is_empty(),
            Some(Loss::Unknown(Doubt::CannotCompare(_))) => true,
            Some(Loss::Unknown(_) | Loss::Counting) => check.is_suspect,
            Some(Loss::Nothing(_)) | None => false,
        })
    }
}
