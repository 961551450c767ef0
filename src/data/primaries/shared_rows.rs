//! The rows that all groups share (`replab.items`), as two groups have them: the writer of each, and the version that
//! it was derived from. That distinguishes an overwrite by a writer that had seen the old value from one by a writer
//! that hadn't.

use std::collections::BTreeSet;
use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::nodes::topology::GroupName;
use crate::text::{count_with_noun, joined, singular_or_plural};
use crate::{NodeName, worded};

/// The table that conflicts are provoked in, and that conflict policies apply to.
pub const ITEMS: &str = "replab.items";
/// Stands for all published tables in `diff` and `resolve`. It is a reserved word in SQL, so no table has this name
/// without quotes.
pub const ALL_TABLES: &str = "all";

worded! {
    /// What two groups do to one row before either sees the other's change.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum ConflictKind {
        /// Both insert a row with the same key.
        InsertInsert = "insert-insert",
        /// Both change it.
        UpdateUpdate = "update-update",
        /// One changes it, the other deletes it.
        UpdateDelete = "update-delete",
        /// Both delete it.
        DeleteDelete = "delete-delete",
        /// They insert two rows with the same value in a unique column.
        Unique = "unique",
        /// The first changes it, then the other, then the first again.
        ThreeUpdates = "three-updates",
    }
}

impl ConflictKind {
    /// Whether the row must be there before.
    pub fn needs_existing_row(self) -> bool {
        !matches!(self, Self::InsertInsert | Self::Unique)
    }
}

worded! {
    /// The conflict policy: how groups resolve conflicts automatically.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub enum ConflictPolicy {
        /// Not at all: PostgreSQL stops at a duplicate key, and else applies what arrives.
        #[default]
        Off = "off",
        /// The later write stays.
        LastWriter = "last-writer",
        /// Of two writes that hadn't seen each other, the earlier stays.
        FirstWriter = "first-writer",
        /// A row can be changed only in the group that created it: elsewhere the client is refused.
        Owners = "owners",
    }
}

/// Two servers that get each other's writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationPair {
    pub nodes: [NodeName; 2],
    /// The subscription by which each gets the other's writes.
    pub subscriptions: [String; 2],
}

/// One row as one side has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedRow {
    pub id: i32,
    pub value: String,
    /// A value that must be unique besides the key, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The group that wrote this version.
    pub writer: String,
    /// The version's unique name.
    pub version: String,
    /// The version that its writer had before; None for an insert.
    pub made_from: Option<String>,
    /// Whether this stands for a row that was deleted.
    #[serde(default)]
    pub deleted: bool,
    /// When it was written, as the server reports it.
    #[serde(default)]
    pub at: String,
    /// How often it was changed, by its own counter.
    #[serde(default)]
    pub changed: i32,
    /// The group that created it.
    #[serde(default)]
    pub home: String,
    /// The columns that a user has added, as JSON; None if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added: Option<String>,
}

/// A row that differs between the two sides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowDifference {
    pub id: i32,
    /// The row on each side; None if it isn't there.
    pub sides: [Option<SharedRow>; 2],
}

/// The result of comparing two copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiffResult {
    /// For each side, whether all that it had written before has reached the other.
    pub drained: [bool; 2],
    /// Rows that are identical on both sides.
    pub identical: u64,
    /// The first rows that differ.
    pub differences: Vec<RowDifference>,
    /// How many rows differ.
    pub differing: u64,
    /// How many of those each side doesn't have at all. Only counted if the command names its tables.
    #[serde(default)]
    pub missing: [u64; 2],
    /// Rows that change too often to be compared.
    #[serde(default)]
    pub changing: u64,
    /// The first rows that differ in a table that isn't the lab's own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_tables: Vec<OtherRowDifference>,
    /// Whether more rows may differ: the comparison stopped early.
    #[serde(default)]
    pub is_incomplete: bool,
    /// The tables that differ, if several were compared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differing_tables: Vec<String>,
    /// The full names of all tables that were compared, if the command names its tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compared_tables: Vec<String>,
    /// Further sentences for the result.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// After a conflict or a repair: the comparison of each side with each further group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<([GroupName; 2], Self)>,
}

/// A row of any table that differs between the two sides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherRowDifference {
    /// The table that holds it. Empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub table: String,
    /// Its key, as PostgreSQL writes it.
    pub key: String,
    /// The names of the values in `sides`, in their order. Empty if unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
    /// The whole row on each side; None if it isn't there.
    pub sides: [Option<String>; 2],
}

impl DiffResult {
    /// Whether all writes have arrived, and all rows were compared and are identical.
    pub fn has_converged(&self) -> bool {
        self.drained == [true, true] && self.differing == 0 && self.changing == 0 && !self.is_incomplete
    }

    /// Whether rows differ although all writes have arrived.
    pub fn has_diverged(&self) -> bool {
        self.drained == [true, true] && self.differing > 0
    }

    /// Whether it shows that the copies have converged, or that they have diverged.
    pub fn is_conclusive(&self) -> bool {
        self.has_converged() || self.has_diverged()
    }

    /// "converged", "diverged", or "unknown" while writes are in transit or rows still change.
    pub fn convergence_label(&self) -> &'static str {
        if self.has_converged() {
            "converged"
        } else if self.has_diverged() {
            "diverged"
        } else {
            "unknown"
        }
    }

    /// The result for two groups, in sentences.
    pub fn describe(&self, groups: [&GroupName; 2]) -> String {
        let mut sentences = vec![self.describe_rows(groups)];
        sentences.extend_from_slice(&self.notes);
        sentences.join(". ")
    }

    /// A sentence about the further groups, unless they have the same rows as both sides.
    pub fn describe_others(&self) -> Option<String> {
        let describe = |([side, other], result): &([GroupName; 2], Self)| {
            if result.has_diverged() {
                Some(format!("{other} differs from {side}"))
            } else {
                (!result.has_converged()).then(|| format!("{other} couldn't be compared with {side}"))
            }
        };
        let text = joined(self.others.iter().filter_map(describe), ", and ");
        (!text.is_empty()).then_some(text)
    }

    /// A row's key, with its table if several were compared.
    pub fn row_label(&self, OtherRowDifference { table, key, .. }: &OtherRowDifference) -> String {
        if self.differing_tables.is_empty() {
            key.clone()
        } else {
            format!("{key} of {table}")
        }
    }

    /// The first difference in the lab's own table, or else in another table.
    fn describe_first_difference(&self, groups: [&GroupName; 2]) -> Option<String> {
        if let Some(row) = self.differences.first() {
            return Some(row.describe(groups));
        }

        let row = self.other_tables.first()?;
        let sides = row.sides.each_ref().map(Option::as_deref);
        let text = describe_row(self.row_label(row), groups, sides);
        if row.columns.is_empty() {
            return Some(text);
        }
        Some(format!("{text}, as ({})", row.columns.join(",")))
    }

    fn describe_rows(&self, [a, b]: [&GroupName; 2]) -> String {
        let unknown = |why: &str| format!("it is not known yet whether {a} and {b} are identical: {why}");
        match self.drained {
            [true, true] if self.differing > 0 => {
                let first = self.describe_first_difference([a, b]);
                let first = first.map_or(String::new(), |text| format!(". {text}"));
                let rows = count_with_noun(self.differing, "row");
                let differ = singular_or_plural(self.differing, "differs", "differ");
                let least = if self.is_incomplete { "at least " } else { "" };
                let tables = match self.differing_tables.as_slice() {
                    [] | [_] => String::new(),
                    several => format!(" in {}", several.join(", ")),
                };
                format!("{a} and {b} have diverged: {least}{rows} {differ}{tables}{first}")
            }
            [true, true] => match self.changing {
                0 if self.is_incomplete => {
                    unknown("not all rows were read in time. Stop the writers, then `diff` again")
                }
                0 => format!(
                    "{a} and {b} have converged: {} identical",
                    count_with_noun(self.identical, "row")
                ),
                n => unknown(&format!(
                    "rows are still changing ({n}). Pause every group's clients, as with `pause by {a}`, then `diff` again"
                )),
            },
            [false, false] => unknown("neither has what the other wrote"),
            [false, true] => unknown(&format!("some changes from {a} have not reached {b}")),
            [true, false] => unknown(&format!("some changes from {b} have not reached {a}")),
        }
    }

    /// The key and the values of each differing row that it lists.
    pub fn listed_rows(&self) -> impl Iterator<Item = (String, [Option<String>; 2])> {
        let items = self.differences.iter().map(|row| {
            let values = row.sides.clone().map(|side| Some(side?.value));
            (row.id.to_string(), values)
        });
        items.chain(
            self.other_tables
                .iter()
                .map(|row| (self.row_label(row), row.sides.clone())),
        )
    }

    /// Whether every row that it doesn't list is the same on both sides.
    pub fn lists_all_differences(&self) -> bool {
        let is_whole = self.drained == [true; 2] && self.changing == 0 && !self.is_incomplete;
        is_whole && self.listed_rows().count() as u64 == self.differing
    }

    /// The tables that differ, and those that don't. A result that names none is about the lab's own table.
    pub fn differing_and_clean_tables(&self) -> (BTreeSet<String>, BTreeSet<String>) {
        let mut differing = BTreeSet::from_iter(self.differing_tables.clone());
        let mut compared = BTreeSet::from_iter(self.compared_tables.clone());
        if compared.is_empty() {
            compared.insert(ITEMS.to_owned());
        }
        if self.differing > 0 && compared.len() == 1 {
            differing.clone_from(&compared);
        }

        let is_complete = self.drained == [true; 2] && self.changing == 0 && !self.is_incomplete;
        compared.retain(|table| is_complete && !differing.contains(table));
        (differing, compared)
    }
}

/// "Row 7: a has this, b has no such row"
fn describe_row(key: impl Display, [a, b]: [&GroupName; 2], sides: [Option<&str>; 2]) -> String {
    let [one, other] = sides.map(|row| row.unwrap_or("no such row"));
    format!("Row {key}: {a} has {one}, {b} has {other}")
}

impl RowDifference {
    /// Both values, their writers, and whether one had seen the other.
    pub fn describe(&self, groups: [&GroupName; 2]) -> String {
        let value = |row: &SharedRow| match &row.added {
            Some(added) => format!("\"{}\" and {added} from {}", row.value, row.writer),
            None => format!("\"{}\" from {}", row.value, row.writer),
        };
        let values = self.sides.each_ref().map(|item| item.as_ref().map(value));
        let text = describe_row(self.id, groups, values.each_ref().map(Option::as_deref));
        let knew = |a: &SharedRow, b: &SharedRow| a.version == b.version || a.made_from.as_ref() == Some(&b.version);

        match &self.sides {
            [Some(a), Some(b)] if !knew(a, b) && !knew(b, a) => {
                format!("{text}; neither writer knew the other's value")
            }
            _ => text,
        }
    }
}

/// The outcome of a conflict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConflictOutcome {
    /// The copies afterwards.
    pub copies: DiffResult,
    /// For each side, whether it can't apply what the other wrote.
    pub stopped: [bool; 2],
    /// The kinds of conflict that PostgreSQL has counted meanwhile, on each side.
    pub counted: [Vec<String>; 2],
    /// Whether PostgreSQL counts conflicts at all (18 and later).
    pub counts: bool,
    /// The row as both have it now, and the side that wrote it (0 or 1); None if it is gone or differs.
    pub survivor: Option<(SharedRow, usize)>,
    /// The error that the second side returned, if it refused the write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

impl ConflictOutcome {
    /// The side whose write is lost: the other one than the writer of the row that is left, or the first if no row is
    /// left.
    fn loser<'a>(&self, [first, second]: [&'a GroupName; 2]) -> &'a GroupName {
        match self.survivor {
            Some((_, 0)) => second,
            _ => first,
        }
    }

    /// The outcome in a few words, for a table.
    pub fn summary(&self, kind: ConflictKind, sides: [&GroupName; 2]) -> String {
        if self.refused.is_some() {
            return format!("refused on {}", sides[1]);
        }

        match self.stopped {
            [false, false] if self.copies.has_converged() && kind != ConflictKind::DeleteDelete => {
                format!("converged; {}'s write is lost", self.loser(sides))
            }
            [false, false] => self.copies.convergence_label().to_owned(),
            _ => "stopped".to_owned(),
        }
    }

    /// What PostgreSQL did, and what became of both writes.
    pub fn describe(&self, kind: ConflictKind, [a, b]: [&GroupName; 2]) -> String {
        if let Some(why) = &self.refused {
            return format!(
                "{b} refused its client: {why}. There is no conflict. {}",
                self.copies.describe([a, b])
            );
        }

        let counted = [a, b]
            .into_iter()
            .zip(&self.counted)
            .filter(|(_, kinds)| !kinds.is_empty());
        let counted = joined(
            counted.map(|(group, kinds)| format!("{} on {group}", kinds.join(" and "))),
            ", ",
        );
        let counters = if !self.counts {
            "PostgreSQL before 18 doesn't count conflicts".to_owned()
        } else if counted.is_empty() {
            "PostgreSQL counted no conflict".to_owned()
        } else {
            format!("PostgreSQL counted {counted}")
        };

        let effect = match self.stopped {
            [true, true] => {
                format!(
                    "replication has stopped in both directions: neither {a} nor {b} can apply what the other wrote"
                )
            }
            [true, false] => format!("{a} can't apply what {b} wrote, and is receiving no further changes from it"),
            [false, true] => format!("{b} can't apply what {a} wrote, and is receiving no further changes from it"),
            [false, false] => {
                format!(
                    "replication continues, and no client got an error. {}",
                    self.describe_survivor(kind, [a, b])
                )
            }
        };
        format!("{effect}. {counters}")
    }

    fn describe_survivor(&self, kind: ConflictKind, sides: [&GroupName; 2]) -> String {
        if !self.copies.has_converged() {
            return self.copies.describe(sides);
        }

        let loser = self.loser(sides);
        match (kind, &self.survivor) {
            (ConflictKind::DeleteDelete, _) => "Both deleted the row, and it is gone on both".to_owned(),
            (_, Some((SharedRow { value, .. }, _))) => {
                format!("Both have \"{value}\". What {loser} wrote is lost, and its client saw a successful commit")
            }
            (ConflictKind::UpdateDelete, None) => {
                format!("The row is gone on both, and {loser}'s change is lost: no comparison will reveal that")
            }
            _ => self.copies.describe(sides),
        }
    }
}

/// The progress of a comparison that `Effect::CheckRows` has asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckProgress {
    Started,
    Finished {
        result: Result<Box<DiffResult>, String>,
        /// The user's tables that no subscription carries, each with its server.
        unreplicated: Vec<(NodeName, String)>,
    },
}
