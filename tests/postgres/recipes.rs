//! The recipes of "On your own server", read from a screen of 80 columns and typed into plain servers that replab didn't
//! make. `tests/recipes` has the stories.

pub mod in_use;
mod site;

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use replab_data::text::joined;
use replab_runtime::process::libraries_of_unpacked;
use replab_scenario::recipes::{Recipe, SHIPPED_RECIPES};

use crate::support::env::Backend;
use crate::support::patroni::PatroniSetup;
use crate::support::pgserver::{self, free_port};
use crate::support::screen::{lesson_lines, picture, reads, view};

const SITE: &str = include_str!("../recipes/site.sh");
const FAILOVER: &str = include_str!("../recipes/failover.sh");
const SUBSCRIPTION: &str = include_str!("../recipes/subscription.sh");
const COMMITS: &str = include_str!("../recipes/commits.sh");
const STANDBYS: &str = include_str!("../recipes/standbys.sh");
const NEWER: &str = include_str!("../recipes/newer.sh");
const ONE_WAY: &str = include_str!("../recipes/one_way.sh");
const MISSING_WAL: &str = include_str!("../recipes/missing_wal.sh");
const RESTORE: &str = include_str!("../recipes/restore.sh");
/// Not among the [`STORIES`] for containers, which have no Patroni.
const PATRONI: &str = include_str!("../recipes/patroni.sh");
const PATRONI_SITE: &str = include_str!("../recipes/patroni_site.sh");
const STORIES: &[&str] = &[
    FAILOVER,
    SUBSCRIPTION,
    COMMITS,
    STANDBYS,
    NEWER,
    ONE_WAY,
    MISSING_WAL,
    RESTORE,
];

/// The check, the commands and the query of a recipe, as a lesson shows them.
fn read_from_screen(recipe: &Recipe) -> [String; 3] {
    let lesson = format!(
        "title = 'T'\nsummary = 'S'\nown_server = '{}'\n[[step]]\nsay = 'Hello'",
        recipe.name
    );
    let screen = picture(
        &reads(&replab_scenario::parse("recipe", &lesson).unwrap().script, 1),
        &view(),
        (80, 90),
    );
    let lines = lesson_lines(&screen);

    [&recipe.check, &recipe.commands, &recipe.query].map(|written| {
        let Some(first) = written.lines().next() else {
            return String::new();
        };
        let is_block = |shown: &&[&str]| {
            let mut pairs = shown.iter().zip(written.lines());
            pairs.all(|(shown, written)| shown.trim() == written.trim())
        };
        let block = lines.windows(written.lines().count()).find(is_block).expect(first);
        let margin = block[0].find(first).unwrap();
        joined(block.iter().map(|line| &line[margin..]), "\n")
    })
}

/// A story, preceded by the recipes and by the functions that type them.
fn script_with_recipes(story: &str) -> String {
    let mut functions = ["check_of", "commands_of", "query_of"].map(|name| format!("{name}() {{ case $1 in\n"));
    for recipe in SHIPPED_RECIPES.iter() {
        for (function, code) in functions.iter_mut().zip(read_from_screen(recipe)) {
            let _ = writeln!(function, "{}) cat <<'END'\n{code}\nEND\n;;", recipe.name);
        }
    }

    let functions = functions.map(|function| function + "esac; }\n").concat();

    format!("{functions}{SITE}{story}")
}

/// Runs a story in this `sh`.
fn tell(mut shell: Command, story: &str) {
    let script = script_with_recipes(story);
    let output = shell.args(["-c", &script]).stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// With the PostgreSQL that is installed.
fn tell_here(story: &str) {
    if let Some(programs) = pgserver::programs_or_skip() {
        tell(shell_with_programs(&programs), story);
    }
}

fn shell_with_programs(programs: &Path) -> Command {
    let mut shell = shell_with_ports();
    shell.env("PATH", format!("{}:/usr/bin:/bin", programs.display()));
    shell
}

/// None if the test is skipped.
fn shell_under_patroni() -> Option<Command> {
    let setup = PatroniSetup {
        major: None,
        haproxy: true,
    };
    let (_, tools) = setup.programs_or_skip()?;

    // An unpacked HAProxy has libraries of its own.
    let libraries = tools.haproxy.and_then(|tool| libraries_of_unpacked(&tool.program));
    let mut shell = shell_with_ports();
    shell.env("PATH", setup.path());
    shell.env("HAPROXY_LIBRARIES", libraries.unwrap_or_default());
    Some(shell)
}

/// An unprivileged `sh` whose `PORTS` has five free ports.
fn shell_with_ports() -> Command {
    let mut ports = std::collections::BTreeSet::new();
    while ports.len() < 5 {
        ports.insert(free_port().to_string());
    }

    let mut shell = pgserver::command("/bin/sh".as_ref());
    shell.env("PORTS", Vec::from_iter(ports).join(" "));
    shell
}

#[lab_test(ci)]
fn standbys_are_built_and_survive_a_failover() {
    tell_here(FAILOVER);
}

#[lab_test(short)]
fn a_table_is_replicated_and_repaired() {
    tell_here(SUBSCRIPTION);
}

#[lab_test(extended)]
fn commits_and_standbys_are_looked_after() {
    tell_here(COMMITS);
    tell_here(STANDBYS);
}

#[lab_test(extended)]
fn changes_are_filtered_streamed_and_cut_over() {
    tell_here(ONE_WAY);
}

#[lab_test(extended)]
fn wal_is_kept_archived_in_time_and_fetched() {
    tell_here(MISSING_WAL);
}

#[lab_test(extended)]
fn backups_are_restored_to_a_point_in_time() {
    tell_here(RESTORE);
}

#[lab_test(extended)]
fn patroni_is_set_up_and_operated() {
    if let Some(shell) = shell_under_patroni() {
        tell(shell, &format!("{PATRONI_SITE}{PATRONI}"));
    }
}

/// The container only supplies the programs, and has no network.
#[lab_test(extended)]
fn all_recipes_work_in_docker_18() {
    if !Backend::Docker(18).is_available() {
        return;
    }
    for story in STORIES {
        let mut shell = Command::new("docker");
        shell.args([
            "run",
            "--rm",
            "--init",
            "--network=none",
            "--user=postgres",
            "--env=PORTS=6001 6002 6003 6004 6005",
        ]);
        shell.args(["--entrypoint=sh", "replab/postgres:18"]);
        tell(shell, story);
    }
}

#[lab_test(ci)]
fn each_recipe_is_followed_and_its_query_is_checked() {
    let lines: Vec<&str> = STORIES
        .iter()
        .chain([&SITE, &PATRONI_SITE, &PATRONI])
        .flat_map(|story| story.lines())
        .map(str::trim)
        .collect();
    for name in SHIPPED_RECIPES.iter().map(|recipe| &recipe.name) {
        assert!(
            lines.iter().any(|line| line.split(' ').take(2).eq(["follow", name])),
            "no story follows {name}"
        );
        let asks = |line: &&str| {
            ["shows", "ask", "query_of"]
                .iter()
                .any(|verb| line.contains(&format!("{verb} {name}")))
        };
        assert!(lines.iter().any(asks), "no story checks the query of {name}");
    }
}
