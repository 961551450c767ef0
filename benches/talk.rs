//! Rehearsing a talk: how soon a saved change is on the screen, and how long going back takes.
//!
//! The first two cases run the program in a pseudo-terminal. The others measure its own work after an hour, on a real
//! lab's messages that are repeated for that long.

use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use pty_process::blocking::Command;
use replab::app::text_screens::TextScreens;
use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_lesson::playback::Playback;
use replab_lesson::script::ScriptFile;
use replab_ui::{ColourMode, Shade, View};

use crate::common::terminal::{FRAME_MS, SIZE, Terminal, think};
use crate::common::{Bench, Goal, Run, Spread, ms, processes, program};
use crate::phrases;

const ROUNDS: usize = 30;
const HOUR_US: u64 = 3_600_000_000;
const TEXTS: usize = 60;
const SAVE_MS: f64 = 300.0;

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
    let command = Command::new(program()?)
        .args(["play", "--runtime", "process", "--from", "2"])
        .arg(&file)
        .env("XDG_CACHE_HOME", dir.join("cache"))
        .env("XDG_STATE_HOME", dir.join("state"));
    let lab = Terminal::start(command)?;

    let mut saves = Vec::new();
    let mut backs = Vec::new();
    lab.until_text(phrases::SPACE_CONTINUES)?;
    for round in 0..bench.rounds(ROUNDS) {
        think();
        let began = Instant::now();
        fs::write(&file, talk_file(&format!("version {round}.")))?;
        lab.until_text(&format!("Slide 2 version {round}."))?;
        saves.push(ms(began));

        think();
        let began = Instant::now();
        lab.send("\x1b[5~")?;
        lab.until_text("Slide 1 ")?;
        backs.push(ms(began));
        lab.send("\x1b[6~")?;
        lab.until_text("Slide 2 ")?;
    }

    report_slowest(bench, "terminal: saving", &saves, SAVE_MS);
    // A key that comes right after a frame waits for the next one, so only missing that one counts as slow.
    report_slowest(bench, "terminal: going back", &backs, 2.0 * FRAME_MS);
    Ok(())
}

fn parse(words: &str) -> Run<ScriptFile> {
    let lesson = replab_scenario::parse("talk", &talk_file(words)).map_err(|why| why.to_string())?;
    Ok(ScriptFile {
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
        let playing = lab.lesson().ok_or("no lesson")?;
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
