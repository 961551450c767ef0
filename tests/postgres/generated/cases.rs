//! Small scenarios for past bugs and wrong messages, played by the real program. Each file in tests/cases is one test
//! of the extended suite, and has its own expectations. The line `# tier: short` also puts it into the short check.

use std::fs;

use serde::Deserialize as _;

use super::{DOCKER, ROOT, assert_succeeds, test_on};
use crate::matrix::cell::backend_name;
use crate::runner::{Declaration, Test, Tier};
use crate::support::env::Backend;
use crate::support::lessons;

pub(super) fn generate(is_wanted: impl Fn(&str) -> bool) -> Vec<Test> {
    let mut tests = Vec::new();
    for entry in fs::read_dir(format!("{ROOT}/tests/cases")).unwrap() {
        let path = entry.unwrap().path();
        let case = path.file_stem().unwrap().to_str().unwrap();
        if path.extension().is_some_and(|extension| extension == "toml") && is_wanted(case) {
            tests.extend(case_tests(case, path.display().to_string().leak()));
        }
    }
    tests
}

/// The case runs as processes if it can, and is repeated nightly on the other backends.
fn case_tests(case: &str, file: &'static str) -> Vec<Test> {
    let mut backends = vec![DOCKER, Backend::Docker(17)];
    if lessons::runs_as_processes(file) {
        backends.insert(0, Backend::Process);
    }

    let mut tests = Vec::new();
    for (index, backend) in backends.into_iter().enumerate() {
        let tier = if index == 0 { declared_tier(file) } else { Tier::Nightly };
        let name = format!("case/{}/{case}", backend_name(backend));
        tests.push(test_on(backend, name, Declaration::of(tier).lesson(file), move |env| {
            assert_succeeds(&mut env.replab(&["play", file, "--headless"]));
        }));
    }
    tests
}

fn declared_tier(file: &str) -> Tier {
    let text = fs::read_to_string(file).unwrap();
    match text.lines().find_map(|line| line.strip_prefix("# tier:")) {
        Some(word) => Tier::deserialize(toml::Value::from(word.trim())).expect(file),
        None => Tier::Extended,
    }
}
