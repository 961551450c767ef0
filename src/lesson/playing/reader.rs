//! The user's lesson controls: next and previous text, answers, hints, and jumps to a chapter.

use replab_cluster::command::Command;
use replab_cluster::decisions::Decision;
use replab_cluster::journal::{Actor, EntryKind, JournalEntry};
use replab_cluster::old_rules::OldRule;
use replab_cluster::{Cluster, Shared};
use replab_data::tone::Tone;

use crate::playback::Playback;
use crate::playing::LessonRunner;
use crate::script::{Bookmark, Jump, MistakeKind, Script, Step, StepId, StepProgress};

/// Handles a playback key. A lesson that is left a second time ends.
pub fn handle_playback_key(lesson: &mut Option<Script>, cluster: &mut Cluster, key: Playback) {
    let Some(script) = lesson else { return };
    match LessonRunner::if_playing(script, cluster) {
        Some(runner) => runner.apply_playback_key(key),
        None if key == Playback::Return => resume_lesson(script, &mut cluster.shared),
        None if key == Playback::Leave => *lesson = None,
        None => {}
    }
}

/// Continues an attempt from an earlier lab. The chapters before the bookmark don't count as skipped.
pub fn resume_at_bookmark(lesson: &mut Script, cluster: &mut Cluster, bookmark: &Bookmark) {
    let Some(mut runner) = LessonRunner::if_playing(lesson, cluster) else {
        return;
    };

    let script = &mut *runner.script;
    script.restore_results(bookmark);

    let wanted = script.step_of_bookmark(bookmark);
    let reachable = script.jump_limit().map_or(wanted, |(limit, _)| limit.min(wanted));
    script.playback.furthest = script.playback.furthest.max(reachable);
    if reachable > script.navigation_step_index() {
        runner.jump_to_step(wanted);
    }
}

/// Suspends the lesson. Its sessions stay open, so that it can be resumed.
fn leave_lesson(script: &mut Script, shared: &mut Shared) {
    script.playback.is_suspended = true;
    let text = format!("left the lesson \"{}\"; X resumes it", script.title);
    shared.add_entry(JournalEntry::new(EntryKind::Lesson, Tone::Plain, text).by(Actor::User));
}

/// Resumes the lesson where it was left. Its time limits restart.
fn resume_lesson(script: &mut Script, shared: &mut Shared) {
    let now = shared.now;
    let is_sql = script.current_step().and_then(Step::query).is_some();
    match &mut script.playback.progress {
        // Repeated SQL restarts.
        StepProgress::Running { ops: None, .. } if is_sql => script.playback.progress = StepProgress::NotStarted,
        StepProgress::Watching { since, held } => {
            *since = now;
            *held = None;
        }
        StepProgress::Running { since, .. }
        | StepProgress::Reading(since)
        | StepProgress::Asking(since)
        | StepProgress::AwaitingLearner(since)
        | StepProgress::Refreshing { since, .. } => {
            *since = now;
        }
        StepProgress::NotStarted => {}
    }

    script.playback.goal.readings.clear();
    script.playback.goal.feedback_readings.clear();
    if let Some(since) = &mut script.playback.autoplay_since {
        *since = now;
    }

    let text = format!("back at the lesson \"{}\"", script.title);
    shared.add_entry(JournalEntry::new(EntryKind::Lesson, Tone::Plain, text).by(Actor::User));
    script.playback.is_suspended = false;
}

impl LessonRunner<'_> {
    fn apply_playback_key(mut self, key: Playback) {
        match key {
            Playback::Leave => leave_lesson(self.script, &mut self.cluster.shared),
            Playback::Return => {}
            Playback::Next => self.go_to_next_text(),
            Playback::Back => self.go_to_previous_text(),
            Playback::Present => self.return_to_current_text(),
            Playback::KeepCluster => self.keep_cluster(),
            Playback::StartAt(step) => self.start_at(step),
            Playback::Answer(choice) => self.answer_question(choice),
            Playback::Hint => self.show_next_hint(),
            Playback::Test => self.request_test(),
            Playback::Pass => self.pass_question_or_task(),
            Playback::GiveUp => self.give_up_task(),
            Playback::Jump(chapter) => self.jump_to_chapter(chapter),
            Playback::Step(at) => self.jump_unless_blocked(at.min(self.script.steps.len().saturating_sub(1))),
            Playback::Restart => self.restart(),
            Playback::Auto => self.toggle_autoplay(),
            Playback::Pace { faster } => self.script.change_pace(faster),
        }
    }

    fn toggle_autoplay(&mut self) {
        let now = self.now();
        let script = &mut *self.script;
        script.playback.autoplay_since = match script.playback.autoplay_since {
            Some(_) => None,
            None => Some(now),
        };
    }

    fn keep_cluster(&mut self) {
        if self.script.can_keep_cluster(self.now()) {
            self.script.keep_cluster();
        }
    }

    /// Jumps to a step. A cluster on which no step has run needs no reset.
    fn start_at(&mut self, step: usize) {
        let is_unused = self.script.playback.started_at.is_none();
        self.jump_unless_blocked(step.min(self.script.steps.len().saturating_sub(1)));
        if is_unused && let Some(jump) = &mut self.script.playback.jump {
            jump.reset = Some(Vec::new());
        }
    }

    fn return_to_current_text(&mut self) {
        let now = self.now();
        let script = &mut *self.script;
        script.playback.reread = None;
        // The reading time restarts.
        if let Some(since) = &mut script.playback.autoplay_since {
            *since = now;
        }
    }

    fn go_to_next_text(&mut self) {
        let now = self.now();
        let offers_rebuild =
            self.script.offers_rebuild(now) && !self.cluster.shared.has_old_rule(OldRule::DetoursAreKept);
        let script = &mut *self.script;
        let is_learners_turn = matches!(script.playback.progress, StepProgress::AwaitingLearner(_));
        if let Some(at) = script.playback.reread {
            let next = (at + 1..script.current_index()).find(|i| script.steps[*i].is_text());
            if next.is_none() || next == script.latest_text_index() {
                self.return_to_current_text();
            } else {
                script.playback.reread = next;
            }
        } else if offers_rebuild {
            self.jump_to_step(self.script.step_to_retry());
        } else if is_learners_turn && script.playback.goal.is_already_reached {
            self.finish_step(true, "already done".to_owned());
        } else if (is_learners_turn && script.playback.interfering_command.is_some())
            || script.suspending_command(now).is_some()
        {
            self.jump_to_step(self.script.current_index());
        } else if is_learners_turn {
            // The lab runs the command.
            script.playback.progress = StepProgress::Running {
                index: 0,
                ops: None,
                since: now,
            };
        } else if let StepProgress::Reading(_) = script.playback.progress
            && let Some(step) = script.current_step()
        {
            let detail = match step.revealed_question_index() {
                Some(question_step) => script.describe_answer(question_step),
                None => String::new(),
            };
            self.finish_step(true, detail);
        }
    }

    fn go_to_previous_text(&mut self) {
        let script = &mut *self.script;
        let from = script.displayed_text_index().unwrap_or(0);
        if let Some(previous) = (0..from).rev().find(|i| script.steps[*i].is_text()) {
            script.playback.reread = Some(previous);
        }
    }

    fn answer_question(&mut self, choice: usize) {
        let script = &mut *self.script;
        if !script.is_awaiting_answer() {
            return;
        }
        let question = script.question_at_step(script.playback.at);
        let Some(answer) = question.and_then(|question| question.choices.get(choice)) else {
            return;
        };

        let detail = format!("answered: {answer}");
        script.record_answer(choice);
        self.finish_step(true, detail);
    }

    fn pass_question_or_task(&mut self) {
        let script = &mut *self.script;
        if !script.can_pass() {
            return;
        }

        if script.is_awaiting_answer() {
            script.record_given_away();
            self.finish_step(true, "not answered".to_owned());
        } else {
            self.show_solution();
        }
    }

    fn show_next_hint(&mut self) {
        let script = &mut *self.script;
        if script.can_show_solution() {
            self.show_solution();
        } else if script.has_hints_left() {
            script.playback.hints += 1;
            script.playback.hints_taken += 1;
            script.record_hints();
        }
    }

    fn restart(&mut self) {
        let script = &mut *self.script;
        script.playback.started_at = None;
        script.playback.hints_taken = 0;
        script.playback.skipped_texts.clear();
        script.playback.furthest = 0;
        script.playback.answers.clear();
        self.jump_to_step(0);
    }

    fn jump_to_chapter(&mut self, chapter: usize) {
        let first_step = self.script.chapters().nth(chapter).map(|(at, _)| at);
        if let Some(to) = first_step {
            self.jump_unless_blocked(to);
        }
    }

    /// Jumps to a step. A forward jump that a student's copy can't make would only lose the learner's cluster, so it is
    /// refused.
    fn jump_unless_blocked(&mut self, target_step: usize) {
        let script = &*self.script;
        let current = script.navigation_step_index();
        match script.jump_limit() {
            Some((limit, obstacle)) if limit <= current && current < target_step => {
                self.log_to_journal(Tone::Warn, format!("in a student's copy a jump can't pass {obstacle}"));
            }
            _ => self.jump_to_step(target_step),
        }
    }

    /// Takes the lesson to a step. If a jump is in progress, its reset serves this one too.
    fn jump_to_step(&mut self, target_step: usize) {
        if self.script.needs_new_lab() {
            let why = "the file's cluster has changed, so the lesson needs a new lab: Space opens it";
            return self.log_to_journal(Tone::Warn, why);
        }

        let limit = self.script.jump_limit().filter(|(limit, _)| *limit < target_step);
        let to = limit.map_or(target_step, |(limit, _)| limit);
        let caveat = limit.map_or(String::new(), |(_, obstacle)| {
            format!(": a student's copy can't pass {obstacle}; your results are kept")
        });

        match self.decide(Decision::Jumped { to }) {
            Some(decision) if decision == (Decision::Jumped { to }) => self.start_jump(to, &caveat),
            Some(recorded) => self.carry_out(&recorded),
            None => {}
        }
    }

    pub(super) fn start_jump(&mut self, target_step: usize, caveat: &str) {
        let earlier_jump = self.script.playback.jump.clone();
        let what = if earlier_jump.is_some() {
            "going instead"
        } else {
            "rebuilding the cluster and going"
        };

        // `poll_reset_before_jump` waits for a reset that isn't this lesson's own, and resets again.
        let reset = earlier_jump
            .and_then(|jump| jump.reset)
            .filter(|ops| self.is_in_progress(ops));

        let script = &mut *self.script;
        let passed = script.navigation_step_index().max(script.playback.furthest)..target_step;
        let is_text = |at: &usize| script.steps.get(*at).is_some_and(Step::is_text);
        let skipped: Vec<StepId> = passed.filter(is_text).filter_map(|at| script.step_id(at)).collect();
        script.playback.skipped_texts.extend(skipped);

        if script.playback.outdated.take().is_some() {
            for moment in &mut script.playback.text_moments {
                moment.is_outdated = true;
            }
        }

        script.playback.jump = Some(Jump { to: target_step, reset });
        script.playback.rebuilt_to = Some(target_step);
        script.playback.detour.clear();
        script.playback.text_screen = None;
        script.go_to(0);
        script.playback.results.clear();
        script.playback.statements.clear();
        script.playback.transcript.clear();
        script.playback.mistake = None;
        script.playback.last_error = None;
        script.playback.interfering_command = None;
        script.playback.deviating_command = None;
        script.playback.showing_solution = false;
        script.playback.learner_acted = false;
        script.playback.turn_ended_by_effect = None;
        script.playback.has_given_up = false;

        let name = match script.steps.get(target_step).and_then(|step| step.chapter.as_ref()) {
            _ if target_step == 0 => "the beginning".to_owned(),
            Some(chapter) => format!("\"{chapter}\""),
            None => format!("step {}", target_step + 1),
        };
        self.log_to_journal(Tone::Plain, format!("{what} to {name}{caveat}"));
    }

    /// A step of the lab has failed. If the learner may be the cause, the lesson offers to rebuild the cluster and to
    /// run the step again; a second failure stands. Returns whether it does.
    pub(super) fn offer_rebuild_if_learner_acted(&mut self, why: &str) -> bool {
        let script = &*self.script;
        // A presenter may have changed the cluster from outside the lab.
        let may_have_acted = script.playback.learner_acted
            || (script.has_presenter && script.playback.rebuilt_to != Some(script.playback.at));
        let may_be_learners_fault = may_have_acted && script.is_interactive();
        if !may_be_learners_fault || script.playback.showing_solution || script.playback.has_given_up {
            return false;
        }

        if self.cluster.shared.has_old_rule(OldRule::RebuildsWithoutAsking) {
            self.rebuild_and_retry(why);
        } else if script.playback.mistake.is_none() {
            self.record_mistake(MistakeKind::StepFailed(why.to_owned()));
        }
        true
    }

    /// The same for a failure that a detour can cause.
    pub(super) fn offer_rebuild_for_detour(&mut self, why: &str) -> bool {
        !self.cluster.shared.has_old_rule(OldRule::DetoursAreKept) && self.offer_rebuild_if_learner_acted(why)
    }

    /// Follows [`OldRule::RebuildsWithoutAsking`].
    fn rebuild_and_retry(&mut self, why: &str) {
        let script = &*self.script;
        // If the step is the learner's, they have already left it to the lab, so the jump runs it too.
        let target = if self.current_step().by_learner {
            script.playback.at + 1
        } else {
            script.playback.at
        };
        let skipped = script.playback.skipped_texts.clone();
        self.log_to_journal(
            Tone::Warn,
            format!("{why}; your own changes may be the cause, so the lab tries once more"),
        );
        self.jump_to_step(target);
        self.script.playback.skipped_texts = skipped;
        self.script.playback.last_error = Some(why.to_owned());
    }

    /// A jump resets the cluster first. Returns whether the lesson may continue.
    pub(super) fn poll_reset_before_jump(&mut self) -> bool {
        let Some(Jump { to, reset }) = self.script.playback.jump.clone() else {
            return true;
        };

        match reset {
            // Another reset is in progress: this lesson waits for its end, and then resets once more.
            None if self.cluster.shared.is_resetting() => {}
            None => {
                self.mark_action_start();
                match self.submit_command(&Command::RESET) {
                    Ok(ops) => self.script.playback.jump = Some(Jump { to, reset: Some(ops) }),
                    Err(why) => self.abort_jump(&why),
                }
            }
            Some(ops) if self.is_in_progress(&ops) => {}
            Some(ops) if let Some(why) = self.first_error(&ops) => self.abort_jump(&why),
            Some(_) => {
                if !self.script.is_fast_forwarding() {
                    self.script.playback.jump = None;
                }
                return true;
            }
        }
        false
    }

    fn abort_jump(&mut self, why: &str) {
        if self.decide(Decision::LessonStopped).is_none() {
            return;
        }

        let script = &mut *self.script;
        script.playback.at = script.playback.at.max(script.steps.len());
        script.playback.jump = None;
        self.log_to_journal(Tone::Bad, format!("the lesson can't jump there: {why}"));
    }
}
