//! Generated programs with several threads, of which one may die. Plain SQL says which threads still work after the
//! fault.

use std::process::Stdio;

use futures_util::future::join_all;
use serde_json::Value;
use tokio::time::sleep;

use super::{HAND_OVER, PAUSE, connect, examine_seeds};
use crate::support::env::{Backend, TestEnv, block_on};

/// `work` notes which thread has changed a row or read one, and in which run of which server.
const SCHEMA: &str = "
    CREATE TABLE work (thread int, server timestamptz DEFAULT pg_postmaster_start_time(), n int);
    CREATE TABLE locks AS SELECT g AS thread, false AS is_held FROM generate_series(0, 9) g;
    CREATE TABLE items AS SELECT g AS n FROM generate_series(1, 10) g;
    CREATE SEQUENCE reads_0; CREATE SEQUENCE reads_1; CREATE SEQUENCE reads_2; CREATE SEQUENCE reads_3;
    CREATE FUNCTION run_job(t int, k int) RETURNS void LANGUAGE sql AS 'INSERT INTO work (thread, n) VALUES (t, k)'";

/// What a thread repeats. `$t` is its number and `$n` its round. Writers share a table, so only their statements tell
/// them apart.
const JOBS: [Job; 5] = [
    Job::Writer("INSERT INTO work (thread, n) VALUES ($t, $n)"),
    Job::Writer("SELECT run_job($t, $n)"),
    Job::Writer("WITH job AS (INSERT INTO work (n, thread) VALUES ($n, $t) RETURNING n) SELECT n FROM job"),
    Job::Scheduler("INSERT INTO work (thread, n) SELECT thread, $n FROM locks WHERE thread = $t AND NOT is_held"),
    // The exam doesn't see a sequence change, so this is a read that leaves a trace.
    Job::Reader(
        "SELECT setval('reads_$t', extract(epoch FROM pg_postmaster_start_time())::bigint) FROM items WHERE n = 1",
    ),
];

#[derive(Clone, Copy, Debug)]
enum Job {
    Writer(&'static str),
    /// When it dies, it leaves its lock behind, and runs on without changing a row.
    Scheduler(&'static str),
    Reader(&'static str),
}

#[derive(Debug)]
struct Thread {
    number: usize,
    job: Job,
    /// In multiples of [`PAUSE`].
    period: u32,
    dies: bool,
}

impl Thread {
    async fn run_forever(&self, url: &str) {
        let (Job::Writer(sql) | Job::Scheduler(sql) | Job::Reader(sql)) = self.job;
        let sql = sql.replace("$t", &self.number.to_string());
        let mut client = connect(url).await;
        for round in 1..=u64::MAX {
            if client
                .batch_execute(&sql.replace("$n", &round.to_string()))
                .await
                .is_err()
            {
                client = connect(url).await;
                match (self.dies, self.job) {
                    (false, _) => {}
                    (true, Job::Scheduler(_)) => {
                        let lock = format!("UPDATE locks SET is_held = true WHERE thread = {}", self.number);
                        while client.batch_execute(&lock).await.is_err() {
                            client = connect(url).await;
                        }
                    }
                    (true, _) => std::future::pending().await,
                }
            }
            sleep(PAUSE * self.period).await;
        }
    }

    /// A query that returns a row unless this thread has worked on the server that runs it, in its present run.
    fn query_for_no_work(&self) -> String {
        let number = self.number;
        let has_worked = match self.job {
            Job::Reader(_) => {
                format!("reads_{number} WHERE last_value = extract(epoch FROM pg_postmaster_start_time())::bigint")
            }
            Job::Writer(_) | Job::Scheduler(_) => {
                format!("work WHERE thread = {number} AND server = pg_postmaster_start_time()")
            }
        };
        format!("SELECT {number} AS thread WHERE NOT EXISTS (SELECT FROM {has_worked});")
    }
}

/// The first thread writes and never dies, so something always recovers.
fn generate(rng: &mut fastrand::Rng) -> Vec<Thread> {
    let mut jobs = JOBS;
    rng.shuffle(&mut jobs[1..]);
    let count = rng.usize(2..=4);
    let dying = rng.usize(1..=count);
    let thread = |number: usize| Thread {
        number,
        job: jobs[number],
        period: rng.u32(1..=7),
        dies: number == dying,
    };
    (0..count).map(thread).collect()
}

/// The exam's grade for the seed's program. Panics if plain SQL contradicts it.
///
/// That SQL runs as `--check`, whose rows would fail the trial anyway. So they are compared with the statements that
/// the exam itself has named.
fn examine(seed: u64) -> String {
    let env = TestEnv::prepared(Backend::Process);
    let mut rng = fastrand::Rng::with_seed(seed);
    let threads = generate(&mut rng);
    let check: String = threads.iter().map(Thread::query_for_no_work).collect();
    std::fs::write(env.path().join("check.sql"), check).unwrap();
    std::fs::write(env.path().join("schema.sql"), SCHEMA).unwrap();

    let mut command = env.replab(&[
        "exam",
        "--json",
        "--schema",
        "schema.sql",
        "--check",
        "check.sql",
        "--start",
        "60s",
    ]);

    command.args([
        "--only",
        "restart",
        "--warm-up",
        "4s",
        "--recover",
        "5s",
        "--",
        "sh",
        "-c",
        HAND_OVER,
    ]);
    command.current_dir(env.path()).stdin(Stdio::null());
    let program = async {
        let url_file = env.path().join("url");
        while !url_file.exists() {
            sleep(PAUSE).await;
        }
        let url = std::fs::read_to_string(url_file).unwrap();
        join_all(threads.iter().map(|thread| thread.run_forever(&url))).await;
    };

    let output = block_on(async {
        tokio::select! {
            output = tokio::process::Command::from(command).output() => output.unwrap(),
            () = program => unreachable!("threads never end"),
        }
    });

    let context = format!(
        "seed {seed}: {threads:?}\n{}",
        String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat())
    );
    let report: Value = serde_json::from_slice(&output.stdout).expect(&context);
    let trial = &report["trials"][0];
    let count = |field: &str| trial[field].as_array().expect(&context).len();
    let dead = threads.iter().filter(|thread| thread.dies).count();
    assert_eq!(
        (count("check_rows"), count("stalled_statements")),
        (dead, dead),
        "{context}"
    );
    assert_eq!(trial["grade"], if dead > 0 { "failed" } else { "passed" }, "{context}");
    trial["grade"].as_str().expect(&context).to_owned()
}

#[lab_test(extended)]
fn a_dead_thread_is_found_as_plain_sql_finds_it() {
    if Backend::Process.is_available() {
        examine_seeds(1..4, examine);
    }
}

#[lab_test(nightly)]
fn a_dead_thread_is_found_as_plain_sql_finds_it_with_more_seeds() {
    if Backend::Process.is_available() {
        examine_seeds(100..130, examine);
    }
}
