//! What the program reports at the end of a lab, after `reset`, and for statements that did not complete.

use std::process::Output;

use rustix::process::Signal;

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};

fn play(env: &TestEnv, steps: &str) -> (Option<i32>, serde_json::Value) {
    let file = env.path().join("lesson.toml");
    let head = "title = \"T\"\nsummary = \"S\"\ncluster.standbys = 1\nwriter.paused = true\nsettings.max_standby_streaming_delay = \"50ms\"";
    std::fs::write(&file, format!("{head}\nstep = [{steps}]\n")).unwrap();
    let out = env
        .replab(&["play", file.to_str().unwrap(), "--json"])
        .output()
        .unwrap();
    (
        out.status.code(),
        serde_json::from_slice(&out.stdout).unwrap_or_else(|_| panic!("{out:?}")),
    )
}

fn send(env: &TestEnv, lab: &BackgroundLab, command: &str) -> Output {
    env.replab(&["do", "--quiet", "--lab", &lab.lab, command])
        .output()
        .unwrap()
}

#[lab_test]
fn ended_session_reports_its_error_and_commands_follow_a_reset() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let (code, report) = play(
        &env,
        r#"
        { sql = "CREATE TABLE t (i int)", on = "p" },
        { sql = "SELECT count(*) FROM t", on = "s1", value = 0, within = "20s" },
        { sql = "BEGIN; SELECT count(*) FROM t", on = "s1", session = "report" },
        { sql = "DROP TABLE t", on = "p" },
        { wait = "session(report) = closed", within = "20s" },
        { sql = "SELECT 1", session = "report", error = "40001" },
        { sql = "SELECT 1", session = "report", value = 1 },
        { do = ["reset", "switchover s1"] },
        "#,
    );

    assert_eq!(
        (code, &report["handovers"][0]["new"]),
        (Some(0), &"s1".into()),
        "{report:#}"
    );
}

#[lab_test(extended)]
fn statement_that_timed_out_fails_and_is_not_repeated() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let (code, report) = play(
        &env,
        r#"
        { sql = "CREATE TABLE t (i int)", on = "p" },
        { sql = "SELECT pg_sleep(30)", on = "p", error = "57014" },
        { do = ["sync first 1 (s1)", "stop s1"] },
        { do = "sql p INSERT INTO t VALUES (1)", refused = "timed out after 20 s" },
        { sql = "INSERT INTO t VALUES (2)", on = "p", within = "50s", refused = "timed out after 20 s" },
        { do = "start s1" },
        { sql = "SELECT i FROM t ORDER BY 1", on = "p", rows = [[1], [2]], within = "20s" },
        "#,
    );
    assert_eq!(code, Some(0), "{report:#}");
}

#[lab_test(extended)]
fn closing_lines_say_that_their_reading_is_older_than_a_promotion() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let recording = env.path().join("lab.replab");
    let recording = recording.to_str().unwrap();
    let mut lab = BackgroundLab::start(&env, &["--standbys", "1", "--record", recording]);
    for command in ["verify", "cut p s1", "write 20", "kill p", "promote s1"] {
        let out = send(&env, &lab, command);
        assert!(out.status.success(), "{command}: {out:?}");
    }

    lab.terminate(Signal::TERM);
    let replay = |option| env.replab(&["replay", recording, option]).output().unwrap().stdout;
    let report: serde_json::Value = serde_json::from_slice(&replay("--json")).unwrap();
    let outdated = report["outdated"].as_str().unwrap_or_else(|| panic!("{report:#}"));
    assert!(outdated.contains("before s1 became the primary"), "{outdated}");
    let printed = String::from_utf8(replay("--headless")).unwrap();
    assert!(printed.contains(&outdated[1..]), "{printed}");
}

#[lab_test(ci)]
fn verify_without_a_primary_fails_for_a_script_but_not_in_a_lesson() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let lab = BackgroundLab::start(&env, &["--standbys", "1"]);
    for (command, code) in [
        ("verify", 0),
        ("kill p", 0),
        ("verify", 1),
        ("promote s1", 0),
        ("verify", 0),
    ] {
        let out = send(&env, &lab, command);
        assert_eq!(out.status.code(), Some(code), "{command}: {out:?}");
    }
    drop(lab);

    let (code, report) = play(
        &env,
        r#"{ do = "kill p" }, { do = "verify" }, { expect = "verdict = unknown" }"#,
    );
    assert_eq!(code, Some(0), "{report:#}");
}
