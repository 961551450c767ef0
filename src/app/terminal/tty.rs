//! Terminal output, written on a dedicated thread, so that a stalled terminal (screen's copy mode, a stalled ssh)
//! blocks nothing else.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use replab_data::lock_ignoring_poison;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::OFlags;
use rustix::termios::{QueueSelector, isatty, tcflush, tcgetpgrp, ttyname};
use tokio::sync::Notify;

/// Time for a terminal to accept the last output.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a screen that has nothing to draw checks that its terminal is still there.
const HANGUP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A full terminal is tried again after this time at the latest.
const RETRY_INTERVAL: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 100_000_000,
};

/// The terminal's output. Clones write to the same terminal, in order.
#[derive(Clone, Debug)]
pub(crate) struct Tty(Arc<TtyShared>);

#[derive(Debug)]
struct TtyShared {
    file: File,
    queue: Mutex<OutputQueue>,
    /// Wakes threads when the queue has changed.
    changed: Condvar,
    /// Wakes tasks when everything is written.
    written: Notify,
}

#[derive(Debug, Default)]
struct OutputQueue {
    bytes: Vec<u8>,
    error: Option<io::ErrorKind>,
    closed: bool,
}

impl Tty {
    /// Opens the terminal of standard output.
    pub(crate) fn open() -> io::Result<Self> {
        let queue = Mutex::default();
        let changed = Condvar::new();
        let written = Notify::new();
        let shared = Arc::new(TtyShared {
            file: reopen_terminal_nonblocking()?,
            queue,
            changed,
            written,
        });
        let writer = Arc::clone(&shared);
        thread::Builder::new()
            .name("terminal".to_owned())
            .spawn(move || writer.write_until_closed())?;
        Ok(Self(shared))
    }

    /// Whether the terminal has accepted everything; an error if it is gone.
    pub(crate) fn is_output_drained(&self) -> io::Result<bool> {
        let queue = lock_ignoring_poison(&self.0.queue);
        match queue.error {
            Some(kind) => Err(kind.into()),
            None => Ok(queue.bytes.is_empty()),
        }
    }

    /// Waits until the terminal has accepted everything, or is gone.
    pub(crate) async fn wait_until_drained(&self) {
        while matches!(self.is_output_drained(), Ok(false)) {
            self.0.written.notified().await;
        }
    }

    /// Waits until the terminal has been closed. A program that `su -c` has started gets no SIGHUP when that happens.
    pub(crate) async fn wait_for_hangup(&self) {
        loop {
            tokio::time::sleep(HANGUP_CHECK_INTERVAL).await;
            if !isatty(&self.0.file) {
                return;
            }
        }
    }

    /// Writes `last` and waits for it. If the terminal doesn't read, older output is dropped to free buffer space.
    pub(crate) fn write_final_bytes(&self, last: &[u8]) {
        self.0.enqueue(last);
        if self.0.drain_with_timeout() {
            return;
        }

        lock_ignoring_poison(&self.0.queue).bytes.clear();
        let _ = tcflush(&self.0.file, QueueSelector::OFlush);
        self.0.enqueue(last);
        self.0.drain_with_timeout();
    }

    /// Ends the thread. Later output is dropped.
    pub(crate) fn close(&self) {
        lock_ignoring_poison(&self.0.queue).closed = true;
        self.0.changed.notify_all();
    }
}

/// Never fails: [`Tty::is_output_drained`] reports that the terminal is gone.
impl Write for Tty {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.enqueue(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TtyShared {
    fn enqueue(&self, bytes: &[u8]) {
        let mut queue = lock_ignoring_poison(&self.queue);
        if queue.error.is_none() && !queue.closed {
            queue.bytes.extend_from_slice(bytes);
            self.changed.notify_all();
        }
    }

    /// Waits until the queue is empty (true), or until [`DRAIN_TIMEOUT`] has passed (false).
    fn drain_with_timeout(&self) -> bool {
        let has_output = |queue: &mut OutputQueue| !queue.bytes.is_empty();
        let (queue, _) = self
            .changed
            .wait_timeout_while(lock_ignoring_poison(&self.queue), DRAIN_TIMEOUT, has_output)
            .unwrap_or_else(PoisonError::into_inner);
        queue.bytes.is_empty()
    }

    fn write_until_closed(&self) {
        let mut queue = lock_ignoring_poison(&self.queue);
        while !queue.closed {
            if queue.bytes.is_empty() {
                queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
                continue;
            }

            match (&self.file).write(&queue.bytes) {
                Ok(count) => {
                    queue.bytes.drain(..count);
                }
                Err(err) if err.kind() == io::ErrorKind::Interrupted => {}
                Err(err) if err.kind() == io::ErrorKind::WouldBlock => {
                    drop(queue);
                    let mut fds = [PollFd::new(&self.file, PollFlags::OUT)];
                    let _ = poll(&mut fds, Some(&RETRY_INTERVAL));
                    // macOS can't poll /dev/tty, and says so at once.
                    if fds[0].revents().contains(PollFlags::NVAL) {
                        thread::sleep(Duration::from_millis(5));
                    }
                    queue = lock_ignoring_poison(&self.queue);
                }
                Err(err) => {
                    queue.error = Some(err.kind());
                    queue.bytes.clear();
                }
            }

            if queue.bytes.is_empty() {
                self.changed.notify_all();
                self.written.notify_one();
            }
        }
    }
}

/// Some CI systems have a terminal of 0 by 0. So does Docker before 23, but it sets the size shortly after the program
/// starts.
pub(crate) fn terminal_has_nonzero_size() -> bool {
    for _ in 0..20 {
        if crossterm::terminal::size().is_ok_and(|(width, height)| width > 0 && height > 0) {
            return true;
        }
        thread::sleep(Duration::from_millis(25));
    }
    false
}

/// Reopens the terminal: non-blocking mode on the inherited descriptor would affect the shell too. If that fails,
/// writes block.
fn reopen_terminal_nonblocking() -> io::Result<File> {
    let stdout = io::stdout();
    let named = ttyname(&stdout, Vec::new())
        .ok()
        .map(|name| OsString::from_vec(name.into_bytes()));

    // After `su` the name may belong to another user.
    let controlling = tcgetpgrp(&stdout).ok().map(|_| OsString::from("/dev/tty"));
    let flags = (OFlags::NONBLOCK | OFlags::NOCTTY).bits().cast_signed();
    let opened = |path| OpenOptions::new().write(true).custom_flags(flags).open(path).ok();
    match named.and_then(opened).or_else(|| controlling.and_then(opened)) {
        Some(file) => Ok(file),
        None => Ok(stdout.as_fd().try_clone_to_owned()?.into()),
    }
}
