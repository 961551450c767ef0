//! User-supplied files: accepted, or rejected with the error position.

use std::process::Stdio;

use super::capture;
use super::plain;
use crate::support::env::Backend;
use crate::support::env::TestEnv;

#[lab_test]
fn invalid_file_exits_3_with_error_position() {
    let head = "title = \"T\"\nsummary = \"S\"\n";
    for (verb, text, position, part) in [
        (
            "play",
            format!("{head}[[step]]\ndo = \"frezze s1\"\n"),
            ":4:7:",
            "did you mean `freeze`",
        ),
        ("play", "title = \"T\n".to_owned(), ":1:11:", "is missing on this line"),
        (
            "play",
            format!("{head}[writer]\nclients = 99\n"),
            ":4:11:",
            "from 0 to 64",
        ),
        (
            "up --topology",
            "[[node]]\nname = \"P\"\n".to_owned(),
            ":2:9:",
            "can't be a name",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("bad.toml");
        std::fs::write(&file, &text).unwrap();
        let file = file.to_str().unwrap();
        let words: Vec<&str> = verb.split(' ').chain([file]).collect();
        let out = plain(&words);
        assert_eq!((out.code, out.out.as_str()), (3, ""), "{text}: {}", out.err);
        for part in [&format!("{file}{position}"), part, "^"] {
            assert!(out.err.contains(part), "{text}: no {part} in {}", out.err);
        }
    }
}

#[lab_test]
fn check_reports_all_errors_and_starts_nothing() {
    let good = plain(&["check", "01", "sync-blocks"]);
    assert_eq!(
        (good.code, good.out.as_str(), good.err.as_str()),
        (0, "01: no errors\nsync-blocks: no errors\n", "")
    );
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("bad.toml");
    std::fs::write(
        &file,
        "title = \"T\"\nsummary = \"S\"\n[[step]]\ndo = [\"thaw s1\", \"kil p\"]\n[[step]]\nwait = \"acked > 1\"\n",
    )
    .unwrap();
    let file = file.to_str().unwrap();
    let bad = plain(&["check", file, "01"]);
    assert_eq!((bad.code, bad.out.as_str()), (3, "01: no errors\n"), "{}", bad.err);

    for part in [
        ":4:19: unknown command `kil`; did you mean `kill`?",
        ":6:9: warning: a wait without a deadline",
        "1 error, 1 warning",
    ] {
        assert!(bad.err.contains(part), "no {part} in {}", bad.err);
    }

    let rows: Vec<serde_json::Value> = serde_json::from_str(&plain(&["check", "--json", file]).out).expect("JSON");
    assert!(
        rows.len() == 2 && rows[0]["line"] == 4 && rows[0]["column"] == 19,
        "{rows:?}"
    );
    assert_eq!(plain(&["check", "nosuch"]).code, 2);
    let unread: Vec<serde_json::Value> =
        serde_json::from_str(&plain(&["check", "--json", "/no/such.toml"]).out).expect("JSON");
    assert!(unread.len() == 1 && unread[0]["line"].is_null(), "{unread:?}");
    std::fs::write(file, b"title = \"T\"\nsummary = \"\xff\"\n").unwrap();
    let binary = plain(&["check", file]);
    assert!(
        binary.code == 3 && binary.err.contains(":2:12: invalid UTF-8"),
        "{}",
        binary.err
    );
    let endless = plain(&["check", "/dev/zero"]);
    assert!(
        endless.code == 2 && endless.err.contains("a device, not a regular file"),
        "{}",
        endless.err
    );
    let schema: serde_json::Value = serde_json::from_str(&plain(&["schema"]).out).expect("JSON");
    assert_eq!(schema["type"], "object");
}

/// `play` and `check` share one validator: invalid files are rejected with the same diagnostics, and nothing is
/// started.
#[lab_test]
fn play_rejects_what_check_rejects() {
    let here = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/diagnostics");
    for name in [
        "what-runs",
        "two-places",
        "unknown-nodes",
        "thaw-without-freeze",
        "settings",
        "empty",
    ] {
        let file = format!("{here}/{name}.toml");
        let check = plain(&["check", &file]);
        let play = plain(&["play", &file, "--headless", "--runtime", "process"]);
        assert_eq!(
            (check.code, play.code, play.out.as_str()),
            (3, 3, ""),
            "{name}: {}",
            play.err
        );
        assert_eq!(play.err, check.err, "{name}");
    }

    let doubtful = plain(&["check", &format!("{here}/a-wait-without-a-deadline.toml")]);
    assert_eq!(doubtful.code, 0, "{}", doubtful.err);
    assert!(doubtful.out.ends_with(": no errors, 2 warnings\n"), "{}", doubtful.out);
}

/// Reading a pipe without a writer would block forever.
#[lab_test]
fn non_regular_files_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe.toml");
    assert!(
        std::process::Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let pipe = pipe.to_str().unwrap();
    let dir = dir.path().to_str().unwrap();

    for words in [
        &["check", pipe][..],
        &["play", pipe, "--headless"],
        &["up", "--headless", "--topology", pipe],
        &["replay", pipe],
    ] {
        let out = plain(words);
        assert!(
            out.code == 2 && out.err.contains("it is a pipe, not a regular file"),
            "{words:?}: {}",
            out.err
        );
    }

    assert!(
        plain(&["play", &format!("{dir}/"), "--headless"])
            .err
            .contains("a directory, not a regular file")
    );

    assert!(
        plain(&["check", &format!("{dir}/")])
            .err
            .contains("it has no course.toml")
    );
}

#[lab_test]
fn conflicting_options_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("x.svg");
    let two = plain(&[
        "export",
        "01",
        "--svg",
        "1s",
        "--svg",
        "2s",
        "-o",
        out.to_str().unwrap(),
    ]);

    assert!(
        two.code == 2 && two.err.contains("-o names one file") && !out.exists(),
        "{}",
        two.err
    );
    let recorded = plain(&["replay", "01", "--record", "copy.replab"]);
    assert!(
        recorded.code == 2 && recorded.err.contains("--record"),
        "{}",
        recorded.err
    );
}

#[lab_test]
fn a_lesson_for_a_newer_postgresql_is_refused() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("new.toml");
    std::fs::write(
        &file,
        "title = \"T\"\nsummary = \"S\"\nrequires = 99\n[[step]]\npause = \"1s\"\n",
    )
    .unwrap();

    let out = capture(
        &env.replab(&["play", file.to_str().unwrap(), "--headless"])
            .stdin(Stdio::null())
            .output()
            .unwrap(),
    );
    assert_eq!(out.code, 4, "{}{}", out.out, out.err);
    assert!(
        out.err.contains("needs PostgreSQL 99") && out.err.contains("--postgres"),
        "{}",
        out.err
    );
}
