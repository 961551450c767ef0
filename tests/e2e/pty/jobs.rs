//! Job control: Ctrl-Z and resume.

use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::{LARGE, SMALL, leave, until_writing};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::terminal::{DEADLINE, Terminal, number_after};

/// The state of a process by Linux' letter: `T` when it is stopped.
fn state_of(pid: u32) -> char {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ")
        .and_then(|(_, rest)| rest.chars().next())
        .unwrap_or('?')
}

#[track_caller]
pub fn until_state(pid: u32, wanted: impl Fn(char) -> bool) {
    let end = Instant::now() + DEADLINE;
    while !wanted(state_of(pid)) {
        assert!(Instant::now() < end, "process {pid} is in state {}", state_of(pid));
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Stopped by Ctrl-Z or a signal, replab releases the terminal and retakes it on resume. The pause is attributed to
/// replab and triggers no failover.
#[lab_test(extended, alone)]
fn suspend_and_resume() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let settings = ["--set", "wal_sender_timeout=2s", "--set", "wal_receiver_timeout=2s"];
    let mut terminal = Terminal::start_as_job(&env, &[&["up"][..], &settings[..]].concat(), LARGE);
    terminal.until_text(phrases::LIVE);
    terminal.command("auto-failover on timeout 1s");
    terminal.until_text("auto-failover");

    // Longer than every timeout of the servers and of the detector. The message about one gap stays on the screen, so
    // the next is longer.
    for (how, seconds) in [("Ctrl-Z", 3), ("TSTP", 5), ("STOP", 7)] {
        match how {
            "Ctrl-Z" => terminal.keys("\x1a"),
            "TSTP" => terminal.signal(Signal::TSTP),
            _ => terminal.signal(Signal::STOP),
        }

        until_state(terminal.pid(), |state| state == 'T');
        if how != "STOP" {
            terminal.until_text(&fill(phrases::SUSPENDED_WITH_PID, &[&terminal.pid().to_string()]));
            terminal.assert_restored();
        }

        std::thread::sleep(Duration::from_secs(seconds));
        terminal.resume();
        until_state(terminal.pid(), |state| state != 'T');
        terminal.until_raw_mode();
        let gaps = |s: &str| {
            s.split(phrases::STALLED)
                .skip(1)
                .filter_map(|s| number_after(s, " for"))
                .max()
        };
        terminal.until(&format!("a gap of {seconds} s"), |s| {
            (gaps(s)? >= seconds).then_some(())
        });
        until_writing(&terminal);
        let text = terminal.text();
        let blamed = [
            "is presumed dead",
            "no longer connected",
            "has not answered",
            "not connected",
            "isn't responding",
            "FAILED OVER",
        ];
        assert!(!blamed.iter().any(|word| text.contains(word)), "{how}: {text}");
    }

    leave(&env, &mut terminal);
}

/// The start screen stops and continues, too.
#[lab_test]
fn start_screen_suspends_and_resumes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start_as_job(&env, &[], SMALL);
    terminal.until_text(phrases::OPEN_SANDBOX);
    terminal.keys("\x1a");
    until_state(terminal.pid(), |state| state == 'T');
    terminal.until_text(phrases::SUSPENDED);
    terminal.assert_restored();
    terminal.resume();
    terminal.until_raw_mode();
    terminal.until_text(phrases::OPEN_SANDBOX);
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0);
    terminal.assert_restored();
}

/// As in `xterm -e replab`: no shell started it, and nothing could resume it.
#[lab_test(ci)]
fn suspend_is_ignored_without_job_control() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start(&env, &[], SMALL);
    terminal.until_text(phrases::OPEN_SANDBOX);
    terminal.keys("\x1a");
    terminal.until_text(phrases::CANNOT_SUSPEND);
    terminal.keys("\x1b[B\r");
    terminal.until_text("Choose a cluster");
    terminal.keys("\r");
    terminal.until_text(phrases::LIVE);
    terminal.until_no("can't be suspended");

    // Nor does a signal stop it: later input is handled after the signal.
    terminal.signal(Signal::TSTP);
    terminal.keys("\x1a");
    terminal.until_text(phrases::CANNOT_SUSPEND);
    until_writing(&terminal);
    assert!(state_of(terminal.pid()) != 'T' && !terminal.text().contains(phrases::SUSPENDED));
    leave(&env, &mut terminal);
}
