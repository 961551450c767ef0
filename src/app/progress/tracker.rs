//! Saves the position in the lesson on the screen whenever that changes.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use replab_lab::Lab;
use replab_lesson::script::{Bookmark, Script, Step};
use replab_scenario::course::Course;
use replab_ui::saved_progress::{SavedProgress, StageStatus};

use super::{
    LatestLesson, can_be_resumed, change_progress, counts_as_completed, key_of, progress_dir_of, record_completion,
    record_latest_lesson, saved_progress_and_warning, saved_progress_of,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// How far the lesson on the screen has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    NothingToResume,
    Unfinished(Bookmark),
    End,
}

impl Position {
    fn of(script: &Script, lab: &str, course: &Course) -> Self {
        if script.is_over() && script.playback.results.len() == script.steps.len() {
            return Self::End;
        }
        if !can_be_resumed(script, course) {
            return Self::NothingToResume;
        }

        let bookmark = script.bookmark(lab);
        // A drill keeps its fault until the learner has named the cause.
        let is_worth_keeping = match script.drill {
            Some(_) => script.answer_to(script.goal_step_of_task(0) + 1).is_none(),
            None => bookmark.has_work(),
        };
        if is_worth_keeping {
            Self::Unfinished(bookmark)
        } else {
            Self::NothingToResume
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ProgressTracker {
    saved: Position,
    /// When the last save failed; None if it succeeded.
    failed_at: Option<Instant>,
    latest: Option<LatestLesson>,
    /// What the screen tells the learner.
    pub status: SavedProgress,
    /// Whether the learner has come from the other lessons of this one's stage.
    is_from_stage: bool,
    /// Whether the drill that has ended should be played again, with a cause that the learner hasn't met.
    pub has_another_cause: bool,
    /// None until the lesson has ended.
    pub stage_status: Option<StageStatus>,
}

impl ProgressTracker {
    pub(crate) fn new(lab: &Lab, course: &Course) -> Self {
        let is_from_stage = |script: &Script| {
            let saved = saved_progress_of(script, course);
            saved.stage_of_arrival(script, course).is_some()
        };
        Self {
            is_from_stage: lab.lesson().is_some_and(is_from_stage),
            ..Self::default()
        }
    }

    /// If the position has changed, calls `before_saving` and saves it. Returns a warning for the user, if there is one.
    pub(crate) fn record_position(
        &mut self,
        lab: &Lab,
        course: &Course,
        before_saving: impl FnOnce(),
    ) -> Option<String> {
        let script = lab
            .lesson()
            .filter(|script| script.interactive && script.playback.jump.is_none())?;
        let position = Position::of(script, &lab.shared.lab, course);
        let latest = latest_lesson(script, &position, course);

        let mut warning = None;
        if position != self.saved || self.failed_at.is_some_and(|at| at.elapsed() >= RETRY_INTERVAL) {
            before_saving();
            self.saved = position;
            let recorded = progress_dir_of(script, course).and_then(|dir| self.save(&dir, script, course));
            let is_known_failure = recorded.is_err() && self.failed_at.is_some();
            self.failed_at = recorded.is_err().then(Instant::now);
            if !is_known_failure {
                warning = warning_of(recorded);
            }
        }
        if let Some(latest) = latest
            && self.latest.as_ref() != Some(&latest)
        {
            self.latest = Some(latest.clone());
            warning = warning.or(warning_of(record_latest_lesson(course, latest)));
        }

        self.status = self.status_of(script, course);
        warning
    }

    fn status_of(&self, script: &Script, course: &Course) -> SavedProgress {
        let has_tick_to_earn = course.lesson_of(&script.name).is_some();
        match &self.saved {
            _ if self.failed_at.is_some() => SavedProgress::Failed,
            Position::End if has_tick_to_earn && script.has_skipped_texts() => SavedProgress::Incomplete,
            Position::End => SavedProgress::NothingToReport,
            Position::Unfinished(bookmark) if bookmark.has_work() => {
                SavedProgress::ResumesAt(script.step_of_bookmark(bookmark))
            }
            _ if can_be_resumed(script, course) && script.drill.is_none() => SavedProgress::NothingYet,
            _ => SavedProgress::NothingToReport,
        }
    }

    fn save(&mut self, dir: &Path, script: &Script, course: &Course) -> io::Result<Option<String>> {
        if script.drill.is_none() && !can_be_resumed(script, course) {
            return Ok(None);
        }

        let warning = change_progress(dir, |progress| {
            let bookmark = match &self.saved {
                Position::Unfinished(bookmark) => Some(bookmark.clone()),
                Position::NothingToResume | Position::End => None,
            };
            progress.set_bookmark(script, course, bookmark);

            if self.saved == Position::End
                && let Some(drill) = &script.drill
            {
                let met = progress.variants_met.entry(key_of(script).to_owned()).or_default();
                met.insert(drill.variant().to_owned());
                // A stage's drill leads on to the next stage, and not to causes that are still to be taught.
                let may_repeat = course.seed_of(&script.name).is_none() && !self.is_from_stage;
                self.has_another_cause = may_repeat && !progress.seeds_of_new_variants(script).is_empty();
            }
        })?;

        if self.saved == Position::End && counts_as_completed(script, course) {
            record_completion(dir, script)?;
            let (progress, _) = saved_progress_and_warning(course);
            self.stage_status = progress.stage_status(script, course);
        }
        Ok(warning)
    }
}

/// None for a lesson outside the course, and for a mere glance at a lesson's first text.
fn latest_lesson(script: &Script, position: &Position, course: &Course) -> Option<LatestLesson> {
    let lesson = course.lesson_of(&script.name)?;
    let has_passed_text = script.steps.iter().take(script.playback.at).any(Step::is_text);
    has_passed_text.then(|| LatestLesson {
        name: lesson.name.clone(),
        is_over: *position == Position::End,
    })
}

fn warning_of(recorded: io::Result<Option<String>>) -> Option<String> {
    recorded.unwrap_or_else(|why| Some(format!("your progress could not be saved: {why}")))
}
