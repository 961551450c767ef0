//! `restore` to the end of the archive, as processes, against a bare script with the same backup and the same archive.
//!
//! The script copies the backup, writes the settings and `recovery.signal`, starts the server, waits until recovery has
//! ended, and counts the writer's rows. It has no passwords, and the lab isn't sampled meanwhile. Ours counts from the
//! command until the journal has the counts.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use replab::app::session::LabSession;
use replab_cluster::LabStage;
use replab_data::archive::ArchiveMode;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_pg::sql::{CONTROL_ROLE, DATABASE};
use replab_runtime::process::Programs;
use tokio_postgres::{Client, NoTls};

use crate::common::session::{self, execute, last_entry, name, until};
use crate::common::{Bench, BenchError, Goal, Run, ms, processes};

const ROUNDS: usize = 7;
const SEGMENTS: [u64; 2] = [10, 100];
const LIMIT: Duration = Duration::from_mins(1);
/// Often enough, but not so often that the queries slow the script's recovery.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time in which the lab takes the samples that have waited for it.
const CATCH_UP: Duration = Duration::from_millis(300);
/// About half a segment.
const FILL: &str = "INSERT INTO public.filler SELECT generate_series(1, 8000)";
/// The writer's rows: both sides must find all of them.
const WRITES: u64 = 200;

type Lab = LabSession;

pub fn run() -> ExitCode {
    crate::common::run("restore", restore, async || {})
}

async fn restore(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    let programs = Programs::find(None, None)?;
    bench.share_time_among(SEGMENTS.len());
    for segments in SEGMENTS {
        let case = format!("{segments} segments");
        if !bench.wants(&case) {
            continue;
        }
        let mut lab = open_lab(dir.path(), &programs)?;
        let measured = measure(bench, &mut lab, &programs, dir.path(), segments).await;
        lab.close().await.map_err(|why| BenchError::from(why.to_string()))?;
        let [script, ours] = measured?;
        bench.compare(&case, "ms", ("script", &script), &ours, Goal::AtMost(1.2));
    }
    Ok(())
}

fn open_lab(dir: &Path, programs: &Programs) -> Run<Lab> {
    let topology = Topology {
        archive: ArchiveMode::On,
        ..Topology::primary_with_standbys(1)
    };
    let writer = WriterPlan {
        clients: 2,
        rate: Rate::PerSecond(400),
        paused: true,
        ..WriterPlan::default()
    };
    session::of_processes(dir, programs, topology, writer)
}

/// The times of the script, and ours.
async fn measure(
    bench: &mut Bench,
    lab: &mut Lab,
    programs: &Programs,
    dir: &Path,
    segments: u64,
) -> Run<[Vec<f64>; 2]> {
    let acked = fill_archive(lab, segments).await?;
    let store = lab.context.runtime.store_path();
    let rounds = bench.rounds(ROUNDS);
    let mut turn = 0_u32;
    bench
        .alternate::<2>(rounds, async |side| {
            turn += 1;
            let data = dir.join(format!("script-{segments}-{turn}"));
            let (took, rows) = if side == 0 {
                script(programs.dir(), &store, &data).await?
            } else {
                ours(lab).await?
            };

            if rows != acked {
                return Err(BenchError::from(format!(
                    "side {side} restored {rows} of {acked} writes"
                )));
            }
            Ok(took)
        })
        .await
}

/// Takes the backup b1, and archives so many segments after it. Returns the acknowledged writes, which are in the last
/// one.
async fn fill_archive(lab: &mut Lab, segments: u64) -> Run<u64> {
    until(lab, "the lab", |model| model.shared.stage == LabStage::Live).await?;
    let client = connect_to_primary(lab).await?;
    client.batch_execute("CREATE TABLE public.filler (n int)").await?;
    execute(lab, "backup").await?;
    for _ in 1..segments {
        client.batch_execute(FILL).await?;
        client.batch_execute("SELECT pg_switch_wal()").await?;
    }

    client.batch_execute(FILL).await?;
    execute(lab, &format!("write {WRITES}")).await?;
    until(lab, "the writes", |model| model.ledger.counts().acked >= WRITES).await?;
    execute(lab, "archive switch").await?;
    until(lab, "the archive", |model| {
        model.archive.store.segment_count() >= segments
    })
    .await?;
    Ok(lab.lab.first_group().ledger.counts().acked)
}

async fn connect_to_primary(lab: &Lab) -> Run<Client> {
    let address = lab.context.runtime.control_address(&name("p")).await?;
    let mut config = tokio_postgres::Config::new();
    config
        .host("127.0.0.1")
        .port(address.port())
        .user(CONTROL_ROLE)
        .dbname(DATABASE);

    let (client, connection) = config
        .password(lab.context.passwords.control.reveal())
        .connect(NoTls)
        .await?;
    tokio::spawn(connection);
    Ok(client)
}

/// The time in milliseconds, and the rows that the copy has.
async fn ours(lab: &mut Lab) -> Run<(f64, u64)> {
    lab.run_until(Some(CATCH_UP), |_| false).await;
    let began = Instant::now();
    execute(lab, "restore r").await?;
    let took = ms(began);
    let model = lab.lab.first_group();
    let present = model
        .node(&name("r"))
        .and_then(|node| model.restored_writes(node))
        .map(|writes| writes.present);
    let present = present.ok_or_else(|| format!("restore has no counts; last: {}", last_entry(lab)))?;
    execute(lab, "remove r").await?;
    Ok((took, present))
}

/// Likewise.
async fn script(bin: &Path, store: &str, data: &Path) -> Run<(f64, u64)> {
    let began = Instant::now();
    let server = processes::start_recovery(bin, Path::new(store), "b1", data).await?;
    let client = processes::session_in(server.port(), CONTROL_ROLE, DATABASE).await?;
    while client
        .query_one("SELECT pg_is_in_recovery()", &[])
        .await?
        .try_get::<_, bool>(0)?
    {
        if began.elapsed() > LIMIT {
            return Err("the script's recovery doesn't end".into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let rows: i64 = client
        .query_one("SELECT count(*) FROM replab.writes", &[])
        .await?
        .try_get(0)?;
    let took = ms(began);
    drop(server);
    std::fs::remove_dir_all(data)?;
    Ok((took, rows.cast_unsigned()))
}
