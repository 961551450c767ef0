//! Runs an experiment that the lesson defines. Its fault is undone whatever the result.

use replab_data::experiment::{FailureKind, TestFailure};

use crate::playing::LessonRunner;
use crate::playing::checks::WatchResult;
use crate::script::{FaultTest, FaultTestRun};

impl LessonRunner<'_> {
    pub(super) fn start_fault_test(&mut self, index: usize) {
        let test = self.current_step().fault_tests.get(index);
        self.script.playback.goal.test.fault = test.map(|test| FaultTestRun {
            index,
            commands: test.fault.clone().into(),
            ..FaultTestRun::default()
        });
        self.forget_goal_readings();
    }

    /// Advances the running experiment, if there is one. At its end, it leaves a result like any other experiment.
    pub(super) fn poll_fault_test(&mut self) {
        let Some(mut run) = self.script.playback.goal.test.fault.clone() else {
            return;
        };
        let Some(test) = self.current_step().fault_tests.get(run.index).cloned() else {
            return;
        };

        if !run.ops.is_empty() {
            let error = self
                .command_timeout_error(&run.ops)
                .or_else(|| self.first_error(&run.ops))
                .or_else(|| self.sql_error(&run.ops));
            if error.is_none() && self.is_in_progress(&run.ops) {
                return;
            }
            run.ops.clear();
            self.forget_goal_readings();
            if let Some(why) = error {
                run.conclude(&test, Err(TestFailure::inconclusive(&why)));
            }
        }

        if let Some(command) = run.commands.pop_front() {
            self.forget_goal_readings();
            match self.submit_command(&command) {
                Ok(ops) => run.ops = ops,
                Err(why) => run.conclude(&test, Err(TestFailure::inconclusive(&format!("{command}: {why}")))),
            }
        } else if run.result.is_some() {
            let state = &mut self.script.playback.goal.test;
            state.result = run.result;
            state.fault = None;
            return;
        } else {
            self.poll_queries_of(self.script.playback.at);
            match self.poll_conditions(&test.conditions, test.within_ms, test.during_ms) {
                WatchResult::Pending => {}
                WatchResult::Held(_) => run.conclude(&test, Ok(())),
                WatchResult::Missed(_) => {
                    run.conclude(&test, Err(TestFailure::new(FailureKind::ClaimUnmet, &test.failure)));
                }
            }
        }
        self.script.playback.goal.test.fault = Some(run);
    }
}

impl FaultTestRun {
    /// Keeps the first failure. After the first result, the fault is undone.
    fn conclude(&mut self, test: &FaultTest, result: Result<(), TestFailure>) {
        if self.result.is_none() {
            self.commands = test.undo.clone().into();
        }
        if !matches!(self.result, Some(Err(_))) {
            self.result = Some(result);
        }
    }
}
