//! The first stage of the core path is short, and lets the learner decide.

use replab_model::Lab;
use replab_model::lessons::script::{Script, Step, StepKind};
use replab_scenario::course::BUILT_IN;

use crate::read_along::read_along;
use crate::screens::{picture, view};

/// The lessons before the final test.
fn scripts() -> Vec<Script> {
    let mut lessons: Vec<_> = BUILT_IN.lessons_in(&BUILT_IN.stages[0]).collect();
    lessons.pop();
    let load = |source| replab_scenario::load(source).unwrap().script;
    lessons.iter().map(|lesson| load(&lesson.source)).collect()
}

/// What a learner reads without taking a hint.
fn narration(step: &Step) -> String {
    match &step.kind {
        StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => text.clone(),
        StepKind::Ask(question) => [&question.text, &question.choices.join(" "), &question.why]
            .map(String::as_str)
            .join(" "),
        _ => String::new(),
    }
}

#[test]
fn most_lessons_have_a_task_that_names_no_command() {
    let mut with_task = Vec::new();
    for script in scripts() {
        for task in script.steps.iter().filter(|step| step.kind_name() == "task") {
            assert!(!narration(task).contains("`:"), "{}", script.name);
            with_task.push(script.name[..2].to_owned());
        }
    }
    assert_eq!(with_task, ["01", "08", "09", "11", "03", "05", "28", "31", "32"]);
}

#[test]
fn the_stage_is_short_and_cites_lessons_by_their_titles() {
    let texts: Vec<String> = scripts()
        .iter()
        .flat_map(|script| &script.steps)
        .map(narration)
        .collect();
    let words: Vec<String> = texts.join(" ").split_whitespace().map(str::to_lowercase).collect();
    assert!(words.len() <= 7_500, "{}", words.len());

    let is_citation =
        |pair: &&[String]| pair[0].contains("lesson") && pair[1].starts_with(|c: char| c.is_ascii_digit());
    assert_eq!(words.windows(2).find(is_citation), None);
}

#[test]
fn every_turn_that_changes_the_cluster_is_judged_by_its_effect() {
    // The lab knows the effect of the first seven by itself, and the others only measure.
    let needs_no_condition = [
        "sync", "kill", "stop", "start", "replay", "promote", "add", "trace", "compare", "verify",
    ];
    for script in scripts() {
        let turns = script.steps.iter().filter(|step| step.by_learner);
        for turn in turns.filter(|turn| !turn.has_target_state()) {
            let command = turn.commands()[0].to_string();
            let is_known = needs_no_condition.iter().any(|verb| command.starts_with(verb));
            assert!(is_known, "{}: {command}", script.name);
        }
    }
}

#[test]
fn the_first_lesson_begins_with_the_learners_own_row() {
    let stops = read_along("01-first-steps");
    let is_turn = |(_, lab): &(usize, Lab)| lab.shared.script.as_ref().unwrap().is_learners_turn();
    let first_turn = stops.iter().position(is_turn).unwrap();
    let script = stops[first_turn].1.shared.script.as_ref().unwrap();
    assert_eq!(script.page_number_and_total().0, 2);

    let screen = picture(&stops[first_turn + 2].1, &view(), (80, 24));
    assert!(screen.matches('★').count() >= 3, "{screen}");
}

/// The second trace of a pair is compared with the first, so nothing may block commits in between.
#[test]
fn no_trace_is_compared_with_one_from_another_experiment() {
    for script in scripts() {
        let released_by = script.steps.iter().filter_map(|step| match &step.kind {
            StepKind::Expect { condition, .. } => Some(condition.to_string()),
            _ => None,
        });
        let mut traces: Vec<String> = released_by.filter(|text| text.starts_with("released_by")).collect();
        traces.pop();
        assert!(!traces.iter().any(|text| text.ends_with("waiting")), "{}", script.name);
    }
}
