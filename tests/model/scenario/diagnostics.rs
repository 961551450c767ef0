//! The exact diagnostics of `replab check` for invalid files. Shipped lessons must have none, and no mutated file may
//! cause a panic.
//!
//! The expected output is next to each file (NAME.txt). `REPLAB_BLESS=1 cargo test --test model diagnostics`
//! regenerates it: read the difference before you keep it.

use std::fs;
use std::path::{Path, PathBuf};

use replab_scenario::{Diagnostics, SHIPPED, check, lesson_json_schema, parse};

use crate::support::mutate::{FULL, mutated};

fn fixture_dir() -> PathBuf {
    Path::new(crate::ROOT).join("tests/diagnostics")
}

fn files() -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(fixture_dir())
        .unwrap()
        .map(|e| e.unwrap().path())
        .filter(|p| p.extension().is_some_and(|e| e == "toml"))
        .collect();
    files.sort();
    assert!(files.len() >= 10, "the invalid fixtures were not found");
    files
}

fn diagnostics(name: &str, text: &str) -> String {
    let reported = check(name, text);
    assert_eq!(reported.omitted_count, 0, "{name}");
    reported.shown.iter().map(|m| format!("{m}\n\n")).collect()
}

#[test]
fn diagnostics_match_expected_output() {
    let bless = std::env::var_os("REPLAB_BLESS").is_some();
    let mut wrong = Vec::new();
    for path in files() {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let reported = diagnostics(&name, &fs::read_to_string(&path).unwrap());
        assert!(!reported.is_empty(), "{name} has no diagnostic");
        let golden = path.with_extension("txt");
        if bless {
            fs::write(&golden, &reported).unwrap();
        }

        let wanted = fs::read_to_string(&golden).unwrap_or_default();
        if reported != wanted {
            wrong.push(format!("{name} says:\n{reported}\nand should say:\n{wanted}"));
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn shipped_lessons_are_valid() {
    for (name, text) in SHIPPED {
        assert_eq!(diagnostics(name, text), "", "{name}");
    }
}

#[test]
fn what_a_learner_can_make_work_is_not_refused() {
    let parsed = |steps: &str| parse("x", &format!("title = 'T'\nsummary = 'S'\nstep = [{steps}]"));
    let wait = |condition: &str| format!("{{ wait = '{condition}', within = '1m' }}");
    let stopped = "{ do = ['sync any 1 (s1, s2)', 'stop s1', 'stop s2'] }";
    for (before, between, command) in [
        (stopped, wait("waiting = 0"), "['kill p', 'failover allow-loss']"),
        (
            stopped,
            "{ sql = 'SELECT 1', on = 'p', value = 2, within = '1m' }".to_owned(),
            "'promote s1'",
        ),
        ("{ do = 'sync first 1 (s1)' }", wait("waiting >= 1"), "'start s1'"),
        ("{ do = 'cut p s1' }", wait("acked > 100"), "'cut p s1'"),
        ("{ do = 'kill p' }", wait("primary = s1"), "'auto-failover off'"),
    ] {
        assert!(
            parsed(&format!("{before}, {{ do = {command} }}")).is_err(),
            "{command} can't work at once"
        );
        parsed(&format!("{before}, {between}, {{ do = {command} }}")).unwrap_or_else(|why| panic!("{why}"));
    }

    let target = "{ do = [\"file s1 postgresql.conf recovery_target_name = 'x'\", 'restart s1'] }";
    parsed(&format!("{target}, {{ pause = '1s' }}, {{ do = 'replay resume s1' }}")).unwrap();
    assert!(parsed(&format!("{}, {{ do = ['kill p', 'kill p'] }}", wait("acked > 1"))).is_err());
}

#[test]
fn file_using_every_feature_is_valid() {
    assert_eq!(diagnostics("full", FULL), "");
    let lesson = parse("full", FULL).unwrap();
    let words: Vec<&str> = lesson
        .script
        .steps
        .iter()
        .map(replab_lesson::script::Step::kind_name)
        .collect();

    assert_eq!(
        words,
        [
            "say", "do", "wait", "expect", "expect", "ask", "sql", "sql", "pause", "do", "reveal"
        ]
    );

    assert_eq!(
        lesson.script.steps[7].name, "sql p:a SELECT 1",
        "a session that is open knows its node"
    );
    assert_eq!(lesson.script.steps[0].hints, ["a", "b"]);
    assert_eq!(lesson.script.chapter_of(5), Some((1, "One")));
    assert_eq!(lesson.requires, Some(15));
}

/// Three thousand randomly mutated files: `check` always returns, and prints no terminal control sequences.
#[test]
fn mutated_files_never_panic() {
    let mut bases: Vec<String> = files().iter().map(|p| fs::read_to_string(p).unwrap()).collect();
    // Mutations of invalid files are rarely valid.
    bases.extend(vec![FULL.to_owned(); bases.len()]);
    let mut rng = fastrand::Rng::with_seed(4);
    let mut good = 0;
    let mut bad = 0;

    for round in 0..3_000 {
        let text = mutated(&bases, &mut rng);
        let errors = check("damaged", &text).shown;
        *(if errors.is_empty() { &mut good } else { &mut bad }) += 1;
        for diagnostic in &errors {
            let raw = diagnostic
                .to_string()
                .chars()
                .any(|c| c.is_control() && c != '\n' && c != '\t');
            assert!(!raw, "round {round}: {diagnostic}");
        }
    }

    assert!(good > 3 && bad > 1_500, "{good} good, {bad} bad: that damages nothing");
}

/// An exceeded limit is reported once, not a thousand times.
#[test]
fn large_files_get_few_diagnostics() {
    let many = format!(
        "title = \"T\"\nsummary = \"S\"\n{}",
        "[[step]]\ndo = \"frezze s1\"\n".repeat(2_000)
    );
    let Diagnostics {
        shown: errors,
        omitted_count,
    } = check("many", &many);
    assert!(
        errors.len() <= 51 && omitted_count > 900,
        "{} and {omitted_count}",
        errors.len()
    );
    let long = format!("title = \"{}", "x".repeat(1 << 20));
    let errors = check("long", &long).shown;
    assert_eq!(errors.len(), 1, "an unterminated string: {errors:?}");
    assert!(
        errors.iter().all(|m| m.to_string().len() < 2_000),
        "the excerpt of a long line is truncated"
    );

    // Warnings fill the diagnostic limit here, but an error still rejects the file.
    let warnings = "[[step]]\nrepeat = 60\ndo = \"set wal_compression word${n}\"\n[[step]]\ndo = \"frezze s1\"\n";
    let diagnostics = check("doubts", &format!("title = \"T\"\nsummary = \"S\"\n{warnings}"));
    assert_eq!((diagnostics.shown.len(), diagnostics.omitted_count), (50, 11));
    let refused = parse("doubts", &format!("title = \"T\"\nsummary = \"S\"\n{warnings}")).unwrap_err();
    assert!(refused.to_string().contains("did you mean `freeze`"), "{refused}");
    let few = warnings.replace("frezze", "freeze");
    let lesson = parse("few", &format!("title = \"T\"\nsummary = \"S\"\n{few}")).unwrap();
    assert_eq!(lesson.script.steps.len(), 61, "warnings drop no step");
    let repeated = "title = \"T\"\nsummary = \"S\"\n[[step]]\nrepeat = 1000\nsay = \"a\"\n[[step]]\nsay = \"b\"\n";
    let errors = check("repeated", repeated).shown;
    assert!(
        errors.len() == 1 && errors[0].message.contains("at most 1000 steps"),
        "{errors:?}"
    );
}

#[test]
fn schema_accepts_valid_and_rejects_invalid_files() {
    let schema = lesson_json_schema();
    // Editors of TOML know no later draft.
    assert_eq!(schema["$schema"], "http://json-schema.org/draft-07/schema#");
    let mut compiler = boon::Compiler::new();
    compiler.add_resource("urn:lesson", schema).unwrap();
    let mut schemas = boon::Schemas::new();
    let lesson = compiler.compile("urn:lesson", &mut schemas).unwrap();
    let validate = |text: &str| {
        let json: serde_json::Value = toml::from_str(text).unwrap();
        schemas.validate(&json, lesson).map_err(|why| format!("{why:#}"))
    };

    for (name, text) in SHIPPED.iter().chain(&[("full", FULL)]) {
        assert_eq!(validate(text), Ok(()), "{name}");
    }

    let head = "title = \"T\"\nsummary = \"S\"\n";
    for wrong in [
        "title = \"T\"\n".to_owned(),
        format!("{head}levle = \"x\"\n"),
        format!("{head}[[step]]\nsay = \"a\"\npause = \"1s\"\n"),
        format!("{head}[[step]]\nsay = \"a\"\nwithin = \"1s\"\n"),
        format!("{head}[[step]]\nask = \"a\"\nchoices = [\"x\", \"y\"]\n"),
        format!("{head}[writer]\nrate = 0\n"),
        format!("{head}[writer]\ncommit = \"sometimes\"\n"),
        format!("{head}[[step]]\nsql = \"x\"\non = \"p\"\nbackground = true\n"),
    ] {
        assert!(validate(&wrong).is_err(), "accepted: {wrong}");
        assert!(parse("x", &wrong).is_err(), "read: {wrong}");
    }
}

#[test]
fn the_names_of_a_very_long_rule_are_counted_and_not_all_described() {
    let names: Vec<String> = (0..100_000).map(|n| format!("n{n}")).collect();
    let text = format!(
        "title = 'T'\nsummary = 'S'\nsettings.synchronous_standby_names = 'ANY 1 ({})'\nstep = [{{ say = 'x' }}]",
        names.join(",")
    );
    let reported = replab_scenario::check("test", &text);
    assert_eq!(reported.shown.len() + reported.omitted_count, names.len());
}
