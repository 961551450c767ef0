//! An exam of a program: the order of its trials, what the wire shows of the program, and the results. `app::exam` carries it out.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::chaos::dice::Dice;
use crate::model::work::exam::{Grade, TRIALS, Trial};

pub mod judge;

/// The trials of a seed in their order, each with the pause before it in milliseconds. `only` leaves the others out, unless it is empty.
pub fn plan(seed: u64, only: &[Trial]) -> Vec<(Trial, u64)> {
    let mut dice = Dice::new(seed, 0);
    let mut all = TRIALS.map(|(trial, ..)| (trial, dice.between(500, 1_500)));
    all.sort_by_cached_key(|_| dice.below(u64::MAX));
    all.into_iter().filter(|(trial, _)| only.is_empty() || only.contains(trial)).collect()
}

/// The writes of one transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Writes {
    /// A hash of their statements and parameters.
    pub fingerprint: u64,
    /// Whether one of them added a row, and would add another if it ran again.
    pub inserts: bool,
}

/// What happens on a connection of the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The program has connected.
    Opened,
    /// It has sent a statement, or its log-in, and waits.
    Asked,
    /// The server has answered all of that.
    Answered,
    /// A query of a table succeeded. The number is a hash of its words without their values.
    Read(u64),
    /// A table or another object was made, changed or dropped.
    Altered,
    /// A write succeeded, and its transaction is still open.
    InTransaction,
    /// The program was told that these writes are committed.
    Committed(Writes),
    /// The server committed these writes, and the exam holds the answer back.
    Withheld(Writes),
    /// The connection ended after the commit of these writes was sent, and before its answer.
    Unknown(Writes),
    /// An error with this SQLSTATE.
    Error(String),
    /// The program wanted encryption, and gave up without it.
    NeedsEncryption,
    /// The connection has ended.
    Closed,
}

/// The result of an exam: docs/exam.md.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExamReport {
    /// The version of this format: 1.
    pub replab_exam: u32,
    /// The program's name. Its arguments may have secrets, and are left out.
    pub program: String,
    /// The servers' version.
    pub postgres: String,
    /// The seed of order and pauses.
    pub seed: u64,
    /// The time that the program has to recover, in milliseconds.
    pub recover_ms: u64,
    /// The trials that were made, in their order.
    pub trials: Vec<TrialReport>,
    /// Why the exam could not begin or go on.
    pub error: Option<String>,
}

/// The result of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialReport {
    /// Which one.
    pub trial: Trial,
    /// How it ended.
    pub grade: Grade,
    /// Why, in sentences.
    pub why: String,
    /// What usually helps; empty unless it failed.
    pub advice: String,
    /// What was measured.
    #[serde(flatten)]
    pub figures: Figures,
}

/// What the wire showed in a trial.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    /// Milliseconds from the fault until the cluster took writes again, at the address of the primary too.
    pub outage_ms: u64,
    /// Milliseconds from then until the program's next commit; None: never.
    pub recovered_ms: Option<u64>,
    /// How often each SQLSTATE came.
    pub errors: BTreeMap<String, u64>,
    /// Connections that stayed at a server which refused their last write.
    pub stale_connections: usize,
    /// Connections that have waited for the failed server from the outage until the end.
    pub hanging_connections: usize,
    /// Commits that got no answer.
    pub unknown_commits: usize,
    /// Those of them that the program committed again; None if its writes can't be told apart.
    pub sent_again: Option<usize>,
}

impl ExamReport {
    /// How many trials have this grade.
    pub fn count(&self, grade: Grade) -> usize {
        self.trials.iter().filter(|trial| trial.grade == grade).count()
    }
}

impl TrialReport {
    /// A trial that was not made.
    pub fn skipped(trial: Trial, why: String) -> Self {
        Self { trial, grade: Grade::Skipped, why, advice: String::new(), figures: Figures::default() }
    }
}
