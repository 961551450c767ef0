//! Servers that were started in a shell. They are not children of this program, so their lock file and their log are polled.

use std::fs::OpenOptions;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::OFlags;
use tokio::sync::watch;
use tokio::time::sleep;

use super::log::LineSplitter;
use super::node::ProcessNode;
use super::tree;
use crate::model::nodes::sample::NodeState;
use crate::runtime::shell::SERVER_LOG;

const POLL: Duration = Duration::from_millis(100);
/// `stop` and `kill` wait until the end is noticed.
const EXIT_POLL: Duration = Duration::from_millis(30);
const LOG_BYTES_PER_POLL: u64 = 1024 * 1024;

impl ProcessNode {
    /// Reports such servers and their log lines, as long as the node exists.
    pub(super) fn watch_for_servers_started_by_hand(self: &Arc<Self>) {
        let node = Arc::downgrade(self);
        tokio::spawn(async move {
            let (mut splitter, mut offset, mut thinned) = (LineSplitter::default(), 0, 0);
            while let Some(node) = node.upgrade().filter(|node| !node.removed.is_cancelled()) {
                node.notice_server_started_by_hand().await;
                let added = read_added_bytes(&node.dirs.private.join(SERVER_LOG), &mut offset).unwrap_or_default();
                node.events
                    .try_send_log(&node.name, splitter.push(&added), &mut thinned);
                drop(node);
                sleep(POLL).await;
            }
        });
    }

    /// Brings the node's state up to date with what was done in its shells.
    pub(super) async fn notice_server_started_by_hand(&self) {
        if !self.has_shell.initialized() {
            return;
        }
        if let Some(ended) = self.running_postmaster().filter(|server| !server.process.is_alive()) {
            ended.exits_within(POLL).await;
        }
        // Otherwise the lab itself is starting something there.
        if let Ok(_idle) = self.gate.try_lock() {
            self.adopt_running_server().await;
        }
    }

    /// Takes a server that runs in the data directory for the node's own. The caller holds the gate.
    pub(super) async fn adopt_running_server(&self) {
        if !self.has_shell.initialized() || self.is_up() {
            return;
        }
        let Some(process) = tree::listening_postmaster(&self.dirs.data) else {
            return;
        };
        let state: watch::Sender<NodeState> = self.record_running_server(process.clone()).await;
        let (name, events) = (self.name.clone(), self.events.clone());
        tokio::spawn(async move {
            while process.is_alive() {
                sleep(EXIT_POLL).await;
            }
            // Only its parent gets its exit code.
            events.send_state(&name, NodeState::Exited(None)).await;
            state.send_replace(NodeState::Exited(None));
        });
    }
}

/// What a file has from `offset` on, or from its beginning if it has become shorter. A link is not followed.
fn read_added_bytes(path: &Path, offset: &mut u64) -> std::io::Result<Vec<u8>> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    let length = file.metadata()?.len();
    if length < *offset {
        *offset = 0;
    }
    let mut bytes = vec![0; (length - *offset).min(LOG_BYTES_PER_POLL) as usize];
    file.read_exact_at(&mut bytes, *offset)?;
    *offset += bytes.len() as u64;
    Ok(bytes)
}
