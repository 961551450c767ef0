//! Lessons played by the real program on real PostgreSQL: a loss and a rewind in containers, a split as processes.
//! `tests/model/recording/recorded.rs` plays every lesson again from its recording, and the extended suite plays each of them on
//! real servers.

use replab_report::Report;
use replab_scenario::Edition;

use crate::support::env::{Backend, TestEnv, block_on};
use crate::support::lessons;
use crate::support::patroni::find_or_fetch_postgres;
use crate::support::skip::skip;

/// Plays one lesson and returns its report; panics with the program's output if an expectation fails.
fn play(lesson: &str, backend: Backend) -> Report {
    let env = TestEnv::prepared(backend);
    let file = env.path().join("report.json");
    let recording = env.path().join("lesson.replab");
    let mut replab = env.replab(&["play", lesson, "--headless"]);
    replab.arg("--report").arg(&file).arg("--record").arg(&recording);
    let out = replab.output().unwrap();
    let printed = format!(
        "{}\n{}",
        String::from_utf8_lossy(&out.stdout),
        String::from_utf8_lossy(&out.stderr)
    );
    assert!(out.status.success(), "{lesson} {backend:?}: {}\n{printed}", out.status);
    let report: Report = serde_json::from_str(&std::fs::read_to_string(file).unwrap()).unwrap();
    assert_eq!(report.expectations.failed, 0, "{printed}");
    assert!(
        report.expectations.passed > 0,
        "a lesson that expects nothing proves nothing"
    );
    assert_eq!(report.verdict, "sound", "{printed}");
    let major = replab_pg::versions::major_of(&report.postgres).unwrap();
    let script = replab_scenario::load_for_edition(
        lesson,
        Edition {
            major,
            ..Edition::default()
        },
    )
    .unwrap()
    .script;
    let played: Vec<&String> = report.steps.iter().map(|step| &step.name).collect();
    assert_eq!(played, script.steps.iter().map(|step| &step.name).collect::<Vec<_>>());
    lessons::replays_to(&recording, &report);
    report
}

#[lab_test]
fn lesson_in_containers_reports_its_lost_writes() {
    if Backend::Docker(18).is_available() {
        assert!(play("07", Backend::Docker(18)).writes.lost > 0);
    }
}

#[lab_test(extended)]
fn lesson_in_containers_reports_its_rejoin() {
    if Backend::Docker(18).is_available() {
        assert!(!play("22", Backend::Docker(18)).rejoins.is_empty());
    }
}

#[lab_test(short)]
fn lesson_as_processes_reports_its_timelines() {
    if Backend::Process.is_available() {
        assert!(play("23", Backend::Process).timelines.len() > 1);
    }
}

/// The other tests of several primaries run in Docker, because the installed PostgreSQL may be too old for them.
#[lab_test(short, without_docker)]
fn several_primaries_conflict_and_converge_as_processes() {
    let programs = match block_on(find_or_fetch_postgres(Some(18))) {
        Ok(programs) => programs,
        Err(why) => return skip(&why.to_string()),
    };

    let env = TestEnv::prepared(Backend::Process);
    let mut replab = env.replab(&["play", "28", "--headless"]);
    replab.arg("--pg-bin").arg(programs.dir()).envs(programs.environment());
    assert!(replab.status().unwrap().success());
}

/// SQL in an untrusted lesson can't reach programs, files, server settings or ledger rows.
#[lab_test]
fn lesson_sql_is_confined_to_the_lab_database() {
    if !Backend::Process.is_available() {
        return;
    }

    let refused = [
        "COPY (SELECT 1) TO PROGRAM 'true'",
        "ALTER SYSTEM SET archive_command = 'true'",
        "SELECT pg_read_file('/etc/passwd')",
        "SET ROLE replab",
        "SET SESSION AUTHORIZATION replab",
        "UPDATE replab.writes SET seq = 0",
        "CREATE ROLE me SUPERUSER",
    ];
    let step = |sql: &str| format!("[[step]]\nsql = \"{sql}\"\non = \"p\"\nerror = \"42501\"\n");
    let allowed = "[[step]]\nsql = \"CREATE TABLE mine AS SELECT 1\"\non = \"p\"\n[[step]]\ndo = \"sql p SELECT count(*) FROM pg_authid\"\n\
         [[step]]\nexpect = \"sqlstate = 42501\"\n";
    let steps: String = refused.iter().map(|sql| step(sql)).collect();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("foreign.toml");
    let head = "title = \"T\"\nsummary = \"S\"\n[cluster]\nstandbys = 0\n";
    std::fs::write(&file, format!("{head}{steps}{allowed}")).unwrap();
    let report = play(file.to_str().unwrap(), Backend::Process);
    assert_eq!(report.expectations.passed, refused.len() + 1);
}
