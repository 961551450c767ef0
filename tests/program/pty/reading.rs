//! A terminal that doesn't read, as in screen's copy mode or behind a stalled ssh: the lab continues without it.

use std::sync::mpsc;
use std::time::Instant;

use super::jobs::until_state;
use super::{LARGE, SMALL, leave};
use crate::kit::house::{Ground, House};
use crate::kit::terminal::{DEADLINE, Terminal};

use rustix::process::Signal;

/// What `replab do` prints. The lab must answer, whatever the terminal does.
#[track_caller]
fn act(house: &House, words: &str) -> String {
    let mut program = house.replab(&["--quiet", "do", words]);
    let (told, answer) = mpsc::channel();
    std::thread::spawn(move || told.send(program.output().unwrap()));
    let output = answer.recv_timeout(DEADLINE).unwrap_or_else(|_| panic!("no answer to {words}"));
    assert!(output.status.success(), "{words}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The primary dies while the terminal doesn't read, and is replaced.
#[track_caller]
fn fail_over_unread(house: &House, terminal: &Terminal) {
    act(house, "auto-failover on timeout 1s");
    terminal.stop_reading();
    act(house, "kill p");
    let end = Instant::now() + DEADLINE;
    while !act(house, "sql s1 SELECT pg_is_in_recovery() AS standby").contains("\nf") {
        assert!(Instant::now() < end, "s1 is still a standby");
    }
    terminal.read_on();
}

#[test]
fn a_lab_goes_on_while_nobody_reads_its_screen() {
    let Some(house) = House::on(Ground::Process) else { return };
    let mut terminal = Terminal::start(&house, &["up", "--standbys", "1"], LARGE);
    terminal.until_text("● live");
    fail_over_unread(&house, &terminal);
    terminal.until_text("◆ s1");
    assert!(!terminal.text().contains("stood still"), "{}", terminal.text());
    terminal.stop_reading();
    let labs = house.labs_of(terminal.pid());
    terminal.signal(Signal::TERM);
    assert_eq!(terminal.exit(), 143);
    terminal.assert_restored();
    house.assert_gone(&labs);
}

#[test]
fn a_lab_goes_on_while_nobody_reads_its_lines() {
    let Some(house) = House::on(Ground::Process) else { return };
    let mut terminal = Terminal::start(&house, &["up", "--standbys", "1", "--headless"], LARGE);
    terminal.until_text("2 nodes are up");
    fail_over_unread(&house, &terminal);
    terminal.until_text("s1 is the primary");
    let text = terminal.text();
    assert!(text.contains("kill p") && !text.contains("stood still"), "{text}");
    terminal.stop_reading();
    terminal.signal(Signal::TERM);
    assert_eq!(terminal.exit(), 143);
}

/// Shell output after a suspend isn't mixed with the rest of a frame.
#[test]
fn a_screen_that_nobody_reads_can_be_stopped() {
    let Some(house) = House::on(Ground::Process) else { return };
    let mut terminal = Terminal::start_as_job(&house, &["up"], SMALL);
    terminal.until_text("● live");
    terminal.stop_reading();
    terminal.signal(Signal::TSTP);
    until_state(terminal.pid(), |state| state == 'T');
    terminal.read_on();
    terminal.until_text("replab is stopped");
    terminal.assert_restored();
    assert!(!terminal.text().contains("live"), "{}", terminal.text());
    terminal.go_on();
    terminal.until_taken();
    terminal.until_text("● live");
    leave(&house, &mut terminal);
}
