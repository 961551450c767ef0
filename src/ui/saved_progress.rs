//! Tells the learner how much of a lesson is saved, when they quit it and when they reach its end.

use replab_data::Stamp;
use replab_data::text::{count_with_noun, joined};
use replab_lesson::script::{Script, StepKind};
use replab_report::learner::LearnerReport;

use crate::view::View;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SavedProgress {
    /// The lesson has its tick, or progress isn't kept for it.
    #[default]
    NothingToReport,
    /// The learner is in the first chapter, and has no results.
    NothingYet,
    /// The results are saved, and the lesson would resume at the step with this index.
    ResumesAt(usize),
    /// The lesson is over, but gets no tick because texts were skipped.
    Incomplete,
    /// The progress file could not be written.
    Failed,
}

impl SavedProgress {
    pub(crate) fn describe(self, script: &Script) -> Option<String> {
        Some(match self {
            Self::NothingToReport => return None,
            Self::NothingYet => {
                "There is nothing to save yet. Progress is saved at each answer and each new chapter.".to_owned()
            }
            Self::ResumesAt(step) => format!(
                "Your place is saved, with your results. {}",
                describe_resuming(script, step)
            ),
            Self::Incomplete => {
                let first = script.first_skipped_text()?;
                let name = match script.chapter_of(first) {
                    Some((_, chapter)) => format!("in \"{chapter}\""),
                    None => "at the beginning".to_owned(),
                };
                format!("No tick yet, because you skipped texts {name}. Press C to go back and play them.")
            }
            Self::Failed => "Your progress could not be saved.".to_owned(),
        })
    }
}

/// How far the learner is in the stage of a lesson that they have just finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StageStatus {
    /// Every lesson of the stage with this title has its tick.
    Complete(String),
    /// The stage's last lesson is over, but those with these numbers have no tick.
    Unplayed(Vec<u32>),
}

impl StageStatus {
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Complete(title) => format!("You have completed the stage \"{title}\"."),
            Self::Unplayed(numbers) => {
                let numbers = joined(numbers.iter().map(|number| format!("{number:02}")), ", ");
                format!("Still to play in this stage: {numbers}.")
            }
        }
    }
}

/// Says where a lesson continues if its bookmark is at this step.
pub(crate) fn describe_resuming(script: &Script, step: usize) -> String {
    let mut earlier_steps = script.steps.iter().take(step);
    if script.is_student_copy && earlier_steps.any(|step| matches!(step.kind, StepKind::Task(_))) {
        return "This copy of the lesson has no solutions, so the lesson continues at its first task.".to_owned();
    }

    match script.chapter_of(step) {
        Some((_, name)) if step > 0 => format!("The lab will take you back to the chapter \"{name}\"."),
        _ => "The lesson continues from the top.".to_owned(),
    }
}

impl View {
    /// Says that a finished lesson has reached the teacher, and with how many points. None unless it has.
    pub(crate) fn hand_in_receipt(&self, script: &Script) -> Option<String> {
        if !self.hands_in_automatically || self.hand_in_error.is_some() || !script.is_over() {
            return None;
        }
        let report = LearnerReport::from_script(script, Stamp(0));
        let max_points = count_with_noun(report.max_points.into(), "point");
        Some(format!("Handed in: {} of {max_points}.", report.points))
    }
}
