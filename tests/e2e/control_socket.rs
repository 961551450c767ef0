//! The control socket of a running lab: `replab do` sends commands, `replab notes` follows the lesson, and invalid
//! input is harmless. Uses real servers as processes.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use replab_cluster::command::Command;
use replab_ui::class::notes::Notes;
use rustix::process::Signal;

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::screen::reads;
use crate::support::terminal::{DEADLINE, Terminal};

/// If another client already performed the lesson's next action, the lesson stops and says so.
#[lab_test]
fn lesson_stops_when_its_action_was_done_externally() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let file = env.path().join("lesson.toml");
    let steps = "[[step]]\nwait = \"faults > 0\"\nwithin = \"1min\"\n[[step]]\ndo = \"freeze s1\"\n[[step]]\nsay = \"Taught.\"\n";
    fs::write(&file, format!("title = \"T\"\nsummary = \"S\"\n{steps}")).unwrap();
    let words = ["play", file.to_str().unwrap(), "--headless"];
    let mut child = env
        .replab(&words)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let mut text = String::new();

    while !text.contains(phrases::NODES_UP) {
        assert!(
            lines.read_line(&mut text).unwrap() > 0,
            "the lab did not come up: {text}"
        );
    }

    let frozen = run_do(&env, &["freeze s1"]);
    assert_eq!(frozen.code, 0, "{}", frozen.err);
    lines.read_to_string(&mut text).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(1), "{text}");
    assert!(
        text.contains(&fill(phrases::LESSON_STOPS_AT, &["2", "3"])) && !text.contains("Taught."),
        "{text}"
    );
    assert!(text.contains(phrases::S1_NEEDS_THAW), "{text}");
}

#[lab_test]
fn status_names_the_cause_and_fails_while_a_node_is_broken() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let _lab = BackgroundLab::start(&env, &["--standbys", "1"]);
    let status_when = |is_ready: &dyn Fn(&DoOutput) -> bool| {
        let end = Instant::now() + DEADLINE;
        loop {
            let output = capture(env.replab(&["status", "--json"]).output().unwrap());
            if is_ready(&output) {
                return (
                    output.code,
                    serde_json::from_str::<serde_json::Value>(&output.out).unwrap(),
                );
            }
            assert!(Instant::now() < end, "{}{}", output.out, output.err);
        }
    };
    assert_eq!(status_when(&|output| output.code == 0).1["healthy"], true);

    assert_eq!(
        run_do(&env, &["sql s1 ALTER SYSTEM SET primary_slot_name = 'other'"]).code,
        0
    );
    assert_eq!(run_do(&env, &["sql s1 SELECT pg_reload_conf()"]).code, 0);
    let (code, status) = status_when(&|output| output.out.contains("slot-missing"));
    let problem = &status["nodes"][1]["problems"][0];
    assert_eq!((code, &problem["state"]), (1, &"not connected".into()));

    let text = capture(env.replab(&["status"]).output().unwrap()).out;
    for line in problem["fix"].as_array().unwrap() {
        let [script, purpose] = ["script", "purpose"].map(|field| line[field].as_str().unwrap());
        assert!(text.contains(&format!("s1$ {script}  # {purpose}\n")), "{text}");
        assert_eq!(run_do(&env, &[&format!("shell s1 {script}")]).code, 0);
    }
    status_when(&|output| output.code == 0);
}

struct DoOutput {
    code: i32,
    out: String,
    err: String,
}

fn capture(output: Output) -> DoOutput {
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    DoOutput {
        code: output.status.code().unwrap(),
        out,
        err,
    }
}

/// `replab do` with these arguments.
fn run_do(env: &TestEnv, words: &[&str]) -> DoOutput {
    capture(env.replab(&[&["do"], words].concat()).output().unwrap())
}

/// Sends this to the socket, and gives all that comes back.
fn send(socket: &Path, bytes: &[u8]) -> String {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    // The lab may close the connection early.
    drop(stream.write_all(bytes));
    drop(stream.shutdown(Shutdown::Write));
    let mut answer = Vec::new();
    drop(stream.read_to_end(&mut answer));
    String::from_utf8(answer).unwrap()
}

#[lab_test]
#[expect(clippy::too_many_lines, reason = "its requests share one lab")]
fn socket_accepts_commands_and_survives_garbage() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let none = run_do(&env, &["kill p"]);
    assert!(none.code == 2 && none.err.contains("replab up"), "{}", none.err);
    let mut lab = BackgroundLab::start(&env, &["--standbys", "1"]);

    let frozen = run_do(&env, &["freeze", "s1"]);
    assert_eq!((frozen.code, frozen.err.as_str()), (0, ""), "{}", frozen.out);
    assert!(
        frozen.out.contains("do    freeze s1") && frozen.out.contains("lab   s1"),
        "{}",
        frozen.out
    );
    let again = run_do(&env, &["freeze s1"]);
    assert!(
        again.code == 1 && again.err.contains(phrases::S1_NEEDS_THAW),
        "{} {}",
        again.code,
        again.err
    );
    let parse_error = "frezze s1".parse::<Command>().unwrap_err();
    let wrong = run_do(&env, &["frezze s1"]);
    assert!(
        wrong.code == 2 && wrong.err.contains(&parse_error.to_string()),
        "{}",
        wrong.err
    );
    let other = run_do(&env, &["--lab", "00000000", "kill p"]);
    assert!(other.code == 2 && other.err.contains(&lab.lab), "{}", other.err);
    let rows = run_do(&env, &["--quiet", "sql p SELECT 40 + 2 AS answer"]);
    assert_eq!((rows.code, rows.out.as_str()), (0, "answer\n42\n"), "{}", rows.err);
    let error = run_do(&env, &["sql p SELECT nothing"]);
    assert!(error.code == 1 && error.err.contains("42703"), "{}", error.err);
    assert_eq!(run_do(&env, &["--read-only", "verify"]).code, 2);

    let socket = lab.socket(&env);
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&socket), mode(socket.parent().unwrap())), (0o600, 0o700));
    assert_eq!(
        fs::metadata(&socket).unwrap().uid(),
        rustix::process::geteuid().as_raw()
    );
    let newer = send(
        &socket,
        b"{\"replab_socket\":2,\"replab\":\"9.0.0\",\"ask\":\"notes\"}\n",
    );
    assert!(
        newer.contains("\"replab_socket\":1") && newer.contains(phrases::OTHER_PROTOCOL),
        "{newer}"
    );
    let long = vec![b'x'; 300_000];
    let planted: [&[u8]; 7] = [
        b"",
        b"\0\xff\xfe\n",
        b"GET / HTTP/1.1\r\n\r\n",
        b"{\"replab_socket\":1,\"ask\":{\"do\":\"kill p\"",
        b"{\"replab_socket\":1,\"replab\":\"x\",\"ask\":{\"do\":\"\\u001b[2J; rm -rf\"}}\n",
        b"[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[\n",
        &long,
    ];

    for bytes in planted {
        let answer = send(&socket, bytes);
        assert!(
            answer.contains("refused") || bytes.is_empty(),
            "{} bytes: {answer}",
            bytes.len()
        );
    }

    let healed = run_do(&env, &["--json", "thaw s1"]);
    let reply: serde_json::Value = serde_json::from_str(&healed.out).unwrap();
    assert!(
        healed.code == 0 && reply["ok"] == true && reply["error"].is_null(),
        "{}",
        healed.out
    );

    let mut second = BackgroundLab::start(&env, &["--standbys", "1", "--read-only"]);
    let several = run_do(&env, &["kill p"]);
    assert!(
        several.code == 2 && several.err.contains(phrases::CHOOSE_LAB),
        "{}",
        several.err
    );
    let refused = run_do(&env, &["--lab", &second.lab, "kill p"]);
    assert!(
        refused.code == 1 && refused.err.contains(phrases::READ_ONLY),
        "{}",
        refused.err
    );
    let second_socket = second.socket(&env);
    assert_eq!(second.terminate(Signal::KILL), None);
    assert!(second_socket.exists());
    let _turn = crate::support::env::lock_leftovers();
    let socket_name = format!("socket {}", fill(phrases::OF_LAB, &[&second.lab]));
    let cleaned = capture(env.replab(&["clean"]).output().unwrap());
    assert!(cleaned.out.contains(&socket_name), "{} {}", cleaned.out, cleaned.err);

    assert!(
        !second_socket.exists() && socket.exists(),
        "only the stale socket is removed"
    );
    assert_eq!(run_do(&env, &["verify"]).code, 0);

    assert_eq!(lab.terminate(Signal::TERM), Some(143));
    assert!(!socket.exists(), "the socket ends with its lab");
    env.assert_gone(&[lab.lab.clone(), second.lab.clone()].into());
}

const TALK: &str = r#"
title = "A talk"
summary = "S"
[[step]]
chapter = "First"
say = "Hello one"
[[step]]
ask = "Which of them?"
choices = ["this one", "that one"]
answer = 2
why = "So."
note = "Wait for the class to vote."
[[step]]
say = "Hello two"
"#;

/// The notes that the presenter must get at this step of [`TALK`].
fn notes_at(step: usize) -> Notes {
    let script = replab_scenario::parse("talk", TALK).unwrap().script;
    Notes::for_running_lesson(&reads(&script, step)).unwrap()
}

#[lab_test]
fn notes_describe_each_step() {
    let notes = [0, 1, 2].map(|step| notes_at(step).to_plain_text(0));
    assert_snapshot!("notes_of_a_talk", notes.concat());
}

/// The presenter's notes, on a screen and as lines, while the lesson runs in another terminal.
#[lab_test]
fn the_presenter_follows_the_lesson_in_a_second_terminal() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("talk.toml");
    fs::write(&file, TALK).unwrap();
    let mut lesson = Terminal::start(&env, &["play", file.to_str().unwrap()], (160, 45));
    lesson.until_text(phrases::SPACE_CONTINUES);
    let mut plain = env
        .replab(&["notes"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (tx, printed) = mpsc::channel();
    let output = BufReader::new(plain.stdout.take().unwrap());

    // Time out instead of waiting forever for a line.
    std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| tx.send(line)));
    let until = |part: &str| {
        let end = Instant::now() + DEADLINE;
        let mut all = String::new();
        while let Ok(line) = printed.recv_timeout(end.saturating_duration_since(Instant::now())) {
            all += &format!("{line}\n");
            if line.contains(part) {
                return;
            }
        }
        panic!("no {part} in\n{all}");
    };
    let until_notes = |step: usize| {
        let text = notes_at(step).to_plain_text(0);
        let (_clock, rest) = text.split_once("  ").unwrap();
        for line in rest.lines() {
            until(line);
        }
    };
    until("A talk");
    until_notes(0);
    let mut screen = Terminal::start(&env, &["notes"], (80, 24));
    screen.until_text(&notes_at(0).current_step);
    screen.until_text(&fill(phrases::NEXT_NOTE, &["2", "Wait for the class to vote."]));

    // The lesson continues from here, too.
    screen.keys(" ");
    until_notes(1);
    screen.until_text(&notes_at(1).state);
    screen.until("the note at the left edge", |s| {
        s.lines()
            .any(|l| l.trim() == "Wait for the class to vote.")
            .then_some(())
    });
    let reply = run_do(&env, &["answer 2"]);
    assert_eq!(reply.code, 0, "{}", reply.err);
    screen.until_text(&notes_at(2).current_step);
    let reply = run_do(&env, &["write 3"]);
    assert_eq!(reply.code, 0, "{}", reply.err);

    // Outside the lesson the journal is on the screen.
    lesson.keys("X");
    lesson.until("what was done from outside, by its name", |s| {
        s.contains(" do     ").then_some(())
    });
    until(phrases::NO_LESSON_IN_PLAIN_NOTES);
    screen.until_text(phrases::NO_LESSON_IN_NOTES);
    let labs = env.labs_of(lesson.pid());
    lesson.keys("q");
    lesson.until_text(phrases::DESTROY_LAB);
    lesson.keys("\r");
    assert_eq!(lesson.exit(), 0);
    until(&fill(phrases::LAB_ENDED, &[labs.first().unwrap()]));
    assert!(plain.wait().unwrap().success());
    screen.until_text(phrases::WAITING_FOR_LESSON);
    screen.keys("q");
    assert_eq!(screen.exit(), 0);
    screen.assert_restored();
    env.assert_gone(&labs);
}

/// One list, one second terminal for all of it: keys of the notes reach the projector, `N` opens the next lesson of the
/// class.
#[lab_test(short)]
fn one_notes_terminal_follows_a_whole_class() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| {
        let file = dir.path().join(format!("{name}.toml"));
        fs::write(&file, TALK.replace("A talk", &format!("The {name} talk"))).unwrap();
        file.to_str().unwrap().to_owned()
    });
    let mut notes = Terminal::start(&env, &["notes"], (100, 30));
    notes.until_text(phrases::WAITING_FOR_LESSON);
    let mut class = Terminal::start(&env, &["class", &first, &second, "--for", "40m"], (100, 30));
    notes.until_text("The first talk");
    notes.until_text(&fill(phrases::CLASS_SCHEDULE, &["1", "2", "0", "0", "20"]));
    class.until_text(phrases::SPACE_CONTINUES);
    notes.keys("i");
    notes.until_text(&fill(phrases::PROJECTOR_SHOWS, &["psql"]));
    class.until_text("lab@p=");
    notes.keys("SELECT 40 + 2 AS total;");
    class.until_text("AS total");
    notes.keys("\r");
    class.until("the answer as a table", |s| {
        (s.contains("\n total") && s.contains("\n    42")).then_some(())
    });
    notes.keys("\x1b");
    notes.until_text(&notes_at(0).state);
    notes.until_text(phrases::NOTES_KEYS);
    notes.keys("t");
    notes.until_text(&fill(phrases::PROJECTOR_SHOWS, &[phrases::PAST_OVERLAY]));
    notes.keys("t");
    notes.until_text(phrases::NOTES_KEYS);
    notes.keys("N");
    class.until_text(phrases::LESSON_NOT_OVER);
    notes.until_text(&fill(phrases::PROJECTOR_SHOWS, &[phrases::CONFIRMATION_OVERLAY]));
    notes.keys("y");
    notes.until_text("The second talk");
    notes.until_text(&fill(phrases::CLASS_POSITION, &["2", "2"]));
    class.until_text("The second talk");
    let labs = env.labs_of(class.pid());
    class.keys("q");
    class.until_text(phrases::DESTROY_LAB);
    class.keys("\r");
    assert_eq!(class.exit(), 0);
    notes.until_text(phrases::WAITING_FOR_LESSON);
    notes.keys("q");
    assert_eq!(notes.exit(), 0);
    env.assert_gone(&labs);
}
