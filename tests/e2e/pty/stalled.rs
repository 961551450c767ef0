//! A terminal that doesn't read, as in screen's copy mode or behind a stalled ssh: the lab continues without it.

use std::sync::mpsc;
use std::time::Instant;

use rustix::process::Signal;

use super::jobs::until_state;
use super::{LARGE, SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::{DEADLINE, Terminal};

/// What a command for the running lab prints. The lab must answer, whatever the terminal does.
#[track_caller]
fn ask_lab(env: &TestEnv, words: &[&str]) -> String {
    let mut program = env.replab(words);
    let (text, answer) = mpsc::channel();
    std::thread::spawn(move || text.send(program.output().unwrap()));
    let output = answer
        .recv_timeout(DEADLINE)
        .unwrap_or_else(|_| panic!("no answer to {words:?}"));
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The primary dies while the terminal doesn't read, and is replaced.
#[track_caller]
fn fail_over_unread(env: &TestEnv, terminal: &Terminal) {
    ask_lab(env, &["do", "auto-failover on timeout 1s"]);
    terminal.stop_reading();
    ask_lab(env, &["do", "kill p"]);

    // Unlike `sql`, a shell adds nothing to the journal, so polling doesn't scroll the failover off the screen.
    let query = ["shell", "s1", "--", "psql", "-Atc", "SELECT pg_is_in_recovery()"];
    let end = Instant::now() + DEADLINE;
    while ask_lab(env, &query).trim() != "f" {
        assert!(Instant::now() < end, "s1 is still a standby");
    }
    terminal.resume_reading();
}

#[lab_test(ci)]
fn lab_continues_while_screen_is_blocked() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start(&env, &["up", "--standbys", "1"], LARGE);
    terminal.until_text(phrases::LIVE);
    fail_over_unread(&env, &terminal);
    terminal.until_text("◆ s1");
    assert!(!terminal.text().contains(phrases::STALLED), "{}", terminal.text());
    terminal.stop_reading();
    let labs = env.labs_of(terminal.pid());
    terminal.signal(Signal::TERM);
    assert_eq!(terminal.exit(), 143);
    terminal.assert_restored();
    env.assert_gone(&labs);
}

#[lab_test(ci)]
fn lab_continues_while_line_output_is_blocked() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start(&env, &["up", "--standbys", "1", "--headless"], LARGE);
    terminal.until_text(&format!("2 {}", phrases::NODES_UP));
    fail_over_unread(&env, &terminal);
    terminal.until_text("s1 is the primary");
    let text = terminal.text();
    assert!(text.contains("kill p") && !text.contains(phrases::STALLED), "{text}");
    terminal.stop_reading();
    terminal.signal(Signal::TERM);
    assert_eq!(terminal.exit(), 143);
}

/// Shell output after a suspend isn't mixed with the rest of a frame.
#[lab_test(ci)]
fn blocked_screen_can_be_suspended() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start_as_job(&env, &["up"], SMALL);
    terminal.until_text(phrases::LIVE);
    terminal.stop_reading();
    terminal.signal(Signal::TSTP);
    until_state(terminal.pid(), |state| state == 'T');
    terminal.resume_reading();
    terminal.until_text(phrases::SUSPENDED);
    terminal.assert_restored();
    assert!(!terminal.text().contains("live"), "{}", terminal.text());
    terminal.resume();
    terminal.until_raw_mode();
    terminal.until_text(phrases::LIVE);
    leave(&env, &mut terminal);
}
