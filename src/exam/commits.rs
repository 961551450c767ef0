//! Evaluates what a program committed during a trial: the wire says which transactions it sent, and the database what
//! they changed.
//!
//! # Terms
//!
//! - A statement's *shape* is a hash of its text without the values, and its *hash* includes them.
//! - A *feature* is a kind and a value: a statement's shape and hash, or a row's table and operation and its contents.
//! - A feature *identifies* a transaction if its kind has occurred before, and no two acknowledged transactions share
//!   a value of that kind. `INSERT ... VALUES (17)` with a counter does, and `UPDATE ... SET n = n + 1` doesn't.
//!
//! # A commit without an answer
//!
//! `evaluate_retry` looks for its repetition in this order:
//!
//! 1. A later transaction has one of its identifying statements, or else one of its identifying rows. That is the
//!    retry, and it is a duplicate if it has changed the data again.
//! 2. A later transaction is identical, but so are others. The result is unknown.
//! 3. A later transaction is more similar to it than any two others are. It may be a retry, so the result is unknown.
//!
//! # A transaction that was interrupted
//!
//! If a transfer usually debits and then credits, a later transaction that only credits is its *remainder*: the program
//! has reconnected and continued in the middle. `find_remainder` looks for that.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use replab_data::NodeName;
use replab_data::text::{count_with_noun, joined};

use super::changes::{NetChange, Operation, RowChanges, net_changes};
use super::{Problem, Transaction, TrialReport, hash};

/// The rows of so many transactions before an unanswered one are compared with it, and of so many after it on each
/// server.
const COMPARED_TRANSACTIONS: usize = 100;

const USE_A_KEY: &str = "Give each write a key that the client chooses once, store it in the same transaction, and retry with ON CONFLICT DO NOTHING.";
const UNLOGGED: &str = "Unlogged tables lose their rows in a failover: run the `disconnect` trial.";
const USE_CHECK: &str = "Write a value that identifies each operation, or state the invariant with --check.";

/// What the program learned about a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The server acknowledged the commit.
    Acknowledged,
    /// The exam dropped that answer.
    Withheld,
    /// The connection ended first.
    Missing,
}

/// A transaction that wrote, as seen on the wire.
#[derive(Clone, Debug)]
pub struct SentTransaction {
    pub transaction: Transaction,
    pub node: NodeName,
    pub answer: Answer,
}

/// The program's transactions before and during one trial, in order.
#[derive(Clone, Debug, Default)]
pub struct History(pub Vec<SentTransaction>);

impl History {
    /// The IDs of the statements whose changes [`Self::evaluate`] needs, by database.
    pub fn statements_to_read(&self) -> BTreeMap<String, Vec<String>> {
        let mut wanted = BTreeSet::new();
        let features = self.statement_features();
        for (index, sent) in self.unanswered() {
            let tables: HashSet<&str> = sent.transaction.tables().collect();
            let is_related = |other: &usize| self.0[*other].transaction.tables().any(|table| tables.contains(table));
            wanted.insert(index);
            wanted.extend((0..index).rev().filter(is_related).take(COMPARED_TRANSACTIONS));

            let later = (index + 1..self.0.len()).filter(is_related);
            let is_on_same_node = |other: &usize| self.0[*other].node == sent.node;
            wanted.extend(later.clone().filter(is_on_same_node).take(COMPARED_TRANSACTIONS));
            wanted.extend(
                later
                    .filter(|other| !is_on_same_node(other))
                    .take(COMPARED_TRANSACTIONS),
            );

            wanted.extend(self.find_repetition(index, &features));
            wanted.extend(self.find_remainder(index));
        }

        let mut statements: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for transaction in wanted.into_iter().map(|index| &self.0[index].transaction) {
            let ids = transaction.statements.iter().map(|statement| statement.id.clone());
            statements.entry(transaction.database.clone()).or_default().extend(ids);
        }
        statements
    }

    /// Adds duplicated writes and partial transactions to the report. `recorded` has the committed changes of
    /// [`Self::statements_to_read`].
    ///
    /// `has_clean_check` says that the user's `--check` has returned no rows. A retry that the rows can't show then
    /// doesn't make the trial inconclusive.
    pub fn evaluate(&self, recorded: &[RowChanges], has_clean_check: bool, report: &mut TrialReport) {
        let data = Committed::new(self, recorded);
        let mut repeated = 0;
        let mut is_countable = true;
        for (index, sent) in self.unanswered() {
            let is_withheld = sent.answer == Answer::Withheld;
            if data.changes[index].is_empty() {
                if is_withheld {
                    let why = "The commit that got no answer is not on the primary, so a retry could not duplicate it.";
                    let advice = if sent.transaction.has_unlogged_table {
                        UNLOGGED
                    } else {
                        ""
                    };
                    report.mark_inconclusive(why, advice);
                }

                data.evaluate_interruption(index, report);
                continue;
            }

            report.metrics.unknown_commits += 1;
            match data.evaluate_retry(index) {
                Retry::None => {}
                Retry::Harmless => repeated += 1,
                Retry::Duplicate(Problem { why: how, advice }) => {
                    repeated += 1;
                    report.metrics.duplicated_commits += 1;
                    if report.metrics.duplicated_commits == 1 {
                        let why = format!(
                            "A commit got no answer, and the program sent it again. Both were committed: {how}"
                        );
                        report.mark_failed(&why, &advice);
                    }
                }
                Retry::Unknown(why) => {
                    is_countable = false;
                    // Other trials interrupt a commit only by chance, which must not vary their result.
                    if is_withheld && !has_clean_check {
                        report.mark_inconclusive(&format!("A commit got no answer. {why}"), USE_CHECK);
                    }
                }
            }
        }

        report.metrics.sent_again = is_countable.then_some(repeated);
        if report.metrics.unknown_commits == 0 {
            return;
        }

        let unknown = count_with_noun(report.metrics.unknown_commits as u64, "commit");
        let sentence = if !is_countable {
            format!("{unknown} got no answer. The rows don't show whether it was sent again.")
        } else if repeated == 0 {
            format!("{unknown} got no answer.")
        } else {
            format!("{unknown} got no answer. The program sent {repeated} again, with no further effect.")
        };
        report.add_to_pass(&sentence);
    }

    fn unanswered(&self) -> impl Iterator<Item = (usize, &SentTransaction)> {
        self.0
            .iter()
            .enumerate()
            .filter(|(_, sent)| sent.answer != Answer::Acknowledged)
    }

    fn acknowledged(&self) -> impl Iterator<Item = (usize, &Transaction)> + Clone {
        self.0
            .iter()
            .enumerate()
            .filter(|(_, sent)| sent.answer == Answer::Acknowledged)
            .map(|(index, sent)| (index, &sent.transaction))
    }

    /// For each transaction, one feature for each of its statements.
    fn statement_features(&self) -> Vec<Vec<Feature>> {
        let features = |sent: &SentTransaction| {
            sent.transaction
                .statements
                .iter()
                .map(|statement| Feature {
                    kind: statement.shape,
                    value: statement.hash,
                })
                .collect()
        };
        self.0.iter().map(features).collect()
    }

    /// The first later transaction that has the first identifying feature of the one at `index`. `features` has those
    /// of each transaction.
    fn find_repetition(&self, index: usize, features: &[Vec<Feature>]) -> Option<usize> {
        self.later_matches(index, features).into_iter().next().flatten()
    }

    /// For each identifying feature of the transaction at `index`, the later transaction that has it too, if there is
    /// one.
    fn later_matches(&self, index: usize, features: &[Vec<Feature>]) -> Vec<Option<usize>> {
        let mut first_with_feature = HashMap::new();
        let mut earlier_kinds = HashSet::new();
        let mut routine_kinds = HashSet::new();
        for (other, _) in self.acknowledged() {
            for feature in &features[other] {
                let first = *first_with_feature.entry(feature).or_insert(other);
                if first != other {
                    routine_kinds.insert(feature.kind);
                }
                if other < index {
                    earlier_kinds.insert(feature.kind);
                }
            }
        }

        features[index]
            .iter()
            .filter(|feature| earlier_kinds.contains(&feature.kind) && !routine_kinds.contains(&feature.kind))
            .map(|feature| first_with_feature.get(feature).copied())
            .filter(|first| first.is_none_or(|other| other > index))
            .collect()
    }

    /// A later transaction that has only later statements of the interrupted one at `index`, whose first statement was
    /// never sent again.
    ///
    /// The earlier transactions that started with the same statement show how it would have continued.
    fn find_remainder(&self, index: usize) -> Option<usize> {
        let shapes = |transaction: &Transaction| -> Vec<u64> {
            transaction.statements.iter().map(|statement| statement.shape).collect()
        };
        let first = self.0[index].transaction.statements.first()?;
        let earlier = self.acknowledged().filter(|(other, _)| *other < index);
        let later = self.acknowledged().filter(|(other, _)| *other > index);

        let usual: HashSet<Vec<u64>> = earlier.clone().map(|(_, transaction)| shapes(transaction)).collect();
        let has_first = |transaction: &Transaction| {
            transaction
                .statements
                .iter()
                .any(|statement| statement.hash == first.hash)
        };
        let is_routine = earlier.clone().any(|(_, transaction)| has_first(transaction));
        let is_unusual = |transaction: &Transaction| !usual.contains(&shapes(transaction));

        // If the program sends that very statement all the time, only an unusual transaction with it can be the retry.
        let is_retried = later
            .clone()
            .any(|(_, transaction)| has_first(transaction) && (!is_routine || is_unusual(transaction)));
        if is_retried {
            return None;
        }

        let with_same_start: Vec<&Vec<u64>> = usual
            .iter()
            .filter(|whole| whole.first() == Some(&first.shape))
            .collect();
        let is_remainder = |transaction: &Transaction| {
            let part = shapes(transaction);
            let is_plausible = with_same_start.len() == 1 || part.first() != Some(&first.shape);
            let has_part = |whole: &&Vec<u64>| whole[1..].windows(part.len().max(1)).any(|window| window == part);
            is_plausible && with_same_start.iter().any(has_part)
        };

        later
            .filter(|(_, transaction)| is_unusual(transaction))
            .find(|(_, transaction)| is_remainder(transaction))
            .map(|(other, _)| other)
    }
}

/// Something by which a repetition may be recognised, as two hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Feature {
    kind: u64,
    value: u64,
}

/// What followed a commit that got no answer.
enum Retry {
    /// The program didn't send it again.
    None,
    /// The program sent it again, and that changed nothing.
    Harmless,
    /// The repetition changed the data again. The problem says what the two commits did.
    Duplicate(Problem),
    /// It can't be decided, for this reason.
    Unknown(String),
}

/// A history with what the database has of it. Each list has an entry for each transaction.
struct Committed<'a> {
    history: &'a History,
    /// Empty if the transaction is not committed, or wasn't read.
    changes: Vec<Vec<&'a RowChanges>>,
    net: Vec<Vec<NetChange<'a>>>,
    statements: Vec<Vec<Feature>>,
    /// One feature for each changed row.
    rows: Vec<Vec<Feature>>,
}

impl<'a> Committed<'a> {
    fn new(history: &'a History, recorded: &'a [RowChanges]) -> Self {
        let mut by_statement: HashMap<&str, Vec<&RowChanges>> = HashMap::new();
        for changes in recorded {
            by_statement.entry(&changes.statement).or_default().push(changes);
        }

        let changes_of = |sent: &SentTransaction| -> Vec<&RowChanges> {
            sent.transaction
                .statements
                .iter()
                .filter_map(|statement| by_statement.get(statement.id.as_str()))
                .flatten()
                .copied()
                .collect()
        };
        let changes: Vec<_> = history.0.iter().map(changes_of).collect();
        let net: Vec<_> = changes.iter().map(|changes| net_changes(changes)).collect();

        let feature = |row: &NetChange| {
            let kind = hash((row.table, row.before.is_some(), row.after.is_some()));
            Feature {
                kind,
                value: hash(row.repeatable_values()),
            }
        };
        let rows = net.iter().map(|rows| rows.iter().map(feature).collect()).collect();

        Self {
            history,
            changes,
            net,
            statements: history.statement_features(),
            rows,
        }
    }

    fn evaluate_retry(&self, index: usize) -> Retry {
        let history = self.history;
        let repetition = [&self.statements, &self.rows]
            .into_iter()
            .find_map(|features| history.find_repetition(index, features));
        if let Some(repetition) = repetition {
            return self.evaluate_repetition(index, repetition);
        }

        let Some(original) = self.net[index].first().map(NetChange::describe) else {
            return Retry::None;
        };
        if self.has_identical_successor(index) {
            return Retry::Unknown(format!(
                "It {original}. The program makes identical writes anyway, so a retry can't be recognised."
            ));
        }

        let similar = self.find_similar_successor(index);
        match similar.and_then(|other| self.changed_again(index, other)) {
            Some(row) => Retry::Unknown(format!(
                "It {original}. A later commit {}. No other two writes are so similar: it may be a retry with new values.",
                row.describe()
            )),
            None => Retry::None,
        }
    }

    fn has_identical_successor(&self, index: usize) -> bool {
        let is_identical = |other: usize| {
            self.rows[other] == self.rows[index]
                || (self.statements[other] == self.statements[index] && !self.net[other].is_empty())
        };
        let mut acknowledged = self.history.acknowledged();
        acknowledged.any(|(other, _)| other > index && is_identical(other))
    }

    fn find_similar_successor(&self, index: usize) -> Option<usize> {
        let features_of = |(rows, statements): (&Vec<NetChange>, &Vec<Feature>)| {
            let shape = statements.first().map_or(0, |first| first.kind);
            rows.iter().flat_map(|row| similarity_features(row, shape)).collect()
        };
        let features: Vec<Vec<Feature>> = self.net.iter().zip(&self.statements).map(features_of).collect();
        self.history
            .later_matches(index, &features)
            .into_iter()
            .flatten()
            .next()
    }

    fn evaluate_repetition(&self, index: usize, repetition: usize) -> Retry {
        let changes = &self.changes[repetition];
        if changes.is_empty() {
            return Retry::Unknown("The program sent it again, but that commit is not on the primary.".to_owned());
        }

        let again = self.changed_again(index, repetition);
        let deletes = changes.iter().any(|change| change.operation == Operation::Delete);
        if changes.iter().any(|change| change.is_incomplete()) && (again.is_none() || deletes) {
            return Retry::Unknown(
                "The program sent it again, and it changed too many rows to compare them all.".to_owned(),
            );
        }

        let Some(again) = again else { return Retry::Harmless };
        let first = self.net[index].iter().find(|row| row.table == again.table);
        let twice = if again.before.is_none() {
            "the same row was inserted twice"
        } else {
            "the data was changed twice"
        };
        let first = first.map_or_default(NetChange::describe);
        let why = format!("{twice}. The first {first}, and the second {}.", again.describe());
        let advice = match again.updated_columns().join(" and ").as_str() {
            "" => USE_A_KEY.to_owned(),
            columns => format!("{USE_A_KEY} If the change to {columns} is harmless, use --ignore-column."),
        };
        Retry::Duplicate(Problem::new(why, advice))
    }

    /// A row that the repetition changed in a table that the original had changed. Replacing the original's rows
    /// changes nothing.
    fn changed_again(&self, index: usize, repetition: usize) -> Option<&NetChange<'a>> {
        let mut tables: HashSet<&str> = self.net[index].iter().map(|row| row.table).collect();
        for change in &self.changes[repetition] {
            if change.operation == Operation::Truncate {
                tables.remove(change.table.as_str());
            }
        }

        let written: HashSet<_> = self.net[index].iter().map(|row| (row.table, row.after)).collect();
        let is_undone = |row: &NetChange| row.after.is_none() && written.contains(&(row.table, row.before));
        let mut replaced: HashMap<&str, usize> = HashMap::new();
        for row in self.net[repetition].iter().filter(|row| is_undone(row)) {
            *replaced.entry(row.table).or_default() += 1;
        }

        // A larger batch has new writes too.
        let is_batch = self.statements[repetition].len() > self.statements[index].len();
        let original: HashSet<&Feature> = self.rows[index].iter().collect();
        for (row, feature) in self.net[repetition].iter().zip(&self.rows[repetition]) {
            // Each inserted row may replace one row of the original that the repetition has deleted.
            if row.before.is_none()
                && let Some(count) = replaced.get_mut(row.table)
                && *count > 0
            {
                *count -= 1;
                continue;
            }

            if tables.contains(row.table) && !is_undone(row) && (!is_batch || original.contains(feature)) {
                return Some(row);
            }
        }
        None
    }

    /// Fails the trial if the rest of the uncommitted transaction at `index` was committed without its start.
    fn evaluate_interruption(&self, index: usize, report: &mut TrialReport) {
        let Some(remainder) = self.history.find_remainder(index) else {
            return;
        };
        let Some(row) = self.net[remainder].first() else { return };

        report.metrics.partial_transactions += 1;
        if report.metrics.partial_transactions == 1 {
            let tables: BTreeSet<&str> = self.history.0[index].transaction.tables().collect();
            let why = format!(
                "Half a transaction was committed. Its writes to {} were rolled back when the connection ended. \
                 The program sent only the rest, which {}.",
                joined(tables, ", "),
                row.describe()
            );
            report.mark_failed(&why, "After a lost connection, retry the whole transaction from BEGIN.");
        }
    }
}

/// Weaker signs of a repetition: each value of an inserted row, and the row itself, which a statement of this shape may
/// change again.
fn similarity_features(row: &NetChange, shape: u64) -> Vec<Feature> {
    let mut features = Vec::new();
    if row.before.is_none() {
        for (column, value) in row.repeatable_values().iter().enumerate() {
            if !value.is_empty() {
                features.push(Feature {
                    kind: hash((row.table, column)),
                    value: hash(value),
                });
            }
        }
    }

    for version in [row.before, row.after].into_iter().flatten() {
        features.push(Feature {
            kind: hash((row.table, shape)),
            value: hash(version),
        });
    }
    features
}
