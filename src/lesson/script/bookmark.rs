//! Where a learner has left a lesson, and with which results, so that another lab can resume it.

use replab_cluster::decisions::step_record::StepRecord;
use serde::{Deserialize, Serialize};

use crate::script::{HandIn, Script, ScriptFile};

/// An unfinished attempt at a lesson.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bookmark {
    /// The ID of the lab in which the attempt began.
    pub first_lab: String,
    /// None in the first chapter.
    pub chapter: Option<String>,
    /// The chapter's number, from 1. It finds a chapter that shares its name with another, or has been renamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chapter_number: Option<usize>,
    /// None unless the lesson is a drill.
    pub seed: Option<u64>,
    /// None in self-study.
    pub hand_in: Option<HandIn>,
    pub results: Vec<SavedResult>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_worked_on_task: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedResult {
    /// The index of the step.
    pub step: usize,
    /// The name of the step, by which it is found in an edited lesson.
    pub name: String,
    pub record: StepRecord,
}

impl Bookmark {
    /// Whether resuming would differ from starting again.
    pub fn has_work(&self) -> bool {
        self.chapter.is_some() || self.has_worked_on_task || self.results.iter().any(|saved| saved.record.has_work())
    }

    /// A hand-in resumes only the same student's work, and a drill only the same fault.
    pub fn fits(&self, script: &ScriptFile) -> bool {
        self.student() == script.student() && self.seed == script.drill.as_ref().map(|drill| drill.seed)
    }

    pub fn student(&self) -> Option<&str> {
        self.hand_in.as_ref().map(|hand_in| hand_in.name.as_str())
    }
}

impl ScriptFile {
    /// Whether it is a student's copy, or will be handed in.
    pub fn is_homework(&self) -> bool {
        self.is_student_copy || self.hand_in.is_some()
    }

    /// Whose homework this is; None in self-study.
    pub fn student(&self) -> Option<&str> {
        self.hand_in.as_ref().map(|hand_in| hand_in.name.as_str())
    }

    /// The first step of the bookmark's chapter; 0 if the lesson no longer has that chapter.
    pub fn step_of_bookmark(&self, bookmark: &Bookmark) -> usize {
        let chapters = || (1_usize..).zip(self.chapters());
        let by_name = chapters()
            .filter(|(_, (_, name))| Some(*name) == bookmark.chapter.as_deref())
            .min_by_key(|(number, _)| number.abs_diff(bookmark.chapter_number.unwrap_or(0)));
        let by_number = chapters().find(|(number, _)| Some(*number) == bookmark.chapter_number);
        by_name.or(by_number).map_or(0, |(_, (at, _))| at)
    }

    /// The step that a saved result belongs to. If an edit has moved it, it must be the only one with that name.
    fn step_of_result(&self, saved: &SavedResult) -> Option<usize> {
        let has_name = |at: &usize| self.steps[*at].name == saved.name;
        let named: Vec<usize> = (0..self.steps.len()).filter(has_name).collect();
        match named[..] {
            [only] => Some(only),
            _ => named.contains(&saved.step).then_some(saved.step),
        }
    }
}

impl Script {
    /// The learner's position and results. `lab` is the ID of the running lab.
    pub fn bookmark(&self, lab: &str) -> Bookmark {
        let save = |(step, record): (usize, StepRecord)| SavedResult {
            step,
            name: self.steps[step].name.clone(),
            record,
        };
        let chapter = self.chapter_of(self.current_index()).filter(|(number, _)| *number > 1);

        Bookmark {
            first_lab: self.learner.first_lab.as_deref().unwrap_or(lab).to_owned(),
            chapter: chapter.map(|(_, name)| name.to_owned()),
            chapter_number: chapter.map(|(number, _)| number),
            seed: self.drill.as_ref().map(|drill| drill.seed),
            hand_in: self.hand_in.clone(),
            results: self.step_records().map(save).collect(),
            has_worked_on_task: self.learner.has_worked_on_task,
        }
    }

    /// Takes over the results of an earlier lab.
    pub(crate) fn restore_results(&mut self, bookmark: &Bookmark) {
        self.learner.first_lab = Some(bookmark.first_lab.clone());
        self.learner.has_worked_on_task |= bookmark.has_worked_on_task;
        for saved in &bookmark.results {
            let Some(step) = self.step_of_result(saved) else {
                continue;
            };

            self.set_step_record(step, saved.record);
            self.playback.hints_taken = self.playback.hints_taken.saturating_add(saved.record.hints);

            let choice_count = self.question_at_step(step).map_or(0, |question| question.choices.len());
            if let Some(choice) = saved.record.first_answer
                && choice < choice_count
            {
                self.set_answer(step, choice);
            }
        }
    }
}
