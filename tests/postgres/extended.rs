//! The extended suite: the tests that are too slow for `cargo test`. docs/testing.md says how to run it.

mod changed;
mod git;
pub mod items;
pub mod results;
mod tests;

use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use crate::runner::Test;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Ignored tests that are no part of the suite: they write screenshots, search without a time limit, or are run by
/// other tests.
const MANUAL_ONLY: [&str; 3] = ["e2e::screenshots::", "mismatches::hunt", "runner::"];
/// Tests that depend on the PostgreSQL version. Only these also run in `OTHER_VERSIONS`.
const BY_VERSION: [&str; 6] = [
    "facts::",
    "failover::manual_and_automatic_failover",
    "settings::",
    "shortfall::each_setting",
    "slots::",
    "trace::commit_lsn",
];
const OTHER_VERSIONS: [&str; 2] = ["in_docker_17", "in_docker_19"];
/// Tests with time limits of their own, which they would miss on a busy machine.
const ALONE: [&str; 5] = ["chaos/", "engine/", "masters/", "matrix/", "relays/chaos/"];

const LONG_TIMEOUT: Duration = Duration::from_mins(15);
/// The first run installs a toolchain and checks every dependency.
const MACOS_TIMEOUT: Duration = Duration::from_mins(20);

#[derive(clap::Args)]
pub struct SuiteOptions {
    /// Runs the extended suite.
    #[arg(long)]
    pub extended: bool,
    /// Only tests affected by changes since this commit (default: the merge base).
    #[arg(long, requires = "extended", require_equals = true, value_name = "COMMIT")]
    #[expect(clippy::option_option, reason = "clap's type for an option whose value is optional")]
    changed: Option<Option<String>>,
    /// Only the Ith of N parts, counted from 1.
    #[arg(long, requires = "extended", value_name = "I/N")]
    shard: Option<Shard>,
    /// Starts no test after N minutes.
    #[arg(long, requires = "extended", value_name = "N")]
    pub minutes: Option<u64>,
    /// Leaves out tests that have passed at this commit, unless there are uncommitted changes.
    #[arg(long, requires = "extended")]
    pub resume: bool,
}

#[derive(Clone, Copy)]
struct Shard {
    /// Counted from 1.
    number: usize,
    count: usize,
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected I/N, with I from 1 to N";
        let (number, count) = text.split_once('/').ok_or(EXPECTED)?;
        let number = number.parse().or(Err(EXPECTED))?;
        let count = count.parse().or(Err(EXPECTED))?;
        if !(1..=count).contains(&number) {
            return Err(EXPECTED);
        }
        Ok(Self { number, count })
    }
}

/// The tests of the suite that the options select, in the order in which they should start.
pub fn select(mut tests: Vec<Test>, options: &SuiteOptions) -> Result<Vec<Test>, String> {
    tests.retain(is_in_suite);
    if tests.is_empty() {
        return Err("no test of the extended suite matches; --extended --list shows all".to_owned());
    }

    if let Some(since) = &options.changed {
        let files = git::changed_files(Path::new(ROOT), since.as_deref()).map_err(|error| error.to_string())?;
        tests = changed::select(tests, &files);
    }

    // The lints take minutes, in which many other tests could run.
    tests.sort_by_key(|test| test.name == items::MACOS_LINTS);

    // Neighbours take about equally long, so dealing them out in turn balances the shards.
    if let Some(shard) = options.shard {
        tests = tests.into_iter().skip(shard.number - 1).step_by(shard.count).collect();
    }
    Ok(tests)
}

fn is_in_suite(test: &Test) -> bool {
    if !test.is_ignored || starts_with_any(&test.name, &MANUAL_ONLY) {
        return false;
    }

    let is_other_version = OTHER_VERSIONS.iter().any(|suffix| test.name.ends_with(suffix));
    !is_other_version || starts_with_any(&test.name, &BY_VERSION)
}

/// Whether no other test may run at the same time as this one.
pub fn runs_alone(test: &str) -> bool {
    starts_with_any(test, &ALONE)
}

/// The timeout of an ignored test.
pub fn timeout(test: &str) -> Option<Duration> {
    if starts_with_any(test, &MANUAL_ONLY) {
        None
    } else if test == items::MACOS_LINTS {
        Some(MACOS_TIMEOUT)
    } else {
        Some(LONG_TIMEOUT)
    }
}

/// Whether the run should regenerate the recordings and docs/faults.md.
pub fn is_blessing() -> bool {
    std::env::var_os("REPLAB_BLESS").is_some()
}

fn starts_with_any(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}
