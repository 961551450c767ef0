//! Tasks: the learner's solution and the lab's.

use replab_lesson::playback::Playback;
use replab_lesson::script::StepKind;
use replab_scenario::{SHIPPED, parse};

use crate::support::journal::accepted;
use crate::support::lesson_lab::Lab;

/// The goal needs two things at once.
const TASK: &str = r#"
[[step]]
do = "pause"
[[step]]
chapter = "First"
task = "Freeze s1 while the writer rests."
goal = ["state(s1) = frozen", "pending = 0"]
hides_journal = true
hint = ["mild", "strong"]
[[step]]
solution = 1
do = "clients 3"
[[step]]
solution = 1
wait = "state(s1) = frozen"
within = "1s"
[[step]]
solution = 2
do = "clients 5"
[[step]]
chapter = "Second"
say = "Done"
"#;

#[test]
fn task_has_no_deadline_and_accepts_any_solution() {
    let mut lab = Lab::live(TASK, true);
    assert_eq!(lab.script().current_goal_conditions().len(), 2);
    assert_eq!(
        lab.script().displayed_text_step().unwrap().kind_name(),
        "task",
        "the text stays while the learner acts"
    );
    lab.wait_ms(3_600_000);
    assert_eq!(
        (lab.script().playback.met.as_slice(), lab.script().is_over()),
        (&[false, true][..], false)
    );
    lab.key(Playback::Next);
    assert!(
        !lab.script().current_goal_conditions().is_empty(),
        "Space passes no task"
    );
    lab.frozen("s1");
    assert_eq!(lab.script().current_step().unwrap().name, "Done");
    assert_ne!(
        lab.model.first_group().writer.plan.clients,
        3,
        "the lab's own solution was left to the learner"
    );
    assert_eq!(lab.script().passed_and_failed_counts(), (1, 0), "one goal, one check");
}

#[test]
fn what_broke_the_cluster_is_hidden_until_the_goal_is_reached() {
    let mut lab = Lab::live(TASK, true);
    let before = lab.script().first_visible_journal_entry();
    let position = lab
        .model
        .shared
        .journal
        .entries_since(0)
        .position(|entry| entry.kind == accepted("pause"));
    assert!(position.is_some_and(|number| number < before), "{position:?} {before}");
    lab.frozen("s1");
    assert_eq!(lab.script().first_visible_journal_entry(), 0);
    assert_eq!(
        Lab::live(TASK, false).script().first_visible_journal_entry(),
        0,
        "no learner is guessing"
    );
}

#[test]
fn the_contents_hide_it_too() {
    let listed = |lab: &Lab, at: usize| lab.script().steps_visible_to_learner().any(|(listed, _)| listed == at);
    let mut lab = Lab::live(TASK, true);
    assert!(!listed(&lab, 0));
    lab.frozen("s1");
    assert!(listed(&lab, 0));
    let text = format!("[[step]]\ndo = \"clients 2\"\n[[step]]\nsay = \"Two clients\"\n{TASK}");
    assert!(!listed(&Lab::live(&text, true), 0));
    let lab = Lab::live(&text.replace("hides_journal = true", ""), true);
    assert_eq!(
        (listed(&lab, 0), listed(&lab, 2)),
        (true, false),
        "a text has described the first action"
    );
}

/// A mark would show where to look.
#[test]
fn task_highlights_nothing_before_the_first_hint() {
    let mut lab = Lab::live(&TASK.replace("hides_journal = true", "at = [\"s1\"]"), true);
    assert!(lab.script().highlights().is_empty());
    lab.key(Playback::Hint);
    assert_eq!(lab.script().highlights().len(), 1);
}

#[test]
fn solution_is_shown_after_the_last_hint() {
    let mut lab = Lab::live(TASK, true);
    lab.key(Playback::Hint);
    lab.key(Playback::Hint);
    assert!(lab.script().can_show_solution() && lab.model.first_group().writer.plan.clients != 3);
    lab.key(Playback::Hint);
    assert_eq!(lab.model.first_group().writer.plan.clients, 3);
    lab.frozen("s1");
    assert_eq!(
        (
            lab.script().current_step().unwrap().name.as_str(),
            lab.script().playback.hints_taken
        ),
        ("Done", 3)
    );
}

#[test]
fn autoplay_and_chapter_jumps_apply_the_solution() {
    let mut alone = Lab::live(TASK, false);
    assert_eq!(alone.model.first_group().writer.plan.clients, 3);
    alone.wait_ms(2_000);
    alone.wait_ms(2_000);
    assert!(
        alone.script().is_over() && alone.script().passed_and_failed_counts() == (0, 1),
        "{:?}",
        alone.details()
    );
    let mut lab = Lab::live(TASK, true);
    lab.key(Playback::Jump(1));
    lab.complete_reset();
    assert_eq!(lab.model.first_group().writer.plan.clients, 3);
    lab.frozen("s1");
    assert_eq!(lab.script().current_step().unwrap().name, "Done");
}

/// Invariants of the course's questions and tasks.
#[test]
fn course_has_required_hints_solutions_and_notes() {
    for (name, text) in SHIPPED {
        let lesson = parse(name, text).unwrap();
        let steps = &lesson.script.steps;
        assert!(
            steps.iter().any(|step| step.note.is_some()),
            "{name} has no note for the teacher"
        );
        // A drill has variants instead of several solutions, and its question comes after all hints.
        if lesson.script.drill.is_some() {
            continue;
        }
        for step in steps.iter().filter(|step| matches!(step.kind, StepKind::Ask(_))) {
            assert!(!step.hints.is_empty(), "{name}: no hint for {}", step.name);
        }

        let goals: Vec<_> = steps
            .iter()
            .filter(|step| matches!(step.kind, StepKind::Goal { .. }))
            .collect();
        assert!(
            goals.iter().all(|goal| goal.hints.len() >= 3),
            "{name}: fewer than three hints"
        );
        assert!(
            goals.is_empty() || lesson.solutions >= 2,
            "{name} shows only one solution"
        );
    }
}
