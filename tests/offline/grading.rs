//! `replab grade` on simulated hand-ins: results, flags, folders as course platforms export them, and hostile files.

mod changing_terms;
mod corrections;
mod drills;
mod editions;
mod mixed_editions;
mod newer_files;
mod random_terms;
mod saved_tasks;
mod students;
mod term;
mod withheld;

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};

use replab_cluster::decisions::Decision;
use replab_cluster::decisions::step_record::{Solver, StepRecord};
use replab_homework::replay_hand_in;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::{HandIn, StepKind};
use replab_recording::{Entry, FORMAT, Header, encode_header, entries, read_header};
use serde_json::{Value, json};

use crate::support::hand_ins::encode_hand_in;
use crate::support::homework::{LESSON, copy_of};
use crate::support::lesson_lab::Lab;
use crate::support::recordings::encode_entries;

/// The hand-in of a lab that was started on this day.
fn hand_in(name: &str, day: u32, lab: &Lab) -> Vec<u8> {
    let who = HandIn {
        name: name.into(),
        fingerprint: copy_of(LESSON).fingerprint,
    };
    encode_hand_in(
        &who,
        &format!("lab{day}"),
        &format!("2026-01-{day:02}T10:00:00Z"),
        &lab.text,
    )
}

fn played(name: &str, day: u32, choice: usize) -> Vec<u8> {
    hand_in(name, day, &Lab::play_homework(&copy_of(LESSON).text, choice, 0))
}

/// A teacher's directory: `hw.toml`, and the hand-ins in `in`.
struct Desk(tempfile::TempDir);

impl Desk {
    fn new(files: &[(&str, Vec<u8>)]) -> Self {
        let desk = Self(tempfile::tempdir().unwrap());
        fs::write(desk.path().join("hw.toml"), LESSON).unwrap();
        for (name, bytes) in files {
            desk.add(name, bytes);
        }
        desk
    }

    fn add(&self, name: &str, bytes: &[u8]) {
        let path = self.path().join("in").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    /// Writes a file of the teacher's.
    fn write(&self, name: &str, text: &str) {
        fs::write(self.path().join(name), text).unwrap();
    }

    /// A desk with these hand-ins of `tests/released`.
    fn with_released(files: &[&str]) -> Self {
        let desk = Self::new(&[]);
        for (number, file) in files.iter().enumerate() {
            desk.add(&number.to_string(), &fs::read(Path::new(RELEASED).join(file)).unwrap());
        }
        desk
    }

    /// The first student's points, the maximum, and whether any of the student's flags needs attention.
    fn outcome(&self, options: &str) -> Value {
        let grades = self.grades(options);
        let student = &grades["students"][0];
        let is_flagged = student["hand_ins"]
            .as_array()
            .unwrap()
            .iter()
            .any(|hand_in| !urgent_flags(hand_in).is_empty());
        json!([student["points"], grades["max_points"], is_flagged])
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn run(&self, args: &str) -> Output {
        Command::new(env!("CARGO_BIN_EXE_replab"))
            .args(args.split(' '))
            .current_dir(self.path())
            .output()
            .unwrap()
    }

    fn stdout(&self, args: &str) -> String {
        let output = self.run(args);
        let messages = String::from_utf8_lossy(&output.stderr);
        let has_warning = messages
            .lines()
            .any(|line| !line.contains(MERGED) && !line.contains(NO_GRADE));
        let code = i32::from(messages.contains(NO_GRADE));
        assert!(output.status.code() == Some(code) && !has_warning, "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn grades(&self, options: &str) -> Value {
        serde_json::from_str(&self.stdout(&format!("grade in --json{options}"))).unwrap()
    }

    /// Each student's name, points and flags.
    fn results(&self, options: &str) -> Value {
        let grades = self.grades(options);
        let list = |value: &Value| value.as_array().unwrap().clone();
        let row = |student: Value| {
            let flags = list(&student["hand_ins"])
                .into_iter()
                .chain(list(&student["ungraded"]))
                .flat_map(|one| list(&one["flags"]));
            let kinds: Vec<Value> = flags.map(|flag| flag["kind"].clone()).collect();
            json!([student["name"], student["points"], kinds])
        };
        list(&grades["students"]).into_iter().map(row).collect()
    }
}

/// The note about files that share a column.
const MERGED: &str = "graded as one lesson";
/// How the lines begin that explain exit code 1.
const NO_GRADE: &str = "no grade ";
const HW: &str = " --lesson hw.toml";
const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");
const ONE_LESSON_COURSE: &str = "title = 'C'\npart = [{ title = 'P', lessons = 'hw.toml' }]";

fn read_released(file: &str) -> String {
    fs::read_to_string(Path::new(RELEASED).join(file)).unwrap()
}

/// The kinds of the hand-in's flags that need attention.
fn urgent_flags(hand_in: &Value) -> Vec<&str> {
    let flags = hand_in["flags"].as_array().unwrap().iter();
    flags
        .filter(|flag| flag["needs_attention"] == true)
        .map(|flag| flag["kind"].as_str().unwrap())
        .collect()
}

/// Replaces the first occurrence, which must exist.
fn edited(text: &str, from: &str, to: &str) -> String {
    assert!(text.contains(from), "{from}");
    text.replacen(from, to, 1)
}

#[test]
fn a_platforms_export_is_graded_and_its_problems_are_named() {
    let whole = played("Cut", 4, 1);
    let desk = Desk::new(&[
        (
            "Zoë Müller_1234_assignsubmission_file_/my hw.replab",
            played("Zo\u{eb} M\u{fc}ller", 1, 0),
        ),
        (
            "Zoe\u{308} Mu\u{308}ller_1234_assignsubmission_file_hw-1.replab.txt",
            played("zoe\u{308}  mu\u{308}ller", 2, 1),
        ),
        ("Classroom/Week 1/Émile - hw(1)", played("Émile", 3, 0)),
        ("cut.replab", whole[..whole.len() - 70].to_vec()),
        ("twin-a.replab", played("Twin A", 5, 0)),
        ("twin-b.replab", played("Twin B", 5, 0)),
        ("lab.replab", hand_in("李雷", 6, &Lab::play_homework(LESSON, 0, 3))),
        ("__MACOSX/._cut.replab", b"\0\x05\x16\x07".to_vec()),
        ("._twin-a.replab", b"\0\x05\x16\x07".to_vec()),
        (".DS_Store", b"\0\0\0\x01Bud1".to_vec()),
        ("index.html", b"<html>".to_vec()),
        ("Max Mustermann.zip", b"PK\x03\x04".to_vec()),
        ("empty.replab", Vec::new()),
        ("plain.replab", replab_recording::shipped::SHIPPED[0].1.to_vec()),
    ]);
    symlink(".", desk.path().join("in/loop")).unwrap();
    let text = desk.stdout("grade in --lesson hw.toml");

    // What the decompressor calls a cut file is its own business.
    let lines = text
        .lines()
        .map(|line| line.split_once(" is damaged: ").map_or(line, |(start, _)| start));
    insta::assert_snapshot!("grade_table", lines.collect::<Vec<_>>().join("\n"));
}

#[test]
fn the_attempt_that_counts_follows_the_rule() {
    let damaged = played("A", 4, 1);
    let mut only_a_hint = Lab::of_file(LESSON, true);
    only_a_hint.key(Playback::Hint);
    let desk = Desk::new(&[
        ("z", played("A", 1, 0)),
        ("y", played("A", 2, 1)),
        ("x", hand_in("A", 3, &only_a_hint)),
        ("w", damaged[..damaged.len() - 1].to_vec()),
    ]);

    for (option, points) in [
        ("", 5),
        (" --attempt last", 0),
        (" --attempt first", 3),
        (" --attempt best", 5),
    ] {
        let expected = json!([["A", points, ["several_attempts", "damaged_file"]]]);
        assert_eq!(desk.results(&format!("{HW}{option}")), expected, "{option}");
    }
}

#[test]
fn seats_count_by_their_folder_and_by_their_highest_attempt() {
    let killed = played("ada", 1, 1);
    let desk = Desk::new(&[
        ("ada.replab-seat/killed", killed[..killed.len() - 1].to_vec()),
        ("ada.replab-seat/second-look", played("ada", 2, 0)),
        ("eve.replab-seat/forged", played("ben", 3, 0)),
        ("ben.replab-seat/own", played("ben", 4, 1)),
    ]);

    let grades = desk.grades(HW);
    let students = grades["students"].as_array().unwrap().iter();
    let points: Value = students
        .map(|row| json!([row["platform_name"], row["points"]]))
        .collect();
    assert_eq!(points, json!([["ada", 5], ["ben", 5], ["eve", 3]]));
}

#[test]
fn results_come_from_the_teachers_lesson() {
    let copy = copy_of(LESSON).text;
    let edited = |from: &str, to: &str, choice| {
        assert!(LESSON.contains(from));
        Lab::play_homework(&copy_of(&LESSON.replace(from, to)).text, choice, 0)
    };
    let opened = hand_in("d stored", 4, &Lab::of_file(&copy, true));
    let mut forged: Vec<Entry> = entries(&opened).collect();
    let full = StepRecord {
        first_answer: Some(1),
        solved_by: Some(Solver::Learner),
        ..StepRecord::default()
    };
    forged[0].decisions = Some(vec![Decision::Scored { step: 0, record: full }]);

    let desk = Desk::new(&[
        ("a", hand_in("a key", 1, &edited("answer = 2", "answer = 1", 0))),
        ("b", hand_in("b goal", 2, &edited("= frozen", "= running", 1))),
        ("c", hand_in("c points", 3, &edited("points = 3", "points = 300", 1))),
        ("d", encode_entries(&read_header(&opened).unwrap().0, &forged)),
        ("e", hand_in("e choices", 5, &edited("\"this\"", "\"this\", \"no\"", 1))),
    ]);
    let changed = ["changed_lesson"];
    let expected = json!([
        ["a key", 3, changed],
        ["b goal", 2, changed],
        ["c points", 5, []],
        ["d stored", 0, []],
        ["e choices", 3, changed]
    ]);
    assert_eq!(desk.results(HW), expected);
    assert_eq!(desk.results("")[2], json!(["c points", 0, ["unknown_lesson"]]));
    fs::write(desk.path().join("hw.toml"), LESSON.replace("points = 3", "points = 10")).unwrap();
    fs::write(desk.path().join("copy.toml"), &copy).unwrap();
    assert_eq!(
        desk.results(" --lesson copy.toml hw.toml")[2],
        json!(["c points", 12, []])
    );
}

#[test]
fn a_shipped_lesson_needs_no_lesson_file() {
    let bytes = fs::read(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/recordings/41-commits-hang.replab"
    ))
    .unwrap();
    // A learner's lab would wait at the first text, so it wouldn't run the later commands.
    let is_result_of_command = |msg: &Msg| matches!(msg, Msg::Done(id, _) if id.0 > 0);
    let all = crate::support::recordings::messages(&bytes);
    let mut messages: Vec<_> = all.take_while(|(_, msg)| !is_result_of_command(msg)).collect();
    if let (_, Msg::Open(config)) = &mut messages[0] {
        let mut script = replab_scenario::load("41").unwrap().script;
        script.interactive = true;
        config.script = Some(script);
    }

    let who = HandIn {
        name: "A".into(),
        fingerprint: String::new(),
    };
    let desk = Desk::new(&[("a", encode_hand_in(&who, "lab", "", &messages))]);
    let text = desk.stdout("grade in");
    assert!(
        text.starts_with("Student  Total  41-commits-hang") && text.contains(" 0 flagged"),
        "{text}"
    );
}

#[test]
fn names_stay_text_everywhere() {
    let names = [
        "=1+1",
        "+1",
        "-1",
        "@SUM(A1)",
        "a;=1+1",
        "<b>x</b>",
        "O\"Neil, P.",
        "007",
        "1-2",
        "4711",
        "e\x1b[31m\u{202e}\nx",
    ];

    let files: Vec<(String, Vec<u8>)> = (1..)
        .zip(names)
        .map(|(n, name)| (n.to_string(), played(name, n, 1)))
        .collect();
    let desk = Desk::new(
        &files
            .iter()
            .map(|(name, bytes)| (name.as_str(), bytes.clone()))
            .collect::<Vec<_>>(),
    );
    let text = desk.stdout("grade in --lesson hw.toml --report g.csv --report g.html --report g.json");
    assert!(!text.contains(['\x1b', '\u{202e}']) && text.contains("=1+1"), "{text}");
    let read = |name: &str| fs::read_to_string(desk.path().join(name)).unwrap();
    let csv = read("g.csv");
    assert!(csv.starts_with("\u{feff}Student,hw: points (of 5),"), "{csv}");
    let cells = [
        "'=1+1",
        "'+1",
        "'-1",
        "'@SUM(A1)",
        "a;'=1+1",
        "<b>x</b>",
        "\"O\"\"Neil, P.\"",
        "'007",
        "'1-2",
        "4711",
    ];
    for cell in cells {
        assert!(csv.contains(&format!("\r\n{cell},5,0,0,yes,5,")), "{cell} in {csv}");
    }

    let html = read("g.html");
    let page = roxmltree::Document::parse(html.trim_start_matches("<!DOCTYPE html>\n")).unwrap();
    assert!(!page.descendants().any(|node| node.has_tag_name("b")));
    assert!(
        page.descendants()
            .any(|node| node.has_tag_name("td") && node.text() == Some("<b>x</b>"))
    );
    assert_eq!(read("g.json"), desk.stdout("grade in --json --lesson hw.toml"));
    desk.stdout("grade in --lesson hw.toml --report g.csv --semicolons");
    assert!(read("g.csv").contains("\r\n4711;5;0;0;yes;5;"));
}

#[test]
fn a_hand_in_of_a_copy_has_no_solution() {
    let has_solution = |text: &str| {
        let file = hand_in("A", 1, &Lab::play_homework(text, 1, 2));
        let text = std::io::read_to_string(flate2::read::MultiGzDecoder::new(&file[..])).unwrap();
        text.contains("\"solves\"") || text.contains("presenter only")
    };
    assert!(has_solution(LESSON) && !has_solution(&copy_of(LESSON).text));
}

#[test]
fn damage_is_always_noticed_and_never_adds_points() {
    let mut lab = Lab::play_homework(LESSON, 0, 1);
    lab.key(Playback::Back);
    let intact = hand_in("A", 1, &lab);
    let end = intact.len() - 100;
    let mut rng = fastrand::Rng::with_seed(49);
    for _ in 0..200 {
        let mut bytes = intact.clone();
        let at = rng.usize(..end);
        match rng.u8(..3) {
            0 => bytes.truncate(at),
            1 => bytes[at] ^= 1 << rng.u8(..8),
            _ => bytes.insert(at, b'\r'),
        }

        if let Some(Ok(replayed)) = replay_hand_in(&bytes) {
            let learner = replab_report::learner::LearnerReport::from_script(&replayed.script, replayed.now);
            assert!(replayed.damage.is_some() && learner.points <= 3, "at {at}");
        }
    }
}

#[test]
fn decompression_bombs_are_refused() {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&vec![b'\n'; 65 << 20]).unwrap();
    let bomb = encoder.finish().unwrap();
    assert!(replay_hand_in(&bomb).is_none());
    let header = encode_header(&Header {
        replab_recording: FORMAT,
        ..Header::default()
    });
    let why = replay_hand_in(&[header, bomb].concat()).unwrap().unwrap_err();
    assert!(why.contains("exceeds the size limit"), "{why}");
}

#[test]
fn wrong_requests_are_refused_and_lose_nothing() {
    let desk = Desk::new(&[("notes.txt", b"x".to_vec())]);
    for (args, message) in [
        ("grade in", "no hand-in was found"),
        ("grade nowhere", "can't read nowhere"),
        ("grade in --report g.xlsx", ".csv, .json or .html"),
        ("student-copy hw.toml hw.toml", "is not a student's copy"),
        ("play hw.toml --hand-in out", "--name"),
        ("play hw.toml --name A", "--hand-in"),
        ("play hw.toml --hand-in out --name your\tname", "your own name"),
        ("play hw.toml --hand-in nowhere/out --name A", "No such file"),
        ("play hw.toml --hand-in out --name A", "needs a terminal"),
    ] {
        let output = desk.run(args);
        assert!(
            output.status.code() == Some(2) && String::from_utf8_lossy(&output.stderr).contains(message),
            "{args}: {output:?}"
        );
    }

    assert_eq!(fs::read_to_string(desk.path().join("hw.toml")).unwrap(), LESSON);
    assert!(!desk.path().join("out").exists());
    for _ in 0..2 {
        assert!(
            desk.stdout("student-copy hw.toml copy.toml")
                .contains(&copy_of(LESSON).fingerprint)
        );
    }
}

#[test]
fn a_corrected_wording_keeps_the_points() {
    let desk = Desk::new(&[("right", played("A", 1, 1)), ("wrong", played("B", 2, 0))]);
    let choices = "[\"this\", \"that\"]\nanswer = 2";
    for (from, to) in [
        ("Which?", "Which one?"),
        ("\"that\"", "\"that one\""),
        (choices, "[\"this one\", \"that one\"]\nanswer = 2"),
        (choices, "[\"that\", \"this\"]\nanswer = 1"),
        (choices, "[\"that one\", \"this\"]\nanswer = 1"),
        (choices, "[\"That.\", \"This.\"]\nanswer = 1"),
        ("Freeze ${node}.", "Please freeze ${node}."),
    ] {
        assert!(LESSON.contains(from), "{from}");
        fs::write(desk.path().join("hw.toml"), LESSON.replace(from, to)).unwrap();
        assert_eq!(
            desk.results(HW),
            json!([["A", 5, ["changed_lesson"]], ["B", 3, ["changed_lesson"]]]),
            "{to}"
        );
    }
}

#[test]
fn fewer_hints_are_no_changed_lesson() {
    let copy = replab_scenario::StudentCopy::of_text("hw", LESSON, Some(0)).unwrap();
    let desk = Desk::new(&[("a", hand_in("A", 1, &Lab::play_homework(&copy.text, 1, 0)))]);
    assert_eq!(desk.results(HW), json!([["A", 5, []]]));
}

#[test]
fn question_statistics_count_first_attempts() {
    let desk = Desk::new(&[("first", played("A", 1, 0)), ("second", played("A", 2, 1))]);
    let text = desk.stdout("grade in --lesson hw.toml");
    assert!(text.contains("5/5") && text.contains("1 of 1 wrong"), "{text}");
}

fn zip_of(files: &[(String, Vec<u8>)]) -> Vec<u8> {
    // A stream has its sizes after each entry, as Moodle's has.
    let mut zip = zip::ZipWriter::new_stream(Vec::new());
    for (name, bytes) in files {
        zip.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
        zip.write_all(bytes).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

#[test]
fn students_are_identified_by_the_platform() {
    let copied = played("Alex Kim", 1, 1);
    let moodle = [
        ("Alex Kim_11_assignsubmission_file/hw.replab", copied.clone()),
        ("Alex Kim_12_assignsubmission_file/hw.replab", played("Alex Kim", 2, 0)),
        ("Zoë Müller_13_assignsubmission_file/../../hw.replab", copied),
        ("__MACOSX/Alex Kim_11_assignsubmission_file/._hw.replab", b"\0".to_vec()),
    ];

    let desk = Desk::new(&[
        (
            "Course-Homework-42.ZIP",
            zip_of(&moodle.map(|(name, bytes)| (name.to_owned(), bytes))),
        ),
        ("leebo_LATE_77_901_hw.replab", played("Bo", 3, 0)),
        ("leebo_77_902_hw-1.replab", played("Bo", 4, 1)),
        ("mail/one.replab", played("Your Name", 5, 1)),
        ("mail/two.replab", played("Your Name", 6, 0)),
    ]);

    let expected = json!([
        ["Alex Kim", 5, ["identical_recordings"]],
        ["Alex Kim", 3, []],
        ["Bo", 5, ["several_attempts"]],
        ["Your Name", 5, ["no_name"]],
        ["Your Name", 3, ["no_name"]],
        ["Alex Kim", 5, ["identical_recordings"]],
    ]);
    assert_eq!(desk.results(HW), expected);

    let text = desk.stdout("grade in --lesson hw.toml --report g.csv");
    assert!(
        text.contains("Alex Kim (12)")
            && text.contains("Zoë Müller (13) as Alex Kim")
            && text.contains("0 files not graded"),
        "{text}"
    );
    let csv = fs::read_to_string(desk.path().join("g.csv")).unwrap();

    for end in [
        "Platform name,Platform ID,\"Assigned, on time (of 5)\",\"Assigned, late\"",
        "Zoë Müller,13,5,0",
        "leebo,77,5,0",
    ] {
        assert!(csv.contains(&format!(",{end}\r\n")), "{csv}");
    }
}

#[test]
fn zip_files_beyond_the_limits_are_listed_and_the_rest_is_graded() {
    let one = zip_of(&[("a.replab".to_owned(), played("B", 2, 1))]);
    // The list of entries states the unpacked size 24 bytes after its signature.
    let mut huge = zip_of(&["a", "b"].map(|name| (name.to_owned(), Vec::new())));
    for at in 0..huge.len() {
        if huge[at..].starts_with(b"PK\x01\x02") {
            huge[at + 24..at + 28].copy_from_slice(&0xf000_0000_u32.to_le_bytes());
        }
    }

    let many: Vec<_> = (0..=10_000).map(|number| (number.to_string(), Vec::new())).collect();
    let desk = Desk::new(&[
        ("a.replab", played("A", 1, 1)),
        ("cut.zip", one[..one.len() / 2].to_vec()),
        ("huge.zip", huge),
        ("many.zip", zip_of(&many)),
        ("nested.zip", zip_of(&[("inner.zip".to_owned(), one)])),
    ]);
    let text = desk.stdout("grade in --lesson hw.toml");

    for line in [
        "cut.zip: a damaged zip file",
        "huge.zip: a zip file with more than 4 GB",
        "many.zip: a zip file with more than 10000 entries",
        "nested.zip/inner.zip: an archive",
        "1 hand-in of 1 student",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
}

#[test]
fn two_people_share_no_row_without_a_platform() {
    let desk = Desk::new(&[
        ("alice/hw.replab", played("Kim", 1, 1)),
        ("bob/hw.replab", played("Kim", 2, 0)),
        ("hw_1_2026_ada.replab", played("Ada", 3, 1)),
        ("hw_1_2026_ben.replab", played("Ben", 4, 0)),
    ]);

    let expected = json!([
        ["Ada", 5, []],
        ["Ben", 3, []],
        ["Kim", 5, ["same_name"]],
        ["Kim", 3, ["same_name"]]
    ]);
    assert_eq!(desk.results(HW), expected);
}

#[test]
fn an_indented_text_in_an_older_hand_in_is_no_changed_lesson() {
    let mut lab = Lab::play_homework(&copy_of(LESSON).text, 1, 0);
    if let (_, Msg::Open(config)) = &mut lab.text[0] {
        config.script.as_mut().unwrap().steps[2].kind = StepKind::Task("Freeze s1.\n    Now.".to_owned());
    }
    assert_eq!(
        Desk::new(&[("a", hand_in("A", 1, &lab))]).results(HW),
        json!([["A", 5, []]])
    );
}

#[test]
fn a_student_who_quits_on_the_last_text_has_finished() {
    let mut lab = Lab::of_file(LESSON, true);
    lab.keys(&[Playback::Answer(1), Playback::Next]);
    lab.wait(10_000);
    assert!(!lab.learner().finished);

    lab.frozen("s1");
    assert!(!lab.script().is_over());
    let grades = Desk::new(&[("a", hand_in("A", 1, &lab))]).grades(HW);
    assert_eq!(grades["students"][0]["hand_ins"][0]["learner"]["finished"], true);
}

#[test]
fn a_file_of_the_wrong_kind_is_named() {
    let desk = Desk::new(&[
        ("a.replab", played("A", 1, 1)),
        ("a.zip", zip_of(&[("x/a.replab".to_owned(), played("A", 1, 1))])),
        ("b.toml", b"{\\rtf1\\ansi title = \"x\"}".to_vec()),
        ("c.toml", b"\n<!DOCTYPE html>\n<title>Log in</title>".to_vec()),
    ]);

    for (args, code, word) in [
        ("play in/a.replab", 3, "replab replay"),
        ("play in/a.zip", 3, "zip archive"),
        ("play in/b.toml", 3, "RTF"),
        ("play in/c.toml", 3, "HTML"),
        ("replay in/a.zip/x/a.replab", 2, "unpack"),
    ] {
        let output = desk.run(args);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(word), "{output:?}");
    }
}
