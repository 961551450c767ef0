//! Tests of the suite's selection.

use replab_scenario::SHIPPED;

use super::repeats::{self, FAMILIES, KEPT};
use crate::runner::all_tests;

#[lab_test]
fn removing_repeats_keeps_each_pattern_family_and_lesson() {
    let mut tests = all_tests();
    repeats::remove(&mut tests);

    let mut patterns: Vec<String> = KEPT.iter().chain(FAMILIES).map(ToString::to_string).collect();
    patterns.extend(SHIPPED.iter().map(|(lesson, _)| format!("lesson/*{lesson}")));
    patterns.retain(|pattern| !tests.iter().any(|test| repeats::matches(pattern, &test.name)));
    assert!(patterns.is_empty(), "these match no test: {patterns:#?}");
}

#[lab_test]
#[ignore = "only the extended suite drops root"]
fn suite_runs_as_an_ordinary_user() {
    assert!(!rustix::process::geteuid().is_root());
}
