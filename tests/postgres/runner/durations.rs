//! How long each test took when it was last measured. The longest tests start first, so that no run ends with one
//! long test on an otherwise idle machine.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;

use super::{Test, all_tests};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/postgres/durations.txt");
/// The order of shorter tests doesn't matter, so the file leaves them out.
const SHORTEST_SECONDS: u64 = 10;

/// Seconds, by the name of the test.
pub type Durations = BTreeMap<String, u64>;

pub fn load() -> Durations {
    let mut durations = Durations::new();
    for line in fs::read_to_string(FILE).unwrap().lines() {
        let (name, seconds) = line.split_once(' ').expect("a name and a number of seconds");
        durations.insert(name.to_owned(), seconds.parse().unwrap());
    }
    durations
}

/// Sorts within each [phase](super::demand::Demand::phase).
pub fn sort_longest_first(tests: &mut [Test]) {
    let durations = load();
    tests.sort_by_cached_key(|test| {
        (
            test.declaration.demand().phase(),
            Reverse(durations.get(&test.name)),
            test.name.clone(),
        )
    });
}

/// Updates the file, and drops the tests that no longer exist.
pub fn save(measured: Durations) {
    let mut durations = load();
    durations.extend(measured);

    let mut text = String::new();
    for test in all_tests() {
        if let Some(seconds) = durations.get(&test.name)
            && *seconds >= SHORTEST_SECONDS
        {
            text.push_str(&format!("{} {seconds}\n", test.name));
        }
    }
    fs::write(FILE, text).unwrap();
}
