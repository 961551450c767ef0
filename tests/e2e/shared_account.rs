//! Several people in one account: their hand-ins, their labs' IDs, and the presenter's notes.

use std::fs;

use replab_homework::{ReplayedHandIn, replay_hand_in};
use replab_report::learner::LearnerReport;

use crate::e2e::pty::leave;
use crate::e2e::share::{lesson, output};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

/// Wide enough for a message with two paths.
const WIDE: (u16, u16) = (240, 30);

/// Writes a lesson with one question, which ends with `name`. Returns its path.
fn quiz(env: &TestEnv, name: &str) -> String {
    let text = format!(
        "title = 'Quiz'\nsummary = 'S'\n[cluster]\nstandbys = 0\n\
         [[step]]\nask = 'Question of {name}'\nchoices = ['Yes', 'No']\nanswer = 2\nwhy = 'The reason.'\n\
         [[step]]\nsay = 'The end.'\n"
    );
    lesson(env, name, &text)
}

fn hand_in_of(env: &TestEnv, student: &str) -> Option<(String, ReplayedHandIn)> {
    fs::read_dir(env.path()).unwrap().find_map(|entry| {
        let path = entry.unwrap().path();
        let played = replay_hand_in(&fs::read(&path).ok()?)?.ok()?;
        (played.hand_in.name == student).then(|| (path.display().to_string(), played))
    })
}

#[lab_test(ci)]
fn hand_in_survives_a_classmate_who_takes_its_name() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let homework = quiz(&env, "hw");
    let out = env.path().join("hw.replab").display().to_string();
    let play = |name| Terminal::start(&env, &["play", &homework, "--hand-in", &out, "--name", name], WIDE);

    let mut ada = play("Ada");
    ada.until_text("Question of hw");
    ada.until("her name in the file", |_| hand_in_of(&env, "Ada"));

    let mut refused = play("Ben");
    assert_eq!(refused.exit(), 2);
    let message = refused.text();
    assert!(message.contains("Ada") && message.contains("running lab"), "{message}");
    assert!(!message.contains("delete"), "{message}");
    assert!(output(&env, &["play", &homework, "--headless", "--record", &out]).contains("is a hand-in"));

    fs::remove_file(&out).unwrap();
    let mut ben = play("Ben");
    ben.until_text("Question of hw");
    leave(&env, &mut ben);
    ada.keys("2");
    ada.until_text("The reason.");
    leave(&env, &mut ada);

    let (path, hers) = hand_in_of(&env, "Ada").unwrap();
    ada.until_text(&path);
    assert_eq!(hers.damage, None);
    assert_eq!(hers.version, env!("CARGO_PKG_VERSION"));
    assert_eq!(LearnerReport::from_script(&hers.script, hers.now).points, 1);
    assert_eq!(hand_in_of(&env, "Ben").unwrap().0, out);
}

#[lab_test(ci)]
fn notes_stay_with_their_class_and_a_lab_shows_its_id() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut class = Terminal::start(&env, &["class", &quiz(&env, "first"), &quiz(&env, "second")], WIDE);
    class.until_text("Question of first");
    let notes = Terminal::start(&env, &["notes"], WIDE);
    notes.until_text("Question of first");
    let mut pair = Terminal::start(&env, &["play", &quiz(&env, "pair")], (80, 24));
    pair.until_text("Question of pair");

    class.keys("N");
    class.until_text(phrases::LESSON_NOT_OVER);
    class.keys("y");
    class.until_text("Question of second");
    notes.until_text("Question of second");

    let id = env.labs_of(pair.pid()).pop_first().unwrap();
    pair.keys("?");
    pair.until_text(&id);
    pair.keys("\r");
    pair.until_no(&id);
    leave(&env, &mut class);
    leave(&env, &mut pair);
}
