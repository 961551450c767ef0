//! Homework: what reports say about the learner, and the student's copy of a lesson.

mod grading;

use super::Lab;
use replab::model::lab::messages::Playback;
use replab::model::lessons::script::{HandIn, Solver, Step};
use replab::report::learner::LearnerReport;
use replab::report::{EXTENSIONS, Report};
use replab::scenario::{self, Consent, Edition, SHIPPED, StudentCopy};

/// Its steps: question, answer, task, solution, goal, text.
const LESSON: &str = r#"title = "Homework"
summary = "S"
[cluster]
standbys = 1
[vars]
secret = 37
node = "s1"
[[step]]
chapter = "Question"
ask = "Which?"
choices = ["this", "that"]
answer = 2
why = "So."
hint = "Not this."
points = 2
note = "presenter only"
[[step]]
chapter = "Task"
task = """Freeze ${node}.
Now."""
goal = "state(s1) = frozen"
hint = ["mild", "strong"]
points = 3
# The trick: freeze it.
[[step]]
note = "presenter only"
[[step]]
way = 1
do = "clients ${secret}"
[[step]]
chapter = "End"
say = "Done"
"#;

fn copy_of(text: &str) -> StudentCopy {
    StudentCopy::of_text("test", text).unwrap_or_else(|why| panic!("{why}"))
}

impl Lab {
    fn keys(&mut self, keys: &[Playback]) {
        for key in keys {
            self.key(*key);
        }
    }

    fn jump(&mut self, key: Playback) {
        self.key(key);
        self.complete_reset();
    }

    fn learner(&self) -> LearnerReport {
        Report::from_lab(&self.model).learner.expect("a learner")
    }

    /// From the question to the end, with this answer and so many presses of `H` at the task.
    fn play_homework(text: &str, choice: usize, hints: usize) -> Self {
        let mut lab = Self::of_file(text, true);
        lab.keys(&[Playback::Answer(choice), Playback::Next]);
        lab.keys(&vec![Playback::Hint; hints]);
        lab.wait(10_000);
        lab.frozen("s1");
        lab.key(Playback::Next);
        lab
    }
}

#[test]
fn first_answer_and_hints_survive_jumps_and_restarts() {
    for back in [Playback::Jump(0), Playback::Step(0), Playback::Restart] {
        let mut lab = Lab::of_file(LESSON, true);
        lab.wait(5_000);
        lab.keys(&[Playback::Hint, Playback::Answer(0), Playback::Next, Playback::Hint]);
        lab.jump(back);
        lab.keys(&[Playback::Answer(1), Playback::Next, Playback::Hint]);
        lab.wait(10_000);
        lab.frozen("s1");
        lab.key(Playback::Next);
        let learner = lab.learner();
        let (question, task) = (&learner.questions[0], &learner.tasks[0]);
        assert_eq!((question.first_answer.as_deref(), question.right), (Some("this"), false), "{back:?}");
        assert_eq!((question.effort.attempts, question.effort.ms / 1_000), (2, 5));
        assert_eq!((task.effort.attempts, task.effort.ms / 1_000, task.effort.hints), (2, 10, 1));
        assert_eq!((learner.points, learner.max_points, learner.finished), (3, 5, true));
        assert_eq!(learner.summary_parts("you"), ["1 of 1 tasks solved by you", "2 hints", "0 of 1 questions right"]);
    }
}

#[test]
fn a_shown_solution_makes_the_task_the_labs() {
    assert_eq!(Lab::play_homework(LESSON, 1, 2).learner().tasks[0].solved_by, Some(Solver::Learner));
    assert_eq!(Lab::play_homework(LESSON, 1, 3).learner().tasks[0].solved_by, Some(Solver::Lab));
    let mut repeated = Lab::of_file(LESSON, true);
    repeated.keys(&[Playback::Answer(1), Playback::Next, Playback::Hint, Playback::Hint, Playback::Hint]);
    repeated.jump(Playback::Jump(1));
    repeated.frozen("s1");
    assert_eq!((repeated.learner().tasks[0].solved_by, repeated.learner().points), (Some(Solver::Lab), 2));
    // A jump to the goal itself runs the solution, too.
    let mut jumped = Lab::of_file(LESSON, true);
    jumped.jump(Playback::Step(4));
    jumped.frozen("s1");
    assert_eq!(jumped.learner().tasks[0].solved_by, Some(Solver::Lab));
    let mut solved = Lab::play_homework(LESSON, 1, 0);
    solved.jump(Playback::Jump(2));
    solved.frozen("s1");
    assert_eq!(solved.learner().points, 5, "a later jump takes nothing away");
}

#[test]
fn an_answer_that_could_be_looked_up_has_no_points() {
    let mut lab = Lab::of_file(LESSON, true);
    lab.jump(Playback::Jump(1));
    lab.jump(Playback::Restart);
    lab.key(Playback::Answer(1));
    let learner = lab.learner();
    assert_eq!((learner.questions[0].skipped, learner.points), (true, 0));
}

#[test]
fn the_learners_commands_are_listed_and_a_headless_run_has_no_learner() {
    use replab::model::commands::CommandOrigin::{External, Lab as ByLab, User};
    let mut lab = Lab::of_file(LESSON, true);
    for (text, origin) in [("clients 2", User), ("kill nobody", External(1)), ("pause", ByLab)] {
        lab.msg(super::Msg::Command(text.parse().unwrap(), origin));
    }
    lab.jump(Playback::Restart);
    let commands: Vec<_> = lab.learner().commands.into_iter().map(|one| (one.command, one.refused)).collect();
    assert_eq!(commands, [("clients 2".to_owned(), false), ("kill nobody".to_owned(), true)]);
    assert!(!Report::from_lab(&Lab::of_file(LESSON, false).model).json().contains("\"learner\""));
}

#[test]
fn leaving_homework_does_not_lift_a_tasks_restriction() {
    let mut lab = Lab::of_file(&LESSON.replace("points = 3", "shell_only = true"), true);
    let hand_in = HandIn { name: "A".into(), fingerprint: String::new() };
    lab.model.shared.script.as_mut().unwrap().hand_in = Some(hand_in);
    lab.keys(&[Playback::Answer(1), Playback::Next, Playback::Leave]);
    lab.msg(super::Msg::Command("freeze s1".parse().unwrap(), super::CommandOrigin::User));
    assert!(lab.learner().commands[0].refused && lab.actions.is_empty());
}

#[test]
fn reports_have_only_the_solutions_that_were_shown() {
    let unreached = Lab::of_file(LESSON, true);
    let labs =
        [(unreached, false), (Lab::play_homework(LESSON, 1, 2), false), (Lab::play_homework(LESSON, 1, 3), true)];
    for (lab, is_shown) in labs {
        for (extension, format) in EXTENSIONS {
            let text = format.render(&Report::from_lab(&lab.model), &lab.model);
            assert_eq!(text.contains("clients 37"), is_shown, "{extension}");
        }
    }
}

#[test]
fn the_html_report_leads_with_the_learner() {
    let lab = Lab::play_homework(LESSON, 0, 1);
    let page = replab::report::ReportFormat::Html.render(&Report::from_lab(&lab.model), &lab.model);
    let page = page.split_once("<body>").unwrap().1;
    let parts = ["1 of 1 tasks solved by the learner, 1 hint", "Unknown whether", "Tasks", "First answers", "The lab<"];
    let positions = parts.map(|part| page.find(part).unwrap_or_else(|| panic!("no {part}")));
    assert!(positions.is_sorted(), "{positions:?}");
}

#[test]
fn a_students_copy_has_no_solutions_notes_or_comments() {
    let copy = copy_of(LESSON);
    for secret in ["clients", "secret", "presenter", "trick", "solution", "way"] {
        assert!(!copy.text.contains(secret), "{secret} is in\n{}", copy.text);
    }
    assert_eq!(scenario::check("copy", &copy.text).shown, []);
    assert_eq!(copy_of(&copy.text), copy, "the copy of a copy is the same");
    let number = format!("{LESSON}[[step]]\nsql = 'SELECT 1.50'\non = 'p'\nvalue = 1.50\n");
    assert!(copy_of(&number).text.contains("value = \"1.50\""));
}

#[test]
fn the_fingerprint_follows_what_the_student_gets() {
    let original = copy_of(LESSON).fingerprint;
    let same = [
        LESSON.replace('\n', "\r\n"),
        format!("\u{feff}{LESSON}"),
        LESSON.replace("[[step]]", "# a comment\n\n[[step]]"),
        LESSON.replace("answer = 2\nwhy = \"So.\"", "why='So.'\nanswer=2"),
        LESSON.replace("presenter only", "another note"),
        LESSON.replace("secret = 37", "secret = 38"),
        LESSON.replace("way = 1", "solution = 1"),
        LESSON.replace("points = 3", "points = 30"),
    ];
    for text in same {
        assert_ne!(text, LESSON);
        assert_eq!(copy_of(&text).fingerprint, original, "{text}");
    }
    let changes = [
        ("Which?", "What?"),
        ("\"this\", \"that\"", "\"that\", \"this\""),
        ("answer = 2", "answer = 1"),
        ("= frozen", "= running"),
        ("standbys = 1", "standbys = 2"),
        ("node = \"s1\"", "node = \"p\""),
        ("say = \"Done\"", "say = \"Done\"\n[[step]]\npause = \"1s\""),
    ];
    for (from, to) in changes {
        assert_ne!(copy_of(&LESSON.replace(from, to)).fingerprint, original, "{to}");
    }
}

/// They are parsed without consent: a copy of a shipped lesson is trusted like its original.
#[test]
fn every_shipped_exercise_has_a_copy_with_the_same_steps() {
    for (name, text) in SHIPPED.iter().filter(|(_, text)| text.contains("\ntask = ")) {
        let copy = scenario::parse(name, &copy_of(text).text).unwrap_or_else(|why| panic!("{why}"));
        let original = scenario::parse_with(name, text, Edition::default(), Consent::Given).unwrap();
        let shared = |steps: Vec<Step>| -> Vec<Step> {
            let kept = steps.into_iter().filter(|step| !step.is_solution && step.revealed_question_index().is_none());
            kept.map(|step| Step { note: None, ..step }).collect()
        };
        assert!(copy.script.steps.iter().all(|step| !step.is_solution && step.note.is_none()), "{name}");
        assert_eq!(shared(copy.script.steps), shared(original.script.steps), "{name}");
        assert_eq!((copy.topology, copy.writer), (original.topology, original.writer), "{name}");
    }
    let (_, with_shell) = SHIPPED.iter().find(|(name, _)| name.starts_with("58")).unwrap();
    let changed = format!("{}\n[[step]]\ndo = 'shell p id'\n", copy_of(with_shell).text);
    assert!(scenario::parse("changed", &changed).unwrap_err().to_string().contains("--allow-shell"));
}

#[test]
fn in_a_copy_hints_end_and_jumps_stop_at_open_work() {
    let mut lab = Lab::of_file(&copy_of(LESSON).text, true);
    lab.key(Playback::Jump(2));
    assert!(lab.script().is_awaiting_answer() && lab.actions.is_empty());
    lab.keys(&[Playback::Answer(1), Playback::Jump(2)]);
    lab.complete_reset();
    assert!(lab.script().has_open_task() && lab.script().is_interactive(), "the jump ends at the task");
    lab.keys(&[Playback::Hint; 5]);
    lab.keys(&[Playback::Jump(2), Playback::Step(99), Playback::Auto]);
    lab.wait(600_000);
    assert!(lab.script().has_open_task() && lab.actions.is_empty(), "the cluster is left as it is");
    assert_eq!((lab.learner().hints, lab.learner().tasks[0].solved_by), (2, None));
    lab.frozen("s1");
    lab.jump(Playback::Jump(2));
    assert!(lab.script().has_open_task(), "the rebuilt cluster needs the task's work again");
    assert_eq!(lab.learner().points, 5);
}
