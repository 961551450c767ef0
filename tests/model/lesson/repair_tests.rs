//! The test of a repair, without servers: its order, its waits, its retries and its screen.

use replab_cluster::command::CommandOrigin;
use replab_data::experiment::{Experiment, FailureKind, TestFailure};
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_report::learner::LearnerReport;
use replab_scenario::StudentCopy;

use crate::support::lesson_lab::{Lab, name};
use crate::ui::screens::{picture, view};

const LESSON: &str = r#"
title = "T"
summary = "S"

[[step]]
task = "Repair it."
goal = "state(s1) = running"
test = ["survives-restart s1", "commits-wait s1", "nothing-lost"]

[[step]]
solution = 1
do = "clients 2"

[[step]]
say = "Done."
"#;

/// Waits for the next experiment, and gives it this result.
fn finish_experiment(lab: &mut Lab, result: Result<(), FailureKind>) -> Experiment {
    lab.wait(2_000);
    let (run, experiment) = lab.experiments.pop().expect("an experiment is running");
    assert_eq!(lab.experiments, []);
    let result = result.map_err(|kind| TestFailure::new(kind, "p was missing 3 acknowledged writes"));
    lab.msg(Msg::Tested(run, result));
    experiment
}

fn pass(lab: &mut Lab, count: usize) -> Vec<Experiment> {
    (0..count).map(|_| finish_experiment(lab, Ok(()))).collect()
}

fn points(lab: &Lab) -> u32 {
    LearnerReport::from_script(lab.script(), lab.model.shared.now).points
}

fn assert_no_experiment(lab: &mut Lab) {
    lab.wait(60_000);
    assert_eq!(lab.experiments, []);
}

#[test]
fn the_restart_comes_last_and_the_others_are_repeated_also_in_a_students_copy() {
    let copy = StudentCopy::of_text("t", LESSON, None).unwrap();
    let mut lab = Lab::of_file(&copy.text, true);
    let expected = ["nothing-lost", "commits-wait s1", "survives-restart s1", "nothing-lost"];
    assert_eq!(pass(&mut lab, 4), expected.map(|text| text.parse().unwrap()));
    assert_eq!(points(&lab), 0);

    pass(&mut lab, 1);
    assert_eq!(points(&lab), 1);
}

#[test]
fn a_failed_test_is_repeated_only_after_a_command_and_costs_no_points() {
    let lab_command = Msg::Command("clients 3".parse().unwrap(), CommandOrigin::User);
    for command in [Msg::ShellActivity(None), lab_command] {
        let mut lab = Lab::of_file(LESSON, true);
        finish_experiment(&mut lab, Err(FailureKind::NodeBroken));
        assert_no_experiment(&mut lab);
        assert!(lab.script().has_open_task());

        lab.msg(command.clone());
        finish_experiment(&mut lab, Err(FailureKind::NodeBroken));
        assert_eq!(
            lab.script().playback.costs.failed_tests,
            1,
            "the same failure counts once"
        );

        lab.msg(command);
        pass(&mut lab, 5);
        assert_eq!(points(&lab), 1);
    }
}

#[test]
fn no_experiment_begins_while_the_learner_runs_a_command() {
    let mut lab = Lab::of_file(LESSON, true);
    lab.wait(1_000);
    lab.msg(Msg::ShellActivity(Some(name("p"))));
    pass(&mut lab, 1);
    assert_no_experiment(&mut lab);

    lab.msg(Msg::ShellActivity(None));
    pass(&mut lab, 4);
    assert_eq!(points(&lab), 1);
}

#[test]
fn after_typing_the_test_waits_for_its_key_or_a_lab_command() {
    let lab_command = Msg::Command("clients 3".parse().unwrap(), CommandOrigin::User);
    for request in [Msg::Play(Playback::Test), lab_command] {
        let mut lab = Lab::of_file(LESSON, true);
        finish_experiment(&mut lab, Err(FailureKind::NodeBroken));
        lab.msg(Msg::ShellTyping);
        lab.msg(Msg::ShellActivity(None));
        assert_no_experiment(&mut lab);
        assert!(lab.script().offers_test());

        lab.msg(request.clone());
        lab.wait(2_000);
        lab.msg(Msg::ShellTyping);
        pass(&mut lab, 1);
        assert_no_experiment(&mut lab);

        lab.msg(request);
        pass(&mut lab, 4);
        assert_eq!(points(&lab), 1);
    }
}

#[test]
fn typing_only_delays_a_headless_test() {
    let mut lab = Lab::of_file(LESSON, false);
    pass(&mut lab, 1);
    lab.msg(Msg::ShellTyping);
    assert!(lab.script().playback.goal.test.last_command_at.is_some());

    pass(&mut lab, 4);
    assert!(!lab.script().has_open_task());
}

#[test]
fn recovered_rows_do_not_count_as_lost() {
    let mut lab = Lab::of_file(LESSON, true);
    finish_experiment(&mut lab, Err(FailureKind::DataLost(3)));
    assert_eq!(lab.script().playback.costs.lost_writes, 3);

    lab.msg(Msg::Play(Playback::Test));
    pass(&mut lab, 5);
    assert_eq!(lab.script().playback.costs.lost_writes, 0);
}

fn with_own_experiment(fault: &str, expect: &str) -> String {
    let test = LESSON.lines().find(|line| line.starts_with("test")).unwrap();
    let experiment = format!(
        "[[step.experiment]]\nclaim = 'C'\nfault = ['commit off', '{fault}']\nexpect = '{expect}'\n\
         undo = 'commit remote_write'\nfailure = 'F'"
    );
    LESSON.replace(test, &experiment)
}

#[test]
fn a_lessons_own_experiment_undoes_its_fault_whatever_the_result() {
    for (fault, expect, failure) in [
        ("commit local", "level = local", None),
        ("commit local", "level = on", Some(FailureKind::ClaimUnmet)),
        ("promote p", "level = off", Some(FailureKind::Inconclusive)),
    ] {
        let copy = StudentCopy::of_text("t", &with_own_experiment(fault, expect), None).unwrap();
        let mut lab = Lab::of_file(&copy.text, true);
        for _ in 0..10 {
            lab.wait(5_000);
        }
        assert_eq!(
            lab.script().playback.goal.test.failure.as_ref().map(|found| found.kind),
            failure
        );
        assert_eq!(points(&lab), u32::from(failure.is_none()));
        assert_eq!(lab.model.first_group().writer.level().word(), "remote_write");
    }
}

#[test]
fn a_lessons_own_experiment_is_checked_like_its_other_steps() {
    for (fault, expect) in [
        ("shell p id", "level = on"),
        ("kill s9", "level = on"),
        ("kill s1", "state(s9) = down"),
    ] {
        assert!(
            replab_scenario::parse("t", &with_own_experiment(fault, expect)).is_err(),
            "{fault}"
        );
    }
}

#[test]
fn the_goal_must_hold_again_after_the_experiments() {
    let mut lab = Lab::of_file(LESSON, true);
    pass(&mut lab, 4);
    lab.frozen("s1");
    pass(&mut lab, 1);
    assert_no_experiment(&mut lab);
    assert_eq!(
        lab.script().playback.goal.test.failure.as_ref().unwrap().kind,
        FailureKind::GoalLost
    );
    assert_eq!(points(&lab), 0);
}

#[test]
fn a_solution_that_fails_the_test_fails_a_headless_run() {
    let mut lab = Lab::of_file(LESSON, false);
    finish_experiment(&mut lab, Err(FailureKind::Inconclusive));
    assert_eq!(lab.script().passed_and_failed_counts(), (0, 1));
}

#[test]
fn a_result_from_before_a_restart_of_the_lesson_does_not_count() {
    let mut lab = Lab::of_file(LESSON, true);
    lab.wait(1_000);
    let (late, _) = lab.experiments.pop().unwrap();
    lab.key(Playback::Restart);
    lab.complete_reset();
    lab.wait(1_000);
    lab.msg(Msg::Tested(late, Ok(())));
    assert_eq!(lab.script().playback.goal.test.passed, Some(0));
}

#[test]
fn check_refuses_wrong_experiments() {
    for wrong in [
        "commits-wait s9",
        "commit-waits",
        "can-restore b1 b2",
        "can-restore ../x",
        "wal-is-recycled 9TB",
        "",
    ] {
        let text = LESSON.replace("commits-wait s1", wrong);
        assert!(replab_scenario::check("t", &text).has_errors(), "{wrong}");
    }
}

#[test]
fn the_screen_ticks_off_the_list_and_then_says_what_has_failed() {
    let mut lab = Lab::of_file(&LESSON.replace("goal =", "hides_panels = true\ngoal ="), true);
    let pictures = |lab: &Lab| {
        [(80, 24), (160, 45)]
            .map(|size| picture(&lab.model, &view(), size))
            .join("\n")
    };
    pass(&mut lab, 1);
    insta::assert_snapshot!("running", pictures(&lab));

    pass(&mut lab, 2);
    finish_experiment(&mut lab, Err(FailureKind::DataLost(3)));
    insta::assert_snapshot!("failed", pictures(&lab));
}

#[test]
fn what_is_forbidden_stays_so_during_the_test() {
    let mut lab = Lab::of_file(&LESSON.replace("goal =", "forbid = 'state(p) = frozen'\ngoal ="), true);
    pass(&mut lab, 4);
    lab.frozen("p");
    pass(&mut lab, 1);
    assert!(lab.script().playback.mistake.is_some());
    assert_eq!(points(&lab), 0);
}
