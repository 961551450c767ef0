//! Closed-loop benchmark clients that repeat one statement.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tokio::time::sleep;

use crate::drive::Result;
use crate::model::locked;
use crate::pg::driver::{Driver, Statement};
use crate::pg::secret::Secret;
use crate::pg::sql::compare;

/// What a client repeats: a statement with two parameters, and their values in its n-th run.
#[derive(Clone, Copy)]
pub struct Job {
    pub text: &'static str,
    pub numbers: fn(i32, i32) -> [i32; 2],
}

/// Writes a row with the client's number and the run's.
pub const WRITE: Job = Job { text: compare::INSERT, numbers: |client, run| [client, run] };
/// Reads that row.
pub const SEEN: Job = Job { text: compare::SEEN, numbers: |client, run| [client, run] };

/// A client and the latency of each completed statement.
pub struct Client {
    pub number: i32,
    driver: Driver,
    statement: Statement,
    job: Job,
    took: Mutex<Vec<Duration>>,
}

/// The throughput and the latency of some clients.
pub struct Figures {
    pub per_second: f64,
    /// In milliseconds, and so is `p99`.
    pub median: f64,
    pub p99: f64,
}

impl Client {
    /// Logs in; `level` is the session's `synchronous_commit`.
    pub async fn open(address: SocketAddr, password: &Secret, level: &str, job: Job, number: i32) -> Result<Self> {
        let driver = Driver::connect(address, password, level).await?;
        let statement = driver.prepare(job.text).await?;
        Ok(Self { number, driver, statement, job, took: Mutex::default() })
    }

    /// Runs the statement once; the number of rows that it returned or changed.
    pub async fn once(&self) -> Result<u64> {
        let numbers = (self.job.numbers)(self.number, self.answered() + 1);
        let began = Instant::now();
        let rows = self.driver.execute(&self.statement, numbers).await?;
        locked(&self.took).push(began.elapsed());
        Ok(rows)
    }

    /// The last run that completed; 0 before the first.
    pub fn answered(&self) -> i32 {
        locked(&self.took).len() as i32
    }

    async fn repeat(&self) -> Result<()> {
        loop {
            self.once().await?;
        }
    }
}

/// Runs all clients at once for `length`. Statements that are still in flight at the end are abandoned.
pub async fn flat_out(clients: &[Client], length: Duration) -> Result<Figures> {
    flat_out_until(clients, length, || ()).await
}

/// Like [`flat_out`], but calls `end` before any further response is read.
pub async fn flat_out_until(clients: &[Client], length: Duration, end: impl FnOnce()) -> Result<Figures> {
    tokio::select! {
        Err(why) = try_join_all(clients.iter().map(Client::repeat)) => return Err(why),
        () = sleep(length) => end(),
    }
    let mut took: Vec<Duration> = clients.iter().flat_map(|client| locked(&client.took).clone()).collect();
    took.sort_unstable();
    let ms = |percent: usize| took.get(took.len() * percent / 100).map_or(f64::NAN, |time| time.as_secs_f64() * 1e3);
    Ok(Figures { per_second: took.len() as f64 / length.as_secs_f64(), median: ms(50), p99: ms(99) })
}
