//! Asks every node for the marked write, each on a connection of its own, and reports the answers that have changed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use replab_data::event::Event;
use replab_data::{NodeName, WriteId};
use replab_pg::sql;
use replab_pg::watch::{WATCH_TIMEOUT, WatchSession};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::DropGuard;

use crate::{Context, watch};

/// The time between two queries on a node.
const INTERVAL: Duration = Duration::from_millis(150);
/// The pause after a failed login or query: each failure may be a line in the server's log.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps asking until the guard is dropped. Nodes that are added later are asked too.
pub fn spawn_search_for_write(lab: &Arc<Context>, id: WriteId) -> DropGuard {
    let stop = lab.shutdown.child_token();
    tokio::spawn(
        stop.clone()
            .run_until_cancelled_owned(ask_all_nodes(Arc::clone(lab), id)),
    );
    stop.drop_guard()
}

/// Each node has its own task, so that a frozen one delays no other.
async fn ask_all_nodes(lab: Arc<Context>, id: WriteId) {
    let mut tasks = JoinSet::new();
    let mut asked = BTreeSet::new();
    loop {
        for node in lab.node_names() {
            if asked.insert(node.clone()) {
                tasks.spawn(ask_node(Arc::clone(&lab), id, node));
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

async fn ask_node(lab: Arc<Context>, id: WriteId, node: NodeName) {
    let query = sql::find_write(id);
    let mut session = None;
    let mut reported = None;
    loop {
        if session.is_none() {
            session = watch::log_in(&lab, &node, None, LOGIN_TIMEOUT).await;
        }

        let is_found = has_row(&mut session, &query).await;
        if is_found != reported {
            reported = is_found;
            lab.send_to_model(Event::Found(id, node.clone(), is_found)).await;
        }
        sleep(if is_found.is_some() { INTERVAL } else { RETRY_DELAY }).await;
    }
}

/// None if the server refuses the query, or doesn't answer. The session has ended then.
async fn has_row(session: &mut Option<WatchSession>, query: &str) -> Option<bool> {
    let mut open = session.take()?;
    let Ok(Ok(Ok(result))) = timeout(WATCH_TIMEOUT, open.read(query)).await else {
        return None;
    };
    *session = Some(open);
    Some(!result.rows.is_empty())
}
