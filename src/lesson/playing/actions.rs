//! Steps that run commands, and what happens when a command fails, is refused or hangs.

use replab_cluster::Op;
use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::journal::{Actor, EntryKind, JournalEntry};
use replab_cluster::old_rules::OldRule;
use replab_control::commands::routing;
use replab_data::OpId;
use replab_data::text::joined;
use replab_data::tone::Tone;

use crate::playing::LessonRunner;
use crate::script::StepProgress;

/// Default time limit of a command. The slowest legitimate one is a statement in an open session: 10 minutes.
const COMMAND_TIMEOUT_MS: u64 = 15 * 60 * 1_000;

impl LessonRunner<'_> {
    /// Starts a lesson action: `log` conditions see only later lines.
    pub(super) fn mark_action_start(&mut self) {
        let now = self.now();
        let script = &mut *self.script;
        script.playback.action_started_at = now;
        script.playback.interfering_command = None;
        self.update_policy();
    }

    /// Submits a lesson command, and returns its operations; the error says why it is refused.
    pub(super) fn submit_command(&mut self, command: &Command) -> Result<Vec<OpId>, String> {
        self.update_policy();
        let command = &routing::resolve_primary(self.cluster.first_group(), command)?;
        let left_before = self.cluster.shared.decisions.left_to_follow();
        let (ops, effects) = routing::request_command(self.cluster, command.clone(), CommandOrigin::Script)?;
        if left_before.is_some() && left_before == self.cluster.shared.decisions.left_to_follow() {
            self.wait_for_recording(None);
        }

        self.script.record_sql(command, &ops);
        self.effects.extend(effects);
        Ok(ops)
    }

    /// Moves the step to this command or attempt; `ops` is None until it is submitted.
    pub(super) fn move_to_command_index(&mut self, index: usize, ops: Option<Vec<OpId>>) -> bool {
        let since = self.step_started_at();
        self.script.playback.progress = StepProgress::Running { index, ops, since };
        true
    }

    /// Starts these commands, all at once, and waits until they are done.
    pub(super) fn run_commands(&mut self, commands: &[Command]) -> bool {
        let Some(ops) = self.script.playback.progress.submitted_ops() else {
            return !self.poll_last_rows(commands) && self.start_commands(commands);
        };

        if self.is_in_progress(ops) {
            // A timeout ends the lesson even if the step may fail: a hung command has unknown effects on later steps.
            return match self.command_timeout_error(ops) {
                Some(why) => self.fail_step_or_offer_rebuild(why),
                None => false,
            };
        }

        if let Some(why) = self.first_error(ops).or_else(|| self.sql_error(ops)) {
            if !self.tolerates_command_failure() {
                return self.on_action_failed(format!("{}: {why}", joined(commands, "; ")));
            }
            // A turn may have an error as its target.
            if !self.current_step().has_target_state() {
                self.log_skipped_commands(commands, &why);
            }
        }

        self.move_to_command_index(self.script.playback.progress.command_or_attempt_index() + 1, None)
    }

    fn start_commands(&mut self, commands: &[Command]) -> bool {
        let index = self.script.playback.progress.command_or_attempt_index();
        if index == 0 {
            self.mark_action_start();
            self.script.playback.goal.is_learners_attempt = false;
        }

        let mut all_ops = Vec::new();
        for command in commands {
            match self.submit_command(command) {
                Ok(ops) => all_ops.extend(ops),
                Err(why) if self.tolerates_command_failure() => {
                    self.log_skipped_commands(std::slice::from_ref(command), &why);
                }
                Err(why) => return self.on_action_failed(format!("{command}: {why}")),
            }
        }

        self.move_to_command_index(index, Some(all_ops))
    }

    pub(super) fn command_timeout_error(&self, ops: &[OpId]) -> Option<String> {
        let shared = &self.cluster.shared;
        let within_ms = shared.extended_since(
            self.step_started_at(),
            self.current_step().within_ms.unwrap_or(COMMAND_TIMEOUT_MS),
        );
        // No command could finish while replab itself was stalled.
        let since = |op: &Op| op.since.max(shared.stall_ended_at.unwrap_or_default());
        let is_late = |op: &&Op| shared.now.ms_since(since(op)) >= within_ms;
        let op = ops.iter().filter_map(|id| shared.ops.get(id)).find(is_late)?;
        let command = op.command.as_ref().map_or(String::new(), ToString::to_string);
        Some(format!(
            "`{command}` has not finished after {} s",
            within_ms as f64 / 1e3
        ))
    }

    pub(super) fn is_in_progress(&self, ops: &[OpId]) -> bool {
        ops.iter().any(|id| self.cluster.shared.ops.contains_key(id))
    }

    pub(super) fn first_error(&self, ops: &[OpId]) -> Option<String> {
        ops.iter()
            .find_map(|id| self.cluster.shared.finished_ops.get(id).cloned().flatten())
    }

    /// PostgreSQL's error for one of these statements. None if a later step checks the result: then the error is an
    /// answer like any other.
    pub(super) fn sql_error(&self, ops: &[OpId]) -> Option<String> {
        let (state, text) = ops
            .iter()
            .find_map(|id| self.cluster.shared.sql_results.get(id)?.error.as_ref())?;
        let is_answer = self.current_step().refused.is_none() && self.script.later_step_checks_sql_result();
        (!is_answer).then(|| format!("{text} (SQLSTATE {state})"))
    }

    /// Whether the lesson continues when a command fails or is refused. The learner may have done already what the
    /// lab's solution does.
    fn tolerates_command_failure(&self) -> bool {
        self.is_step_in_shown_solution() || self.current_step().may_fail
    }

    /// Logs that the lesson continues without these commands. The tone is plain, because a real failure has its own journal
    /// entry.
    pub(super) fn log_skipped_commands(&mut self, commands: &[Command], why: &str) {
        let text = format!("the lesson continues without `{}`: {why}", joined(commands, "; "));
        let entry = JournalEntry::new(EntryKind::Skipped(commands.to_vec()), Tone::Plain, text);
        self.cluster.shared.add_entry(entry.by(Actor::Script));
    }

    /// The commands succeeded. A step that expects a refusal has failed by that.
    pub(super) fn on_action_succeeded(&mut self, detail: String) -> bool {
        match &self.current_step().refused {
            Some(part) => self
                .fail_step_or_offer_rebuild(format!("nothing was refused; expected a refusal containing \"{part}\"")),
            None if self.current_step().has_target_state() => {
                self.script.playback.goal.readings.clear();
                self.script.playback.progress = StepProgress::Watching {
                    since: self.now(),
                    held: None,
                };
                true
            }
            None => self.finish_step(true, detail),
        }
    }

    /// A command failed or was refused. That ends the lesson, unless the step expects it or the learner may be the
    /// cause.
    pub(super) fn on_action_failed(&mut self, why: String) -> bool {
        if self.is_step_in_shown_solution() {
            self.log_to_journal(Tone::Warn, &why);
            return self.finish_step(true, why);
        }

        let script = &*self.script;
        let is_learners_turn = self.current_step().by_learner && script.is_interactive();
        let may_try_again = script.playback.goal.is_learners_attempt;
        let has_other_words = self.cluster.shared.has_old_rule(OldRule::RefusalsHaveOtherWords);
        match self.current_step().refused.clone() {
            Some(part) if why.contains(&part) || has_other_words => {
                self.finish_step(true, format!("refused, as expected: {why}"))
            }
            Some(part) => self.fail_step_or_offer_rebuild(format!("{why}; \"{part}\" was the expected reason")),
            None if is_learners_turn && may_try_again => {
                self.log_to_journal(Tone::Warn, format!("{why}; try again, or `[` restarts the chapter"));
                self.script.playback.last_error = Some(why);
                self.keep_step_waiting(StepProgress::AwaitingLearner(self.now()))
            }
            None if !is_learners_turn && self.suspend_if_learner_deviated() => {
                self.keep_step_waiting(StepProgress::AwaitingLearner(self.now()))
            }
            None if self.offer_rebuild_if_learner_acted(&why) => false,
            None => self.fail_step_and_end_lesson(why),
        }
    }
}
