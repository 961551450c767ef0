//! A text of the lesson with all that belongs to it, for a page in a browser.

use replab_lab::Lab;
use replab_lesson::script::{QuizQuestion, StepKind};

use super::{sql_answers, text};

pub use super::sql_answers::ExecutedSql;

/// A text, and what stands below it.
#[derive(Clone, Debug)]
pub struct LessonText {
    /// The step's word in the file, such as "say" or "ask".
    pub kind: &'static str,
    /// The text in markdown. That of an answer begins with the right choice.
    pub text: String,
    /// The question, if it is one.
    pub question: Option<QuizQuestion>,
    /// The step of the question that this answers, and its right choice from 0.
    pub answers: Option<(usize, usize)>,
    /// The metrics that the text refers to.
    pub metrics: Vec<String>,
    /// The indexes of those that report a loss.
    pub losses: Vec<usize>,
    /// The SQL that ran for it.
    pub sql: Vec<ExecutedSql>,
}

/// What the lesson says now; None without a lesson or before its first text.
pub fn current_lesson_text(lab: &Lab) -> Option<LessonText> {
    let mut script = lab.script().cloned()?;
    script.playback.answers.clear();
    let step = script.displayed_text_step()?;
    let kind = step.kind_name();
    let values = lab.lesson_metric_values();
    let shown = script.shown_metrics();
    let metrics = shown.iter().filter_map(|metric| values.get(&metric.to_string()));
    let answers = match step.kind {
        StepKind::Reveal(asked_at) => script
            .question_at_step(asked_at)
            .map(|question| (asked_at, question.answer)),
        _ => None,
    };

    Some(LessonText {
        kind,
        text: text::current_narration(&script),
        question: text::current_question(&script).cloned(),
        answers,
        metrics: metrics.cloned().collect(),
        losses: (0..shown.len())
            .filter(|at| lab.iter().any(|model| shown[*at].reports_loss(model.state())))
            .collect(),
        sql: sql_answers::executed_statements(&script, lab.first_group()),
    })
}
