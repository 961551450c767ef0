//! What the learner is to reach: the goal of a task, or the target state of a "Your turn". Both may have queries that
//! the lab polls.

use std::collections::BTreeMap;

use replab_cluster::command::Command;
use replab_data::goal_query::{GoalQuery, QueryReading};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::script::{RepairTest, Script, Step, StepKind, StepProgress};

/// The learner's progress in the current step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GoalProgress {
    /// See [`Script::current_commands`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) turn_commands: Vec<Command>,
    /// One for each query of the step, once it is polled.
    pub readings: Vec<QueryReading>,
    /// Whether the target state of a "Your turn", or a drill's goal, was seen not to hold: only then can the learner
    /// reach it.
    pub(crate) was_missed: bool,
    /// Whether it holds without anything that the learner did during the step, so that nothing is left to do.
    pub is_already_reached: bool,
    /// Whether the learner has given a command or typed in a shell during the step.
    pub has_learner_input: bool,
    /// Whether the command in progress is the learner's, not the lab's.
    pub is_learners_attempt: bool,
    /// Why the goal can't be reached any more.
    pub dead_end: Option<String>,
    /// In a drill: when the lab began to count the acknowledged writes, because the rest of the goal held.
    pub(crate) counted_at: Option<Stamp>,
    /// Since when the step's `during` has been paused, because a value is unknown.
    pub(crate) paused_at: Option<Stamp>,
    /// One for each entry of the step's feedback, once it is polled.
    pub(crate) feedback_readings: Vec<QueryReading>,
    /// One for each node whose configuration files the step may change.
    pub config_readings: BTreeMap<NodeName, QueryReading>,
    /// What is wrong with those files, or else the sentence of the first entry that has one.
    pub feedback: Option<String>,
    /// Whether that is the sentence of an entry without a condition or a query, which says only that work is left.
    pub is_feedback_general: bool,
    pub test: Box<RepairTest>,
}

impl Step {
    /// Whether it is a "Your turn" whose file says when it is done.
    pub fn has_target_state(&self) -> bool {
        self.by_learner && !(self.done.is_empty() && self.queries.is_empty())
    }
}

impl Script {
    /// Whether the lesson waits for the goal of a task.
    pub fn has_open_task(&self) -> bool {
        self.current_step()
            .is_some_and(|step| matches!(step.kind, StepKind::Goal { .. }))
    }

    /// Whether the lesson waits for the learner to run the commands of a step.
    pub fn is_learners_turn(&self) -> bool {
        matches!(self.playback.progress, StepProgress::AwaitingLearner(_))
            && self.current_step().is_some_and(|s| s.by_learner)
    }

    /// Whether the current step describes its goal in sentences of its own.
    pub fn has_feedback(&self) -> bool {
        self.current_step().is_some_and(|step| !step.feedback.is_empty())
    }

    /// Whether all conditions and queries of the current goal held when they were last checked.
    pub fn is_goal_met(&self) -> bool {
        let mut queries = self.current_goal_queries();
        self.playback.met.iter().all(|is_met| *is_met) && queries.all(|(query, reading)| query.is_met(reading))
    }

    /// The conditions that the learner is to make true now: a task's goal, or the target state of a "Your turn".
    pub fn current_goal_conditions(&self) -> &[Condition] {
        match self.current_step() {
            Some(step) if self.has_open_task() || step.has_target_state() => step.conditions(),
            _ => &[],
        }
    }

    /// The queries of the current step, each with what is known of it.
    pub fn current_goal_queries(&self) -> impl Iterator<Item = (&GoalQuery, Option<&QueryReading>)> {
        let queries = self
            .current_step()
            .into_iter()
            .flat_map(|step| step.queries_during(self.playback.goal.test.fault.as_ref()));
        queries
            .enumerate()
            .map(|(index, query)| (query, self.playback.goal.readings.get(index)))
    }
}
