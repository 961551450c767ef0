//! Cleaning up after a killed replab.

use std::time::Instant;

use super::{LARGE, SMALL, coming_up};
use crate::kit::beside::Beside;
use crate::kit::house::{Ground, House};
use crate::kit::terminal::{DEADLINE, Terminal};

use rustix::process::Signal;

fn cleaned(house: &House) -> String {
    let cleaned = house.replab(&["clean"]).output().unwrap();
    assert!(cleaned.status.success(), "{cleaned:?}");
    String::from_utf8_lossy(&cleaned.stdout).into_owned()
}

/// The start screen lists leftovers last, and Enter removes them.
fn cleaned_from_the_menu(house: &House) -> String {
    let mut terminal = Terminal::start(house, &[], SMALL);
    terminal.until_text("Sandbox");
    terminal.keys("\x1b[F");
    terminal.until_text("Remove what earlier labs left");
    terminal.keys("\r");
    terminal.until_text("The leftovers of earlier labs are removed");
    let said = terminal.text();
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0, "{}", terminal.text());
    terminal.assert_restored();
    said
}

/// A standby is being copied: its card says so, or by now that it starts; then its container or its processes are there, too.
fn until_copied_to_s3(house: &House, terminal: &Terminal, lab: &str) {
    let spins = |before: &str| before.ends_with(|c: char| ('\u{2800}'..='\u{28ff}').contains(&c));
    let says = |s: &str, word: &str| s.match_indices(word).any(|(at, _)| spins(&s[..at]));
    terminal.until("a base backup", |s| (says(s, " pg_base") || says(s, " starting")).then_some(()));
    let end = Instant::now() + DEADLINE;
    let is_of_s3 = |one: &String| one.ends_with("/s3/data") || one.contains("-s3\"");
    while !house.remains(lab).iter().any(is_of_s3) {
        assert!(Instant::now() < end, "nothing of s3 is there:\n{}", terminal.text());
    }
}

/// Killed in the middle, it leaves a lab behind; `clean` or the start screen takes all of it, and nothing else.
fn killed_and_cleaned(ground: Ground) {
    let Some(house) = House::on(ground) else { return };
    let mut beside = Beside::start(&house, &["--standbys", "1"]);
    for (words, moment, size) in
        [(&["up", "--standbys", "8"][..], "bring-up", SMALL), (&["up"], "● live", SMALL), (&["up"], "add s3", LARGE)]
    {
        let mut terminal = Terminal::start(&house, words, size);
        let pid = terminal.pid();
        // The lab's first resource is still being created when the screen announces it.
        let reached = |s: &str| if moment == "bring-up" { coming_up(s) } else { s.contains("● live") };
        terminal.until(moment, |s| (reached(s) && !house.labs_of(pid).is_empty()).then_some(()));
        let labs = house.labs_of(pid);
        assert_eq!(labs.len(), 1, "{moment}: {labs:?}");
        if moment == "add s3" {
            terminal.command(moment);
            until_copied_to_s3(&house, &terminal, labs.first().unwrap());
        }
        terminal.signal(Signal::KILL);
        assert_eq!(terminal.exit(), 255);
        let stranger = house.stranger(labs.first().unwrap());
        let said = if moment == "● live" { cleaned_from_the_menu(&house) } else { cleaned(&house) };
        assert!(said.contains("removed"), "{said}");
        assert!(stranger.is_there(), "a stranger's thing was removed: {said}");
        stranger.remove();
        house.assert_gone(&labs);
    }
    assert!(beside.lives() && house.remains(&beside.lab).len() > 2, "the lab beside lost something");
    assert_eq!(beside.end(Signal::TERM), Some(143));
    house.assert_gone(&[beside.lab.clone()].into());
}

#[test]
fn what_a_killed_one_left_of_processes_is_cleaned() {
    killed_and_cleaned(Ground::Process);
}

#[test]
#[ignore = "long: the full set runs it"]
fn what_a_killed_one_left_in_docker_is_cleaned() {
    killed_and_cleaned(Ground::Docker(18));
}
