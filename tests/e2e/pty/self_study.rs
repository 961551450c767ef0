//! A learner's place in a course, and lessons that play hands-free.

use std::fs;

use super::{SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

const COURSE: &str = "title = 'C'\nattempt = 'first'\nlecture = ['b', 'a']
    part = [{ title = 'P', lessons = ['a.toml', 'b.toml'] }]\nstage = [{ title = 'Start', lessons = ['a', 'b'] }]";
const QUESTION: &str = "{ say = 'Hello' }, { ask = 'Which?', choices = ['x', 'y'], answer = 1, why = 'So.' }";
const CHAPTERS: &str =
    "{ chapter = 'Start', say = 'Alpha' }, { chapter = 'Middle', say = 'Beta' }, { chapter = 'End', say = 'Gamma' }";

fn start(env: &TestEnv, words: &[&str]) -> Terminal {
    start_with(env, &[], words)
}

fn start_with(env: &TestEnv, variables: &[(&str, &str)], words: &[&str]) -> Terminal {
    let dir = env.path().join("course");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("course.toml"), COURSE).unwrap();
    for (name, steps) in [("a", QUESTION), ("b", CHAPTERS)] {
        let lesson = format!("title = '{name}'\nsummary = 'S'\ncluster.standbys = 0\nstep = [{steps}]");
        fs::write(dir.join(format!("{name}.toml")), lesson).unwrap();
    }
    let variables = [variables, &[("REPLAB_COURSE", dir.to_str().unwrap())]].concat();
    Terminal::start_in(env, &variables, words, SMALL)
}

fn press_at(terminal: &mut Terminal, steps: &[(&str, &str)]) {
    for (text, key) in steps {
        // A jump shows its text before the lesson takes keys again.
        terminal.until(text, |screen| {
            (screen.contains(text) && !screen.contains(phrases::REBUILDING)).then_some(())
        });
        terminal.keys(key);
    }
}

#[lab_test]
fn continue_opens_the_lesson_that_was_left() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = start(&env, &["play", "2"]);
    press_at(
        &mut terminal,
        &[
            ("Alpha", " "),
            ("Beta", "q"),
            ("\"Middle\"", "b"),
            ("Resume lesson 02", "\r"),
            (phrases::RESUME_LESSON, "y"),
        ],
    );
    terminal.until_text("Beta");
    leave(&env, &mut terminal);
}

#[lab_test(ci)]
fn a_skipped_chapter_is_named_and_earns_the_tick_once_it_is_played() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = start(&env, &["play", "2"]);
    press_at(
        &mut terminal,
        &[("Alpha", " "), ("Beta", "]"), ("Gamma", " "), ("in \"Middle\"", "[")],
    );
    terminal.until_no(phrases::FINISHED);
    press_at(
        &mut terminal,
        &[
            ("Gamma", "["),
            ("Beta", " "),
            ("Gamma", " "),
            (&phrases::fill(phrases::STILL_TO_PLAY, &["01"]), "q"),
            (phrases::BACK_TO_START, "b"),
        ],
    );
    terminal.until_text(&phrases::fill(phrases::LESSONS_PLAYED, &["1", "2"]));
    terminal.until_text("lesson 01");
}

#[lab_test(short)]
fn a_lecture_in_autoplay_opens_its_lessons_and_stops_at_a_question() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = start(&env, &["class", "--lecture", "--autoplay"]);
    terminal.until_text("Gamma");
    press_at(&mut terminal, &[("Which?", "1")]);
    terminal.until_text(phrases::FINISHED);
    leave(&env, &mut terminal);
}

#[lab_test(short)]
fn a_students_points_follow_the_courses_rule() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let variables = [
        ("REPLAB_HAND_INS", folder.path().to_str().unwrap()),
        ("REPLAB_STUDENT", "Ada"),
    ];
    for wrong_then_right in ["2", "1"] {
        let mut terminal = start_with(&env, &variables, &["play", "1"]);
        press_at(
            &mut terminal,
            &[
                ("Hello", " "),
                ("Which?", wrong_then_right),
                ("So.", " "),
                (phrases::FINISHED, "q"),
                (phrases::BACK_TO_START, "b"),
            ],
        );

        // The lesson's own screen shows the points too.
        terminal.until_text(&phrases::fill(phrases::LESSONS_PLAYED, &["1", "2"]));
        press_at(&mut terminal, &[("0 of 1 point", "q")]);
        assert_eq!(terminal.exit(), 0);
    }
}
