//! Rules for the built-in lessons as a whole: fair questions, and goals in words.

use replab_lesson::script::{FeedbackSource, ScriptFile, Step, StepKind};
use replab_scenario::SHIPPED;

fn scripts() -> impl Iterator<Item = ScriptFile> {
    SHIPPED
        .iter()
        .map(|(name, _)| replab_scenario::load(name).unwrap().script)
}

#[test]
fn no_position_is_right_in_more_than_two_questions_of_five() {
    let mut right = [0; 9];
    for script in scripts().filter(|script| script.drill.is_none()) {
        for question in (0..script.steps.len()).filter_map(|at| script.question_at_step(at)) {
            right[question.answer] += 1;
        }
    }
    let total: usize = right.iter().sum();
    assert!(
        total > 100 && right.iter().all(|count| count * 5 <= total * 2),
        "{right:?}"
    );
}

/// Whether its feedback has a sentence in any state of the cluster.
fn always_has_feedback(step: &Step) -> bool {
    let last = step.feedback.last();
    last.is_some_and(|entry| entry.when.is_empty() && matches!(entry.source, FeedbackSource::Text(_)))
}

#[test]
fn every_goal_is_a_sentence_and_every_typed_turn_is_judged_by_its_effect() {
    let mut wrong = Vec::new();
    for script in scripts() {
        for step in &script.steps {
            // What is typed in a session of the lesson can't be typed anywhere else.
            let is_typed = step.commands().iter().any(|command| {
                command.shell_script().is_some() || command.sql().is_some_and(|sql| sql.session.is_none())
            });
            let has_done = !step.done.is_empty() || !step.queries.is_empty();
            let is_goal = matches!(step.kind, StepKind::Goal { .. });
            if (is_goal || (step.by_learner && is_typed)) && !((is_goal || has_done) && always_has_feedback(step)) {
                wrong.push(format!("{}: {}", script.name, step.name));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
