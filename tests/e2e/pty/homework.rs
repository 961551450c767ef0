//! Homework as docs/teaching/homework.md describes it, from `replab new` to the table of grades. The students play by keys, on
//! real servers.

use std::fs;
use std::process::Command;

use replab_scenario::course::AttemptRule;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::learner::TEST;
use super::shell_pane::LEAVE;
use super::{ExitMethod, SMALL, end, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::terminal::{Terminal, number_after};

/// Runs a teacher's command, and returns what it prints.
fn teacher(env: &TestEnv, args: &str) -> String {
    teacher_with_exit_code(env, args, 0)
}

fn teacher_with_exit_code(env: &TestEnv, args: &str, code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    let output = command
        .envs(env.env())
        .args(args.split(' '))
        .current_dir(env.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(code), "{args}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn start(env: &TestEnv, lesson: &str, name: &str) -> Terminal {
    let lesson = env.path().join(lesson);
    let out = env.path().join("in").join(format!("{name}.replab"));
    Terminal::start(
        env,
        &[
            "play",
            lesson.to_str().unwrap(),
            "--hand-in",
            out.to_str().unwrap(),
            "--name",
            name,
        ],
        SMALL,
    )
}

/// From the first text to the answer of the question.
fn answer(terminal: &mut Terminal, key: &str) {
    terminal.until("the first text", |s| {
        (s.contains(phrases::TEMPLATE_INTRODUCTION) && s.contains(phrases::SPACE_CONTINUES)).then_some(())
    });
    terminal.keys(" ");
    terminal.until_text(&fill(phrases::ANSWER_KEYS, &["3"]));
    terminal.keys(key);
    terminal.until("the answer", |s| {
        (s.contains(phrases::TEMPLATE_EXPLANATION) && s.contains(phrases::SPACE_CONTINUES)).then_some(())
    });
}

/// From the answer to the task, and through so many hints.
fn open_task(terminal: &mut Terminal, hints: usize) {
    terminal.keys(" ");
    terminal.until_text(phrases::HINT_OFFER);
    for hint in &[phrases::TEMPLATE_FIRST_HINT, phrases::TEMPLATE_SECOND_HINT][..hints] {
        terminal.keys("H");
        terminal.until_text(hint);
    }
}

/// The closing line of a lesson with one task and one question.
fn score(tasks_solved: u32, hints: u32, right_answers: u32) -> String {
    let mut parts = vec![fill(phrases::TASKS_SOLVED, &[&tasks_solved.to_string(), "1", "you"])];
    if hints > 0 {
        parts.push(format!("{hints} hints"));
    }
    parts.push(fill(phrases::QUESTIONS_RIGHT, &[&right_answers.to_string(), "1"]));
    parts.join(", ")
}

fn finish(env: &TestEnv, mut terminal: Terminal, closing_line: &str) {
    terminal.until_text(phrases::TEMPLATE_SUMMARY);
    while !terminal.text().contains(phrases::FINISHED) {
        let before = terminal.until("a text", |s| s.contains(phrases::SPACE_CONTINUES).then(|| s.to_owned()));
        let page = |s: &str| number_after(s, "─ text");
        terminal.keys(" ");
        terminal.until("the next text", |s| {
            (s.contains(phrases::FINISHED) || page(s) > page(&before)).then_some(())
        });
    }

    terminal.until_text(&format!("{} {closing_line}", phrases::FINISHED));
    leave(env, &mut terminal);
    terminal.until_text("replab: wrote ");
}

#[lab_test(extended)]
fn five_hand_ins_from_a_new_lesson_to_the_table() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    teacher(&env, "new hw.toml");
    teacher(&env, "student-copy hw.toml copy.toml");
    let copy = fs::read_to_string(env.path().join("copy.toml")).unwrap();
    assert!(!copy.contains("start s1"), "{copy}");
    fs::write(env.path().join("changed.toml"), copy.replace(", \"rule != off\"", "")).unwrap();
    fs::create_dir(env.path().join("in")).unwrap();

    let mut ada = start(&env, "copy.toml", "Ada");
    answer(&mut ada, "2");
    open_task(&mut ada, 0);
    ada.command("start s1");
    finish(&env, ada, &score(1, 0, 1));

    let mut ben = start(&env, "copy.toml", "Ben");
    answer(&mut ben, "1");
    open_task(&mut ben, 2);
    ben.keys("H");
    ben.until_text(phrases::GIVE_UP);
    ben.keys("\r");
    ben.until_no(phrases::GIVE_UP);
    ben.command("start s1");
    finish(&env, ben, &score(1, 2, 0));

    let mut cleo = start(&env, "hw.toml", "Cleo");
    answer(&mut cleo, "2");
    open_task(&mut cleo, 2);
    cleo.keys("H");
    finish(&env, cleo, &score(0, 2, 1));

    let mut dan = start(&env, "copy.toml", "Dan");
    answer(&mut dan, "1");
    dan.keys("[");
    answer(&mut dan, "2");
    open_task(&mut dan, 0);
    dan.command("start s1");
    finish(&env, dan, &score(1, 0, 0));

    // Her goal no longer asks for a rule.
    let mut eve = start(&env, "changed.toml", "Eve");
    answer(&mut eve, "3");
    open_task(&mut eve, 0);
    eve.command("sync off");
    finish(&env, eve, &score(1, 0, 0));

    let table = teacher_with_exit_code(&env, "grade in --lesson hw.toml --report grades.json", 1);
    let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/teaching/homework.md")).unwrap();
    assert!(
        manual.contains(&format!("```text\n{table}```")),
        "docs/teaching/homework.md has another table than\n{table}"
    );
    let grades: serde_json::Value = serde_json::from_slice(&fs::read(env.path().join("grades.json")).unwrap()).unwrap();
    let learner = |student: usize| &grades["students"][student]["hand_ins"][0]["learner"];
    assert_eq!(learner(0)["commands"][0]["command"], "start s1");
    assert_eq!(learner(2)["tasks"][0]["solved_by"], "lab");
    assert_eq!(learner(3)["questions"][0]["first_answer"], "They return as before");
    assert_eq!(learner(3)["questions"][0]["attempts"], 2);
}

#[lab_test(short)]
fn a_hand_in_is_written_however_the_lab_ends_and_is_never_overwritten() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    teacher(&env, "new hw.toml");
    fs::create_dir(env.path().join("in")).unwrap();
    let ends = [
        ExitMethod::CtrlC,
        ExitMethod::Signal(Signal::TERM, 143),
        ExitMethod::Window,
    ];

    for (number, method) in ends.into_iter().enumerate() {
        let mut terminal = start(&env, "hw.toml", &format!("S{number}"));
        answer(&mut terminal, "2");
        end(&env, &mut terminal, method);
    }

    let mut again = start(&env, "hw.toml", "S0");
    assert_eq!(again.exit(), 2);
    again.until_text("--hand-in");
    let table = teacher(&env, "grade in --lesson hw.toml");
    assert!(
        table.matches("1/2 (not finished)").count() == 3 && table.contains(" 0 flagged"),
        "{table}"
    );

    let lesson = env.path().join("hw.toml");
    let out = env.path().join("none.replab");
    let args = [
        "play",
        lesson.to_str().unwrap(),
        "--hand-in",
        out.to_str().unwrap(),
        "--name",
        "A",
    ];

    let mut failed = Terminal::start_anywhere(
        &env,
        &[],
        &[&args[..], &["--runtime", "process", "--pg-bin", "/nowhere"][..]].concat(),
        SMALL,
    );
    assert_ne!(failed.exit(), 0);
    assert!(!out.exists(), "{}", failed.text());
}

#[lab_test(short)]
fn a_student_gives_up_and_hands_in_no_home_directory() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    teacher(&env, "new hw.toml");
    teacher(&env, "student-copy hw.toml copy.toml --hints 0");
    let [home, lesson, out] = ["", "copy.toml", "fay.replab"].map(|name| env.path().join(name).display().to_string());
    let mut fay = Terminal::start_in(
        &env,
        &[("HOME", &home)],
        &["play", &lesson, "--hand-in", &out, "--name", "Fay"],
        SMALL,
    );
    answer(&mut fay, "2");
    fay.keys(" ");
    fay.until_text("H to give up");
    fay.command("sql p SHOW data_directory");
    fay.until_text("p answers");
    fay.keys("H");
    fay.until_text(phrases::GIVE_UP);
    fay.keys("y");
    fay.until_text(&format!("▸{}", phrases::CONFIRM));
    fay.keys("\r");
    fay.until_text(phrases::TEMPLATE_SUMMARY);
    fay.keys(" ");
    fay.until_text(&fill(phrases::FINISHED_WITH, &[&score(0, 0, 1)]));
    fay.keys("q");
    fay.until_text(phrases::DESTROY_LAB);
    fay.keys("\r");
    assert_eq!(fay.exit(), 1, "a goal was not reached");

    let table = teacher(&env, "grade fay.replab --lesson hw.toml");
    assert!(
        table.contains("1/2 (1 task given up)") && table.contains(" 0 flagged"),
        "{table}"
    );
    let text = std::io::read_to_string(flate2::read::MultiGzDecoder::new(fs::File::open(&out).unwrap())).unwrap();
    assert!(text.contains("~/copy.toml") && text.contains("~/state/") && !text.contains(home.trim_end_matches('/')));
}

/// The variables of a seat in a hosted class.
#[lab_test(ci)]
fn lessons_from_the_start_screen_are_handed_in_automatically() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    teacher(&env, "new course/hw.toml");
    teacher(&env, "new course/course.toml");
    let course = env.path().join("course");
    let hand_ins = env.path().join("in");
    fs::create_dir(&hand_ins).unwrap();

    let variables = [
        ("REPLAB_COURSE", course.to_str().unwrap()),
        ("REPLAB_HAND_INS", hand_ins.to_str().unwrap()),
        ("REPLAB_STUDENT", "ada"),
    ];
    let mut without_name = Terminal::start_in(&env, &variables[..2], &[], SMALL);
    assert_eq!(without_name.exit(), 2, "{}", without_name.text());

    let mut ada = Terminal::start_in(&env, &variables, &[], SMALL);
    ada.until_text("as ada");
    ada.keys("\r");
    answer(&mut ada, "2");
    open_task(&mut ada, 0);
    ada.command("start s1");
    ada.until_text(phrases::SPACE_CONTINUES);
    ada.keys(" ");
    ada.until_text("Handed in: 2 of 2 points");
    ada.keys("q");
    ada.until_text("Quit?");
    ada.keys("\r");
    ada.until_text("You have 2 of");
    ada.keys("q");
    assert_eq!(ada.exit(), 0);

    let grades: serde_json::Value = serde_json::from_str(&teacher(&env, "grade in --course course --json")).unwrap();
    let student = &grades["students"][0];
    assert_eq!(
        (&student["name"], &student["points"]),
        (&"ada".into(), &2.into()),
        "{grades}"
    );
    assert_eq!(student["hand_ins"][0]["flags"], serde_json::json!([]));
}

#[lab_test(extended)]
fn a_drill_is_graded_by_the_variant_of_its_seed() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    // The fifth variant's cause is right, but the choices are shuffled.
    for (name, cause) in [
        ("Ada", "with a delay"),
        ("Ben", "a replication slot"),
        ("Script", "a replication slot"),
    ] {
        let out = env.path().join(format!("{name}.replab")).display().to_string();
        let words = ["play", "72", "--seed", "5", "--hand-in", &out, "--name", name];
        let mut terminal = Terminal::start(&env, &words, SMALL);
        terminal.until_text(phrases::HINT_OFFER);
        terminal.keys("$");
        terminal.until_text(&format!("{}p ", phrases::FOCUSED_SHELL));
        terminal.keys("psql -h $S1_HOST -p $S1_PORT -c 'ALTER SYSTEM RESET recovery_min_apply_delay' \\\r");
        terminal.keys("-c 'SELECT pg_reload_conf()'\r");
        terminal.until_text(phrases::TEST_OFFER);
        terminal.keys(TEST);
        terminal.until_text("✔ nothing was lost");
        terminal.until_text("What was the cause?");
        terminal.keys(LEAVE);
        terminal.until_no(phrases::LEAVE_SHELL);
        let screen = terminal.text();
        let line = screen.lines().find(|line| line.contains(cause)).unwrap();
        let choice = line.split_whitespace().next().unwrap();
        let listed_at =
            ["a replication slot", "pg_hba", "wrong password", "removed WAL"].map(|text| screen.find(text).unwrap());
        assert!(!listed_at.is_sorted());
        if name == "Script" {
            assert_ne!(choice, "1");
            assert!(env.replab(&["do", "answer 1"]).status().unwrap().success());
        } else if name == "Ben" {
            assert!(env.replab(&["do", "choose", choice]).status().unwrap().success());
        } else {
            terminal.keys(choice);
        }
        terminal.until_text("was one hour on s1");
        leave(&env, &mut terminal);
    }

    let grades: Value =
        serde_json::from_str(&teacher(&env, "grade Ada.replab Ben.replab Script.replab --json")).unwrap();
    for (student, points) in [(0, 2), (1, 1), (2, 1)] {
        let hand_in = &grades["students"][student]["hand_ins"][0];
        let answer = hand_in["learner"]["questions"][0]["first_answer"].as_str().unwrap();
        assert_eq!(answer.contains("a replication slot"), points == 1);
        assert_eq!(hand_in["flags"], json!([]));
        assert_eq!(hand_in["learner"]["points"], points);
        assert_eq!(
            hand_in["learner"]["drill"],
            json!({"seed": 5, "variant": "apply-delay"})
        );
    }
}

#[lab_test(ci)]
fn a_students_copy_resumes_into_another_hand_in_of_the_same_attempt() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    teacher(&env, "new hw.toml");
    teacher(&env, "student-copy hw.toml copy.toml");
    fs::create_dir(env.path().join("in")).unwrap();

    let mut ada = start(&env, "copy.toml", "Ada");
    answer(&mut ada, "2");
    open_task(&mut ada, 0);
    leave(&env, &mut ada);
    fs::rename(env.path().join("in/Ada.replab"), env.path().join("in/Ada-1.replab")).unwrap();

    let mut ada = start(&env, "copy.toml", "Ada");
    ada.until_text(phrases::RESUME_LESSON);
    ada.keys("\x03");
    ada.until_text("Quit?");
    ada.keys("s");
    ada.until_no("Quit?");
    ada.keys("y");
    ada.until_text(phrases::HINT_OFFER);
    ada.command("start s1");
    finish(&env, ada, &score(1, 0, 1));

    let grades: Value =
        serde_json::from_str(&teacher(&env, "grade in --lesson hw.toml --attempt first --json")).unwrap();
    assert_eq!(grades["students"][0]["points"], 2);
    assert_eq!(grades["students"][0]["hand_ins"][1]["flags"], json!([]));
}

#[lab_test(extended)]
fn a_drill_keeps_the_seed_of_its_unfinished_attempt_unless_the_course_has_one() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let folder = env.path().to_str().unwrap();

    // No random seed is as large as these.
    for (number, seed_in_course, options, expected) in [
        (1, "", &["--seed", "65"][..], 65),
        (2, "", &["--course", folder], 65),
        (3, "seed = 71", &["--course", folder], 71),
    ] {
        let course =
            format!("title = 'C'\nextends_built_in = true\n[[part]]\ntitle = 'P'\nlessons = ['72']\n{seed_in_course}");
        fs::write(env.path().join("course.toml"), course).unwrap();
        let out = format!("{folder}/{number}.replab");
        let words = [&["play", "72", "--hand-in", &out, "--name", "Ada"], options].concat();
        let mut terminal = Terminal::start(&env, &words, SMALL);
        terminal.until_text(phrases::HINT_OFFER);
        leave(&env, &mut terminal);

        let grades: Value = serde_json::from_str(&teacher(&env, &format!("grade {number}.replab --json"))).unwrap();
        assert_eq!(
            grades["students"][0]["hand_ins"][0]["learner"]["drill"]["seed"],
            expected
        );
    }
}

#[lab_test(ci)]
fn the_rule_for_attempts_is_stated_at_the_start_and_before_quitting() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    teacher(&env, "new hw.toml");
    fs::create_dir(env.path().join("in")).unwrap();
    let states_rule = |screen: &str| {
        let words: Vec<&str> = screen.split_whitespace().collect();
        AttemptRule::Highest
            .describe()
            .split(' ')
            .all(|word| words.contains(&word))
    };

    let mut ada = start(&env, "hw.toml", "Ada");
    ada.until("the rule", |screen| states_rule(screen).then_some(()));
    answer(&mut ada, "2");
    assert!(!states_rule(&ada.text()));
    ada.keys("q");
    ada.until("the rule", |screen| states_rule(screen).then_some(()));
    ada.keys("d");
    assert_eq!(ada.exit(), 0);
}
