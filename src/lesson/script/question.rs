//! Questions and their answers. While a question is asked, the screen hides what would answer it.

use replab_cluster::lesson_policy::HiddenEntries;
use serde::{Deserialize, Serialize};

use crate::script::{Script, ScriptFile, Step, StepKind, StepProgress};

/// A question to the learner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuizQuestion {
    /// The question (markdown).
    pub text: String,
    pub choices: Vec<String>,
    /// The index of the right one.
    pub answer: usize,
    /// The reason (markdown), shown with the answer.
    pub why: String,
}

impl QuizQuestion {
    pub fn correct_choice(&self) -> &str {
        self.choices.get(self.answer).map_or("", String::as_str)
    }
}

impl ScriptFile {
    /// The question of a step.
    pub fn question_at_step(&self, step: usize) -> Option<&QuizQuestion> {
        if let StepKind::Ask(question) = &self.steps.get(step)?.kind {
            Some(question)
        } else {
            None
        }
    }
}

impl Script {
    /// The choice with which the question at this step was answered last.
    pub fn answer_to(&self, step: usize) -> Option<usize> {
        self.playback.answers.get(&self.step_id(step)?).copied()
    }

    pub fn has_answers(&self) -> bool {
        self.playback.answers.keys().any(|id| self.step_index(*id).is_some())
    }

    /// Shows a question as answered, without recording that for the learner.
    pub fn set_answer(&mut self, step: usize, choice: usize) {
        if let Some(id) = self.step_id(step) {
            self.playback.answers.insert(id, choice);
        }
    }

    /// Whether the latest answer to the question of a step was right; None if it has no answer.
    pub fn is_answered_correctly(&self, step: usize) -> Option<bool> {
        Some(self.answer_to(step)? == self.question_at_step(step)?.answer)
    }

    /// The answer that counts for the question of a step. A later one was given after the right answer had been shown.
    pub fn first_answer(&self, step: usize) -> Option<usize> {
        let recorded = self.step_record(step).and_then(|record| record.first_answer);
        recorded.or(self.answer_to(step))
    }

    /// Whether [`Self::first_answer`] was right; None if the question has no answer.
    pub fn is_first_answer_correct(&self, step: usize) -> Option<bool> {
        Some(self.first_answer(step)? == self.question_at_step(step)?.answer)
    }

    /// Whether the right answer to the question of a step must not be printed: a student's copy has passed it without
    /// an answer.
    pub fn hides_answer(&self, step: usize) -> bool {
        self.is_student_copy && self.answer_to(step).is_none()
    }

    /// The right answer to the question of a step, and whether the user's was right.
    pub(crate) fn describe_answer(&self, step: usize) -> String {
        if self.hides_answer(step) {
            return "In a student's copy, the answer only appears after you have submitted your own.".to_owned();
        }

        let feedback = match self.is_answered_correctly(step) {
            Some(true) => "Right. ",
            Some(false) => "Not quite. ",
            None => "",
        };
        self.question_at_step(step).map_or(String::new(), |question| {
            format!("{feedback}The answer is: {}", question.correct_choice())
        })
    }

    /// Right first answers and all first answers, to the questions whose answer was shown.
    pub fn correct_and_total_answers(&self) -> (usize, usize) {
        let revealed = self
            .steps
            .iter()
            .take(self.playback.at)
            .filter_map(Step::revealed_question_index);
        let answered: Vec<bool> = revealed.filter_map(|step| self.is_first_answer_correct(step)).collect();
        (answered.iter().filter(|right| **right).count(), answered.len())
    }

    /// Whether a question waits for its answer.
    pub fn is_awaiting_answer(&self) -> bool {
        matches!(self.playback.progress, StepProgress::Asking(_))
    }

    /// What the journal hides: the preparation of a task, and while a question is asked, what was done for it since the
    /// text before.
    pub fn hidden_journal_entries(&self) -> HiddenEntries {
        let entries_after = |step: usize| self.playback.results.get(step).map_or(0, |result| result.after);
        let question = if self.is_awaiting_answer()
            && let Some(earlier_steps) = self.steps.get(..self.playback.at)
        {
            let start = earlier_steps.iter().rposition(Step::is_text).map_or(0, entries_after);
            let end = self.playback.at.checked_sub(1).map_or(0, entries_after);
            start..end
        } else {
            0..0
        };

        HiddenEntries {
            task: 0..self.first_visible_journal_entry(),
            question,
        }
    }
}
