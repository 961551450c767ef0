//! Cleaning up after a killed replab.

use std::time::Instant;

use rustix::process::Signal;

use super::{LARGE, SMALL, is_starting, leave};
use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::{DEADLINE, Terminal};

fn cleaned(env: &TestEnv) -> String {
    let cleaned = env.replab(&["clean"]).output().unwrap();
    assert!(cleaned.status.success(), "{cleaned:?}");
    String::from_utf8_lossy(&cleaned.stdout).into_owned()
}

/// The start screen lists leftovers last, and Enter removes them.
fn cleaned_from_the_menu(env: &TestEnv) -> String {
    let mut terminal = Terminal::start(env, &[], SMALL);
    terminal.until_text(phrases::OPEN_SANDBOX);
    terminal.keys("\x1b[F");
    terminal.until_text("Remove leftovers of earlier labs");
    terminal.keys("\r");
    terminal.until_text("Removed the leftovers of earlier labs");
    let printed = terminal.text();
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0, "{}", terminal.text());
    terminal.assert_restored();
    printed
}

/// A standby is being copied: its card says so, or by now that it starts; then its container or its processes are
/// there, too.
fn until_copied_to_s3(env: &TestEnv, terminal: &Terminal, lab: &str) {
    let spins = |before: &str| before.ends_with(|c: char| ('\u{2800}'..='\u{28ff}').contains(&c));
    let says = |s: &str, word: &str| s.match_indices(word).any(|(at, _)| spins(&s[..at]));
    terminal.until("a base backup", |s| {
        (says(s, " pg_base") || says(s, " starting")).then_some(())
    });
    let end = Instant::now() + DEADLINE;
    let is_of_s3 = |one: &String| one.ends_with("/s3/data") || one.contains("-s3\"");
    while !env.leftovers(lab).iter().any(is_of_s3) {
        assert!(Instant::now() < end, "nothing of s3 is there:\n{}", terminal.text());
    }
}

/// Killed in the middle, it leaves a lab behind; `clean` or the start screen takes all of it, and nothing else.
fn killed_and_cleaned(backend: Backend) {
    let _turn = crate::support::env::lock_leftovers();
    let Some(env) = TestEnv::on(backend) else { return };
    let mut running = BackgroundLab::start(&env, &["--standbys", "1"]);
    for (words, moment, size) in [
        (&["up", "--standbys", "8"][..], "bring-up", SMALL),
        (&["up"], phrases::LIVE, SMALL),
        (&["up"], "add s3", LARGE),
    ] {
        let mut terminal = Terminal::start(&env, words, size);
        let pid = terminal.pid();

        // The lab's first resource is still being created when the screen announces it.
        let reached = |s: &str| {
            if moment == "bring-up" {
                is_starting(s)
            } else {
                s.contains(phrases::LIVE)
            }
        };
        terminal.until(moment, |s| (reached(s) && !env.labs_of(pid).is_empty()).then_some(()));
        let labs = env.labs_of(pid);
        assert_eq!(labs.len(), 1, "{moment}: {labs:?}");
        if moment == "add s3" {
            terminal.command(moment);
            until_copied_to_s3(&env, &terminal, labs.first().unwrap());
        }

        terminal.signal(Signal::KILL);
        assert_eq!(terminal.exit(), 255);
        if moment == phrases::LIVE {
            let mut next = Terminal::start(&env, &["up", "--standbys", "0"], SMALL);
            next.until_text(phrases::LIVE);
            next.until_text("servers of an earlier lab are still running; `replab clean` removes them");
            leave(&env, &mut next);
        }

        let decoy = env.decoy(labs.first().unwrap());
        let printed = if moment == phrases::LIVE {
            cleaned_from_the_menu(&env)
        } else {
            cleaned(&env)
        };
        assert!(printed.to_lowercase().contains("removed"), "{printed}");
        assert!(decoy.exists(), "an unrelated resource was removed: {printed}");
        decoy.remove();
        env.assert_gone(&labs);
    }

    assert!(
        running.is_running() && env.leftovers(&running.lab).len() > 2,
        "clean damaged the running lab"
    );
    assert_eq!(running.terminate(Signal::TERM), Some(143));
    env.assert_gone(&[running.lab.clone()].into());
}

#[lab_test(ci, servers = 6)]
fn leftover_processes_are_cleaned() {
    killed_and_cleaned(Backend::Process);
}

#[lab_test(short, servers = 6)]
fn leftover_containers_are_cleaned() {
    killed_and_cleaned(Backend::Docker(18));
}
