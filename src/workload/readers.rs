//! Clients that read: each asks a server for the newest row of one writing client, and counts the acknowledged writes that it lacks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout};

use crate::model::work::readers::{ReadPulse, ReadStats};
use crate::model::{NodeName, locked};
use crate::observe::every;
use crate::pg::{Secret, Wire, WireError};
use crate::workload::acked_writes::AckedWrites;
use crate::workload::pace::RateLimiter;
use crate::workload::thread::{ClientThread, log_in};

const REPORT_INTERVAL: Duration = Duration::from_millis(250);
const FAILURE_DELAY: Duration = Duration::from_millis(100);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// For a read that first waits until its server has the client's own last write.
const READ_YOUR_WRITES_TIMEOUT: Duration = Duration::from_secs(10);
/// The initial and maximum interval for polling whether a server has replayed that write.
const REPLAY_POLL_INTERVAL: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReadPlan {
    /// A new number restarts the clients and discards what each has seen.
    pub asked: u64,
    pub clients: u32,
    /// Reads per second of all clients together; None: as fast as they are answered.
    pub rate: Option<f64>,
    /// The servers to read from, in turn.
    pub servers: Vec<(NodeName, SocketAddr)>,
    /// Whether each client stays at its server as long as it can.
    pub sticky: bool,
    /// The primary, if each read waits until its server has replayed the client's own last write.
    pub written_at: Option<SocketAddr>,
}

impl ReadPlan {
    fn reads_from(&self, at: SocketAddr) -> bool {
        self.servers.iter().any(|(_, there)| *there == at)
    }
}

/// The running readers. Dropping it ends them.
#[derive(Debug)]
pub struct ReaderPool(ClientThread<ReadPlan>);

impl ReaderPool {
    /// Starts the thread. Clients log in as `replab_writer` with `password`, and compare what they read with `acked`.
    pub fn spawn(password: Secret, acked: Arc<AckedWrites>, metrics: mpsc::Sender<ReadPulse>) -> io::Result<Self> {
        let shared =
            Arc::new(ReaderState { password, acked, pace: RateLimiter::new(Instant::now()), batch: Mutex::default() });
        ClientThread::spawn("readers", |plan| run_clients(shared, plan, metrics)).map(Self)
    }

    /// Changes the plan. A client whose server is no longer in it gives up its read.
    pub fn set(&self, plan: ReadPlan) {
        self.0.set(plan);
    }

    /// Ends all clients and returns when they are gone.
    pub async fn stop(self) {
        self.0.stop().await;
    }
}

#[derive(Debug)]
struct ReaderState {
    password: Secret,
    acked: Arc<AckedWrites>,
    pace: RateLimiter,
    batch: Mutex<ReadBatch>,
}

#[derive(Debug, Default)]
struct ReadBatch {
    nodes: BTreeMap<NodeName, ReadStats>,
    latency: Option<Histogram<u64>>,
    trouble: Option<String>,
}

impl ReaderState {
    fn batch(&self) -> MutexGuard<'_, ReadBatch> {
        locked(&self.batch)
    }

    fn record(&self, node: &NodeName, read: &ReadStats, took: Duration) {
        let mut batch = self.batch();
        match batch.nodes.get_mut(node) {
            Some(tally) => tally.add(read),
            None => drop(batch.nodes.insert(node.clone(), read.clone())),
        }
        // 2 significant digits, up to a minute.
        let latency = batch.latency.get_or_insert_with(|| {
            Histogram::new_with_bounds(1, 60_000_000, 2).expect("constant bounds, seen by every test")
        });
        latency.saturating_record(took.as_micros() as u64);
    }

    fn pulse(&self, asked: u64, interval: Duration) -> ReadPulse {
        let batch = std::mem::take(&mut *self.batch());
        let latency = batch.latency.filter(|latency| !latency.is_empty());
        ReadPulse {
            generation: asked,
            interval_us: interval.as_micros() as u64,
            nodes: batch.nodes.into_iter().collect(),
            p50_us: latency.as_ref().map(|latency| latency.value_at_quantile(0.5)),
            p99_us: latency.as_ref().map(|latency| latency.value_at_quantile(0.99)),
            last_error: batch.trouble,
        }
    }
}

async fn run_clients(shared: Arc<ReaderState>, mut plan: watch::Receiver<ReadPlan>, metrics: mpsc::Sender<ReadPulse>) {
    let mut clients = JoinSet::new();
    let mut wanted = (0, 0);
    let mut clock = every(REPORT_INTERVAL);
    let mut since = Instant::now();
    loop {
        tokio::select! {
            changed = plan.changed() => {
                if changed.is_err() {
                    return;
                }
                let now = { let plan = plan.borrow_and_update(); (plan.asked, plan.clients) };
                shared.pace.restart(Instant::now());
                if now != wanted {
                    clients.shutdown().await;
                    (since, _) = (Instant::now(), shared.pulse(0, REPORT_INTERVAL));
                    (0..now.1).for_each(|number| drop(clients.spawn(ReaderClient::new(number, &shared, &plan).run())));
                    wanted = now;
                }
            }
            _ = clock.tick(), if wanted.1 > 0 => {
                let pulse = shared.pulse(wanted.0, since.elapsed());
                since = Instant::now();
                if metrics.send(pulse).await.is_err() {
                    return;
                }
            }
        }
    }
}

struct ReaderClient {
    number: u32,
    shared: Arc<ReaderState>,
    plan: watch::Receiver<ReadPlan>,
    connections: ReaderConnections,
    last: Option<NodeName>,
    /// Its reads so far, and how often it has been at each server.
    turn: usize,
    round: usize,
    /// The newest row that it has seen of each writing client.
    seen: BTreeMap<u32, u64>,
    /// Its own last write: the number, the WAL position after it, and the server where it was made.
    own: Option<(u64, String, SocketAddr)>,
}

/// A client's connections, by server.
struct ReaderConnections {
    password: Secret,
    application: String,
    open: BTreeMap<SocketAddr, Wire>,
}

impl ReaderConnections {
    /// The connection to a server; it is opened if missing.
    async fn get_or_connect(&mut self, at: SocketAddr) -> Result<&mut Wire, WireError> {
        let entry = match self.open.entry(at) {
            Entry::Occupied(open) => return Ok(open.into_mut()),
            Entry::Vacant(entry) => entry,
        };
        let work = async {
            let mut wire = log_in(at, &self.password, &self.application, &[]).await?;
            wire.prepare_read().await.map(|()| wire)
        };
        let late = |_| WireError::Lost(format!("no answer to the log-in within {} s", LOGIN_TIMEOUT.as_secs()));
        Ok(entry.insert(timeout(LOGIN_TIMEOUT, work).await.map_err(late)??))
    }
}

/// The writing client whose newest row is asked for, and what was acknowledged to it.
#[derive(Clone, Copy)]
struct ReadTarget {
    writer: u32,
    newest: u64,
    is_own: bool,
}

impl ReaderClient {
    fn new(number: u32, shared: &Arc<ReaderState>, plan: &watch::Receiver<ReadPlan>) -> Self {
        let application = format!("replab reader {}", number + 1);
        Self {
            number,
            shared: Arc::clone(shared),
            plan: plan.clone(),
            connections: ReaderConnections { password: shared.password.clone(), application, open: BTreeMap::new() },
            last: None,
            // Spreads the clients over the servers.
            turn: number as usize,
            round: 0,
            seen: BTreeMap::new(),
            own: None,
        }
    }

    async fn run(mut self) {
        loop {
            let plan = self.plan.borrow_and_update().clone();
            self.connections.open.retain(|at, _| plan.written_at == Some(*at) || plan.reads_from(*at));
            let Some((node, at)) = self.choose_server(&plan) else {
                if self.plan.changed().await.is_err() {
                    return;
                }
                continue;
            };
            if let Some(slot) = plan.rate.map(|rate| self.shared.pace.slot(rate, Instant::now())) {
                sleep_until(slot.into()).await;
            }
            let mut changes = self.plan.clone();
            let limit = if plan.written_at.is_some() { READ_YOUR_WRITES_TIMEOUT } else { READ_TIMEOUT };
            let late = |_| WireError::Lost(format!("no answer within {} s", limit.as_secs()));
            let done = tokio::select! {
                done = timeout(limit, self.read(&plan, &node, at)) => Some(done.map_err(late).flatten()),
                () = wait_for_plan_change(&mut changes, at, plan.written_at) => None,
            };
            if matches!(done, Some(Ok(()))) {
                continue;
            }
            // Its connections are in an unknown state.
            self.connections.open.retain(|there, _| *there != at && Some(*there) != plan.written_at);
            if let Some(Err(error)) = done {
                self.shared.batch().trouble = Some(format!("{node}: {error}"));
                sleep(FAILURE_DELAY).await;
            }
        }
    }

    fn choose_server(&mut self, plan: &ReadPlan) -> Option<(NodeName, SocketAddr)> {
        let stays = plan.servers.iter().find(|(name, _)| plan.sticky && Some(name) == self.last.as_ref());
        let next = stays.or_else(|| plan.servers.get(self.turn.checked_rem(plan.servers.len())?))?.clone();
        self.round = self.turn / plan.servers.len();
        self.turn += 1;
        self.last = Some(next.0.clone());
        Some(next)
    }

    /// In every other round a client asks for its own writes: those of the writing client with the same number.
    fn choose_target(&self) -> Option<ReadTarget> {
        let number = if self.round.is_multiple_of(2) { self.number as usize } else { self.round / 2 };
        let (writer, known) = self.shared.acked.newest(number)?;
        let is_own = self.shared.acked.newest(self.number as usize).is_some_and(|(client, _)| client == writer);
        Some(ReadTarget { writer, newest: known.seq, is_own })
    }

    async fn read(&mut self, plan: &ReadPlan, node: &NodeName, at: SocketAddr) -> Result<(), WireError> {
        self.connections.get_or_connect(at).await?;
        let target = self.choose_target();
        let asked = Instant::now();
        if let Some(written_at) = plan.written_at {
            self.wait_for_own_write(written_at, at).await?;
        }
        let shown = self.connections.get_or_connect(at).await?.newest(target.map_or(0, |q| q.writer)).await?;
        let tally = match target {
            Some(target) => self.evaluate(target, shown.unwrap_or(0), asked),
            None => ReadStats::of_read(0, 0),
        };
        self.shared.record(node, &tally, asked.elapsed());
        Ok(())
    }

    fn evaluate(&mut self, target: ReadTarget, shown: u64, started: Instant) -> ReadStats {
        let acked = &self.shared.acked;
        let seen = self.seen.entry(target.writer).or_default();
        let back = u64::from(shown < *seen);
        // A lost write counts as one step back in time, not as one with every later read.
        *seen = if acked.still_exists(target.writer, *seen) { shown.max(*seen) } else { shown };
        let Some(missing) = acked.missing(target.writer, shown, target.newest) else {
            return ReadStats { back, ..ReadStats::unevaluated() };
        };
        let age = missing.since.map_or(0, |since| started.saturating_duration_since(since).as_micros() as u64);
        let tally = ReadStats::of_read(missing.writes, age);
        ReadStats { own: if target.is_own { tally.stale } else { 0 }, back, ..tally }
    }

    /// Waits until the server has replayed this client's own last write: the primary reports the WAL position after it.
    async fn wait_for_own_write(&mut self, written_at: SocketAddr, at: SocketAddr) -> Result<(), WireError> {
        let Some((_, known)) = self.shared.acked.newest(self.number as usize) else { return Ok(()) };
        if written_at == at {
            return Ok(());
        }
        let lsn = match &mut self.own {
            Some((seq, lsn, there)) if (*seq, *there) == (known.seq, written_at) => lsn,
            own => {
                &own.insert((
                    known.seq,
                    self.connections.get_or_connect(written_at).await?.position().await?,
                    written_at,
                ))
                .1
            }
        };
        let wire = self.connections.get_or_connect(at).await?;
        let mut pause = REPLAY_POLL_INTERVAL.0;
        while !wire.has_replayed(lsn).await? {
            sleep(pause).await;
            pause = (pause * 2).min(REPLAY_POLL_INTERVAL.1);
        }
        Ok(())
    }
}

/// Returns when the server leaves the plan, when writes are made elsewhere, or when there is no plan any more.
async fn wait_for_plan_change(plan: &mut watch::Receiver<ReadPlan>, at: SocketAddr, written_at: Option<SocketAddr>) {
    while plan.changed().await.is_ok() {
        let now = plan.borrow_and_update();
        if now.written_at != written_at || !now.reads_from(at) {
            return;
        }
    }
}
