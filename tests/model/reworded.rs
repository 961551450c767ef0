//! Checks `reworded.tsv` against the source, so that a lesson's `refused` can keep quoting a released message.
//!
//! `tests/released/refusals.txt` lists the released wordings, once for each place that had them. Each must still be in
//! the source, or in the table's right column. The left column must always be in the source. A refusal is a plain
//! string, so the list has all the texts of the code that refuses or fails, including some that are no refusals.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::ROOT;
use crate::architecture::{code, is_within, rust_files};

const TABLE: &str = "src/model/vocabulary/reworded.tsv";
const RELEASED: &str = "tests/released/refusals.txt";

/// The modules, or single files, whose texts can become part of a command's refusal or failure.
const QUOTABLE_MODULES: &[&str] = &[
    "drive",
    "model/cluster/archive.rs",
    "model/cluster/archive/restorable",
    "model/cluster/failover/election",
    "model/cluster/failover/lineage",
    "model/cluster/failover/poll_standbys",
    "model/cluster/failover/promotion_check",
    "model/cluster/network/links",
    "model/cluster/nodes/disk",
    "model/cluster/nodes/limits",
    "model/cluster/nodes/recovery",
    "model/cluster/nodes/sql_sessions",
    "model/cluster/nodes/standby_settings",
    "model/cluster/patroni.rs",
    "model/cluster/restore",
    "model/cluster/wording",
    "model/commands",
    "model/update/outcomes",
    "pg",
    "relay",
    "runtime",
    "workload",
];

/// The parts of those modules that hold SQL, scripts or examples, or that no command runs.
const EXCEPTIONS: &[&str] = &[
    "drive/repair_check",
    "model/commands/by_hand",
    "model/commands/examples",
    "pg/archive",
    "pg/conf",
    "pg/sql",
    "runtime/docker/builds",
    "runtime/docker/connect_error",
    "runtime/docker/connection",
    "runtime/docker/host",
    "runtime/docker/pull",
    "runtime/docker/ssh",
    "runtime/install",
    "runtime/process/clean",
    "runtime/process/fetch",
    "runtime/process/programs",
];

/// In `model/commands`, the functions whose names begin like this are about commands that were accepted.
const DESCRIBING_FUNCTIONS: [&str; 3] = ["describe", "confirmation_warning", "example"];

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join(file)).unwrap()
}

fn source_files() -> Vec<PathBuf> {
    let mut files = rust_files(&Path::new(ROOT).join("src"));
    files.retain(|path| !path.ends_with("tests.rs"));
    files
}

/// The wordings of the string literals in some code, except for raw strings.
fn wordings_in(mut code: &str) -> Vec<String> {
    let mut found = Vec::new();
    while let Some((before, after)) = code.split_once('"') {
        let is_character = before.ends_with('\'') && after.starts_with('\'');
        code = if is_character {
            after
        } else if before.ends_with("r#") {
            after.split_once("\"#").unwrap_or_default().1
        } else {
            let (text, rest) = split_literal(after);
            found.push(wording(&text));
            rest
        };
    }
    found
}

/// Splits the code after an opening quote into the literal's text and the code that follows it.
fn split_literal(code: &str) -> (String, &str) {
    let mut text = String::new();
    let mut chars = code.chars();
    while let Some(character) = chars.next() {
        match character {
            '"' => break,
            '\\' => match chars.next() {
                Some('\n') => chars = chars.as_str().trim_start().chars(),
                Some('n') => text.push('\n'),
                other => text.extend(other),
            },
            _ => text.push(character),
        }
    }
    (text, chars.as_str())
}

/// A template without the names of its placeholders, so that renaming a variable doesn't count as rewording.
fn wording(template: &str) -> String {
    let fixed_parts: Vec<&str> = template.trim().split(['{', '}']).step_by(2).collect();
    fixed_parts.join("{}")
}

/// Whether a wording is one line of several words, rather than a name, a file's contents or SQL.
fn is_message(wording: &str) -> bool {
    const SQL: [&str; 6] = ["SELECT ", "ALTER ", "CREATE ", "DROP ", "INSERT ", "SET "];
    let is_sql = SQL.iter().any(|keyword| wording.starts_with(keyword));
    let has_words = wording.contains(' ') && wording.contains(char::is_lowercase);
    has_words && !is_sql && !wording.contains('\n')
}

/// Today's wordings that a lesson may quote, with the number of places that have each.
fn quotable_wordings() -> BTreeMap<String, usize> {
    let mut found = Vec::new();
    for path in source_files() {
        let is_in = |modules: &[&str]| modules.iter().any(|module| is_within(&path, module));
        if !is_in(QUOTABLE_MODULES) || is_in(EXCEPTIONS) {
            continue;
        }

        for function in code(&path).split("fn ") {
            let describes = DESCRIBING_FUNCTIONS.iter().any(|name| function.starts_with(name));
            if !describes || !is_within(&path, "model/commands") {
                found.extend(wordings_in(function));
            }
        }
    }
    count(found.into_iter().filter(|wording| is_message(wording)))
}

fn released_wordings() -> BTreeMap<String, usize> {
    count(read(RELEASED).lines().map(str::to_owned))
}

fn count(wordings: impl Iterator<Item = String>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for wording in wordings {
        *counts.entry(wording).or_default() += 1;
    }
    counts
}

/// The wordings in the table's left column, and those in its right column.
fn columns() -> (BTreeSet<String>, BTreeSet<String>) {
    let row = |line: &str| match line.split_once('\t') {
        Some((today, released)) => (wording(today), wording(released)),
        None => panic!("this row of {TABLE} needs a tab between its two wordings: {line}"),
    };
    read(TABLE).lines().map(row).unzip()
}

#[test]
fn every_released_refusal_is_unchanged_or_has_a_row() {
    let today = quotable_wordings();
    let (_, reworded) = columns();
    let mut lost = Vec::new();
    for (wording, places) in released_wordings() {
        let is_unchanged = today.get(&wording).is_some_and(|remaining| *remaining >= places);
        if !is_unchanged && !reworded.contains(&wording) {
            lost.push(wording);
        }
    }

    assert!(
        lost.is_empty(),
        "A lesson's `refused` may quote these released messages, which have changed: {lost:#?}\n\
         Add a row to {TABLE} for each: the whole new string, a tab, and the released string. Give each placeholder \
         the same name in both, such as {{node}} or {{0}}.\n\
         If the message has only moved, add its module to QUOTABLE_MODULES. Delete its line from {RELEASED} only if \
         no command could fail with it, or if you have merged two identical strings."
    );
}

#[test]
fn every_row_begins_with_a_wording_from_the_source() {
    let (mut stale, _) = columns();
    for path in source_files() {
        for wording in wordings_in(&code(&path)) {
            stale.remove(&wording);
        }
    }

    assert!(
        stale.is_empty(),
        "These wordings in the left column of {TABLE} are no longer in the source: {stale:#?}\n\
         Replace each with the whole new string, in every row that has it, and leave the right column as it is. If \
         the replaced wording was released too, add another row for it."
    );
}

/// This only ever adds lines, so it can't hide a missing row.
#[test]
#[ignore = "run it when making a release"]
fn add_todays_refusals_to_the_released_ones() {
    let mut released = released_wordings();
    let (_, reworded) = columns();
    for (wording, places) in quotable_wordings().into_iter().chain(count(reworded.into_iter())) {
        let listed = released.entry(wording).or_default();
        *listed = places.max(*listed);
    }

    let mut text = String::new();
    for (wording, places) in released {
        text.push_str(&format!("{wording}\n").repeat(places));
    }
    fs::write(Path::new(ROOT).join(RELEASED), text).unwrap();
}
