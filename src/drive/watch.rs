//! Reads the watched query from every node, each on a connection of its own, and reports the answers that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use replab_model::cluster::messages::{Msg, OpOutput};
use replab_model::cluster::nodes::watch::{RowSet, WatchAnswer};
use replab_model::{NodeName, OpId, lock_ignoring_poison};
use replab_pg::watch::{WATCH_TIMEOUT, WatchSession};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::DropGuard;

use crate::{ActionResult, Context, Failure, Operation};

/// The time between two rounds of readings.
const INTERVAL: Duration = Duration::from_millis(250);
/// The time between rounds while every round brings a change. It is longer, because each change is recorded.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after the query failed on a server: each failure is a line in its log.
const ERROR_PAUSE: Duration = Duration::from_secs(2);
/// How long the command waits for a login.
const FIRST_LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a later login may take. Nothing waits for it, and a loaded machine is slow to open a session.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How much longer than `statement_timeout` an answer may take.
const GRACE: Duration = Duration::from_secs(1);

/// A server's rows, or the query's error there. `Err(None)` means that the server didn't answer.
type Outcome = Result<RowSet, Option<String>>;

pub(super) type Readers = BTreeMap<NodeName, Reader>;

/// Reads one node.
#[derive(Debug, Default)]
pub(super) struct Reader {
    session: Option<WatchSession>,
    /// The outcome that was last sent to the model.
    reported: Option<Outcome>,
    /// When the last successful reading began.
    read_at: Option<Instant>,
    /// The end of the pause after an error.
    paused_until: Option<Instant>,
}

impl Reader {
    async fn query(&mut self, query: &str) -> Outcome {
        let mut session = self.session.take().ok_or(None)?;
        let began = Instant::now();
        let Ok(Ok(answer)) = timeout(WATCH_TIMEOUT + GRACE, session.read(query)).await else {
            return Err(None);
        };
        self.session = Some(session);

        if answer.is_ok() {
            self.read_at = Some(began);
        } else {
            self.paused_until = Some(Instant::now() + ERROR_PAUSE);
        }

        answer.map_err(|error| Some(format!("{} (SQLSTATE {})", error.message, error.code)))
    }

    /// Reads the node once. Returns the outcome if that differs from the one before.
    async fn read(&mut self, query: &str) -> Option<Outcome> {
        if self.paused_until.is_some_and(|end| Instant::now() < end) {
            return None;
        }

        let outcome = self.query(query).await;
        if self.reported.as_ref() == Some(&outcome) {
            return None;
        }

        self.reported = Some(outcome.clone());
        Some(outcome)
    }

    /// The answer for the model. It has an age, so it must be sent at once.
    fn to_answer(&self, outcome: Outcome) -> WatchAnswer {
        let read_ms_ago = self.read_at.map_or(0, |at| at.elapsed().as_millis() as u64);
        match outcome {
            Ok(rows) => WatchAnswer::Rows(rows),
            Err(error) => WatchAnswer::Failed { error, read_ms_ago },
        }
    }
}

/// Opens a session on a node, if it can. The samples report why a server accepts no connection, so the reason is
/// dropped here.
pub(super) async fn log_in(lab: Arc<Context>, node: NodeName, limit: Duration) -> (NodeName, Option<WatchSession>) {
    let Ok(control) = lab.control_connection(&node) else {
        return (node, None);
    };
    if control.lacks_lab_database().await {
        return (node, None);
    }

    let opened = timeout(limit, WatchSession::open(control.address(), &lab.passwords.lesson)).await;
    (node, opened.ok().and_then(Result::ok))
}

/// Reads all nodes at the same time, and returns the changed answers together: a late one would look like a difference.
async fn read_round(readers: &mut Readers, query: &str) -> Vec<(NodeName, WatchAnswer)> {
    let outcomes = join_all(readers.values_mut().map(|reader| reader.read(query))).await;

    let mut answers = Vec::new();
    for ((node, reader), outcome) in readers.iter().zip(outcomes) {
        if let Some(outcome) = outcome {
            answers.push((node.clone(), reader.to_answer(outcome)));
        }
    }
    answers
}

/// The first reading of every node. It fails if the query fails on every server that answers.
pub(super) async fn read_all_nodes(op: &Operation, query: &str) -> ActionResult {
    op.steps
        .record_note(format!("every node, repeatedly, read-only as replab_lesson: {query}"));

    let nodes = op.lab.node_names();
    let logins = nodes
        .into_iter()
        .map(|node| log_in(Arc::clone(&op.lab), node, FIRST_LOGIN_TIMEOUT));
    let mut readers = Readers::new();
    for (node, session) in join_all(logins).await {
        readers.entry(node).or_default().session = session;
    }

    let answers = read_round(&mut readers, query).await;
    let has_rows = answers.iter().any(|(_, answer)| matches!(answer, WatchAnswer::Rows(_)));
    if !has_rows {
        for (node, answer) in &answers {
            if let WatchAnswer::Failed { error: Some(error), .. } = answer {
                return Err(Failure::Other(format!("{node} refused: {error}")));
            }
        }
    }

    lock_ignoring_poison(&op.lab.new_watches).insert(op.id, readers);
    Ok(OpOutput::Watched(answers))
}

/// Continues the watch that operation `id` began, until the guard is dropped. Nodes that are added later are read too.
pub fn spawn_watch(lab: &Arc<Context>, id: OpId, query: String) -> DropGuard {
    let mut new_watches = std::mem::take(&mut *lock_ignoring_poison(&lab.new_watches));
    let readers = new_watches.remove(&id).unwrap_or_default();

    let stop = lab.shutdown.child_token();
    let rounds = read_in_rounds(Arc::clone(lab), id, query, readers);
    tokio::spawn(stop.clone().run_until_cancelled_owned(rounds));
    stop.drop_guard()
}

/// Reads all nodes again and again, and reports the changes. A node that stops answering delays one round. Logging in
/// again delays none.
async fn read_in_rounds(lab: Arc<Context>, id: OpId, query: String, mut readers: Readers) {
    let mut logins = JoinSet::new();
    let mut logging_in = BTreeSet::new();
    let mut is_busy = false;
    loop {
        while let Some(Ok((node, session))) = logins.try_join_next() {
            logging_in.remove(&node);
            readers.entry(node).or_default().session = session;
        }

        let began = Instant::now();
        let nodes = lab.node_names();
        readers.retain(|node, _| nodes.contains(node));
        for node in nodes {
            let needs_login = readers.get(&node).is_none_or(|reader| reader.session.is_none());
            if needs_login && logging_in.insert(node.clone()) {
                logins.spawn(log_in(Arc::clone(&lab), node, LOGIN_TIMEOUT));
            }
        }

        let changes = read_round(&mut readers, &query).await;
        // A slow query keeps the servers busy half of the time at most.
        let min_interval = began.elapsed() * 2;
        let is_changed = !changes.is_empty();
        if is_changed {
            lab.send_to_model(Msg::Watched(id, changes)).await;
        }

        let interval = if is_changed && is_busy { BUSY_INTERVAL } else { INTERVAL };
        sleep_until(began + interval.max(min_interval)).await;
        is_busy = is_changed;
    }
}
