//! A new version of the lesson's file, which replaces the steps while the lesson is playing.
//!
//! The lesson stays at the same step, wherever that has moved, and never runs anything because of the change. If the
//! steps that have already run are different now, it is *outdated*, and waits until the user has them replayed.

use std::mem::{discriminant, take};

use replab_data::Stamp;
use serde::{Deserialize, Serialize};

use crate::script::{Script, Step, StepKind, StepProgress, StepResult};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    pub title: String,
    pub summary: String,
    pub steps: Vec<Step>,
    /// For each step of the previous version, its index in this one. None if it was removed.
    pub moved_to: Vec<Option<usize>>,
    /// See [`super::ScriptFile::limits_learner_sql`].
    pub limits_learner_sql: bool,
    /// Whether its cluster, settings or clients differ from those with which the lab was opened.
    pub needs_new_lab: bool,
}

/// The cluster isn't the one that the file's steps would give.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outdated {
    /// The steps that have really run. The author may yet undo the change.
    played: Vec<Step>,
    needs_new_lab: bool,
}

impl Revision {
    pub fn new_index_of(&self, step: usize) -> Option<usize> {
        *self.moved_to.get(step)?
    }

    /// The same, but a step that was removed, or the end, is replaced by the place after the step before it.
    pub fn new_place_of(&self, step: usize) -> usize {
        let after_previous = || self.moved_to.iter().take(step).flatten().last().map_or(0, |at| at + 1);
        self.new_index_of(step).unwrap_or_else(after_previous)
    }

    /// Whether it can be applied to this lesson now. It may be from a stranger's recording.
    pub fn fits(&self, script: &Script) -> bool {
        let kept = || self.moved_to.iter().flatten();
        script.accepts_revision()
            && self.moved_to.len() == script.steps.len()
            && !self.steps.is_empty()
            && kept().is_sorted_by(|a, b| a < b)
            && kept().all(|at| *at < self.steps.len())
    }
}

/// A step without the words that only name or describe it.
fn without_labels(step: &Step) -> Step {
    Step {
        name: String::new(),
        chapter: None,
        note: None,
        hints: Vec::new(),
        feedback: Vec::new(),
        ..step.clone()
    }
}

/// Whether playing `steps` would run anything else than `played` has, or check anything that it hasn't.
fn plays_differently(steps: &[Step], played: &[Step]) -> bool {
    let actions =
        |all: &[Step]| -> Vec<Step> { all.iter().filter(|step| !step.is_text()).map(without_labels).collect() };
    let was_checked = |condition| played.iter().any(|step| step.holds.contains(condition));
    actions(steps) != actions(played) || !steps.iter().flat_map(|step| &step.holds).all(was_checked)
}

impl Script {
    /// Whether only another lab can play the file as it is now.
    pub fn needs_new_lab(&self) -> bool {
        self.playback
            .outdated
            .as_ref()
            .is_some_and(|outdated| outdated.needs_new_lab)
    }

    /// Whether a revision would be applied now. A jump counts on its steps, and homework is graded by them.
    pub fn accepts_revision(&self) -> bool {
        self.playback.jump.is_none() && !self.is_homework()
    }

    pub fn revise(&mut self, revision: &Revision, now: Stamp) {
        if !revision.fits(self) {
            return;
        }

        let has_failed = self.fatal_step_index().is_some();
        let played = match self.playback.outdated.take() {
            Some(outdated) => outdated.played,
            None => self.played_steps().to_vec(),
        };
        let (position, keeps_progress) = self.position_in(revision);

        self.move_positions(revision, position);
        self.forget_answers_to_changed_choices(revision);
        self.step_ids.revise(&revision.moved_to, revision.steps.len());
        self.file.title.clone_from(&revision.title);
        self.file.summary.clone_from(&revision.summary);
        self.file.steps.clone_from(&revision.steps);
        // What an earlier version's SQL has left in the database is still there.
        self.file.limits_learner_sql |= revision.limits_learner_sql;

        self.playback.at = position;
        if !keeps_progress {
            self.go_to(position);
            self.playback.text_screen = None;
            self.playback.showing_solution = false;
        }
        let would_run_action = !keeps_progress && self.current_step().is_some_and(|step| !step.is_text());
        let is_outdated = has_failed || would_run_action || plays_differently(self.played_steps(), &played);
        if is_outdated || revision.needs_new_lab {
            self.playback.outdated = Some(Outdated {
                played,
                needs_new_lab: revision.needs_new_lab,
            });
        }
        if let Some(since) = &mut self.playback.autoplay_since {
            *since = now;
        }
    }

    /// The steps before the current one, and that one too if it is an action or a check that has begun.
    fn played_steps(&self) -> &[Step] {
        let has_begun = matches!(
            self.playback.progress,
            StepProgress::Running { .. } | StepProgress::Watching { .. }
        );
        let is_running = has_begun && self.current_step().is_some_and(|step| !step.is_text());
        &self.steps[..self.current_index() + usize::from(is_running)]
    }

    /// The current step's index in the revision, and whether that step can continue where it is. If it can't, the
    /// lesson goes to a text, because an action would start by itself.
    fn position_in(&self, revision: &Revision) -> (usize, bool) {
        let current = self.current_index();
        let place = revision.new_place_of(current);
        let has_failed = self.fatal_step_index().is_some();
        let continues = match (self.steps.get(current), revision.new_index_of(current)) {
            (None, _) => place == revision.steps.len(),
            (Some(old), Some(at)) if old.is_text() => discriminant(&old.kind) == discriminant(&revision.steps[at].kind),
            (Some(old), Some(at)) => without_labels(old) == without_labels(&revision.steps[at]),
            (Some(_), None) => false,
        };
        if continues && !has_failed {
            return (place, true);
        }

        let was_text = self.steps.get(current).is_none_or(Step::is_text);
        let mut candidates = revision.steps.iter().take(place + usize::from(was_text));
        (candidates.rposition(Step::is_text).unwrap_or(0), false)
    }

    /// Moves what depends on the order of the steps. The lesson will be at `position`.
    fn move_positions(&mut self, revision: &Revision, position: usize) {
        let mut results = vec![None; position];
        for (step, result) in take(&mut self.playback.results).into_iter().enumerate() {
            if let Some(slot) = revision.new_index_of(step).and_then(|at| results.get_mut(at)) {
                *slot = Some(result);
            }
        }
        for result in results {
            let of_new_step = StepResult {
                ok: true,
                after: self.playback.results.last().map_or(0, |previous| previous.after),
                ..StepResult::default()
            };
            self.playback.results.push(result.unwrap_or(of_new_step));
        }

        let reread = self.playback.reread.and_then(|step| revision.new_index_of(step));
        self.playback.reread = reread.filter(|step| *step < position && revision.steps[*step].is_text());
        self.playback.rebuilt_to = None;
        self.playback.furthest = revision.new_place_of(self.playback.furthest);
        for (step, _) in &mut self.playback.chapter_starts {
            *step = revision.new_place_of(*step);
        }
    }

    /// An answer is the number of a choice, so it means nothing once the choices have changed.
    fn forget_answers_to_changed_choices(&mut self, revision: &Revision) {
        for (old_index, old) in self.file.steps.iter().enumerate() {
            if let Some(new_index) = revision.new_index_of(old_index)
                && choices_of(old) != choices_of(&revision.steps[new_index])
                && let Some(id) = self.step_id(old_index)
            {
                self.playback.answers.remove(&id);
                self.learner.steps.remove(&id);
            }
        }
    }
}

fn choices_of(step: &Step) -> &[String] {
    if let StepKind::Ask(question) = &step.kind {
        &question.choices
    } else {
        &[]
    }
}
