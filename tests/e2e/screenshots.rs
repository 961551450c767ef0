//! Screenshots of the main screens for the docs, taken from the program in a terminal.
//! `cargo test --test postgres -- --ignored pictures_of_the_main_screens` retakes them.

use std::path::Path;
use std::time::Duration;

use ratatui::buffer::Buffer;
use replab_ui::{ColourMode, Shade, Theme};

use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

const SIZE: (u16, u16) = (120, 30);
const LESSON_SIZE: (u16, u16) = (120, 36);
const COLOURS: [(&str, &str); 2] = [("COLORTERM", "truecolor"), ("TERM", "xterm-256color")];
/// The animation has a picture of every other second, from this one on.
const FRAME_S: u32 = 2;
const FIRST_FRAME_S: u32 = 10;

/// The screen once it is stable, because output arrives in chunks.
fn stable_picture(terminal: &Terminal) -> Buffer {
    let mut before = terminal.picture();
    loop {
        std::thread::sleep(Duration::from_millis(100));
        let now = terminal.picture();
        if now == before {
            return now;
        }
        before = now;
    }
}

fn theme() -> Theme {
    Theme::new(ColourMode::Full, Shade::Dark)
}

fn save(terminal: &Terminal, name: &str) {
    write(&replab_ui::render_svg(&stable_picture(terminal), &theme()), name);
}

fn write(svg: &str, name: &str) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/pictures");
    std::fs::write(dir.join(name).with_extension("svg"), svg).unwrap();
}

/// The README's animation, in real time: a synchronous standby freezes and blocks commits, and later replaces the
/// primary without a loss.
fn save_animation(mut lab: Terminal) {
    lab.until_text(phrases::LIVE);
    lab.keys("X");

    // What is typed after each picture.
    let story = ["S", ":freeze s1", "", ":thaw s1", "k", "", "O", "", "", ""];
    let mut frames = Vec::new();
    for (second, keys) in (FIRST_FRAME_S..).step_by(FRAME_S as usize).zip(story) {
        lab.until_text(&format!("live 00:{second}"));
        frames.push(stable_picture(&lab));
        match keys.strip_prefix(':') {
            Some(command) => lab.command(command),
            None => lab.keys(keys),
        }
    }
    lab.until_text("nothing was lost");

    write(&replab_ui::animated_svg(&frames, &theme(), FRAME_S), "sandbox");
}

/// The lab and the lessons, each where there is something to see.
#[lab_test(manual)]
fn pictures_of_the_main_screens() {
    let env = TestEnv::on(Backend::Docker(18)).expect("a Docker engine");
    let start = |words: &[&str]| Terminal::start_in(&env, &COLOURS, words, SIZE);

    let mut menu = Terminal::start_anywhere(&env, &COLOURS, &[], (80, 24));
    menu.until_text(phrases::FIRST_LESSON);
    save(&menu, "screen-start");
    menu.resize(160, 45);
    menu.until_text("Preview");
    menu.keys("26");
    menu.until_text("replab play 26");
    save(&menu, "screen-lessons");
    menu.keys("q");
    menu.exit();

    save_animation(start(&["up"]));

    let mut lab = start(&["up"]);
    lab.until_text("live 00:08");
    lab.command("sync first 1 (s1, s2)");
    lab.until_text("live 00:14");
    lab.command("freeze s1");
    lab.until_text("BLOCKED for 5 s");
    save(&lab, "screen-lab");
    lab.command("thaw s1");
    lab.command("sync off");
    lab.until_text("live 00:24");
    lab.command("cut p | s1 s2");
    lab.until_text("live 00:29");
    lab.command("kill p");
    lab.until_text("live 00:32");
    lab.command("failover");
    lab.until_text("live 00:37");
    lab.command("verify");
    lab.until_text("p may still have them");
    save(&lab, "screen-failover");
    lab.keys("V");
    lab.until_text("still on this node");
    save(&lab, "screen-verdict");
    drop(lab);

    let mut lesson = Terminal::start_in(&env, &COLOURS, &["play", "08"], LESSON_SIZE);
    lesson.until_text(phrases::SPACE_CONTINUES);
    lesson.keys(" ");
    lesson.until_text(phrases::YOUR_TURN);
    lesson.keys(" ");
    lesson.until_text("s1 is synchronous now");
    lesson.until_text(phrases::SPACE_CONTINUES);
    lesson.keys(" ");
    lesson.until_text("as long as s1 stays down");
    save(&lesson, "screen-question");
    drop(lesson);

    let mut mesh = start(&["up", "--masters", "3"]);
    mesh.until("a streaming subscription", |s| {
        s.split("a → b")
            .skip(1)
            .any(|rest| rest.trim_start().starts_with("streaming"))
            .then_some(())
    });
    mesh.command("conflict update-update a b");
    mesh.until_text("diverged");
    mesh.until_no("diverged");
    save(&mesh, "screen-primaries");
}
