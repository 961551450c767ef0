//! Tests of the suite's selection and of its kept results.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::changed::{self, TRIGGERS};
use super::git::{changed_files, git};
use super::results::Results;
use super::{ROOT, is_in_suite};
use crate::runner::{Test, all_tests};

fn suite() -> Vec<Test> {
    all_tests().into_iter().filter(is_in_suite).collect()
}

/// The files at or below these paths, relative to the repository. Symbolic links aren't followed.
fn files_in(paths: &[&str]) -> Vec<String> {
    let output = Command::new("find")
        .args(paths)
        .args(["-type", "f"])
        .current_dir(ROOT)
        .output()
        .unwrap();
    let listed = String::from_utf8(output.stdout).unwrap();
    listed.lines().map(str::to_owned).collect()
}

#[lab_test]
fn every_extended_test_has_a_trigger() {
    let files = files_in(&["src", "scenarios", "assets", ".ci"]);
    let parts: BTreeSet<String> = files.iter().flat_map(|file| changed::triggered_by(file)).collect();

    let mut names: Vec<String> = suite().into_iter().map(|test| test.name).collect();
    names.retain(|name| !parts.iter().any(|part| name.contains(part)));
    assert!(names.is_empty(), "add these to TRIGGERS in changed.rs: {names:#?}");
}

#[lab_test]
fn every_trigger_matches_a_file_and_a_test() {
    let files = files_in(&["src", "assets", "docs", "tests", ".ci", "Cargo.toml"]);
    let suite = suite();

    let mut stale = Vec::new();
    for (prefix, parts) in TRIGGERS {
        if !files.iter().any(|file| file.starts_with(prefix)) {
            stale.push(format!("{prefix} matches no file"));
        }
        for part in *parts {
            if !suite.iter().any(|test| test.name.contains(part)) {
                stale.push(format!("{prefix}: {part} matches no test"));
            }
        }
    }
    assert!(stale.is_empty(), "correct TRIGGERS in changed.rs: {stale:#?}");
}

#[lab_test]
fn changed_file_selects_its_own_tests() {
    for (file, part) in [
        ("tests/postgres/failover/rejoin.rs", "failover::rejoin::"),
        ("tests/e2e/pty/exit.rs", "e2e::pty::exit::"),
        ("scenarios/01-first-steps.toml", "01"),
    ] {
        let selected = changed::select(suite(), &[file.to_owned()]);
        assert!(!selected.is_empty(), "{file}");
        assert!(selected.iter().all(|test| test.name.contains(part)), "{file}");
    }
    assert!(changed::select(suite(), &["LICENSE".to_owned()]).is_empty());
}

/// A repository with a commit for each of these files, made on this day of January 2020.
fn repository(commits: &[(&str, u32)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    git(dir.path(), &["init"]).unwrap();
    for (file, day) in commits {
        fs::write(dir.path().join(file), file).unwrap();
        git(dir.path(), &["add", file]).unwrap();
        let status = Command::new("git")
            .args(["-c", "user.name=Test", "-c", "user.email=test@example.org"])
            .args(["commit", "--quiet", "--no-gpg-sign", "--message", file])
            .env("GIT_COMMITTER_DATE", format!("2020-01-{day:02}T12:00:00Z"))
            .current_dir(&dir)
            .status();
        assert!(status.unwrap().success());
    }
    dir
}

#[lab_test]
fn changes_count_from_the_merge_base_or_else_from_the_day_before_head() {
    let dir = repository(&[("a", 1), ("b", 5), ("c", 9), ("d", 9)]);
    let changed = |since| changed_files(dir.path(), since).unwrap();
    let move_origin = |commit| git(dir.path(), &["update-ref", "refs/remotes/origin/main", commit]).unwrap();
    assert_eq!(changed(None), ["c", "d"]);

    move_origin("HEAD");
    assert_eq!(changed(None), ["c", "d"]);

    move_origin("HEAD~3");
    assert_eq!(changed(None), ["b", "c", "d"]);

    fs::write(dir.path().join("a"), "edited").unwrap();
    fs::write(dir.path().join("new"), "").unwrap();
    assert_eq!(changed(Some("HEAD")), ["a", "new"]);

    let young = repository(&[("only", 1)]);
    assert_eq!(changed_files(young.path(), None).unwrap(), ["only"]);
}

#[lab_test]
fn pass_counts_until_a_failure_or_an_edit() {
    const TEST: &str = "lesson/processes/01";
    let dir = repository(&[("a", 1)]);
    let parent = tempfile::tempdir().unwrap();
    let open = |repository: &Path| Results::open(repository, parent.path());

    open(dir.path()).record_pass(TEST);
    assert!(open(dir.path()).has_passed(TEST));

    open(dir.path()).record_failure(TEST, "the log");
    assert!(!open(dir.path()).has_passed(TEST));

    fs::write(dir.path().join("a"), "edited").unwrap();
    open(dir.path()).record_pass(TEST);
    assert!(!open(dir.path()).has_passed(TEST));
}
