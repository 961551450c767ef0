//! What was released works on: names that scripts, lessons and programs of others use. `tests/released/COMMIT` has all that a commit in use had, a
//! line each, made from its sources. When one of them gets another name today, the old one becomes an alias.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command as Program;

use clap::CommandFactory as _;
use replab::app::Reply;
use replab::cli::Cli;
use replab::model::commands::Command;
use replab::model::lessons::condition::Condition;
use replab::recording::RecordingIndex;
use replab::report::chaos::{ActionReport, ChaosReport, RoundReport};
use replab::report::{Report, SideReport};
use replab::scenario;
use replab::ui::notes::Notes;
use serde_json::{Value, json};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Each released line of that kind must be there today.
fn held(kind: &str, is_there: impl Fn(&str) -> bool) {
    for commit in ["516ff45", "07995cf"] {
        let released = fs::read_to_string(format!("{ROOT}/tests/released/{commit}/{kind}.txt")).unwrap();
        let gone: Vec<&str> = released.lines().filter(|line| !is_there(line)).collect();
        assert!(released.lines().count() > 20 && gone.is_empty(), "{kind} of {commit} that are gone: {gone:#?}");
    }
}

#[test]
fn lessons_have_their_names() {
    held("lessons", |name| scenario::load(name).is_ok());
}

#[test]
fn commands_are_read() {
    held("commands", |text| text.parse::<Command>().is_ok());
}

#[test]
fn conditions_are_read() {
    held("conditions", |text| text.parse::<Condition>().is_ok());
}

/// Whether the command line knows `up`, `up --standbys`, `-q` or `--runtime=docker`.
fn is_known(line: &str) -> bool {
    let mut command = Cli::command();
    for word in line.split(' ') {
        if word.starts_with('-') {
            let (flag, value) = word.split_once('=').map_or((word, None), |(flag, value)| (flag, Some(value)));
            let is_it = |arg: &&clap::Arg| match flag.strip_prefix("--") {
                Some(long) => arg.get_long() == Some(long) || arg.get_all_aliases().unwrap_or_default().contains(&long),
                None => arg.get_short() == flag.chars().nth(1),
            };
            let arg = command.get_arguments().find(is_it);
            return arg.is_some_and(|arg| {
                value.is_none_or(|value| arg.get_possible_values().iter().any(|known| known.matches(value, false)))
            });
        }
        let Some(verb) = command.find_subcommand(word).cloned() else { return false };
        command = verb;
    }
    true
}

#[test]
fn the_command_line_knows_its_words() {
    held("flags", is_known);
    assert!(!is_known("up --banana") && !is_known("banana") && !is_known("--runtime=banana"));
}

/// The fields of a schema, those of tables after their table's name.
fn fields(schema: &Value, before: &str, found: &mut BTreeSet<String>) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        found.insert(format!("{before}{name}"));
        for table in [field, &field["items"]] {
            fields(table, &format!("{before}{name}."), found);
        }
    }
}

#[test]
fn lesson_files_have_their_fields() {
    let mut today = BTreeSet::new();
    fields(&scenario::schema(), "", &mut today);
    held("fields", |field| today.contains(field));
}

/// The fields of a value, those of objects in it after their own name.
fn names(value: &Value, before: &str, found: &mut BTreeSet<String>) {
    for one in value.as_array().into_iter().flatten() {
        names(one, before, found);
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        found.insert(format!("{before}.{name}"));
        names(field, &format!("{before}.{name}"), found);
    }
}

/// The report of a lesson, from its recording.
fn report(lesson: &str) -> Value {
    let recording_bytes = fs::read(format!("{ROOT}/tests/recordings/{lesson}.replab")).unwrap();
    json!(Report::from_lab(&RecordingIndex::load(&recording_bytes).unwrap().1))
}

/// What the program prints as JSON, without an engine and on a new machine.
fn printed(words: &[&str], home: &Path) -> Value {
    let mut program = Program::new(env!("CARGO_BIN_EXE_replab"));
    program.args(words).arg("--json").env("DOCKER_HOST", "unix:///nowhere");
    let out = program.env("XDG_STATE_HOME", home).env("XDG_CACHE_HOME", home).output().unwrap();
    serde_json::from_slice(&out.stdout).unwrap_or_else(|e| panic!("{words:?}: {e}: {out:?}"))
}

#[test]
fn json_has_its_fields() {
    let actions = vec![ActionReport::default()];
    let round = RoundReport { actions: actions.clone(), repairs: actions, ..RoundReport::default() };
    let chaos = ChaosReport { rounds: vec![round], ..ChaosReport::default() };
    let side = SideReport { node: "p".into(), only: BTreeMap::new(), lost_if_it_loses: 0 };
    let home = tempfile::tempdir().unwrap();
    let mistakes = format!("{ROOT}/tests/diagnostics/steps.toml");
    let mut today = BTreeSet::new();
    for (name, value) in [
        ("report", report("23-split-brain")),
        ("report", report("31-one-database-per-region")),
        ("report", report("32-chatty-protocols")),
        ("report", json!({ "chaos": chaos, "sides": [side] })),
        ("do", json!(Reply::default())),
        ("notes", json!(Notes::default())),
        ("doctor", printed(&["doctor"], home.path())),
        ("list", printed(&["list"], home.path())),
        ("list-recordings", printed(&["list", "--recordings"], home.path())),
        ("check", printed(&["check", &mistakes], home.path())),
    ] {
        names(&value, name, &mut today);
    }
    held("json", |field| today.contains(field));
}
