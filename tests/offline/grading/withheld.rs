//! The gradebook has no number for work that wasn't read, matched or replayed to its end.

use replab_cluster::decisions::Decision;
use replab_cluster::decisions::step_record::Solver;
use replab_data::Stamp;
use replab_recording::read_header;

use super::*;
use crate::support::recordings::{self, messages};

const ARCHIVE: &[u8] = b"\x1f\x8b\x08 a tar file";
const DUE_ON_DAY_10: &str =
    "title = 'C'\npart = [{ title = 'Week 1', lessons = 'hw.toml', due = '2026-01-10 18:00 UTC' }]";

/// The exit code, and each row of the gradebook as `NAME=CELLS`. Whoever has an empty cell must be named.
fn gradebook(desk: &Desk, options: &str) -> (i32, Vec<String>) {
    let output = desk.run(&format!("grade in --quiet --gradebook book.csv{options}"));
    let messages = String::from_utf8_lossy(&output.stderr);
    let text = fs::read_to_string(desk.path().join("book.csv")).unwrap();

    let mut rows = Vec::new();
    for line in text.lines().skip(1) {
        let cells: Vec<&str> = line.split(',').collect();
        assert!(!cells[4..].contains(&"") || messages.contains(cells[0]), "{messages}");
        rows.push(format!("{}={}", cells[0], cells[4..].join(",")));
    }
    (output.status.code().unwrap(), rows)
}

#[track_caller]
fn assert_gradebook(desk: &Desk, options: &str, code: i32, rows: &[&str]) {
    let expected = rows.iter().map(ToString::to_string).collect();
    assert_eq!(gradebook(desk, options), (code, expected));
}

fn moodle(name: &str, id: u32, file: &str) -> String {
    format!("{name}_{id}_assignsubmission_file/{file}")
}

/// The hand-in of a lab that was killed after the right answer, so it has no end marker.
fn killed(name: &str, day: u32) -> Vec<u8> {
    let mut lab = Lab::of_file(&copy_of(LESSON).text, true);
    lab.key(Playback::Answer(1));
    let whole = hand_in(name, day, &lab);

    let (index, _) = replab_recording::RecordingIndex::load(&whole).unwrap();
    whole[..index.chunks[0].offset as usize + index.chunks[0].len].to_vec()
}

fn edited_recording(bytes: &[u8], edit: impl FnOnce(&mut Header, &mut Vec<(Stamp, Msg)>)) -> Vec<u8> {
    let (mut header, _) = read_header(bytes).unwrap();
    let mut all = messages(bytes).collect();
    edit(&mut header, &mut all);
    recordings::encode(&header, &all)
}

fn other_lesson() -> String {
    "title = 'Other'\nsummary = 'Unlike it.'\nstep = [{ ask = 'Why?', choices = ['a', 'b'], answer = 1, why = 'As.' }]"
        .into()
}

fn of_other_lesson(name: &str, day: u32) -> Vec<u8> {
    let mut lab = Lab::of_file(&other_lesson(), true);
    lab.keys(&[Playback::Answer(0), Playback::Next]);
    let who = HandIn {
        name: name.into(),
        fingerprint: String::new(),
    };
    encode_hand_in(&who, &format!("lab{day}"), "2026-01-01T10:00:00Z", &lab.text)
}

#[test]
fn an_upload_that_is_not_graded_whole_leaves_only_its_own_cell_empty() {
    let whole = played("Ben", 2, 1);
    let mut altered = whole.clone();
    altered[whole.len() - 200] ^= 1;
    let easier = copy_of(&edited(LESSON, "= frozen", "= running")).text;
    let newer = encode_header(&Header {
        replab_recording: FORMAT + 1,
        ..Header::default()
    });

    for (file, bytes) in [
        ("work.tar.gz", ARCHIVE.to_vec()),
        ("empty.replab", Vec::new()),
        ("screenshot.png", b"PNG".to_vec()),
        ("cut.replab", whole[..whole.len() - 200].to_vec()),
        ("altered.replab", altered),
        ("newer.replab", newer),
        ("no-hand-in.replab", replab_recording::shipped::SHIPPED[0].1.to_vec()),
        ("unknown.replab", of_other_lesson("Ben", 2)),
        ("changed.replab", hand_in("Ben", 2, &Lab::play_homework(&easier, 1, 0))),
        (
            "built-in.replab",
            fs::read(format!("{RELEASED}/a266514c/homework/in/20.replab")).unwrap(),
        ),
    ] {
        let desk = Desk::new(&[
            (&moodle("Ada", 1, "a"), played("Ada", 1, 0)),
            (&moodle("Ben", 2, file), bytes),
        ]);
        assert_eq!(gradebook(&desk, HW), (1, vec!["Ada=3".into(), "Ben=".into()]), "{file}");
    }
}

#[test]
fn an_unread_file_beside_a_hand_in_only_matters_if_it_could_change_the_grade() {
    for (choice, other, options, code, row) in [
        (0, "more.tar.gz", HW, 1, "Ada="),
        (1, "more.tar.gz", HW, 0, "Ada=5"),
        (1, "more.tar.gz", " --lesson hw.toml --attempt last", 1, "Ada="),
        (0, "notes.txt", HW, 0, "Ada=3"),
    ] {
        let desk = Desk::new(&[
            (&moodle("Ada", 1, "a"), played("Ada", 1, choice)),
            (&moodle("Ada", 1, other), b"text".to_vec()),
        ]);
        assert_gradebook(&desk, options, code, &[row]);
    }
}

#[test]
fn an_archive_is_recognised_by_its_content() {
    let mut tar = vec![0; 1_024];
    tar[257..262].copy_from_slice(b"ustar");
    let zstd = b"\x28\xb5\x2f\xfd and the rest".to_vec();
    let xz = b"\xfd7zXZ\0 and the rest".to_vec();
    for (file, bytes) in [("better", tar), ("better.tar.zst", zstd), ("better.bin", xz)] {
        let desk = Desk::new(&[
            (&moodle("Ada", 1, "a"), played("Ada", 1, 0)),
            (&moodle("Ada", 1, file), bytes),
        ]);
        assert_gradebook(&desk, HW, 1, &["Ada="]);
    }
}

#[test]
fn a_solved_task_is_flagged_if_its_goal_never_held() {
    let mut lab = Lab::of_file(&copy_of(LESSON).text, true);
    lab.keys(&[Playback::Answer(1), Playback::Next]);
    lab.wait(10_000);
    let honest = hand_in("Ben", 2, &lab);

    let mut entries: Vec<_> = replab_recording::entries(&honest).collect();
    let decisions = entries
        .iter_mut()
        .flat_map(|entry| entry.decisions.iter_mut().flatten());
    let mut records = decisions.filter_map(|decision| match decision {
        Decision::Scored { record, .. } => Some(record),
        _ => None,
    });
    records.next_back().unwrap().solved_by = Some(Solver::Learner);
    let forged = recordings::encode_entries(&read_header(&honest).unwrap().0, &entries);

    let desk = Desk::new(&[("a", played("Ada", 1, 1)), ("b", forged)]);
    assert_eq!(
        desk.results(HW),
        json!([["Ada", 5, []], ["Ben", 5, ["goal_never_held"]]])
    );
}

#[test]
fn an_unread_upload_belongs_to_its_own_assignment() {
    let desk = Desk::new(&[
        (&format!("one/{}", moodle("Ada", 1, "a")), played("Ada", 1, 0)),
        (&format!("two/{}", moodle("Ada", 7, "a.7z")), b"7z".to_vec()),
        (&format!("two/{}", moodle("Ben", 8, "a")), of_other_lesson("Ben", 2)),
    ]);
    desk.write("other.toml", &other_lesson());
    assert_gradebook(&desk, " --lesson hw.toml other.toml", 1, &["Ada=3,", "Ben=0,1"]);
}

#[test]
fn an_archive_without_a_name_may_have_anybodys_missing_work() {
    let desk = Desk::new(&[("a", played("Ada", 1, 0)), ("b", of_other_lesson("Ben", 2))]);
    desk.write("other.toml", &other_lesson());
    let both = " --lesson hw.toml other.toml";
    assert_gradebook(&desk, both, 0, &["Ada=3,0", "Ben=0,1"]);

    desk.add("mail.tar.gz", ARCHIVE);
    assert_gradebook(&desk, both, 1, &["Ada=3,", "Ben=,1"]);
}

#[test]
fn an_archive_in_a_students_own_folder_is_theirs() {
    let desk = Desk::new(&[
        ("ada/first", played("Ada", 1, 0)),
        ("ada/second.tgz", ARCHIVE.to_vec()),
        ("ben/first", played("Ben", 2, 0)),
    ]);
    assert_gradebook(&desk, HW, 1, &["Ada=", "Ben=3"]);
}

#[test]
fn a_killed_lab_counts_up_to_there() {
    let header = encode_header(&Header::default());
    let desk = Desk::new(&[
        ("ada.replab", killed("Ada", 1)),
        ("ben.replab-seat/killed", killed("Ben", 2)),
        ("ben.replab-seat/just-created.replab", Vec::new()),
        ("ben.replab-seat/starting.replab", header),
    ]);
    assert_gradebook(&desk, HW, 0, &["Ada=2", "ben=2"]);
}

#[test]
fn a_hand_in_beyond_the_limit_has_no_partial_grade() {
    let with_keys = |count: usize| {
        edited_recording(&played("Ada", 1, 1), |_, all| {
            let at = all[1].0;
            all.splice(1..1, std::iter::repeat_n((at, Msg::Play(Playback::Auto)), count));
        })
    };
    assert_gradebook(&Desk::new(&[("a", with_keys(1_000))]), HW, 0, &["Ada=5"]);
    assert_gradebook(&Desk::new(&[("a", with_keys(100_001))]), HW, 1, &["Ada="]);
}

#[test]
fn an_extension_needs_exactly_one_student() {
    let desk = Desk::new(&[
        (&moodle("Ada Lovelace", 1, "a"), played("Ada", 11, 1)),
        (&moodle("Kim", 2, "a"), played("Kim 2", 9, 0)),
        (&moodle("Kim", 3, "a"), played("Kim 3", 12, 1)),
    ]);
    desk.write("course.toml", DUE_ON_DAY_10);
    let granted = ["Ada Lovelace=5", "Kim (2)=3", "Kim (3)=0"];
    let withheld = ["Ada Lovelace=", "Kim (2)=3", "Kim (3)="];

    for (name, code, rows) in [
        ("Ada Lovelace", 0, granted),
        (" ada\u{a0} LOVELACE ", 0, granted),
        ("AdaLovelace", 0, granted),
        ("Kim (3)", 0, ["Ada Lovelace=0", "Kim (2)=3", "Kim (3)=5"]),
        ("Ada", 1, withheld),
        ("Kim", 1, withheld),
    ] {
        let extension = format!("[[extension]]\nstudent = '{name}'\npart = 'Week 1'\ndue = '2026-01-20 18:00 UTC'");
        desk.write("more-time.txt", &extension);
        assert_gradebook(&desk, " --course . --extensions more-time.txt", code, &rows);
    }

    desk.write("more-time.txt", "\n");
    let output = desk.run("grade in --course . --extensions more-time.txt --gradebook none.csv");
    assert_eq!(output.status.code(), Some(3));
    assert!(!desk.path().join("none.csv").exists());
}

#[test]
fn namesakes_in_one_folder_are_told_apart_by_their_accounts() {
    let from = |account: Option<&str>, day, choice| {
        edited_recording(&played("Kim", day, choice), |header, _| {
            header.account = account.map(str::to_owned);
        })
    };

    for same in [Some("one"), None] {
        let desk = Desk::new(&[("a", from(Some("one"), 1, 1)), ("b", from(same, 2, 0))]);
        assert_gradebook(&desk, HW, 0, &["Kim=5"]);
    }

    let desk = Desk::new(&[("a", from(Some("one"), 1, 1)), ("b", from(Some("two"), 2, 0))]);
    assert_eq!(
        desk.results(HW),
        json!([["Kim", 5, ["same_name"]], ["Kim", 3, ["same_name"]]])
    );
    assert_gradebook(&desk, HW, 1, &["Kim=", "Kim="]);
}

#[test]
fn the_other_reports_mark_a_withheld_grade() {
    let desk = Desk::new(&[
        (&moodle("Ada", 1, "a"), played("Ada", 1, 0)),
        (&moodle("Ada", 1, "b.gz"), ARCHIVE.to_vec()),
    ]);
    let grades = desk.grades(&format!("{HW} --report all.csv --report all.html"));
    assert_eq!(grades["students"][0]["withheld"][0]["lesson"], "hw");

    let read = |file| fs::read_to_string(desk.path().join(file)).unwrap();
    assert!(read("all.csv").ends_with(",1,,0\r\n"), "{}", read("all.csv"));
    assert_eq!(read("all.html").matches("b.gz").count(), 2);
}

#[test]
fn two_new_lessons_are_two_columns_and_two_new_courses_have_two_titles() {
    let desk = Desk::new(&[]);
    let mut titles = std::collections::BTreeSet::new();
    for (day, folder) in [(1, "one"), (2, "two")] {
        for file in ["hw.toml", "course.toml"] {
            desk.stdout(&format!("new {folder}/{file}"));
            let text = fs::read_to_string(desk.path().join(folder).join(file)).unwrap();
            titles.insert(text.parse::<toml::Table>().unwrap()["title"].to_string());
        }

        let text = fs::read_to_string(desk.path().join(folder).join("hw.toml")).unwrap();
        let who = HandIn {
            name: "Ada".into(),
            fingerprint: copy_of(&text).fingerprint,
        };
        let lab = Lab::of_file(&text, true);
        desk.add(
            folder,
            &encode_hand_in(&who, folder, &format!("2026-01-0{day}T10:00:00Z"), &lab.text),
        );
    }

    assert_eq!(titles.len(), 4);
    let grades = desk.grades(" --lesson one/hw.toml two/hw.toml");
    assert_eq!(grades["students"][0]["scores"].as_array().unwrap().len(), 2);
}

#[test]
fn what_would_make_grades_wrong_is_an_error_for_the_author_but_still_grades() {
    let any_query = edited(LESSON, "goal = \"state(s1) = frozen\"", "goal = \"sql_value = 3\"");
    let range = edited(DUE_ON_DAY_10, "18:00 UTC", "10:00-12:00");

    for (lesson, course) in [(any_query.as_str(), DUE_ON_DAY_10), (LESSON, &range)] {
        let mut lab = Lab::of_file(lesson, true);
        lab.key(Playback::Answer(1));
        let desk = Desk::new(&[("a", hand_in("Ada", 1, &lab))]);
        desk.write("hw.toml", lesson);
        desk.write("course.toml", course);

        for command in [
            "check .",
            "student-copy hw.toml copy.toml",
            "student-copy hw.toml copy.toml --course .",
        ] {
            assert_eq!(desk.run(command).status.code(), Some(3), "{command}");
        }
        assert!(!desk.path().join("copy.toml").exists());

        let rows: Value = serde_json::from_slice(&desk.run("check . --json").stdout).unwrap();
        assert!(rows.as_array().unwrap().iter().all(|row| row["playable"] == true));
        assert!(desk.run("list --course .").status.success());
        assert_gradebook(&desk, " --course .", 0, &["Ada=2"]);
    }
}

#[test]
fn a_hand_in_whose_replay_drifts_gets_no_grade_and_fails_its_replay() {
    let drifting = edited_recording(&played("Ben", 2, 1), |_, messages| {
        let result = messages
            .iter()
            .position(|(_, msg)| matches!(msg, Msg::Done(..)))
            .unwrap();
        messages.insert(result, messages[result].clone());
    });
    let desk = Desk::new(&[("ada.replab", played("Ada", 1, 1)), ("ben.replab", drifting)]);
    let (code, rows) = gradebook(&desk, HW);
    assert!(code == 1 && rows[0] != "Ada=" && rows[1] == "Ben=", "{code} {rows:?}");

    let replayed = |file: &str| desk.run(&format!("replay in/{file} --headless"));
    assert!(replayed("ada.replab").stderr.is_empty());
    let output = replayed("ben.replab");
    assert!(
        output.status.code() == Some(1) && !output.stderr.is_empty(),
        "{output:?}"
    );
}

#[test]
fn absurd_decisions_end_the_replay() {
    let deferred = |id| {
        let request = json!({ "group": 0, "command": "kill s1", "origin": "User" });
        json!({ "Command": [request, { "Deferred": id }] })
    };
    let record = json!({ "hints": u64::MAX, "attempts": 1, "ms": u64::MAX, "is_given_away": false });
    let scored = json!([{ "Scored": { "step": 0, "record": record } }]);

    let whole = played("Ben", 2, 1);
    for decisions in [(100..20_000).map(deferred).collect(), scored] {
        let mut forged: Vec<Entry> = entries(&whole).collect();
        forged[1].decisions = serde_json::from_value(decisions).unwrap();
        let file = encode_entries(&read_header(&whole).unwrap().0, &forged);
        let replayed = replay_hand_in(&file).unwrap().unwrap();
        assert!(replayed.damage.is_some() && replayed.now == forged[1].at);
    }
}
