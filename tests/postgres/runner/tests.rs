//! The runner, tested by running this binary on the samples below.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use rustix::process::{Signal, getppid, kill_process};
use tokio::runtime::Handle;

use crate::support::env::{Backend, TestEnv};
use crate::support::skip::{SUMMARY, skip};

/// Makes `sample` behave as it says.
const BEHAVIOUR: &str = "SAMPLE_TEST";
const SAMPLE: &str = "runner::tests::sample";
/// Precedes a path in the output of `sample` that the runner must remove.
const LEFTOVER: &str = "leftover: ";

#[lab_test(manual)]
fn sample() {
    println!("the sample's output");
    let behaviour = std::env::var(BEHAVIOUR).unwrap_or_default();
    if behaviour.contains("skips") {
        std::thread::spawn(|| skip("no teapot")).join().unwrap();
    }
    if behaviour.contains("hangs") {
        hang(behaviour.contains("signals"));
    }
    assert!(!behaviour.contains("fails"), "as it was told");
}

/// Waits for a program in another process group, and prints the paths that exist until both are cleaned up.
fn hang(signals_runner: bool) {
    let env = TestEnv::prepared(Backend::Process);
    let mut sleep = Command::new("sleep").arg("100").process_group(0).spawn().unwrap();
    println!("{LEFTOVER}{}", env.path().display());
    println!("{LEFTOVER}/proc/{}/cwd", sleep.id());

    if signals_runner {
        kill_process(getppid().unwrap(), Signal::TERM).unwrap();
    }
    sleep.wait().unwrap();
}

/// Whether this binary succeeds with these arguments, and its output.
fn run(behaviour: &str, ci: &str, words: &[&str]) -> (bool, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output = command
        .args(["--color", "never"])
        .args(words)
        .env(BEHAVIOUR, behaviour)
        .env("CI", ci)
        .env_remove("REPLAB_BLESS")
        .output()
        .unwrap();

    (
        output.status.success(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[lab_test(ci)]
fn skipped_test_is_counted_with_its_reason_and_never_passes() {
    let summary = format!("{SUMMARY}: 1 of the ignored tests\n    1  no teapot");
    for (behaviour, ci, succeeds, texts) in [
        ("passes", "true", true, &["1 passed; 0 failed; 0 ignored"][..]),
        (
            "skips",
            "",
            true,
            &[
                "0 passed; 0 failed; 1 ignored",
                "ignored (skipped: no teapot)",
                &summary,
            ],
        ),
        ("skips", "true", false, &["0 passed; 1 failed", "no teapot"]),
        (
            "skips, then fails",
            "",
            false,
            &["0 passed; 1 failed", "as it was told"],
        ),
    ] {
        let (succeeded, output) = run(behaviour, ci, &["--ignored", "--exact", SAMPLE]);
        assert!(
            succeeded == succeeds && texts.iter().all(|text| output.contains(text)),
            "{behaviour}: {output}"
        );
        assert_eq!(output.contains("the sample's output"), !succeeds, "{output}");
    }
}

#[lab_test(ci)]
fn options_of_libtest_work() {
    let listed = |words: &[&str]| run("", "", &[&["--list"], words].concat()).1;
    assert_eq!(listed(&["--ignored", "runner::tests::sa"]), format!("{SAMPLE}: test\n"));
    assert_eq!(listed(&["--exact", "runner::tests::sampl"]), "");
    assert_eq!(
        listed(&[SAMPLE, "runner::tests::async", "--skip", "multi", "--include-ignored"])
            .lines()
            .count(),
        2
    );
    assert_eq!(listed(&[SAMPLE]), "");
    let (_, output) = run("fails", "", &[SAMPLE]);
    assert!(
        output.contains("0 passed; 0 failed; 0 ignored") && output.contains("--extended"),
        "{output}"
    );

    let (_, output) = run(
        "",
        "",
        &[SAMPLE, "--include-ignored", "--nocapture", "--test-threads", "1"],
    );

    assert!(
        output.contains("the sample's output") && output.contains("1 passed"),
        "{output}"
    );
}

#[track_caller]
fn assert_cleaned_up(output: &str) {
    let lines = output.lines();
    let leftovers: Vec<_> = lines.filter_map(|line| line.split_once(LEFTOVER)).collect();
    assert_eq!(leftovers.len(), 2, "{output}");
    for (_, path) in leftovers {
        assert!(!Path::new(path).exists(), "{path} still exists");
    }
}

#[lab_test(ci)]
fn timeout_fails_a_test_and_ends_what_it_started() {
    let (succeeded, output) = run("hangs", "", &["--ignored", SAMPLE, "--timeout", "3"]);
    assert!(!succeeded && output.contains("timed out after 3 s"), "{output}");
    assert_cleaned_up(&output);
}

#[lab_test(ci)]
fn sigterm_ends_the_running_test_and_what_it_started() {
    let (succeeded, output) = run("signals, and hangs", "", &["--ignored", SAMPLE, "--nocapture"]);
    assert!(!succeeded && output.contains("ignored (interrupted)"), "{output}");
    assert_cleaned_up(&output);
}

#[lab_test(short)]
fn suite_runs_as_an_ordinary_user() {
    assert!(!rustix::process::geteuid().is_root());
}

#[lab_test(ci)]
async fn async_test_has_one_thread() {
    assert!(spawned_task_runs_on_this_thread().await);
}

#[lab_test(ci, multi_thread)]
async fn async_test_may_be_multi_threaded() {
    assert!(!spawned_task_runs_on_this_thread().await);
    assert_eq!(Handle::current().metrics().num_workers(), 2);
}

async fn spawned_task_runs_on_this_thread() -> bool {
    let thread_of_task = tokio::spawn(async { std::thread::current().id() });
    thread_of_task.await.unwrap() == std::thread::current().id()
}

/// The lines of Rust below these directories for which `is_wrong` holds, each with its file.
fn find_lines(dirs: &[&str], is_wrong: impl Fn(&str) -> bool) -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths: Vec<_> = dirs.iter().map(|dir| root.join(dir)).collect();
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }

        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        if !is_rust || path.ends_with(file!()) || path.ends_with("support/skip.rs") {
            continue;
        }

        for line in fs::read_to_string(&path).unwrap().lines() {
            if is_wrong(line.trim()) {
                found.push(format!("{}: {line}", path.display()));
            }
        }
    }
    found
}

/// This binary has no libtest, so the compiler silently drops a function with `#[test]` or `#[tokio::test]`.
#[lab_test(ci)]
fn every_test_is_a_lab_test() {
    let found = find_lines(&["tests/postgres", "tests/e2e", "tests/support"], |line| {
        let Some(attribute) = line.strip_prefix("#[") else {
            return false;
        };
        let name = attribute.split(['(', ']', ' ']).next().unwrap_or_default();
        name.contains("test") && name != "lab_test"
    });
    assert!(found.is_empty(), "these would never run; use #[lab_test]: {found:#?}");
}

/// A test that skips itself without `support::skip` would count as passed.
#[lab_test(ci)]
fn no_skip_bypasses_the_runner() {
    let found = find_lines(&["src", "tests/postgres", "tests/e2e", "tests/support"], |line| {
        line.contains(r#"var("CI")"#) || line.to_lowercase().contains(r#"println!("skipped"#)
    });
    assert!(found.is_empty(), "use support::skip instead: {found:#?}");
}
