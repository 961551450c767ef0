//! The command line as a script sees it: exit codes, what goes where, and lesson 01 where there is no terminal.

mod cleaning;
mod files;
mod machine;
mod runtimes;

use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Output, Stdio};
use std::sync::mpsc;
use std::sync::mpsc::RecvTimeoutError;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;

/// Longer than anything here takes on a busy machine.
const LIMIT: Duration = Duration::from_mins(4);

/// Captured output of the program.
struct CliOutput {
    code: i32,
    out: String,
    err: String,
}

fn capture(output: &Output) -> CliOutput {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("plain text");
    let code = output
        .status
        .code()
        .unwrap_or_else(|| panic!("ended by signal {:?}", output.status.signal()));
    CliOutput {
        code,
        out: text(&output.stdout),
        err: text(&output.stderr),
    }
}

/// Runs the program in isolated directories, without a terminal.
fn replab(words: &[&str], change: impl Fn(&mut Command)) -> CliOutput {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    command
        .args(words)
        .env("XDG_STATE_HOME", dir.path())
        .env("XDG_CACHE_HOME", dir.path());
    change(&mut command);
    let child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (over, still_runs) = mpsc::channel::<()>();
    let pid = Pid::from_child(&child);

    // A run that wrongly opens a lab would never end. It cleans up when terminated.
    thread::spawn(move || {
        still_runs
            .recv_timeout(LIMIT)
            .is_err_and(|why| why == RecvTimeoutError::Timeout)
            .then(|| kill_process(pid, Signal::TERM))
    });
    let output = child.wait_with_output().unwrap();
    drop(over);
    capture(&output)
}

fn no_engine(command: &mut Command) {
    command.env("DOCKER_HOST", "unix:///nonexistent");
}

fn plain(words: &[&str]) -> CliOutput {
    replab(words, |_| ())
}

/// Writes a short lesson with this expectation into the test environment.
fn short_lesson(env: &TestEnv, expect: &str) -> String {
    let file = env.path().join("short.toml");
    let text = format!(
        "title = \"Short\"\nsummary = \"Some writes.\"\n[[step]]\nwait = \"acked >= 20\"\nwithin = \"30s\"\n\
         [[step]]\nexpect = \"{expect}\"\n"
    );
    std::fs::write(&file, text).unwrap();
    file.display().to_string()
}

/// Checks the exit code, `--quiet` output and report fields for a passing and a failing expectation.
#[lab_test]
fn expectations_decide_the_exit_code() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for (expect, option, code) in [
        ("acked >= 20", "--quiet", 0),
        ("acked < 20", "--quiet", 1),
        ("acked < 20", "--json", 1),
    ] {
        let lesson = short_lesson(&env, expect);
        let out = capture(
            &env.replab(&["play", &lesson, option])
                .stdin(Stdio::null())
                .output()
                .unwrap(),
        );
        assert_eq!(out.code, code, "{expect}: {}{}", out.out, out.err);
        if option == "--quiet" {
            let failed = out.err.contains("failed: acked < 20");
            assert_eq!((out.out.as_str(), failed), ("", code == 1), "{expect}: {}", out.err);
            continue;
        }

        let report: serde_json::Value = serde_json::from_str(&out.out).expect("JSON alone");
        let keys: Vec<&str> = report.as_object().unwrap().keys().map(String::as_str).collect();
        for key in REPORT_KEYS {
            assert!(keys.contains(&key), "the report lacks {key}: {keys:?}");
        }

        assert_eq!(
            keys.len(),
            REPORT_KEYS.len(),
            "a field that this test and docs/reference/report-format.md don't know: {keys:?}"
        );

        assert_eq!(
            (&report["expectations"]["failed"], &report["steps"][1]["ok"]),
            (&1.into(), &false.into())
        );
    }
}

/// What a report of a lab without chaos has at its top: fields are added, never changed or removed.
const REPORT_KEYS: [&str; 25] = [
    "report_version",
    "lost_transactions",
    "replab",
    "scenario",
    "verdict",
    "findings",
    "writes",
    "expectations",
    "bring_up_ms",
    "postgres",
    "runtime",
    "steps",
    "acked_ids",
    "lost_ids",
    "stranded_ids",
    "unknown_ids",
    "losses",
    "faults",
    "timelines",
    "handovers",
    "rejoins",
    "read_at_ms",
    "nodes",
    "sides",
    "error",
];

/// The order is heal, quiesce, read, evaluate: a link that stays cut until the end doesn't affect the verdict.
#[lab_test]
fn faults_are_healed_before_the_verdict() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let lesson = env.path().join("cut.toml");
    let text = "title = \"Cut\"\nsummary = \"It ends behind a cut.\"\n[[step]]\ndo = \"cut p | s1 s2\"\n\
                [[step]]\nwait = \"acked >= 20\"\nwithin = \"30s\"\n";
    std::fs::write(&lesson, text).unwrap();
    let out = capture(
        &env.replab(&["play", lesson.to_str().unwrap()])
            .stdin(Stdio::null())
            .output()
            .unwrap(),
    );
    assert_eq!(out.code, 0, "{}{}", out.out, out.err);
    let summary = [
        "is cut, silently",
        "  heal\n",
        "every link is working again",
        "  verify\n",
        "No guarantee was broken",
    ];
    in_order(&out.out, &summary);
}

/// A command-line setting applies to all nodes and overrides the lesson's. One that the server rejects ends the run
/// with the server's message.
#[lab_test]
fn command_line_settings_apply() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let lesson = env.path().join("settings.toml");
    let step = |node: &str| format!("[[step]]\nsql = \"SHOW work_mem\"\non = \"{node}\"\nvalue = \"7MB\"\n");
    let head = "title = \"Settings\"\nsummary = \"Asked on each node.\"\n[settings]\nwork_mem = \"5MB\"\n";
    std::fs::write(
        &lesson,
        ["p", "s1", "s2"]
            .map(step)
            .iter()
            .fold(head.to_owned(), |text, step| text + step),
    )
    .unwrap();

    let play = |set: &str| {
        let words = ["play", lesson.to_str().unwrap(), "--headless", "--set", set];
        capture(&env.replab(&words).stdin(Stdio::null()).output().unwrap())
    };
    let out = play("work_mem=7MB");
    assert_eq!(out.code, 0, "{}{}", out.out, out.err);
    let out = play("no_such_setting=1");
    assert_eq!(out.code, 4, "{}{}", out.out, out.err);
    assert!(out.err.contains("unrecognized configuration parameter"), "{}", out.err);
    assert!(env.lab_dirs_are_empty());
}

#[track_caller]
fn in_order(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        rest = rest
            .split_once(part)
            .unwrap_or_else(|| panic!("no {part}, or out of order, in\n{text}"))
            .1;
    }
}

#[lab_test]
fn usage_errors_exit_2_with_a_hint() {
    for (words, part) in [
        (&["play", "nosuch"][..], "replab list"),
        (&["play", "99"], "replab list"),
        (&["--nosuch"], "--help"),
        (&["up", "--standbys", "17"], "0..=16"),
        (&["up", "--set", "work_mem"], "NAME=VALUE"),
        (&["up", "--disk-floor", "2"], "needs a unit"),
        (&["up", "--disk-floor", "5s"], "for example 2GB"),
        (
            &["play", "01", "--report", "out.txt"],
            ".json, .xml (JUnit), .md or .html",
        ),
        (&["up", "--report", "out"], ".json, .xml (JUnit), .md or .html"),
        (&["export", "01"], "--cast"),
        (&["export", "01", "--svg", "soon"], "12.5s or 1m3s"),
        (&["export", "01", "--svg", "99m"], "the recording ends at"),
        (&["export", "01", "--cast", "-", "--size", "10x10"], "from 50x12"),
        (&["export", "01", "--scenario", "-"], "nothing was done by hand"),
        (&["frobnicate"], "--help"),
    ] {
        let out = plain(words);
        assert_eq!((out.code, out.out.as_str()), (2, ""), "{words:?}: {}", out.err);
        assert!(out.err.contains(part), "{words:?}: no {part} in {}", out.err);
    }
}

/// A directory of programs that only print this version.
fn programs_of(version: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for program in [
        "postgres",
        "initdb",
        "pg_basebackup",
        "pg_rewind",
        "pg_controldata",
        "psql",
    ] {
        let file = dir.path().join(program);
        std::fs::write(&file, format!("#!/bin/sh\necho '{program} (PostgreSQL) {version}'\n")).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    dir
}

#[lab_test(ci)]
fn binaries_are_validated_by_version() {
    let old = "PostgreSQL 14 is too old: replab needs 15 or newer";
    let new = "PostgreSQL 20 is newer than the versions replab supports (15 to 19)";
    for (version, word, part) in [
        ("14.9", "no ", old),
        ("20beta1", "ok ", new),
        ("19rc1", "ok ", "PostgreSQL 19rc1"),
    ] {
        let directory = programs_of(version);
        let dir = directory.path().to_str().unwrap();
        let doctor = replab(&["doctor", "--pg-bin", dir], no_engine);
        let line = doctor.out.lines().find(|line| line.contains("programs")).unwrap();
        assert!(
            line.starts_with(word) && line.contains(part),
            "{version}: {}",
            doctor.out
        );
        assert_eq!(line.contains("newer than"), version == "20beta1", "{line}");
    }

    for (version, part) in [("14.9", old), ("20beta1", new)] {
        let directory = programs_of(version);
        let words = [
            "up",
            "--headless",
            "--runtime",
            "process",
            "--pg-bin",
            directory.path().to_str().unwrap(),
        ];
        let out = replab(&words, no_engine);
        assert!(
            out.code != 0 && out.err.contains(part),
            "{version}: {} {}",
            out.code,
            out.err
        );
    }
}

#[lab_test(ci)]
fn the_machine_is_described_as_json() {
    let doctor = plain(&["doctor", "--json"]);
    let checks: Vec<serde_json::Value> = serde_json::from_str(&doctor.out).expect("JSON");
    for what in ["docker engine", "programs", "terminal", "leftovers"] {
        assert!(
            checks.iter().any(|c| c["what"] == what && c["ok"].is_boolean()),
            "{what}: {}",
            doctor.out
        );
    }

    let nowhere = replab(&["doctor", "--pg-bin", "/nonexistent"], no_engine);
    assert_eq!(nowhere.code, 4, "{}", nowhere.out);
    assert!(
        nowhere.out.contains("->"),
        "a hint for what is missing: {}",
        nowhere.out
    );
    let lessons: Vec<serde_json::Value> = serde_json::from_str(&plain(&["list", "--json"]).out).expect("JSON");
    assert_eq!(lessons.len(), replab_scenario::SHIPPED.len());
}

#[lab_test]
fn data_goes_to_standard_output() {
    for (words, part) in [
        (&["list"][..], phrases::FIRST_LESSON),
        (&["completions", "bash"], "_replab()"),
        (&["completions", "zsh"], "#compdef replab"),
        (&["completions", "fish"], "complete -c replab"),
        (&["man"], ".TH replab 1"),
        (&["--help"], "replab play 01"),
        (&["help", "up"], "--standbys-each"),
        (&["do", "help"], "conflict-policy last-writer"),
        (&["--version"], env!("CARGO_PKG_VERSION")),
    ] {
        let out = plain(words);
        assert_eq!((out.code, out.err.as_str()), (0, ""), "{words:?}");
        assert!(out.out.contains(part), "{words:?}: no {part} in {}", out.out);
    }
}

/// Each subcommand has a section with its own options.
#[lab_test]
fn man_page_has_every_subcommand() {
    let page = plain(&["man"]).out.replace('\\', "");
    let sections: Vec<&str> = page.split("\n.SH ").collect();
    for (verb, parts) in [
        ("UP", &["--standbys", "--topology", "--headless", "--keep"][..]),
        ("PLAY", &["--headless", "--report", "LESSON"]),
        ("CLEAN", &["--dry-run", "--all"]),
        ("CHAOS", &["--seed", "--within"]),
        ("EXPORT", &["--cast", "--svg", "--page"]),
        ("IMAGE BUILD", &["Build"]),
        ("IMAGE LIST", &["image"]),
    ] {
        let title = format!("\"REPLAB {verb}\"");
        let section = sections.iter().find(|section| section.starts_with(&title));
        let section = section
            .unwrap_or_else(|| panic!("no section {verb} in {page}"))
            .to_lowercase();
        for part in parts {
            assert!(section.contains(&part.to_lowercase()), "no {part} in {section}");
        }
    }

    for common in ["--pg-bin", "--read-only"] {
        assert_eq!(
            page.matches(&format!("{common}fR")).count(),
            2,
            "{common}: once in the synopsis, once explained"
        );
    }
}

/// `replab list | head -1`, and a reader that is gone before the first word.
#[lab_test(ci)]
fn a_closed_pipe_is_no_error() {
    for words in [&["list"][..], &["man"], &["completions", "bash"], &["doctor", "--json"]] {
        for lines in [0, 1] {
            let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
            command
                .args(words)
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped());
            let mut child = command.spawn().unwrap();
            let mut reader = BufReader::new(child.stdout.take().unwrap());
            for _ in 0..lines {
                assert!(reader.read_line(&mut String::new()).unwrap() > 0);
            }

            drop(reader);
            let mut err = String::new();
            child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
            assert_eq!((child.wait().unwrap().code(), err.as_str()), (Some(0), ""), "{words:?}");
        }
    }
}

/// `replab play 07 | head -5`: the lesson and its lab end when the reader goes away.
#[lab_test]
fn lesson_ends_when_stdout_closes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let lesson = env.path().join("long.toml");
    // It has nothing to say for ten minutes.
    let text = "title = \"T\"\nsummary = \"S\"\n[[step]]\nwait = \"lost > 0\"\nwithin = \"10m\"\n";
    std::fs::write(&lesson, text).unwrap();
    let mut command = env.replab(&["play", lesson.to_str().unwrap(), "--headless"]);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let mut out = String::new();
    while !out.contains(phrases::NODES_UP) {
        assert_ne!(lines.read_line(&mut out).unwrap(), 0, "it ended: {out}");
    }

    let labs = env.labs_of(child.id());
    drop(lines);
    let mut err = String::new();
    child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
    assert_eq!((child.wait().unwrap().code(), err.as_str()), (Some(141), ""));
    env.assert_gone(&labs);
    assert!(env.lab_dirs_are_empty());
}

/// The lines that `--keep` leaves to connect with: the node's name and the command, as printed.
fn connect_commands(out: &str) -> Vec<(String, String)> {
    let lines = out
        .lines()
        .filter_map(|l| l.trim().strip_prefix("PGPASSFILE=")?.split_once("# "));
    lines
        .map(|(command, comment)| {
            (
                comment.split(',').next().unwrap().to_owned(),
                format!("PGPASSFILE={command}"),
            )
        })
        .collect()
}

/// Runs SQL on a kept server using the connection command exactly as printed.
fn query_via(connect_command: &str, sql: &str) -> String {
    let out = Command::new("sh")
        .args(["-c", &format!("{connect_command} -XAtqc \"{sql}\"")])
        .output()
        .unwrap();
    assert!(out.status.success(), "{connect_command}: {sql}: {out:?}");
    String::from_utf8(out.stdout).unwrap().trim().to_owned()
}

#[track_caller]
fn until(what: &str, holds: impl Fn() -> bool) {
    let end = std::time::Instant::now() + std::time::Duration::from_secs(30);
    while !holds() {
        assert!(std::time::Instant::now() < end, "timed out waiting for {what}");
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// The servers outlive the program and its relays, the printed commands reach them, and `clean` removes them.
fn check_kept_servers(backend: Backend) {
    let _turn = crate::support::env::lock_leftovers();
    let Some(env) = TestEnv::on(backend) else { return };
    let lesson = env.path().join("short.toml");
    let text = "title = \"Short\"\nsummary = \"Some writes.\"\nlevel = \"basics\"\nminutes = 1\n[[step]]\nwait = \"acked >= 20\"\nwithin = \"30s\"\n";
    std::fs::write(&lesson, text).unwrap();
    let words = ["play", lesson.to_str().unwrap(), "--headless", "--keep"];
    let mut child = env
        .replab(&words)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut out = String::new();

    // Its end isn't its output's: the servers it leaves may hold that open.
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    while !out.contains("remove it with: replab clean") {
        assert_ne!(lines.read_line(&mut out).unwrap(), 0, "{out}");
    }

    let labs = env.labs_of(child.id());
    assert_eq!((child.wait().unwrap().code(), labs.len()), (Some(0), 1), "{out}");
    if backend == Backend::Process {
        // A downloaded PostgreSQL isn't on the PATH.
        let (_, command) = &connect_commands(&out)[0];
        assert_eq!(query_via(&format!("PATH=/nowhere; {command}"), "SELECT 1"), "1");
    }
    let commands = connect_commands(&out);
    let command_for = |node: &str| &commands.iter().find(|(name, _)| name == node).expect(node).1;
    until("both standbys", || {
        query_via(
            command_for("p"),
            "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'",
        ) == "2"
    });

    query_via(
        command_for("p"),
        "CREATE TABLE after (word text); INSERT INTO after VALUES ('still here')",
    );
    for standby in ["s1", "s2"] {
        until("the table", || {
            query_via(command_for(standby), "SELECT to_regclass('after') IS NOT NULL") == "t"
        });
        until("the row", || {
            query_via(command_for(standby), "SELECT word FROM after") == "still here"
        });
    }

    let lab = labs.first().unwrap();
    let plain = capture(&env.replab(&["clean"]).output().unwrap());
    assert!(plain.out.contains(&format!("replab clean {lab}")), "{}", plain.out);
    let would = capture(&env.replab(&["clean", "--dry-run", lab]).output().unwrap());
    assert!(
        would.code == 0 && would.out.contains("would remove"),
        "{}{}",
        would.out,
        would.err
    );

    assert_eq!(
        query_via(command_for("p"), "SELECT 1"),
        "1",
        "a dry run removes nothing"
    );
    let cleaned = capture(&env.replab(&["clean", lab]).output().unwrap());
    assert_eq!(cleaned.code, 0, "{}{}", cleaned.out, cleaned.err);
    env.assert_gone(&labs);
    let passfile = commands[0]
        .1
        .split_whitespace()
        .next()
        .unwrap()
        .trim_start_matches("PGPASSFILE=");

    assert!(
        !std::path::Path::new(passfile).exists(),
        "{passfile} holds a password of a lab that is gone"
    );
}

/// Sequential, because `clean` removes every unowned lab.
#[lab_test(short)]
fn kept_servers_outlive_the_program() {
    check_kept_servers(Backend::Process);
    check_kept_servers(Backend::Docker(18));
}
