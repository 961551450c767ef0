//! Plays a lesson: after each message, `advance_lesson` runs its steps until one has to wait.
//!
//! `scenario` parses a lesson file into steps (`lesson/script/step.rs`), and dry-runs their commands on a model
//! without servers (`scenario/flow.rs`). A `Script` holds the steps, their results and the current position. Nothing
//! here blocks: a function that plays a step returns true if the lesson should be polled again at once, or false to
//! wait for the next message.
//!
//! # Terms
//!
//! - A lesson is *interactive* while someone is reading it. In a headless run, texts and questions don't wait.
//! - A *check* waits for a condition (`lesson/condition/quantities.rs`) to hold within a time limit.
//! - A *turn* is a command that the learner is asked to run. `ui/input/bindings/instructions.rs` finds its key, and
//!   `control/commands/by_hand.rs` supplies the equivalent shell commands.
//! - A *task* consists of a text, the steps of the lab's solution, and a *goal*. An interactive lesson skips the
//!   solution unless the learner asks for it. `goal_queries` polls the goal, and `feedback` says what is still wrong.
//! - A *jump* resets the cluster, and then runs all steps before its target as in a headless run. `reader` handles
//!   jumps and the other playback keys.
//! - A *detour* is a change that the user makes outside a turn or a task. The next key then jumps to the current step.
//! - A *revision* replaces the steps with those of the saved file (`script/revision.rs`).
//!
//! # States
//!
//! The current step's `StepProgress` begins as `NotStarted`. The other states say what the step is waiting for:
//!
//! | state | waiting for |
//! |---|---|
//! | `Reading` | a key press, or the end of autoplay's reading time |
//! | `Asking` | the answer to a question |
//! | `AwaitingLearner` | the learner to take their turn, or to leave it to the lab |
//! | `Running` | a command or an SQL statement to finish |
//! | `Watching` | a condition to hold, or a pause to end |
//! | `Refreshing` | the screen of a text that nobody is reading to be up to date |
//!
//! A failed step normally ends the lesson, because the remaining texts would be wrong, but a headless run continues
//! after a failed `expect`. If the learner may have caused the failure, the lesson waits and offers to rebuild the
//! cluster. `mistakes` also notices when the learner stops or promotes the wrong server.
//!
//! # Invariants
//!
//! - Playback depends only on the messages and their timestamps, so a recording replays without servers.
//! - The position changes only by a `Decision`, which a replay takes from its recording (`following`), or by a revision.
//! - `PlaybackState::results` has one entry for each step that has ended, in step order.
//! - A check isn't evaluated until every responding node has a sample that was taken entirely after the step started.
//!   It waits for those samples for at most two seconds, or longer on an overloaded machine.
//!
//! # Example
//!
//! A step with `do = "freeze s1"` and `you = true` waits in `AwaitingLearner`. When the learner enters that command,
//! the step is `Running` until `Msg::Done` arrives. The same call to `advance_lesson` then starts the next step,
//! `expect = "waiting >= 4"` with `within = "3s"`. That step stays in `Watching` until the nodes have been sampled
//! again and four commits are waiting, or until its time is up.

mod actions;
mod checks;
mod detours;
mod fault_experiment;
mod feedback;
mod following;
mod goal_queries;
mod last_rows;
mod mistakes;
mod query;
mod reader;
mod repair_check;
mod screens;
mod target_state;
mod task;
mod task_start;
mod texts;
mod your_turn;

pub use following::follow_lesson_decision;
pub use goal_queries::on_goal_answer;
pub use reader::{handle_playback_key, resume_at_bookmark};
pub use repair_check::{on_shell_activity, on_shell_typing, on_test_result};
pub use screens::on_watch_read;
pub use your_turn::{on_shell_opened, on_user_command, record_learners_command};

use replab_cluster::command::Command;
use replab_cluster::decisions::Decision;
use replab_cluster::effect::Effect;
use replab_cluster::journal::{Actor, EntryKind, JournalEntry};
use replab_cluster::{Cluster, LabStage};
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};

use crate::condition::Condition;
use crate::policy::update_policy;
use crate::script::{LEFT_TO_LEARNER, Script, Step, StepKind, StepProgress, StepResult};

/// Advances the lesson until it has to wait.
pub fn advance_lesson(lesson: &mut Script, cluster: &mut Cluster) -> Vec<Effect> {
    let Some(mut runner) = LessonRunner::if_playing(lesson, cluster) else {
        return Vec::new();
    };

    if runner.cluster.shared.stage == LabStage::Live && runner.poll_reset_before_jump() {
        detours::forget_harmless_statements(runner.script, &runner.cluster.shared);
        runner.play_until_blocked();
        runner.track_mistakes();
        runner.track_text_screen();
    }

    runner.script.record_attempts(runner.now());
    runner.effects
}

/// A lesson in progress, its cluster, and the effects that its steps have requested.
struct LessonRunner<'a> {
    script: &'a mut Script,
    cluster: &'a mut Cluster,
    effects: Vec<Effect>,
}

impl<'a> LessonRunner<'a> {
    /// None if the learner has left the lesson.
    fn if_playing(script: &'a mut Script, cluster: &'a mut Cluster) -> Option<Self> {
        (!script.playback.is_suspended).then_some(Self {
            script,
            cluster,
            effects: Vec::new(),
        })
    }

    /// Lets the cluster know of the lesson's changes before the next command or check.
    fn update_policy(&mut self) {
        update_policy(Some(self.script), &mut self.cluster.shared);
    }

    /// The current step. The lesson must not be over.
    fn current_step(&self) -> &Step {
        &self.script.steps[self.script.playback.at]
    }

    fn now(&self) -> Stamp {
        self.cluster.shared.now
    }

    fn step_started_at(&self) -> Stamp {
        self.script.playback.progress.started_at().unwrap_or(self.now())
    }

    fn log_to_journal(&mut self, tone: Tone, text: impl Into<String>) {
        self.cluster
            .shared
            .add_entry(JournalEntry::new(EntryKind::Lesson, tone, text.into()).by(Actor::Script));
    }

    fn play_until_blocked(&mut self) {
        let now = self.now();
        self.script.playback.started_at.get_or_insert(now);
        while !self.script.is_over() {
            // After a revision has changed the steps that have run, the user must have them replayed first.
            if self.script.playback.outdated.is_some() {
                return;
            }

            self.record_chapter_start();
            if self.is_ahead_of_recording() || !self.try_complete_step() {
                return;
            }
            self.update_policy();
        }

        if self.cluster.shared.close_lesson_sessions() {
            self.effects.push(Effect::CloseSql);
        }
    }

    /// If the current step begins a chapter, notes the time and the cluster's state for the report.
    fn record_chapter_start(&mut self) {
        self.script.record_chapter(self.now());
        let playback = &mut self.script.playback;
        if playback.scenes.len() < playback.chapter_starts.len() {
            playback.scenes.push(self.cluster.cluster_summary());
        }
    }

    /// Plays the current step as far as it goes now.
    fn try_complete_step(&mut self) -> bool {
        if let StepProgress::Refreshing { detail, wording, .. } = self.script.playback.progress.clone() {
            return self.poll_refreshing_text(detail, wording);
        }

        if self.current_step().is_solution && !self.is_left_to_the_learner() {
            self.script.record_given_away();
        }

        match self.current_step().kind.clone() {
            _ if self.is_left_to_the_learner() => self.finish_step(true, LEFT_TO_LEARNER.to_owned()),
            // A failed check is polled on, because the learner may repair the cluster. An action isn't repeated.
            StepKind::Do(_) | StepKind::Together(_) | StepKind::Sql(_) if self.has_step_failed() => false,
            StepKind::Task(_) => self.poll_task_step(),
            StepKind::Goal {
                conditions,
                within_ms,
                during_ms,
            } => self.poll_goal_step(&conditions, within_ms, during_ms),
            StepKind::Say(_) if self.is_next_step_learner_action() => self.finish_step(true, String::new()),
            StepKind::Say(_) | StepKind::Observe(_) => self.poll_text_step(String::new()),
            StepKind::Ask(question) => self.poll_question_step(&question),
            StepKind::Reveal(question_step) => self.poll_text_step(self.script.describe_answer(question_step)),
            StepKind::Do(commands) => self.poll_action_step(commands.chunks(1)),
            StepKind::Together(commands) => self.poll_action_step(std::iter::once(&commands[..])),
            StepKind::Expect { .. } if self.script.playback.has_given_up => {
                self.finish_step(true, "not checked".to_owned())
            }
            StepKind::Sql(query) => self.poll_query_step(&query),
            StepKind::Wait { condition, within_ms } => self.poll_check_step(condition, within_ms, 0),
            StepKind::Expect {
                condition,
                within_ms,
                during_ms,
            } => self.poll_check_step(condition, within_ms, during_ms),
            StepKind::Pause(ms) => self.finish_step_after_delay(ms),
        }
    }

    /// Runs a step's commands, one batch after the other. In a turn, it waits for the learner first.
    fn poll_action_step<'c>(&mut self, mut batches: impl Iterator<Item = &'c [Command]>) -> bool {
        if self.waits_for_learner() {
            return self.finish_if_target_is_reached();
        }
        let progress = &self.script.playback.progress;
        if matches!(progress, StepProgress::Watching { .. }) {
            return self.poll_target_state();
        }

        match batches.nth(progress.command_or_attempt_index()) {
            Some(commands) => self.run_commands(commands),
            None => self.on_action_succeeded(String::new()),
        }
    }

    /// Lets the current step wait in this state.
    fn keep_step_waiting(&mut self, progress: StepProgress) -> bool {
        self.script.playback.progress = progress;
        false
    }

    fn finish_step_after_delay(&mut self, ms: u64) -> bool {
        let since = self.step_started_at();
        if self.now().ms_since(since) < ms {
            return self.keep_step_waiting(StepProgress::Watching { since, held: None });
        }
        self.finish_step(true, String::new())
    }

    /// Proposes to end the current step. A live lab then goes to the next, and a replay does once its recording has.
    fn finish_step(&mut self, ok: bool, detail: String) -> bool {
        self.finish_with_summary(ok, detail, String::new())
    }

    /// Like [`Self::finish_step`]; `user_summary` is the result as shown to the user.
    fn finish_with_summary(&mut self, ok: bool, detail: String, user_summary: String) -> bool {
        let result = StepResult {
            ok,
            detail,
            wording: user_summary,
            ..StepResult::default()
        };
        let step = self.script.playback.at;
        if self.decide(Decision::StepEnded { step, ok }).is_some() {
            self.apply_step_end(result);
        } else {
            self.wait_for_recording(Some(result));
        }
        true
    }

    fn decide(&mut self, proposal: Decision) -> Option<Decision> {
        self.cluster.shared.decisions.decide(proposal)
    }

    /// Stores the current step's result, and goes to the next step.
    fn apply_step_end(&mut self, mut result: StepResult) {
        result.ms = self.now().ms_since(self.step_started_at());
        result.after = self.cluster.shared.journal.total_entries_written();
        if !result.ok {
            self.log_failed_step(&result.detail);
        }
        self.mark_sessions_as_checked();
        if self.has_step_failed() {
            self.script.playback.mistake = None;
        }
        if result.ok && self.current_step().is_text() {
            self.begin_text_screen(self.script.playback.at);
        }

        self.script.playback.results.push(result);
        self.go_to_next_step();
    }

    fn log_failed_step(&mut self, detail: &str) {
        let name = self.current_step().name_for_result(false);
        let text = if detail.starts_with(name) {
            detail.to_owned()
        } else {
            format!("{name}: {detail}")
        };
        self.log_to_journal(Tone::Bad, text);
    }

    /// Notes that the current step has looked at the SQL sessions which its conditions name.
    fn mark_sessions_as_checked(&mut self) {
        let step = self.current_step();
        let conditions = step.conditions().iter().chain(&step.holds);
        let sessions: Vec<NodeName> = conditions.filter_map(Condition::session_argument).cloned().collect();
        for session in &sessions {
            self.cluster.shared.session_checked(session);
        }
    }

    fn go_to_next_step(&mut self) {
        let script = &mut *self.script;
        if !script.is_fast_forwarding()
            && let Some(id) = script.current_step_id()
        {
            script.playback.skipped_texts.remove(&id);
        }
        script.go_to(script.playback.at + 1);
        script.playback.furthest = script.playback.furthest.max(script.playback.at);
        if !script.is_fast_forwarding() {
            script.playback.jump = None;
            script.playback.last_error = None;
        }
    }

    /// Fails the current step, and ends the lesson.
    fn fail_step_and_end_lesson(&mut self, why: String) -> bool {
        self.finish_step(false, why);
        self.end_lesson_early()
    }

    /// Like [`Self::fail_step_and_end_lesson`], but first offers a rebuild if the user may be the cause.
    fn fail_step_or_offer_rebuild(&mut self, why: String) -> bool {
        if self.offer_rebuild_for_detour(&why) {
            return false;
        }
        self.fail_step_and_end_lesson(why)
    }

    /// Ends the lesson, because its next texts would be wrong. It continues for a learner who has given up a task: they
    /// know that, and get the remaining questions.
    fn end_lesson_early(&mut self) -> bool {
        if !self.script.playback.has_given_up && self.decide(Decision::LessonStopped).is_some() {
            self.stop_lesson();
        }
        true
    }

    fn stop_lesson(&mut self) {
        let script = &mut *self.script;
        let steps = script.steps.len();
        script.playback.at = steps;
        script.playback.jump = None;
        if let Some(step) = script.fatal_step_index().map(|at| at + 1) {
            let text =
                format!("the lesson stops here, at step {step} of {steps}, because the remaining text would be wrong");
            self.log_to_journal(Tone::Bad, text);
        }
    }
}
