//! Tests the learner's repair once a task's goal holds.
//!
//! A goal only shows that the symptom is gone. For example, commits also stop hanging if the learner turns synchronous
//! replication off. A task's `test` therefore lists *experiments*, which act on the cluster to see whether it works.
//! This module requests them with `Effect::Experiment`. `drive/repair_check/` has one file per experiment, and reports
//! each result as `Msg::Tested`, so a replay reaches the same outcome without servers. A lesson can also define
//! experiments from commands and conditions, which `fault_experiment` runs.
//!
//! # Phases
//!
//! 1. Before the task appears, `task_start` requests a *baseline* of the primary's tables, and notes which nodes are
//!    healthy.
//! 2. The test starts when the goal holds and the learner is idle. `RepairTest::passed` changes from `None` to
//!    `Some(0)`, and then counts the experiments that have passed.
//! 3. The experiments run in the order of the `Experiment` variants. `survives-restart` comes last, because a restart
//!    repairs some faults. After it, the other experiments run again.
//! 4. Finally, the goal must hold again within `RECOVERY_MS`.
//!
//! The first failure ends the test. In a headless run, the step fails. A learner gets the task back with the reason,
//! and the test isn't repeated until they ask for it or run another command. A jump past the task skips both the
//! baseline and the test.
//!
//! The learner counts as *idle* when none of their commands is running, and a second has passed since the last one.
//! That covers lab commands and `replab shell NODE -- COMMAND`. The lab can't know what is going on in an interactive
//! shell, so after typing there, the learner isn't idle until they send `Playback::Test` or a lab command.
//!
//! # Invariants
//!
//! - Only one experiment runs at a time, and none starts until the learner is idle.
//! - A result counts only for the `QueryRun` that requested it. One that arrives after its step has ended is ignored.
//! - The goal's readings are discarded after each experiment, because the experiment may have changed the cluster.
//! - An experiment that the lab couldn't carry out is `Inconclusive`. The test doesn't pass, but the debrief doesn't
//!   count that against the learner.
//!
//! # Example
//!
//! With `test = ["commits-wait s1", "survives-restart p s1"]`, the lab freezes s1 and checks that a commit waits,
//! restarts both servers, and checks a commit again. If the learner set `synchronous_standby_names` only on the
//! server's command line, the first check passes and the second fails.

use replab_cluster::command::CommandOrigin;
use replab_cluster::effect::Effect;
use replab_cluster::{Model, Node};
use replab_data::experiment::{Experiment, ExperimentRequest, FailureKind, TestFailure};
use replab_data::goal_query::QueryRun;
use replab_data::network::links::{DirectionFaults, LinkEnd};
use replab_data::text::{clip_chars, joined};
use replab_data::tone::Tone;
use replab_data::work::write_ids::ids_union;
use replab_data::{NodeName, Stamp};

use crate::condition::Condition;
use crate::playing::LessonRunner;
use crate::playing::checks::{CheckEvidence, WatchResult};
use crate::script::{Script, StepProgress};

/// An experiment begins this long after the learner's last command, so that it doesn't come between pasted lines.
const QUIET_MS: u64 = 1_000;
/// After the experiments, the goal must hold again within this time.
const RECOVERY_MS: u64 = 20_000;
/// A quoted log line is cut after so many characters.
const QUOTE_CHARS: usize = 240;

/// Stores the result of an experiment or a baseline, unless its step is over.
pub fn on_test_result(lesson: &mut Script, run: QueryRun, result: Result<(), TestFailure>) {
    if lesson.playback.goal.test.running == Some(run) {
        lesson.playback.goal.test.result = Some(result);
    }
}

/// Notes that a command in one of the learner's shells has begun or ended.
pub fn on_shell_activity(lesson: &mut Script, now: Stamp, busy_shell: Option<NodeName>) {
    lesson.playback.goal.test.busy_shell = busy_shell;
    lesson.playback.goal.test.last_command_at = Some(now);
}

/// Makes the test wait until the learner asks for it. A headless run has nobody to ask, so it only waits for a pause.
pub fn on_shell_typing(lesson: &mut Script, now: Stamp) {
    if lesson.is_interactive() {
        lesson.playback.goal.has_learner_input = true;
        lesson.playback.goal.test.needs_request = true;
    } else {
        lesson.playback.goal.test.last_command_at = Some(now);
    }
}

impl LessonRunner<'_> {
    pub(super) fn request_test(&mut self) {
        let now = self.now();
        let test = &mut self.script.playback.goal.test;
        if test.passed.is_some() {
            // This only resumes the running test, and mustn't queue another.
            test.needs_request = false;
        } else {
            test.request(now);
        }
    }

    /// Starts the test, unless it has failed and nothing was done since.
    pub(super) fn start_test_if_due(&mut self) {
        if !self.script.playback.goal.test.is_due() || self.is_learner_busy() {
            return;
        }

        let now = self.now();
        let test = &mut self.script.playback.goal.test;
        test.passed = Some(0);
        test.started_at = Some(now);
        self.log_to_journal(
            Tone::Plain,
            "the goal seems to be met, so the lab is testing the repair",
        );
    }

    /// Advances the running test. Returns the evidence once it has passed, or why it has failed.
    pub(super) fn poll_test(&mut self, goal: &[Condition]) -> Option<Result<CheckEvidence, String>> {
        let outcome = match self.poll_experiments()? {
            Ok(()) => self.poll_goal_after_experiments(goal)?,
            Err(failure) => Err(failure),
        };

        let outcome = outcome.map_err(|failure| self.record_test_failure(failure));
        if outcome.is_ok() {
            // The learner has brought back whatever an earlier test missed.
            if let Some(before) = self.script.playback.goal.test.lost_writes_before {
                self.script.playback.costs.lost_writes = before;
            }

            let claims = joined(self.script.experiments().iter().map(Experiment::claim), ", ");
            self.log_to_journal(Tone::Good, format!("the repair has passed its test: {claims}"));
        }
        self.script.playback.goal.test.passed = None;
        Some(outcome)
    }

    /// None while experiments are left.
    fn poll_experiments(&mut self) -> Option<Result<(), TestFailure>> {
        self.poll_fault_test();
        let test = &mut self.script.playback.goal.test;
        if let Some(run) = test.running {
            let result = test.result.take()?;
            test.running = None;
            self.forget_goal_readings();
            if let Err(failure) = result {
                return Some(Err(self.with_logged_error(failure, run.asked)));
            }
            self.script.playback.goal.test.passed = Some(run.index + 1);
        }

        let Some(experiment) = self.script.next_experiment() else {
            return Some(Ok(()));
        };
        if self.is_learner_busy() {
            return None;
        }

        if let &Experiment::Fault { index, .. } = experiment {
            self.begin_run(self.script.playback.goal.test.passed?);
            self.start_fault_test(index);
            return None;
        }

        let model = self.cluster.first_group();
        let stopped = model.nodes.iter().filter(|node| !node.is_running());
        let Some(primary) = model.primary.clone() else {
            return Some(Err(TestFailure::new(FailureKind::NodeBroken, "there is no primary")));
        };
        let request = ExperimentRequest {
            experiment: with_targets(experiment.clone(), model),
            primary,
            acknowledged: ids_union(&model.ledger.acked, &model.ledger.warned),
            stopped: stopped.map(|node| node.name.clone()).collect(),
            healthy_before: self.script.playback.healthy_before_task.clone(),
            is_interactive: self.script.is_interactive(),
        };

        let run = self.begin_run(self.script.playback.goal.test.passed?);
        self.effects.push(Effect::Experiment(run, Box::new(request)));
        None
    }

    pub(super) fn begin_run(&mut self, index: usize) -> QueryRun {
        let run = QueryRun {
            step: self.script.playback.at,
            index,
            asked: self.now(),
        };
        self.script.playback.goal.test.running = Some(run);
        run
    }

    /// From now on, only new samples and answers count for the goal.
    pub(super) fn forget_goal_readings(&mut self) {
        self.script.playback.goal.readings.clear();
        self.keep_step_waiting(StepProgress::Watching {
            since: self.now(),
            held: None,
        });
    }

    fn poll_goal_after_experiments(&mut self, goal: &[Condition]) -> Option<Result<CheckEvidence, TestFailure>> {
        self.refresh_goal();
        match self.poll_conditions(goal, RECOVERY_MS, 0) {
            WatchResult::Pending => None,
            WatchResult::Held(evidence) => Some(Ok(evidence)),
            WatchResult::Missed(evidence) => {
                let text = format!("the goal no longer held ({})", evidence.wording);
                Some(Err(TestFailure::new(FailureKind::GoalLost, text)))
            }
        }
    }

    fn is_learner_busy(&self) -> bool {
        let test = &self.script.playback.goal.test;
        let has_just_acted = test
            .last_command_at
            .is_some_and(|at| self.now().ms_since(at) < QUIET_MS);
        let mut ops = self.cluster.shared.ops.values();
        let has_command = ops.any(|op| matches!(op.origin, CommandOrigin::User | CommandOrigin::External(_)));
        test.needs_request || test.busy_shell.is_some() || has_just_acted || has_command
    }

    /// Adds the last error that the failure's node has logged during the experiment.
    fn with_logged_error(&self, mut failure: TestFailure, since: Stamp) -> TestFailure {
        let node = self.nodes().find(|node| Some(&node.name) == failure.node.as_ref());
        if let Some(node) = node
            && let Some(error) = last_error_since(node, since)
        {
            failure.text += &format!(". {}'s log says: {}", node.name, clip_chars(error, QUOTE_CHARS));
        }
        failure
    }

    /// Returns the sentence for the learner.
    fn record_test_failure(&mut self, mut failure: TestFailure) -> String {
        let script = &mut *self.script;
        let opening = if script.has_test_restarted() {
            "After a restart,"
        } else {
            "In the lab's test,"
        };
        failure.text = format!("{opening} {}", failure.text);

        // Any command repeats the test, also one that only reads a log.
        let earlier = script.playback.goal.test.failure.as_ref();
        let is_repeat = earlier.is_some_and(|earlier| earlier.kind == failure.kind && earlier.node == failure.node);
        if failure.kind != FailureKind::Inconclusive && !is_repeat && !script.playback.showing_solution {
            script.playback.costs.failed_tests += 1;
        }
        if let FailureKind::DataLost(count) = failure.kind {
            script
                .playback
                .goal
                .test
                .lost_writes_before
                .get_or_insert(script.playback.costs.lost_writes);
            script.playback.costs.lost_writes = script.playback.costs.lost_writes.max(count);
        }
        script.playback.goal.test.failure.insert(failure).text.clone()
    }
}

/// Fills in the nodes or the backup that the experiment is to test.
fn with_targets(mut experiment: Experiment, model: Model) -> Experiment {
    if let Experiment::CanRestore(name @ None) = &mut experiment {
        let newest = model.recovery.available_backups().next_back();
        *name = newest.map(|backup| backup.name.clone());
    }

    for node in experiment.nodes_mut() {
        *node = model.resolve_name(node).clone();
    }

    if let Experiment::NoWrites(nodes) = &mut experiment {
        nodes.retain(|node| {
            let faults = model
                .shared
                .links
                .faults_in_both_directions(&LinkEnd::Client, &node.clone().into());
            !faults.iter().any(DirectionFaults::blocks)
        });
    }

    let includes_primaries = matches!(experiment, Experiment::SlotsInUse(_) | Experiment::SurvivesRestart(_));
    if let Experiment::RowsArrive(nodes)
    | Experiment::CommitsWait(nodes)
    | Experiment::SlotsInUse(nodes)
    | Experiment::SurvivesRestart(nodes) = &mut experiment
        && nodes.is_empty()
    {
        let is_included = |node: &&Node| node.is_running() && (includes_primaries || node.is_standby());
        nodes.extend(model.nodes.iter().filter(is_included).map(|node| node.name.clone()));
    }
    experiment
}

fn last_error_since(node: &Node, since: Stamp) -> Option<&str> {
    let recent = node.logs.iter().rev().take_while(|logged| logged.at >= since);
    let error = recent.map(|logged| &logged.line).find(|line| {
        // Class 57, operator intervention, has the errors of any stop and start.
        let sqlstate = line.origin.as_ref().and_then(|origin| origin.sqlstate.as_deref());
        let is_routine = sqlstate.is_some_and(|code| code.starts_with("57"));
        ["ERROR", "FATAL", "PANIC"].contains(&line.severity.as_str()) && !is_routine
    })?;

    // A failed connection's message has the address first, and then the reason.
    let reason = error
        .text
        .split_once(" failed: ")
        .map_or(error.text.as_str(), |(_, reason)| reason);
    Some(reason.trim_start_matches("FATAL:").trim())
}
