//! The first stage of the core path is short, and lets the learner decide.

use replab_cluster::command::{Command, ShellLine};
use replab_control::commands::by_hand::by_hand;
use replab_lab::Lab;
use replab_lesson::script::{ScriptFile, Step, StepKind};
use replab_scenario::course::BUILT_IN;
use replab_scenario::released;

use crate::course::read_along::read_along;
use crate::ui::screens::{picture, view};

fn scripts() -> Vec<ScriptFile> {
    let lessons: Vec<_> = BUILT_IN.lessons_in(&BUILT_IN.stages[0]).collect();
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
    let mut without_task = Vec::new();
    for script in scripts() {
        let tasks: Vec<&Step> = script.steps.iter().filter(|step| step.kind_name() == "task").collect();
        for text in tasks.iter().map(|task| narration(task)) {
            assert!(!text.contains("`:") && ShellLine::all_in(&text).is_empty(), "{text}");
        }
        without_task.extend(tasks.is_empty().then(|| script.name[..2].to_owned()));
    }
    assert_eq!(without_task, ["07"]);
}

#[test]
fn hints_only_name_the_labs_commands_for_faults_and_for_the_clients() {
    for script in scripts() {
        for step in &script.steps {
            let texts = [narration(step), step.hints.join(" "), format!("{:?}", step.feedback)].join(" ");
            for typed in texts.split("`:").skip(1) {
                let verb = typed.split([' ', '`']).next().unwrap();
                assert!(
                    ["kill", "slow", "readers", "eject"].contains(&verb),
                    "{}: {verb}",
                    script.name
                );
            }
        }
    }
}

/// How much a step helps the learner, from the most to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Help {
    /// A turn shows the command.
    Shown,
    /// A task only has it in a hint.
    Named,
    /// The same, and the lab's commands are refused.
    Needed,
}

/// Each turn and task of the stage, with its help and the real commands that it takes.
fn work_of_the_stage() -> Vec<(Help, String)> {
    let lab = crate::support::models::live(2, "");
    let real_commands = |command: &Command| match by_hand(command, lab.first_group().state()) {
        Some(by_hand) => format!("{:?}", by_hand.lines),
        None => command.to_string(),
    };

    let mut work = Vec::new();
    for script in scripts() {
        for (at, step) in script.steps.iter().enumerate() {
            if step.by_learner {
                work.push((Help::Shown, step.commands().iter().map(real_commands).collect()));
            } else if step.kind_name() == "task" {
                let goal = &script.steps[script.goal_step_of_task(at)];
                let lines = ShellLine::all_in(goal.hints.last().unwrap());
                let help = if goal.shell_only { Help::Needed } else { Help::Named };
                work.push((help, format!("{lines:?}")));
            }
        }
    }
    work
}

#[test]
fn five_skills_are_shown_once_and_are_needed_in_the_end() {
    let work = work_of_the_stage();
    for skill in [
        "FROM pg_stat_replication",
        "SET synchronous_standby_names",
        "pg_basebackup",
        "pg_promote()",
        "SET primary_conninfo",
    ] {
        let uses = work.iter().filter(|(_, commands)| commands.contains(skill));
        let helps: Vec<Help> = uses.map(|(help, _)| *help).collect();
        let is_in_order = matches!(
            &helps[..],
            [Help::Shown, between @ .., Help::Needed] if !between.contains(&Help::Shown)
        );
        assert!(is_in_order, "{skill}: {helps:?}");
    }
}

#[test]
fn the_stage_is_short_and_cites_lessons_by_their_titles() {
    let words_of = |scripts: &[ScriptFile]| -> Vec<String> {
        let texts: Vec<String> = scripts.iter().flat_map(|script| &script.steps).map(narration).collect();
        texts.join(" ").split_whitespace().map(str::to_lowercase).collect()
    };
    let earlier_stage = [
        "01", "02", "03", "05", "06", "07", "08", "09", "11", "28", "31", "32", "51",
    ];
    let earlier: Vec<ScriptFile> = released::lessons()
        .iter()
        .filter(|lesson| lesson.release == "6d6c0c47" && earlier_stage.contains(&&lesson.name[..2]))
        .map(|lesson| replab_scenario::parse(&lesson.name, &lesson.text).unwrap().script)
        .collect();
    let words = words_of(&scripts());
    println!("{} words, and {} before", words.len(), words_of(&earlier).len());
    assert!(words.len() <= words_of(&earlier).len());

    let is_citation =
        |pair: &&[String]| pair[0].contains("lesson") && pair[1].starts_with(|c: char| c.is_ascii_digit());
    assert_eq!(words.windows(2).find(is_citation), None);
}

#[test]
fn every_turn_that_changes_the_cluster_is_judged_by_its_effect() {
    // The lab knows the effect of the first seven by itself, and the others only measure.
    let needs_no_condition = [
        "sync", "kill", "stop", "start", "replay", "promote", "follow", "trace", "compare",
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
    let is_turn = |(_, lab): &(usize, Lab)| lab.script().unwrap().is_learners_turn();
    let first_turn = stops.iter().position(is_turn).unwrap();
    let script = stops[first_turn].1.script().unwrap();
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
