//! Reads the watched query from every node, each on a connection of its own, and reports the answers that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::sync::DropGuard;

use crate::drive::{ActionResult, Context, Failure, Operation};
use crate::model::NodeName;
use crate::model::lab::messages::{Msg, OpOutput};
use crate::model::nodes::watch::{RowSet, Watch, WatchAnswer};
use crate::pg::watch::{WATCH_TIMEOUT, WatchSession};
use crate::runtime::{Nodes, Runtime};

/// The time between two rounds of readings.
const INTERVAL: Duration = Duration::from_millis(250);
/// The same while every round brings a change: each change is recorded.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after the query failed on a server: each failure is a line in its log.
const ERROR_PAUSE: Duration = Duration::from_secs(2);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How much longer than `statement_timeout` an answer may take.
const GRACE: Duration = Duration::from_secs(2);

/// A server's rows, or the query's error there; None if the server didn't answer.
type Outcome = Result<RowSet, Option<String>>;

/// Reads one node.
struct Reader {
    node: NodeName,
    session: Option<WatchSession>,
    /// What the model has.
    reported: Option<Outcome>,
    /// When the last successful reading began.
    read_at: Option<Instant>,
    /// The next reading doesn't begin earlier.
    due: Instant,
}

impl Reader {
    fn new(node: NodeName, reported: Option<RowSet>) -> Self {
        let now = Instant::now();
        Self { node, session: None, read_at: reported.as_ref().map(|_| now), reported: reported.map(Ok), due: now }
    }

    async fn query(&mut self, lab: &Context<impl Nodes>, query: &str) -> Outcome {
        let mut session = if let Some(session) = self.session.take() {
            session
        } else {
            let address = lab.control_connection(&self.node).map_err(|_| None)?.address();
            let opened = timeout(LOGIN_TIMEOUT, WatchSession::open(address, &lab.passwords.lesson)).await;
            opened.ok().and_then(Result::ok).ok_or(None)?
        };
        let began = Instant::now();
        let answer = timeout(WATCH_TIMEOUT + GRACE, session.read(query)).await.ok().and_then(Result::ok).ok_or(None)?;
        self.session = Some(session);
        // A slow query keeps the server busy half of the time at most.
        self.due = Instant::now() + if answer.is_ok() { began.elapsed() } else { ERROR_PAUSE };
        self.read_at = answer.is_ok().then_some(began).or(self.read_at);
        answer.map_err(|error| Some(format!("{} (SQLSTATE {})", error.message, error.code)))
    }

    /// Reads the node once. Returns its answer if that differs from the one before.
    async fn read(&mut self, lab: &Context<impl Nodes>, query: &str) -> Option<(NodeName, WatchAnswer)> {
        let outcome = self.query(lab, query).await;
        if self.reported.as_ref() == Some(&outcome) {
            return None;
        }
        self.reported = Some(outcome.clone());
        let read_ms_ago = self.read_at.map_or(0, |at| at.elapsed().as_millis() as u64);
        let answer = outcome.map_or_else(|error| WatchAnswer::Failed { error, read_ms_ago }, WatchAnswer::Rows);
        Some((self.node.clone(), answer))
    }
}

/// The first reading of every node. It fails if the query fails on every server that answers.
pub(super) async fn read_all_nodes(op: &Operation<impl Nodes>, query: &str) -> ActionResult {
    op.steps.record_note(format!("every node, again and again, read-only as replab_lesson: {query}"));
    let read = |node| async move { Reader::new(node, None).read(&op.lab, query).await };
    let answers: Vec<_> = join_all(op.lab.node_names().into_iter().map(read)).await.into_iter().flatten().collect();
    let has_rows = answers.iter().any(|(_, answer)| matches!(answer, WatchAnswer::Rows(_)));
    let refusal = answers.iter().find_map(|(node, answer)| match answer {
        WatchAnswer::Failed { error: Some(error), .. } if !has_rows => Some(format!("{node} refused: {error}")),
        WatchAnswer::Failed { .. } | WatchAnswer::Rows(_) => None,
    });
    refusal.map_or(Ok(OpOutput::Watched(answers)), |why| Err(Failure(why)))
}

/// Keeps reading all nodes, those added later too, until the guard is dropped.
pub fn spawn_watch<R: Runtime>(lab: &Arc<Context<R>>, watch: Watch) -> DropGuard {
    let stop = lab.shutdown.child_token();
    tokio::spawn(stop.clone().run_until_cancelled_owned(read_in_rounds(Arc::clone(lab), watch)));
    stop.drop_guard()
}

/// The nodes of a round are read at the same time, so that they can be compared. A node that is slow misses rounds, and delays no other.
async fn read_in_rounds<R: Runtime>(lab: Arc<Context<R>>, Watch { id, query, servers }: Watch) {
    let mut idle = BTreeMap::new();
    for (node, server) in servers {
        idle.insert(node.clone(), Reader::new(node, server.results.into_iter().next()));
    }
    let (mut busy, mut readings, mut had_changes) = (BTreeSet::new(), JoinSet::new(), false);
    loop {
        let (began, nodes) = (Instant::now(), lab.node_names());
        idle.retain(|node, _| nodes.contains(node));
        for node in nodes {
            if idle.get(&node).is_some_and(|reader| reader.due > began) || !busy.insert(node.clone()) {
                continue;
            }
            let mut reader = idle.remove(&node).unwrap_or_else(|| Reader::new(node, None));
            let (lab, query) = (Arc::clone(&lab), query.clone());
            readings.spawn(async move { (reader.read(&lab, &query).await, reader) });
        }
        let mut changes = Vec::new();
        while let Ok(Some(Ok((change, reader)))) = timeout_at(began + INTERVAL, readings.join_next()).await {
            changes.extend(change);
            busy.remove(&reader.node);
            idle.insert(reader.node.clone(), reader);
        }
        let has_changes = !changes.is_empty();
        if has_changes {
            changes.sort_by(|a, b| a.0.cmp(&b.0));
            lab.send_to_model(Msg::Watched(id, changes)).await;
        }
        sleep_until(began + if has_changes && had_changes { BUSY_INTERVAL } else { INTERVAL }).await;
        had_changes = has_changes;
    }
}
