//! How long a durability guarantee holds. A synchronous rule guarantees that an acknowledged write survives the loss of
//! the primary, given an election with enough answers from the listed standbys. If the rule changes (by a command, or
//! because it moved to a new primary without that one's name), the next election asks the new rule's standbys, which
//! may lack what the old rule guaranteed. So after a change, earlier guarantees count only once they are seen to be
//! covered again.

use serde::{Deserialize, Serialize};

use crate::Lsn;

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
        if self.rule != rule {
            rule.clone_into(&mut self.rule);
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
