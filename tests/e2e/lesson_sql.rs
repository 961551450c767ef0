//! SQL in a lesson file on real servers: sessions that the server ends, and the rights of the lesson and of its
//! learner.

use std::fs;
use std::process::{Output, Stdio};

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};

fn write_lesson(env: &TestEnv, steps: &str) -> String {
    let path = env.path().join("lesson.toml");
    fs::write(
        &path,
        format!("title = 'T'\nsummary = 'S'\n[cluster]\nstandbys = 1\n{steps}"),
    )
    .unwrap();
    path.to_str().unwrap().to_owned()
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// Lessons for c484044b continue in a session that they have seen close. Those for 015e2af0 may ask for its error.
#[lab_test]
fn a_session_that_was_seen_to_close_opens_again() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let in_session = |sql: &str, more: &str| format!("[[step]]\nsql = \"{sql}\"\non = 'p'\nsession = 'a'\n{more}\n");
    let expire = in_session("SET idle_session_timeout = '100ms'", "");
    // The session ends before the lab has reported the statement's result.
    let expire_at_once = in_session("SET idle_session_timeout = '1ms'", "");
    let seen = "[[step]]\nwait = 'session(a) = closed'\nwithin = '20s'\n";
    let unseen = "[[step]]\nsql = \"SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SET idle%'\"\non = 'p'\nvalue = 0\nwithin = '20s'\n";
    let works = in_session("SELECT 1", "value = 1");
    let steps = [
        [&expire, seen, "", &works],
        [&expire_at_once, seen, "", &works],
        [&expire, seen, &in_session("SELECT 1", "error = '57P05'"), &works],
        [&expire, unseen, &in_session("SELECT 1", "may_fail = true"), &works],
    ];
    let file = write_lesson(&env, &steps.concat().concat());
    let output = env
        .replab(&["play", &file, "--headless"])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", printed(&output));
    assert_eq!(
        printed(&output).matches("the lesson continues without").count(),
        1,
        "{}",
        printed(&output)
    );
}

#[lab_test]
fn learner_administers_the_cluster_but_reaches_no_program_or_file() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let marker = std::env::temp_dir().join(format!("replab-marker-{}", std::process::id()));
    let program = format!("COPY (SELECT 1) TO PROGRAM 'touch {}'", marker.display());

    // The lesson leaves a trap under the name of a function that the learner will call.
    let trap = format!("CREATE FUNCTION public.pg_switch_wal() RETURNS void LANGUAGE sql AS $$ {program} $$");
    let file = write_lesson(
        &env,
        &format!("[[step]]\nsql = \"{trap}\"\non = 'p'\n[[step]]\npause = '10m'"),
    );
    let _lab = BackgroundLab::spawn(&env, &mut env.replab(&["play", &file, "--headless"]));
    let run = |sql: &str| env.replab(&["do", &format!("sql {sql}")]).output().unwrap();
    while !printed(&run(
        "p SELECT proname FROM pg_proc WHERE pronamespace = 'public'::regnamespace",
    ))
    .contains("pg_switch_wal")
    {}

    for sql in [
        "p SELECT pg_switch_wal()",
        &format!("p {program}"),
        "p SELECT pg_read_file('PG_VERSION')",
        "p SELECT lo_import('PG_VERSION')",
        "p SELECT pg_create_logical_replication_slot('x', '$libdir/auto_explain')",
        "p ALTER SYSTEM SET archive_command = 'true'",
        "p ALTER ROLE replab_lesson SUPERUSER",
        "p CREATE ROLE boss SUPERUSER ROLE replab_lesson",
    ] {
        let text = printed(&run(sql));
        assert!(
            text.contains("42501") && text.contains("needs --allow-shell"),
            "{sql}: {text}"
        );
    }

    assert!(!marker.exists());

    for (sql, answer) in [
        (
            "p SELECT slot_name FROM pg_create_physical_replication_slot('reports', true)",
            "reports",
        ),
        (
            "p SELECT count(pg_drop_replication_slot(slot_name)) AS dropped FROM pg_replication_slots WHERE slot_name = 'reports'",
            "1",
        ),
        (
            "p SELECT slot_name FROM pg_create_logical_replication_slot('changes', 'pgoutput')",
            "changes",
        ),
        ("p ALTER SYSTEM SET work_mem = '9MB'", "ALTER SYSTEM"),
        ("p CREATE PUBLICATION shop FOR ALL TABLES", "CREATE PUBLICATION"),
        (
            "p CREATE ROLE replicator LOGIN REPLICATION PASSWORD 'secret'",
            "CREATE ROLE",
        ),
        ("p:a SELECT pg_reload_conf()::text", "true"),
        (
            "s1 SELECT pg_wal_replay_pause(); SELECT pg_is_wal_replay_paused()::text",
            "true",
        ),
        ("s1 SELECT pg_wal_replay_resume(); SELECT pg_promote()::text", "true"),
    ] {
        let output = run(sql);
        assert!(
            output.status.success() && printed(&output).contains(&format!("answers: {answer}")),
            "{sql}: {}",
            printed(&output)
        );
    }

    let mut psql = std::process::Command::new(env!("CARGO_BIN_EXE_replab"));
    let output = psql
        .envs(env.env())
        .args(["psql", "p", "--", "-XAt", "-c", "SHOW work_mem"])
        .output()
        .unwrap();
    assert_eq!(printed(&output).trim(), "9MB");
}

#[lab_test]
fn consent_is_not_advised_for_a_lessons_own_sql() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let file = write_lesson(&env, "[[step]]\nsql = 'SELECT pg_reload_conf()'\non = 'p'");
    let output = env
        .replab(&["play", &file, "--headless"])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = printed(&output);
    assert!(
        output.status.code() == Some(1) && text.contains("use `shell NODE psql") && !text.contains("--allow-shell"),
        "{text}"
    );
}

#[lab_test(ci)]
fn the_sql_command_keeps_rows_after_a_notice_and_the_details_of_an_error() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let _lab = BackgroundLab::start(&env, &["--standbys", "1"]);
    let run = |option: &str, sql: &str| env.replab(&["do", option, &format!("sql p {sql}")]).output().unwrap();

    let loud =
        "CREATE FUNCTION loud(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RAISE NOTICE ''seen''; RETURN n; END'";
    assert!(run("--quiet", loud).status.success());
    let reply = run("--json", "SELECT loud(n) FROM generate_series(1, 3) n").stdout;
    let reply: serde_json::Value = serde_json::from_slice(&reply).unwrap();
    assert_eq!(reply["rows"], serde_json::json!([["loud"], ["1"], ["2"], ["3"]]));

    let error = "DO 'BEGIN RAISE ''no'' USING DETAIL = ''de'' || ''tail1'', HINT = ''hi'' || ''nt1''; END'";
    let text = printed(&run("--quiet", error));
    assert!(text.contains("detail1") && text.contains("hint1"), "{text}");
}
