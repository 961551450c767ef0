//! Editing a talk while it is playing, going back in it, and replaying it.

use std::fs;

use super::leave;
use super::lecture::{PAGE_DOWN, PAGE_UP};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::screen::text_number;
use crate::support::terminal::Terminal;

const TALK: &str = r#"
title = "Seats"
summary = "Two bookings"
cluster = { standbys = 1 }
writer = { clients = 0 }
step = [
    { do = ["sql primary CREATE TABLE seats AS SELECT 1000 + 111 AS free", "watch TABLE seats"] },
    { say = "Opening", at = ["rows"] },
    { do = "sql primary UPDATE seats SET free = 2000 + 222" },
    { say = "Middle", at = ["rows"] },
    { do = "kill s1" },
    { say = "Closing", at = ["rows"] },
]"#;
const SIZE: (u16, u16) = (100, 28);

fn until_waiting_with(terminal: &Terminal, parts: &[&str]) -> String {
    terminal.until(&format!("{parts:?}"), |screen| {
        let has_all = parts.iter().all(|part| screen.contains(part));
        (has_all && !screen.contains(phrases::REBUILDING)).then(|| screen.to_owned())
    })
}

#[lab_test(ci)]
fn a_saved_talk_changes_the_screen_and_its_recording_replays() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let [file, swap, recording, marker] =
        ["talk.toml", "talk.swp", "talk.replab", "ran"].map(|name| env.path().join(name));
    let [file_name, recording_name] = [&file, &recording].map(|path| path.to_str().unwrap());
    fs::write(&file, TALK).unwrap();
    let mut terminal = Terminal::start(
        &env,
        &["class", file_name, "--from", "2", "--record", recording_name],
        SIZE,
    );
    until_waiting_with(&terminal, &["Middle", "2222", phrases::SPACE_CONTINUES]);

    // In place, and by renaming.
    fs::write(&file, TALK.replace("Middle", "Centre")).unwrap();
    until_waiting_with(&terminal, &["Centre", "2222", phrases::SPACE_CONTINUES]);
    let talk = TALK.replace("Middle", "Halfway").replace("Opening", "Welcome");
    fs::write(&swap, &talk).unwrap();
    fs::rename(&swap, &file).unwrap();
    until_waiting_with(&terminal, &["Halfway", phrases::SPACE_CONTINUES]);

    // Neither an invalid file nor one that needs consent is played.
    fs::write(&file, format!("{talk}\noops")).unwrap();
    until_waiting_with(&terminal, &["Halfway", phrases::FILE_ERROR, "talk.toml:14:"]);
    fs::write(
        &file,
        talk.replace("kill s1", &format!("shell p touch {}", marker.display())),
    )
    .unwrap();
    until_waiting_with(&terminal, &["Halfway", phrases::FILE_ERROR, "--allow-shell"]);
    terminal.keys(PAGE_DOWN);
    until_waiting_with(&terminal, &["Closing", "s1 down", phrases::SPACE_CONTINUES]);
    assert!(!marker.exists());

    // The first text was only passed by `--from`.
    terminal.keys(PAGE_UP);
    assert!(!until_waiting_with(&terminal, &["Halfway", "2222", phrases::REREADING]).contains("s1 down"));
    terminal.keys(PAGE_UP);
    assert!(!until_waiting_with(&terminal, &["Welcome", "1111"]).contains("2222"));
    terminal.keys("\x1b");
    until_waiting_with(&terminal, &["Closing", "s1 down", phrases::LIVE]);

    fs::write(&file, talk.replace("2000 + 222", "3000 + 333")).unwrap();
    assert!(!until_waiting_with(&terminal, &["Closing", "2222", phrases::REPLAYS_STEPS]).contains(phrases::FILE_ERROR));
    terminal.keys(" ");
    until_waiting_with(&terminal, &["Closing", "3333", phrases::SPACE_CONTINUES]);
    terminal.keys(PAGE_UP);
    until_waiting_with(&terminal, &["Halfway", "3333", phrases::REREADING]);
    leave(&env, &mut terminal);

    let page = env.path().join("talk.html");
    for words in [
        &["replay", recording_name, "--headless"][..],
        &["export", recording_name, "--page", page.to_str().unwrap()],
    ] {
        let output = env.replab(words).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[lab_test(extended)]
fn a_talk_with_another_cluster_opens_a_new_lab_at_the_same_text() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let file = env.path().join("talk.toml");
    fs::write(&file, TALK).unwrap();
    let mut terminal = Terminal::start(&env, &["play", file.to_str().unwrap()], SIZE);
    until_waiting_with(&terminal, &["Opening", phrases::SPACE_CONTINUES]);
    terminal.keys(PAGE_DOWN);
    until_waiting_with(&terminal, &["Middle", phrases::SPACE_CONTINUES]);

    let first_lab = env.labs_of(terminal.pid());
    fs::write(&file, TALK.replace("standbys = 1", "standbys = 2")).unwrap();
    terminal.until_text(phrases::OPENS_NEW_LAB);
    terminal.keys(" ");
    until_waiting_with(&terminal, &["Middle", "s2", "2222", phrases::SPACE_CONTINUES]);
    env.assert_gone(&first_lab);
    leave(&env, &mut terminal);
}

#[lab_test(extended)]
fn a_remote_goes_text_by_text_through_the_recording_of_a_headless_run() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let [file, recording] = ["talk.toml", "talk.replab"].map(|name| env.path().join(name).display().to_string());
    fs::write(&file, TALK).unwrap();
    let played = env
        .replab(&["play", &file, "--headless", "--record", &recording])
        .output();
    assert!(played.unwrap().status.success());

    let mut terminal = Terminal::start(&env, &["replay", &recording], SIZE);
    until_waiting_with(&terminal, &["Opening", "1111"]);
    for (key, number, part) in [(PAGE_DOWN, 2, "2222"), (" ", 3, "s1 down"), (PAGE_UP, 2, "Middle")] {
        terminal.keys(key);
        assert_eq!(text_number(&until_waiting_with(&terminal, &[part])), Some(number));
    }
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0);
}
