//! The writers against pgbench, on the same cluster in the same run: the same single-row INSERT, prepared, one thread
//! on each side. Ours use the normal path: messages go through the model's update into the ledger, and only writes that
//! the ledger has as acknowledged count.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use replab_data::Stamp;
use replab_data::event::Event;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan as Wanted;
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::update;
use replab_workload::{WriterConfig, Writers, spawn_write_event_forwarder};
use tokio::sync::{mpsc, watch};

use crate::common::{Bench, BenchError, Goal, Run};
use crate::pgserver::{Lab, TestServer};

const ROUNDS: usize = 11;
/// How long each side writes; pgbench counts whole seconds.
const SPAN: Duration = Duration::from_secs(1);
const CLIENTS: [u32; 3] = [1, 8, 32];
/// As the lab has it.
const INBOX: usize = 4_096;
const PAYLOAD_BYTES: usize = 32;

/// A rule and a level.
const LEVELS: [(&str, &str, &str); 4] = [
    ("off", "", "off"),
    ("async", "", "on"),
    ("first 1 on", "FIRST 1 (s1)", "on"),
    ("remote_apply", "FIRST 1 (s1)", "remote_apply"),
];
/// What must be reached of pgbench's rate.
const MIN_RATIO: f64 = 0.97;

pub fn run() -> ExitCode {
    crate::common::run("writer", writer, async || {})
}

async fn writer(bench: &mut Bench) -> Run<()> {
    bench.share_time_among(LEVELS.len() * CLIENTS.len());
    let lab = Lab::new().ok_or("no PostgreSQL programs")?;
    let p = lab.primary("p", &[]).await;
    let _s1 = lab.standby("s1", p.address.port()).await;
    let _s2 = lab.standby("s2", p.address.port()).await;
    let mut first_client = 1;

    for (label, rule, level) in LEVELS {
        p.control.set_sync_standby_names(rule).await?;
        for clients in CLIENTS {
            let case = format!("{label} x{clients}");
            if !bench.wants(&case) {
                continue;
            }

            let rounds = bench.rounds(ROUNDS);
            let [theirs, ours] = bench
                .alternate::<2>(rounds, async |side| {
                    p.psql("truncate replab.writes");
                    p.control.checkpoint().await?;
                    if side == 0 {
                        return pgbench(&p, clients, level).await;
                    }
                    first_client += 100;
                    ours(&lab, &p, clients, level, first_client).await
                })
                .await?;
            bench.compare(&case, "writes/s", ("pgbench", &theirs), &ours, Goal::AtLeast(MIN_RATIO));
        }
    }
    Ok(())
}

async fn pgbench(p: &TestServer, clients: u32, level: &str) -> Run<f64> {
    let script = tempfile::NamedTempFile::new()?;
    let payload = "x".repeat(PAYLOAD_BYTES);
    let text = format!(
        "\\set seq :seq + 1\nINSERT INTO replab.writes(client, seq, payload) VALUES (:client_id, :seq, '{payload}');\n"
    );
    fs::write(script.path(), text)?;
    fs::set_permissions(script.path(), fs::Permissions::from_mode(0o644))?;
    let mut pgbench = p.program("pgbench");
    pgbench.args([
        "-n",
        "-M",
        "prepared",
        "-j",
        "1",
        "-D",
        "seq=0",
        "-U",
        "replab",
        "-h",
        "127.0.0.1",
        "-p",
    ]);

    pgbench
        .arg(p.address.port().to_string())
        .arg("-c")
        .arg(clients.to_string());
    pgbench
        .arg("-T")
        .arg(SPAN.as_secs().to_string())
        .arg("-f")
        .arg(script.path())
        .arg("lab");
    pgbench.env("PGOPTIONS", format!("-c synchronous_commit={level}"));
    let output = tokio::process::Command::from(pgbench)
        .kill_on_drop(true)
        .output()
        .await?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let rate = text
        .lines()
        .find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
    rate.ok_or_else(|| BenchError::from(format!("pgbench: {}", String::from_utf8_lossy(&output.stderr))))
}

/// Acknowledged writes a second, by the model's ledger.
async fn ours(lab: &Lab, p: &TestServer, clients: u32, level: &str, first_client: u32) -> Run<f64> {
    let (out, inbox) = mpsc::channel(INBOX);
    let (acked_tx, mut acked) = watch::channel(0);
    let ledger_task = tokio::spawn(update_ledger(inbox, acked_tx));
    let (events, _) = spawn_write_event_forwarder(out, 0);
    let writers = Writers::spawn(lab.passwords.writer.clone(), first_client, events)?;
    let payload_bytes = PAYLOAD_BYTES;
    let target = Some(p.address);
    let level = Some(level.parse().map_err(|()| "no commit level")?);
    writers.set_plan(WriterConfig {
        target,
        clients,
        level,
        payload_bytes,
        ..WriterConfig::default()
    });
    acked.wait_for(|count| *count > 0).await?;
    let began = Instant::now();
    let before = *acked.borrow();
    tokio::time::sleep(SPAN).await;

    // Ledger updates arrive every 20 ms: the count belongs to the time of arrival.
    acked.changed().await?;
    let count = *acked.borrow() - before;
    let span = began.elapsed();
    writers.stop().await;
    let model = ledger_task.await?;
    let ledger = &model.first_group().ledger;
    let counts = ledger.counts();
    if !ledger.is_consistent() || counts.acked + counts.unknown != counts.tried {
        return Err(format!("the ledger is inconsistent: {counts:?}").into());
    }

    Ok(count as f64 / span.as_secs_f64())
}

/// Processes messages as the lab does and publishes the number of acknowledged writes.
async fn update_ledger(mut inbox: mpsc::Receiver<Event>, acked_tx: watch::Sender<u64>) -> replab_lab::Lab {
    let began = Instant::now();
    let mut model = replab_lab::Lab::default();
    let opening = LabConfig {
        readers: None,
        disk_floor: 0,
        dump_directory: None,
        old_rules: None,
        lab: "00000000".to_owned(),
        runtime: "process".to_owned(),
        source: String::new(),
        topology: Topology::primary_with_standbys(2),
        script: None,
        read_only: false,
        writer: Wanted::default(),
    };
    update(&mut model, Stamp(0), Msg::Open(Box::new(opening)));

    while let Some(msg) = inbox.recv().await.map(Msg::from) {
        update(
            &mut model,
            Stamp(u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX)),
            msg,
        );
        let acked = model.first_group().ledger.counts().acked;
        acked_tx.send_if_modified(|text| std::mem::replace(text, acked) != acked);
    }
    model
}
