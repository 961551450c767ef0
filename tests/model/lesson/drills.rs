//! Drills without servers: their files, what the screen hides, student's copies, and the variants of the built-in ones.

use crate::support::models::interactive;
use replab_cluster::command::CommandOrigin;
use replab_cluster::decisions::step_record::{Solver, StepRecord};
use replab_cluster::journal::EntryKind;
use replab_data::tone::Tone;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::{ScriptFile, Step, StepKind};
use replab_scenario::{Consent, Edition, SHIPPED, StudentCopy};
use replab_ui::input::keys::{Intent, Key};

use crate::support::journal::HasJournal as _;
use crate::support::lesson_lab::Lab;
use crate::ui::screens::{picture, press, view};

const STEPS: &str = r#"
[[step]]
task = "The clients are few."
goal = "waiting = 99"
hint = "Count them."

[[variant]]
name = "two"
cause = "There were two"
explanation = "Two are few."
evidence = "Count to two."
hint = ["It is even.", "Try `clients 8`."]

[[variant.step]]
do = "clients 2"

[[variant.step]]
solution = 1
do = "clients 8"

[[variant]]
name = "three"
cause = "There were three"
explanation = "Three are few."
evidence = "Count to three."

[[variant.step]]
do = "clients 3"

[[variant.step]]
solution = 1
do = "clients 9"
"#;

fn file(steps: &str) -> String {
    format!("title = \"T\"\nsummary = \"S\"\n{steps}")
}

fn script_for(text: &str, seed: u64) -> ScriptFile {
    let edition = Edition {
        seed,
        ..Edition::default()
    };
    replab_scenario::parse_with("t", text, edition, Consent::Withheld)
        .unwrap()
        .script
}

#[test]
fn a_seed_draws_the_fault_its_solution_and_the_right_answer() {
    for (seed, variant, commands, answer) in [
        (1, "two", ["clients 2", "clients 8"], 0),
        (2, "three", ["clients 3", "clients 9"], 1),
        (2026, "three", ["clients 3", "clients 9"], 1),
    ] {
        let script = script_for(&file(STEPS), seed);
        let kinds: Vec<&str> = script.steps.iter().map(Step::kind_name).collect();
        assert_eq!(kinds, ["do", "task", "do", "goal", "ask", "reveal", "say"]);
        assert_eq!([0, 2].map(|at| script.steps[at].name.as_str()), commands);
        assert_eq!(script.question_at_step(4).unwrap().answer, answer);
        assert_eq!(script.drill.unwrap().variant(), variant);
    }
}

#[test]
fn check_validates_each_variant_and_asks_for_consent() {
    for (from, to) in [
        ("clients 3", "kill s7"),
        ("clients 9", "shell p true"),
        ("name = \"three\"", "name = \"two\""),
        ("There were three", "There were two"),
        ("do = \"clients 3\"", "say = \"Hello\""),
        ("do = \"clients 3\"", "solution = 1\ndo = \"clients 3\""),
        ("evidence = \"Count to three.\"", ""),
    ] {
        let text = file(&STEPS.replace(from, to));
        let diagnostics = replab_scenario::check("t", &text);
        assert!(diagnostics.has_errors(), "{to}");
    }
    assert!(!replab_scenario::check("t", &file(STEPS)).has_errors());
}

#[test]
fn students_copy_keeps_the_variants_without_their_solutions() {
    let copy = StudentCopy::of_text("t", &file(STEPS), None).unwrap();
    assert!(!copy.text.contains("clients 8") && !copy.text.contains("clients 9"));
    assert_eq!(copy.solution_hints, 1);

    let script = script_for(&copy.text, 1);
    let goal = &script.steps[script.goal_step_of_task(0)];
    assert_eq!(goal.hints, ["Count them.", "It is even."]);

    // The copy of a built-in drill needs no consent.
    let copy = StudentCopy::load("72", Some(1)).unwrap();
    assert!(script_for(&copy.text, 5).is_student_copy);
}

#[test]
fn panels_stay_hidden_until_why_is_asked_as_a_hint() {
    let mut lab = Lab::live(STEPS, true);
    lab.wait(2_000);
    let shows_panels = |lab: &Lab| [(80, 24), (160, 45)].map(|size| picture(&lab.model, &view(), size).contains(" p "));
    assert!(lab.model.script().unwrap().has_open_task());
    assert_eq!(shows_panels(&lab), [false, false]);

    let mut view = view();
    for key in ['L', 't', 'C', 'v', 'X', ':', 'i'] {
        assert_eq!(press(&mut view, &lab.model, Key::Char(key)), []);
        assert!(view.windows.is_empty(), "{key}");
    }
    lab.key(Playback::Hint);
    assert_eq!(shows_panels(&lab), [false, false]);

    let [Intent::Command(why)] = &press(&mut view, &lab.model, Key::Char('Y'))[..] else {
        panic!("Y asks why")
    };
    lab.msg(Msg::Command(why.clone(), CommandOrigin::User));
    assert_eq!(shows_panels(&lab), [true, true]);
    assert_eq!(lab.model.script().unwrap().playback.hints_taken, 2);
}

#[test]
fn the_shells_dont_give_the_broken_node_away() {
    let mut lab = Lab::live(STEPS, true);
    let mut script = interactive(script_for(
        SHIPPED.iter().find(|(name, _)| name.starts_with("73")).unwrap().1,
        4,
    ));
    script.playback.at = script.goal_step_of_task(0);
    lab.model.set_lesson(Some(script));
    assert!(lab.script().has_open_task());
    assert_eq!(lab.script().shells_of_step(lab.model.first_group().state()), []);
}

#[test]
fn every_screen_of_every_variant_fits_the_usual_screen() {
    for (name, text) in SHIPPED.iter().filter(|(_, text)| text.contains("[[variant]]")) {
        let count = script_for(text, 1).drill.unwrap().variants.len();
        assert!(count >= 6, "{name}");
        for seed in 1..=count as u64 {
            let script = script_for(text, seed);
            assert!(script.steps[script.goal_step_of_task(0)].hints.len() >= 3);
            for (at, step) in script.steps.iter().enumerate().filter(|(_, step)| step.is_text()) {
                let drawn = picture(&crate::ui::readable::reads(&script, at), &view(), (80, 24));
                assert!(!drawn.contains(" lines more"), "{name}, seed {seed}:\n{drawn}");
                if let StepKind::Ask(question) = &step.kind {
                    assert!(question.choices.iter().all(|choice| drawn.contains(choice)), "{drawn}");
                }
            }
        }
    }
}

#[test]
fn a_drill_waits_for_its_fault_and_warns_if_that_never_shows() {
    let steps = STEPS.replace("waiting = 99", "state(s1) = running");
    let mut lab = Lab::live(&steps, true);
    lab.wait(30_000);
    assert_eq!(lab.script().displayed_text_index(), None);
    lab.frozen("s1");
    lab.wait(2_000);
    assert!(lab.script().has_open_task());
    assert!(!lab.model.first_group().has(EntryKind::Lesson, Tone::Warn));

    let mut headless = Lab::live(&steps, false);
    headless.wait(61_000);
    assert!(headless.model.first_group().has(EntryKind::Lesson, Tone::Warn));
}

#[test]
fn the_debrief_compares_the_learners_repair_with_the_shortest() {
    let text = SHIPPED.iter().find(|(name, _)| name.starts_with("72")).unwrap().1;
    // Only the fourth variant needs a rebuild.
    let pictures = [3, 4].map(|seed| {
        let file = script_for(text, seed);
        let goal = file.goal_step_of_task(0);
        let solved = StepRecord {
            solved_by: Some(Solver::Learner),
            ..StepRecord::default()
        };
        let mut lab = crate::ui::readable::reads(&file, goal + 4);
        lab.edit_lesson(|script| {
            script.set_step_record(goal, solved);
            let costs = &mut script.playback.costs;
            costs.restarts = 2;
            costs.rebuilds = 1;
            costs.failed_tests = 3;
            costs.downtime_us = 4_000_000;
        });
        picture(&lab, &view(), (80, 24))
    });
    insta::assert_snapshot!(pictures.join("\n"));
}

#[test]
fn a_students_copy_has_no_readable_cause_or_repair() {
    let drills = SHIPPED.iter().filter(|(_, text)| text.contains("[[variant]]"));
    let mut searched = 0;
    for (name, text) in drills {
        let copy = StudentCopy::of_text(name, text, None).unwrap().text;
        let lesson: toml::Table = text.parse().unwrap();
        for variant in lesson["variant"].as_array().unwrap() {
            for field in ["cause", "explanation", "evidence", "repair"] {
                let first_line = variant[field].as_str().unwrap().trim().lines().next().unwrap();
                assert!(!copy.contains(first_line), "{name}: {first_line}");
                searched += 1;
            }
        }

        let saved_on_windows = format!("\u{feff}{}", copy.replace('\n', "\r\n"));
        let played = replab_scenario::parse(name, &saved_on_windows).unwrap().script;
        assert_eq!(
            played.drill,
            script_for(text, played.drill.as_ref().unwrap().seed).drill
        );
        let damaged = copy.replace("encoded_variants = \"", "encoded_variants = \"!");
        assert!(replab_scenario::parse(name, &damaged).is_err());
    }
    assert!(searched > 40);
}
