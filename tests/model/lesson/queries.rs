//! Steps with SQL, sessions, and commands that hang.

use replab_cluster::command::CommandOrigin;
use replab_cluster::journal::EntryKind;
use replab_data::OpId;
use replab_data::action::{Action, PowerAction, Sql, SqlRights};
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::nodes::sql_result::{SessionState, SqlResult};
use replab_data::outcome::OpOutput;
use replab_lab::messages::Msg;

use super::{Lab, name, rows};
use crate::support::journal::{HasJournal as _, accepted, refusal_of, result_of};

#[test]
fn sql_expected_to_be_rejected_fails_if_it_runs() {
    let steps = "[[step]]\nsql = \"SELECT 1\"\non = \"p\"\nrefused = \"read-only\"\n[[step]]\npause = \"1s\"\n";
    let mut lab = Lab::live(steps, false);
    lab.answer(rows(&["1"]));
    let result = &lab.script().playback.results[0];
    assert!(
        !result.ok && result.detail.contains("nothing was refused"),
        "{result:?}"
    );
    assert!(lab.script().is_over());
    let steps = steps.replace("on = \"p\"", "on = \"p\"\nsession = \"a\"\nbackground = true");
    let lab = Lab::live(&steps, false);
    assert!(lab.script().is_over() && !lab.script().playback.results[0].ok);
    let steps = steps
        .replace("on = \"p\"", "on = \"s9\"")
        .replace("read-only", "no node s9");
    let lab = Lab::live(&steps, false);
    assert!(
        lab.script().playback.results[0].ok,
        "{:?}",
        lab.script().playback.results
    );
}

/// A command that PostgreSQL refuses has failed, unless a later step asks for its error.
#[test]
fn a_do_fails_with_its_sql() {
    let bad = SqlResult {
        error: Some(("42P01".into(), "no such table".into())),
        ..SqlResult::default()
    };
    let action = "[[step]]\ndo = \"sql p INSERT INTO nothing VALUES (1)\"\n";
    for (then, ok) in [
        ("[[step]]\npause = \"1s\"\n", false),
        ("[[step]]\nexpect = \"sqlstate = 42P01\"\n", true),
        (
            "[[step]]\ndo = \"sql p SELECT 1\"\n[[step]]\nexpect = \"sqlstate = ok\"\n",
            false,
        ),
    ] {
        let mut lab = Lab::live(&format!("{action}{then}"), false);
        lab.answer(bad.clone());
        let result = &lab.script().playback.results[0];
        assert_eq!(result.ok, ok, "{then}: {result:?}");
        assert!(
            ok || (lab.script().is_over() && result.detail.contains("42P01")),
            "{then}: {result:?}"
        );
    }

    let mut lab = Lab::live(&action.replace("(1)\"", "(1)\"\nmay_fail = true"), false);
    lab.answer(bad);
    assert!(lab.script().playback.results[0].ok);
}

#[test]
fn timeout_includes_the_node_log() {
    let mut lab = Lab::live(
        "[[step]]\nsql = \"SELECT 1\"\non = \"s1\"\nvalue = 7\nwithin = \"1s\"\n",
        false,
    );
    let line = replab_data::nodes::sample::LogLine::new("LOG", "checkpoint starting");
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::Log(vec![line]),
    )));
    lab.wait_ms(1_100);
    lab.answer(rows(&["6"]));
    assert!(
        lab.details()[0].contains("s1 logged last: LOG checkpoint starting"),
        "{:?}",
        lab.details()
    );
}

#[test]
fn sql_is_polled_until_it_matches() {
    let mut lab = Lab::live(
        "[[step]]\nsql = \"SELECT 1\"\non = \"s1\"\nvalue = 7\nwithin = \"2s\"\n",
        false,
    );
    let action = lab.answer(rows(&["6"]));
    assert!(
        matches!(
            action,
            Action::Sql {
                rights: SqlRights::Lesson,
                sql: Sql { session: None, .. },
                ..
            }
        ),
        "with a lesson's rights: {action:?}"
    );
    lab.wait_ms(100);
    assert!(lab.actions.is_empty(), "not in a frenzy");
    lab.wait_ms(300);
    lab.answer(rows(&["7"]));
    assert!(lab.script().is_over());
    assert_eq!(
        (lab.details(), lab.script().passed_and_failed_counts()),
        (vec!["7"], (1, 0))
    );
}

/// The journal shows the statement and its final result, not each attempt.
#[test]
fn the_journal_has_the_last_answer_of_sql_that_is_repeated() {
    let mut lab = Lab::live(
        "[[step]]\nsql = \"SELECT 1\"\non = \"s1\"\nvalue = 7\nwithin = \"9s\"\n",
        false,
    );
    let before = lab.model.shared.journal.total_entries_written();
    for value in ["4", "5", "6", "7"] {
        lab.answer(rows(&[value]));
        lab.wait_ms(1_000);
        assert!(
            lab.model.shared.ops.values().all(|op| op.is_retry),
            "the top of the screen stays as it is"
        );
    }

    let entries: Vec<_> = lab.model.shared.journal.entries_since(before - 1).collect();
    let kinds: Vec<_> = entries.iter().map(|entry| entry.kind.clone()).collect();
    assert_eq!(kinds, [accepted("sql s1 SELECT 1"), result_of("sql s1 SELECT 1")]);
    assert!(entries[1].text.contains('7'));
}

#[test]
fn sql_mismatch_fails_with_the_actual_result() {
    let error = |state: &str| SqlResult {
        error: Some((state.into(), "no".into())),
        ..SqlResult::default()
    };
    let warned = SqlResult {
        tag: "INSERT 0 1".into(),
        notices: vec!["WARNING: canceling".into()],
        ..SqlResult::default()
    };

    for (wish, got, ok, part) in [
        ("rows = [[1], [2]]", rows(&["1", "2"]), true, "1 2"),
        (
            "rows = [[1], [2]]",
            rows(&["1"]),
            false,
            "rows 1, where 1 2 was expected",
        ),
        ("rows = []", rows(&[]), true, "none"),
        ("error = \"25006\"", error("25006"), true, "SQLSTATE 25006: no"),
        ("error = \"25006\"", error("42P01"), false, "where 25006 was expected"),
        ("error = \"25006\"", rows(&["1"]), false, "no error"),
        (
            "notice = \"canceling\"",
            warned.clone(),
            true,
            "INSERT 0 1; WARNING: canceling",
        ),
        (
            "notice = \"promoted\"",
            warned.clone(),
            false,
            "no notice with \"promoted\"",
        ),
        ("", error("42P01"), false, "SQLSTATE 42P01: no"),
    ] {
        let mut lab = Lab::live(
            &format!("[[step]]\nsql = \"X\"\non = \"p\"\n{wish}\n[[step]]\npause = \"1s\"\n"),
            false,
        );
        lab.answer(got);
        let result = &lab.script().playback.results[0];
        assert!(result.ok == ok && result.detail.contains(part), "{wish}: {result:?}");
        assert_eq!(
            lab.script().is_over(),
            wish.is_empty(),
            "an unexpected error ends the lesson: {wish}"
        );
    }
}

const SESSION: &str = r#"
[[step]]
sql = "INSERT"
on = "p"
session = "a"
background = true
[[step]]
wait = "session(a) = in_transaction"
within = "5s"
[[step]]
sql = "COMMIT"
session = "a"
"#;

#[test]
fn a_session_runs_in_the_background_and_is_kept() {
    let mut lab = Lab::live(SESSION, false);
    assert_eq!(lab.script().playback.at, 1, "the lesson continues while it runs");
    assert_eq!(lab.model.shared.sessions[&name("a")].state_label(), "running");
    lab.msg(Msg::Command("sql p:a SELECT 1".parse().unwrap(), CommandOrigin::User));
    let refused = lab.model.last_kind() == refusal_of("sql p:a SELECT 1");
    assert!(refused && lab.actions.len() == 1, "one statement at a time");
    insta::assert_snapshot!(lab.model.shared.journal.entries().next_back().unwrap().text);
    lab.answer(SqlResult {
        session_state: SessionState::InTransaction,
        ..SqlResult::default()
    });
    lab.wait_ms(2_100);
    let (id, action) = lab.actions.pop().expect("COMMIT");
    assert!(
        matches!(&action, Action::Sql { sql: Sql { node, session: Some(s), .. }, .. } if *node == name("p") && *s == name("a")),
        "{action:?}"
    );
    assert!(!lab.closed);
    lab.done(
        id,
        Ok(OpOutput::Sql(SqlResult {
            tag: "COMMIT".into(),
            ..SqlResult::default()
        })),
    );

    assert!(
        lab.script().is_over() && lab.closed,
        "at the end the lesson's sessions are closed"
    );
    assert_eq!(lab.model.shared.sessions[&name("a")].state_label(), "closed");
}

/// The session is idle, so nothing else would notice. A statement started meanwhile gets its own result.
#[test]
fn a_session_that_its_server_ends_is_closed_at_once() {
    let mut lab = Lab::live("[[step]]\npause = \"100s\"\n", false);
    let word = |lab: &Lab| lab.model.shared.sessions[&name("a")].state_label();
    let ended = || Msg::SessionEnded(name("a"), "FATAL 25P03: terminating connection".to_owned());
    let ask = |lab: &mut Lab| {
        lab.msg(Msg::Command("sql s1:a BEGIN".parse().unwrap(), CommandOrigin::User));
        let Some((id, Action::Sql { opens, .. })) = lab.actions.pop() else {
            panic!("{:?}", lab.actions)
        };
        (id, opens)
    };

    let open = || {
        OpOutput::Sql(SqlResult {
            session_state: SessionState::InTransaction,
            ..SqlResult::default()
        })
    };
    let (id, opens) = ask(&mut lab);
    assert!(opens);
    lab.done(id, Ok(open()));
    assert_eq!(word(&lab), "in_transaction");
    lab.msg(ended());
    assert_eq!(word(&lab), "closed");
    assert_eq!(lab.model.count(&EntryKind::SessionEnded), 1);
    let (id, opens) = ask(&mut lab);
    assert!(opens, "another one of that name");
    lab.done(id, Ok(open()));
    let (id, opens) = ask(&mut lab);
    assert!(!opens);
    lab.msg(ended());
    assert_eq!(word(&lab), "running");
    lab.done(
        id,
        Ok(OpOutput::Sql(SqlResult {
            session_state: SessionState::Closed,
            ..SqlResult::default()
        })),
    );
    assert_eq!((word(&lab), lab.model.count(&EntryKind::SessionEnded)), ("closed", 1));
}

/// A server that terminates a session gives a reason; when a connection just closes, the cause is unknown.
#[test]
fn silent_disconnect_is_not_blamed_on_the_server() {
    let gone = |command: Option<&str>, reported: &str| {
        let mut lab = Lab::live("[[step]]\npause = \"100s\"\n", false);
        lab.msg(Msg::Command("sql s1:a SELECT 1".parse().unwrap(), CommandOrigin::User));
        lab.answer(SqlResult::default());
        if let Some(command) = command {
            lab.msg(Msg::Command(command.parse().unwrap(), CommandOrigin::User));
        }
        lab.msg(Msg::SessionEnded(name("a"), reported.to_owned()));
        lab.model.shared.journal.entries().next_back().unwrap().text.clone()
    };
    let lost = "the session a is gone: its connection to s1 ended without a message";
    assert_eq!(gone(Some("kill s1"), ""), format!("{lost} during `kill s1`"));
    for command in [None, Some("kill p")] {
        assert_eq!(gone(command, ""), format!("{lost}. A killed server process sends none"));
    }

    let reported = "FATAL 57P01: terminating connection due to administrator command";
    assert_eq!(
        gone(Some("stop s1"), reported),
        format!("s1 has ended the session a: {reported}")
    );
}

/// Whether it may fail or be refused or not, a command that hangs ends the lesson, with its name.
#[test]
fn a_command_that_hangs_ends_the_lesson() {
    for (step, seconds) in [
        ("do = \"stop s1\"\nmay_fail = true\nwithin = \"2m\"", 120),
        ("do = \"stop s1\"\nrefused = \"no\"\nwithin = \"2m\"", 120),
        ("do = [\"stop s1\", \"kill p\"]\ntogether = true\nwithin = \"2m\"", 120),
        ("do = \"stop s1\"", 900),
    ] {
        let mut lab = Lab::live(&format!("[[step]]\n{step}\n[[step]]\nsay = \"It is down.\"\n"), false);
        lab.wait_ms(seconds * 1_000 - 100);
        assert!(!lab.script().is_over(), "{:?}", lab.details());
        lab.wait_ms(200);
        let text = format!("`stop s1` has not finished after {seconds} s");
        assert_eq!(
            (lab.details(), lab.script().fatal_step_index()),
            (vec![text.as_str()], Some(0))
        );
    }

    // Each command has its own time.
    let mut lab = Lab::live(
        "[[step]]\ndo = [\"verify\", \"stop s1\"]\nmay_fail = true\nwithin = \"2m\"\n",
        false,
    );
    lab.wait_ms(100_000);
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Err("nobody answers".into()));
    lab.wait_ms(100_000);
    assert!(!lab.script().is_over(), "{:?}", lab.details());
}

#[test]
fn a_session_ends_with_its_server() {
    let mut lab = Lab::live(SESSION, false);
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Err("the connection ended".into()));
    assert_eq!(lab.model.shared.sessions[&name("a")].state_label(), "closed");
    let mut lab = Lab::live(SESSION, false);
    lab.answer(SqlResult::default());
    assert_eq!(lab.model.shared.sessions[&name("a")].state_label(), "idle");
    lab.msg(Msg::Observed(Observation::Node(
        name("p"),
        NodeObservation::State(NodeState::Exited(Some(137))),
    )));
    assert_eq!(lab.model.shared.sessions[&name("a")].state_label(), "closed");
}

#[test]
fn commands_can_start_together() {
    let steps = "[[step]]\ndo = [\"freeze p\", \"freeze s1\"]\ntogether = true\n[[step]]\npause = \"1s\"\n";
    let mut lab = Lab::live(steps, false);
    assert_eq!(
        lab.actions,
        [
            (OpId(1), Action::Power(PowerAction::Freeze, name("p"))),
            (OpId(2), Action::Power(PowerAction::Freeze, name("s1")))
        ]
    );
    lab.done(OpId(2), Ok(OpOutput::Plain));
    assert_eq!(lab.script().playback.at, 0);
    lab.done(OpId(1), Ok(OpOutput::Plain));
    assert_eq!(lab.script().playback.at, 1);
}

#[test]
fn sql_that_may_fail_does_not_end_the_lesson() {
    let mut lab = Lab::live(
        "[[step]]\nsql = 'SELECT 1/0'\non = 'p'\nmay_fail = true\n[[step]]\nsay = 'Next'",
        false,
    );
    lab.answer(SqlResult {
        error: Some(("22012".to_owned(), "division by zero".to_owned())),
        ..SqlResult::default()
    });
    assert!(
        lab.script().is_over() && lab.script().playback.results.iter().all(|result| result.ok),
        "{:?}",
        lab.details()
    );
    assert_eq!(lab.script().playback.results.len(), 2);
}
