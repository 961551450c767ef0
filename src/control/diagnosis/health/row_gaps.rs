//! Do the primaries still have the same rows, after one of their groups has failed over?

use std::collections::BTreeSet;

use replab_cluster::Node;
use replab_cluster::command::SharedRowsCommand;
use replab_cluster::primaries::row_gaps::{RowGap, UndeliveredRows};
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::{ALL_TABLES, DiffResult, ITEMS};
use replab_data::text::{count_with_noun, joined};

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Finding, Subject};

impl<'a> Diagnoser<'a> {
    pub(super) fn check_row_gaps(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        for gap in self
            .shared
            .current_gaps()
            .filter(|gap| !self.is_listed_as_difference(gap))
        {
            found.extend(self.finding_for_gap(node, gap));
        }
    }

    fn primaries_of(self, gap: &RowGap) -> Option<[&'a NodeName; 2]> {
        let [one, other] = gap.sides.each_ref().map(|group| self.shared.primaries.get(group));
        Some([one?, other?])
    }

    fn finding_for_gap(self, node: &'a Node, gap: &RowGap) -> Option<Finding<'a>> {
        let primaries = self.primaries_of(gap)?;
        let side = primaries.iter().position(|name| **name == node.name)?;
        let symptom = if gap.missing[side] > 0 {
            Symptom::RowsMissing
        } else if gap.missing == [0; 2] && side == 0 {
            Symptom::RowsMayDiffer
        } else {
            return None;
        };

        let other = primaries[1 - side];
        Some(Finding {
            node,
            symptom,
            subject: Subject::SharedRows(other),
            peer: Some(other),
            cause: self.explain_gap(gap)?.into(),
        })
    }

    /// None while one of the groups has no primary.
    pub(super) fn explain_gap(self, gap: &RowGap) -> Option<Analysis> {
        let primaries = self.primaries_of(gap)?;
        let mut analysis = match (&gap.former_primary, &gap.failed_over) {
            (Some(former), _) => explained(
                CauseName::GroupFailover,
                format!(
                    "{former} has run as a second primary, with the same subscriptions as its group's primary. It may \
                     have used their slots, and a publisher doesn't send changes again that were confirmed once."
                ),
            ),
            (None, Some(group)) => explained(
                CauseName::GroupFailover,
                format!(
                    "Group {group} has failed over. A subscription has its own synchronous_commit, which is off by \
                     default. Unless that is on and there is a synchronous rule, a primary confirms incoming rows \
                     before its standby has them, and they aren't sent again. The old primary may also have sent out \
                     rows that its standby never got."
                ),
            ),
            (None, None) if gap.is_after_conflict => explained(
                CauseName::ConflictNotCompared,
                "One of them wasn't part of a conflict or a repair, and couldn't be compared afterwards. It may have got \
                 the conflicting writes in another order, and a repair isn't replicated.",
            ),
            (None, None) => explained(
                CauseName::RowsNotSent,
                "A publisher doesn't send a transaction that was skipped, or that is older than the subscription's slot.",
            ),
        };
        for side in [0, 1].into_iter().filter(|side| gap.missing[*side] > 0) {
            let rows = UndeliveredRows {
                missing_on: primaries[side].clone(),
                present_on: primaries[1 - side].clone(),
                rows: gap.missing[side],
            };
            analysis.evidence.push(rows.describe());
        }

        let sides = gap.sides.each_ref();
        if !self.shared.exchange_writes(sides) {
            analysis.explanation += " `verify` counts the missing rows. Copy them by hand, and then run it again.";
            return Some(analysis);
        }
        if !self.shared.are_up_to_date(sides) {
            analysis.explanation +=
                " Heal their links and repair their subscriptions before you compare them with `diff`.";
            return Some(analysis);
        }

        let (command, advice) = match &gap.diff {
            Some(diff) => advise_resolve(&gap.sides, diff, primaries),
            None => advise_diff(gap),
        };
        analysis.explanation += &advice;
        Some(analysis.with_lab_command(Some(command)))
    }
}

fn advise_diff(gap: &RowGap) -> (SharedRowsCommand, String) {
    let diff = SharedRowsCommand::Diff {
        sides: gap.sides.clone(),
        table: None,
    };
    let text = format!(
        " `resolve` keeps one side, and discards the rows that only the other has, so look at them with `{diff}` first."
    );
    (diff, text)
}

/// Keeps the side with more rows, or else the one with the first name. With a fixed order like this, repairing one pair
/// after another ends with equal copies.
pub(super) fn advise_resolve(
    sides: &[GroupName; 2],
    diff: &DiffResult,
    primaries: [&NodeName; 2],
) -> (SharedRowsCommand, String) {
    let kept = usize::from((diff.missing[1], &sides[1]) < (diff.missing[0], &sides[0]));
    let resolve = SharedRowsCommand::Resolve {
        sides: sides.clone(),
        keep: sides[kept].clone(),
        table: selection_of(&diff.differing_and_clean_tables().0),
    };

    let replaced = primaries[1 - kept];
    let discarded = diff.missing[kept];
    let changed = diff.differing.saturating_sub(diff.missing.iter().sum());
    let cost = if diff.is_incomplete || diff.changing > 0 {
        format!("every row and every change that only {replaced} has; `diff` couldn't count them all")
    } else if discarded == 0 && changed > 0 {
        format!("{replaced}'s version of {}", count_with_noun(changed, "row"))
    } else if discarded + changed == 0 {
        format!("nothing, because {} has all of {replaced}'s rows", primaries[kept])
    } else {
        let rows = count_with_noun(discarded, "row");
        let versions = if changed > 0 {
            format!(", and its version of {changed} more")
        } else {
            String::new()
        };
        format!("{rows} that only {replaced} has{versions}")
    };
    let text = format!(
        " According to the last comparison, a repair would discard {cost}. `{resolve}` makes the copies equal, and \
                 first saves any rows of yours in a file."
    );
    (resolve, text)
}

/// How `resolve` names these tables. A name with a blank or a comma can't be in its list.
fn selection_of(tables: &BTreeSet<String>) -> Option<String> {
    let selection = joined(tables, ",");
    if tables.is_empty() || tables.iter().any(|table| table.contains([' ', ','])) {
        Some(ALL_TABLES.to_owned())
    } else {
        (selection != ITEMS).then_some(selection)
    }
}
