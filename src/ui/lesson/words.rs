//! A text of the lesson with all that belongs to it, for a page in a browser.

use crate::model::Lab;
use crate::model::lessons::script::{Question, StepKind};

pub use super::sql_answers::Ran;
use super::{sql_answers, text};

/// A text, and what stands below it.
#[derive(Clone, Debug)]
pub struct Words {
    /// The step's word in the file, such as "say" or "ask".
    pub kind: &'static str,
    /// The text in markdown. That of an answer begins with the right choice.
    pub text: String,
    /// The question, if it is one.
    pub question: Option<Question>,
    /// The step of the question that this answers, and its right choice from 0.
    pub answers: Option<(usize, usize)>,
    /// The metrics that the text refers to.
    pub figures: Vec<String>,
    /// The SQL that ran for it.
    pub sql: Vec<Ran>,
}

/// What the lesson says now; None without a lesson or before its first text.
pub fn words(lab: &Lab) -> Option<Words> {
    let mut script = lab.shared.script.clone()?;
    script.answers.clear();
    let step = script.text_step()?;
    let kind = step.word();
    let values = lab.figures();
    let figures = step.show.iter().filter(|_| kind != "ask").filter_map(|figure| values.get(&figure.to_string()));
    let answered = if let StepKind::Reveal(of) = step.kind { Some(of) } else { None };
    Some(Words {
        kind,
        text: text::narration(&script),
        question: text::question(&script).cloned(),
        answers: answered.and_then(|of| Some((of, script.question(of)?.answer))),
        figures: figures.cloned().collect(),
        sql: sql_answers::ran(&script, lab.first()),
    })
}
