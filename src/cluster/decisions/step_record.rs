//! What the learner did at one step of a lesson. A decision records each change of it.

use serde::{Deserialize, Serialize};

/// Who reached the goal of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Solver {
    Learner,
    /// Also if the learner repeats a solution that the lab has shown.
    Lab,
}

/// What the learner did at one step. A task has its record at its goal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// How many different hints were shown. `why` counts as one.
    pub hints: usize,
    /// Whether the learner has asked `why`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub asked_why: bool,
    /// How often the question or task was put to the learner.
    pub attempts: usize,
    /// How long the attempts that are over took.
    pub ms: u64,
    /// The choice that was given first, from 0.
    pub first_answer: Option<usize>,
    /// Who reached the goal first.
    pub solved_by: Option<Solver>,
    /// Whether the lab ran its solution, or a jump passed the question, before the learner had a result.
    pub is_given_away: bool,
    /// Whether the learner gave up before reaching the goal. The texts after a task explain it, so a later solution
    /// doesn't count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_given_up: bool,
}

impl StepRecord {
    pub fn has_work(&self) -> bool {
        self.has_outcome() || self.hints > 0
    }

    /// Whether sums of its numbers can't overflow. It may be from a stranger's file.
    pub fn is_plausible(&self) -> bool {
        u32::try_from(self.ms).is_ok() && u16::try_from(self.hints.max(self.attempts)).is_ok()
    }

    /// Whether its points are decided.
    pub fn has_outcome(&self) -> bool {
        self.outcome() != Self::default()
    }

    /// The record without the hints, attempts and time, which earn no points.
    #[must_use]
    pub fn outcome(&self) -> Self {
        Self {
            hints: 0,
            asked_why: false,
            attempts: 0,
            ms: 0,
            ..*self
        }
    }
}
