//! Has a comparison found rows in which two primaries differ?

use crate::cluster::cause_name::CauseName;
use crate::cluster::command::{SharedRowsCommand, ShellLine};
use crate::cluster::primaries::differences::Difference;
use crate::cluster::primaries::row_gaps::RowGap;
use crate::cluster::symptom::Symptom;
use crate::diagnosis::explanation::{Diagnosis, explained};
use crate::diagnosis::findings::{Finding, Subject};
use crate::vocabulary::text::{joined, singular_or_plural};
use crate::{Model, Node, NodeName};

const COUNT_ITEMS: &str = r#"psql -c "SELECT count(*), sum(hashtext(t::text)) FROM replab.items t""#;

impl<'a> Model<'a> {
    /// There is one finding for each other primary, about the latest comparison with it.
    pub(super) fn check_differences(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let mut listed = Vec::new();
        for difference in self.shared.differences.iter().rev() {
            let Some(other) = self
                .other_side(difference, node)
                .filter(|other| !listed.contains(other))
            else {
                continue;
            };
            listed.push(other);

            let cause = self
                .command_changing_subscriptions()
                .unwrap_or_else(|| self.explain_difference(difference, [&node.name, other]).into());
            found.push(Finding {
                node,
                symptom: Symptom::RowsDiffer,
                subject: Subject::SharedRows(other),
                peer: Some(other),
                cause,
            });
        }
    }

    /// None unless `node` is one of the two primaries.
    fn other_side(self, difference: &Difference, node: &Node) -> Option<&'a NodeName> {
        let [one, other] = difference
            .sides
            .each_ref()
            .map(|group| self.shared.primaries.get(group));
        let ends = [one?, other?];
        let side = ends.iter().position(|end| **end == node.name)?;
        Some(ends[1 - side])
    }

    /// Whether the finding about a difference already reports this gap.
    pub(super) fn is_listed_as_difference(self, gap: &RowGap) -> bool {
        self.shared
            .differences
            .iter()
            .any(|difference| is_about(difference, gap))
    }

    fn explain_difference(self, difference: &Difference, ends: [&NodeName; 2]) -> Diagnosis {
        if let Some(gap) = self.shared.row_gaps.iter().find(|gap| is_about(difference, gap))
            && let Some(diagnosis) = self.explain_gap(gap)
        {
            return Diagnosis {
                cause: CauseName::RowsDiffer,
                ..diagnosis
            };
        }

        let Difference { sides, result, .. } = difference;
        let text = format!(
            "`{}` found the difference at {}, after all changes had arrived. Replication doesn't repair it, and reports \
             no error. Choosing one side's rows discards the other's. This problem stays listed until {} {} clean, or \
             {} dropped.",
            difference.command(),
            difference.at.format_elapsed(),
            joined(&difference.tables, ", "),
            singular_or_plural(difference.tables.len() as u64, "compares", "compare"),
            singular_or_plural(difference.tables.len() as u64, "is", "are"),
        );

        // Only the lab's own table is repaired without asking which side is right.
        let is_about_items = !result.differences.is_empty();
        let resolve = SharedRowsCommand::Resolve {
            sides: sides.clone(),
            keep: sides[0].clone(),
            table: None,
        };
        let mut diagnosis = explained(CauseName::RowsDiffer, text).with_evidence([result.describe(sides.each_ref())]);
        if is_about_items {
            diagnosis.inspect = ends.map(|node| ShellLine::new(node, COUNT_ITEMS)).into();
        }
        diagnosis.in_the_lab(is_about_items.then_some(resolve))
    }
}

fn is_about(difference: &Difference, gap: &RowGap) -> bool {
    gap.sides == difference.sides && gap.diff.as_ref() == Some(&difference.result)
}
