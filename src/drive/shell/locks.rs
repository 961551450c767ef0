//! Watches which sessions on a node are waiting for a lock, for the titles of its terminals.

use std::sync::Arc;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::nodes::inspection::BlockedSession;
use replab_data::nodes::sample::NodeObservation;
use replab_pg::sql::waits::BLOCKED_SESSIONS;
use replab_runtime::Shell;

use crate::Context;

const INTERVAL: Duration = Duration::from_millis(250);

/// Reports each change, until this terminal ends.
pub fn watch_locks(lab: &Arc<Context>, node: NodeName, terminal: &Shell) {
    let lab = Arc::clone(lab);
    let input = terminal.input.downgrade();
    let is_open = move || input.upgrade().is_some_and(|input| !input.is_closed());
    tokio::spawn(async move {
        let mut clock = lab.idle_mode.interval(INTERVAL);
        let mut reported = None;
        while lab.shutdown.run_until_cancelled(clock.tick()).await.is_some() && is_open() {
            let blocked = read_blocked_sessions(&lab, &node).await.unwrap_or_default();
            if reported.replace(blocked.clone()).as_ref() != Some(&blocked) {
                lab.report_observation(&node, NodeObservation::Blocked(blocked)).await;
            }
        }
    });
}

/// None if the server doesn't answer, which its samples report.
async fn read_blocked_sessions(lab: &Context, node: &NodeName) -> Option<Vec<BlockedSession>> {
    let control = lab.control_connection(node).ok()?;
    let rows = control.query_column(BLOCKED_SESSIONS).await.ok()?;
    let parse = |row: &String| {
        let (pid, blocker) = row.split_once(' ')?;
        Some(BlockedSession {
            pid: pid.parse().ok()?,
            blocker: blocker.parse().ok()?,
        })
    };
    rows.iter().map(parse).collect()
}
