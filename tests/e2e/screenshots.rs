//! Screenshots of the main screens for the docs, taken from the program in a terminal.
//! `cargo test --test postgres -- --ignored pictures_of_the_main_screens` retakes them.

use std::path::Path;
use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Clear, Widget};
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

/// Waits until the lab's clock has reached `second`. After a slow start, it may never show that very second.
fn until_second(terminal: &Terminal, second: u32) {
    let wanted = format!("{:02}:{:02}", second / 60, second % 60);
    terminal.until(&wanted, |screen| {
        let clock = screen.split_once("live ")?.1.get(..wanted.len())?;
        (clock >= wanted.as_str()).then_some(())
    });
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

/// Replaces a picture's last line with the keys that were pressed, and what they do.
fn with_caption(mut picture: Buffer, keys: &str, meaning: &str) -> Buffer {
    let line = picture.area.rows().next_back().unwrap();
    let keys = Span::styled(format!("  {keys}  "), theme().badge_info);
    let meaning = Span::styled(format!("  {meaning}"), theme().strong);
    Clear.render(line, &mut picture);
    picture.set_style(line, theme().base);
    Line::from(vec![keys, meaning]).centered().render(line, &mut picture);
    picture
}

/// The README's animation, in real time: one row reaches every server, and the next one is lost in a failover.
fn save_animation(mut lab: Terminal) {
    lab.until_text(phrases::LIVE);
    lab.keys("X");

    // What is typed, what it does, and for how many pictures that is shown.
    let story = [
        ("1", "writes a row, which reaches every server", 1),
        (":cut p | s1 s2", "cuts the primary off from its standbys", 2),
        ("1", "writes another row, which only the primary has", 2),
        ("k", "kills the primary", 1),
        ("O", "fails over to a standby", 2),
        ("v", "counts the lost writes", 2),
    ];
    let mut seconds = (FIRST_FRAME_S..).step_by(FRAME_S as usize);
    let mut await_next_second = |lab: &Terminal| until_second(lab, seconds.next().unwrap());
    await_next_second(&lab);

    let mut frames = Vec::new();
    for (keys, meaning, pictures) in story {
        match keys.strip_prefix(':') {
            Some(command) => lab.command(command),
            None => lab.keys(keys),
        }
        for _ in 0..pictures {
            await_next_second(&lab);
            frames.push(with_caption(stable_picture(&lab), keys, meaning));
        }
    }
    lab.until_text("your row is lost");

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
    until_second(&lab, 8);
    lab.command("sync first 1 (s1, s2)");
    until_second(&lab, 14);
    lab.command("freeze s1");
    lab.until_text("BLOCKED for 5 s");
    save(&lab, "screen-lab");
    lab.command("thaw s1");
    lab.command("sync off");
    until_second(&lab, 24);
    lab.command("cut p | s1 s2");
    until_second(&lab, 29);
    lab.command("kill p");
    until_second(&lab, 32);
    lab.command("failover");
    until_second(&lab, 37);
    lab.command("verify");
    lab.until_text("p may still have them");
    save(&lab, "screen-failover");
    lab.keys("V");
    lab.until_text("still on this node");
    save(&lab, "screen-verdict");
    drop(lab);

    let mut lesson = Terminal::start_in(&env, &COLOURS, &["play", "08"], LESSON_SIZE);
    lesson.until_text(phrases::YOUR_TURN);
    lesson.keys(" ");
    lesson.until_text("s1 is synchronous now");
    lesson.until_text(phrases::SPACE_CONTINUES);
    lesson.keys(" ");
    lesson.until_text("as long as s1 stays down");
    save(&lesson, "screen-question");
    drop(lesson);

    let mut mesh = start(&["up", "--masters", "3"]);
    until_second(&mesh, 12);
    mesh.command("conflict update-update a b");
    mesh.until_text("stays different");
    until_second(&mesh, 20);
    save(&mesh, "screen-primaries");
    drop(mesh);

    let mut replicas = start(&["up", "--readers", "2"]);
    until_second(&replicas, 10);
    replicas.command("set recovery_min_apply_delay 500ms on s1");
    until_second(&replicas, 20);
    save(&replicas, "screen-readers");
}
