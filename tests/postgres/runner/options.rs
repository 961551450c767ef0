//! The runner's command line, and the tests that it selects.

use std::ops::RangeInclusive;
use std::str::FromStr;

use clap::Parser;
use libtest_mimic::Arguments;

use super::side_subjects::{self, SideSubject};
use super::{Test, Tier, durations};

/// The options of libtest, and those that choose the tiers.
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    pub libtest: Arguments,
    /// Further filters; a test runs if any filter matches.
    more_filters: Vec<String>,
    /// The same as --nocapture.
    #[arg(long)]
    pub no_capture: bool,
    /// Replaces the timeout of each test.
    #[arg(long, value_name = "SECONDS")]
    pub timeout: Option<u64>,
    /// Writes how long each test took to tests/postgres/durations.txt.
    #[arg(long)]
    pub save_durations: bool,
    /// Runs the part of --short that .ci/run adds to `cargo test`.
    #[arg(long, conflicts_with_all = ["short", "extended"])]
    ci: bool,
    /// Runs the tests that the short check adds to `cargo test`.
    #[arg(long, conflicts_with = "extended")]
    short: bool,
    /// Adds the tests of the extended suite whose names contain one of these filters.
    #[arg(long, requires = "short", value_name = "FILTER", num_args = 0..)]
    add: Vec<String>,
    /// Adds the tests of each side subject whose files differ from this commit.
    #[arg(long, value_name = "COMMIT")]
    changed_since: Option<String>,
    /// Runs the extended suite, which includes the tests of --short. A side subject needs a filter or --changed-since.
    #[arg(long)]
    extended: bool,
    /// Adds the nightly tests: the side subjects, the repeats on every runtime, version and engine, all seeds, and a few very long ones.
    #[arg(long, requires = "extended")]
    all_combinations: bool,
    /// Only the Ith of N parts, counted from 1.
    #[arg(long, requires = "extended", value_name = "I/N")]
    shard: Option<Shard>,
    /// Runs one test in this process.
    #[arg(long, hide = true)]
    pub child: Option<String>,
}

impl Options {
    /// Whether this is the short check or the extended suite, and not a plain `cargo test`.
    pub fn is_slow_suite(&self) -> bool {
        self.ci || self.short || self.extended
    }

    pub fn max_tests_at_once(&self) -> Option<usize> {
        let variable = std::env::var("RUST_TEST_THREADS").ok();
        let from_variable = variable.map(|text| text.parse().expect("RUST_TEST_THREADS is a number"));
        self.libtest.test_threads.or(from_variable)
    }

    /// The tests of this run, in the order in which they start. The others aren't listed, so that "ignored" counts
    /// only real skips. In a slow suite, a filter that matches nothing is an error, because it is probably a typo.
    pub fn select(&self, tests: Vec<Test>) -> Result<Vec<Test>, String> {
        let changed_files = self.changed_since.as_deref().map(side_subjects::changed_files);
        self.select_for_change(tests, &changed_files.transpose()?.unwrap_or_default())
    }

    pub(super) fn select_for_change(
        &self,
        mut tests: Vec<Test>,
        changed_files: &[String],
    ) -> Result<Vec<Test>, String> {
        tests.retain(|test| self.includes(test, changed_files));

        let mut filters = self.filters().chain(&self.add);
        if self.is_slow_suite()
            && let Some(unused) = filters.find(|filter| !tests.iter().any(|test| self.matches(filter, test)))
        {
            return Err(format!(
                "no test of this suite matches {unused:?}; --extended --list shows the slow tests, and \
                 --all-combinations adds more"
            ));
        }

        tests.retain(|test| self.passes_filters(test));
        durations::sort_longest_first(&mut tests);

        // Neighbours take about equally long, so dealing them out in turn balances the shards.
        Ok(match self.shard {
            Some(shard) => tests.into_iter().skip(shard.number - 1).step_by(shard.count).collect(),
            None => tests,
        })
    }

    fn includes(&self, test: &Test, changed_files: &[String]) -> bool {
        let side_subjects = SideSubject::all_of(test);
        let has_changed = side_subjects.iter().any(|subject| subject.has_any_file(changed_files));
        let is_left_to_the_night =
            !side_subjects.is_empty() && self.extended && !self.all_combinations && self.libtest.filter.is_none();
        let is_in_suite = self.tiers().contains(&test.declaration.tier) && !is_left_to_the_night;
        is_in_suite || has_changed || self.adds(test)
    }

    fn tiers(&self) -> RangeInclusive<Tier> {
        if self.all_combinations {
            Tier::Ci..=Tier::Nightly
        } else if self.extended {
            Tier::Ci..=Tier::Extended
        } else if self.short {
            Tier::Ci..=Tier::Short
        } else if self.ci {
            Tier::Ci..=Tier::Ci
        } else if self.libtest.include_ignored {
            Tier::Quick..=Tier::Manual
        } else if self.libtest.ignored {
            Tier::Ci..=Tier::Manual
        } else {
            Tier::Quick..=Tier::Quick
        }
    }

    fn adds(&self, test: &Test) -> bool {
        test.declaration.tier == Tier::Extended && self.add.iter().any(|filter| self.matches(filter, test))
    }

    fn filters(&self) -> impl Iterator<Item = &String> {
        self.libtest.filter.iter().chain(&self.more_filters)
    }

    fn passes_filters(&self, test: &Test) -> bool {
        let is_skipped = self.libtest.skip.iter().any(|filter| self.matches(filter, test));
        let is_wanted = self.libtest.filter.is_none() || self.filters().any(|filter| self.matches(filter, test));
        is_wanted && !is_skipped
    }

    fn matches(&self, filter: &str, test: &Test) -> bool {
        if self.libtest.exact {
            test.name == filter
        } else {
            test.name.contains(filter)
        }
    }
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
