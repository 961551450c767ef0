//! An exam of a program: the order of its trials, the events seen on the wire, and the results. `app::cmd::exam` runs
//! it.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use replab_data::rng::SeededRng;
use replab_data::work::exam::{DEFAULT_TRIAL_COUNT, Grade, TRIALS, Trial};
use serde::{Deserialize, Serialize};

mod activities;
pub mod audit;
pub mod changes;
pub mod commits;
pub mod conversation;
pub mod evidence;
pub mod report;
mod stalled;
pub mod tap;

/// The trials of a seed in their order, each with the pause before it in milliseconds. A non-empty `only` selects a
/// subset.
///
/// Optional trials come last, so that they don't change a seed's order.
pub fn plan_trials_with_pauses(seed: u64, only: &[Trial]) -> Vec<(Trial, u64)> {
    let mut rng = SeededRng::new(seed, 0);
    let (default, optional) = TRIALS.split_at(DEFAULT_TRIAL_COUNT);
    let mut trials: Vec<(Trial, u64)> = default
        .iter()
        .map(|(trial, ..)| (*trial, rng.between(500, 1_500)))
        .collect();
    trials.sort_by_cached_key(|_| rng.below(u64::MAX));

    if !only.is_empty() {
        trials.extend(optional.iter().map(|(trial, ..)| (*trial, rng.between(500, 1_500))));
        trials.retain(|(trial, _)| only.contains(trial));
    }
    trials
}

/// A hash for comparisons within this process.
fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A transaction that writes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    pub database: String,
    /// Its statements that wrote, in order.
    pub statements: Vec<WriteStatement>,
    /// The greatest effect of a statement.
    pub effect: WriteEffect,
    /// Whether it wrote to an unlogged table.
    pub has_unlogged_table: bool,
}

impl Transaction {
    fn tables(&self) -> impl Iterator<Item = &str> {
        self.statements
            .iter()
            .flat_map(|statement| &statement.tables)
            .map(String::as_str)
    }
}

/// A client's statement that inserted, updated or deleted, even if it matched no row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteStatement {
    /// Identifies this execution in the audit table.
    pub id: String,
    /// A hash of its text and its values.
    pub hash: u64,
    /// A hash of its text without the values.
    pub shape: u64,
    /// The beginning of that text, for reports.
    pub text: Arc<str>,
    /// The tables that it wrote, also through functions and triggers.
    pub tables: Vec<String>,
    /// Those of them in which it matched a row.
    pub changed_tables: Vec<String>,
}

/// What a write did, ordered by how much damage a repetition is likely to do. A trial interrupts a write with the
/// greatest effect that the program has shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteEffect {
    /// It matched no row.
    #[default]
    None,
    /// It changed only timestamps, or wrote the values that were there.
    Refresh,
    /// It updated or deleted rows.
    Modify,
    Insert,
}

/// An event on one of the program's connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WireEvent {
    /// The program has connected.
    Opened,
    /// It logs in to this database.
    Login(String),
    /// It has sent a statement, or its login, and waits.
    RequestSent,
    /// The server has answered all of that.
    Answered,
    /// A query of a table succeeded. It has a hash of its text without the values, and the beginning of that text.
    Read(u64, Arc<str>),
    /// A table or another object was created or altered.
    Altered,
    /// The connection now listens on this channel.
    Listen(String),
    /// It no longer listens on this channel; None: on any.
    Unlisten(Option<String>),
    /// The first write of a transaction succeeded, and the transaction is still open.
    InTransaction,
    /// The commit of this transaction was acknowledged to the program.
    Committed(Transaction),
    /// The server committed this transaction, and the exam withholds the response.
    Withheld(Transaction),
    /// The connection ended during this transaction or its commit.
    Unanswered(Transaction),
    /// The connection ended after the program had asked for a commit, which the server may not have received.
    CommitUnanswered,
    /// An error with its SQLSTATE, and a hash of the statement's text without the values.
    Error(String, u64),
    /// The program wanted encryption, and gave up without it.
    NeedsEncryption,
    Closed,
}

/// Why a trial doesn't pass, and what usually helps.
#[derive(Debug)]
struct Problem {
    why: String,
    advice: String,
}

impl Problem {
    fn new(why: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            advice: advice.into(),
        }
    }
}

/// The result of an exam: docs/applications/exam.md.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExamReport {
    /// The version of this format: 1.
    pub replab_exam: u32,
    /// The program's name. Its arguments may contain secrets and are omitted.
    pub program: String,
    /// The servers' version.
    pub postgres: String,
    /// The seed of order and pauses.
    pub seed: u64,
    /// The program's recovery time limit, in milliseconds.
    pub recover_ms: u64,
    /// How long the program ran before its first fault, in milliseconds.
    #[serde(default)]
    pub warm_up_ms: u64,
    /// Whether an inconclusive trial fails the exam.
    #[serde(default)]
    pub strict: bool,
    /// The trials that were run, in their order.
    pub trials: Vec<TrialReport>,
    /// Why the exam could not start or continue.
    pub error: Option<String>,
    /// The file with everything that the program printed; None if it printed nothing.
    pub output: Option<String>,
}

/// The result of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialReport {
    pub trial: Trial,
    pub grade: Grade,
    /// The explanation of the grade.
    pub why: String,
    /// What usually helps; empty unless it failed or is inconclusive.
    pub advice: String,
    #[serde(flatten)]
    pub metrics: TrialMetrics,
}

/// What was measured during a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TrialMetrics {
    /// Milliseconds from the fault until the cluster accepted writes again, at the address of the primary too.
    pub outage_ms: u64,
    /// Milliseconds from then until the program's next commit; None: never.
    pub recovered_ms: Option<u64>,
    /// How often each SQLSTATE occurred.
    pub errors: BTreeMap<String, u64>,
    /// Connections that stayed at a server which refused their last write.
    pub stale_connections: usize,
    /// Connections that have waited for the failed server from the outage until the end.
    pub hanging_connections: usize,
    /// Commits that the program asked for and got no answer to, whether the server made them or not.
    pub unanswered_commits: usize,
    /// Transactions that were committed, and got no answer.
    pub unknown_commits: usize,
    /// Those of them that the program committed again; None if its writes are indistinguishable.
    pub sent_again: Option<usize>,
    /// Those of them whose repetition changed the data again.
    pub duplicated_commits: usize,
    /// Interrupted transactions of which the program committed only the rest.
    pub partial_transactions: usize,
    /// The tables that it wrote regularly before the fault, and not after it.
    pub stalled_tables: Vec<String>,
    /// The statements that ran or changed rows regularly before the fault, and not after it.
    pub stalled_statements: Vec<String>,
    /// The statements that didn't resume after the fault, but had run too seldom for a verdict.
    pub seldom_statements: Vec<String>,
    /// The channels that it listened on before the fault, and not after it.
    pub lost_channels: Vec<String>,
    /// The first rows that `--check` returned.
    pub check_rows: Vec<String>,
}

impl ExamReport {
    /// A sentence that names the file with the program's output.
    pub fn output_note(&self) -> Option<String> {
        self.output
            .as_ref()
            .map(|path| format!("the program's whole output is in {path}"))
    }

    /// How many trials have this grade.
    pub fn count_trials_with_grade(&self, grade: Grade) -> usize {
        self.trials.iter().filter(|trial| trial.grade == grade).count()
    }

    /// Whether a trial with this grade fails the exam.
    pub fn is_failure(&self, grade: Grade) -> bool {
        grade == Grade::Failed || (self.strict && grade == Grade::Inconclusive)
    }

    /// Whether any trial fails the exam.
    pub fn has_failure(&self) -> bool {
        self.trials.iter().any(|trial| self.is_failure(trial.grade))
    }
}

impl TrialReport {
    /// A trial that was not run.
    pub fn skipped(trial: Trial, why: String) -> Self {
        Self {
            trial,
            grade: Grade::Skipped,
            why,
            advice: String::new(),
            metrics: TrialMetrics::default(),
        }
    }

    /// Fails the trial. The explanation replaces that of a better grade.
    pub fn mark_failed(&mut self, why: &str, advice: &str) {
        if self.grade != Grade::Failed {
            self.grade = Grade::Failed;
            self.why.clear();
            self.advice.clear();
        }
        self.append(why, advice);
    }

    /// Makes the trial inconclusive and adds what couldn't be observed, unless the trial has failed anyway.
    pub fn mark_inconclusive(&mut self, why: &str, advice: &str) {
        if self.grade != Grade::Failed {
            self.grade = Grade::Inconclusive;
            self.append(why, advice);
        }
    }

    /// Adds a sentence to the explanation of a pass.
    pub fn add_to_pass(&mut self, sentence: &str) {
        if self.grade == Grade::Passed {
            self.append(sentence, "");
        }
    }

    fn append(&mut self, why: &str, advice: &str) {
        // After a list, such as the program's output, a sentence starts a new line.
        let separator = if self.why.contains('\n') || why.contains('\n') {
            '\n'
        } else {
            ' '
        };
        format!("{}{separator}{why}", self.why).trim().clone_into(&mut self.why);
        format!("{} {advice}", self.advice).trim().clone_into(&mut self.advice);
    }
}
