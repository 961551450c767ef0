//! Counting the transactions on a killed primary, against `pg_waldump` on the same WAL. Both run in a shell of that node,
//! and their output goes to the lab. Ours also reads the new primary's catalogs, and names the tables.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use replab::app::session::LabSession;
use replab_cluster::LabStage;
use replab_data::Lsn;
use replab_data::failover::wal_reading::{WalRange, WalRequest};
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_pg::TemplateKey;
use replab_runtime::docker::DockerRuntime;
use replab_runtime::process::Programs;
use replab_runtime::{ShellSpec, owner};

use crate::common::session::{self, execute, name, until};
use crate::common::{Bench, BenchError, Goal, Run, Spread, cpu, docker, ms, processes};

const ROUNDS: usize = 5;
/// The transactions of each case, and the rows of each transaction.
const SIZES: [(u64, u64); 2] = [(100, 1), (10_000, 100)];
/// The goal is 1.5 times the time of `pg_waldump`, plus this.
const ALLOWANCE_MS: f64 = 100.0;
const MAX_GROWTH_MB: f64 = 16.0;

pub fn run() -> ExitCode {
    crate::common::run("transactions", transactions, docker::sweep)
}

async fn transactions(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    bench.share_time_among(2 * SIZES.len());
    for runtime in ["processes", "docker"] {
        for size in SIZES {
            let case = format!("{runtime} / {} rows", size.0 * size.1);
            if !bench.wants(&case) {
                continue;
            }
            let mut lab = open_lab(runtime, dir.path()).await?;
            let measured = measure(bench, &case, &mut lab, size).await;
            lab.close().await.map_err(|why| BenchError::from(why.to_string()))?;
            measured?;
        }
    }
    Ok(())
}

async fn open_lab(runtime: &str, dir: &Path) -> Run<LabSession> {
    let topology = Topology::primary_with_standbys(1);
    let writer = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    if runtime == "processes" {
        return session::of_processes(dir, &Programs::find(None, None)?, topology, writer);
    }

    let (engine, image) = docker::engine_and_image().await?;
    let lab = owner::new_lab_id();
    let runtime = DockerRuntime::new(owner::this_process_as_owner(lab.clone()), engine, image);
    session::open(runtime.into(), TemplateKey::load_or_create(dir)?, lab, topology, writer)
}

/// Runs a script in a shell of p, and returns its last bytes.
async fn run_on_p(lab: &LabSession, script: &str) -> Run<String> {
    let spec = ShellSpec {
        argv: ["sh", "-c", script].map(str::to_owned).to_vec(),
        ..ShellSpec::default()
    };
    let mut tail = Vec::new();
    let mut shell = lab.context.runtime.open_shell(&name("p"), &spec).await?;
    shell.read_until_exit(&mut tail, 1_000).await?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}

async fn measure(bench: &mut Bench, case: &str, lab: &mut LabSession, (count, rows): (u64, u64)) -> Run<()> {
    until(lab, "the start", |model| model.shared.stage == LabStage::Live).await?;
    execute(lab, "sql p CREATE TABLE public.mine (id int, note text)").await?;
    execute(lab, "cut p s1").await?;
    let insert = format!("INSERT INTO public.mine SELECT g, g FROM generate_series(1, {rows}) g");
    let load = format!("sql p DO $$ BEGIN FOR i IN 1..{count} LOOP {insert}; COMMIT; END LOOP; END $$");
    execute(lab, &load).await?;
    // The commits in a DO block don't wait for their WAL to be flushed.
    execute(lab, "sql p SELECT pg_switch_wal()").await?;
    execute(lab, "kill p").await?;

    let began = Instant::now();
    execute(lab, "failover").await?;
    bench.report(case, &format!("the failover took {:.0} ms", ms(began)));
    let is_counted = |model: LabModel| {
        model
            .lost_transactions()
            .is_some_and(|lost| lost.rows() == count * rows)
    };
    until(lab, "the count", is_counted).await?;

    let fork = lab.lab.first_group().timelines[1].fork.ok_or("the fork is unknown")?;
    let request = WalRequest {
        node: name("p"),
        ranges: vec![WalRange {
            timeline: 1,
            from: fork,
            until: None,
            history: vec![(1, Lsn::default())],
        }],
        catalog_node: name("s1"),
        catalog_fork: Some(fork),
        overwritten_since_us: None,
    };
    let waldump = format!("pg_waldump -p $PGDATA/pg_wal -t 1 -s {fork}");
    let rounds = bench.rounds(ROUNDS);
    let mut growth_kb = 0;
    let [theirs, ours] = bench
        .alternate::<2>(rounds, async |side| {
            let before_kb = cpu::reset_peak_memory_kb()?;
            let began = Instant::now();
            if side == 0 {
                let tail = run_on_p(lab, &waldump).await?;
                return if tail.contains("rmgr") {
                    Ok(ms(began))
                } else {
                    Err(tail.into())
                };
            }

            replab_drive::count_transactions_in_background(Arc::clone(&lab.context), request.clone()).await;
            let took = ms(began);
            let peak_kb = cpu::peak_memory_kb(std::process::id()).unwrap_or_default();
            growth_kb = growth_kb.max(peak_kb.saturating_sub(before_kb));
            Ok(took)
        })
        .await?;

    let allowed: Vec<f64> = theirs.iter().map(|took| took + ALLOWANCE_MS / 1.5).collect();
    bench.report(case, &format!("pg_waldump took {:.0} ms", Spread::of(&theirs)));
    bench.compare(case, "ms", ("pg_waldump + 67 ms", &allowed), &ours, Goal::AtMost(1.5));
    bench.goal(
        &format!("{case} / more memory, in MB"),
        growth_kb as f64 / 1024.0,
        Goal::AtMost(MAX_GROWTH_MB),
    );
    Ok(())
}
