//! The SQL that a lesson has run is shown below the text after it.

use replab_cluster::command::CommandOrigin;
use replab_data::nodes::sql_result::SqlResult;
use replab_data::tone::Tone;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_ui::input::keys::{Intent, Key};

use super::{Lab, rows};
use crate::ui::screens::{picture, press, view};

const ITEMS: &str = r#"
[[step]]
sql = "SELECT value FROM items"
on = "p"
[[step]]
do = "sql s1 SELECT value FROM items"
[[step]]
sql = "CREATE TABLE notes (text text)"
on = "s1"
error = "25006"
"#;

/// Two servers have been asked the same, and one has refused a statement.
fn asked(then: &str) -> Lab {
    let mut lab = Lab::live(&format!("{ITEMS}{then}"), true);
    lab.answer(rows(&["changed by b"]));
    lab.answer(rows(&["changed by a"]));
    let message = "cannot execute CREATE TABLE in a read-only transaction";
    lab.answer(SqlResult {
        error: Some(("25006".into(), message.into())),
        ..SqlResult::default()
    });
    lab
}

#[test]
fn compared_values_are_side_by_side() {
    let lab = asked("[[step]]\nobserve = \"# Swapped\"\n");
    let drawn = picture(&lab.model, &view(), (80, 24));
    for line in [
        "SELECT value FROM items → p: changed by b   s1: changed by a",
        "s1: CREATE TABLE notes (text text)\n",
        "  → SQLSTATE 25006: cannot execute CREATE TABLE in a read-only transaction",
    ] {
        assert!(drawn.contains(line), "{line}\n{drawn}");
    }
}

#[test]
fn y_copies_the_shown_commands_in_turn() {
    let lab = asked("[[step]]\nsay = \"Type:\\n\\n```\\np$ ls\\ns1$ pg_ctl stop\\n```\"\n");
    let mut view = view();
    for wanted in ["ls", "pg_ctl stop", "ls"] {
        let copied = press(&mut view, &lab.model, Key::Char('y'));
        assert!(
            matches!(&copied[..], [Intent::Copy(text)] if text == wanted),
            "{copied:?}"
        );
    }
}

#[test]
fn y_copies_the_statements() {
    let lab = asked("[[step]]\nobserve = \"# Swapped\"\n");
    let mut view = view();
    let copied = press(&mut view, &lab.model, Key::Char('y'));
    let wanted = "-- on p, s1\nSELECT value FROM items;\n-- on s1\nCREATE TABLE notes (text text);";
    assert!(
        matches!(&copied[..], [Intent::Copy(text)] if text == wanted),
        "{copied:?}"
    );
    assert!(
        view.toast
            .as_ref()
            .is_some_and(|toast| toast.tone == Tone::Plain && toast.text.contains("the lesson's SQL")),
        "{:?}",
        view.toast
    );
}

/// Results from before a question may reveal its answer, so they appear with the answer.
#[test]
fn question_hides_results_until_answered() {
    let ask = "[[step]]\nask = \"Who wrote it?\"\nchoices = [\"b\", \"a\"]\nanswer = 1\nwhy = \"So.\"\n";
    let mut lab = asked(ask);
    let shows = |lab: &Lab| picture(&lab.model, &view(), (80, 24)).contains("SELECT value FROM items →");
    assert!(!shows(&lab));
    lab.key(Playback::Answer(0));
    assert!(shows(&lab));
}

#[test]
fn the_learners_own_statement_is_shown_like_the_labs() {
    let steps = "[[step]]\ndo = \"sql p SELECT 1\"\nyou = true\n[[step]]\nobserve = \"# One\"\n";
    let mut lab = Lab::live(steps, true);
    lab.msg(Msg::Command("sql p SELECT 1".parse().unwrap(), CommandOrigin::User));
    lab.answer(rows(&["1"]));
    let drawn = picture(&lab.model, &view(), (80, 24));
    assert!(drawn.contains("p: SELECT 1 → 1"), "{drawn}");
}

#[test]
fn sql_console_keeps_the_users_result_while_the_lesson_polls() {
    let mut lab = Lab::live(&format!("[[step]]\nsay = \"Try it\"\n{ITEMS}"), true);
    lab.msg(Msg::Command(
        "sql p SELECT 'mine'".parse().unwrap(),
        CommandOrigin::User,
    ));
    lab.answer(rows(&["my own row"]));
    lab.key(Playback::Next);
    lab.answer(rows(&["the lesson's row"]));
    let mut view = view();
    view.shows_statements = true;
    let drawn = picture(&lab.model, &view, (80, 24));
    assert!(
        drawn.contains("\nmy own row") && !drawn.contains("\nthe lesson's row"),
        "{drawn}"
    );
}

#[test]
fn the_first_of_two_errors_is_shown_in_full_on_a_small_screen() {
    let steps = r#"step = [
        { sql = "INSERT INTO greeting VALUES ('hello from s1')", on = "s1", error = "25006" },
        { sql = "CREATE TABLE mine (n int)", on = "s1", error = "25006" },
        { observe = "Both were refused." },
    ]"#;
    let mut lab = Lab::live(steps, true);
    for verb in ["INSERT", "CREATE TABLE"] {
        let message = format!("cannot execute {verb} in a read-only transaction");
        lab.answer(SqlResult {
            error: Some(("25006".into(), message)),
            ..SqlResult::default()
        });
    }

    let drawn = picture(&lab.model, &view(), (80, 24));
    for text in [
        "→ SQLSTATE 25006: cannot execute INSERT in a read-only transaction",
        "s1: CREATE TABLE mine",
    ] {
        assert!(drawn.contains(text), "{text}\n{drawn}");
    }
}

#[test]
fn the_learners_own_error_stays_below_the_next_text() {
    let turn = "[[step]]\nsay = \"Try it\"\n[[step]]\ndo = \"sql s1 INSERT INTO t VALUES (1)\"\nyou = true\n\
                may_fail = true\ndone = \"state(s1) = frozen\"\n[[step]]\nsay = \"Done\"\n";
    let mut lab = Lab::live(turn, true);
    lab.wait_ms(100);
    let typed = "sql s1 INSERT INTO t VALUES (2)".parse().unwrap();
    lab.msg(Msg::Command(typed, CommandOrigin::User));
    lab.answer(SqlResult {
        error: Some(("25006".into(), "cannot execute INSERT".into())),
        ..SqlResult::default()
    });
    lab.frozen("s1");

    assert_eq!(lab.script().current_step().unwrap().name, "Done");
    let screen = picture(&lab.model, &view(), (80, 24));
    assert!(
        screen.contains("VALUES (2)") && screen.contains("cannot execute INSERT"),
        "{screen}"
    );
}
