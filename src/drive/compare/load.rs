//! Closed-loop benchmark clients that repeat one statement.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use replab_data::lock_ignoring_poison;
use replab_pg::driver::{Driver, Statement};
use replab_pg::secret::Secret;
use replab_pg::sql::compare;
use tokio::time::sleep;

use crate::Result;

/// What a client repeats: a statement with two parameters, and their values in its n-th run.
#[derive(Clone, Copy)]
pub(super) struct BenchStatement {
    pub text: &'static str,
    /// Makes the parameters from the client's number and the number of the run.
    pub params: fn(i32, i32) -> [i32; 2],
}

/// Writes a row with the client's number and the run's.
pub(super) const WRITE: BenchStatement = BenchStatement {
    text: compare::INSERT,
    params: |client, run| [client, run],
};
/// Reads that row.
pub(super) const READ_BACK: BenchStatement = BenchStatement {
    text: compare::READ_BACK,
    params: |client, run| [client, run],
};

/// A client and the latency of each completed statement.
pub(super) struct BenchClient {
    pub number: i32,
    driver: Driver,
    statement: Statement,
    job: BenchStatement,
    latencies: Mutex<Vec<Duration>>,
}

/// The throughput and the latency of some clients.
pub(super) struct LoadMetrics {
    pub per_second: f64,
    /// The median latency, in milliseconds.
    pub median: f64,
    /// The 99th percentile of the latency, in milliseconds.
    pub p99: f64,
}

impl BenchClient {
    /// Logs in and prepares the statement. `commit_level` is the session's `synchronous_commit`.
    pub(super) async fn open(
        address: SocketAddr,
        password: &Secret,
        commit_level: &str,
        job: BenchStatement,
        number: i32,
    ) -> Result<Self> {
        let driver = Driver::connect(address, password, commit_level).await?;
        let statement = driver.prepare(job.text).await?;
        Ok(Self {
            number,
            driver,
            statement,
            job,
            latencies: Mutex::default(),
        })
    }

    /// Runs the statement once. Returns the number of rows that it returned or changed.
    pub(super) async fn run_once(&self) -> Result<u64> {
        let numbers = (self.job.params)(self.number, self.last_completed_run() + 1);
        let started = Instant::now();
        let rows = self.driver.execute(&self.statement, numbers).await?;
        lock_ignoring_poison(&self.latencies).push(started.elapsed());
        Ok(rows)
    }

    /// The last run that completed; 0 before the first.
    pub(super) fn last_completed_run(&self) -> i32 {
        lock_ignoring_poison(&self.latencies).len() as i32
    }

    async fn run_until_error(&self) -> Result<()> {
        loop {
            self.run_once().await?;
        }
    }
}

/// Runs all clients at once for `length`. Statements that are still in flight at the end are abandoned.
pub(super) async fn run_load(clients: &[BenchClient], length: Duration) -> Result<LoadMetrics> {
    run_load_then(clients, length, || ()).await
}

/// Like [`run_load`], but calls `on_time_up` at the end, before any further response is read.
pub(super) async fn run_load_then(
    clients: &[BenchClient],
    length: Duration,
    on_time_up: impl FnOnce(),
) -> Result<LoadMetrics> {
    tokio::select! {
        Err(why) = try_join_all(clients.iter().map(BenchClient::run_until_error)) => return Err(why),
        () = sleep(length) => on_time_up(),
    }

    let mut latencies: Vec<Duration> = clients
        .iter()
        .flat_map(|client| lock_ignoring_poison(&client.latencies).clone())
        .collect();
    latencies.sort_unstable();

    let percentile_ms = |percent: usize| {
        latencies
            .get(latencies.len() * percent / 100)
            .map_or(f64::NAN, |time| time.as_secs_f64() * 1e3)
    };
    Ok(LoadMetrics {
        per_second: latencies.len() as f64 / length.as_secs_f64(),
        median: percentile_ms(50),
        p99: percentile_ms(99),
    })
}
