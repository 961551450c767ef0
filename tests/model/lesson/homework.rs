//! Homework: what reports say about the learner, and the student's copy of a lesson.

use replab_cluster::decisions::step_record::Solver;
use replab_lesson::playback::Playback;
use replab_lesson::script::{HandIn, Step};
use replab_report::{EXTENSIONS, Report};
use replab_scenario::{Consent, Edition, SHIPPED, StudentCopy};

use super::Lab;
use crate::support::homework::{LESSON, copy_of};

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
        let question = &learner.questions[0];
        let task = &learner.tasks[0];
        assert_eq!(
            (question.first_answer.as_deref(), question.right),
            (Some("this"), false),
            "{back:?}"
        );
        assert_eq!((question.effort.attempts, question.effort.ms / 1_000), (2, 5));
        assert_eq!(
            (task.effort.attempts, task.effort.ms / 1_000, task.effort.hints),
            (2, 10, 1)
        );
        assert_eq!((learner.points, learner.max_points, learner.finished), (3, 5, true));
        assert_eq!(
            learner.summary_parts("you"),
            ["1 of 1 tasks solved by you", "2 hints", "0 of 1 questions right"]
        );
    }
}

#[test]
fn a_shown_solution_makes_the_task_the_labs() {
    assert_eq!(
        Lab::play_homework(LESSON, 1, 2).learner().tasks[0].solved_by,
        Some(Solver::Learner)
    );
    assert_eq!(
        Lab::play_homework(LESSON, 1, 3).learner().tasks[0].solved_by,
        Some(Solver::Lab)
    );
    let mut repeated = Lab::of_file(LESSON, true);
    repeated.keys(&[
        Playback::Answer(1),
        Playback::Next,
        Playback::Hint,
        Playback::Hint,
        Playback::Hint,
    ]);
    repeated.jump(Playback::Jump(1));
    repeated.frozen("s1");
    assert_eq!(
        (repeated.learner().tasks[0].solved_by, repeated.learner().points),
        (Some(Solver::Lab), 2)
    );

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
    use replab_cluster::command::CommandOrigin::{External, Lab as ByLab, User};
    let mut lab = Lab::of_file(LESSON, true);
    for (text, origin) in [("clients 2", User), ("kill nobody", External(1)), ("pause", ByLab)] {
        lab.msg(super::Msg::Command(text.parse().unwrap(), origin));
    }

    lab.jump(Playback::Restart);
    let commands: Vec<_> = lab
        .learner()
        .commands
        .into_iter()
        .map(|one| (one.command, one.refused))
        .collect();

    assert_eq!(
        commands,
        [("clients 2".to_owned(), false), ("kill nobody".to_owned(), true)]
    );
    assert!(
        !Report::from_lab(&Lab::of_file(LESSON, false).model)
            .json()
            .contains("\"learner\"")
    );
}

#[test]
fn leaving_homework_does_not_lift_a_tasks_restriction() {
    let mut lab = Lab::of_file(&LESSON.replace("points = 3", "shell_only = true"), true);
    let hand_in = HandIn {
        name: "A".into(),
        fingerprint: String::new(),
    };
    lab.model.edit_lesson(|script| script.file.hand_in = Some(hand_in));
    lab.keys(&[Playback::Answer(1), Playback::Next, Playback::Leave]);
    lab.msg(super::Msg::Command(
        "freeze s1".parse().unwrap(),
        super::CommandOrigin::User,
    ));
    assert!(lab.learner().commands[0].refused && lab.actions.is_empty());
}

#[test]
fn reports_have_only_the_solutions_that_were_shown() {
    let unreached = Lab::of_file(LESSON, true);
    let labs = [
        (unreached, false),
        (Lab::play_homework(LESSON, 1, 2), false),
        (Lab::play_homework(LESSON, 1, 3), true),
    ];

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
    let page = replab_report::ReportFormat::Html.render(&Report::from_lab(&lab.model), &lab.model);
    let page = page.split_once("<body>").unwrap().1;
    let parts = [
        "1 of 1 tasks solved by the learner, 1 hint",
        "Unknown whether",
        "Tasks",
        "First answers",
        "The lab<",
    ];
    let positions = parts.map(|part| page.find(part).unwrap_or_else(|| panic!("no {part}")));
    assert!(positions.is_sorted(), "{positions:?}");
}

#[test]
fn a_students_copy_has_no_solutions_notes_or_comments() {
    let copy = copy_of(LESSON);
    for secret in ["clients", "secret", "presenter", "trick", "solution", "way"] {
        assert!(!copy.text.contains(secret), "{secret} is in\n{}", copy.text);
    }
    assert_eq!(replab_scenario::check("copy", &copy.text).shown, []);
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
        let copy = replab_scenario::parse(name, &copy_of(text).text).unwrap_or_else(|why| panic!("{why}"));
        let original = replab_scenario::parse_with(name, text, Edition::default(), Consent::Given).unwrap();
        let shared = |steps: Vec<Step>| -> Vec<Step> {
            let kept = steps
                .into_iter()
                .filter(|step| !step.is_solution && step.revealed_question_index().is_none());
            kept.map(|step| Step {
                note: None,
                hints: Vec::new(),
                ..step
            })
            .collect()
        };

        assert!(
            copy.script
                .steps
                .iter()
                .all(|step| !step.is_solution && step.note.is_none()),
            "{name}"
        );

        assert!(
            !copy.script.limits_learner_sql && copy_of(text).solution_hints > 0,
            "{name}"
        );
        assert_eq!(shared(copy.script.steps), shared(original.script.steps), "{name}");
        assert_eq!(
            (copy.topology, copy.writer),
            (original.topology, original.writer),
            "{name}"
        );
    }

    let (_, with_shell) = SHIPPED.iter().find(|(name, _)| name.starts_with("58")).unwrap();
    let changed = format!("{}\n[[step]]\ndo = 'shell p id'\n", copy_of(with_shell).text);
    assert!(
        replab_scenario::parse("changed", &changed)
            .unwrap_err()
            .to_string()
            .contains("--allow-shell")
    );
}

#[test]
fn in_a_copy_hints_end_and_jumps_stop_at_open_work() {
    let mut lab = Lab::of_file(&copy_of(LESSON).text, true);
    lab.key(Playback::Jump(2));
    assert!(lab.script().is_awaiting_answer() && lab.actions.is_empty());
    lab.keys(&[Playback::Answer(1), Playback::Jump(2)]);
    lab.complete_reset();
    assert!(
        lab.script().has_open_task() && lab.script().is_interactive(),
        "the jump ends at the task"
    );
    lab.keys(&[Playback::Hint; 5]);
    lab.keys(&[Playback::Jump(2), Playback::Step(99), Playback::Auto]);
    lab.wait(600_000);
    assert!(
        lab.script().has_open_task() && lab.actions.is_empty(),
        "the cluster is left as it is"
    );
    assert_eq!((lab.learner().hints, lab.learner().tasks[0].solved_by), (2, None));
    lab.frozen("s1");
    lab.jump(Playback::Jump(2));
    assert!(
        lab.script().has_open_task(),
        "the rebuilt cluster needs the task's work again"
    );
    assert_eq!(lab.learner().points, 5);
}

fn hints_of_task(text: &str) -> Vec<String> {
    let steps = replab_scenario::parse_with("copy", text, Edition::default(), Consent::Given)
        .unwrap()
        .script
        .steps;
    steps.into_iter().find(|step| step.kind_name() == "goal").unwrap().hints
}

#[test]
fn a_copy_has_no_hint_that_is_the_solution_and_no_more_than_asked_for() {
    for (last_hint, is_kept) in [
        ("Type `clients  ${secret}`.", false),
        ("Use `clients`.", true),
        ("`stop s1`", false),
        ("`sql p TABLE t`", true),
    ] {
        let alone = "[[step]]\nhint = 'first'\n[[step]]\nchapter = \"Task\"";
        let lesson = LESSON
            .replace("strong", last_hint)
            .replace("[[step]]\nchapter = \"Task\"", alone);
        let copy = copy_of(&lesson);
        assert_eq!(
            (hints_of_task(&copy.text).len(), copy.solution_hints),
            (2 + usize::from(is_kept), usize::from(!is_kept))
        );
        assert!(!copy.text.contains("secret"), "{}", copy.text);
        for most in [0, 1] {
            let limited = StudentCopy::of_text("test", &lesson, Some(most)).unwrap();
            assert_eq!(hints_of_task(&limited.text), ["first"][..most]);
            assert_eq!(limited.fingerprint, copy.fingerprint);
        }
    }
}

#[test]
fn a_copy_does_not_show_its_answers() {
    let copy = copy_of(&LESSON.replace("So.", "Because of ${node}.")).text;
    assert!(!copy.contains("\nanswer") && !copy.contains("Because"), "{copy}");
    let script = replab_scenario::parse("copy", &copy).unwrap().script;
    let question = script.question_at_step(0).unwrap();
    assert_eq!((question.answer, question.why.as_str()), (1, "Because of s1."));

    let headless = Lab::of_file(&copy, false);
    for (extension, format) in EXTENSIONS {
        let text = format.render(&Report::from_lab(&headless.model), &headless.model);
        assert!(!text.contains("answer is") && !text.contains("Because"), "{extension}");
    }

    let edited = copy.replace("encoded_answer = \"", "encoded_answer = \"!");
    assert!(
        replab_scenario::parse("copy", &edited)
            .unwrap_err()
            .to_string()
            .contains("get the student's copy again")
    );
}

#[test]
fn the_teachers_run_gives_the_learner_the_rights_of_the_copy() {
    let goal_with_sql = "goal = { sql = 'SELECT 1', on = 'p', value = 1 }";
    for solution in ["clients ${secret}", "sql p SELECT 1", "shell s1 pg_ctl promote"] {
        for goal in ["goal = \"state(s1) = frozen\"", goal_with_sql] {
            let lesson = LESSON
                .replace("clients ${secret}", solution)
                .replace("goal = \"state(s1) = frozen\"", goal);
            let consent = if solution.starts_with("shell") {
                Consent::Given
            } else {
                Consent::Withheld
            };
            let teacher = replab_scenario::parse_with("t", &lesson, Edition::default(), consent).unwrap();
            let student = replab_scenario::parse("s", &copy_of(&lesson).text).unwrap();
            let has_sql = goal == goal_with_sql || solution.starts_with("sql");
            assert_eq!(
                [teacher.script.limits_learner_sql, student.script.limits_learner_sql],
                [has_sql; 2],
                "{lesson}"
            );
        }
    }
}

#[test]
fn a_task_can_be_given_up_for_the_questions_after_it() {
    let later = "[[step]]\nwait = 'state(s1) = frozen'\nwithin = '5s'\n\
                 [[step]]\nask = 'Later?'\nchoices = ['yes', 'no']\nanswer = 1\nwhy = 'So.'\n";
    let mut lab = Lab::of_file(&copy_of(&format!("{LESSON}{later}")).text, true);
    lab.keys(&[Playback::Answer(1), Playback::Next, Playback::GiveUp]);
    assert!(lab.script().has_open_task(), "the hints come first");
    lab.keys(&[Playback::Hint, Playback::Hint, Playback::GiveUp, Playback::Next]);
    lab.wait(20_000);
    assert!(
        lab.script().is_awaiting_answer(),
        "the step that needs the goal is passed over: {:?}",
        lab.details()
    );
    lab.keys(&[Playback::Answer(0), Playback::Next]);
    let learner = lab.learner();
    assert_eq!(
        (learner.points, learner.finished, learner.tasks[0].given_up),
        (3, true, true)
    );

    lab.jump(Playback::Jump(1));
    lab.frozen("s1");
    assert_eq!(
        (lab.learner().points, lab.learner().tasks[0].solved_by),
        (3, None),
        "the later texts explain the task"
    );
}

#[test]
fn after_giving_up_only_a_goal_that_was_unmet_earns_points() {
    for (goal, points) in [("state(s1) = running", 2), ("state(s1) = frozen", 3)] {
        let second_task = format!("[[step]]\ntask = 'More'\ngoal = '{goal}'\n");
        let mut lab = Lab::of_file(&copy_of(&format!("{LESSON}{second_task}")).text, true);
        lab.keys(&[
            Playback::Answer(1),
            Playback::Next,
            Playback::Hint,
            Playback::Hint,
            Playback::GiveUp,
            Playback::Next,
        ]);
        lab.wait(10_000);
        lab.frozen("s1");
        lab.wait(10_000);
        assert_eq!((lab.learner().points, lab.learner().finished), (points, true), "{goal}");
    }
}

#[test]
fn every_count_of_right_answers_has_the_first_one() {
    let mut earlier = Lab::of_file(LESSON, true);
    earlier.key(Playback::Answer(0));
    let mut resumed = Lab::of_file(LESSON, true);
    resumed.resume_from(&earlier, "lab1");
    resumed.keys(&[Playback::Answer(1), Playback::Next]);

    assert_eq!(resumed.script().is_answered_correctly(0), Some(true));
    assert_eq!(resumed.script().correct_and_total_answers(), (0, 1));
    assert!(!resumed.learner().questions[0].right);
}
