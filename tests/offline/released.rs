//! What the manual shows keeps working, and what people have stored keeps opening.
//! `tests/released/documented-names.txt` has a kind and a name on each line.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command as Program;

use clap::CommandFactory as _;
use replab::app::Reply;
use replab::cli::Cli;
use replab_chaos::report::{ActionReport, ChaosReport, RoundReport};
use replab_cluster::command::Command;
use replab_cluster::primaries::row_gaps::UndeliveredRows;
use replab_data::work::exam::Trial;
use replab_exam::{ExamReport, TrialReport};
use replab_homework::SavedAttempt;
use replab_lesson::condition::QUANTITIES;
use replab_lesson::script::Bookmark;
use replab_recording::RecordingIndex;
use replab_report::{Report, SideReport};
use replab_scenario::{Consent, Edition, Severity, StudentCopy, released};
use serde_json::{Value, json};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const LAST_RELEASE: &str = "d2ef36e8";

/// Asserts that every documented name of this kind exists.
fn assert_kept(kind: &str, exists: impl Fn(&str) -> bool) {
    let lines = include_str!("../released/documented-names.txt").lines();
    let names: Vec<&str> = lines
        .filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' '))
        .collect();
    let gone: Vec<&&str> = names.iter().filter(|name| !exists(name)).collect();
    assert!(names.len() > 20 && gone.is_empty(), "{kind}: {gone:#?}");
}

/// A teacher can only ask students to upgrade if `--version` tells the releases apart.
#[test]
fn the_version_is_newer_than_that_of_the_last_release() {
    let numbers = |version: &str| -> Vec<u32> { version.split('.').map(|part| part.parse().unwrap()).collect() };
    let report = fs::read(format!("{ROOT}/tests/recordings/format-3/sandbox-{LAST_RELEASE}.json")).unwrap();
    let report: Value = serde_json::from_slice(&report).unwrap();

    let released = numbers(report["replab"].as_str().unwrap());
    assert!(numbers(Cli::command().get_version().unwrap()) > released);
}

#[test]
fn lessons_have_their_names() {
    assert_kept("lesson", |name| replab_scenario::load(name).is_ok());
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn every_lesson_file_of_every_release_is_valid_without_consent() {
    assert!(released::lessons().iter().any(|lesson| lesson.release == LAST_RELEASE));
    for released::ReleasedLesson { release, name, text } in released::lessons() {
        let parsed = replab_scenario::parse(name, text).unwrap_or_else(|why| panic!("{release}: {why}"));
        assert!(!parsed.script.limits_learner_sql, "{release}: {name}");
    }
}

#[test]
fn a_released_lesson_and_its_copy_need_consent_once_they_are_edited() {
    for lesson in released::lessons()
        .iter()
        .filter(|lesson| lesson.name.starts_with("58"))
    {
        let copy = StudentCopy::of_text("copy", &lesson.text, None).unwrap();
        for text in [&lesson.text, &copy.text] {
            replab_scenario::parse("unedited", text).unwrap();
            let edited = format!("{text}\n[[step]]\ndo = 'shell p true'\n");
            assert!(replab_scenario::parse("edited", &edited).is_err());
            replab_scenario::parse_with("edited", &edited, Edition::default(), Consent::Given).unwrap();
        }
    }
}

#[test]
fn consent_allows_promote_trigger_file_and_no_other_forbidden_setting() {
    for (setting, is_allowed) in [("promote_trigger_file", true), ("data_directory", false)] {
        for body in [
            format!("[[step]]\ndo = 'set {setting} now on s1'"),
            format!("[settings]\n{setting} = 'now'\n[[step]]\nsay = 'x'"),
        ] {
            let text = format!("title = 't'\nsummary = 's'\n{body}");
            let is_valid = |consent| replab_scenario::parse_with("t", &text, Edition::default(), consent).is_ok();
            assert_eq!(is_valid(Consent::Given), is_allowed, "{body}");
            assert!(!is_valid(Consent::Withheld), "{body}");
        }
    }
}

#[test]
fn indented_code_that_loses_its_stars_gets_a_warning() {
    for (text, expected) in [
        ("    SELECT 16*1024*1024;", &[Severity::Warning][..]),
        ("    This is *prose* with `2*3*4`.", &[]),
        ("Code:\n\n    SELECT 16*1024*1024;", &[]),
    ] {
        let lesson = format!("title = 't'\nsummary = 's'\n[[step]]\nsay = \"\"\"\n{text}\n\"\"\"");
        let found = replab_scenario::check("t", &lesson).shown;
        assert!(found.iter().map(|one| &one.severity).eq(expected), "{text}: {found:?}");
    }
}

#[test]
fn a_released_copy_for_students_needs_no_consent_until_it_is_edited() {
    let copy = include_str!("../released/015e2af0/58-student-copy.toml");
    replab_scenario::parse("copy", copy).unwrap();
    let edited = copy.replace("GRANT SELECT", "GRANT ALL");
    assert!(
        replab_scenario::parse("copy", &edited)
            .unwrap_err()
            .to_string()
            .contains("--allow-shell")
    );
}

#[test]
fn commands_are_read() {
    assert_kept("command", |text| text.parse::<Command>().is_ok());
}

#[test]
fn conditions_have_their_quantities() {
    assert_kept("quantity", |name| {
        QUANTITIES.iter().any(|quantity| quantity.name == name)
    });
}

/// Whether the command line knows `up`, `up --standbys`, `-q` or `--runtime=docker`.
fn is_known(line: &str) -> bool {
    let mut command = Cli::command();
    for word in line.split(' ') {
        if word.starts_with('-') {
            let (flag, value) = word
                .split_once('=')
                .map_or((word, None), |(flag, value)| (flag, Some(value)));
            let is_it = |arg: &&clap::Arg| match flag.strip_prefix("--") {
                Some(long) => arg.get_long() == Some(long) || arg.get_all_aliases().unwrap_or_default().contains(&long),
                None => arg.get_short() == flag.chars().nth(1),
            };
            let arg = command.get_arguments().find(is_it);
            return arg.is_some_and(|arg| {
                value.is_none_or(|value| {
                    arg.get_possible_values()
                        .iter()
                        .any(|known| known.matches(value, false))
                })
            });
        }

        let Some(verb) = command.find_subcommand(word).cloned() else {
            return false;
        };
        command = verb;
    }
    true
}

#[test]
fn the_command_line_knows_its_words() {
    assert_kept("option", is_known);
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
    fields(&replab_scenario::lesson_json_schema(), "", &mut today);
    assert_kept("field", |field| today.contains(field));
}

/// Some objects have a key for each client. Which clients occur is data, and differs between recordings.
fn without_client_id(field: &str) -> &str {
    field
        .rsplit_once('.')
        .filter(|(_, key)| key.parse::<u32>().is_ok())
        .map_or(field, |(parent, _)| &field[..=parent.len()])
}

/// The fields of a value, those of objects in it after their own name.
fn names(value: &Value, before: &str, found: &mut BTreeSet<String>) {
    for one in value.as_array().into_iter().flatten() {
        names(one, before, found);
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        found.insert(without_client_id(&format!("{before}.{name}")).to_owned());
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
    let out = program
        .env("XDG_STATE_HOME", home)
        .env("XDG_CACHE_HOME", home)
        .output()
        .unwrap();
    serde_json::from_slice(&out.stdout).unwrap_or_else(|e| panic!("{words:?}: {e}: {out:?}"))
}

#[test]
fn json_has_its_fields() {
    let actions = vec![ActionReport::default()];
    let round = RoundReport {
        actions: actions.clone(),
        repairs: actions,
        ..RoundReport::default()
    };

    let chaos = ChaosReport {
        rounds: vec![round],
        ..ChaosReport::default()
    };
    let side = SideReport {
        node: "p".into(),
        only: BTreeMap::new(),
        lost_if_it_loses: 0,
    };
    let undelivered = UndeliveredRows {
        present_on: "a".parse().unwrap(),
        missing_on: "b".parse().unwrap(),
        rows: 1,
    };
    let home = tempfile::tempdir().unwrap();
    let mistakes = format!("{ROOT}/tests/diagnostics/steps.toml");
    let mut today = BTreeSet::new();

    for (name, value) in [
        ("report", report("23-split-brain")),
        ("report", report("31-one-database-per-region")),
        ("report", report("../released/a266514c/lesson-32")),
        ("report", report("format-2/sandbox-patroni")),
        ("report", report("36-what-the-archive-lacks")),
        (
            "exam",
            json!(ExamReport {
                trials: vec![TrialReport::skipped(Trial::Crash, String::new())],
                ..ExamReport::default()
            }),
        ),
        (
            "report",
            json!({ "chaos": chaos, "sides": [side], "undelivered": [undelivered] }),
        ),
        ("do", json!(Reply::default())),
        ("list", printed(&["list"], home.path())),
        ("list-recordings", printed(&["list", "--recordings"], home.path())),
        ("check", printed(&["check", &mistakes], home.path())),
    ] {
        names(&value, name, &mut today);
    }

    assert_kept("json", |field| today.contains(without_client_id(field)));
}

/// The digest is what 0.4.0 stored for this lesson, whose commands and conditions it spelled differently.
#[test]
fn a_saved_attempt_still_identifies_its_task() {
    const LESSON: &str = r#"
title = "T"
summary = "S"
cluster.node = [{name="a",group="a"},{name="b",group="b"}]
cluster.subscription = [{ from = "a", to = "b" }, { from = "b", to = "a" }]
step = [
    { do = "conflict-policy last-writer", you = true, done = "streaming_subscriptions(a) = 1" },
    { sql = "SELECT 'discarded'", on = "a", value = "discarded" },
    { wait = "subscription_lag(a) < 5s" },
    { task = "T", goal = ["unexpected_rows(a) = 0", "discarded(a) = 0"], forbid = "rejoin_method(a) = rewound" },
]
"#;
    let script = replab_scenario::parse("t", LESSON).unwrap().script;
    let saved = json!(SavedAttempt::new(Bookmark::default(), Some(&script)));
    assert_eq!(
        saved["outline"]["goals"][0]["digest"],
        "af3b85b00f4d452d2f6934b4a617909c8e56c4ceb60544cd32d6178a42bcc711"
    );
}

/// Fields whose values are sentences or recipes, which may be reworded, and the version of the program.
const PROSE: [&str; 13] = [
    "fix",
    "explanation",
    "losses",
    "detail",
    "cause",
    "findings",
    "what",
    "description",
    "why",
    "warnings",
    "outdated",
    "told",
    "replab",
];

/// The values of a JSON document by path, without its prose.
fn values(value: &Value, path: &str, found: &mut BTreeMap<String, Value>) {
    match value {
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                values(item, &format!("{path}/{index}"), found);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|(name, _)| !PROSE.contains(&name.as_str())) {
                values(field, &format!("{path}/{name}"), found);
            }
        }
        _ => drop(found.insert(path.to_owned(), value.clone())),
    }
}

/// Asserts that `today` has every value of a file that a release wrote.
fn assert_same_values(released_file: &str, today: &Value) {
    let released: Value = serde_json::from_slice(&fs::read(released_file).unwrap()).unwrap();
    let mut expected = BTreeMap::new();
    values(&released, "", &mut expected);
    // The default rule was `last` until 0.5.0.
    expected.retain(|path, value| path != "/attempt" || value != "last");
    // In 0.5.0, a dump came before the command that discards.
    expected.retain(|path, value| !(path.ends_with("/lab_command") && value.to_string().contains("pg_dumpall")));
    let changed = expected
        .iter()
        .filter(|(path, value)| today.pointer(path) != Some(value));
    let changed: Vec<String> = changed
        .map(|(path, value)| format!("{path}: {value}, now {:?}", today.pointer(path)))
        .collect();
    assert!(
        expected.len() > 10 && changed.is_empty(),
        "{released_file}: {changed:#?}"
    );
}

/// Each recording in `tests/recordings/format-2` lies next to the report that its release wrote for it.
#[test]
fn released_recordings_give_the_same_values() {
    for name in [
        "by-hand",
        "lesson-08",
        "lesson-24",
        "lesson-28",
        "lesson-08-learner",
        "sandbox-02284adf",
        "sandbox-535975fd",
        "sandbox-6d6c0c47",
        "sandbox-a266514c",
        "sandbox-expire-failover",
        "sandbox-failover-warning",
        "sandbox-patroni",
        "sandbox-trace-watch-archive-shell-failover",
    ] {
        assert_same_values(
            &format!("{ROOT}/tests/recordings/format-2/{name}.json"),
            &report(&format!("format-2/{name}")),
        );
    }
}

#[test]
fn recordings_of_format_3_give_the_same_values() {
    for name in ["sandbox-d2ef36e8", "talk-d2ef36e8"] {
        assert_same_values(
            &format!("{ROOT}/tests/recordings/format-3/{name}.json"),
            &report(&format!("format-3/{name}")),
        );
    }
}

#[test]
fn a_released_talk_that_was_saved_while_it_played_has_its_three_slides() {
    let out = tempfile::tempdir().unwrap();
    let recording = format!("{ROOT}/tests/recordings/format-3/talk-d2ef36e8.replab");
    let mut export = Program::new(env!("CARGO_BIN_EXE_replab"));
    let output = export
        .args(["export", &recording, "--slides", "slides"])
        .current_dir(out.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let files = fs::read_dir(out.path().join("slides"))
        .unwrap()
        .map(|file| file.unwrap().path());
    assert_eq!(
        files
            .filter(|file| file.extension().is_some_and(|end| end == "svg"))
            .count(),
        3
    );
}

/// What the program prints as JSON in the folder with the homework of a release.
fn printed_for_homework(release: &str, words: &str) -> Value {
    let folder = format!("{ROOT}/tests/released/{release}/homework");
    let mut program = Program::new(env!("CARGO_BIN_EXE_replab"));
    program
        .args(words.split(' '))
        .arg("--json")
        .env("XDG_STATE_HOME", format!("{folder}/state"));
    let out = program
        .env("DOCKER_HOST", "unix:///nowhere")
        .current_dir(folder)
        .output()
        .unwrap();
    serde_json::from_slice(&out.stdout).unwrap_or_else(|e| panic!("{words}: {e}: {out:?}"))
}

#[test]
fn a_released_hand_in_gets_the_same_grades() {
    let grades = printed_for_homework("015e2af0", "grade zoe.replab --lesson course/01-grades.toml");
    assert_same_values(&format!("{ROOT}/tests/released/015e2af0/homework/grade.json"), &grades);
    for lesson in ["01-grades-students.toml", "corrected-wording.toml"] {
        let grades = printed_for_homework("015e2af0", &format!("grade zoe.replab --lesson {lesson}"));
        assert_eq!(
            (&grades["students"][0]["points"], &grades["max_points"]),
            (&json!(5), &json!(7)),
            "{lesson}"
        );
    }
}

#[test]
fn a_hand_in_of_a_copy_with_encoded_answers_gets_the_same_grades() {
    let grades = printed_for_homework("7f14deec", "grade emile.replab --lesson slots.toml");
    assert_same_values(&format!("{ROOT}/tests/released/7f14deec/homework/grade.json"), &grades);
    assert_eq!(grades["students"][0]["hand_ins"][0]["replab"], "0.1.0");
    replab_scenario::load(&format!("{ROOT}/tests/released/7f14deec/homework/slots-students.toml")).unwrap();
}

#[test]
fn a_released_drill_gets_the_same_grades_and_report() {
    let folder = format!("{ROOT}/tests/released/e77a63f5/homework");
    let grades = printed_for_homework("e77a63f5", "grade drill.replab --lesson course/02-reports.toml");
    assert_same_values(&format!("{folder}/grade.json"), &grades);

    let hand_in = fs::read(format!("{folder}/drill.replab")).unwrap();
    let report = Report::from_lab(&RecordingIndex::load(&hand_in).unwrap().1);
    assert_same_values(&format!("{folder}/drill.json"), &json!(report));
    replab_scenario::load(&format!("{folder}/02-reports-students.toml")).unwrap();
}

#[test]
fn a_released_course_with_due_dates_and_a_resumed_attempt_gets_the_same_grades() {
    assert_same_grades("901b8b00", &["--course", "course"]);
    assert_same_grades("d2ef36e8", &["--course", "course"]);
}

#[test]
fn a_released_course_with_extensions_and_a_corrected_lesson_gets_the_same_grades() {
    for release in ["02284adf", "535975fd"] {
        assert_same_grades(release, &["--course", "course", "--extensions", "extensions.toml"]);
    }
}

#[test]
fn released_hand_ins_of_built_in_lessons_get_the_same_grades() {
    assert_same_grades("a266514c", &[]);
    assert_same_grades("6d6c0c47", &[]);
}

fn assert_same_grades(release: &str, options: &[&str]) {
    let folder = format!("{ROOT}/tests/released/{release}/homework");
    let out = tempfile::tempdir().unwrap();
    let output = Program::new(env!("CARGO_BIN_EXE_replab"))
        .args(["grade", "in", "--json", "--report"])
        .arg(out.path().join("grades.csv"))
        .arg("--gradebook")
        .arg(out.path().join("gradebook.csv"))
        .args(options)
        .current_dir(&folder)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let grades = serde_json::from_slice(&output.stdout).unwrap();
    assert_same_values(&format!("{folder}/grade.json"), &grades);
    for file in ["grades.csv", "gradebook.csv"] {
        let released = fs::read_to_string(format!("{folder}/{file}")).unwrap();
        let today = fs::read_to_string(out.path().join(file)).unwrap();
        // Releases up to 0.4.0 quoted every text.
        assert_eq!(today.replace('"', ""), released.replace('"', ""), "{file}");
    }
}

#[test]
fn released_hand_ins_with_repair_tests_get_the_same_reports() {
    for (release, name) in [
        ("901b8b00", "drill"),
        ("02284adf", "spare"),
        ("535975fd", "archive"),
        ("a266514c", "20"),
        ("a266514c", "23"),
        ("6d6c0c47", "a-08"),
        ("d2ef36e8", "a"),
    ] {
        let folder = format!("{ROOT}/tests/released/{release}/homework");
        let hand_in = fs::read(format!("{folder}/in/{name}.replab")).unwrap();
        let report = Report::from_lab(&RecordingIndex::load(&hand_in).unwrap().1);
        assert_same_values(&format!("{folder}/{name}.json"), &json!(report));
    }
}

/// The folder also has the progress file of that moment, whose bookmark holds the result of the first task.
#[test]
fn a_released_hand_in_of_an_unfinished_built_in_lesson_gets_the_same_grades() {
    let grades = printed_for_homework("02284adf", "grade ../lesson-71/first-task.replab --lesson 71");
    assert_same_values(&format!("{ROOT}/tests/released/02284adf/lesson-71/grade.json"), &grades);
}

#[test]
fn a_released_progress_file_with_a_second_attempt_is_read() {
    for (release, right) in [("02284adf", 2), ("535975fd", 3)] {
        let listed = printed_for_homework(release, "list --course course");
        assert!(
            listed[0]["progress"]["done"].is_string() && listed[1]["progress"]["done"].is_string(),
            "{listed}"
        );
        assert_eq!(listed[0]["progress"]["right"], right);
    }
}

#[test]
fn a_released_progress_file_with_a_bookmark_is_read() {
    let listed = printed_for_homework("901b8b00", "list --course course");
    for (lesson, right, questions) in [(0, 2, 3), (1, 1, 1)] {
        let progress = &listed[lesson]["progress"];
        assert!(progress["done"].is_string(), "{listed}");
        assert_eq!(progress["right"], right);
        assert_eq!(progress["questions"], questions);
    }
}

#[test]
fn a_released_progress_file_of_the_built_in_course_is_read() {
    for (release, expected) in [("a266514c", json!([[1, 1], [1, 2]])), ("6d6c0c47", json!([[0, 1]]))] {
        let listed = printed_for_homework(release, "list");
        let lessons = listed.as_array().unwrap().iter();
        let done: Value = lessons
            .filter(|lesson| lesson["progress"]["done"].is_string())
            .map(|lesson| json!([lesson["progress"]["right"], lesson["progress"]["questions"]]))
            .collect();
        assert_eq!(done, expected);
    }
}

#[test]
fn the_progress_file_of_the_last_release_is_read() {
    let listed = printed_for_homework(LAST_RELEASE, "list --course course");
    let progress = &listed[0]["progress"];
    assert!(progress["done"].is_string(), "{listed}");
    assert_eq!((&progress["right"], &progress["questions"]), (&json!(1), &json!(1)));
}

#[test]
fn a_released_progress_file_is_read() {
    let listed = printed_for_homework("015e2af0", "list --course course");
    let progress = &listed[0]["progress"];
    assert!(
        progress["done"].is_string() && progress["right"] == 2 && progress["questions"] == 3,
        "{listed}"
    );
}
