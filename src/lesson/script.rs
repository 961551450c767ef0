//! A lesson in progress: its file, its playback and the learner's record. Only `update` advances it, after each message.

use std::ops::Deref;

use replab_cluster::command::Command;
use replab_data::Stamp;
use serde::{Deserialize, Serialize};

use crate::condition::{Condition, Metric};

mod bookmark;
pub mod debrief;
mod detour;
mod disclosure;
mod drill;
mod fault_experiment;
mod feedback;
mod file;
mod goal;
mod highlight;
mod learner;
mod mistake;
mod pace;
mod playback;
mod query;
mod question;
mod repair_check;
mod revision;
mod screens;
mod side_effect;
mod statements;
mod step;
mod step_id;
mod task;
mod typed;

pub use bookmark::{Bookmark, SavedResult};
pub use debrief::{RepairCosts, ShortestRepair};
pub use detour::DetourCommand;
pub use drill::Drill;
pub use fault_experiment::{FaultTest, FaultTestRun};
pub use feedback::{Feedback, FeedbackSource};
pub use file::ScriptFile;
pub use goal::GoalProgress;
pub use highlight::{HighlightTarget, SCREEN_PARTS, ScreenPart};
pub use learner::{HandIn, LearnerCommand, LearnerRecord};
pub use mistake::{ExpectedRole, Mistake, MistakeKind};
pub use playback::{Jump, PlaybackState, StepProgress};
pub use query::{ExpectedResult, LessonQuery};
pub use question::QuizQuestion;
pub use repair_check::RepairTest;
pub use revision::{Outdated, Revision};
pub use screens::{ScreenWait, TextMoment, TextScreen};
pub use side_effect::SideEffect;
pub use statements::LessonStatement;
pub use step::{LEFT_TO_LEARNER, RECIPE_HEADING, Step, StepKind, StepResult};
pub use step_id::StepId;
use step_id::StepIds;
pub use typed::TranscriptEntry;

/// A lesson that is being played. It dereferences to its file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Script {
    /// Only [`Self::revise`] adds or removes steps.
    pub file: ScriptFile,
    pub playback: PlaybackState,
    pub learner: LearnerRecord,
    pub(crate) step_ids: StepIds,
}

impl From<ScriptFile> for Script {
    fn from(file: ScriptFile) -> Self {
        Self {
            step_ids: StepIds::new(file.steps.len()),
            file,
            ..Self::default()
        }
    }
}

impl Deref for Script {
    type Target = ScriptFile;

    fn deref(&self) -> &ScriptFile {
        &self.file
    }
}

impl Script {
    /// Whether all steps are over, or one failed and the lesson ended there.
    pub fn is_over(&self) -> bool {
        self.playback.at >= self.steps.len()
    }

    /// The failed step that ended the lesson early.
    pub fn fatal_step_index(&self) -> Option<usize> {
        let has_ended_early = self.is_over() && self.playback.results.len() < self.steps.len();
        has_ended_early.then(|| self.playback.results.len().saturating_sub(1))
    }

    /// Whether a step after the current one checks the last SQL result, before other SQL runs.
    pub(crate) fn later_step_checks_sql_result(&self) -> bool {
        self.later_step_checks(&["sqlstate", "sql_value", "sql_rows"])
    }

    /// Whether the SQL of the current step is meant to fail, or may.
    pub(crate) fn expects_sql_error(&self) -> bool {
        let Some(step) = self.current_step() else { return false };
        let has_error = step.query().is_some_and(|query| query.expected.error.is_some());
        has_error || step.refused.is_some() || step.may_fail || self.later_step_checks(&["sqlstate", "session_error"])
    }

    /// Whether a step after the current one uses one of these quantities, before other SQL runs.
    fn later_step_checks(&self, quantities: &[&str]) -> bool {
        let runs_sql = |step: &Step| step.query().is_some() || step.commands().iter().any(|c| c.sql().is_some());
        let uses_quantity = |step: &Step| {
            let mut metrics = step
                .conditions()
                .iter()
                .chain(&step.holds)
                .map(Condition::metric)
                .chain(&step.show);
            metrics.any(|metric| quantities.contains(&metric.quantity_name()))
        };

        self.steps
            .iter()
            .skip(self.playback.at + 1)
            .take_while(|step| !runs_sql(step))
            .any(uses_quantity)
    }

    /// The current step; the failed one if the lesson ended early.
    pub fn current_index(&self) -> usize {
        self.fatal_step_index().unwrap_or(self.playback.at)
    }

    pub fn current_step(&self) -> Option<&Step> {
        self.steps.get(self.playback.at)
    }

    /// The current step's commands. In a turn, they name the server that `primary` stood for when the turn began.
    pub fn current_commands(&self) -> &[Command] {
        match self.current_step() {
            Some(step) if self.playback.goal.turn_commands.is_empty() => step.commands(),
            _ => &self.playback.goal.turn_commands,
        }
    }

    /// Makes a step the current one, not yet started.
    pub(crate) fn go_to(&mut self, step: usize) {
        self.playback.at = step;
        self.playback.progress = StepProgress::NotStarted;
        self.playback.hints = 0;
        self.playback.reread = None;
        self.playback.last_mismatch = None;
        self.playback.condition_broken_at = None;
        self.playback.goal = GoalProgress::default();
        self.playback.expected_roles = None;
        self.playback.is_ahead_of_recording = false;
        self.playback.proposed_result = None;
    }

    /// The first text that a jump has passed over, and that the learner hasn't gone back to.
    pub fn first_skipped_text(&self) -> Option<usize> {
        self.playback
            .skipped_texts
            .iter()
            .filter_map(|id| self.step_index(*id))
            .min()
    }

    pub fn has_skipped_texts(&self) -> bool {
        self.first_skipped_text().is_some()
    }

    /// Whether a user is reading: false in a headless run and during a jump.
    pub fn is_interactive(&self) -> bool {
        self.interactive && !self.is_fast_forwarding()
    }

    /// Whether a jump is replaying the steps before its target.
    pub fn is_fast_forwarding(&self) -> bool {
        self.playback
            .jump
            .as_ref()
            .is_some_and(|jump| self.playback.at < jump.to)
    }

    /// The metrics below the displayed text: those of `show`, or else those that its `holds` relies on. The metrics of
    /// a question belong to its answer.
    pub fn shown_metrics(&self) -> Vec<&Metric> {
        let Some(step) = self
            .displayed_text_step()
            .filter(|step| !matches!(step.kind, StepKind::Ask(_)))
        else {
            return Vec::new();
        };

        // A condition may name the fault that the learner is about to look for.
        if !step.show.is_empty() || matches!(step.kind, StepKind::Task(_)) || self.disclosure().hides_faults {
            return step.show.iter().collect();
        }
        let mut metrics: Vec<&Metric> = step.holds.iter().map(Condition::metric).collect();
        metrics.retain(|metric| !["watched", "log"].contains(&metric.quantity_name()));
        metrics.dedup();
        metrics
    }

    /// The step whose text is on the screen: the current one, the last one before it, or the one read again.
    pub fn displayed_text_index(&self) -> Option<usize> {
        if self.is_preparing_task() {
            return self
                .playback
                .reread
                .or_else(|| self.steps[..self.playback.at].iter().rposition(Step::is_text));
        }
        self.playback.reread.or_else(|| self.latest_text_index())
    }

    /// Whether the current step is a task that isn't shown yet, because the lab is waiting for its fault or its baseline.
    fn is_preparing_task(&self) -> bool {
        let is_task = self
            .current_step()
            .is_some_and(|step| matches!(step.kind, StepKind::Task(_)));
        is_task && matches!(self.playback.progress, StepProgress::Watching { .. })
    }

    /// The current step if it is a text, else the last text before it.
    pub(crate) fn latest_text_index(&self) -> Option<usize> {
        self.steps
            .iter()
            .take(self.current_index() + 1)
            .rposition(Step::is_text)
    }

    /// Checks that held, and those that failed. Any other step that failed counts as a failed check.
    pub fn passed_and_failed_counts(&self) -> (usize, usize) {
        let done = self.steps.iter().zip(&self.playback.results);
        let checks: Vec<bool> = done
            .filter(|(s, r)| s.has_check() || !r.ok)
            .map(|(_, r)| r.ok)
            .collect();
        let passed = checks.iter().filter(|ok| **ok).count();
        (passed, checks.len() - passed)
    }

    /// Records the time if the current step starts a chapter.
    pub(crate) fn record_chapter(&mut self, now: Stamp) {
        let begins = self.current_step().is_some_and(|step| step.chapter.is_some());
        if begins
            && !self.is_fast_forwarding()
            && self
                .playback
                .chapter_starts
                .last()
                .is_none_or(|(at, _)| *at != self.playback.at)
        {
            self.playback.chapter_starts.push((self.playback.at, now));
        }
    }

    /// The step that `[` and `]` start from: the current one, the target of a jump, or the one where the lesson ended
    /// early.
    pub fn navigation_step_index(&self) -> usize {
        self.playback
            .jump
            .as_ref()
            .map_or(self.current_index().min(self.playback.results.len()), |jump| jump.to)
    }

    /// Where `[` goes: to the beginning of this chapter; from there, to the chapter before. 0 is the lesson's
    /// beginning.
    pub fn previous_chapter(&self) -> usize {
        let current = self.navigation_step_index().min(self.steps.len());
        let chapter_start_before = |at: usize| {
            self.chapters()
                .map(|(step, _)| step)
                .take_while(|step| *step < at)
                .last()
                .unwrap_or(0)
        };

        let start = chapter_start_before((current + 1).min(self.steps.len()));
        let has_passed_text = self.steps[start..current.max(start)].iter().any(Step::is_text);
        if has_passed_text {
            start
        } else {
            chapter_start_before(start)
        }
    }

    /// Where `]` goes: to the next chapter.
    pub fn next_chapter(&self) -> Option<usize> {
        self.chapters()
            .map(|(step, _)| step)
            .find(|step| *step > self.navigation_step_index())
    }
}
