//! The readers against `pgbench -S`, on the same server in the same run: a single row by its key, prepared, one thread
//! on each side. Ours ask for the newest row of a client that writes meanwhile, compare it with what was acknowledged,
//! and count what it lacks.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use replab_data::event::Event;
use replab_workload::{
    ReadPlan, ReaderPool, WriterConfig, Writers, spawn_read_metrics_forwarder, spawn_write_event_forwarder,
};
use tokio::sync::mpsc;

use crate::common::{Bench, BenchError, Goal, Run};
use crate::pgserver::{Lab, TestServer};

const ROUNDS: usize = 11;
/// How long each side reads; pgbench counts whole seconds.
const SPAN: Duration = Duration::from_secs(1);
const CLIENTS: [u32; 3] = [1, 8, 32];
/// As the lab has it.
const INBOX: usize = 4_096;
/// What must be reached of pgbench's rate.
const MIN_RATIO: f64 = 0.9;
/// Writes a second, on both sides.
const WRITES: f64 = 100.0;

pub fn run() -> ExitCode {
    crate::common::run("readers", readers, async || {})
}

async fn readers(bench: &mut Bench) -> Run<()> {
    let lab = Lab::new().ok_or("no PostgreSQL programs")?;
    let p = lab.primary("p", &[]).await;
    pgbench(&p, &["-i", "-q"]).await?;
    let (out, mut inbox) = mpsc::channel(INBOX);
    let (events, _) = spawn_write_event_forwarder(out.clone(), 0);
    let writers = Writers::spawn(lab.passwords.writer.clone(), 1, events)?;
    writers.set_plan(WriterConfig {
        target: Some(p.address),
        clients: 4,
        rate: Some(WRITES),
        ..WriterConfig::default()
    });

    for clients in CLIENTS {
        let case = format!("x{clients}");
        if !bench.wants(&case) {
            continue;
        }

        let rounds = bench.rounds(ROUNDS);
        let [theirs, ours] = bench
            .alternate::<2>(rounds, async |side| {
                if side == 0 {
                    let clients = clients.to_string();
                    let span = SPAN.as_secs().to_string();
                    let printed = pgbench(
                        &p,
                        &["-S", "-n", "-M", "prepared", "-j", "1", "-c", &clients, "-T", &span],
                    )
                    .await?;
                    let rate = printed
                        .lines()
                        .find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
                    return rate.ok_or_else(|| BenchError::from(format!("pgbench: {printed}")));
                }

                let (values, _) = spawn_read_metrics_forwarder(out.clone(), 0);
                let readers = ReaderPool::spawn(lab.passwords.writer.clone(), writers.acked_writes(), values)?;
                readers.set_plan(ReadPlan {
                    clients,
                    servers: vec![("p".parse()?, p.address)],
                    ..ReadPlan::default()
                });
                let rate = counted(&mut inbox).await;
                readers.stop().await;
                rate
            })
            .await?;

        bench.compare(
            &case,
            "reads/s",
            ("pgbench -S", &theirs),
            &ours,
            Goal::AtLeast(MIN_RATIO),
        );
    }

    writers.stop().await;
    Ok(())
}

async fn pgbench(p: &TestServer, args: &[&str]) -> Run<String> {
    let mut pgbench = p.program("pgbench");
    pgbench
        .args(args)
        .args(["-U", "replab", "-h", "127.0.0.1", "-p"])
        .arg(p.address.port().to_string())
        .arg("lab");

    let output = tokio::process::Command::from(pgbench)
        .kill_on_drop(true)
        .output()
        .await?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!("pgbench: {}", String::from_utf8_lossy(&output.stderr)).into())
    }
}

/// Reads a second, by the meters. The first metrics are of the log-ins.
async fn counted(inbox: &mut mpsc::Receiver<Event>) -> Run<f64> {
    let mut reads = 0;
    let mut began = None;
    let mut stale = 0;
    while let Some(event) = inbox.recv().await {
        let Event::Reads(pulse) = event else { continue };
        let all: u64 = pulse.nodes.iter().map(|(_, tally)| tally.reads).sum();
        match began {
            None if all > 0 => began = Some(Instant::now()),
            None => {}
            Some(since) => {
                reads += all;
                stale += pulse.nodes.iter().map(|(_, tally)| tally.stale).sum::<u64>();
                if since.elapsed() >= SPAN {
                    let rate = reads as f64 / since.elapsed().as_secs_f64();
                    return if stale == 0 {
                        Ok(rate)
                    } else {
                        Err("a primary gave stale reads".into())
                    };
                }
            }
        }
    }

    Err("the readers reported nothing".into())
}
