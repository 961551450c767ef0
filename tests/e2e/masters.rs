//! Two primaries in the interactive UI.

use super::pty::leave;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

/// The screen text with lines joined and borders removed.
fn flatten(screen: &str) -> String {
    screen
        .split(|c: char| c.is_whitespace() || "│┃".contains(c))
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

#[track_caller]
fn until_read(terminal: &Terminal, text: &str) {
    terminal.until(text, |screen| flatten(screen).contains(text).then_some(()));
}

#[lab_test(short)]
fn conflict_shows_both_values_and_is_resolved_on_both() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    let mut terminal = Terminal::start(&env, &["up", "--masters", "2", "--standbys-each", "1"], (160, 45));
    terminal.until_text(phrases::LIVE);
    until_read(&terminal, "a → b streaming");
    until_read(&terminal, "b → a streaming");
    terminal.command("conflict update-update a b");
    terminal.until("each primary with the other's value", |screen| {
        let (_, rows) = screen.split_once("◆ a primary")?;
        let (a, b) = rows.split_once("◆ b primary")?;
        (a.contains("≠ changed by b") && b.contains("≠ changed by a")).then_some(())
    });
    terminal.command("resolve a b keep a");
    terminal.until_text("yes, do it");
    terminal.keys("y");
    until_read(&terminal, "a and b have converged");

    // A primary dies: its standby takes over, and b receives its writes.
    terminal.command("kill a");
    until_read(&terminal, "NO PRIMARY: a is down");
    terminal.command("failover in a");
    until_read(&terminal, "FAILED OVER to a1");
    until_read(&terminal, "a → b streaming");
    leave(&env, &mut terminal);
}
