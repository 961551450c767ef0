//! Compares what the lab says about each change of the primary with SQL.
//!
//! After each step, SQL shows which acknowledged writes the primary is missing. A write that was present at one reading,
//! and has been missing ever since, was lost by a change between that reading and the next. The lab must agree, although
//! it only reads the rows when `verify` is run.

use std::ops::Range;
use std::time::Duration;

use replab_cluster::failover::lost_writes::CountedLoss;
use replab_cluster::work::loss_estimate::LossEstimate;
use replab_cluster::work::loss_status::{ClientLoss, Loss};
use replab_control::diagnosis::situation::Situation;
use replab_data::work::write_ids::{WriteIds, count_ids, ids_difference, ids_intersection, ids_union};
use replab_lab::LabModel;

use super::Walk;
use super::outcome::{SELECT_WRITES, parse_writes};

const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// Writes that went missing between two readings.
#[derive(Clone, Debug)]
struct Batch {
    writes: WriteIds,
    /// The indexes of the changes that may have lost them.
    changes: Range<usize>,
}

/// What SQL has shown of one group.
#[derive(Clone, Debug, Default)]
pub struct LossHistory {
    /// The writes that are missing now.
    batches: Vec<Batch>,
    /// How many changes there had been at the last reading.
    changes: usize,
    /// Whether a former primary could acknowledge writes since then. Those belong to the change that replaced it.
    had_rival: bool,
}

impl LossHistory {
    fn record(&mut self, missing: &WriteIds, changes: usize, has_rival: bool) {
        let mut new = missing.clone();
        for batch in &mut self.batches {
            batch.writes = ids_intersection(&batch.writes, missing);
            new = ids_difference(&new, &batch.writes);
            // One change may have brought them back, and the next one lost them again.
            if changes > self.changes + 1 {
                batch.changes.end = changes;
            }
        }

        let first = if self.had_rival || has_rival { 0 } else { self.changes };
        self.batches.push(Batch {
            writes: new,
            changes: first..changes,
        });
        self.changes = changes;
        self.had_rival = has_rival;
    }

    fn writes_of(&self, is_wanted: impl Fn(&Range<usize>) -> bool) -> WriteIds {
        let batches = self.batches.iter().filter(|batch| is_wanted(&batch.changes));
        batches.fold(WriteIds::new(), |all, batch| ids_union(&all, &batch.writes))
    }

    /// The writes that only this change can have lost.
    fn surely_lost_by(&self, index: usize) -> WriteIds {
        self.writes_of(|changes| *changes == (index..index + 1))
    }

    /// `counted` has each change's loss, among the writes that `verify` has found `lost`.
    fn contradiction(&self, counted: &[CountedLoss], lost: &WriteIds) -> Option<String> {
        let mut perhaps = WriteIds::new();
        for (index, change) in counted.iter().enumerate().rev() {
            let wrong = ids_difference(&change.writes, &self.writes_of(|changes| changes.contains(&index)));
            if !wrong.is_empty() {
                return Some(format!("change {index} didn't lose {wrong:?}"));
            }

            perhaps = ids_union(&perhaps, &change.perhaps_earlier);
            let expected = ids_intersection(&self.surely_lost_by(index), lost);
            let omitted = ids_difference(&expected, &ids_union(&change.writes, &perhaps));
            if !omitted.is_empty() {
                return Some(format!("change {index} also lost {omitted:?}"));
            }
        }
        None
    }

    /// `own` and `earlier` are what the state line says about the last change, and about those before it.
    fn contradiction_in_state_line(
        &self,
        own: ClientLoss,
        earlier: Option<u64>,
        lost: Option<&WriteIds>,
    ) -> Option<String> {
        let index = self.changes - 1;
        let among_lost =
            |writes: WriteIds| count_ids(&lost.map_or(writes.clone(), |lost| ids_intersection(&writes, lost)));
        let least = among_lost(self.surely_lost_by(index));
        let most = count_ids(&self.writes_of(|changes| changes.contains(&index)));
        let most_earlier = count_ids(&self.writes_of(|changes| changes.start < index));

        let is_true = match own {
            ClientLoss::Counted(writes) => (least..=most).contains(&writes),
            ClientLoss::CountedWithEarlier(writes) => (least..=most + most_earlier).contains(&writes),
            ClientLoss::Estimated(LossEstimate::Nothing | LossEstimate::NothingIfSynchronous) => least == 0,
            ClientLoss::Estimated(_) => true,
        };
        let is_earlier_true = lost.is_none() || earlier.is_none_or(|writes| writes <= most_earlier);
        (!is_true || !is_earlier_true)
            .then(|| format!("{own:?} and {earlier:?} earlier, but SQL has {least} to {most}"))
    }
}

fn has_rival(group: LabModel) -> bool {
    let mut others = group
        .members()
        .filter(|node| group.primary.as_ref() != Some(&node.name));
    others.any(|node| node.is_primary() && !node.is_down())
}

impl Walk {
    /// A group is left out while its primary can't be read, or is changing.
    pub(super) async fn compare_losses_with_sql(&mut self) {
        for number in 0..self.lab().group_count() {
            let group = self.lab().group_at(number);
            let changes = group.primary_changes.len();
            let acknowledged = ids_union(&group.ledger.acked, &group.ledger.warned);
            let names: Vec<String> = group.members().map(|node| node.name.to_string()).collect();
            let rows = self.harness.psql_of_all(&names, SELECT_WRITES, READ_TIMEOUT).await;

            let group = self.harness.session.lab.group_at(number);
            let history = self.losses.entry(number).or_default();
            history.had_rival |= has_rival(group);
            let is_stable = group.primary_changes.len() == changes && !group.primary_may_change();
            let primary = group.primary_node().filter(|node| node.accepts_writes() && is_stable);
            let Some((_, text)) = rows
                .iter()
                .find(|(name, _)| primary.is_some_and(|node| node.name.as_str() == name))
            else {
                continue;
            };
            let missing = ids_difference(&acknowledged, &parse_writes(text));
            history.record(&missing, changes, has_rival(group));

            if let Some(text) = find_false_statement(group, history, &missing, &rows) {
                let history = history.clone();
                self.fail(&format!("false statement about a loss: {text}\n{history:?}"));
            }
        }
    }
}

/// `rows` has the writes on each server that has answered.
fn find_false_statement(
    group: LabModel,
    history: &LossHistory,
    missing: &WriteIds,
    rows: &[(String, String)],
) -> Option<String> {
    for (name, text) in rows {
        let node = group.nodes.iter().find(|node| node.name.as_str() == name)?;
        let held = ids_intersection(&parse_writes(text), missing);
        if !held.is_empty() && node.is_responding() && !group.may_have_any(node, &held) {
            return Some(format!("{name} is said not to have {held:?}"));
        }
    }

    let lost = group.current_verification().map(|verification| &verification.lost_ids);
    let counted: Option<Vec<CountedLoss>> = group
        .primary_changes
        .iter()
        .map(|change| change.counted.clone())
        .collect();
    if let Some((counted, lost)) = counted.zip(lost)
        && let Some(text) = history.contradiction(&counted, lost)
    {
        return Some(text);
    }

    let (failover, own) = match group.situation() {
        Situation::LostWrites(Some(failover), work) => (failover, work.writes),
        Situation::FailedOver(failover, Some(Loss::Nothing(_))) => (failover, ClientLoss::Counted(0)),
        _ => return None,
    };
    history.contradiction_in_state_line(own, failover.earlier_loss.map(|loss| loss.writes), lost)
}

#[lab_test(ci)]
fn a_loss_that_is_blamed_on_the_wrong_change_is_noticed() {
    let writes = |first: u64, last: u64| WriteIds::from([(1, [(first, last)].into_iter().collect())]);
    let counted = |writes: WriteIds| CountedLoss {
        writes,
        ..CountedLoss::default()
    };
    let lost = writes(1, 15);
    let mut history = LossHistory::default();
    history.record(&writes(1, 10), 1, false);
    history.record(&lost, 2, false);

    assert_eq!(
        history.contradiction(&[counted(writes(1, 10)), counted(writes(11, 15))], &lost),
        None
    );
    for wrong in [
        [counted(WriteIds::new()), counted(writes(1, 15))],
        [counted(writes(1, 15)), counted(WriteIds::new())],
        [counted(writes(1, 10)), counted(writes(11, 14))],
    ] {
        assert!(history.contradiction(&wrong, &lost).is_some(), "{wrong:?}");
    }

    for (own, earlier, is_true) in [
        (ClientLoss::Counted(5), Some(10), true),
        (ClientLoss::Counted(15), None, false),
        (ClientLoss::Counted(5), Some(15), false),
        (ClientLoss::Estimated(LossEstimate::Nothing), Some(10), false),
    ] {
        let found = history.contradiction_in_state_line(own, earlier, Some(&lost));
        assert_eq!(found.is_none(), is_true, "{own:?} {earlier:?}");
    }
}
