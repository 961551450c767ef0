//! An experiment that a lesson defines itself: it causes a fault, checks some conditions, and undoes the fault.

use std::collections::VecDeque;

use replab_cluster::command::Command;
use replab_data::OpId;
use replab_data::experiment::TestFailure;
use replab_data::goal_query::GoalQuery;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;
use crate::script::Step;

/// A `[[step.experiment]]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FaultTest {
    pub fault: Vec<Command>,
    pub conditions: Vec<Condition>,
    pub queries: Vec<GoalQuery>,
    pub within_ms: u64,
    pub during_ms: u64,
    pub undo: Vec<Command>,
    /// What has happened if the conditions don't hold, as in [`TestFailure::text`].
    pub failure: String,
}

impl FaultTest {
    pub fn commands(&self) -> impl Iterator<Item = &Command> {
        self.fault.iter().chain(&self.undo)
    }
}

/// How far a [`FaultTest`] has come.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultTestRun {
    /// Its index in [`Step::fault_tests`].
    pub(crate) index: usize,
    /// The commands of the fault that haven't started yet; once there is a result, those that undo it.
    pub(crate) commands: VecDeque<Command>,
    /// The operations of the command that is running.
    pub(crate) ops: Vec<OpId>,
    pub(crate) result: Option<Result<(), TestFailure>>,
}

impl Step {
    /// The queries that must hold now. Those of a running experiment take the place of the goal's.
    pub(crate) fn queries_during(&self, run: Option<&FaultTestRun>) -> &[GoalQuery] {
        match run.and_then(|run| self.fault_tests.get(run.index)) {
            Some(test) => &test.queries,
            None => &self.queries,
        }
    }
}
