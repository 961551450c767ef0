//! Clients that read: each asks a server for the newest row of one writing client, and counts the acknowledged writes
//! that it lacks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use replab_data::work::reads::{ReadPulse, ReadStats};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_observe::skipping_interval;
use replab_pg::{Secret, Wire, WireError};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout};

use crate::acked_writes::AckedWrites;
use crate::pace::RateLimiter;
use crate::thread::{ClientThread, log_in};

const REPORT_INTERVAL: Duration = Duration::from_millis(250);
const FAILURE_DELAY: Duration = Duration::from_millis(100);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// For a read that first waits until its server has the client's own last write.
const READ_YOUR_WRITES_TIMEOUT: Duration = Duration::from_secs(10);
/// The initial and maximum interval for polling whether a server has replayed that write.
const REPLAY_POLL_INTERVAL_MIN: Duration = Duration::from_millis(2);
const REPLAY_POLL_INTERVAL_MAX: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReadPlan {
    /// A new number restarts the clients and discards what each has seen.
    pub generation: u64,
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
    fn reads_from(&self, address: SocketAddr) -> bool {
        self.servers.iter().any(|(_, server)| *server == address)
    }
}

/// The running readers. Dropping it ends them.
#[derive(Debug)]
pub struct ReaderPool(ClientThread<ReadPlan>);

impl ReaderPool {
    /// Starts the thread. Clients log in as `replab_writer` with `password`, and compare what they read with `acked`.
    pub fn spawn(password: Secret, acked: Arc<AckedWrites>, metrics: mpsc::Sender<ReadPulse>) -> io::Result<Self> {
        let shared = Arc::new(ReaderState {
            password,
            acked,
            pace: RateLimiter::new(Instant::now()),
            batch: Mutex::default(),
        });
        ClientThread::spawn("readers", |plan| run_clients(shared, plan, metrics)).map(Self)
    }

    /// Changes the plan. A client whose server is no longer in it gives up its read.
    pub fn set_plan(&self, plan: ReadPlan) {
        self.0.set_plan(plan);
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
    last_error: Option<(NodeName, WireError)>,
}

impl ReaderState {
    fn lock_batch(&self) -> MutexGuard<'_, ReadBatch> {
        lock_ignoring_poison(&self.batch)
    }

    fn record_read(&self, node: &NodeName, read: &ReadStats, took: Duration) {
        let mut batch = self.lock_batch();
        match batch.nodes.get_mut(node) {
            Some(tally) => tally.add(read),
            None => {
                batch.nodes.insert(node.clone(), read.clone());
            }
        }

        // 2 significant digits, up to a minute.
        let latency = batch.latency.get_or_insert_with(|| {
            Histogram::new_with_bounds(1, 60_000_000, 2).expect("constant bounds, seen by every test")
        });
        latency.saturating_record(took.as_micros() as u64);
    }

    fn take_periodic_report(&self, generation: u64, interval: Duration) -> ReadPulse {
        let batch = std::mem::take(&mut *self.lock_batch());
        let latency = batch.latency.filter(|latency| !latency.is_empty());
        ReadPulse {
            generation,
            interval_us: interval.as_micros() as u64,
            nodes: batch.nodes.into_iter().collect(),
            p50_us: latency.as_ref().map(|latency| latency.value_at_quantile(0.5)),
            p99_us: latency.as_ref().map(|latency| latency.value_at_quantile(0.99)),
            last_error: batch
                .last_error
                .as_ref()
                .map(|(node, error)| format!("{node}: {error}")),
            failed_node: batch.last_error.map(|(node, _)| node),
        }
    }
}

async fn run_clients(shared: Arc<ReaderState>, mut plan: watch::Receiver<ReadPlan>, metrics: mpsc::Sender<ReadPulse>) {
    let mut clients = JoinSet::new();
    let mut generation = 0;
    let mut client_count = 0;
    let mut clock = skipping_interval(REPORT_INTERVAL);
    let mut since = Instant::now();
    loop {
        tokio::select! {
            changed = plan.changed() => {
                if changed.is_err() {
                    return;
                }

                let wanted = plan.borrow_and_update().clone();
                shared.pace.restart_schedule(Instant::now());
                if wanted.generation != generation || wanted.clients != client_count {
                    clients.shutdown().await;
                    since = Instant::now();
                    // The reads of the old clients are discarded.
                    *shared.lock_batch() = ReadBatch::default();

                    generation = wanted.generation;
                    client_count = wanted.clients;
                    for number in 0..client_count {
                        clients.spawn(ReaderClient::new(number, &shared, &plan).run());
                    }
                }
            }
            _ = clock.tick(), if client_count > 0 => {
                let pulse = shared.take_periodic_report(generation, since.elapsed());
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
    last_server: Option<NodeName>,
    /// Counts its reads, starting at its own number.
    turn: usize,
    /// How often it has gone through all servers.
    round: usize,
    /// The newest row that it has seen of each writing client.
    seen: BTreeMap<u32, u64>,
    last_write: Option<WritePosition>,
}

/// The WAL position after one of a client's own writes.
struct WritePosition {
    seq: u64,
    /// The primary that reported the position.
    server: SocketAddr,
    lsn: String,
}

/// A client's connections, by server.
struct ReaderConnections {
    password: Secret,
    application: String,
    open: BTreeMap<SocketAddr, Wire>,
}

impl ReaderConnections {
    /// The connection to a server; it is opened if missing.
    async fn get_or_connect(&mut self, address: SocketAddr) -> Result<&mut Wire, WireError> {
        let entry = match self.open.entry(address) {
            Entry::Occupied(open) => return Ok(open.into_mut()),
            Entry::Vacant(entry) => entry,
        };
        let work = async {
            let mut wire = log_in(address, &self.password, &self.application).await?;
            wire.prepare_read().await.map(|()| wire)
        };

        let timed_out = |_| {
            WireError::Lost(format!(
                "no answer to the login attempt within {} s",
                LOGIN_TIMEOUT.as_secs()
            ))
        };
        let wire = timeout(LOGIN_TIMEOUT, work).await.map_err(timed_out)??;
        Ok(entry.insert(wire))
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
            connections: ReaderConnections {
                password: shared.password.clone(),
                application,
                open: BTreeMap::new(),
            },
            last_server: None,
            // Spreads the clients over the servers.
            turn: number as usize,
            round: 0,
            seen: BTreeMap::new(),
            last_write: None,
        }
    }

    async fn run(mut self) {
        let mut plan = self.take_new_plan();
        let mut changes = self.plan.clone();
        loop {
            match self.plan.has_changed() {
                Ok(true) => plan = self.take_new_plan(),
                Ok(false) => {}
                Err(_) => return,
            }

            let Some(&(ref node, at)) = self.choose_server(&plan) else {
                if self.plan.changed().await.is_err() {
                    return;
                }
                plan = self.take_new_plan();
                continue;
            };

            if let Some(rate) = plan.rate {
                let slot = self.shared.pace.reserve_next_write_time(rate, Instant::now());
                sleep_until(slot.into()).await;
            }

            let limit = if plan.written_at.is_some() {
                READ_YOUR_WRITES_TIMEOUT
            } else {
                READ_TIMEOUT
            };
            let timed_out = |_| WireError::Lost(format!("no answer within {} s", limit.as_secs()));
            let done = tokio::select! {
                done = timeout(limit, self.read_and_record(&plan, node, at)) => Some(done.map_err(timed_out).flatten()),
                () = wait_for_plan_change(&mut changes, at, plan.written_at) => None,
            };
            if matches!(done, Some(Ok(()))) {
                continue;
            }

            // Its connections are in an unknown state.
            self.connections
                .open
                .retain(|server, _| *server != at && Some(*server) != plan.written_at);
            if let Some(Err(error)) = done {
                self.shared.lock_batch().last_error = Some((node.clone(), error));
                sleep(FAILURE_DELAY).await;
            }
        }
    }

    /// Returns the current plan, and closes the connections that it doesn't need.
    fn take_new_plan(&mut self) -> ReadPlan {
        let plan = self.plan.borrow_and_update().clone();
        let is_needed = |address| plan.written_at == Some(address) || plan.reads_from(address);
        self.connections.open.retain(|address, _| is_needed(*address));
        plan
    }

    fn choose_server<'p>(&mut self, plan: &'p ReadPlan) -> Option<&'p (NodeName, SocketAddr)> {
        if plan.servers.is_empty() {
            return None;
        }

        let mut next = &plan.servers[self.turn % plan.servers.len()];
        if plan.sticky
            && let Some(same) = plan
                .servers
                .iter()
                .find(|(name, _)| Some(name) == self.last_server.as_ref())
        {
            next = same;
        }

        self.round = self.turn / plan.servers.len();
        self.turn += 1;
        self.last_server = Some(next.0.clone());
        Some(next)
    }

    /// In every other round a client asks for its own writes: those of the writing client with the same number.
    fn choose_write_to_look_for(&self) -> Option<ReadTarget> {
        let number = if self.round.is_multiple_of(2) {
            self.number as usize
        } else {
            self.round / 2
        };
        let (writer, known) = self.shared.acked.newest_ack_of_nth_client(number)?;
        let is_own = self
            .shared
            .acked
            .newest_ack_of_nth_client(self.number as usize)
            .is_some_and(|(client, _)| client == writer);

        Some(ReadTarget {
            writer,
            newest: known.seq,
            is_own,
        })
    }

    async fn read_and_record(
        &mut self,
        plan: &ReadPlan,
        node: &NodeName,
        address: SocketAddr,
    ) -> Result<(), WireError> {
        self.connections.get_or_connect(address).await?;
        let target = self.choose_write_to_look_for();
        let started = Instant::now();
        if let Some(written_at) = plan.written_at {
            self.wait_for_own_write(written_at, address).await?;
        }

        let wire = self.connections.get_or_connect(address).await?;
        let shown = wire.newest_seq(target.map_or(0, |target| target.writer)).await?;

        let tally = match target {
            Some(target) => self.assess_read_staleness(target, shown.unwrap_or(0), started),
            None => ReadStats::from_single_read(0, 0),
        };
        self.shared.record_read(node, &tally, started.elapsed());
        Ok(())
    }

    fn assess_read_staleness(&mut self, target: ReadTarget, shown_seq: u64, started: Instant) -> ReadStats {
        let acked = &self.shared.acked;
        let seen = self.seen.entry(target.writer).or_default();
        let back = u64::from(shown_seq < *seen);

        // A lost write counts as one step back in time, not as one with every later read.
        *seen = if acked.write_surely_exists(target.writer, *seen) {
            shown_seq.max(*seen)
        } else {
            shown_seq
        };

        let Some(missing) = acked.writes_missing_from_read(target.writer, shown_seq, target.newest) else {
            return ReadStats {
                went_back_in_time: back,
                ..ReadStats::from_unevaluated_read()
            };
        };

        let age = missing
            .since
            .map_or(0, |since| started.saturating_duration_since(since).as_micros() as u64);
        let tally = ReadStats::from_single_read(missing.writes, age);
        ReadStats {
            missing_own_write: if target.is_own { tally.stale } else { 0 },
            went_back_in_time: back,
            ..tally
        }
    }

    /// Waits until the server has replayed this client's own last write: the primary reports the WAL position after it.
    async fn wait_for_own_write(
        &mut self,
        write_address: SocketAddr,
        read_address: SocketAddr,
    ) -> Result<(), WireError> {
        let Some((_, known)) = self.shared.acked.newest_ack_of_nth_client(self.number as usize) else {
            return Ok(());
        };
        if write_address == read_address {
            return Ok(());
        }

        let position = match &mut self.last_write {
            Some(position) if position.seq == known.seq && position.server == write_address => position,
            outdated => {
                let primary = self.connections.get_or_connect(write_address).await?;
                let lsn = primary.current_wal_lsn().await?;
                outdated.insert(WritePosition {
                    seq: known.seq,
                    server: write_address,
                    lsn,
                })
            }
        };

        let wire = self.connections.get_or_connect(read_address).await?;
        let mut pause = REPLAY_POLL_INTERVAL_MIN;
        while !wire.has_replayed(&position.lsn).await? {
            sleep(pause).await;
            pause = (pause * 2).min(REPLAY_POLL_INTERVAL_MAX);
        }
        Ok(())
    }
}

/// Returns when the server leaves the plan, when writes are made elsewhere, or when there is no plan any more.
async fn wait_for_plan_change(
    plan: &mut watch::Receiver<ReadPlan>,
    read_address: SocketAddr,
    write_address: Option<SocketAddr>,
) {
    while plan.changed().await.is_ok() {
        let current = plan.borrow_and_update();
        if current.written_at != write_address || !current.reads_from(read_address) {
            return;
        }
    }
}
