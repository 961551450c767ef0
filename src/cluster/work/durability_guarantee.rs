//! How long a durability guarantee holds. A synchronous rule guarantees that an acknowledged write survives the loss of
//! the primary, given an election with enough answers from the listed standbys. If the rule changes (by a command, or
//! because it moved to a new primary without that one's name), the next election asks the new rule's standbys, which
//! may lack what the old rule guaranteed. So after a change, earlier guarantees count only once they are seen to be
//! covered again.

use replab_data::{Lsn, NodeName};
use serde::{Deserialize, Serialize};

/// Why an election doesn't cover the durability guarantees of an earlier rule.
pub const RULE_CHANGED: &str = "the rule had just changed";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum CoverageState {
    /// The active rule covers all guaranteed writes.
    #[default]
    Covered,
    /// The rule has changed since the last sample of the primary.
    Changed,
    /// Covered again once every standby has flushed the WAL up to here, which was its end at the first sample after the
    /// change.
    Until(Lsn),
}

/// Whether the active rule covers earlier durability guarantees.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleCoverage {
    rule: String,
    state: CoverageState,
    /// The last other rule that covered all guarantees.
    earlier_rule: String,
    /// The end of the WAL that an earlier rule may have guaranteed, until the active rule covers it.
    earlier_wal: Option<Lsn>,
    /// The standby whose removal has changed what `*` stands for, if that was the latest change.
    removed_standby: Option<NodeName>,
}

impl RuleCoverage {
    /// Records a sample of the primary, with its rule and the end of its WAL. `guaranteed` says whether writes were
    /// guaranteed under this same rule since the last sample: a standby that confirmed those has all earlier ones.
    /// `all_nodes_flushed` says whether every standby has flushed the WAL up to a position.
    pub(crate) fn record_sample(
        &mut self,
        rule: &str,
        wal_end: Lsn,
        guaranteed: bool,
        all_nodes_flushed: impl FnOnce(Lsn) -> bool,
    ) {
        let has_changed = self.rule != rule || self.state == CoverageState::Changed;
        if has_changed && !self.rule.is_empty() {
            self.earlier_wal = Some(wal_end);
        }
        if self.rule != rule {
            if self.state == CoverageState::Covered {
                self.earlier_rule.clone_from(&self.rule);
            }
            rule.clone_into(&mut self.rule);
            self.removed_standby = None;
            self.state = CoverageState::Changed;
        }

        if guaranteed {
            self.state = CoverageState::Covered;
        }

        self.state = match self.state {
            CoverageState::Changed => CoverageState::Until(wal_end),
            CoverageState::Until(at) if all_nodes_flushed(at) => CoverageState::Covered,
            state @ (CoverageState::Covered | CoverageState::Until(_)) => state,
        };
        if self.state == CoverageState::Covered {
            self.earlier_wal = None;
            self.removed_standby = None;
        }
    }

    /// The rule in the last sample of a primary.
    pub(crate) fn last_rule(&self) -> &str {
        &self.rule
    }

    /// The earlier rule and the current one, while that doesn't cover the earlier guarantees.
    pub(crate) fn uncovered_change(&self) -> Option<(&str, &str)> {
        let is_uncovered =
            self.earlier_wal.is_some() && !self.earlier_rule.is_empty() && self.earlier_rule != self.rule;
        is_uncovered.then_some((&self.earlier_rule, &self.rule))
    }

    /// Records that the rule stands for other standbys from now on, although its text is the same.
    pub fn record_removal(&mut self, standby: &NodeName) {
        self.state = CoverageState::Changed;
        self.removed_standby = Some(standby.clone());
    }

    pub(crate) fn removed_standby(&self) -> Option<&NodeName> {
        self.removed_standby.as_ref()
    }

    /// Whether a standby with the WAL up to `position` may be missing writes that an earlier rule guaranteed.
    pub(crate) fn may_miss_earlier_writes(&self, position: Lsn) -> bool {
        let is_end_unknown = self.state == CoverageState::Changed && !self.rule.is_empty();
        is_end_unknown || self.earlier_wal.is_some_and(|end| position < end)
    }

    /// Records that another node has become the primary. Returns whether its election covered all earlier guarantees.
    pub(crate) fn take_election_coverage(&mut self) -> bool {
        std::mem::replace(&mut self.state, CoverageState::Changed) == CoverageState::Covered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coverage_returns_after_a_guaranteed_write_or_full_flush() {
        let mut rule_coverage = RuleCoverage::default();
        rule_coverage.record_sample("ANY 1 (s1, s2)", Lsn(10), true, |_| false);
        assert!(rule_coverage.take_election_coverage(), "the first election is covered");
        assert!(!rule_coverage.take_election_coverage(), "one right after it isn't");
        rule_coverage.record_sample("ANY 1 (s2)", Lsn(20), false, |_| true);
        assert!(
            !rule_coverage.take_election_coverage(),
            "the target LSN is known only now"
        );
        rule_coverage.record_sample("ANY 1 (s2)", Lsn(30), false, |_| false);
        rule_coverage.record_sample("ANY 1 (s2)", Lsn(40), false, |at| at == Lsn(30));
        assert!(
            rule_coverage.take_election_coverage(),
            "every standby had all there was"
        );
        rule_coverage.record_sample("", Lsn(50), false, |_| true);
        rule_coverage.record_sample("FIRST 1 (s1)", Lsn(60), true, |_| false);
        assert!(
            rule_coverage.take_election_coverage(),
            "a write guaranteed by the active rule covers the earlier ones"
        );
    }
}
