//! Estimates how tall a lesson's texts are. Rendering all of them for every frame would take too long.

use replab_lesson::script::{Script, Step, StepKind};

use super::MAX_TEXT_WIDTH;

/// The columns that the margins take, and that wrapping between words leaves empty on average.
const MARGINS: u16 = 4;
const RAGGED_EDGE: u16 = 3;

/// The rows that the panel needs for the lesson's tallest text, without the blank lines that it can give up. None if
/// the lesson has a task, whose hints can fill any panel.
pub(crate) fn of_tallest_text(script: &Script, panel_width: u16) -> Option<u16> {
    let width = panel_width.saturating_sub(MARGINS).min(MAX_TEXT_WIDTH);
    let width = usize::from(width.saturating_sub(RAGGED_EDGE).max(1));
    let rows = |text: &str| -> usize {
        let lines = text.lines().filter(|line| !line.starts_with("```"));
        lines.map(|line| line.len().div_ceil(width)).sum()
    };

    let mut tallest = 0;
    for (at, step) in script.steps.iter().enumerate().filter(|(_, step)| !step.is_recipe()) {
        let text = match &step.kind {
            StepKind::Task(_) => return None,
            StepKind::Say(text) | StepKind::Observe(text) => rows(text),
            StepKind::Ask(question) => rows(&question.text) + question.choices.len(),
            StepKind::Reveal(question) => 1 + rows(&script.question_at_step(*question)?.why),
            _ => continue,
        };
        tallest = tallest.max(text + rows_around_text(script, at, width));
    }
    u16::try_from(tallest).ok()
}

fn rows_around_text(script: &Script, at: usize, width: usize) -> usize {
    // The title, the rule, and the two lines of the lesson's result or of an instruction.
    const ALWAYS: usize = 4;
    let is_action = |step: &&Step| !step.is_text();
    let step = &script.steps[at];
    let has_metrics = !step.show.is_empty() || !step.holds.is_empty();
    let has_recipes = !step.related_recipes.is_empty();

    let before = script.steps[..at].iter().rev().take_while(is_action);
    let statements: usize = before.map(statement_count).sum();

    let turns = script.steps[at + 1..]
        .iter()
        .take_while(is_action)
        .filter(|step| step.by_learner);
    let commands = turns
        .flat_map(Step::commands)
        .filter_map(|command| command.shell_script());
    let typed: usize = commands.map(|script| script.len().div_ceil(width)).sum();

    ALWAYS + usize::from(has_metrics) + usize::from(has_recipes) + statements.min(6) + typed
}

fn statement_count(step: &Step) -> usize {
    let commands = step.commands().iter().filter(|command| command.sql().is_some());
    usize::from(step.query().is_some()) + commands.count()
}
