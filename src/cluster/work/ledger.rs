//! The ledger: every write that the lab's clients have tried, its result, and whether it must survive a failover.
//!
//! A write is identified by its client and a sequence number, and sets of writes are stored as ranges (`WriteIds`). A
//! client (`workload/client.rs`) reports each write as `Msg::Tried`, and its result as `Msg::Wrote`. `verify` reads the
//! rows on all nodes, and `verdict.rs` compares them with the ledger.
//!
//! # Results
//!
//! A write is *pending* until it has one of the four results in `Ack`: acknowledged, acknowledged with a warning,
//! failed or unknown. The result is what the client learned, and never depends on a timeout, so a commit that hangs
//! stays pending.
//!
//! # Guarantees
//!
//! An acknowledgement doesn't say whether the commit waited for a standby, so `write_results.rs` decides that from the
//! primary's samples. A write that was acknowledged without a warning is also in at most one of these sets:
//!
//! - `fresh` holds it until the primary's next sample. A write that can't have waited for a standby leaves at once.
//! - It moves to `guaranteed` if the samples before and after it show the same synchronous rule, no change was in
//!   progress, and no unknown connection could have confirmed it. Patroni's strict mode guarantees it whatever the rule
//!   is. Otherwise it leaves `fresh` without a guarantee.
//! - It moves to `open` if another node becomes the primary before that sample. Whether it was guaranteed will then
//!   never be known.
//! - It moves from `guaranteed` or `open` to `voided` after an unsafe election, or after an election under a new rule
//!   that doesn't cover the earlier writes yet (`durability_guarantee.rs`).
//!
//! # Invariants
//!
//! - `tried = acked + warned + failed + unknown + pending`. Every result belongs to a write that was tried, and no
//!   write has two. The verdict checks this with `Ledger::is_consistent`.
//! - A write's result never changes. A write whose guarantee is voided is still acknowledged, and still counts as lost
//!   if the primary doesn't have it.
//!
//! # Example
//!
//! Under `FIRST 1 (s1)`, a client's writes 1 to 90 are acknowledged, and the next sample makes them guaranteed. Writes
//! 91 to 93 are acknowledged too, and then p is killed during write 94, whose result is unknown. A failover to s1
//! leaves 1 to 90 guaranteed, and moves 91 to 93 to `open`. If s1 is down and `failover allow-loss` promotes s2
//! instead, the guarantees of all 93 writes are voided.

use std::collections::BTreeMap;

use replab_data::work::write_ids::{Ack, IdRange, WriteIds, add_all, add_range, count_ids, ids_difference, ids_union};
use serde::{Deserialize, Serialize};

use crate::work::acked_wal::AckedWal;
use crate::work::timeline_writes::TimelineWrites;

/// The totals that are shown and reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerCounts {
    pub tried: u64,
    /// Acknowledged without a warning.
    pub acked: u64,
    /// Acknowledged with the warning that no standby confirmed.
    pub acked_with_warning: u64,
    /// Refused with an error.
    pub failed: u64,
    /// No answer: it may be there or not.
    pub unknown: u64,
    /// Still in progress.
    pub pending: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// All writes that were tried.
    pub tried: WriteIds,
    /// Acknowledged without a warning.
    pub acked: WriteIds,
    /// Acknowledged with a warning.
    pub warned: WriteIds,
    /// Refused with an error.
    pub(crate) failed: WriteIds,
    /// Without an answer.
    pub unknown: WriteIds,
    /// Acknowledged writes that a synchronous rule guarantees.
    pub guaranteed: WriteIds,
    /// Acknowledged since the last sample of the primary: the next one shows whether they were guaranteed.
    fresh: WriteIds,
    /// Acknowledged under a rule by a primary that was never sampled again: whether they were guaranteed can't be
    /// known.
    open: WriteIds,
    /// Writes that were, or may have been, guaranteed until an unsafe election; keyed by why it was unsafe. After a
    /// split brain, these are all the old primary's writes.
    pub voided: BTreeMap<String, WriteIds>,
    /// The writes that had been acknowledged when the primary last changed.
    acked_by_earlier_primaries: WriteIds,
    /// Whether a primary ever had a synchronous rule since the ledger began. If not, all commits were asynchronous.
    pub had_sync_rule: bool,
    /// Whether a write was ever acknowledged with `synchronous_commit = off`, so that a crash alone may lose it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub had_unflushed_commits: bool,
    /// Where in the primary's WAL the latest acknowledged writes are.
    pub acked_wal: AckedWal,
    pub(crate) timeline_writes: TimelineWrites,
    counts: LedgerCounts,
}

impl Ledger {
    /// Adds writes, before they are sent.
    pub fn record_attempts(&mut self, ranges: &[IdRange]) {
        for range in ranges {
            add_range(&mut self.tried, *range);
            self.counts.tried += range.count();
        }
    }

    pub fn record_acks(&mut self, answers: &[(IdRange, Ack)]) {
        for (range, ack) in answers {
            let (set, total) = match ack {
                Ack::Acked => (&mut self.acked, &mut self.counts.acked),
                Ack::AckedWithWarning => (&mut self.warned, &mut self.counts.acked_with_warning),
                Ack::Failed => (&mut self.failed, &mut self.counts.failed),
                Ack::Unknown => (&mut self.unknown, &mut self.counts.unknown),
            };
            add_range(set, *range);
            *total += range.count();

            if *ack == Ack::Acked {
                add_range(&mut self.fresh, *range);
            }
            if matches!(ack, Ack::Acked | Ack::AckedWithWarning) {
                self.acked_wal.record_acks(range.count());
            }
        }
    }

    /// How many writes were acknowledged without a warning since the last sample of the primary, and may be guaranteed.
    pub(crate) fn undecided_count(&self) -> u64 {
        count_ids(&self.fresh)
    }

    /// At a sample of the primary, decides whether the writes acknowledged since the last one are guaranteed. Returns
    /// whether any is.
    pub(crate) fn resolve_guarantee(&mut self, is_guaranteed: bool) -> bool {
        let fresh = std::mem::take(&mut self.fresh);
        if is_guaranteed {
            add_all(&mut self.guaranteed, &fresh);
        }
        is_guaranteed && !fresh.is_empty()
    }

    /// Records that another node has become the primary. It will never be known whether the writes were guaranteed that
    /// were acknowledged since the old primary's last sample.
    pub(crate) fn record_primary_change(&mut self) {
        self.acked_wal = AckedWal::default();
        self.acked_by_earlier_primaries = self.acked.clone();
        add_all(&mut self.open, &std::mem::take(&mut self.fresh));
    }

    /// Voids the guarantee of all writes so far, because an election doesn't cover them (`why`). The writes that were
    /// acknowledged since the primary's last sample are included only if `record_primary_change` was called first.
    pub(crate) fn void_guarantees(&mut self, why: &str) {
        let guaranteed = std::mem::take(&mut self.guaranteed);
        let perhaps_guaranteed = std::mem::take(&mut self.open);
        let voided = ids_union(&guaranteed, &perhaps_guaranteed);
        if !voided.is_empty() {
            add_all(self.voided.entry(why.to_owned()).or_default(), &voided);
        }
    }

    /// Records that a split brain (`why`) explains the loss of any write that the current primary was sent.
    pub(crate) fn record_split_brain(&mut self, why: &str) {
        let writes = ids_difference(&self.tried, &self.acked_by_earlier_primaries);
        add_all(self.voided.entry(why.to_owned()).or_default(), &writes);
    }

    /// Records that a former primary has acknowledged the latest writes. A split brain (`why`) explains their loss.
    pub(crate) fn record_acks_of_former_primary(&mut self, why: String) {
        add_all(self.voided.entry(why).or_default(), &self.fresh);
    }

    /// Acknowledged writes of which it isn't known whether they were guaranteed.
    pub(crate) fn ids_with_unknown_guarantee(&self) -> WriteIds {
        ids_union(&self.open, &self.fresh)
    }

    pub fn counts(&self) -> LedgerCounts {
        let counts = self.counts;
        let answered = counts.acked + counts.acked_with_warning + counts.failed + counts.unknown;
        LedgerCounts {
            pending: counts.tried.saturating_sub(answered),
            ..counts
        }
    }

    /// Whether every answer belongs to a write that was tried, and no write has two answers.
    pub fn is_consistent(&self) -> bool {
        let answers = [&self.acked, &self.warned, &self.failed, &self.unknown];
        let total: u64 = answers.iter().map(|ids| count_ids(ids)).sum();
        let union = answers.iter().fold(WriteIds::new(), |all, ids| ids_union(&all, ids));
        let counts = self.counts;

        count_ids(&union) == total
            && ids_difference(&union, &self.tried).is_empty()
            && total == counts.acked + counts.acked_with_warning + counts.failed + counts.unknown
            && count_ids(&self.tried) == counts.tried
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    fn one(client: u32, seq: u64) -> IdRange {
        IdRange {
            client,
            first: seq,
            last: seq,
        }
    }

    proptest! {
        /// Against a map from id to answer, the plainest ledger there is.
        #[test]
        fn ledger_agrees_with_a_plain_map(events in prop::collection::vec((0u32..4, 0u8..6, any::<bool>()), 0..300)) {
            let mut ledger = Ledger::default();
            let mut naive = HashMap::<(u32, u64), Option<Ack>>::new();
            let mut next = HashMap::<u32, u64>::new();
            let mut guaranteed = 0;
            let mut fresh = 0;
            for (client, what, keep) in events {
                let seq = next.entry(client).or_insert(1);
                let ack = match what {
                    0 => Ack::Acked,
                    1 => Ack::AckedWithWarning,
                    2 => Ack::Failed,
                    3 => Ack::Unknown,
                    _ => {
                        ledger.resolve_guarantee(keep);
                        guaranteed += if keep { fresh } else { 0 };
                        fresh = 0;
                        continue;
                    }
                };

                ledger.record_attempts(&[one(client, *seq)]);
                naive.insert((client, *seq), None);
                if keep {
                    ledger.record_acks(&[(one(client, *seq), ack)]);
                    naive.insert((client, *seq), Some(ack));
                    fresh += u64::from(ack == Ack::Acked);
                }
                *seq += 1;
            }

            let count_of = |ack| naive.values().filter(|a| **a == ack).count() as u64;
            prop_assert_eq!(ledger.counts(), LedgerCounts {
                tried: naive.len() as u64,
                acked: count_of(Some(Ack::Acked)),
                acked_with_warning: count_of(Some(Ack::AckedWithWarning)),
                failed: count_of(Some(Ack::Failed)),
                unknown: count_of(Some(Ack::Unknown)),
                pending: count_of(None),
            });
            prop_assert!(ledger.is_consistent());
            prop_assert_eq!((count_ids(&ledger.guaranteed), count_ids(&ledger.ids_with_unknown_guarantee())), (guaranteed, fresh));
        }
    }

    #[test]
    fn voided_guarantees_are_grouped_by_reason() {
        let mut ledger = Ledger::default();
        let acked = |ledger: &mut Ledger, seq: u64| {
            ledger.record_attempts(&[one(1, seq)]);
            ledger.record_acks(&[(one(1, seq), Ack::Acked)]);
        };
        acked(&mut ledger, 1);
        ledger.resolve_guarantee(true);
        acked(&mut ledger, 2);
        ledger.void_guarantees("the rule had changed");
        assert_eq!(
            (
                count_ids(&ledger.guaranteed),
                count_ids(&ledger.ids_with_unknown_guarantee())
            ),
            (0, 1),
            "the last one is of the new rule"
        );
        ledger.record_primary_change();
        ledger.void_guarantees("s2 was ahead");
        assert_eq!(
            (
                count_ids(&ledger.guaranteed),
                count_ids(&ledger.ids_with_unknown_guarantee())
            ),
            (0, 0)
        );
        let ended: Vec<(&str, u64)> = ledger
            .voided
            .iter()
            .map(|(why, ids)| (why.as_str(), count_ids(ids)))
            .collect();
        assert_eq!(ended, [("s2 was ahead", 1), ("the rule had changed", 1)]);
    }

    #[test]
    fn ack_without_attempt_is_inconsistent() {
        let mut ledger = Ledger::default();
        ledger.record_acks(&[(one(1, 1), Ack::Acked)]);
        assert!(!ledger.is_consistent());
    }
}
