//! Reads `tests/course/failures.toml`, and compares it with the course, the other tests and the manual.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::LazyLock;

use replab_scenario::SHIPPED;
use replab_scenario::recipes::SHIPPED_RECIPES;
use serde::Deserialize;

use crate::runner::{Tier, all_tests, is_blessing};

const MANUAL_PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/findings.md");
const TABLE_HEADER: &str = "| not reported | lessons and recipes | why |\n|---|---|---|\n";

pub(super) static LIST: LazyLock<List> = LazyLock::new(|| {
    let source = include_str!("../../../course/failures.toml");
    toml::from_str(source).unwrap_or_else(|error| panic!("tests/course/failures.toml: {error}"))
});

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct List {
    pub alarms: Vec<String>,
    pub shared_steps: BTreeMap<String, Vec<String>>,
    pub provoked: Vec<ProvokedFailure>,
    pub healthy: Vec<HealthySetup>,
    tested: Vec<TestedFailure>,
    exception: Vec<Exception>,
    teaches_no_failure: Sources,
}

/// Lessons by number, and recipes by name.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Sources {
    lessons: Vec<String>,
    recipes: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ProvokedFailure {
    pub name: String,
    #[serde(flatten)]
    sources: Sources,
    #[serde(default)]
    pub tier: Tier,
    pub lab: LabShape,
    #[serde(default)]
    pub setup: Vec<String>,
    pub fault: Vec<String>,
    pub finding: Finding,
    /// All of these must hold after the fault. At least one must not hold before it, or they would prove nothing.
    #[serde(default)]
    pub facts: Vec<Fact>,
    /// Why there are no facts.
    not_in_sql: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TestedFailure {
    name: String,
    #[serde(flatten)]
    sources: Sources,
    /// The test's name, without its backend.
    test: String,
    /// Why the test needn't run the checklist. Only the drills' tests run it.
    not_in_sql: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exception {
    failure: String,
    #[serde(flatten)]
    sources: Sources,
    reason: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HealthySetup {
    pub name: String,
    pub lab: LabShape,
    pub setup: Vec<String>,
    /// These prove that the setup has taken effect.
    pub facts: Vec<Fact>,
    /// The findings that `status` may report.
    #[serde(default)]
    pub true_warnings: Vec<Finding>,
    /// The lines that `checks.sql` may print although they match an alarm.
    #[serde(default)]
    pub true_alarms: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum LabShape {
    Primary,
    OneStandby,
    TwoStandbys,
    /// One standby and a WAL archive.
    Archive,
    /// The primaries a and b with their standbys a1 and b1, on PostgreSQL 18 in Docker.
    TwoGroups,
    Patroni,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Finding {
    pub node: String,
    pub state: String,
    pub cause: String,
}

/// Something that `checks.sql` prints on a node.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Fact {
    pub node: String,
    /// A part of a line, in which `*` matches any text and `#` a digit. Rows have the form `| s1 | streaming |`.
    pub line: String,
    /// The fact is that no line matches.
    #[serde(default)]
    pub is_absent: bool,
}

#[lab_test(ci)]
fn every_lesson_and_recipe_is_accounted_for() {
    let mut sources = vec![&LIST.teaches_no_failure];
    sources.extend(LIST.provoked.iter().map(|failure| &failure.sources));
    sources.extend(LIST.tested.iter().map(|failure| &failure.sources));
    sources.extend(LIST.exception.iter().map(|exception| &exception.sources));
    let listed: BTreeSet<&str> = sources
        .into_iter()
        .flat_map(|source| source.lessons.iter().chain(&source.recipes))
        .map(String::as_str)
        .collect();

    let mut shipped: BTreeSet<&str> = SHIPPED.iter().filter_map(|(name, _)| name.split('-').next()).collect();
    shipped.extend(SHIPPED_RECIPES.iter().map(|recipe| recipe.name.as_str()));

    let mismatches: Vec<_> = shipped.symmetric_difference(&listed).collect();
    assert!(
        mismatches.is_empty(),
        "not listed, or not in the course: {mismatches:?}"
    );
}

#[lab_test(ci)]
fn every_failure_has_a_test_and_a_deciding_fact() {
    let tests = all_tests();
    let mut names = BTreeSet::new();

    for failure in &LIST.tested {
        let name = &failure.name;
        assert!(names.insert(name), "{name} is listed twice");

        let prefix = format!("{}::", failure.test);
        let exists = tests.iter().any(|test| test.name.starts_with(&prefix));
        assert!(exists, "{name}: there is no test {}", failure.test);

        let is_drill = failure.test.starts_with("causes::drills::");
        assert!(
            is_drill || failure.not_in_sql.is_some(),
            "{name} needs a drill's test or not_in_sql"
        );
    }

    for failure in &LIST.provoked {
        let name = &failure.name;
        assert!(names.insert(name), "{name} is listed twice");
        assert_eq!(
            failure.facts.is_empty(),
            failure.not_in_sql.is_some(),
            "{name} needs either facts or not_in_sql"
        );
    }
}

fn table_row(exception: &Exception) -> String {
    let mut sources = exception.sources.lessons.clone();
    sources.extend(exception.sources.recipes.iter().map(|recipe| format!("`{recipe}`")));
    format!(
        "| {} | {} | {} |",
        exception.failure,
        sources.join(", "),
        exception.reason
    )
}

#[lab_test(ci)]
fn manual_lists_the_exceptions() {
    let page = fs::read_to_string(MANUAL_PAGE).unwrap();
    let (before, rest) = page.split_once(TABLE_HEADER).expect("the table of exceptions");
    let (rows, after) = rest.split_once("\n\n").expect("an empty line after the table");
    let expected = LIST.exception.iter().map(table_row).collect::<Vec<_>>().join("\n");

    if is_blessing() {
        fs::write(MANUAL_PAGE, format!("{before}{TABLE_HEADER}{expected}\n\n{after}")).unwrap();
    } else {
        assert_eq!(rows, expected, "REPLAB_BLESS=1 updates docs/reference/findings.md");
    }
}
