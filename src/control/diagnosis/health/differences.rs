//! Has a comparison found rows in which two primaries differ, or a table that only one of them has?

use std::collections::BTreeSet;

use replab_cluster::Node;
use replab_cluster::command::ShellLine;
use replab_cluster::primaries::differences::Difference;
use replab_cluster::primaries::row_gaps::RowGap;
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::text::{count_with_noun, joined, singular_or_plural};

use super::row_gaps::advise_resolve;
use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Finding, Subject};

const COUNT_ITEMS: &str = r#"psql -c "SELECT count(*), sum(hashtext(t::text)) FROM replab.items t""#;

impl<'a> Diagnoser<'a> {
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
        self.shared.differences.iter().any(|difference| {
            let is_only_suspected = gap.missing == [0; 2] && difference.is_between(gap.sides.each_ref());
            is_only_suspected || is_about(difference, gap)
        })
    }

    fn explain_difference(self, difference: &Difference, ends: [&NodeName; 2]) -> Analysis {
        if let Some(gap) = self.shared.row_gaps.iter().find(|gap| is_about(difference, gap))
            && let Some(analysis) = self.explain_gap(gap)
        {
            return Analysis {
                cause: CauseName::RowsDiffer,
                ..analysis
            };
        }

        let Difference { sides, result, .. } = difference;
        let text = format!(
            "Replication doesn't repair a difference, and reports no error. A comparison found it at {}, after all changes \
             had arrived. This problem stays listed until {} {} clean, or {} dropped.",
            difference.at.format_elapsed(),
            joined(&difference.tables, ", "),
            singular_or_plural(difference.tables.len() as u64, "compares", "compare"),
            singular_or_plural(difference.tables.len() as u64, "is", "are"),
        );

        let mut analysis = explained(CauseName::RowsDiffer, text).with_evidence([result.describe(sides.each_ref())]);
        if !result.differences.is_empty() {
            analysis.inspect = ends.map(|node| ShellLine::new(node, COUNT_ITEMS)).into();
        }
        let [Some(one), Some(other)] = sides.each_ref().map(|side| self.shared.primaries.get(side)) else {
            return analysis;
        };

        let (resolve, advice) = advise_resolve(sides, result, [one, other]);
        analysis.explanation += &advice;
        analysis.with_lab_command(Some(resolve))
    }

    /// Finds a primary that has left all the others. A lesson may do that on purpose.
    pub(super) fn check_parted_groups(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let Some(group) = &self.group_name else { return };
        let mut subscriptions = self.shared.subscriptions.iter();
        let is_subscribed = subscriptions.any(|plan| plan.from == *group || plan.to == *group);
        if is_subscribed || self.shared.lesson.is_playing || self.primary.as_ref() != Some(&node.name) {
            return;
        }

        let checks = self
            .shared
            .row_checks
            .iter()
            .filter(|check| check.sides.contains(group));
        let Some(other) = checks.flat_map(|check| &check.sides).find(|side| *side != group) else {
            return;
        };
        let text = format!(
            "Each keeps its own writes, so their rows drift apart. `join {group} {other}` subscribes them again, but \
             doesn't merge what they have written in between."
        );
        let analysis = explained(CauseName::SubscriptionDropped, text);
        found.push(Finding {
            peer: self.shared.primaries.get(other),
            ..Finding::new(node, Symptom::HasLeft, analysis.into())
        });
    }

    /// A lesson may ask why a table's rows don't arrive.
    pub(super) fn check_unreplicated_tables(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let all = self.shared.row_checks.iter().flat_map(|check| &check.unreplicated);
        let tables: BTreeSet<&String> = all
            .filter(|(server, _)| *server == node.name)
            .map(|(_, table)| table)
            .collect();
        let Some(first) = tables.first() else { return };
        if self.shared.lesson.is_playing {
            return;
        }

        let which = match tables.len() - 1 {
            0 => format!("{first} isn't"),
            more => format!("{first} and {} aren't", count_with_noun(more as u64, "more table")),
        };
        let text = format!(
            "No other primary gets its rows, because {which} in the lab's publication. Logical replication doesn't carry DDL \
             either. `ddl CREATE TABLE …` creates a table on every primary, and publishes it."
        );
        let analysis = explained(CauseName::TableNotPublished, text).with_evidence([joined(&tables, ", ")]);
        found.push(Finding::new(node, Symptom::NotReplicated, analysis.into()));
    }
}

fn is_about(difference: &Difference, gap: &RowGap) -> bool {
    gap.sides == difference.sides && gap.diff.as_ref() == Some(&difference.result)
}
