//! Follows each recipe on a cluster that is already in use, and checks that it breaks nothing else.
//! `tests/recipes/in_use` has the cluster and the cases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use replab_data::text::shell_quote;
use replab_scenario::recipes::{Recipe, SHIPPED_RECIPES};
use serde::Deserialize;

use super::site::Site;
use super::{PATRONI_SITE, shell_under_patroni, shell_with_programs};
use crate::after_check::{AFTER_CHECK_TIMEOUT, Baseline, Expected};
use crate::runner::{Declaration, Test, Tier, on_two_workers};
use crate::support::patroni::find_or_fetch_postgres;
use crate::support::pgserver;
use crate::support::skip::skip;

const FIXTURE: &str = include_str!("../../recipes/in_use/fixture.sh");
const PATRONI_FIXTURE: &str = include_str!("../../recipes/in_use/patroni_fixture.sh");

static CASES: LazyLock<Cases> =
    LazyLock::new(|| toml::from_str(include_str!("../../recipes/in_use/cases.toml")).unwrap());

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cases {
    read_only: Vec<String>,
    before_patroni: Vec<String>,
    case: BTreeMap<String, Case>,
    patroni: Vec<Case>,
}

/// The scripts are `sh`, with the functions of `site.sh` and of the fixture.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    /// By default, the name of the case.
    recipe: Option<String>,
    /// The version of PostgreSQL, if the installed one may be too old.
    major: Option<u32>,
    before: String,
    /// A `sed` script that adapts the recipe to the cluster.
    edit: String,
    /// Part of the error or of the unmet check at which the reader must stop.
    stops_at: Option<String>,
    /// Runs if no step was made to fail.
    after: String,
    /// Runs if one was.
    after_failure: String,
    /// Runs in both cases.
    always: String,
    /// Parts of the commands. Each gets a further test, in which it is misspelt and the reader carries on.
    failing_steps: Vec<String>,
    /// The servers that should have every row afterwards, the primary first. By default, those of the fixture.
    members: Option<Vec<String>>,
    subscribers: Option<Vec<String>>,
    sync_standbys: Option<u32>,
}

impl Case {
    fn members(&self) -> Vec<String> {
        self.members
            .clone()
            .unwrap_or_else(|| ["p", "s1", "s2"].map(String::from).into())
    }

    fn expected(&self, site: &mut Site) -> Expected {
        let sync_standbys = self.sync_standbys.unwrap_or(1);
        Expected {
            servers: self.members().into_iter().map(|name| (name, sync_standbys)).collect(),
            subscribers: self
                .subscribers
                .clone()
                .unwrap_or_else(|| ["b", "mirror"].map(String::from).into()),
            archive: Some(site.run("echo $SITE/archive")),
        }
    }
}

pub fn generate() -> Vec<Test> {
    let mut tests = Vec::new();
    let declared = |tier| Declaration::of(tier).servers(5).without_docker();
    for (name, case) in &CASES.case {
        let recipe = case.recipe.as_ref().unwrap_or(name);
        let tier = if name == "switchover" {
            Tier::Short
        } else {
            Tier::Extended
        };
        let run = move || on_two_workers(Box::pin(follow_and_check(recipe, case)));
        tests.push(Test::new(format!("recipes::in_use/{name}"), declared(tier), run));

        for (number, step) in (1..).zip(&case.failing_steps) {
            let run = move || on_two_workers(Box::pin(paste_with_failing_step(recipe, case, step)));
            tests.push(Test::new(
                format!("recipes::failing_step/{name}/{number}"),
                declared(Tier::Extended),
                run,
            ));
        }
    }
    tests
}

/// None if the test is skipped.
async fn build_fixture(case: &Case) -> Option<Site> {
    let programs = if case.major.is_some() {
        let found = find_or_fetch_postgres(case.major).await;
        found.inspect_err(|why| skip(&why.to_string())).ok()?.dir().to_owned()
    } else {
        pgserver::programs_or_skip()?
    };
    Some(Site::start(shell_with_programs(&programs), FIXTURE))
}

/// `reader` is `follow` or `paste`.
fn reading_command(reader: &str, recipe: &str, edit: &str) -> String {
    format!(
        "[ ! -f target ] || TARGET_TIME=$(cat target); {reader} {recipe} {}",
        shell_quote(edit)
    )
}

async fn follow_and_check(recipe: &str, case: &Case) {
    let Some(mut site) = build_fixture(case).await else {
        return;
    };
    let at_first = Case::default().expected(&mut site);
    let mut baseline = Baseline::record(&mut site, "checked", "p", &at_first).await;

    site.run(&case.before);
    match (
        site.try_run(&reading_command("follow", recipe, &case.edit)),
        &case.stops_at,
    ) {
        (Ok(_), None) => {}
        (Err(output), Some(reason)) if output.contains(reason) => {}
        unexpected => panic!("{unexpected:?}"),
    }
    site.run(&case.after);
    site.run(&case.always);

    site.run("check_no_rival");
    let expected = case.expected(&mut site);
    let primary = &case.members()[0];
    site.run(&format!("check_tables {primary} {}", expected.subscribers.join(" ")));
    let differences = baseline
        .check(&mut site, &expected, AFTER_CHECK_TIMEOUT, <[_]>::is_empty)
        .await;
    assert!(differences.is_empty(), "{differences:#?}");
    site.run(&format!("check_spares {primary}"));
}

/// The reader sees an error, so the cluster may be left unfinished, but it must not be in danger.
async fn paste_with_failing_step(recipe: &str, case: &Case, step: &str) {
    assert!(
        Recipe::shipped(recipe).unwrap().commands.contains(step),
        "{recipe} has no {step}"
    );
    let Some(mut site) = build_fixture(case).await else {
        return;
    };

    site.run(&case.before);
    let edit = format!("s#{step}#no_&#; {}", case.edit);
    site.run(&reading_command("paste", recipe, &edit));
    site.run(&case.after_failure);
    site.run(&case.always);
    site.run("check_no_rival");
    site.run("for server in s1 b; do eventually '1|tea 2|rice' old_and_probe_rows $server; done");
}

#[lab_test(extended, multi_thread, servers = 6)]
async fn patroni_recipes_break_nothing_else() {
    let Some(shell) = shell_under_patroni() else {
        return;
    };
    let mut site = Site::start(shell, &format!("{PATRONI_SITE}{PATRONI_FIXTURE}"));
    let expected = Expected {
        subscribers: Vec::new(),
        ..Case::default().expected(&mut site)
    };
    let mut baseline = Baseline::record(&mut site, "checked", "p", &expected).await;

    for case in &CASES.patroni {
        let recipe = case.recipe.as_ref().unwrap();
        site.run(&case.before);
        site.run(&reading_command("follow", recipe, &case.edit));
        site.run(&case.after);
        let differences = baseline
            .check(&mut site, &expected, AFTER_CHECK_TIMEOUT, <[_]>::is_empty)
            .await;
        assert!(differences.is_empty(), "{recipe}: {differences:#?}");
    }
}

#[lab_test(ci)]
fn each_recipe_has_a_case_and_a_check_belongs_to_a_text() {
    let mut covered: BTreeSet<&String> = CASES.case.keys().collect();
    covered.extend(CASES.patroni.iter().flat_map(|case| &case.recipe));
    covered.extend(CASES.read_only.iter().chain(&CASES.before_patroni));
    for recipe in SHIPPED_RECIPES.iter() {
        assert!(covered.contains(&recipe.name), "{} has no case", recipe.name);
        let has_text = !recipe.warning.is_empty() || !recipe.differences.is_empty();
        assert!(has_text || recipe.check.is_empty(), "{}", recipe.name);
    }
}
