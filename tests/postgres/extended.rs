//! The extended suite: the tests that are too slow for `cargo test`. docs/development/testing.md says how to run it.

pub mod items;
mod repeats;
mod tests;

use std::str::FromStr;

use crate::runner::Test;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Ignored tests that are no part of the suite: they write screenshots, search without a time limit, or are run by
/// other tests.
const MANUAL_ONLY: [&str; 3] = ["e2e::screenshots::", "mismatches::hunt", "runner::"];

#[derive(clap::Args)]
pub struct SuiteOptions {
    /// Runs the extended suite.
    #[arg(long)]
    pub extended: bool,
    /// Repeats each test on every runtime, version and engine, and with all seeds.
    #[arg(long, requires = "extended")]
    all_combinations: bool,
    /// Only the Ith of N parts, counted from 1.
    #[arg(long, requires = "extended", value_name = "I/N")]
    shard: Option<Shard>,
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

/// Of all tests of this binary, those in the suite. They keep their order.
pub fn select(mut tests: Vec<Test>, options: &SuiteOptions) -> Vec<Test> {
    if !options.all_combinations {
        repeats::remove(&mut tests);
    }
    tests.retain(|test| test.is_ignored && !is_manual(&test.name));

    // Neighbours take about equally long, so dealing them out in turn balances the shards.
    match options.shard {
        Some(shard) => tests.into_iter().skip(shard.number - 1).step_by(shard.count).collect(),
        None => tests,
    }
}

/// Whether an ignored test runs only when it is asked for by name.
pub fn is_manual(test: &str) -> bool {
    MANUAL_ONLY.iter().any(|prefix| test.starts_with(prefix))
}

/// Whether the run should regenerate the recordings and docs/reference/faults.md.
pub fn is_blessing() -> bool {
    std::env::var_os("REPLAB_BLESS").is_some()
}
