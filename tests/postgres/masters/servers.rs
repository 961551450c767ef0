//! Two primaries as plain clients see them: through `pg_dump`, `psql` and a driver. Nothing here uses the lab's SQL.

use std::time::Duration;

use bollard::container::LogOutput;
use bollard::exec::{CreateExecOptions, StartExecResults};
use futures_util::StreamExt as _;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls};
use tokio_util::sync::CancellationToken;

use crate::support::env::raw_engine;
use crate::support::harness::{Harness, name};

pub const NODES: [&str; 2] = ["a", "b"];
/// A value that is stored out of line, because it is long and can't be compressed.
pub const LARGE_VALUE: &str = "(SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 200))";
/// The keys of [`Load`] start here.
const FIRST_LOAD_KEY: u32 = 1_000;

/// What `pg_dump` prints, without what each server has for itself: sequence values, subscriptions and unlogged rows.
/// It also leaves out the heartbeat and the markers of the lab's own comparisons, which are written at any time.
#[derive(Debug, PartialEq, Eq)]
pub struct Dump {
    pub schema: Vec<String>,
    /// INSERT statements, sorted.
    pub rows: Vec<String>,
}

impl Dump {
    /// The lines that only one of two dumps has, for a message.
    pub fn differences<'a>(&'a self, other: &'a Self) -> Vec<String> {
        let lines = |dump: &'a Self| dump.schema.iter().chain(&dump.rows);
        let only = |own, other, sign| {
            let lacking = lines(own).filter(move |line| !lines(other).any(|theirs| theirs == *line));
            lacking.take(10).map(move |line| format!("{sign} {line:.200}"))
        };
        only(self, other, '<').chain(only(other, self, '>')).collect()
    }
}

/// Clients that write to both servers, each to its own rows, so that there are no conflicts.
pub struct Load {
    stop: CancellationToken,
    clients: Vec<JoinHandle<u32>>,
}

pub struct Servers {
    pub lab: Harness,
    next_key: u32,
}

impl Servers {
    pub async fn start(major: u32) -> Option<Self> {
        let quiet = WriterPlan {
            paused: true,
            ..WriterPlan::default()
        };
        let lab = Harness::in_docker(major, Topology::with_primaries(2, 0), quiet).await?;
        Some(Self {
            lab,
            next_key: FIRST_LOAD_KEY,
        })
    }

    /// Runs a command, and returns the journal since then, or its error. The harness would take a refusal at admission
    /// for a success.
    pub async fn run(&mut self, command: &str) -> Result<String, String> {
        let is_healthy = |m: replab_lab::LabModel| m.shared.subscription_status.iter().all(|s| s.state.is_healthy());
        self.lab.until_true("both subscriptions", is_healthy).await;
        let id = replab_data::OpId(self.lab.model().shared.next_op);
        let since = self.lab.model().shared.now;
        self.lab.try_command(command).await?;
        let shared = self.lab.model().shared;
        assert!(
            shared.finished_ops.contains_key(&id),
            "{command} didn't start\n{}",
            self.lab.journal()
        );

        Ok(shared
            .journal
            .entries()
            .filter(|entry| entry.at > since)
            .map(|entry| format!("{}\n", entry.text))
            .collect())
    }

    pub async fn must(&mut self, command: &str) -> String {
        self.run(command)
            .await
            .unwrap_or_else(|why| panic!("{command}: {why}\n{}", self.lab.journal()))
    }

    /// The label of the last comparison.
    pub fn copies(&self) -> &'static str {
        self.lab
            .model()
            .shared
            .copies
            .as_ref()
            .expect("a comparison")
            .1
            .convergence_label()
    }

    pub async fn on_both(&mut self, sql: &str) -> [String; 2] {
        [self.lab.psql("a", sql).await, self.lab.psql("b", sql).await]
    }

    /// Changes rows on one server only.
    pub async fn write_unreplicated(&mut self, node: &str, sql: &str) {
        let origin = "SELECT pg_replication_origin_create('test') WHERE pg_replication_origin_oid('test') IS NULL";
        let client = self.client(node).await;
        for text in [origin, "SELECT pg_replication_origin_session_setup('test')", sql] {
            self.lab
                .during(client.batch_execute(text), |_| ())
                .await
                .unwrap_or_else(|why| panic!("{text}: {why:?}"));
        }

        client
            .batch_execute("SELECT pg_replication_origin_session_reset()")
            .await
            .unwrap();
    }

    /// Waits until each server has what the other has written.
    pub async fn drain(&mut self) {
        let key = self.next_key;
        self.next_key += 2;
        let clients = [self.client("a").await, self.client("b").await];
        let arrived = async {
            for (client, id) in clients.iter().zip(key..) {
                client
                    .batch_execute(&format!("INSERT INTO replab.orders VALUES ({id}, 'marker')"))
                    .await
                    .unwrap();
            }

            let both = format!("SELECT FROM replab.orders WHERE id >= {key} HAVING count(*) = 2");
            for client in &clients {
                while client.query(&both, &[]).await.unwrap().is_empty() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        };

        let arrived = self
            .lab
            .during(tokio::time::timeout(Duration::from_secs(30), arrived), |_| ())
            .await;
        assert!(arrived.is_ok(), "replication has stopped\n{}", self.lab.journal());
    }

    /// The dumps of a and b, once all writes have arrived.
    pub async fn dumps(&mut self) -> [Dump; 2] {
        self.drain().await;
        let [a, b] = NODES.map(|node| dump(format!("replab-{}-{node}", self.lab.model().shared.lab)));
        self.lab.during(futures_util::future::join(a, b), |_| ()).await.into()
    }

    /// Returns the dump that both have.
    pub async fn assert_identical(&mut self, after: &str) -> Dump {
        let [a, b] = self.dumps().await;
        assert!(
            a == b,
            "a and b differ after {after}: {:#?}\n{}",
            a.differences(&b),
            self.lab.journal()
        );
        a
    }

    pub async fn client(&self, node: &str) -> Client {
        let context = &self.lab.session.context;
        let address = context.runtime.control_address(&name(node)).await.unwrap();
        let mut config = tokio_postgres::Config::new();
        config
            .host(address.ip().to_string())
            .port(address.port())
            .user("replab")
            .dbname("lab");
        config
            .password(context.passwords.control.reveal())
            .application_name("test client");
        let (client, connection) = config.options("-c search_path=public").connect(NoTls).await.unwrap();
        tokio::spawn(connection);
        client
    }

    /// Starts writing to these tables, which have the columns `id` and `v`. They need not exist yet: errors are
    /// ignored.
    pub async fn start_load(&mut self, tables: Vec<String>, seed: u64) -> Load {
        let stop = CancellationToken::new();
        let mut clients = Vec::new();
        for node in NODES {
            let client = self.client(node).await;
            let tables = tables.clone();
            let stop = stop.clone();
            let first = self.next_key;
            self.next_key += 100_000;
            let mut rng = fastrand::Rng::with_seed(seed ^ u64::from(first));
            clients.push(tokio::spawn(async move {
                let mut written = 0;
                for id in (first..first + 100_000).take_while(|_| !stop.is_cancelled()) {
                    let table = rng.choice(&tables).unwrap();
                    let own = format!("id = (SELECT max(id) FROM {table} WHERE id BETWEEN {first} AND {id})");
                    let sql = match rng.u32(0..20) {
                        0 => format!("INSERT INTO {table} (id, v) VALUES ({id}, {LARGE_VALUE})"),
                        1..4 => format!("UPDATE {table} SET v = 'updated {id}' WHERE {own}"),
                        4 => format!("DELETE FROM {table} WHERE {own}"),
                        _ => format!("INSERT INTO {table} (id, v) VALUES ({id}, 'row {id}')"),
                    };
                    written += u32::from(client.batch_execute(&sql).await.is_ok());
                    tokio::time::sleep(Duration::from_millis(4)).await;
                }
                written
            }));
        }

        Load { stop, clients }
    }

    /// Returns how many statements succeeded.
    pub async fn stop_load(&mut self, load: Load) -> u32 {
        load.stop.cancel();
        let ended = self
            .lab
            .during(futures_util::future::join_all(load.clients), |_| ())
            .await;
        ended.into_iter().map(Result::unwrap).sum()
    }
}

/// By the container's own `pg_dump`, which has the server's version.
async fn dump(container: String) -> Dump {
    let command = "pg_dump -h /replab/private --inserts --no-subscriptions --no-unlogged-table-data --exclude-table-data=replab.heartbeat \
                   --exclude-table-data=replab.marker --exclude-table-data=replab.passed lab";
    let options = CreateExecOptions {
        cmd: Some(command.split_whitespace().collect()),
        user: Some("postgres"),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        ..CreateExecOptions::default()
    };
    let engine = raw_engine().await.expect("an engine");
    let exec = engine.create_exec(&container, options).await.unwrap();
    let StartExecResults::Attached { output, .. } = engine.start_exec(&exec.id, None).await.unwrap() else {
        panic!("pg_dump is detached")
    };

    let chunks: Vec<_> = output
        .map(|chunk| LogOutput::into_bytes(chunk.unwrap()))
        .collect()
        .await;
    let text = String::from_utf8(chunks.concat()).unwrap();
    assert!(text.contains("database dump complete"), "{text}");
    let is_own = |line: &&str| {
        ["--", "\\", "SELECT pg_catalog.setval"]
            .iter()
            .any(|start| line.starts_with(start))
    };

    let lines = text
        .lines()
        .filter(|line| !line.is_empty() && !is_own(line))
        .map(str::to_owned);
    let (mut rows, schema): (Vec<_>, _) = lines.partition(|line| line.starts_with("INSERT INTO "));
    rows.sort();
    Dump { schema, rows }
}
