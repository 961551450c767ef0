//! An exam of a program: the order of its trials, the events seen on the wire, and the results. `app::cmd::exam` runs it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::chaos::rng::SeededRng;
use crate::model::work::exam::{Grade, TRIALS, Trial};

pub mod evidence;

/// The trials of a seed in their order, each with the pause before it in milliseconds. A non-empty `only` selects a subset.
pub fn plan_trials_with_pauses(seed: u64, only: &[Trial]) -> Vec<(Trial, u64)> {
    let mut rng = SeededRng::new(seed, 0);
    let mut all = TRIALS.map(|(trial, ..)| (trial, rng.between(500, 1_500)));
    all.sort_by_cached_key(|_| rng.below(u64::MAX));
    all.into_iter().filter(|(trial, _)| only.is_empty() || only.contains(trial)).collect()
}

/// The writes of one transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionWrites {
    /// A hash of their statements and parameters.
    pub fingerprint: u64,
    /// Whether one of them added a row, and would add another if it ran again.
    pub inserts: bool,
}

/// An event on one of the program's connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WireEvent {
    /// The program has connected.
    Opened,
    /// It has sent a statement, or its login, and waits.
    RequestSent,
    /// The server has answered all of that.
    Answered,
    /// A query of a table succeeded. The number is a hash of its text without the values.
    Read(u64),
    /// A table or another object was created, altered or dropped.
    Altered,
    /// A write succeeded, and its transaction is still open.
    InTransaction,
    /// The commit of these writes was acknowledged to the program.
    Committed(TransactionWrites),
    /// The server committed these writes, and the exam withholds the response.
    Withheld(TransactionWrites),
    /// The connection ended after the commit of these writes was sent, and before its answer.
    Unknown(TransactionWrites),
    /// An error with this SQLSTATE.
    Error(String),
    /// The program wanted encryption, and gave up without it.
    NeedsEncryption,
    Closed,
}

/// The result of an exam: docs/exam.md.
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
    /// Whether an inconclusive trial fails the exam.
    #[serde(default)]
    pub strict: bool,
    /// The trials that were run, in their order.
    pub trials: Vec<TrialReport>,
    /// Why the exam could not start or continue.
    pub error: Option<String>,
    /// The file with everything that the program printed; None if it printed nothing.
    #[serde(default)]
    pub output: Option<String>,
}

/// The result of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialReport {
    pub trial: Trial,
    pub grade: Grade,
    /// The explanation of the grade.
    pub why: String,
    /// What usually helps; empty unless it failed.
    pub advice: String,
    #[serde(flatten)]
    pub metrics: TrialMetrics,
}

/// The metrics measured on the wire during a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Commits that got no answer.
    pub unknown_commits: usize,
    /// Those of them that the program committed again; None if its writes are indistinguishable.
    pub sent_again: Option<usize>,
}

impl ExamReport {
    /// A sentence that names the file with the program's output.
    pub fn output_note(&self) -> Option<String> {
        self.output.as_ref().map(|path| format!("the program's whole output is in {path}"))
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
        Self { trial, grade: Grade::Skipped, why, advice: String::new(), metrics: TrialMetrics::default() }
    }
}
