//! Output helpers. Everything written to standard error is sanitised for terminals here.

use std::io::ErrorKind::BrokenPipe;
use std::io::{self, IsTerminal, Write};
use std::sync::Mutex;
use std::time::Duration;

use color_eyre::eyre::Result;
use replab_cluster::journal::{Actor, JournalEntry};
use replab_data::lock_ignoring_poison;
use replab_data::text::{escape_keeping_newlines, without_os_error_code};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;
use tokio::time::sleep;

use crate::app::files::ignore_error_kind;
use crate::app::terminal::tty::Tty;
use crate::cli::{EarlyExit, exit};

/// The terminal, while a lab prints there.
static TERMINAL: Mutex<Option<Tty>> = Mutex::new(None);

/// After a signal, how long the terminal gets to accept the last lines.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs `work` with terminal output queued, so that a stalled terminal can't block the lab. Then drains the queue; once
/// `end_signal` resolves, for [`DRAIN_TIMEOUT`] at most.
pub(super) async fn with_queued_output<T>(work: impl Future<Output = T>, end_signal: impl Future) -> T {
    let tty = if io::stdout().is_terminal() {
        Tty::open().ok()
    } else {
        None
    };
    lock_ignoring_poison(&TERMINAL).clone_from(&tty);

    let done = work.await;

    if let Some(tty) = tty {
        tokio::select! {
            () = tty.wait_until_drained() => {}
            () = async { end_signal.await; sleep(DRAIN_TIMEOUT).await } => {}
        }
        tty.close();
    }

    *lock_ignoring_poison(&TERMINAL) = None;
    done
}

/// Writes to `stream`, or to the terminal's queue while [`with_queued_output`] runs.
fn write_to(mut stream: impl Write + IsTerminal, text: &str) -> io::Result<()> {
    let tty = lock_ignoring_poison(&TERMINAL).clone();
    if let Some(mut tty) = tty
        && stream.is_terminal()
    {
        // This reports the error of an earlier queued write.
        tty.is_output_drained()?;
        return tty.write_all(text.as_bytes());
    }

    stream.write_all(text.as_bytes())?;
    stream.flush()
}

/// Prints on standard output. Fails with [`exit::BROKEN_PIPE`] once the pipe is closed, even if `text` is empty.
pub(super) fn print_or_exit(text: &str) -> Result<()> {
    match write_to(io::stdout().lock(), text) {
        Err(e) if e.kind() == BrokenPipe => Err(EarlyExit(exit::BROKEN_PIPE).into()),
        Ok(()) if text.is_empty() && is_stdout_closed() => Err(EarlyExit(exit::BROKEN_PIPE).into()),
        other => Ok(other?),
    }
}

/// Whether standard output is a pipe whose other end is closed.
fn is_stdout_closed() -> bool {
    let stdout = io::stdout();
    // macOS reports nothing unless an event is asked for, and a closed pipe as a hangup.
    let mut fds = [PollFd::new(&stdout, PollFlags::OUT)];
    let closed = if cfg!(target_os = "linux") {
        PollFlags::ERR
    } else {
        PollFlags::HUP
    };
    poll(&mut fds, Some(&Timespec::default())).is_ok() && fds[0].revents().contains(closed)
}

/// Prints data on standard output. A closed pipe is not an error.
pub(super) fn print(text: &str) -> io::Result<()> {
    ignore_error_kind(BrokenPipe, write_to(io::stdout().lock(), text))
}

/// Prints a value as JSON on standard output.
pub(super) fn print_json(value: &impl Serialize) -> Result<()> {
    Ok(print(&(serde_json::to_string_pretty(value)? + "\n"))?)
}

/// Prints a message on standard error with the `replab:` prefix. It may contain untrusted text.
pub(super) fn print_message(text: &str) -> io::Result<()> {
    print_error(&format!("replab: {}\n", without_os_error_code(text)))
}

/// Prints on standard error without a prefix; `text` must include its newlines.
pub(super) fn print_error(text: &str) -> io::Result<()> {
    ignore_error_kind(
        BrokenPipe,
        write_to(io::stderr().lock(), &escape_keeping_newlines(text)),
    )
}

/// Formats a journal entry as a line.
pub(super) fn journal_line(entry: &JournalEntry) -> String {
    let seconds = entry.at.0 as f64 / 1e6;
    let source = if entry.actor == Actor::Script {
        "     "
    } else {
        entry.actor.word()
    };
    format!("  {seconds:7.2}s  {source:<5} {}\n", entry.text)
}
