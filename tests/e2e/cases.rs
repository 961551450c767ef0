//! Small scenarios for past bugs and wrong messages, played by the real program: in Docker on 17 or 18, and some of
//! them as processes. Each file in tests/cases is one, and stands for its kind; what it expects is in it.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::env::{Backend, TestEnv};

/// Its eight servers need a small machine to themselves, so it has a test of its own.
const FOUR_MASTERS: &str = "four-masters.toml";

fn cases() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut files: Vec<PathBuf> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|ext| ext == "toml"));
    files.sort();
    assert!(!files.is_empty());
    files
}

/// Each is played on one of the two versions in Docker, in turn, and every third one as processes, too.
fn is_for(backend: Backend, number: usize) -> bool {
    match backend {
        Backend::Docker(17) => number.is_multiple_of(2),
        Backend::Docker(_) => !number.is_multiple_of(2),
        Backend::Process | Backend::Patroni(_) => number.is_multiple_of(3),
    }
}

/// Plays the cases for this backend.
fn play_all(backend: Backend) {
    let files = cases()
        .into_iter()
        .enumerate()
        .filter(|(number, file)| is_for(backend, *number) && !file.ends_with(FOUR_MASTERS))
        .map(|(_, file)| file);
    play(backend, files);
}

/// Plays these cases, and reports the output of each failure.
fn play(backend: Backend, files: impl IntoIterator<Item = PathBuf>) {
    let Some(env) = TestEnv::on(backend) else { return };
    let mut failed = Vec::new();
    for file in files {
        let out = env
            .replab(&["play", file.to_str().unwrap(), "--headless"])
            .output()
            .unwrap();

        // The installed version may be too old. A lab that can fetch a newer one says the same, and then plays.
        let is_refused = backend == Backend::Process && out.status.code() == Some(4);
        if is_refused && String::from_utf8_lossy(&out.stderr).contains(" or newer") {
            assert!(
                fs::read_to_string(&file).unwrap().contains("\nrequires = "),
                "{}",
                file.display()
            );
        } else if !out.status.success() {
            let printed = format!(
                "{}\n{}",
                String::from_utf8_lossy(&out.stdout),
                String::from_utf8_lossy(&out.stderr)
            );
            failed.push(format!("{} {backend:?}: {}\n{printed}", file.display(), out.status));
        }
    }

    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn the_cases_pass_as_processes() {
    play_all(Backend::Process);
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn the_cases_pass_in_docker_on_17() {
    play_all(Backend::Docker(17));
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn the_cases_pass_in_docker_on_18() {
    play_all(Backend::Docker(18));
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn four_masters_pass_in_docker() {
    let file = cases().into_iter().find(|file| file.ends_with(FOUR_MASTERS)).unwrap();
    play(Backend::Docker(18), [file]);
}
