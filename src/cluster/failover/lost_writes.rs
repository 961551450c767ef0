//! Assigns each write that `verify` misses to the change of the primary that lost it.
//!
//! That is the last change whose old primary had the write. The lab knows on which timeline each write was
//! acknowledged, and how much of that timeline each primary had (`reach.rs`), so it needs no `verify` between two
//! changes. The exception is a standby that missed the first failover, and is promoted in the second one.
//!
//! # Example
//!
//! p acknowledges 134 writes on timeline 1 that never reach s2. s2 is promoted, and later replaced by s1. Both have
//! timeline 1 up to the same fork, so the second failover can't have lost those writes. The first one did.

use replab_data::Stamp;
use replab_data::work::write_ids::{WriteIds, add_all, count_ids, ids_difference, ids_intersection};
use serde::{Deserialize, Serialize};

use crate::failover::primary_change::PrimaryChange;
use crate::failover::reach::Reach;
use crate::work::loss_estimate::LossEstimate;
use crate::work::verdict::Verification;
use crate::{Group, Node};

/// The acknowledged writes that one change has lost, and that the primary was missing at the last `verify`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedLoss {
    pub writes: WriteIds,
    /// Writes that this change or an earlier one has lost. No server that could tell has been read.
    pub perhaps_earlier: WriteIds,
    /// How many writes of the lab's clients, answered or not, had been found beyond the fork by then.
    pub writes_in_wal: u64,
}

impl CountedLoss {
    pub fn at_most(&self) -> u64 {
        count_ids(&self.writes) + count_ids(&self.perhaps_earlier)
    }
}

/// The acknowledged writes that were lost before the last change of the primary, and are still missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierLoss {
    pub writes: u64,
    /// Whether `verify` has counted them all. Otherwise the number is an estimate.
    pub is_counted: bool,
    /// When that was, if it was a single change.
    pub at: Option<Stamp>,
}

impl Group {
    /// Updates every change with the result of a `verify` that has read the present primary, and completes that result.
    pub fn assign_lost_writes(&mut self, verification: &mut Verification) {
        self.place_writes_of_primary();
        let Some(history) = self.last_primary_history() else {
            return;
        };

        let mut losses = vec![CountedLoss::default(); self.primary_changes.len()];
        let mut unassigned = verification.lost_ids.clone();
        for (&timeline, writes) in &self.ledger.timeline_writes.by_timeline {
            if self.reach_of_history(history, timeline) < Reach::All {
                let lost = ids_intersection(&unassigned, writes);
                unassigned = ids_difference(&unassigned, &lost);
                self.assign_writes_of_timeline(timeline, lost, verification, &mut losses);
            }
        }
        for (index, mut loss) in losses.into_iter().enumerate() {
            let in_wal = self.transactions_lost_by(&self.primary_changes[index]);
            loss.writes_in_wal = in_wal.map_or(0, |count| count.client_writes);
            self.primary_changes[index].counted = Some(loss);
        }

        // What no change explains was deleted, or lost in a crash, and any server may still have that.
        if unassigned.is_empty() {
            let never_had_them = |node: &&Node| !self.may_have_any(node, &verification.lost_ids);
            let unread = verification.unread.iter().filter_map(|name| self.node(name));
            verification.unread_without_them = unread.filter(never_had_them).map(|node| node.name.clone()).collect();
        }

        let last = self.primary_changes.last().and_then(|change| change.counted.as_ref());
        if let Some(last) = last.filter(|last| last.perhaps_earlier.is_empty())
            && self.earlier_loss().is_some()
        {
            verification.lost_by_last_change = Some(count_ids(&last.writes));
        }
    }

    /// Goes back through the changes, until it finds a primary that had the `lost` writes.
    fn assign_writes_of_timeline(
        &self,
        timeline: usize,
        mut lost: WriteIds,
        verification: &Verification,
        losses: &mut [CountedLoss],
    ) {
        for (index, change) in self.primary_changes.iter().enumerate().rev() {
            let Some(old_reach) = self.reach_if_shortened(change, timeline) else {
                continue;
            };

            let earlier = &self.primary_changes[..index];
            let had = match &change.missing_before {
                Some(missing) => Some(ids_difference(&lost, missing)),
                None if old_reach == Reach::All || !self.may_have_lost_from(earlier, timeline) => Some(lost.clone()),
                None => self.writes_found_on_old_primary(change, verification),
            };
            let Some(had) = had else {
                return add_all(&mut losses[index].perhaps_earlier, &lost);
            };

            add_all(&mut losses[index].writes, &ids_intersection(&lost, &had));
            lost = ids_difference(&lost, &had);
        }
    }

    /// How much of a timeline the old primary had, if the new one has less.
    fn reach_if_shortened(&self, change: &PrimaryChange, timeline: usize) -> Option<Reach> {
        let old = self.reach_of_history(change.old_history?, timeline);
        let new = self.reach_of_history(change.history?, timeline);
        (old > new && !self.is_lossless_switchover(change)).then_some(old)
    }

    fn may_have_lost_from(&self, changes: &[PrimaryChange], timeline: usize) -> bool {
        changes.iter().any(|change| {
            self.reach_if_shortened(change, timeline).is_some()
                && self.estimate_loss_by(change) != LossEstimate::Nothing
        })
    }

    /// The lost writes that the old primary has; None if it wasn't read, or has other data by now.
    fn writes_found_on_old_primary(&self, change: &PrimaryChange, verification: &Verification) -> Option<WriteIds> {
        let old = self.node(change.old.as_ref()?)?;
        let was_read = verification.nodes.contains_key(&old.name) && !verification.unread.contains(&old.name);
        let held = verification.held.get(&old.name);
        (was_read && old.history == change.old_history).then(|| held.cloned().unwrap_or_default())
    }

    /// Whether a server's history allows it to have any of these writes, which the primary lacks.
    pub fn may_have_any(&self, node: &Node, lost: &WriteIds) -> bool {
        let Some((own, primary)) = node.history.zip(self.last_primary_history()) else {
            return true;
        };
        let mut timelines = self.ledger.timeline_writes.by_timeline.iter();
        timelines.any(|(&timeline, writes)| {
            let primarys_reach = self.reach_of_history(primary, timeline);
            let may_have_more = primarys_reach == Reach::All || self.reach_of_history(own, timeline) > primarys_reach;
            may_have_more && !ids_intersection(writes, lost).is_empty()
        })
    }

    /// What the changes before the last one have lost; None if they are not known to have lost anything.
    pub fn earlier_loss(&self) -> Option<EarlierLoss> {
        let (_, earlier) = self.primary_changes.split_last()?;
        let losses = earlier
            .iter()
            .filter(|change| !self.is_undone(change))
            .filter_map(|change| {
                let writes = match (&change.counted, self.estimate_loss_by(change)) {
                    (Some(counted), _) => counted.at_most(),
                    (None, LossEstimate::About(writes) | LossEstimate::AtLeast(writes)) => writes,
                    (None, _) => 0,
                };
                let is_certain = change
                    .counted
                    .as_ref()
                    .is_none_or(|loss| loss.perhaps_earlier.is_empty());
                (writes > 0).then_some(EarlierLoss {
                    writes,
                    is_counted: change.counted.is_some(),
                    at: is_certain.then_some(change.at),
                })
            });

        losses.reduce(|sum, loss| EarlierLoss {
            writes: sum.writes + loss.writes,
            is_counted: sum.is_counted && loss.is_counted,
            at: None,
        })
    }

    /// Whether a later change has brought back WAL that this one left behind, and no `verify` has counted again.
    fn is_undone(&self, change: &PrimaryChange) -> bool {
        let is_recounted = self.primary_changes.last().is_some_and(|last| last.counted.is_some());
        let reach = |history: Option<usize>| Some(self.reach_of_history(history?, change.old_history?));
        !is_recounted && reach(self.last_primary_history()) > reach(change.history)
    }

    /// The last change that has left this server's history behind.
    pub fn change_that_abandoned(&self, node: &Node) -> Option<&PrimaryChange> {
        let history = node.history.filter(|own| Some(*own) != self.last_primary_history())?;
        let mut changes = self.primary_changes.iter();
        changes.rfind(|change| change.old_history == Some(history))
    }
}
