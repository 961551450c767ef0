//! Screenshots of the main screens for the docs, taken from the program in a terminal.
//! `cargo test --test postgres -- --ignored pictures_of_the_main_screens` retakes them.

use std::path::Path;
use std::time::Duration;

use ratatui::buffer::Buffer;
use replab_ui::{ColourMode, Shade, Theme};

use crate::support::env::{Backend, TestEnv};
use crate::support::terminal::Terminal;

const SIZE: (u16, u16) = (120, 36);
const COLOURS: [(&str, &str); 2] = [("COLORTERM", "truecolor"), ("TERM", "xterm-256color")];

/// Saves the screen once it is stable, because output arrives in chunks.
fn save(terminal: &Terminal, name: &str) {
    let mut before = terminal.picture();
    loop {
        std::thread::sleep(Duration::from_millis(100));
        let now = terminal.picture();
        if now == before {
            break;
        }
        before = now;
    }

    write(&before, name);
}

fn write(screen: &Buffer, name: &str) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/pictures");
    let picture = replab_ui::render_svg(screen, &Theme::new(ColourMode::Full, Shade::Dark));
    std::fs::write(dir.join(name).with_extension("svg"), picture).unwrap();
}

/// The lab and the lessons, each where there is something to see.
#[lab_test]
#[ignore = "writes docs/pictures"]
fn pictures_of_the_main_screens() {
    let env = TestEnv::on(Backend::Docker(18)).expect("a Docker engine");
    let start = |words: &[&str]| Terminal::start_in(&env, &COLOURS, words, SIZE);

    let mut menu = start(&[]);
    menu.until_text("First steps");
    save(&menu, "screen-start");
    menu.keys("q");
    menu.exit();

    let mut lab = start(&["up"]);
    lab.until_text("streaming");
    lab.command("sync first 1 (s1, s2)");
    lab.command("freeze s1");
    lab.until_text("Commits waiting: 4");
    save(&lab, "screen-lab");
    lab.command("thaw s1");
    lab.command("sync off");
    lab.command("cut p | s1 s2");
    lab.until_text("silent");
    lab.command("kill p");
    lab.command("promote s1");
    lab.until_text("tl 2");
    lab.command("verify");
    lab.until_text("are not on s1");
    lab.keys("V");
    lab.until_text("still on this node");
    save(&lab, "screen-verdict");
    drop(lab);

    let mut lesson = start(&["play", "08"]);
    lesson.until_text("Your turn");
    lesson.keys(" ");
    lesson.until_text("s1 is synchronous now");
    lesson.until_text("Space  continues");
    lesson.keys(" ");
    lesson.until_text("if need be");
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
    save(&mesh, "screen-primaries");
}
