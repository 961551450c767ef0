//! A class with pairs: the teacher's plan, the list across lessons and restarts, and the summary at the end.

use crate::e2e::pty::leave;
use crate::e2e::share::{EXERCISE, LESSON, Shared, lesson, output};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::terminal::Terminal;

fn solve(env: &TestEnv, pair: &mut Terminal, task: &str, command: &str) {
    pair.until_text(task);
    pair.until_text(phrases::YOUR_TURN);
    output(env, &["do", command]);
    pair.until_text("Finished");
}

#[lab_test(short)]
fn pair_follows_the_plan_and_the_class_prints_its_votes_and_solutions() {
    let (Some(env), Some(theirs)) = (TestEnv::on(Backend::Process), TestEnv::on(Backend::Process)) else {
        return;
    };

    let exercise =
        |env: &TestEnv, name: &str| lesson(env, name, &EXERCISE.replace("Set a rule", &format!("Task {name}")));
    let plan = [
        lesson(&env, "talk", LESSON),
        exercise(&env, "one"),
        exercise(&env, "two"),
        exercise(&env, "three"),
    ];

    let words = [
        "class",
        &plan[0],
        &plan[1],
        &plan[2],
        &plan[3],
        "--share",
        "127.0.0.1:0",
    ];
    let mut projector = Terminal::start(&env, &words, (100, 30));
    let shared = Shared::on(&mut projector);
    projector.until_text(phrases::SPACE_CONTINUES);
    projector.keys(" ");
    projector.until_text("Do commits wait?");
    shared.sent_until("Do commits wait?");
    for (who, choice) in [(1, 0), (2, 1), (3, 1)] {
        let vote = format!(r#"{{"sender":{who},"feedback":{{"vote":{{"step":1,"choice":{choice}}}}}}}"#);
        shared.answer("POST /WORD/say", "127.0.0.1", &vote);
    }

    projector.until_text(&fill(phrases::VOTES_SO_FAR, &["3 votes"]));
    projector.keys("N");
    projector.until_text(phrases::LESSON_NOT_OVER);
    projector.keys("y");
    projector.until_text("Task one");
    let notes = Terminal::start(&env, &["notes"], (100, 30));

    let address = format!("{}/{}", shared.at, shared.word);
    let join = |file: &str| Terminal::start(&theirs, &["play", file, "--join", &address], (100, 30));
    let first = exercise(&theirs, "one");
    exercise(&theirs, "two");
    let mut pair = join(&first);
    solve(&theirs, &mut pair, "Task one", "sync any 1 (s1)");
    notes.until_text("pair 1  one  ✔ goal reached by: sync any 1 (s1)");
    pair.keys("N");
    solve(&theirs, &mut pair, "Task two", "sync first 1 (s1)");
    notes.until_text("pair 1  two  ✔ goal reached by: sync first 1 (s1)");
    pair.keys("N");
    pair.until_text("the class continues with three.toml");
    leave(&theirs, &mut pair);

    let pair = join(&first);
    pair.until_text("Task one");
    pair.until_text("pair 1");
    notes.until_text("pair 1  one  at text 1");

    // A second pair in the same account, while the first one runs.
    let second = join(&first);
    second.until_text("pair 2");

    second.until_text(phrases::YOUR_TURN);
    for mut terminal in [second, pair] {
        leave(&theirs, &mut terminal);
    }

    output(&env, &["share", "off"]);
    leave(&env, &mut projector);
    for line in [
        "Votes in talk",
        "  Do commits wait?",
        "      1   Yes",
        "      2 ✔ No",
        "  pair 1  one  ✔ goal reached by: sync any 1 (s1)",
        "  pair 1  two  ✔ goal reached by: sync first 1 (s1)",
        "  pair 2  one  at text 1",
    ] {
        assert!(projector.text().contains(line), "{line}\n{}", projector.text());
    }
}

#[lab_test(short)]
fn the_start_screen_says_whether_the_class_was_reached_and_offers_its_lesson() {
    let (Some(env), Some(theirs)) = (TestEnv::on(Backend::Process), TestEnv::on(Backend::Process)) else {
        return;
    };
    let mut projector = Terminal::start(&env, &["class", "06", "--share", "127.0.0.1:0"], (100, 30));
    let shared = Shared::on(&mut projector);
    shared.sent_until("The default");
    let join = |word: &str| Terminal::start(&theirs, &["--join", &format!("{}/{word}", shared.at)], (80, 24));

    let lost = join("wrong");
    lost.until_text("Can't join");
    assert!(!lost.text().contains(phrases::FOLLOW_CLASS));

    let mut pair = join(&shared.word);
    pair.until_text("as pair 1");
    pair.keys("\r");
    pair.until_text("The default");
    leave(&theirs, &mut pair);
}
