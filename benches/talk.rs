//! Rehearsing a talk: how soon a saved change is on the screen, and how long going back takes.
//!
//! The first two cases run the program in a pseudo-terminal. The others measure its own work after an hour, on a real
//! lab's messages that are repeated for that long.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use pty_process::Size;
use pty_process::blocking::{Command, open};
use replab::app::text_screens::TextScreens;
use replab_model::cluster::messages::{Msg, Playback};
use replab_model::lessons::script::Script;
use replab_model::{Lab, Stamp, lock_ignoring_poison, update};
use replab_ui::{ColourMode, Shade, View};

use crate::common::{Bench, Goal, Run, Spread, ms, processes, program};
use crate::phrases;

const ROUNDS: usize = 30;
const HOUR_US: u64 = 3_600_000_000;
const TEXTS: usize = 60;
const SIZE: (u16, u16) = (120, 30);
const SAVE_MS: f64 = 300.0;
/// The shortest time between two frames.
const FRAME_MS: f64 = 33.0;

pub fn run() -> ExitCode {
    crate::common::run("talk", talk, async || {})
}

async fn talk(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    if bench.wants("terminal") {
        in_terminal(bench, dir.path())?;
    }
    if bench.wants("after an hour") {
        after_an_hour(bench, dir.path())?;
    }
    Ok(())
}

/// Every text ends with `words`.
fn talk_file(words: &str) -> String {
    let step = |number| format!("[[step]]\nsay = '# Slide {number} {words}'\nat = ['timeline']\n");
    "title = 'T'\nsummary = 'S'\n".to_owned() + &(1..=TEXTS).map(step).collect::<String>()
}

fn report_slowest(bench: &mut Bench, case: &str, values: &[f64], limit_ms: f64) {
    let spread = Spread::of(values);
    bench.report(case, &format!("{spread:.1} ms"));
    bench.goal(
        &format!("{case}, slowest / {limit_ms} ms"),
        spread.max / limit_ms,
        Goal::AtMost(1.0),
    );
}

fn in_terminal(bench: &mut Bench, dir: &Path) -> Run<()> {
    let file = dir.join("talk.toml");
    fs::write(&file, talk_file("first"))?;
    let (pty, pts) = open().map_err(|why| why.to_string())?;
    pty.resize(Size::new(SIZE.1, SIZE.0)).map_err(|why| why.to_string())?;
    let command = Command::new(program()?)
        .args(["play", "--runtime", "process", "--from", "2"])
        .arg(&file)
        .env("TERM", "xterm-256color")
        .env("XDG_CACHE_HOME", dir.join("cache"))
        .env("XDG_STATE_HOME", dir.join("state"));
    let mut lab = command.spawn(pts).map_err(|why| why.to_string())?;

    let pty = Arc::new(pty);
    let screen = Arc::new((Mutex::new(vt100::Parser::new(SIZE.1, SIZE.0, 0)), Condvar::new()));
    let (output, written) = (Arc::clone(&pty), Arc::clone(&screen));
    std::thread::spawn(move || {
        let mut bytes = [0; 16_384];
        while let Ok(count @ 1..) = (&*output).read(&mut bytes) {
            lock_ignoring_poison(&written.0).process(&bytes[..count]);
            written.1.notify_all();
        }
    });
    let until = |text: &str| -> Run<()> {
        let is_missing = |parser: &mut vt100::Parser| !parser.screen().contents().contains(text);
        let waited = screen
            .1
            .wait_timeout_while(lock_ignoring_poison(&screen.0), Duration::from_mins(1), is_missing);
        match waited {
            Ok((_, wait)) if !wait.timed_out() => Ok(()),
            _ => Err(format!("the screen never showed {text}").into()),
        }
    };

    let mut saves = Vec::new();
    let mut backs = Vec::new();
    let mut measure = || -> Run<()> {
        until(phrases::SPACE_CONTINUES)?;
        for round in 0..bench.rounds(ROUNDS) {
            // A person doesn't act in step with the frames.
            let think = || std::thread::sleep(Duration::from_millis(fastrand::u64(100..350)));
            think();
            let began = Instant::now();
            fs::write(&file, talk_file(&format!("version {round}.")))?;
            until(&format!("Slide 2 version {round}."))?;
            saves.push(ms(began));

            think();
            let began = Instant::now();
            (&*pty).write_all(b"\x1b[5~")?;
            until("Slide 1 ")?;
            backs.push(ms(began));
            (&*pty).write_all(b"\x1b[6~")?;
            until("Slide 2 ")?;
        }
        Ok(())
    };
    let measured = measure();
    let pid = rustix::process::Pid::from_child(&lab);
    _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
    lab.wait()?;
    measured?;

    report_slowest(bench, "terminal: saving", &saves, SAVE_MS);
    // A key that comes right after a frame waits for the next one, so only missing that one counts as slow.
    report_slowest(bench, "terminal: going back", &backs, 2.0 * FRAME_MS);
    Ok(())
}

fn parse(words: &str) -> Run<Script> {
    let lesson = replab_scenario::parse("talk", &talk_file(words)).map_err(|why| why.to_string())?;
    Ok(Script {
        interactive: true,
        ..lesson.script
    })
}

/// The presenter moves on once a minute.
fn after_an_hour(bench: &mut Bench, dir: &Path) -> Run<()> {
    let mut lab = Lab::default();
    let mut screens = TextScreens::default();
    let mut next_text_at = Stamp(0).plus_ms(61_000);
    for (at, mut msg) in crate::scrub::real(bench, dir, "100")?.until(HOUR_US) {
        if let Msg::Open(config) = &mut msg {
            config.script = Some(parse("first")?);
        }
        if at >= next_text_at {
            screens.copy(&lab);
            update(&mut lab, at, Msg::Play(Playback::Next));
            next_text_at = at.plus_ms(60_000);
        }
        update(&mut lab, at, msg);
        screens.follow(&lab);
    }

    let mut view = View::new(ColourMode::Full, Shade::Dark);
    view.size = SIZE;
    let mut time_until_drawn = |lab: &mut Lab, began: Instant, msg: Msg| {
        screens.copy(lab);
        update(lab, lab.shared.now, msg);
        let shown = screens.shown(lab);
        view.sync_with_lesson(&shown);
        std::hint::black_box(replab_ui::render_to_buffer(&shown, &view));
        (ms(began), shown.shared.now)
    };

    let mut saves = Vec::new();
    let mut backs = Vec::new();
    for round in 0..bench.rounds(ROUNDS) {
        let began = Instant::now();
        let playing = lab.shared.lesson().ok_or("no lesson")?;
        let revision = replab_scenario::revision_between(playing, &parse(&round.to_string())?, false);
        let msg = Msg::Revise(Box::new(revision.ok_or("no change")?));
        saves.push(time_until_drawn(&mut lab, began, msg).0);

        let (took, shown_time) = time_until_drawn(&mut lab, Instant::now(), Msg::Play(Playback::Back));
        if shown_time >= lab.shared.now {
            return Err("going back showed the live lab".into());
        }
        backs.push(took);
    }

    report_slowest(bench, "after an hour: reloading", &saves, FRAME_MS);
    report_slowest(bench, "after an hour: going back", &backs, FRAME_MS);
    Ok(())
}
