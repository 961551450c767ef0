//! The part of the report that `replab chaos` adds: its rounds, the commands in each, and why it failed.

use replab_data::text::count_with_noun;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ChaosReport {
    /// The seed: the same one with the same kinds and standbys gives the same rounds.
    pub seed: u64,
    /// The kinds of faults it chose from.
    pub kinds: Vec<String>,
    /// How many standbys there were.
    pub standbys: usize,
    /// No round began after this time.
    pub for_ms: u64,
    /// The time limit from the heal until all standbys stream; twice that if a node had to be rebuilt.
    pub within_ms: u64,
    /// The rounds, oldest first; the last one may have been aborted.
    pub rounds: Vec<RoundReport>,
    /// The invariant that was broken; null if all held.
    pub failure: Option<String>,
    /// The scenario that replays a failed run.
    pub replay: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RoundReport {
    /// Its number, from 1.
    pub number: u32,
    /// When it began, in milliseconds since the lab was opened.
    pub at_ms: u64,
    /// The primary it began with.
    pub primary: String,
    /// The synchronous rule it began with.
    pub rule: String,
    /// The level its writes committed at.
    pub level: String,
    /// The kinds of its faults.
    pub kinds: Vec<String>,
    /// The commands that injected the faults.
    #[serde(rename = "acts")]
    pub actions: Vec<ActionReport>,
    /// The commands that repaired the cluster.
    #[serde(rename = "mends")]
    pub repairs: Vec<ActionReport>,
    /// From the heal until all standbys streamed and writes resumed; null if that didn't happen.
    #[serde(rename = "whole_after_ms")]
    pub recovered_after_ms: Option<u64>,
    /// Whether a node had to be rebuilt.
    pub rebuilt: bool,
    /// Writes acknowledged so far.
    pub acked: u64,
    /// Those of `acked` that the primary lacks.
    pub lost: u64,
    /// Those of `acked` that a synchronous rule guaranteed to keep, so that their loss would be found.
    #[serde(default)]
    #[serde(rename = "promised")]
    pub guaranteed: u64,
    /// "sound", "unknown" or "broken"; null if the round was aborted first.
    pub verdict: Option<String>,
}

/// A command of a round.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ActionReport {
    /// When it was asked for, in milliseconds since the lab was opened.
    pub at_ms: u64,
    pub command: String,
    /// How long it took, in milliseconds.
    pub ms: u64,
    pub outcome: ActionOutcome,
    /// Why it was refused or failed.
    pub why: Option<String>,
}

/// How a command of a round has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ActionOutcome {
    Done,
    /// Nothing happened.
    Refused,
    Failed,
    /// The run was aborted before its end.
    #[default]
    #[serde(rename = "under way")]
    InProgress,
}

impl std::fmt::Display for ActionOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

impl RoundReport {
    /// The round in a line.
    pub fn summary_line(&self) -> String {
        let describe = |a: &ActionReport| {
            if a.outcome == ActionOutcome::Done {
                a.command.clone()
            } else {
                format!("{} ({})", a.command, a.outcome)
            }
        };
        let actions = self.actions.iter().map(describe).collect::<Vec<_>>().join("; ");
        let recovery = match self.recovered_after_ms {
            Some(ms) => {
                let rebuild = if self.rebuilt { " with a rebuild" } else { "" };
                format!("recovered after {:.2} s{rebuild}", ms as f64 / 1e3)
            }
            None => "not recovered".to_owned(),
        };
        let verdict = self.verdict.as_deref().unwrap_or("no verdict");

        format!(
            "round {:>3} {:>7.1} s  {}, {}: {actions}\n                    {recovery}; {} acknowledged, {} of them not on the primary, {verdict}",
            self.number,
            self.at_ms as f64 / 1e3,
            self.rule,
            self.level,
            self.acked,
            self.lost
        )
    }
}

impl ChaosReport {
    /// The rounds, each with its failure. Only the last round has one: that of the run.
    pub fn rounds_with_failure(&self) -> impl Iterator<Item = (&RoundReport, Option<&str>)> {
        self.rounds.iter().enumerate().map(|(index, round)| {
            let is_last = index + 1 == self.rounds.len();
            let failure = if is_last { self.failure.as_deref() } else { None };
            (round, failure)
        })
    }

    /// The run in a line.
    pub fn summary(&self) -> String {
        let done = |a: &&ActionReport| a.outcome == ActionOutcome::Done;
        let actions: usize = self.rounds.iter().map(|r| r.actions.iter().filter(done).count()).sum();
        let rebuilt = self.rounds.iter().filter(|r| r.rebuilt).count();
        let slowest = self
            .rounds
            .iter()
            .filter_map(|r| r.recovered_after_ms)
            .max()
            .unwrap_or_default();

        format!(
            "seed {}: {}, {}, {} with a rebuild, recovered within {:.2} s: {}",
            self.seed,
            count_with_noun(self.rounds.len() as u64, "round"),
            count_with_noun(actions as u64, "command"),
            count_with_noun(rebuilt as u64, "round"),
            slowest as f64 / 1e3,
            if self.failure.is_some() { "failed" } else { "passed" }
        )
    }
}
