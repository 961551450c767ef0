//! The second stage of the core path is a lab: goals instead of dictation, and evidence for what it says.

use replab_cluster::command::ShellLine;
use replab_control::commands::by_hand::by_hand;
use replab_lab::Lab;
use replab_lesson::script::{Script, ScriptFile, Step, StepKind};
use replab_scenario::course::BUILT_IN;
use replab_ui::input::keys::{Intent, Key};

use crate::course::read_along::read_along;
use crate::ui::readable::words;
use crate::ui::screens::{picture, press, view};

fn scripts() -> Vec<ScriptFile> {
    let lessons = BUILT_IN.lessons_in(&BUILT_IN.stages[1]);
    lessons
        .map(|lesson| replab_scenario::load(&lesson.source).unwrap().script)
        .collect()
}

/// What a learner reads without taking a hint.
fn narration(step: &Step) -> &str {
    match &step.kind {
        StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => text,
        StepKind::Ask(question) => &question.why,
        _ => "",
    }
}

fn script(lab: &Lab) -> &Script {
    lab.script().unwrap()
}

#[test]
fn every_lesson_has_a_task_and_ends_on_its_summary() {
    let mut texts = 0;
    for script in scripts() {
        let name = &script.name;
        let is_undictated = |step: &Step| step.kind_name() == "task" && ShellLine::all_in(narration(step)).is_empty();
        assert!(script.steps.iter().any(is_undictated), "{name}");

        let last = script.steps.iter().rfind(|step| step.is_text()).unwrap();
        assert_eq!(last.headline(), "What to remember", "{name}");
        assert!(!last.related_recipes.is_empty(), "{name}");
        texts += script.text_count();
    }
    assert!(texts <= 153, "{texts}");
}

#[test]
fn the_last_lesson_needs_nothing_that_the_others_have_not_taught() {
    let mut scripts = scripts();
    let exercise = scripts.pop().unwrap();
    scripts.extend(["02", "08"].map(|lesson| replab_scenario::load(lesson).unwrap().script));
    let taught: String = scripts.iter().flat_map(|script| &script.steps).map(narration).collect();

    let solution = exercise.steps.iter().filter(|step| step.is_solution);
    let commands: Vec<String> = solution.flat_map(Step::commands).map(ToString::to_string).collect();
    let words = commands
        .iter()
        .flat_map(|command| command.split(|c: char| !c.is_ascii_lowercase() && c != '_'));
    let needed: Vec<&str> = words.filter(|word| word.trim_matches('_').contains('_')).collect();
    assert!(needed.contains(&"pg_last_wal_receive_lsn"), "{needed:?}");
    for name in needed {
        assert!(taught.contains(name), "{name}");
    }
}

#[test]
fn the_bars_show_the_lag_the_loss_and_the_fork() {
    for (name, mark) in [
        ("06-async-baseline", "░░"),
        ("07-async-failover-loses", "▚▚"),
        ("22-the-old-primary-diverged", "▚▚"),
        ("23-split-brain", "▚▚"),
    ] {
        let stops = read_along(name);
        for size in [(80, 24), (101, 37)] {
            let shows_mark = |lab: &Lab| script(lab).is_about_bars() && picture(lab, &view(), size).contains(mark);
            assert!(stops.iter().any(|(_, lab)| shows_mark(lab)), "{name} at {size:?}");
        }
    }
}

#[test]
fn a_standby_that_keeps_up_misses_nothing_while_the_old_primary_has_more_wal() {
    let stops = read_along("22-the-old-primary-diverged");
    let (_, lab) = stops.iter().rfind(|(_, lab)| script(lab).is_awaiting_answer()).unwrap();
    let screen = picture(lab, &view(), (80, 24));
    assert!(screen.contains("▚▚▚") && !screen.contains("···"), "{screen}");
}

#[test]
fn an_intended_failure_shows_the_programs_own_error() {
    for (name, error) in [
        ("22-the-old-primary-diverged", "FATAL requested timeline 2"),
        ("22-the-old-primary-diverged", "pg_rewind: error: could not"),
        ("62-the-wrong-restore", "is not a child of this server's history"),
    ] {
        let screens: Vec<String> = read_along(name)
            .iter()
            .map(|(_, lab)| words(&picture(lab, &view(), (80, 24))))
            .collect();
        assert!(screens.iter().any(|screen| screen.contains(error)), "{name}: {error}");
        for unwanted in ["pg_logical_emit_message", "continues without"] {
            assert_eq!(screens.iter().find(|screen| screen.contains(unwanted)), None);
        }
    }
}

#[test]
fn no_turn_explains_a_command_that_is_not_shown() {
    for script in scripts() {
        for (at, pair) in script.steps.windows(2).enumerate() {
            if pair[1].by_learner && narration(&pair[0]).contains("`-") && pair[0].kind_name() == "say" {
                let lab = crate::ui::readable::reads(&script, at);
                let is_shown =
                    pair[1].runs_shell() || by_hand(&pair[1].commands()[0], lab.first_group().state()).is_some();
                assert!(is_shown, "{}: {}", script.name, pair[0].name);
            }
        }
    }
}

#[test]
fn the_solution_of_lesson_20_shows_the_positions_of_both_standbys() {
    let (_, lab) = read_along("20-switchover-and-failover").pop().unwrap();
    let entries = script(&lab).playback.transcript.iter();
    let positions: Vec<(&str, replab_data::Lsn)> = entries
        .filter_map(|entry| Some((entry.node.as_str(), entry.output.trim().parse().ok()?)))
        .collect();
    assert!(
        matches!(positions[..], [("s2", behind), ("p", ahead)] if behind < ahead),
        "{positions:?}"
    );
}

#[test]
fn psql_can_go_to_the_other_groups_primary() {
    let (_, lab) = read_along("38-publication-and-subscription").swap_remove(0);
    let mut view = view();
    for key in [Key::Char('i'), Key::F2] {
        press(&mut view, &lab, key);
    }
    assert_eq!((view.focused_terminal().unwrap().node.as_str(), view.group), ("b", 1));
}

#[test]
fn no_warning_answers_the_question_about_a_promotion_that_the_lesson_asks_for() {
    let stops = read_along("23-split-brain");
    let promotion = "promote s1".parse().unwrap();
    let is_turn = |(_, lab): &&(usize, Lab)| script(lab).expected_command() == Some(&promotion);
    let (_, lab) = stops.iter().find(is_turn).unwrap();

    let mut view = view();
    for key in ":promote s1".chars().map(Key::Char) {
        press(&mut view, lab, key);
    }
    assert_eq!(press(&mut view, lab, Key::Enter), [Intent::Command(promotion)]);
}

#[test]
fn a_task_opens_the_shell_of_the_node_that_it_is_about() {
    let stops = read_along("59-fail-over-by-hand");
    let tasks = stops.iter().filter(|(_, lab)| script(lab).has_open_task());
    let first_shells: Vec<String> = tasks
        .filter_map(|(_, lab)| {
            Some(
                script(lab)
                    .shells_of_step(lab.first_group().state())
                    .first()?
                    .to_string(),
            )
        })
        .collect();
    assert_eq!(first_shells, ["s1", "p", "s2"]);
}
