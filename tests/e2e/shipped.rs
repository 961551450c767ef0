//! The recordings that come with the program are listed, shown and played with where nothing is installed.

use std::process::{Command, Output};

use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::screen::text_number;
use crate::support::terminal::Terminal;

const NOWHERE: [(&str, &str); 2] = [("DOCKER_HOST", "unix:///nowhere"), ("PATH", "")];

fn replab(env: &TestEnv, words: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    command.args(words).envs(env.env()).envs(NOWHERE).output().unwrap()
}

fn output_text(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

#[lab_test(ci)]
fn shipped_recordings_are_listed_and_printed_without_a_runtime() {
    let env = TestEnv::prepared(Backend::Process);
    let listed = output_text(&replab(&env, &["list"]));
    assert!(
        listed.contains("07  Data loss in a failover: async and sync, 9 min  [recorded: replab replay 07]"),
        "{listed}"
    );
    let shown = replab(&env, &["replay", "07", "--headless"]);
    let text = output_text(&shown);
    assert!(
        shown.status.success() && text.contains(" 0 failed\nThe settings allowed this loss"),
        "{text}"
    );
    let first = replab(&env, &["replay"]);
    let text = output_text(&first);
    assert!(
        first.status.success() && text.contains("no recordings yet: showing the built-in recording of 01"),
        "{text}"
    );
    let unknown = replab(&env, &["replay", "02"]);
    assert!(
        unknown.status.code() == Some(2) && output_text(&unknown).contains("built-in recordings are 01, 07, 23"),
        "{unknown:?}"
    );
}

/// Seconds on the clock of a replay, paused or playing.
fn clock(screen: &str) -> Option<u64> {
    let after = screen.split_once(" replay ")?.1;
    let (minutes, seconds) = after.get(..5)?.split_once(':')?;
    Some(minutes.parse::<u64>().ok()? * 60 + seconds.parse::<u64>().ok()?)
}

#[lab_test(short)]
fn shipped_recording_is_interactive_without_a_runtime() {
    let env = TestEnv::prepared(Backend::Process);
    let mut terminal = Terminal::start_in(&env, &NOWHERE, &["replay", "07"], (120, 40));
    terminal.until_text(phrases::REPLAY_PLAYING);

    // Past the first mark, which is the chapter: marks within one second look the same here.
    let first_text = terminal.until("the first text", |s| text_number(s).and(clock(s)));
    terminal.until("the clock to advance", |s| (clock(s)? > first_text).then_some(()));
    terminal.keys("A");
    terminal.until_text(phrases::REPLAY_PAUSED);

    // An action later, and back.
    let before = terminal.until("a clock", clock);
    terminal.keys("]");
    let action = terminal.until("the next action", |s| clock(s).filter(|at| *at > before));
    terminal.keys("[");
    terminal.until("the previous action", |s| clock(s).filter(|at| *at < action));
    terminal.keys("\x1b[H");
    terminal.until("the beginning", |s| clock(s).filter(|at| *at == 0));
    terminal.until_text(phrases::REPLAY_PAUSED);

    // Different keys at once would be taken for pasted text: each is seen before the next.
    for speed in ["×2", "×4", "×8"] {
        terminal.keys(">");
        terminal.until_text(speed);
    }

    terminal.keys("<");
    terminal.until_text("×4");
    terminal.keys("A");
    terminal.until("four times as fast", |s| (clock(s)? >= 10).then_some(()));
    for fault in ["k", "f", "x"] {
        terminal.keys(fault);
        terminal.until_text(phrases::RECORDING_IS_READ_ONLY);
        terminal.keys("\x1b[B");
        terminal.until_no(phrases::RECORDING_IS_READ_ONLY);
    }

    terminal.keys("\x1b[F");
    terminal.until_text(phrases::REPLAY_PAUSED);
    terminal.until_text("Finished: ");
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0);
    terminal.assert_restored();
}

#[lab_test(extended)]
fn shipped_recordings_are_offered_when_none_are_saved() {
    let env = TestEnv::prepared(Backend::Process);
    let mut terminal = Terminal::start_in(&env, &NOWHERE, &["replay"], (100, 30));
    terminal.until_text("these are built in");
    terminal.until_text("Split brain");
    terminal.keys("\x1b[B\r");
    terminal.until_text(phrases::REPLAY_PLAYING);
    terminal.until_text("Data loss in a failover: async and sync");
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0);

    let mut terminal = Terminal::start_in(&env, &NOWHERE, &["--pg-bin", "/nowhere"], (80, 24));
    terminal.until_text("▸ Watch a one-minute demo");
    terminal.keys("\x1b[B\r");
    terminal.until_text("Built-in recordings");
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0);
}
