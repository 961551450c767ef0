//! `diff` of a table with a million rows on each side, three of them different: against one bare pass of the same
//! fingerprint expression over both sides at once, and against pg_comparator, which Debian has. Then what it costs
//! those who write meanwhile.

use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use replab::app::session::{LabSession, TICK};
use replab_cluster::LabStage;
use replab_cluster::command::{Command, CommandOrigin};
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_lab::messages::{LabConfig, Msg};
use replab_pg::TemplateKey;
use replab_pg::sql::{CONTROL_ROLE, DATABASE};
use replab_runtime::docker::DockerRuntime;
use replab_runtime::owner;
use tokio::time::interval;
use tokio_postgres::{Client, NoTls};

use crate::common::{Bench, BenchError, Goal, Run, docker, ms, processes};

const ROUNDS: usize = 7;
/// How long writers are watched at a time.
const WINDOW: Duration = Duration::from_secs(4);
/// Time to drain earlier messages.
const DRAIN_TIME: Duration = Duration::from_millis(500);
/// What they write in a second, on each side.
const RATE: u32 = 300;
const LIMIT: Duration = Duration::from_mins(2);
const ROWS: u32 = 1_000_000;
/// What `diff` asks of every row (pg/sql/fingerprints.rs).
const BARE: &str = "SELECT sum(hashtextextended(ROW(at, id, note)::text, 0)) FROM big";

type Lab = LabSession;

pub fn run() -> ExitCode {
    crate::common::run("diff", diff, docker::sweep)
}

async fn diff(bench: &mut Bench) -> Run<()> {
    bench.share_time_among(2);
    let dir = processes::work_dir()?;
    let (engine, image) = docker::engine_and_image().await?;
    let lab = owner::new_lab_id();
    let runtime = DockerRuntime::new(owner::this_process_as_owner(lab.clone()), engine, image);
    let opening = LabConfig {
        runtime: "docker".to_owned(),
        lab,
        source: String::new(),
        topology: Topology::with_primaries(2, 0),
        script: None,
        read_only: false,
        writer: WriterPlan {
            paused: true,
            rate: Rate::PerSecond(RATE),
            ..WriterPlan::default()
        },
        readers: None,
        disk_floor: 0,
        dump_directory: None,
        old_rules: None,
    };
    let key = TemplateKey::load_or_create(dir.path())?;
    let mut lab =
        LabSession::open(runtime.into(), key, opening, None).map_err(|why| BenchError::from(why.to_string()))?;
    until(&mut lab, "the lab to live", |m| m.shared.stage == LabStage::Live).await?;
    let clients = try_join_all(["a", "b"].map(|node| client(&lab, node))).await?;
    try_join_all(clients.iter().map(fill)).await?;
    clients[1]
        .batch_execute("UPDATE big SET note = 'other' WHERE id IN (7, 500000, 999999)")
        .await?;
    let peer = Comparator::new(&lab, dir.path(), &clients).await?;
    let rounds = bench.rounds(ROUNDS);
    let [bare, ours, theirs] = bench
        .alternate::<3>(rounds, async |side| {
            let began = Instant::now();
            match side {
                0 => drop(try_join_all(clients.iter().map(|client| client.query(BARE, &[]))).await?),
                1 => compare(&mut lab).await?,
                _ => peer.compare().await?,
            }
            Ok(ms(began))
        })
        .await?;
    let case = "2 x 1,000,000 rows, 3 differ";
    bench.compare(case, "ms", ("one bare pass", &bare), &ours, Goal::AtMost(1.6));
    bench.compare(case, "ms", ("pg_comparator", &theirs), &ours, Goal::AtMost(0.7));
    with_writers(bench, &mut lab).await?;
    lab.close().await.map_err(|why| BenchError::from(why.to_string()))
}

/// Writes that are acknowledged on both sides in a second, without comparisons and with one after another.
async fn with_writers(bench: &mut Bench, lab: &mut Lab) -> Run<()> {
    for group in ["a", "b"] {
        command(lab, &format!("resume by {group}")).await?;
    }

    let rounds = bench.rounds(ROUNDS);
    let acked = |lab: &Lab| lab.lab.iter().map(|group| group.ledger.counts().acked).sum::<u64>();
    let [alone, during_diff] = bench
        .alternate::<2>(rounds, async |side| {
            // Discard messages queued before the measurement.
            let soon = Instant::now() + DRAIN_TIME;
            until(lab, "queued messages", |_| Instant::now() >= soon).await?;
            let began = Instant::now();
            let before = acked(lab);
            while began.elapsed() < WINDOW {
                match side {
                    0 => until(lab, "the end of the window", |_| began.elapsed() >= WINDOW).await?,
                    _ => compare(lab).await?,
                }
            }

            Ok((acked(lab) - before) as f64 / began.elapsed().as_secs_f64())
        })
        .await?;

    bench.compare(
        &format!("during 2 x {RATE} writes/s"),
        "writes/s",
        ("alone", &alone),
        &during_diff,
        Goal::AtLeast(0.95),
    );
    Ok(())
}

/// The peer, ready to compare the same tables.
struct Comparator {
    program: PathBuf,
    sides: [String; 2],
    password: String,
}

impl Comparator {
    async fn new(lab: &Lab, dir: &Path, clients: &[Client]) -> Run<Self> {
        let dir = dir.join("pg_comparator");
        std::fs::create_dir_all(&dir)?;
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/pg_comparator.sh");
        let containers = ["a", "b"].map(|node| format!("replab-{}-{node}", lab.lab.shared.lab));
        call(
            tokio::process::Command::new("sh")
                .arg(script)
                .arg(&dir)
                .args(containers),
        )
        .await?;
        for client in clients {
            client.batch_execute("CREATE EXTENSION pgcmp").await?;
        }

        let mut sides = Vec::new();
        for node in ["a", "b"] {
            let address = lab.context.runtime.control_address(&node.parse()?).await?;
            let host = address.ip();
            let port = address.port();
            sides.push(format!(
                "pgsql://{CONTROL_ROLE}@{host}:{port}/{DATABASE}/replab.big?id:note,at"
            ));
        }

        let sides = sides.try_into().map_err(|_| "two sides")?;
        let password = lab.context.passwords.control.reveal().to_owned();
        Ok(Self {
            program: dir.join("usr/bin/pg_comparator"),
            sides,
            password,
        })
    }

    /// With its own defaults; it must find the three rows.
    async fn compare(&self) -> Run<()> {
        let mut command = tokio::process::Command::new(&self.program);
        call(
            command
                .args(["--expect", "3"])
                .args(&self.sides)
                .env("PGPASSWORD", &self.password),
        )
        .await
    }
}

async fn call(command: &mut tokio::process::Command) -> Run<()> {
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
    let printed = [output.stdout, output.stderr]
        .map(|text| String::from_utf8_lossy(&text).into_owned())
        .concat();
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{}: {printed}", output.status).into())
    }
}

/// Drains pending messages first, because the lab's state is stale otherwise.
async fn command(lab: &mut Lab, text: &str) -> Run<()> {
    until(lab, "both sides to be heard", |m| {
        m.shared.subscription_status.iter().all(|flow| flow.state.is_healthy())
    })
    .await?;
    let command: Command = text.parse().map_err(|_| "no command")?;
    lab.submit(command, CommandOrigin::User)?;
    until(lab, text, |m| m.shared.ops.is_empty()).await
}

async fn client(lab: &Lab, node: &str) -> Run<Client> {
    let address = lab.context.runtime.control_address(&node.parse()?).await?;
    let mut config = tokio_postgres::Config::new();
    config
        .host(address.ip().to_string())
        .port(address.port())
        .user(CONTROL_ROLE)
        .dbname(DATABASE);
    config.password(lab.context.passwords.control.reveal());
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn fill(client: &Client) -> Run<()> {
    let table = "CREATE TABLE big (id int PRIMARY KEY, note text, at timestamptz)";
    let rows = format!(
        "INSERT INTO big SELECT g, 'note ' || g, '2026-01-01'::timestamptz + g * interval '1 s' FROM generate_series(1, {ROWS}) g"
    );
    for text in [table, &rows, "VACUUM ANALYZE big", "CHECKPOINT"] {
        client.batch_execute(text).await?;
    }
    Ok(())
}

/// Our own, and what it must find.
async fn compare(lab: &mut Lab) -> Run<()> {
    command(lab, "diff a b big").await?;
    let found = lab
        .lab
        .shared
        .copies
        .as_ref()
        .map(|(_, copies)| (copies.identical, copies.differing));

    let printed = || {
        lab.lab
            .shared
            .journal
            .entries()
            .last()
            .map_or(String::new(), |entry| entry.text.clone())
    };

    if found == Some((u64::from(ROWS) - 3, 3)) {
        Ok(())
    } else {
        Err(format!("it found {found:?}: {}", printed()).into())
    }
}

/// Processes messages until the condition holds.
async fn until(lab: &mut Lab, what: &str, so: impl Fn(LabModel) -> bool) -> Run<()> {
    let end = Instant::now() + LIMIT;
    let mut clock = interval(TICK);
    while !so(lab.lab.first_group()) {
        if Instant::now() >= end {
            return Err(format!("timed out waiting for {what}").into());
        }
        tokio::select! {
            _ = lab.handle_next_messages() => {}
            _ = clock.tick() => lab.handle_message(Msg::Tick),
        }
    }
    Ok(())
}
