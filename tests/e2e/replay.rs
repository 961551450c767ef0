//! Recordings in the UI: a live lab rewound and resumed, and a recording shown where there is neither an engine nor
//! PostgreSQL.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output, Stdio};

use replab_data::nodes::topology::Topology;
use replab_data::outcome::{OpOutcome, OpOutput, Platform};
use replab_data::work::writer::WriterPlan;
use replab_data::{OpId, Stamp};
use replab_lab::messages::{LabConfig, Msg};
use replab_lesson::script::StepKind;
use replab_recording::{ChainLink, FORMAT, Header, RecordingChunk, encode_header};

use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::{Terminal, lsns};

const SIZE: (u16, u16) = (120, 40);

fn highest_lsn(screen: &str) -> Option<u64> {
    lsns(screen).into_iter().max()
}

/// Seconds on the clock that follows `word`.
fn clock(screen: &str, word: &str) -> Option<u64> {
    let after = screen.split_once(word)?.1.trim_start();
    let (minutes, seconds) = after.get(..5)?.split_once(':')?;
    Some(minutes.parse::<u64>().ok()? * 60 + seconds.parse::<u64>().ok()?)
}

/// There and back: the clock and the LSNs go back while the lab continues, no action runs in the past, and `t` returns
/// to now.
#[lab_test(ci)]
fn a_live_lab_is_rewound_and_resumed() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    // Only a wide sandbox shows LSNs.
    let mut terminal = Terminal::start(&env, &["up"], (160, 45));
    // Counted from here: the clock began with the startup, in whose time there is nothing to see yet.
    let up = terminal.until("a live lab", |s| highest_lsn(s).and(clock(s, phrases::LIVE)));
    terminal.until("seven seconds", |s| (clock(s, phrases::LIVE)? >= up + 7).then_some(()));
    let now = terminal.until("an LSN", highest_lsn);
    terminal.keys("t");
    terminal.until("the past", |s| (clock(s, "◀ the past")? <= up + 5).then_some(()));
    terminal.keys("?");
    terminal.until_text(phrases::TIME_TRAVEL);
    terminal.until_text("five seconds back");
    terminal.keys("\x1b");
    terminal.until_no(phrases::TIME_TRAVEL);
    terminal.until("an older LSN", |s| (highest_lsn(s)? < now).then_some(()));
    terminal.keys("f");
    terminal.until_text(phrases::VIEWING_PAST);
    terminal.keys("\x1b[D");
    let there = terminal.until("five seconds earlier", |s| {
        clock(s, "◀ the past").filter(|at| *at <= up + 2)
    });
    terminal.keys(" ");
    terminal.until("the clock to advance", |s| {
        (clock(s, phrases::REPLAY_PLAYING)? > there).then_some(())
    });
    terminal.keys("t");
    terminal.until("now", |s| {
        (clock(s, phrases::LIVE)? >= up + 7 && highest_lsn(s)? > now).then_some(())
    });
    let labs = env.labs_of(terminal.pid());
    terminal.keys("q");
    terminal.until_text(phrases::DESTROY_LAB);
    terminal.keys("\r");
    assert_eq!(terminal.exit(), 0);
    env.assert_gone(&labs);
}

/// `replab replay` where nothing is installed: no engine answers, and no program is found.
fn replay(env: &TestEnv, words: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    command
        .arg("replay")
        .args(words)
        .env("DOCKER_HOST", "unix:///nowhere")
        .env("PATH", "");
    command.envs(env.env()).output().unwrap()
}

/// Without a terminal and without arguments the first lesson plays. Its recording prints the same where nothing is
/// installed.
#[lab_test(short)]
fn lesson_01_autoplays_and_replays_without_a_runtime() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("lesson.replab");
    let file = file.to_str().unwrap();
    let played = env.replab(&["--record", file]).stdin(Stdio::null()).output().unwrap();
    assert!(played.status.success(), "{played:?}");
    let again = replay(&env, &[file, "--headless"]);
    assert_eq!(String::from_utf8_lossy(&again.stderr), "");
    let then = String::from_utf8(played.stdout).unwrap();
    let now = String::from_utf8(again.stdout).unwrap();

    for part in [
        "# One primary, two standbys",
        "ok         s2's link: streaming, after",
        "# What to remember",
    ] {
        assert!(then.contains(part), "no {part} in\n{then}");
    }

    assert!(
        !then.contains('\x1b') && played.stderr.iter().all(|byte| *byte != 0x1b),
        "a pipe gets no escape sequences"
    );

    // Phases of making a template pass too quickly to be the same lines; everything with a time is.
    let lines = |text: &str| {
        text.lines()
            .filter(|l| l.contains("s  "))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(lines(&now), lines(&then));
    assert_eq!(now.lines().last(), then.lines().last());

    let nowhere = [("DOCKER_HOST", "unix:///nowhere"), ("PATH", "")];
    let mut terminal = Terminal::start_in(&env, &nowhere, &["replay", file], SIZE);
    terminal.until_text(phrases::FIRST_LESSON);
    terminal.keys("A");
    terminal.until_text(phrases::REPLAY_PLAYING);
    terminal.keys("\x1b[F");
    terminal.until_text(phrases::REPLAY_PAUSED);
    terminal.keys("k");
    terminal.until_text(phrases::RECORDING_IS_READ_ONLY);
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0);
    terminal.assert_restored();

    let bytes = std::fs::read(file).unwrap();
    std::fs::write(file, &bytes[..bytes.len() * 2 / 3]).unwrap();
    let cut = replay(&env, &[file, "--headless"]);
    let printed = String::from_utf8_lossy(&cut.stderr);
    assert!(
        printed.contains("is damaged: ") && cut.status.code() == Some(1),
        "{printed}"
    );
    let shown = String::from_utf8(cut.stdout).unwrap();
    assert!(
        lines(&then).starts_with(&lines(&shown)) && !lines(&shown).is_empty(),
        "{shown}"
    );
}

/// The members of an untrusted recording with terminal control sequences. `check` rejects them in a lesson file, but
/// recordings aren't validated.
fn hostile() -> Vec<Vec<u8>> {
    let hostile = "red \x1b[31m\x1b]0;title\x07 \u{9b}2J turned \u{202e}round\u{2066} over\rwritten";
    let mut script = replab_scenario::load("01").unwrap().script;
    for step in &mut script.steps {
        step.name.push_str(hostile);
        match &mut step.kind {
            StepKind::Say(text) => text.push_str(hostile),
            StepKind::Ask(question) => question.choices.iter_mut().for_each(|choice| choice.push_str(hostile)),
            _ => {}
        }
    }

    script.title.push_str(hostile);
    script.steps[0].chapter = Some(hostile.to_owned());
    let opening = LabConfig {
        lab: "lab".into(),
        runtime: "fake".into(),
        source: hostile.into(),
        topology: Topology::primary_with_standbys(1),
        script: Some(script),
        read_only: false,
        writer: WriterPlan::default(),
        readers: None,
        disk_floor: 0,
        dump_directory: None,
        old_rules: None,
    };

    let up = OpOutput::BroughtUp {
        ms: 500,
        postgres: hostile.into(),
        system_identifier: 7,
        others: Vec::new(),
        samples: Vec::new(),
        platform: Platform::default(),
    };

    let done = Msg::Done(
        OpId(0),
        OpOutcome {
            result: Ok(up),
            steps: vec![replab_data::ExactStep::Note(hostile.into())],
        },
    );

    let header = Header {
        replab_recording: FORMAT,
        lab: hostile.into(),
        title: Some(hostile.into()),
        ..Header::default()
    };
    let mut part = RecordingChunk::default();
    for (at, msg) in [(0, Msg::Open(Box::new(opening))), (500_000, done), (900_000, Msg::Tick)] {
        part.push(Stamp(at), &msg).unwrap();
    }

    let head = encode_header(&header);
    let mut chain = ChainLink::after_header(&head);
    let (_, messages) = part.take_compressed(0, &chain).unwrap();
    chain.advance_past(&messages);
    vec![head, messages, chain.encode_end_of_recording()]
}

#[lab_test]
fn control_sequences_in_recordings_are_escaped() {
    let env = TestEnv::prepared(Backend::Process);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ho\u{202e}st\x1b[31mile.replab");
    std::fs::write(&file, hostile().concat()).unwrap();
    let harmless = |bytes: &[u8]| {
        let text = String::from_utf8(bytes.to_vec()).unwrap();
        let risky = |c: &char| (c.is_control() && *c != '\n') || "\u{202e}\u{2066}".contains(*c);
        assert_eq!(text.chars().find(risky), None, "{text:?}");
        text
    };
    let shown = replay(&env, &[file.to_str().unwrap(), "--headless"]);
    assert!(
        harmless(&shown.stdout).contains("\\u{1b}[31m"),
        "it is shown, not left out"
    );
    harmless(&shown.stderr);
    let cut = dir.path().join("cut\u{202e}\x1b.replab");
    std::fs::write(&cut, hostile()[..2].concat()).unwrap();
    let shown = replay(&env, &[cut.to_str().unwrap(), "--headless"]);
    assert!(harmless(&shown.stderr).contains("has no end") && shown.status.code() == Some(1));
    harmless(&shown.stdout);
    let checked = Command::new(env!("CARGO_BIN_EXE_replab"))
        .arg("check")
        .arg(&file)
        .output()
        .unwrap();
    harmless(&checked.stderr);
}

/// One of format 1 among the kept ones is listed, shown and exported, and its file stays as it is.
#[lab_test(ci)]
fn saved_format_1_recording_is_shown() {
    let env = TestEnv::prepared(Backend::Process);
    let dir = env.dirs().state.join("recordings");
    std::fs::create_dir_all(&dir).unwrap();
    let old = "tests/recordings/format-1/23-split-brain.replab";
    let kept = dir.join("49f8d69a.replab");
    std::fs::copy(old, &kept).unwrap();
    let replab = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
        let out = command
            .args(words)
            .env("DOCKER_HOST", "unix:///nowhere")
            .envs(env.env())
            .output()
            .unwrap();
        assert!(out.status.success() && out.stderr.is_empty(), "{words:?}: {out:?}");
        String::from_utf8(out.stdout).unwrap()
    };

    for (words, part) in [
        (
            &["list", "--recordings"][..],
            "49f8d69a  2026-11-28 19:51     docker   Split brain",
        ),
        (&["replay", "--headless"], "promote s1"),
        (&["export", "49f8d69a", "--svg", "60s", "-o", "-"], "<svg"),
    ] {
        let printed = replab(words);
        assert!(printed.contains(part), "{words:?}: {printed}");
    }

    assert!(std::fs::read(old).unwrap() == std::fs::read(kept).unwrap());
}

#[lab_test]
fn unreadable_recording_is_named_in_the_list() {
    let env = TestEnv::prepared(Backend::Process);
    let dir = env.dirs().state.join("recordings");
    std::fs::create_dir_all(&dir).unwrap();
    let newer = Header {
        replab_recording: FORMAT + 1,
        ..Header::default()
    };
    std::fs::write(dir.join("00000001.replab"), encode_header(&newer)).unwrap();
    std::fs::write(dir.join("00000002.replab"), "").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    let out = command.args(["list", "--recordings"]).envs(env.env()).output().unwrap();
    let listed = String::from_utf8_lossy(&out.stdout);
    let printed = String::from_utf8_lossy(&out.stderr);
    assert!(
        out.status.success() && listed.contains(phrases::FIRST_LESSON) && !listed.contains("0000000"),
        "{listed}"
    );
    assert!(
        printed.contains("00000001.replab: it has format") && printed.contains("00000002.replab: it is not"),
        "{printed}"
    );
}

#[lab_test]
fn replay_errors_are_reported() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for (file, part) in [
        ("/nowhere/x.replab", "can't read"),
        ("/etc/passwd", "not a replab recording"),
    ] {
        let out = replay(&env, &[file]);
        let printed = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(2) && printed.contains(part), "{printed}");
    }
}

#[lab_test]
fn record_backs_up_and_replaces_a_recording_only_once_the_lab_has_started() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let earlier = include_bytes!("../recordings/format-2/by-hand.replab");
    let file = env.path().join("a.replab");
    let backup = env.path().join("a.backup-1.replab");
    std::fs::write(&file, earlier).unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o644)).unwrap();
    let lesson = "title = 'T'\nsummary = 'S'\ncluster.standbys = 0\nstep = [{ say = 'Hello.' }]";
    std::fs::write(env.path().join("l.toml"), lesson).unwrap();
    let play = |setting: &str| {
        let mut replab = env.replab(&["play", "l.toml", "--headless", "--record", "a.replab", "--set", setting]);
        replab.current_dir(env.path()).output().unwrap()
    };

    // Only the server knows that this value is invalid.
    let failed = play("timezone=Nowhere");
    assert_eq!(failed.status.code(), Some(4), "{failed:?}");
    assert!(std::fs::read(&file).unwrap() == earlier && !backup.exists());

    assert!(play("timezone=UTC").status.success());
    let (index, _) = replab_recording::RecordingIndex::load(&std::fs::read(&file).unwrap()).unwrap();
    assert_eq!((index.header.title.as_deref(), index.damage), (Some("T"), None));
    assert!(std::fs::read(&backup).unwrap() == earlier);
    for file in [file, backup] {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
