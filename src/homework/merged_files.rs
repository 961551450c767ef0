//! Tells the teacher which files were graded as one lesson, and what that has changed.

use std::collections::BTreeSet;

use replab_data::text::{clip_chars, count_with_noun, joined, singular_or_plural};
use replab_report::learner::LearnerReport;

use crate::{Grades, Lessons};

/// What the main edition's answers and points have changed in a hand-in of another edition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Regrade {
    /// Negative for a loss.
    gained_points: i64,
    /// The questions whose answer was right by one edition, and wrong by the other.
    questions: Vec<String>,
    /// The questions that were judged by the answer of the other edition nevertheless.
    kept_questions: Vec<String>,
}

impl Regrade {
    pub(crate) fn between(as_played: &LearnerReport, corrected: &LearnerReport, kept_questions: Vec<String>) -> Self {
        let pairs = as_played.questions.iter().zip(&corrected.questions);
        let changed = pairs.filter(|(before, after)| before.right != after.right);
        Self {
            gained_points: i64::from(corrected.points) - i64::from(as_played.points),
            questions: changed.map(|(_, after)| after.question.clone()).collect(),
            kept_questions,
        }
    }
}

impl Lessons {
    /// A note for each lesson that has several files. A student's copy of the main file only counts as another file if
    /// that changes someone's points.
    pub fn describe_merged_files(&self, grades: &Grades) -> Vec<String> {
        let mut notes = Vec::new();
        for lesson in &self.0 {
            let results = grades
                .students
                .iter()
                .filter_map(|student| student.result_for(&lesson.name));
            let regrades: Vec<&Regrade> = results.map(|hand_in| &hand_in.regrade).collect();
            let effect = describe_effect(&regrades);
            if effect.is_none() && !lesson.has_several_editions() {
                continue;
            }

            let hand_ins = grades.students.iter().flat_map(|student| &student.hand_ins);
            let of_lesson = hand_ins.filter(|hand_in| hand_in.lesson.as_ref() == Some(&lesson.name));
            let kept: BTreeSet<&String> = of_lesson.flat_map(|hand_in| &hand_in.regrade.kept_questions).collect();
            let exception = if kept.is_empty() {
                String::new()
            } else {
                format!(
                    ", except for {}, where the answer that was played counts",
                    quoted(&kept)
                )
            };

            notes.push(format!(
                "{} are graded as one lesson, with the answers and points of {}{exception}. {}",
                joined(lesson.file_names(), " and "),
                lesson.main().file_name(),
                effect.unwrap_or_else(|| "No student gains or loses points by that.".to_owned())
            ));
        }
        notes
    }
}

/// None if nobody's result has changed.
fn describe_effect(regrades: &[&Regrade]) -> Option<String> {
    let gaining = regrades.iter().filter(|regrade| regrade.gained_points > 0).count() as u64;
    let losing = regrades.iter().filter(|regrade| regrade.gained_points < 0).count() as u64;
    let questions: BTreeSet<&String> = regrades.iter().flat_map(|regrade| &regrade.questions).collect();
    if gaining + losing == 0 && questions.is_empty() {
        return None;
    }

    let mut text = String::new();
    if !questions.is_empty() {
        text = format!("That changes the right answer to {}. ", quoted(&questions));
    }
    text += &format!(
        "{} {} points, and {losing} {} points. The first file after --lesson counts.",
        count_with_noun(gaining, "student"),
        singular_or_plural(gaining, "gains", "gain"),
        singular_or_plural(losing, "loses", "lose"),
    );
    Some(text)
}

fn quoted(questions: &BTreeSet<&String>) -> String {
    let each = questions
        .iter()
        .map(|question| format!("\"{}\"", clip_chars(question, 60)));
    joined(each, ", ")
}
