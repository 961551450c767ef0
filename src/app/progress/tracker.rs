//! Saves the position in the lesson on the screen whenever that changes.

use std::io;
use std::path::Path;

use replab_model::Shared;
use replab_model::lessons::script::{Bookmark, Script};
use replab_scenario::course::Course;

use super::{can_be_resumed, change_progress, counts_as_completed, key_of, progress_dir_of, record_completion};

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
        if script.is_over() && script.results.len() == script.steps.len() {
            return Self::End;
        }
        if !can_be_resumed(script, course) {
            return Self::NothingToResume;
        }

        let bookmark = script.bookmark(lab);
        // A drill keeps its fault until the learner has named the cause.
        let is_worth_keeping = match script.drill {
            Some(_) => !script.answers.contains_key(&(script.goal_step_of_task(0) + 1)),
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
pub struct ProgressTracker {
    saved: Position,
    has_save_failed: bool,
    /// Whether the drill that has ended has a cause that the learner hasn't met.
    pub has_another_cause: bool,
}

impl ProgressTracker {
    /// If the position has changed, calls `before_saving` and saves it. Returns a warning for the user, if there is one.
    pub fn record_position(&mut self, lab: &Shared, course: &Course, before_saving: impl FnOnce()) -> Option<String> {
        let script = lab
            .lesson()
            .filter(|script| script.interactive && script.jump.is_none())?;
        let position = Position::of(script, &lab.lab, course);
        if position == self.saved {
            return None;
        }

        before_saving();
        self.saved = position;
        let recorded = progress_dir_of(script, course).and_then(|dir| self.save(&dir, script, course));
        self.has_save_failed = recorded.is_err();
        recorded.unwrap_or_else(|why| Some(format!("your progress could not be saved: {why}")))
    }

    /// Whether the lesson could be resumed if the learner quit now.
    pub fn is_place_saved(&self) -> bool {
        matches!(&self.saved, Position::Unfinished(bookmark) if bookmark.has_work()) && !self.has_save_failed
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
                self.has_another_cause =
                    course.seed_of(&script.name).is_none() && !progress.seeds_of_new_variants(script).is_empty();
            }
        })?;

        if self.saved == Position::End && counts_as_completed(script, course) {
            record_completion(dir, script)?;
        }
        Ok(warning)
    }
}
