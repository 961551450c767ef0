//! Brings steps into the form in which they are compared, so that their layout makes no difference.

use replab_cluster::command::Command;
use replab_data::goal_query::GoalQuery;
use replab_data::sql::{TokenKind, tokens};
use replab_lesson::condition::Condition;
use replab_lesson::script::{ScriptFile, Step, StepKind};

/// The steps that a lesson shares with its student's copy, with their indexes. Recipes are left out: they come with the
/// program.
pub(super) fn shared_steps(script: &ScriptFile) -> impl Iterator<Item = (usize, &Step)> {
    script.steps.iter().enumerate().filter(|(_, step)| {
        let is_recipe = step.is_recipe() && matches!(step.kind, StepKind::Say(_));
        !step.is_solution && !is_recipe
    })
}

/// The first step that differs between two lessons: ours, or theirs if ours has ended.
pub(super) fn first_changed_step<'a>(ours: &'a ScriptFile, theirs: &'a ScriptFile) -> Option<(&'a ScriptFile, usize)> {
    let mut their_steps = shared_steps(theirs);
    for (at, step) in shared_steps(ours) {
        if !their_steps.next().is_some_and(|(_, other)| is_same_step(step, other)) {
            return Some((ours, at));
        }
    }
    their_steps.next().map(|(at, _)| (theirs, at))
}

/// A student's copy may lack the last hints.
fn is_same_step(ours: &Step, theirs: &Step) -> bool {
    let mut ours = normalized(ours);
    ours.hints.truncate(theirs.hints.len());
    ours == normalized(theirs)
}

/// The step without its layout, and without the fields that change no result. Blanks still count in a shell command
/// and between quotes, where they can change what happens.
pub(super) fn normalized(step: &Step) -> Step {
    let mut step = Step {
        // By default, the name is the start of the text.
        name: String::new(),
        note: None,
        points: None,
        feedback: Vec::new(),
        related_recipes: Vec::new(),
        ..step.clone()
    };

    normalize_kind(&mut step.kind);
    step.hints.iter_mut().for_each(remove_blanks);
    step.queries.iter_mut().for_each(normalize_query);
    for conditions in [&mut step.holds, &mut step.done, &mut step.forbidden] {
        normalize_conditions(conditions);
    }
    for test in &mut step.fault_tests {
        test.fault.iter_mut().chain(&mut test.undo).for_each(normalize_command);
        test.queries.iter_mut().for_each(normalize_query);
        normalize_conditions(&mut test.conditions);
    }
    step
}

fn normalize_kind(kind: &mut StepKind) {
    match kind {
        StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => remove_blanks(text),
        StepKind::Ask(question) => {
            remove_blanks(&mut question.text);
            remove_blanks(&mut question.why);
            question.choices.iter_mut().for_each(remove_blanks);
        }
        // The index of a question depends on the solutions before it.
        StepKind::Reveal(question) => *question = 0,
        StepKind::Do(commands) | StepKind::Together(commands) => commands.iter_mut().for_each(normalize_command),
        StepKind::Sql(query) => query.sql.text = normalized_sql(&query.sql.text),
        StepKind::Wait { condition, .. } | StepKind::Expect { condition, .. } => {
            condition.text = condition.normalized_text();
        }
        StepKind::Goal { conditions, .. } => normalize_conditions(conditions),
        StepKind::Pause(_) => {}
    }
}

fn remove_blanks(text: &mut String) {
    text.retain(|c| !c.is_whitespace());
}

fn normalize_conditions(conditions: &mut [Condition]) {
    for condition in &mut *conditions {
        condition.text = condition.normalized_text();
    }
    conditions.sort_by(|a, b| a.text.cmp(&b.text));
}

fn normalize_command(command: &mut Command) {
    if let Some(sql) = command.sql_mut() {
        sql.text = normalized_sql(&sql.text);
    }
}

fn normalize_query(query: &mut GoalQuery) {
    if !query.in_shell {
        query.text = normalized_sql(&query.text);
    }
}

/// Removes comments, and all blanks but those that keep two words or two operators apart.
fn normalized_sql(sql: &str) -> String {
    let mut text = String::new();
    let mut follows_blank = false;
    for (kind, token) in tokens(sql) {
        if matches!(kind, TokenKind::Whitespace | TokenKind::Comment) {
            follows_blank = true;
            continue;
        }

        let would_merge = (text.ends_with(is_in_word) && token.starts_with(is_in_word))
            || (text.ends_with(is_in_operator) && token.starts_with(is_in_operator));
        if follows_blank && would_merge {
            text.push(' ');
        }
        text += token;
        follows_blank = false;
    }
    text
}

fn is_in_operator(c: char) -> bool {
    "+-*/<>=~!@#%^&|`?:".contains(c)
}

fn is_in_word(c: char) -> bool {
    !is_in_operator(c) && !"()[],;".contains(c)
}
