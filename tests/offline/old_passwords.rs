//! A recording of 0.4.0 or earlier has passwords as they were typed. Nothing that is made from it does.

use std::fs;
use std::process::Command;

use replab_cluster::command::CommandOrigin;
use replab_data::nodes::sql_result::SqlResult;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::HandIn;
use replab_recording::{Entry, Header, RecordingIndex, entries, read_header, rewrite};

use crate::support::hand_ins::encode_hand_in;
use crate::support::homework::{LESSON, copy_of};
use crate::support::lesson_lab::Lab;
use crate::support::recordings::encode_entries;

const PASSWORD: &str = "madeup1";

fn old_hand_in() -> Vec<u8> {
    let mut lab = Lab::of_file(LESSON, true);
    lab.keys(&[Playback::Answer(1), Playback::Next]);
    lab.wait(3_000);
    let command = format!("sql p CREATE ROLE app PASSWORD '{PASSWORD}' LOGN");
    lab.msg(Msg::Command(command.parse().unwrap(), CommandOrigin::User));
    lab.answer(SqlResult {
        error: Some(("42601".into(), format!("syntax error near {PASSWORD}"))),
        ..SqlResult::default()
    });
    lab.wait(5_000);
    lab.frozen("s1");

    let student = HandIn {
        name: "Ada".into(),
        fingerprint: copy_of(LESSON).fingerprint,
    };
    let file = encode_hand_in(&student, "lab", "2026-01-01T10:00:00Z", &lab.text);
    let header = Header {
        replab_recording: 2,
        ..read_header(&file).unwrap().0
    };
    let undecided = entries(&file).map(|entry| Entry {
        decisions: None,
        ..entry
    });
    encode_entries(&header, &undecided.collect::<Vec<_>>())
}

#[test]
fn exports_reports_and_grades_have_no_typed_password() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("old.replab"), old_hand_in()).unwrap();
    fs::write(dir.path().join("hw.toml"), LESSON).unwrap();

    let mut outputs = Vec::new();
    for command in [
        "export old.replab --cast - --page - --scenario - --svg 4s -o - --size 200x40",
        "replay old.replab --headless --report r.json --report r.xml --report r.md --report r.html",
        "grade old.replab --lesson hw.toml --json --report g.html",
    ] {
        let mut replab = Command::new(env!("CARGO_BIN_EXE_replab"));
        let output = replab.args(command.split(' ')).current_dir(&dir).output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(printed.contains("hidden_password_1"), "{command}: {printed}");
        outputs.push(printed);
    }

    let grades: serde_json::Value = serde_json::from_str(&outputs[2]).unwrap();
    assert_eq!(grades["students"][0]["points"], 5);
    for file in ["r.json", "r.xml", "r.md", "r.html", "g.html"] {
        outputs.push(fs::read_to_string(dir.path().join(file)).unwrap());
    }
    assert!(outputs.iter().all(|output| !output.contains(PASSWORD)));
}

#[test]
fn masking_neither_hides_damage_nor_causes_any() {
    let whole = old_hand_in();
    let state = |bytes: &[u8]| {
        let (index, _) = RecordingIndex::load(bytes).unwrap();
        (index.last_message_at(), index.damage)
    };

    for bytes in [&whole[..], &whole[..whole.len() - 30], &whole[..whole.len() - 150]] {
        let masked = rewrite::without_passwords(bytes.to_vec());
        assert_ne!(masked, bytes);
        assert_eq!(state(&masked), state(bytes));
    }
}

#[test]
fn a_lessons_own_passwords_stay_in_its_recording() {
    for lesson in [
        "02-by-hand",
        "58-build-a-synchronous-standby",
        "60-publish-and-subscribe",
        "71-an-order-of-checks",
    ] {
        let bytes = fs::read(format!(
            "{}/tests/recordings/{lesson}.replab",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap();
        assert!(rewrite::without_passwords(bytes.clone()) == bytes, "{lesson}");
    }
}
