//! A shared lab, seen from the network: who gets an answer, all that is sent, and the teacher's list.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value;

use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::terminal::{DEADLINE, Terminal};

pub const LESSON: &str = r#"
title = "Shared"
summary = "For a class."
[cluster]
standbys = 1
[[step]]
say = "Welcome, <img src=x onerror=throw(1)>."
at = ["journal"]
note = "NOTE-FOR-ME"
[[step]]
chapter = "The fault"
ask = "Do commits wait?"
choices = ["Yes", "No"]
answer = 2
why = "REASON-AFTERWARDS"
hint = ["HINT-TAKEN", "HINT-LEFT"]
note = "NOTE-FOR-ME"
show = ["waiting"]
[[step]]
do = "freeze s1"
[[step]]
say = "The end."
"#;

pub const EXERCISE: &str = r#"
title = "For pairs"
summary = "A goal."
[cluster]
standbys = 1
[[step]]
task = "Set a rule."
goal = ["rule != off"]
[[step]]
solution = 1
do = "sync first 1 (s1)"
"#;

pub fn lesson(env: &TestEnv, name: &str, text: &str) -> String {
    let file = env.path().join(format!("{name}.toml"));
    std::fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}

/// Where a lab is shared.
pub struct Shared {
    pub at: SocketAddr,
    pub word: String,
}

impl Shared {
    /// Reads it from the window, and closes that.
    pub fn on(projector: &mut Terminal) -> Self {
        let shared = projector.until("the address", |screen| {
            let url = screen
                .lines()
                .find_map(|line| Some(line.split_once("http://")?.1.split_once(" · ")?.0))?;
            let (at, word) = url.split_once('/').filter(|_| screen.contains(phrases::STOP_SHARING))?;
            Some(Self {
                at: at.parse().ok()?,
                word: word.to_owned(),
            })
        });
        projector.keys("\r");
        projector.until_no(phrases::STOP_SHARING);
        shared
    }

    fn ask(&self, line: &str, host: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.at).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let line = line.replace("WORD", &self.word);
        let request = format!(
            "{line} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    pub fn answer(&self, line: &str, host: &str, body: &str) -> String {
        let mut text = String::new();
        self.ask(line, host, body).read_to_string(&mut text).unwrap();
        text
    }

    /// All events from the first one on, each with the screen that it makes, until one has this text.
    pub fn sent_until(&self, wanted: &str) -> String {
        let mut all = String::new();
        let mut cells = vec![' '; 80 * usize::from(30 + replab_ui::NARROW_PAGE.1)];
        for line in BufReader::new(self.ask("GET /WORD/events/0", "127.0.0.1", ""))
            .lines()
            .take(3_000)
        {
            let line = line.unwrap();
            let Some(event) = line.strip_prefix("data: ") else {
                continue;
            };

            let event: Value = serde_json::from_str(event).unwrap();
            let mut at: usize = 0;
            for run in event["frame"].as_array().into_iter().flat_map(|frame| frame.chunks(3)) {
                at += run[0].as_u64().unwrap() as usize;
                for character in run[2].as_str().unwrap().chars() {
                    cells[at] = character;
                    at += 1;
                }
            }

            let seen = line + &cells.iter().collect::<String>();
            all += &seen;
            if seen.contains(wanted) {
                return all;
            }
        }

        panic!("{wanted} was never sent: {}", cells.iter().collect::<String>());
    }
}

pub fn output(env: &TestEnv, words: &[&str]) -> String {
    let out = env.replab(words).output().unwrap();
    String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned()
}

#[lab_test(ci)]
fn viewers_get_no_presenter_data() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut projector = Terminal::start(&env, &["play", &lesson(&env, "shared", LESSON)], (100, 30));
    projector.until_text(phrases::SPACE_CONTINUES);
    assert!(output(&env, &["share"]).contains("not shared"));
    assert!(output(&env, &["share", "127.0.0.1:0"]).contains("listening on 127.0.0.1:"));
    let shared = Shared::on(&mut projector);
    assert!(
        TcpStream::connect(("127.0.0.2", shared.at.port())).is_err(),
        "it listens on one address"
    );
    let vote = r#"{"sender":1,"feedback":{"vote":{"step":1,"choice":1}}}"#;

    for (line, host, body, status) in [
        ("GET /WORD", "127.0.0.1", "", "200"),
        ("GET /WORD", "localhost", "", "421"),
        ("GET /", "127.0.0.1", "", "404"),
        ("GET /aaaaaaaa/events/0", "127.0.0.1", "", "404"),
        (
            "POST /WORD/say",
            "127.0.0.1",
            r#"{"sender":1,"feedback":{"do":"kill p"}}"#,
            "400",
        ),
        ("POST /WORD/say", "127.0.0.1", vote, "400"),
    ] {
        assert_eq!(&shared.answer(line, host, body)[9..12], status, "{line} {host} {body}");
    }

    let variables: Value = serde_json::from_str(&output(&env, &["env", "--json"])).unwrap();
    let passfile = std::fs::read_to_string(variables["PGPASSFILE"].as_str().unwrap()).unwrap();
    let password = passfile.trim().rsplit(':').next().unwrap();
    output(&env, &["do", "sql p CREATE ROLE x PASSWORD 'MY-OWN'"]);
    output(&env, &["do", &format!("sql p SELECT '{password}'")]);
    projector.until_text("hidden_password_2");
    output(&env, &["do", "shell p echo IN-SHELL-$((1+1))"]);
    projector.until_text("IN-SHELL-2");
    shared.sent_until("left out");
    // The new role is a detour, and the talk continues with it.
    projector.until_text(phrases::PUTS_CLUSTER_BACK);
    projector.keys("I");
    projector.until_text(phrases::SPACE_CONTINUES);
    projector.keys(" ");
    projector.until_text("Do commits wait?");
    projector.keys("H");
    let sent = shared.sent_until("HINT-TAKEN") + &shared.answer("GET /WORD", "127.0.0.1", "");
    assert!(!sent.contains("IN-SHELL"), "a shell command or its output went out");
    let dir = env.path().to_str().unwrap();

    for kept in [
        "NOTE-FOR-ME",
        "HINT-LEFT",
        "REASON-",
        "data-right",
        "MY-OWN",
        &password[..8],
        ".sock",
        dir,
        "<img",
    ] {
        assert!(!sent.contains(kept), "{kept} went out");
    }

    shared.answer("POST /WORD/say", "127.0.0.1", vote);
    shared.answer("POST /WORD/say", "127.0.0.1", vote);
    projector.until_text(&fill(phrases::VOTES_SO_FAR, &["1 vote"]));
    projector.keys("1");
    projector.until_text("1 ✔ No");
    let sent = shared.sent_until("REASON-AFTERWARDS");
    assert!(
        sent.find("REASON-AFTERWARDS") < sent.find("<meter"),
        "the result comes with the answer, and not before"
    );
    output(&env, &["share", "off"]);
    projector.until_no("viewer");
    assert!(TcpStream::connect(shared.at).is_err());
}

#[lab_test(short)]
fn pair_reports_being_stuck_and_then_its_solution() {
    let (Some(env), Some(theirs)) = (TestEnv::on(Backend::Process), TestEnv::on(Backend::Process)) else {
        return;
    };

    let mut projector = Terminal::start(&env, &["play", &lesson(&env, "shared", LESSON)], (100, 30));
    projector.until_text(phrases::SPACE_CONTINUES);
    projector.keys("U");
    projector.until_text(": share ");
    projector.keys("\x15");
    projector.keys("share 127.0.0.1:0");
    projector.until_text(": share 127.0.0.1:0");
    projector.keys("\r");
    let Shared { at, word } = Shared::on(&mut projector);
    let notes = Terminal::start(&env, &["notes"], (100, 30));
    let exercise = lesson(&theirs, "rule", EXERCISE);
    assert!(
        output(&theirs, &["play", &exercise, "--join", &format!("{at}/wrong")])
            .contains("must end with the access code")
    );

    let mut pair = Terminal::start(
        &theirs,
        &["play", &exercise, "--join", &format!("{at}/{word}")],
        (80, 24),
    );
    pair.until_text("pair 1");
    pair.until_text("Set a rule");
    pair.keys("u");
    notes.until_text("1 pair is stuck at text 1 of rule: pair 1");
    pair.until_text(phrases::YOUR_TURN);
    for command in ["sql p SELECT 'private'", "thaw s1", "sync any 1 (s1)"] {
        output(&theirs, &["do", command]);
    }

    notes.until_text("✔ goal reached by: sql p; sync any 1 (s1)");
    notes.until_no("stuck");
    projector.keys("U");
    projector.until_text(phrases::STOP_SHARING);
    projector.keys("\t");
    projector.until_text("✔ goal reached");
}
