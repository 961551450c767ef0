//! Tracks the server of a node that runs as local processes, and forwards its log, no matter who started the server.
//!
//! Every server is started through the wrapper in `shell.sh`, so it gets the node's address and log file. The
//! supervisor learns of a server in one of two ways:
//!
//! - A server that the lab starts is a *child* process. The supervisor waits for it, and gets its exit code.
//! - A server that was started in a shell is *adopted*. The supervisor finds it through `postmaster.pid` once it is
//!   listening, and polls the process until it is gone. Its exit code is unknown, because only the parent gets that.
//!
//! # Tasks and states
//!
//! One task per node (`spawn_supervisor`) runs until the node is removed. Every 100 ms it forwards new log lines and,
//! if the node has no server, looks for one to adopt. Code that can't wait for the next poll calls `refresh_state`.
//!
//! Each run of a server has its own `Postmaster`, and a second task that waits for it to exit (`supervise`). A
//! `Postmaster` only ever changes from `Running` to `Exited`. A frozen server counts as running here: `node.rs` tracks
//! and reports freezing.
//!
//! # Invariants
//!
//! - A node has at most one running `Postmaster`. Both starting and adopting require the node's `gate` lock, so the
//!   polling task can't adopt a server that the lab is still starting.
//! - When a server exits, its last log lines are forwarded first, because they say why. Then the exit is reported, and
//!   only then does the `Postmaster` change state. A server's exit is therefore reported before the next server's
//!   start.
//! - Forwarding the log never waits for the receiver. During a flood, lines are dropped, but state changes are not.
//!
//! # Example
//!
//! The lab has started s1, and a learner runs `pg_ctl restart` in its shell. The child exits, and the supervisor
//! reports `Exited(Some(0))`. A later poll finds the new postmaster, adopts it, and reports `Running`. `stop s1` works
//! on that server as on any other, but its exit is reported as `Exited(None)`.

use std::fs::OpenOptions;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use replab_data::lock_ignoring_poison;
use replab_data::nodes::sample::NodeState;
use rustix::fs::OFlags;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::log::LineSplitter;
use super::node::ProcessNode;
use super::program;
use super::tree::{self, Process};
use crate::shell::SERVER_LOG;

const POLL: Duration = Duration::from_millis(100);
/// `stop` and `kill` wait until the end is noticed.
const EXIT_POLL: Duration = Duration::from_millis(30);
/// Of a flood of lines, only the last ones are read.
const LOG_BYTES_PER_POLL: u64 = 1024 * 1024;
/// The log file is emptied when it has grown beyond this.
const LOG_FILE_BYTES: u64 = 16 * 1024 * 1024;

/// A postmaster that was started. `state` is `Exited` once its end was noticed and reported.
#[derive(Clone, Debug)]
pub(super) struct Postmaster {
    pub(super) process: Process,
    state: watch::Receiver<NodeState>,
}

impl Postmaster {
    pub(super) fn state(&self) -> NodeState {
        self.state.borrow().clone()
    }

    pub(super) async fn exits_within(mut self, limit: Duration) -> bool {
        let exit = self.state.wait_for(|state| *state != NodeState::Running);
        matches!(timeout(limit, exit).await, Ok(Ok(_)))
    }
}

/// How far a node's log file has been read.
#[derive(Debug, Default)]
pub(super) struct LogReader {
    offset: u64,
    splitter: LineSplitter,
    /// The number of lines that were left out since the last batch.
    dropped_lines: usize,
}

impl ProcessNode {
    /// Reports the node's log lines, and servers that are started in a shell, as long as the node exists.
    pub(super) fn spawn_supervisor(self: &Arc<Self>) {
        let node = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(node) = node.upgrade().filter(|node| !node.removed.is_cancelled()) {
                if !node.is_up() {
                    node.refresh_state().await;
                }
                node.forward_new_log_lines();
                drop(node);
                sleep_until(next_poll()).await;
            }
        });
    }

    /// Brings the node's state up to date with what was done in its shells.
    pub(super) async fn refresh_state(self: &Arc<Self>) {
        if let Some(ended) = self.running_postmaster().filter(|server| !server.process.is_alive()) {
            ended.exits_within(POLL).await;
        }

        // Otherwise the lab itself is starting a server.
        if let Ok(_idle) = self.gate.try_lock() {
            self.adopt_running_server().await;
        }
    }

    /// Takes a server that runs in the data directory for the node's own. The caller holds the gate.
    pub(super) async fn adopt_running_server(self: &Arc<Self>) {
        if !self.is_up()
            && let Some(process) = tree::listening_postmaster(&self.dirs.data)
        {
            self.supervise(process, None).await;
        }
    }

    /// Reports that this server runs, and later that it has ended. `child` is given if the lab started it.
    pub(super) async fn supervise(self: &Arc<Self>, process: Process, child: Option<Child>) {
        let (state_sender, state) = watch::channel(NodeState::Running);
        let postmaster = Postmaster {
            process: process.clone(),
            state,
        };
        *lock_ignoring_poison(&self.server) = Some(postmaster);
        self.frozen.store(false, Ordering::Relaxed);
        self.events.send_state(&self.name, NodeState::Running).await;

        let node = Arc::downgrade(self);
        tokio::spawn(async move {
            let exited = NodeState::Exited(wait_for_exit_code(&process, child).await);
            if let Some(node) = node.upgrade() {
                // Its last lines say why it has ended.
                node.forward_new_log_lines();
                node.events.send_state(&node.name, exited.clone()).await;
            }
            state_sender.send_replace(exited);
        });
    }

    fn forward_new_log_lines(&self) {
        let mut log = lock_ignoring_poison(&self.log);
        let path = self.dirs.private.join(SERVER_LOG);
        let added = read_added_bytes(&path, &mut log.offset).unwrap_or_default();
        let lines = log.splitter.push(&added);
        self.events.try_send_log(&self.name, lines, &mut log.dropped_lines);
    }
}

/// All nodes are polled at the same moments, because waking the thread costs more than a poll.
fn next_poll() -> Instant {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    let polls_so_far = FIRST.elapsed().div_duration_f64(POLL) as u32;
    *FIRST + POLL * (polls_so_far + 1)
}

async fn wait_for_exit_code(process: &Process, child: Option<Child>) -> Option<i64> {
    if let Some(mut child) = child {
        return child.wait().await.ok().and_then(program::exit_code);
    }

    while process.is_alive() {
        sleep(EXIT_POLL).await;
    }
    None
}

/// What a log file has from `offset` on, or from its beginning if it has become shorter. A link is not followed.
pub(super) fn read_added_bytes(path: &Path, offset: &mut u64) -> std::io::Result<Vec<u8>> {
    if path.symlink_metadata()?.len() == *offset {
        return Ok(Vec::new());
    }

    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(flags)
        .open(path)?;
    let length = file.metadata()?.len();
    if length < *offset {
        *offset = 0;
    }

    let start = length.saturating_sub(LOG_BYTES_PER_POLL).max(*offset);
    let mut bytes = vec![0; (length - start) as usize];
    file.read_exact_at(&mut bytes, start)?;
    *offset = length;

    // Servers append, so they continue at the new end.
    if length > LOG_FILE_BYTES {
        file.set_len(0)?;
        *offset = 0;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_flooded_log_is_read_at_its_end_and_emptied() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut server = OpenOptions::new().create(true).append(true).open(&path).unwrap();
        let mut offset = 0;
        server.write_all(b"one\n").unwrap();
        assert_eq!(read_added_bytes(&path, &mut offset).unwrap(), b"one\n");

        server.write_all(&vec![b'x'; LOG_FILE_BYTES as usize]).unwrap();
        server.write_all(b"two\n").unwrap();
        let added = read_added_bytes(&path, &mut offset).unwrap();
        assert_eq!(added.len() as u64, LOG_BYTES_PER_POLL);
        assert!(added.ends_with(b"two\n"));

        server.write_all(b"three\n").unwrap();
        assert_eq!(read_added_bytes(&path, &mut offset).unwrap(), b"three\n");
        assert_eq!(std::fs::read(&path).unwrap(), b"three\n");
    }
}
