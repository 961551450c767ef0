//! A bookmark as the progress file stores it. It can still be resumed after the lesson has been corrected.

use replab_lesson::script::{Bookmark, SavedResult, ScriptFile};
use replab_scenario::SHIPPED;
use serde::{Deserialize, Serialize};

use crate::built_in;
use crate::edition::LessonEdition;
use crate::pairing::{Outline, Pair};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedAttempt {
    #[serde(flatten)]
    pub bookmark: Bookmark,
    /// The lesson as it was played; None in the files of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outline: Option<Outline>,
}

impl SavedAttempt {
    /// `script` is the lesson that the bookmark was made in, if that is known.
    pub fn new(bookmark: Bookmark, script: Option<&ScriptFile>) -> Self {
        Self {
            bookmark,
            outline: script.map(Outline::for_storage),
        }
    }

    /// Whether this lesson has the same questions and tasks as the one that was played, whatever its title is now.
    pub fn has_work_of(&self, script: &ScriptFile) -> bool {
        let Some(played) = self.played_outline(script) else {
            return false;
        };
        let today = Outline::of(script);
        let pairs = carried_pairs(&today, &played);
        !pairs.is_empty() && today.is_same_work(&played, &pairs)
    }

    /// The stored outline, in which the goals of this lesson and of its released editions are identified. Any other
    /// goal may be from a copy that the student has made easier.
    fn played_outline(&self, script: &ScriptFile) -> Option<Outline> {
        let mut played = self.outline.clone()?;
        played.identify_goals(script);
        if played.has_unidentified_goal() {
            let same_title = built_in::editions_titled(&script.title).next();
            let name = same_title.map_or(script.file_stem(), |edition| edition.name());
            for released in built_in::editions_named(name).flat_map(LessonEdition::scripts) {
                played.identify_goals(released);
            }
        }
        Some(played)
    }

    /// The bookmark for today's version of the lesson. A changed question loses its result, and so does a changed task
    /// unless it was played in a released edition. The lesson resumes before those, except in self-study with a built-in
    /// lesson. None if there is nothing that this student can resume.
    pub fn bookmark_for(&self, script: &ScriptFile) -> Option<Bookmark> {
        if !self.bookmark.fits(script) || !self.bookmark.has_work() {
            return None;
        }
        let Some(played) = self.played_outline(script) else {
            return self.bookmark_by_names(script);
        };

        let today = Outline::of(script);
        let pairs = carried_pairs(&today, &played);
        let mut bookmark = self.bookmark.clone();
        if today != played {
            bookmark
                .results
                .retain(|saved| pairs.iter().any(|pair| pair.theirs == saved.step));
        }
        for saved in &mut bookmark.results {
            if let Some(pair) = pairs.iter().find(|pair| pair.theirs == saved.step) {
                *saved = SavedResult {
                    step: pair.ours,
                    name: script.steps[pair.ours].name.clone(),
                    record: pair.translate(saved.record),
                };
            }
        }

        // A new release may add questions and tasks. Where no grade depends on them, the learner's place matters more.
        let is_built_in = SHIPPED.iter().any(|(name, _)| *name == script.name);
        if is_built_in && !script.is_homework() {
            return Some(bookmark);
        }

        // Jumping past an open question or task would give it away.
        let is_decided = |step: usize| {
            bookmark
                .results
                .iter()
                .any(|saved| saved.step == step && saved.record.has_outcome())
        };
        if let Some(first_open) = today.steps().filter(|step| !is_decided(*step)).min()
            && first_open < script.step_of_bookmark(&bookmark)
        {
            let chapter = script.chapter_of(first_open);
            bookmark.chapter = chapter.map(|(_, name)| name.to_owned());
            bookmark.chapter_number = chapter.map(|(number, _)| number);
        }
        Some(bookmark)
    }

    /// Without an outline, a result finds its step by name. A hand-in is only resumed if that works for all results.
    fn bookmark_by_names(&self, script: &ScriptFile) -> Option<Bookmark> {
        let mut bookmark = self.bookmark.clone();
        // All goals have the same name, so the results are matched in order.
        let mut next_step = 0;
        for saved in &mut bookmark.results {
            match (next_step..script.steps.len()).find(|at| script.steps[*at].name == saved.name) {
                Some(step) => {
                    saved.step = step;
                    next_step = step + 1;
                }
                None if script.hand_in.is_some() => return None,
                None => {}
            }
        }
        Some(bookmark)
    }
}

fn carried_pairs(today: &Outline, played: &Outline) -> Vec<Pair> {
    let mut pairs = today.pair_questions(played);
    pairs.retain(|pair| !pair.is_doubtful);
    pairs.extend(today.pair_goals_across_editions(played));
    pairs
}
