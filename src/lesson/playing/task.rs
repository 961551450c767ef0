//! Tasks: learners reach the goal with their own solution. In a headless run, or if the learner asks for it, the lab
//! runs its own solution.

use replab_cluster::command::CommandOrigin;
use replab_cluster::decisions::Decision;
use replab_cluster::effect::Effect;
use replab_data::experiment::Experiment;
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;

use crate::condition::Condition;
use crate::playing::LessonRunner;
use crate::playing::checks::{CheckEvidence, WatchResult};
use crate::script::debrief::CostSample;
use crate::script::{FeedbackSource, GoalProgress, MistakeKind, StepProgress};

/// A count of a drill's writes that has no result is repeated after this time.
const RECOUNT_MS: u64 = 3_000;

/// Whether the primary still has the acknowledged writes.
enum WriteCount {
    Pending,
    Complete,
    /// The sentence says how many it lacks.
    Lost(String),
}

/// Why the goal of a task can't be reached any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum UnreachableGoal {
    /// `verify` has found the loss.
    #[error("acknowledged writes are lost, and they can't be recovered from here")]
    WritesAreLost,
    /// An unsafe election has happened, and no `verify` has counted the writes since the task began.
    #[error(
        "the new primary may be missing acknowledged writes (`verify` counts them), and they can't be recovered from \
         here"
    )]
    WritesMayBeLost,
}

impl LessonRunner<'_> {
    /// Whether the current step belongs to the lab's solution, and is left to the learner.
    pub(super) fn is_left_to_the_learner(&self) -> bool {
        self.current_step().is_solution && self.script.is_interactive() && !self.script.playback.showing_solution
    }

    /// Whether the current step belongs to a solution that the learner is shown. If it fails, the goal may still be
    /// reached.
    pub(super) fn is_step_in_shown_solution(&self) -> bool {
        self.current_step().is_solution && self.script.playback.showing_solution
    }

    /// Checks a goal. A learner has unlimited time.
    pub(super) fn poll_goal_step(&mut self, conditions: &[Condition], within_ms: u64, hold_for_ms: u64) -> bool {
        self.count_repair_costs();
        if self.script.is_testing_repair() {
            match self.poll_test(conditions) {
                None => return false,
                Some(Err(why)) => return self.on_test_failed(why),
                Some(Ok(evidence)) if self.broken_prohibition().is_none() => return self.finish_reached_goal(evidence),
                // The learner has done something forbidden during the test.
                Some(Ok(_)) => {}
            }
        }

        self.refresh_goal();
        if let Some(broken) = self.broken_prohibition() {
            let why = format!("{}, and the task forbids that", broken.describe_target());
            let explanation = self
                .current_step()
                .feedback
                .iter()
                .find_map(|entry| match &entry.source {
                    FeedbackSource::Text(text) if entry.when == [broken.clone()] => Some(text.clone()),
                    FeedbackSource::Text(_) | FeedbackSource::Query(_) => None,
                });
            if !self.script.playback.has_given_up {
                self.record_mistake(MistakeKind::Forbidden(explanation.unwrap_or_else(|| why.clone())));
            }

            return self.fail_step_and_end_lesson(why);
        }

        self.script.playback.goal.dead_end = self.loss_since_task_began().map(|loss| loss.to_string());
        let is_learners_attempt = self.script.is_interactive() && !self.script.playback.showing_solution;
        let time_limit_ms = if is_learners_attempt { u64::MAX } else { within_ms };
        let watched = self.poll_conditions(conditions, time_limit_ms, hold_for_ms);
        if matches!(watched, WatchResult::Held(_)) || self.held_since().is_some() {
            self.script.playback.last_held_goal = self.script.current_step_id();
        }
        match watched {
            WatchResult::Pending => {
                self.script.playback.goal.counted_at = None;
                if self.script.playback.has_given_up && self.is_goal_seen_unmet() {
                    self.script.playback.goal.was_missed = true;
                }
                false
            }
            WatchResult::Held(evidence) => {
                match self.poll_writes_of_drill() {
                    WriteCount::Pending => return false,
                    WriteCount::Lost(why) => {
                        self.record_mistake(MistakeKind::Forbidden(why.clone()));
                        return self.fail_step_and_end_lesson(why);
                    }
                    WriteCount::Complete => {}
                }

                // A jump only repeats the lab's own solution, so it needs no test.
                if self.script.experiments().is_empty() || self.script.is_fast_forwarding() {
                    return self.finish_reached_goal(evidence);
                }
                self.start_test_if_due();
                false
            }
            // The lab's solution began from the cluster as the learner had left it. The goal can still be reached.
            WatchResult::Missed(_) if self.script.is_interactive() => {
                self.report_dead_end("the lab's solution didn't reach the goal from here");
                self.script.playback.showing_solution = false;
                self.keep_step_waiting(StepProgress::Watching {
                    since: self.now(),
                    held: None,
                })
            }
            WatchResult::Missed(evidence) => self.finish_missed_goal(evidence),
        }
    }

    /// The lab can't solve the task on the cluster as it is. A presenter's remote has no `[`, so its button rebuilds.
    fn report_dead_end(&mut self, why: &str) {
        if self.script.has_presenter {
            self.record_mistake(MistakeKind::StepFailed(why.to_owned()));
        } else {
            self.log_to_journal(Tone::Warn, format!("{why}; `[` restarts the chapter"));
        }
    }

    fn count_repair_costs(&mut self) {
        if self.script.drill.is_none() {
            return;
        }

        let observation = CostSample::of(self.cluster.first_group());
        let script = &mut *self.script;
        let is_lab_acting = script.is_testing_repair() || script.playback.showing_solution || !script.is_interactive();
        if is_lab_acting {
            script.playback.costs.skip_to(observation);
        } else {
            script.playback.costs.count_until(observation);
        }
    }

    /// A learner gets the task back. In a headless run, the solution is wrong.
    fn on_test_failed(&mut self, why: String) -> bool {
        if !self.script.is_interactive() {
            return self.finish_missed_goal(CheckEvidence {
                log_line: None,
                detail: why.clone(),
                wording: why,
            });
        }

        if self.script.has_presenter && self.script.playback.showing_solution {
            self.record_mistake(MistakeKind::StepFailed(why.clone()));
        }
        self.log_to_journal(Tone::Warn, why);
        self.script.playback.showing_solution = false;
        self.script.playback.goal.was_missed = true;
        self.script.playback.goal.counted_at = None;
        false
    }

    fn finish_reached_goal(&mut self, evidence: CheckEvidence) -> bool {
        // After a task was given up, the steps that should have broken this goal may have failed.
        if !self.script.playback.has_given_up || self.script.playback.goal.was_missed {
            self.script.record_goal_reached();
        }
        self.finish_with_summary(true, evidence.detail, evidence.wording);
        self.close_task();
        true
    }

    fn finish_missed_goal(&mut self, evidence: CheckEvidence) -> bool {
        let moved = self.on_check_failed(evidence);
        self.close_task();
        moved
    }

    /// What the learner did for the goal is part of the lesson.
    pub(super) fn close_task(&mut self) {
        let script = &mut *self.script;
        script.playback.showing_solution = false;
        script.playback.interfering_command = None;
        script.playback.deviating_command = None;
        script.playback.learner_acted = false;
        script.playback.detour.clear();
    }

    /// A drill isn't solved by losing acknowledged writes. Its learner can't run `verify`, so the lab does, unless the
    /// drill's test counts them.
    fn poll_writes_of_drill(&mut self) -> WriteCount {
        if self.script.drill.is_none() || self.script.experiments().contains(&Experiment::NothingLost) {
            return WriteCount::Complete;
        }

        let now = self.now();
        let counted_at = self.script.playback.goal.counted_at;
        let mut lost = 0;
        let mut is_known = counted_at.is_some();
        for group in self.cluster.iter() {
            match &group.verification {
                Some(read) if Some(read.asked) >= counted_at && read.evaluated => lost += read.lost,
                _ => is_known = false,
            }
        }

        if is_known && lost == 0 {
            return WriteCount::Complete;
        }
        if is_known {
            let writes = count_with_noun(lost, "acknowledged write");
            return WriteCount::Lost(format!("The symptom is gone, but the repair has cost {writes}"));
        }

        let is_counting = self
            .cluster
            .shared
            .ops
            .values()
            .any(|op| op.origin == CommandOrigin::Lab);
        if counted_at.is_none_or(|at| now.ms_since(at) >= RECOUNT_MS && !is_counting) {
            self.script.playback.goal.counted_at = Some(now);
            self.effects.push(Effect::Verify);
        }
        WriteCount::Pending
    }

    /// Whether a sample or an answer since the goal's start shows that it doesn't hold.
    fn is_goal_seen_unmet(&self) -> bool {
        let mut answered = self
            .script
            .current_goal_queries()
            .filter(|(_, reading)| reading.is_some_and(|one| one.answer.is_some()));
        let is_condition_unmet =
            self.script.playback.met.contains(&false) && self.all_sampled_since(self.step_started_at());
        is_condition_unmet || answered.any(|(query, reading)| !query.is_met(reading))
    }

    /// What the task forbids, if it has happened.
    fn broken_prohibition(&self) -> Option<Condition> {
        let mut forbidden = self.current_step().forbidden.iter();
        let broken = forbidden.find(|condition| condition.check(self.cluster).0)?;
        self.all_sampled_since(self.step_started_at()).then(|| broken.clone())
    }

    /// The loss that makes the goal unreachable, if `verify` has found one.
    fn loss_since_task_began(&self) -> Option<UnreachableGoal> {
        let task_step = self.script.latest_text_index()?;
        self.why_goal_is_unreachable(task_step)
            .filter(|why| *why == UnreachableGoal::WritesAreLost)
    }

    /// Why the goal is unreachable from here, if so: writes were lost since the task began, and the goal counts them.
    fn why_goal_is_unreachable(&self, task_step: usize) -> Option<UnreachableGoal> {
        let task_result = self.script.playback.results.get(task_step)?;
        let (_, first_entry) = self.cluster.shared.journal.nearest_kept_entry(task_result.after)?;
        let began = first_entry.at;

        let losses = self
            .script
            .current_goal_conditions()
            .iter()
            .find(|goal| ["lost", "acked_lost"].contains(&goal.quantity_name()))?;
        let group = self.cluster.first_group();
        let promoted = group.timelines.iter().any(|timeline| timeline.at > began);

        match group.verification.as_ref().filter(|read| read.at > began) {
            // What another server still has can be recovered, unless clients have written to a new primary meanwhile.
            Some(read) if (promoted || read.lost > read.stranded) && !losses.check(self.cluster).0 => {
                Some(UnreachableGoal::WritesAreLost)
            }
            None if promoted && group.unsafe_election.is_some() => Some(UnreachableGoal::WritesMayBeLost),
            _ => None,
        }
    }

    /// Continues after the open task without its goal.
    pub(super) fn give_up_task(&mut self) {
        if self.script.can_give_up() && self.script.playback.goal.test.fault.is_none() {
            self.script.record_given_up();
            self.finish_step(
                false,
                "given up. The text that follows may not match your cluster".to_owned(),
            );
        }
    }

    /// Shows the lab's solution for the current goal.
    pub(super) fn show_solution(&mut self) {
        // An experiment must undo its fault first.
        if self.script.playback.goal.test.fault.is_some() {
            return;
        }
        let Some(first_step) = self.script.first_solution_step() else {
            return;
        };
        if let Some(why) = self.why_goal_is_unreachable(first_step.saturating_sub(1)) {
            self.report_dead_end(&why.to_string());
            return;
        }

        if let Some(decision) = self.decide(Decision::SolutionShown { step: first_step }) {
            self.carry_out(&decision);
        }
    }

    pub(super) fn go_back_to_solution(&mut self, first_step: usize) {
        let script = &mut *self.script;
        script.playback.is_ahead_of_recording = false;
        script.playback.proposed_result = None;
        script.playback.results.truncate(first_step);
        script
            .playback
            .statements
            .retain(|statement| script.step_ids.is_within(statement.step, ..first_step));
        script.playback.at = first_step;
        script.playback.progress = StepProgress::NotStarted;
        script.playback.showing_solution = true;
        script.playback.goal = GoalProgress::default();
        script.playback.hints_taken += 1;
        self.log_to_journal(Tone::Plain, "the lab is showing one solution");
    }
}
