//! Changes of the rows that groups share, and which of them are lost. Each version of a row names
//! the one that it was made from, so a change that no row descends from was overwritten by a writer that hadn't seen
//! it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::nodes::topology::GroupName;
use crate::primaries::shared_rows::DiffResult;
use crate::text::{count_with_noun, joined};

/// What a server has of the changes made on one server, another or itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterChanges {
    /// The server that made them.
    pub writer: String,
    /// How many have arrived.
    pub changes: u64,
    /// How many of them no row there descends from.
    pub lost: u64,
}

/// "12 of 264 changes to shared rows lost a conflict: 9 by a, 3 by b"; None if no row was changed.
pub fn describe_lost_changes(by_writer: &[WriterChanges]) -> Option<String> {
    let changes: u64 = by_writer.iter().map(|counts| counts.changes).sum();
    let lost: u64 = by_writer.iter().map(|counts| counts.lost).sum();
    let losers = by_writer.iter().filter(|counts| counts.lost > 0);
    let whose = joined(
        losers.map(|counts| format!("{} by {}", counts.lost, counts.writer)),
        ", ",
    );

    let all = count_with_noun(changes, "change");
    match (changes, lost) {
        (0, _) => None,
        (_, 0) => Some(format!("no change to a shared row lost a conflict ({all})")),
        _ => Some(format!("{lost} of {all} to shared rows lost a conflict: {whose}")),
    }
}

/// The result of two groups updating the same rows for a while. Each array but `counted` has one value for each side.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentionResult {
    /// How many rows were changed.
    pub rows: u64,
    /// How many changes each side made.
    pub changes: [u64; 2],
    /// How many of these are lost: on neither side does the row descend from them.
    pub lost: [u64; 2],
    /// The copies afterwards.
    pub copies: DiffResult,
    /// Two counts of the first side's changes: the sum of its rows' counters, and the number of rows in its journal.
    #[serde(default)]
    pub counted: [u64; 2],
    /// How many more changes each side refused.
    #[serde(default)]
    pub refused: [u64; 2],
}

impl ContentionResult {
    /// Counts the changes of each of `writers` that are lost on both sides. `lost` has the versions that each side has
    /// lost; a version's name begins with the name of its writer.
    pub fn evaluate(
        rows: u64,
        changes: [u64; 2],
        writers: [&str; 2],
        lost: &[BTreeSet<String>; 2],
        copies: DiffResult,
    ) -> Self {
        let lost_on_both: Vec<&String> = lost[0].intersection(&lost[1]).collect();
        let lost_by = |writer: &str| {
            lost_on_both
                .iter()
                .filter(|version| version.split(' ').next() == Some(writer))
                .count() as u64
        };

        Self {
            rows,
            changes,
            lost: writers.map(lost_by),
            copies,
            ..Self::default()
        }
    }

    /// "diverged; 12 of 180 lost"
    pub fn summary(&self) -> String {
        let changes: u64 = self.changes.iter().sum();
        let lost: u64 = self.lost.iter().sum();
        let refused = match self.refused.iter().sum::<u64>() {
            0 => String::new(),
            n => format!(", {n} refused"),
        };
        format!("{}; {lost} of {changes} lost{refused}", self.copies.convergence_label())
    }

    /// What both sides did, and what is left of it.
    pub fn describe(&self, [a, b]: [&GroupName; 2]) -> String {
        let [one, other] = self.changes;
        let lost = self.lost.iter().sum::<u64>();
        let all = one + other;
        let rows = count_with_noun(self.rows, "row");
        let refused = match self.refused {
            [0, 0] => String::new(),
            [one, other] => format!(". Refused: {one} on {a}, {other} on {b}"),
        };
        let done = format!("{a} and {b} changed the same {rows}, {one} and {other} times{refused}");
        let outcome = match lost {
            0 => "No change was lost".to_owned(),
            n => format!("{n} of these {all} changes lost a conflict, and no client got an error"),
        };
        let mut sentences = vec![done, outcome];

        let [in_rows, in_journal] = self.counted;
        if in_rows < in_journal {
            sentences.push(format!(
                "The counters in the rows add up to {in_rows}, but replab.changes lists {in_journal}, because a change \
                 that loses a conflict also loses its increment"
            ));
        }

        sentences.push(self.copies.describe([a, b]));
        sentences.join(". ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_lost_only_if_neither_side_has_it() {
        let versions = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
        let lost = [versions(&["a 1", "a 2", "b 7"]), versions(&["a 2", "b 7", "b 8"])];
        let contest = ContentionResult::evaluate(3, [5, 9], ["a", "b"], &lost, DiffResult::default());
        assert_eq!(
            (contest.changes, contest.lost),
            ([5, 9], [1, 1]),
            "a 1 is on the second, b 8 on the first"
        );
    }

    #[test]
    fn losses_are_reported_per_writer() {
        let of = |writer: &str, changes, lost| WriterChanges {
            writer: writer.to_owned(),
            changes,
            lost,
        };
        assert_eq!(describe_lost_changes(&[]), None);
        assert_eq!(
            describe_lost_changes(&[of("a", 7, 0)]).unwrap(),
            "no change to a shared row lost a conflict (7 changes)"
        );
        let expected = "4 of 16 changes to shared rows lost a conflict: 3 by a, 1 by b";
        assert_eq!(
            describe_lost_changes(&[of("a", 7, 3), of("b", 9, 1)]).unwrap(),
            expected
        );
    }
}
