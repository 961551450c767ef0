//! The runner, tested by running this binary on the samples below.

use std::path::Path;
use std::process::Command;

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::support::skip::{SUMMARY, skip};

/// Makes `sample` behave as it says.
const BEHAVIOUR: &str = "SAMPLE_TEST";
const SAMPLE: &str = "runner::tests::sample";

#[test]
#[ignore = "the runner's tests run it"]
fn sample() {
    println!("the sample's output");
    let behaviour = std::env::var(BEHAVIOUR).unwrap_or_default();
    if behaviour.contains("skips") {
        std::thread::spawn(|| skip("no teapot")).join().unwrap();
    }
    assert!(!behaviour.contains("fails"), "as it was told");
}

/// Whether this binary succeeds with these arguments, and its output.
fn run(behaviour: &str, ci: &str, words: &[&str]) -> (bool, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output = command
        .args(["--color", "never"])
        .args(words)
        .env(BEHAVIOUR, behaviour)
        .env("CI", ci)
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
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

#[test]
fn options_of_libtest_work() {
    let listed = |words: &[&str]| run("", "", &[&["--list"], words].concat()).1;
    assert_eq!(listed(&["--ignored", "runner::"]), format!("{SAMPLE}: test\n"));
    assert_eq!(listed(&["--exact", "runner::tests::sampl"]), "");
    assert_eq!(
        listed(&[SAMPLE, "runner::tests::async", "--skip", "multi"])
            .lines()
            .count(),
        2
    );
    assert!(run("fails", "", &[SAMPLE]).1.contains("0 passed; 0 failed; 1 ignored"));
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

#[tokio::test]
async fn async_test_has_one_thread() {
    assert_eq!(Handle::current().runtime_flavor(), RuntimeFlavor::CurrentThread);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn async_test_may_be_multi_threaded() {
    assert_eq!(Handle::current().metrics().num_workers(), 3);
}

/// The compiler silently drops a function with any other test attribute, and a skip without `support::skip` would count as passed.
#[test]
fn no_test_bypasses_the_runner() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths = ["src", "tests/postgres", "tests/e2e", "tests/support"]
        .map(|dir| root.join(dir))
        .to_vec();
    while let Some(path) = paths.pop() {
        paths.extend(
            std::fs::read_dir(&path)
                .into_iter()
                .flatten()
                .map(|entry| entry.unwrap().path()),
        );
        if path.extension().is_none_or(|end| end != "rs")
            || path.ends_with(file!())
            || path.ends_with("support/skip.rs")
        {
            continue;
        }
        for line in std::fs::read_to_string(&path).unwrap().lines().map(str::trim) {
            let attribute = line
                .strip_prefix("#[")
                .and_then(|rest| rest.split(['(', ']', ' ']).next())
                .unwrap_or("");
            assert!(
                !attribute.contains("test") || ["test", "tokio::test"].contains(&attribute),
                "{}: {line}",
                path.display()
            );
            let skips = line.contains(r#"var("CI")"#) || line.to_lowercase().contains(r#"println!("skipped"#);
            assert!(!skips, "{}: use support::skip instead of {line}", path.display());
        }
    }
}
