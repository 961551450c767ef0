//! Which tests each command line selects.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use clap::Parser as _;
use replab_scenario::SHIPPED;

use super::demand::{Networks, WHOLE_MACHINE};
use super::options::Options;
use super::{Declaration, Test, Tier, all_tests, durations};

fn select(command_line: &str, tests: Vec<Test>) -> Result<Vec<Test>, String> {
    let words = ["postgres"].into_iter().chain(command_line.split_whitespace());
    let options = Options::try_parse_from(words).map_err(|error| error.to_string())?;
    options.select(tests)
}

/// Selects from one test for each tier, which is named after it. None if the command line is refused.
fn select_samples(command_line: &str) -> Option<String> {
    let tiers = [
        Tier::Quick,
        Tier::Ci,
        Tier::Short,
        Tier::Extended,
        Tier::Nightly,
        Tier::Manual,
    ];
    let samples = tiers.map(|tier| Test::new(format!("{tier:?}"), Declaration::of(tier), || {}));
    let selected = select(command_line, samples.into()).ok()?;
    let names: Vec<_> = selected.into_iter().map(|test| test.name).collect();
    Some(names.join(" "))
}

#[lab_test(ci)]
fn options_select_their_tiers() {
    for (command_line, expected) in [
        ("", Some("Quick")),
        ("Short", Some("")),
        ("--ci", Some("Ci")),
        ("--short", Some("Ci Short")),
        ("--short --add", Some("Ci Short")),
        ("--short --add t", Some("Ci Extended Short")),
        ("--short --add Extended typo", None),
        ("--extended", Some("Ci Extended Short")),
        ("--extended --skip Sh", Some("Ci Extended")),
        ("--extended Short Nightly", None),
        ("--extended --all-combinations", Some("Ci Extended Nightly Short")),
        ("--extended --all-combinations --shard 1/2", Some("Ci Nightly")),
        ("--extended --all-combinations --shard 2/2", Some("Extended Short")),
        ("--extended --shard 0/3", None),
        ("--extended --shard 4/3", None),
        ("--extended --shard 3", None),
        ("--ignored", Some("Ci Extended Manual Nightly Short")),
        ("--include-ignored Qui Man", Some("Manual Quick")),
    ] {
        assert_eq!(select_samples(command_line).as_deref(), expected, "{command_line}");
    }
}

#[lab_test(ci)]
fn a_side_subject_runs_when_it_is_named_or_has_changed() {
    let select = |command_line: &str, changed: &str| {
        let samples = [
            ("e2e::eject::under_patroni", Tier::Extended),
            ("e2e::eject::brief", Tier::Short),
        ];
        let tests = samples.map(|(name, tier)| Test::new(name.to_owned(), Declaration::of(tier), || {}));
        let options = Options::parse_from(["postgres"].into_iter().chain(command_line.split_whitespace()));
        options
            .select_for_change(tests.into(), &[changed.to_owned()])
            .unwrap()
            .len()
    };

    for (command_line, changed, count) in [
        ("--extended", "README.md", 1),
        ("--extended", "src/exam/tap.rs", 1),
        ("--extended", "src/app/eject/plan.rs", 2),
        ("--extended", "src/drive/patroni.rs", 2),
        ("--short", "assets/eject/start.sh", 2),
        ("--short --add eject::", "README.md", 2),
        ("--extended eject::", "README.md", 2),
        ("--extended --all-combinations", "README.md", 2),
    ] {
        assert_eq!(select(command_line, changed), count, "{command_line}, {changed}");
    }
    assert!(self::select("--short --changed-since no-such-commit", Vec::new()).is_err());
}

/// `cargo test` would silently leave out a quick test in any other module.
#[lab_test(ci)]
fn quick_tests_are_in_the_modules_of_the_quick_program() {
    let program = include_str!("../quick.rs");
    for test in select("", all_tests()).unwrap() {
        let (module, _) = test.name.split_once("::").unwrap();
        assert!(program.contains(&format!("\nmod {module};")), "{}", test.name);
    }
}

/// The extended suite, with every side subject.
const WITH_SIDE_SUBJECTS: &str = "--extended :: /";

#[lab_test(ci)]
fn extended_suite_has_every_lesson_and_case_and_starts_with_the_longest() {
    let tests = select(WITH_SIDE_SUBJECTS, all_tests()).unwrap();
    let count = |prefix: &str, suffix: &str| {
        let names = tests.iter().map(|test| &test.name);
        names
            .filter(|name| name.starts_with(prefix) && name.ends_with(suffix))
            .count()
    };

    for (lesson, _) in SHIPPED {
        let typed = format!("e2e::pty::by_hand::lesson_{}::", &lesson[..2]);
        assert!(count("lesson/", lesson) + count(&typed, "") > 0, "{lesson}");
    }
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases")).unwrap() {
        let path = file.unwrap().path();
        let name = format!("/{}", path.file_stem().unwrap().display());
        assert_eq!(count("case/", &name), 1, "{name}");
    }

    let durations = durations::load();
    let demand = |test: &Test| test.declaration.demand();
    assert!(durations.contains_key(&tests[0].name));
    assert_eq!(demand(&tests[0]).networks, Networks::Exclusive);
    assert_eq!(demand(tests.last().unwrap()).servers, WHOLE_MACHINE);
    assert!(tests.is_sorted_by_key(|test| (demand(test).phase(), Reverse(durations.get(&test.name)))));

    let mut names = BTreeSet::new();
    for test in all_tests() {
        assert!(names.insert(test.name.clone()), "two tests are called {}", test.name);
    }
}

/// Every filter in the table of areas must match a test, and every slow test must belong to an area.
#[lab_test(ci)]
fn contributing_has_a_filter_for_every_slow_test() {
    let page = include_str!("../../../docs/CONTRIBUTING.md");
    let (_, table) = page.split_once("| filters |\n|---|---|\n").unwrap();
    let rows = table.lines().take_while(|line| line.starts_with('|'));
    let filters: Vec<_> = rows.map(|row| row.rsplit('`').nth(1).unwrap()).collect();

    let names = |command_line: &str| -> BTreeSet<String> {
        let tests = select(command_line, all_tests()).unwrap();
        tests.into_iter().map(|test| test.name).collect()
    };
    let without_area = &names(WITH_SIDE_SUBJECTS) - &names(&format!("--short --add {}", filters.join(" ")));
    assert!(without_area.is_empty(), "{without_area:#?}");
}
