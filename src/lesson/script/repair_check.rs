//! The state of a task's acceptance test.

use replab_data::experiment::{Experiment, TestFailure};
use replab_data::goal_query::QueryRun;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::script::{FaultTestRun, Script};

/// The test of the open task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RepairTest {
    /// How many experiments the running test has passed; None while no test is running.
    pub passed: Option<usize>,
    /// The experiment or baseline that is in progress.
    pub running: Option<QueryRun>,
    /// Its result, until the lesson has handled it.
    pub(crate) result: Option<Result<(), TestFailure>>,
    /// Why the last test failed.
    pub failure: Option<TestFailure>,
    /// When the last test began.
    pub started_at: Option<Stamp>,
    /// When one of the learner's commands last began or ended.
    pub last_command_at: Option<Stamp>,
    /// A node whose shell is running one of the learner's commands.
    pub busy_shell: Option<NodeName>,
    /// Whether the learner has typed in a shell, and hasn't asked for the test since.
    pub needs_request: bool,
    /// The lesson's own experiment that is in progress.
    pub(crate) fault: Option<FaultTestRun>,
    /// The debrief's lost writes before this task's test first found any.
    pub(crate) lost_writes_before: Option<u64>,
}

impl RepairTest {
    /// Lets the test start, continue or run again.
    pub(crate) fn request(&mut self, now: Stamp) {
        self.needs_request = false;
        self.last_command_at = Some(now);
    }

    /// Whether the cluster may have changed since the last test began. Otherwise another one would only repeat it.
    pub(crate) fn is_due(&self) -> bool {
        self.last_command_at >= self.started_at
    }
}

impl Script {
    /// The experiments of the open task, in their order.
    pub fn experiments(&self) -> &[Experiment] {
        self.current_step().map_or(&[], |step| &step.experiments)
    }

    /// Whether the test would only start or continue if the learner asks for it.
    pub fn offers_test(&self) -> bool {
        let test = &self.playback.goal.test;
        if self.is_testing_repair() {
            return test.needs_request && test.running.is_none() && self.next_experiment().is_some();
        }
        !self.experiments().is_empty() && self.is_goal_met() && (test.needs_request || !test.is_due())
    }

    pub fn is_testing_repair(&self) -> bool {
        self.playback.goal.test.passed.is_some()
    }

    /// Whether the running test has restarted the servers.
    pub(crate) fn has_test_restarted(&self) -> bool {
        let passed = self.playback.goal.test.passed.unwrap_or(0);
        self.experiments().iter().take(passed).any(Experiment::is_restart)
    }

    /// The experiment that is running or comes next. After a restart, the others are repeated.
    pub(crate) fn next_experiment(&self) -> Option<&Experiment> {
        let passed = self.playback.goal.test.passed?;
        let all = self.experiments();
        if !self.has_test_restarted() {
            return all.get(passed);
        }

        let repeated = all.iter().filter(|experiment| !experiment.is_restart());
        all.iter().chain(repeated).nth(passed)
    }
}
