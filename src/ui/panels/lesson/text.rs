//! What the lesson says now, in markdown.

use replab_data::sentences::{Sentences, Spoiler};
use replab_lab::LabModel;
use replab_lesson::script::{QuizQuestion, Script, StepKind};

use crate::panels::lesson::debrief;

/// A text of the lab, without what would give away a lesson's answer. While the lesson asks a question, it
/// doesn't say what will happen next. While the cause of an incident is to be found, and no hint was taken, it doesn't
/// name that cause.
pub(crate) fn without_answer(model: LabModel, sentences: Sentences) -> String {
    match model.script() {
        Some(script) if script.is_awaiting_answer() => sentences.without(Spoiler::Prediction),
        Some(script) if script.first_visible_journal_entry() > 0 && script.playback.hints == 0 => {
            sentences.without(Spoiler::Cause)
        }
        _ => sentences.text,
    }
}

/// The choices of the present text, if it is a question, each with its digit.
pub(crate) fn choices(script: &Script) -> impl Iterator<Item = (usize, &String)> {
    let choices = current_question(script).map_or(&[][..], |question| &question.choices);
    (1..).zip(choices)
}

/// The present text, if it is a question.
pub(super) fn current_question(script: &Script) -> Option<&QuizQuestion> {
    script.question_at_step(script.displayed_text_index()?)
}

/// The present text with its choices, in markdown.
pub(crate) fn text(script: &Script) -> String {
    let choices: String = choices(script)
        .map(|(digit, choice)| format!("\n{digit}. {choice}"))
        .collect();
    let gap = if choices.is_empty() { "" } else { "\n" };
    format!("{}{gap}{choices}", current_narration(script))
}

/// The text that is read now, or was read last, with the hints taken.
pub(super) fn current_narration(script: &Script) -> String {
    let Some(step) = script.displayed_text_step() else {
        return script.summary.clone();
    };

    let mut text = step_markdown(script, &step.kind);
    if let Some(shortest) = step.shortest_repair
        && script.has_learner_solved_drill()
    {
        text += &format!("\n\n{}", debrief::comparison(&script.playback.costs, shortest));
    }
    if script.playback.reread.is_none()
        && let Some(current) = script.current_step()
    {
        for hint in current.hints.iter().take(script.playback.hints) {
            text += &format!("\n\n{}", as_hint(hint));
        }
    }
    text
}

pub(super) fn as_hint(hint: &str) -> String {
    format!("*Hint:* {hint}")
}

pub(super) fn step_markdown(script: &Script, kind: &StepKind) -> String {
    match kind {
        StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => text.clone(),
        StepKind::Ask(question) => question.text.clone(),
        StepKind::Reveal(question_step) => {
            let Some(question) = script.question_at_step(*question_step) else {
                return String::new();
            };

            let right = question.correct_choice();
            let verdict = match script.answer_to(*question_step) {
                Some(n) if n == question.answer => format!("✔ Right: **{right}**"),
                Some(_) => format!("Not quite. The answer is: **{right}**"),
                None => format!("**{right}**"),
            };

            // The question isn't repeated: it was just answered, and Backspace shows it.
            format!("{verdict}\n\n{}", question.why)
        }
        _ => String::new(),
    }
}
