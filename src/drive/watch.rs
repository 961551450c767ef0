//! Reads the watched query from every node, each on a connection of its own, and reports the answers that have changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use replab_data::event::Event;
use replab_data::nodes::watch::{RowSet, WatchAnswer, WatchedQuery};
use replab_data::outcome::OpOutput;
use replab_data::{NodeName, OpId, Stamp, lock_ignoring_poison};
use replab_pg::watch::{WATCH_TIMEOUT, WatchSession};
use replab_pg::{overload, sql};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::DropGuard;
use tokio_util::task::AbortOnDropHandle;

use crate::{ActionResult, Context, Failure, Operation};

/// The time between two rounds of readings.
const INTERVAL: Duration = Duration::from_millis(250);
/// The time between rounds while every round brings a change. It is longer, because each change is recorded.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two rounds. The model repeats its request for as long as a server is logging in.
const MIN_INTERVAL: Duration = Duration::from_millis(25);
/// The pause after the query failed on a server: each failure is a line in its log.
const ERROR_PAUSE: Duration = Duration::from_secs(2);
/// A loaded machine is slow to open a session.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// After its first answer, a round waits as long again for the others, and this much longer.
const PATIENCE: Duration = Duration::from_millis(250);
/// How much longer than `statement_timeout` an answer may take.
const GRACE: Duration = Duration::from_secs(1);

/// A server's rows, or the query's error there. `Err(None)` means that the server didn't answer.
type Outcome = Result<RowSet, Option<String>>;

pub(super) type Readers = BTreeMap<NodeName, Reader>;

/// One query on one node.
#[derive(Debug)]
struct Reading {
    began: Instant,
    outcome: Outcome,
    /// None if it has ended.
    session: Option<WatchSession>,
}

async fn read(lab: Arc<Context>, node: NodeName, mut session: Option<WatchSession>, query: String) -> Reading {
    let query = WatchedQuery::parse(&query);
    if session.is_none() {
        session = log_in(&lab, &node, query.database.as_deref(), LOGIN_TIMEOUT).await;
    }

    let began = Instant::now();
    let mut outcome = Err(None);
    if let Some(mut open) = session.take()
        && let Ok(Ok(answer)) = timeout(WATCH_TIMEOUT + GRACE, open.read(query.text)).await
    {
        session = Some(open);
        outcome = answer.map_err(|error| Some(format!("{} (SQLSTATE {})", error.message, error.code)));
    }
    Reading {
        began,
        outcome,
        session,
    }
}

/// Reads one node, in a task of its own.
#[derive(Debug, Default)]
pub(super) struct Reader {
    session: Option<WatchSession>,
    task: Option<AbortOnDropHandle<Reading>>,
    latest: Option<Outcome>,
    /// The outcome that was last sent to the model.
    reported: Option<Outcome>,
    /// When the last successful reading began.
    read_at: Option<Instant>,
    /// The end of the pause after an error.
    paused_until: Option<Instant>,
}

impl Reader {
    /// Begins a reading, if one is due. Returns whether the round should wait for it, which it doesn't for a new login.
    fn start(&mut self, lab: &Arc<Context>, node: &NodeName, query: &str) -> bool {
        if self.task.is_some() || self.paused_until.is_some_and(|end| Instant::now() < end) {
            return false;
        }

        let is_awaited = self.session.is_some() || self.reported.is_none();
        let reading = read(Arc::clone(lab), node.clone(), self.session.take(), query.to_owned());
        self.task = Some(AbortOnDropHandle::new(tokio::spawn(reading)));
        is_awaited
    }

    /// Waits for the reading, which continues if this is cancelled. Returns whether the server has answered.
    async fn finish(&mut self) -> bool {
        let Some(task) = &mut self.task else { return false };
        let reading = task.await;
        self.task = None;
        let Ok(Reading {
            began,
            outcome,
            session,
        }) = reading
        else {
            return false;
        };

        match outcome {
            Ok(_) => self.read_at = Some(began),
            Err(Some(_)) => self.paused_until = Some(Instant::now() + ERROR_PAUSE),
            Err(None) => {}
        }
        self.latest = Some(outcome);
        self.session = session;
        self.session.is_some()
    }

    /// Whether the model has a result that was read since this time, or knows that the server refuses the query.
    fn is_current(&self, since: Instant) -> bool {
        self.read_at >= Some(since) || matches!(self.reported, Some(Err(Some(_))))
    }

    /// The answer for the model, if the outcome has changed. It has an age, so it must be sent at once.
    fn take_change(&mut self) -> Option<WatchAnswer> {
        if self.latest == self.reported {
            return None;
        }

        self.reported.clone_from(&self.latest);
        let read_ms_ago = self.read_at.map_or(0, |at| at.elapsed().as_millis() as u64);
        Some(match self.latest.clone()? {
            Ok(rows) => WatchAnswer::Rows(rows),
            Err(error) => WatchAnswer::Failed { error, read_ms_ago },
        })
    }
}

/// Opens a session on a node, if it can. The samples report why a server accepts no connection, so the reason is
/// dropped here.
pub(super) async fn log_in(
    lab: &Context,
    node: &NodeName,
    database: Option<&str>,
    limit: Duration,
) -> Option<WatchSession> {
    let control = lab.control_connection(node).ok()?;
    if database.is_none() && control.lacks_lab_database().await {
        return None;
    }

    let opened = timeout(limit, WatchSession::open(control.address(), &lab.passwords, database)).await;
    opened.ok()?.ok()
}

/// Reads all nodes at the same time, and returns the changed answers together. A server that is late holds up no other:
/// its last result is reported as outdated, or it would look like a difference.
async fn read_round(lab: &Arc<Context>, readers: &mut Readers, query: &str) -> Vec<(NodeName, WatchAnswer)> {
    let nodes = lab.node_names();
    readers.retain(|node, _| nodes.contains(node));
    for node in nodes {
        readers.entry(node).or_default();
    }

    let began = Instant::now();
    let mut awaited = FuturesUnordered::new();
    for (node, reader) in readers.iter_mut() {
        if reader.start(lab, node, query) {
            awaited.push(reader.finish());
        }
    }
    while awaited.next().await == Some(false) {}
    drop(overload::timeout(began.elapsed() + PATIENCE, awaited.count()).await);

    for reader in readers.values_mut() {
        if reader.task.as_ref().is_some_and(AbortOnDropHandle::is_finished) {
            reader.finish().await;
        }
    }
    if readers.values().all(|reader| reader.latest == reader.reported) {
        return Vec::new();
    }

    let mut answers = Vec::new();
    for (node, reader) in readers {
        if reader.task.is_some() && !matches!(reader.latest, Some(Err(_))) {
            reader.latest = Some(Err(None));
        }
        answers.extend(reader.take_change().map(|answer| (node.clone(), answer)));
    }
    answers
}

/// The first reading of every node. It fails if the query fails on every server that answers.
pub(super) async fn read_all_nodes(op: &Operation, query: &str) -> ActionResult {
    let role = match WatchedQuery::parse(query).database {
        Some(_) => sql::CONTROL_ROLE,
        None => sql::LESSON_ROLE,
    };
    op.steps
        .record_note(format!("every node, repeatedly, read-only as {role}: {query}"));

    let mut readers = Readers::new();
    let answers = read_round(&op.lab, &mut readers, query).await;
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
    let rounds = read_in_rounds(Arc::clone(lab), id, query, readers, lab.watch_requests.subscribe());
    tokio::spawn(stop.clone().run_until_cancelled_owned(rounds));
    stop.drop_guard()
}

/// Reads all nodes again and again, and reports the changes. A request starts a round at once, and is answered after it.
async fn read_in_rounds(
    lab: Arc<Context>,
    id: OpId,
    query: String,
    mut readers: Readers,
    mut requests: watch::Receiver<Stamp>,
) {
    let mut is_busy = false;
    let mut request = None;
    loop {
        let began = Instant::now();
        let changes = read_round(&lab, &mut readers, &query).await;
        let is_changed = !changes.is_empty();
        if is_changed {
            lab.send_to_model(Event::Watched(id, changes)).await;
        }
        if let Some(asked_at) = request {
            let current = readers.iter().filter(|(_, reader)| reader.is_current(began));
            let nodes = current.map(|(node, _)| node.clone()).collect();
            lab.send_to_model(Event::WatchRead(asked_at, nodes)).await;
        }

        // A slow query keeps the servers busy half of the time at most.
        let min_interval = began.elapsed() * 2;
        let interval = if is_changed && is_busy { BUSY_INTERVAL } else { INTERVAL };
        sleep_until(began + min_interval.max(MIN_INTERVAL)).await;
        request = tokio::select! {
            () = sleep_until(began + interval) => None,
            Ok(()) = requests.changed() => Some(*requests.borrow_and_update()),
        };
        is_busy = is_changed;
    }
}
