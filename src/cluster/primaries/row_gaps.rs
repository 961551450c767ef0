//! Rows that one primary has and another will never get.
//!
//! A [`RowGap`] begins when a group fails over, while its former primary runs, when `verify` finds such rows, or when a
//! primary can't be compared after a conflict between two others. `verify` counts those of the lab's clients, and `diff`
//! those of all published tables. The gap ends when `diff` or `resolve` finds all tables equal. A `verify` is enough if
//! only the lab's clients had written before the failover.

use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::{ALL_TABLES, DiffResult, ITEMS};
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_data::work::write_ids::{WriteIds, count_ids, ids_difference, ids_intersection};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::journal::EntryKind;
use crate::work::verdict::Verification;
use crate::{Cluster, Model, ModelMut, Shared};

/// A known or possible difference between the primaries of two groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowGap {
    pub sides: [GroupName; 2],
    /// The group whose failover it follows from.
    pub failed_over: Option<GroupName>,
    /// The former primary that has run again, if that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_primary: Option<NodeName>,
    /// Whether the only reason is a conflict or a repair, after which they couldn't be compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_after_conflict: bool,
    since: Stamp,
    /// How many of the other's rows each side is known to lack.
    pub missing: [u64; 2],
    /// The comparison of all tables that has confirmed it.
    pub diff: Option<DiffResult>,
    /// Whether rows may differ that `verify` doesn't read.
    needs_diff: bool,
}

impl RowGap {
    fn new(sides: [&GroupName; 2], since: Stamp) -> Self {
        Self {
            sides: sides.map(Clone::clone),
            failed_over: None,
            former_primary: None,
            is_after_conflict: false,
            since,
            missing: [0; 2],
            diff: None,
            needs_diff: false,
        }
    }

    pub fn is_between(&self, groups: [&GroupName; 2]) -> bool {
        groups.iter().all(|group| self.sides.contains(group))
    }
}

/// Rows of the lab's clients that a `verify` found on one primary, and that will never reach another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UndeliveredRows {
    pub present_on: NodeName,
    pub missing_on: NodeName,
    pub rows: u64,
}

impl UndeliveredRows {
    pub fn describe(&self) -> String {
        let rows = count_with_noun(self.rows, "row");
        format!("{rows} on {} will never reach {}", self.present_on, self.missing_on)
    }
}

impl Shared {
    /// The gaps between groups that are meant to have each other's rows. One is kept during a `leave`.
    pub fn current_gaps(&self) -> impl Iterator<Item = &RowGap> {
        self.row_gaps.iter().filter(|gap| self.are_linked(gap.sides.each_ref()))
    }

    fn take_gap(&mut self, groups: [&GroupName; 2]) -> Option<RowGap> {
        let index = self.row_gaps.iter().position(|gap| gap.is_between(groups))?;
        Some(self.row_gaps.remove(index))
    }

    fn has_subscription(&self, from: &GroupName, to: &GroupName) -> bool {
        self.subscriptions
            .iter()
            .any(|plan| plan.from == *from && plan.to == *to)
    }

    /// Whether either group gets the other's writes.
    fn are_linked(&self, [a, b]: [&GroupName; 2]) -> bool {
        self.has_subscription(a, b) || self.has_subscription(b, a)
    }

    /// Whether each gets the other's writes, as `diff` and `resolve` require.
    pub fn exchange_writes(&self, [a, b]: [&GroupName; 2]) -> bool {
        self.has_subscription(a, b) && self.has_subscription(b, a)
    }

    /// Whether both groups get every other group's rows without delay. Otherwise, `diff` takes a third group's rows in
    /// transit for a difference, and after a `resolve` they would arrive as duplicates.
    pub fn are_up_to_date(&self, groups: [&GroupName; 2]) -> bool {
        let mut incoming = self
            .subscription_status
            .iter()
            .filter(|status| groups.contains(&&status.to));
        incoming.all(|status| {
            let [from, to] = [&status.publisher, &status.subscriber].map(|node| node.clone().into());
            let is_held_up = if groups.contains(&&status.from) {
                self.links.is_cut(&from, &to)
            } else {
                self.links.has_fault(&from, &to)
            };
            status.state.is_healthy() && !is_held_up
        })
    }

    /// Forgets how much two groups differ, because some of their tables have been repaired.
    pub fn record_partial_repair(&mut self, groups: [&GroupName; 2]) {
        for gap in self.row_gaps.iter_mut().filter(|gap| gap.is_between(groups)) {
            gap.missing = [0; 2];
            gap.needs_diff |= gap.diff.take().is_some();
        }
    }

    /// Records that a group's rows may now differ from those of the groups that it exchanges writes with.
    pub fn suspect_gaps(&mut self, group: &GroupName, failed_over: Option<&GroupName>) {
        for other in self.group_names.clone() {
            if self.are_linked([group, &other]) {
                self.take_gap([group, &other]);
                self.row_gaps.push(RowGap {
                    failed_over: failed_over.cloned(),
                    needs_diff: self.other_writers.last_active_at.is_some() && self.exchange_writes([group, &other]),
                    ..RowGap::new([group, &other], self.now)
                });
            }
        }
    }

    /// Records the comparison with a further group that has followed a conflict or a repair. `tables` is None for the
    /// lab's own.
    pub fn record_further_comparison(&mut self, sides: [&GroupName; 2], tables: Option<&str>, diff: &DiffResult) {
        if tables == Some(ALL_TABLES) {
            self.record_full_diff(sides, diff, None);
        }
        self.end_doubt_after_conflict(sides, tables, diff);

        if !diff.is_conclusive() && !self.row_gaps.iter().any(|gap| gap.is_between(sides)) {
            self.row_gaps.push(RowGap {
                is_after_conflict: true,
                needs_diff: true,
                ..RowGap::new(sides, self.now)
            });
        }
    }

    /// A comparison of the lab's own table shows what a conflict has left. If that differs, it has a finding of its own.
    pub fn end_doubt_after_conflict(&mut self, sides: [&GroupName; 2], tables: Option<&str>, diff: &DiffResult) {
        if diff.is_conclusive() && tables.is_none_or(|tables| tables == ITEMS) {
            self.row_gaps
                .retain(|gap| !(gap.is_after_conflict && gap.diff.is_none() && gap.is_between(sides)));
        }
    }

    /// Records a comparison of all published tables. `replaced` is the side whose rows a `resolve` has just changed.
    pub fn record_full_diff(&mut self, sides: [&GroupName; 2], diff: &DiffResult, replaced: Option<&GroupName>) {
        let Some(mut gap) = self.take_gap(sides) else { return };
        // The repair isn't replicated, so a third primary still has what this side had before.
        if let Some(replaced) = replaced {
            self.suspect_gaps(replaced, gap.failed_over.as_ref());
            self.take_gap(sides);
        }

        gap.diff = None;
        if diff.has_diverged() && self.are_up_to_date(sides) {
            gap.sides = sides.map(Clone::clone);
            gap.missing = diff.missing;
            gap.diff = Some(diff.clone());
        }
        if !diff.has_converged() {
            self.row_gaps.push(gap);
        }
    }
}

impl Model<'_> {
    /// Whether this group's rows differ from another's, or may.
    pub fn has_row_gap(self) -> bool {
        let mut sides = self.shared.current_gaps().flat_map(|gap| &gap.sides);
        sides.any(|side| Some(side) == self.group_name.as_ref())
    }
}

impl ModelMut<'_> {
    /// A former primary still has its subscriptions. While it runs, it can take a publisher's slot and confirm changes
    /// that its successor then never gets, so each comparison until it stops is out of date at once.
    pub fn suspect_gaps_from_former_primary(&mut self) {
        let Some(group) = self.group_name.clone() else { return };
        let former = self.rival_primaries().find(|rival| rival.is_primary_now());
        let Some(former) = former.map(|node| node.name.clone()) else {
            return;
        };

        self.shared.suspect_gaps(&group, Some(&group));
        for gap in self.shared.row_gaps.iter_mut().filter(|gap| gap.sides.contains(&group)) {
            gap.former_primary = Some(former.clone());
        }
    }
}

/// The writes of `from` that `to` has confirmed, or that were never sent to it, and that only `from` has.
pub(super) fn skipped_writes(from: Model, to: Model) -> Option<WriteIds> {
    let passed = &from.delivery_to(to)?.passed.ids;
    let absent = ids_difference(
        &from.verification.as_ref()?.own_rows,
        &to.verification.as_ref()?.foreign,
    );
    Some(ids_intersection(&absent, passed))
}

/// The rows on `holder` that `other` will never get: the holder's own, and those that the other has lost in a failover.
fn undelivered_rows(holder: Model, other: Model) -> Option<UndeliveredRows> {
    let is_read = |reading: &&Verification| reading.evaluated;
    let of_holder = holder.group.verification.as_ref().filter(is_read)?;
    let of_other = other.group.verification.as_ref().filter(is_read)?;
    let lost = ids_intersection(&of_other.absent_rows, &of_holder.foreign);
    Some(UndeliveredRows {
        present_on: of_holder.primary.clone()?,
        missing_on: of_other.primary.clone()?,
        rows: count_ids(&lost) + count_ids(&skipped_writes(holder, other).unwrap_or_default()),
    })
}

/// Compares two groups that a `verify` has just read, and adds the result to both verdicts.
pub(super) fn record_reading(cluster: &mut Cluster, mut names: [&GroupName; 2]) {
    // The advice mustn't depend on which group was read first.
    names.sort();
    let [Some(first), Some(second)] = names.map(|name| cluster.group_index_by_name(name)) else {
        return;
    };
    let [a, b] = [first, second].map(|number| cluster.group_at(number));
    let (Some(on_a), Some(on_b)) = (undelivered_rows(b, a), undelivered_rows(a, b)) else {
        return;
    };
    let deliveries = [a.delivery_to(b), b.delivery_to(a)].into_iter().flatten();
    let complete_until = deliveries.map(|delivery| delivery.passed.at).min();

    let has_hidden_rows = a.has_long_waits() || b.has_long_waits();

    let shared = &mut cluster.shared;
    let missing = [on_a.rows, on_b.rows];
    let gap = match shared.take_gap(names) {
        Some(gap) if gap.diff.is_some() => Some(gap),
        Some(gap) if gap.needs_diff || has_hidden_rows || complete_until < Some(gap.since) || missing != [0; 2] => {
            Some(RowGap {
                sides: names.map(Clone::clone),
                missing,
                ..gap
            })
        }
        None if missing != [0; 2] => Some(RowGap {
            missing,
            ..RowGap::new(names, complete_until.unwrap_or_default())
        }),
        _ => None,
    };
    let may_differ = gap.is_some();
    shared.row_gaps.extend(gap);

    let undelivered: Vec<_> = [on_a, on_b].into_iter().filter(|rows| rows.rows > 0).collect();
    for rows in &undelivered {
        let text = format!("{}; `why` shows the cause and the repair", rows.describe());
        shared.log(EntryKind::Subscription, Tone::Warn, text);
    }
    for number in [first, second] {
        if let Some(verification) = &mut cluster.groups[number].verification {
            verification.undelivered.extend_from_slice(&undelivered);
            verification.primaries_may_differ |= may_differ;
        }
    }
}
