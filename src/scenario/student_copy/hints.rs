//! Which hints a student's copy keeps.

use replab_cluster::command::Command;
use toml::{Table, Value};

use crate::fields::ACTIONS;

/// Removes from the end of each task's hints those that are its solution, and then all but the first `max_hints` of any
/// step. Returns how many were a solution.
pub(super) fn limit(steps: &mut [Table], max_hints: usize) -> usize {
    let mut solution_hints = 0;
    let mut group_start = 0;
    for at in 0..steps.len() {
        if !has_action(&steps[at]) {
            continue;
        }

        let solution = if steps[at].contains_key("task") {
            solution_commands(&steps[at + 1..])
        } else {
            Vec::new()
        };

        // A hint that stands alone belongs to the next step.
        let group = &mut steps[group_start..=at];
        group_start = at + 1;

        let mut hints: Vec<String> = group.iter().flat_map(|step| texts(step, "hint")).collect();
        let count = hints.len();
        solution_hints += remove_solution(&mut hints, 0, &solution);
        hints.truncate(max_hints);
        if hints.len() < count {
            replace_hints(group, hints);
        }
    }
    solution_hints
}

/// How many hints the first task has.
pub(super) fn count_of_task(steps: &[Table]) -> usize {
    let Some(task) = steps.iter().position(|step| step.contains_key("task")) else {
        return 0;
    };
    let standing_alone = steps[..task].iter().rev().take_while(|step| !has_action(step));
    standing_alone
        .chain([&steps[task]])
        .map(|step| texts(step, "hint").len())
        .sum()
}

/// Like [`limit`], for a drill's variant. Its hints follow the `task_hints` of the task.
pub(super) fn limit_of_variant(variant: &mut Table, task_hints: usize, max_hints: usize) -> usize {
    let steps = variant.get("step").and_then(Value::as_array).into_iter().flatten();
    let solution_steps: Vec<Table> = steps
        .filter_map(Value::as_table)
        .filter(|step| step.contains_key("solution"))
        .cloned()
        .collect();

    let mut hints = texts(variant, "hint");
    let solution_hints = remove_solution(&mut hints, task_hints, &solution_commands(&solution_steps));
    hints.truncate(max_hints.saturating_sub(task_hints));
    replace_hints(std::slice::from_mut(variant), hints);
    solution_hints
}

/// Removes the last hints, as far as they give these commands away, and returns how many those were. So many
/// `earlier_hints` come before the first one.
fn remove_solution(hints: &mut Vec<String>, earlier_hints: usize, solution: &[String]) -> usize {
    let count = hints.len();
    if !solution.is_empty() && hints.last().is_some_and(|last| has_changing_command(last)) {
        hints.pop();
    }

    while hints
        .last()
        .is_some_and(|last| is_solution(last, earlier_hints + hints.len(), solution))
    {
        hints.pop();
    }
    count - hints.len()
}

fn replace_hints(group: &mut [Table], hints: Vec<String>) {
    for step in group.iter_mut() {
        step.retain(|field, _| field != "hint");
    }
    if let Some(step) = group.last_mut()
        && !hints.is_empty()
    {
        step.insert("hint".to_owned(), hints.into());
    }
}

pub(super) fn has_action(step: &Table) -> bool {
    ACTIONS.iter().any(|action| step.contains_key(*action))
}

/// The commands and SQL of all solutions, given the steps after their task.
fn solution_commands(steps: &[Table]) -> Vec<String> {
    let solutions = steps
        .iter()
        .filter(|step| has_action(step))
        .take_while(|step| step.contains_key("solution"));
    solutions
        .flat_map(|step| [texts(step, "do"), texts(step, "sql")].concat())
        .collect()
}

/// Whether a hint has a whole lab command between backticks that does more than read. It may be another solution than
/// the file's.
fn has_changing_command(hint: &str) -> bool {
    let spans = hint.split('`').skip(1).step_by(2).filter(|span| span.contains(' '));
    spans
        .filter_map(|span| span.parse::<Command>().ok())
        .any(|command| match command.sql() {
            Some(sql) => !is_query_of_table(&sql.text.to_lowercase()),
            None => !command.facts().read_only,
        })
}

fn is_query_of_table(sql: &str) -> bool {
    sql.starts_with("table ") || sql.starts_with("show ") || (sql.starts_with("select ") && sql.contains(" from "))
}

/// Whether the hint with this number, from 1, has a command of a solution, or a solution refers to it.
fn is_solution(hint: &str, number: usize, commands: &[String]) -> bool {
    let normalize = |text: &str| {
        text.split_whitespace()
            .filter(|word| *word != "\\")
            .collect::<Vec<_>>()
            .join(" ")
            .to_lowercase()
    };

    let hint = normalize(hint);
    commands.iter().map(|command| normalize(command)).any(|command| {
        let typed = match command.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["hint", referred] => return referred.parse() == Ok(number),
            ["shell" | "sql", _, rest] => rest.trim_end_matches(';').to_owned(),
            // One word gives a solution away only if it is all of it, and is shown as a command.
            [_] if commands.len() > 1 => return false,
            [verb] => format!("`{verb}`"),
            _ => command.trim_end_matches(';').to_owned(),
        };
        hint.contains(&typed)
    })
}

/// The texts of a field that has one or several.
fn texts(step: &Table, field: &str) -> Vec<String> {
    let values = match step.get(field) {
        Some(Value::Array(items)) => items.as_slice(),
        Some(value) => std::slice::from_ref(value),
        None => &[],
    };
    values.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
