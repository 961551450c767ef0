//! Asks a person at the terminal, before the lab's screen opens.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use rustix::termios::{QueueSelector, tcflush};
use tokio::time::sleep;

use crate::app::print::print_error;

const INPUT_INTERVAL: Duration = Duration::from_millis(50);

/// What a bare Enter answers.
#[derive(Clone, Copy, Debug)]
pub(super) enum DefaultAnswer {
    Yes,
    No,
}

pub(super) fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks for confirmation; None without a terminal.
pub(super) async fn confirm(question: &str, default: DefaultAnswer) -> Option<bool> {
    if !has_terminal() {
        return None;
    }

    let choices = match default {
        DefaultAnswer::Yes => "[Y/n]",
        DefaultAnswer::No => "[y/N]",
    };
    discard_typed_input();
    if print_error(&format!("{question} {choices} ")).is_err() {
        return Some(false);
    }

    let answer = typed_line().await;
    Some(match default {
        DefaultAnswer::Yes => !answer.trim().starts_with(['n', 'N']),
        DefaultAnswer::No => is_yes(&answer),
    })
}

pub(super) fn is_yes(answer: &str) -> bool {
    answer.trim().starts_with(['y', 'Y'])
}

/// A key that was pressed too early must not answer a question, or reach the lab's screen.
pub(super) fn discard_typed_input() {
    let _ = tcflush(io::stdin(), QueueSelector::IFlush);
}

/// The next line from the terminal. It polls, because a blocked read couldn't be cancelled, and would take the first
/// keys from the lab's screen.
pub(super) async fn typed_line() -> String {
    while !rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0) {
        sleep(INPUT_INTERVAL).await;
    }

    let mut line = [0; 256];
    let length = rustix::io::read(io::stdin(), &mut line[..]).unwrap_or(0);
    String::from_utf8_lossy(&line[..length]).into_owned()
}
