//! Automatic failover as processes, fencing on, against the limit script on the same kind of cluster in the same run.
//!
//! The script has everything ready before the kill: sessions to both standbys, slots, a prepared INSERT. It waits until
//! both have seen the end of the stream, chooses the more advanced, promotes it without waiting for the promotion, and
//! tries to commit; the other one is repointed right after. It reloads the new primary once while it tries, as ours
//! does: else a promotion sometimes waits 500 ms (docs/reference/facts.md), and the limit would be none. replab uses its normal
//! path: detector, fencing, election, writer, ledger. Both count from `kill -9`. A frozen and a cut-off primary have no
//! script: they are measured against the configured timeout.

use std::cell::RefCell;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use replab::app::session::{LabSession, TICK};
use replab_cluster::LabStage;
use replab_cluster::command::{Command, CommandOrigin, LabCommand, WorkloadCommand};
use replab_data::NodeName;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_lab::messages::{LabConfig, Msg};
use replab_pg::TemplateKey;
use replab_pg::sql::{CONTROL_ROLE, DATABASE, INSERT};
use replab_runtime::process::{ProcessRuntime, Programs};
use replab_runtime::{Dirs, owner};
use tokio::time::interval;
use tokio_postgres::{Client, NoTls};

use crate::common::{Bench, BenchError, Goal, Run, Spread, ms, processes};

const ROUNDS: usize = 7;
const TIMEOUT: Duration = Duration::from_secs(1);
/// What detection may take beyond the timeout, with all that follows until the first acknowledged write.
const ABOVE_TIMEOUT_MS: f64 = 250.0;
const LIMIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// As ours (drive/handover/promotion.rs).
const WAKE_AFTER: Duration = Duration::from_millis(25);

pub fn run() -> ExitCode {
    crate::common::run("failover", failover, async || {})
}

async fn failover(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    let backend = Fixture::new(dir.path())?;
    if bench.wants("kill") {
        let mut repointed = [Vec::new(), Vec::new()];
        let mut turn = 0;
        backend.splits.borrow_mut().clear();
        let rounds = bench.rounds(ROUNDS);
        let [script, ours] = bench
            .alternate::<2>(rounds, async |side| {
                turn += 1;
                let (acked, all) = if side == 0 {
                    backend.script(turn).await?
                } else {
                    backend.ours(&["kill p"]).await?
                };
                repointed[side].push(all);
                Ok(acked)
            })
            .await?;

        bench.compare(
            "kill / first acked write",
            "ms",
            ("script", &script),
            &ours,
            Goal::AtMost(1.2),
        );
        bench.report("kill / parts", &describe_parts(&backend.splits.borrow()));
        bench.report(
            "kill / the script's parts",
            &describe_parts(&backend.script_splits.borrow()),
        );
        let [script, ours] = repointed;
        bench.compare(
            "kill / all repointed",
            "ms",
            ("script", &script),
            &ours,
            Goal::AtMost(1.2),
        );
    }

    for (case, faults) in [("frozen", &["freeze p"][..]), ("cut off", &["cut p s1", "cut p s2"])] {
        if !bench.wants(case) {
            continue;
        }

        let rounds = bench.rounds(3);
        let [ours] = bench
            .alternate::<1>(rounds, async |_| Ok(backend.ours(faults).await?.0))
            .await?;
        let values = ours.iter().map(|n| format!("{n:.0}")).collect::<Vec<_>>().join(" ");
        bench.report(
            case,
            &format!(
                "first acked write after {values} ms, timeout {} ms",
                TIMEOUT.as_millis()
            ),
        );
        let above = Spread::of(&ours).median - TIMEOUT.as_secs_f64() * 1e3;
        bench.goal(
            &format!("{case} / ms above the timeout"),
            above,
            Goal::AtMost(ABOVE_TIMEOUT_MS),
        );
    }
    Ok(())
}

fn describe_parts(splits: &[[f64; 4]]) -> String {
    let median = |n: usize| Spread::of(&splits.iter().map(|split| split[n]).collect::<Vec<_>>()).median;
    let [detected, elected, promoted, acked] = [0, 1, 2, 3].map(median);
    format!(
        "until it was detected {detected:.0} ms, elected {elected:.0}, promoted {promoted:.0}, \
         a write acknowledged {acked:.0} (medians)"
    )
}

struct Fixture {
    /// Of each failover of ours, in milliseconds: until it was known, chosen, promoted, acknowledged.
    splits: RefCell<Vec<[f64; 4]>>,
    /// The same for the script. Its promotion ends when it sends the write that succeeds.
    script_splits: RefCell<Vec<[f64; 4]>>,
    programs: Programs,
    dirs: Dirs,
    key: TemplateKey,
}

type Lab = LabSession;

fn name(text: &str) -> NodeName {
    text.parse().unwrap_or_else(|_| unreachable!("{text} is a name"))
}

/// Processes messages until the condition holds.
async fn until(lab: &mut Lab, what: &str, so: impl Fn(LabModel) -> bool) -> Run<()> {
    let end = Instant::now() + LIMIT;
    let mut clock = interval(TICK);
    while !so(lab.lab.first_group()) {
        if Instant::now() >= end {
            let last = lab
                .lab
                .shared
                .journal
                .entries()
                .next_back()
                .map_or_default(|e| e.text.clone());
            return Err(format!("timed out waiting for {what}; last: {last}").into());
        }
        tokio::select! {
            _ = lab.handle_next_messages() => {}
            _ = clock.tick() => lab.handle_message(Msg::Tick),
        }
    }
    Ok(())
}

async fn close(lab: Lab) -> Run<()> {
    lab.close().await.map_err(|why| BenchError::from(why.to_string()))
}

impl Fixture {
    fn new(dir: &Path) -> Run<Self> {
        let dirs = Dirs {
            cache: dir.join("cache"),
            state: dir.join("state"),
        };
        Ok(Self {
            splits: RefCell::default(),
            script_splits: RefCell::default(),
            programs: Programs::find(None, None)?,
            key: TemplateKey::load_or_create(&dirs.cache)?,
            dirs,
        })
    }

    /// A primary with two standbys that stream, and writes that continue.
    async fn lab(&self) -> Run<Lab> {
        let lab = owner::new_lab_id();
        let runtime = ProcessRuntime::new(
            owner::this_process_as_owner(lab.clone()),
            &self.dirs,
            self.programs.clone(),
        )?;

        let opening = LabConfig {
            runtime: "process".to_owned(),
            lab,
            source: String::new(),
            topology: Topology::primary_with_standbys(2),
            script: None,
            read_only: false,
            readers: None,
            disk_floor: 0,
            dump_directory: None,
            old_rules: None,
            writer: WriterPlan {
                clients: 4,
                rate: Rate::PerSecond(400),
                ..WriterPlan::default()
            },
        };
        let mut lab = LabSession::open(runtime.into(), self.key.clone(), opening, None)
            .map_err(|why| BenchError::from(why.to_string()))?;
        until(&mut lab, "the lab", |m| {
            m.shared.stage == LabStage::Live && m.ledger.counts().acked >= 100
        })
        .await?;
        Ok(lab)
    }

    /// From the fault to the first acknowledged write, and to all standbys following.
    async fn ours(&self, faults: &[&str]) -> Run<(f64, f64)> {
        let mut lab = self.lab().await?;
        let command = |text: &str| text.parse::<Command>().map_err(|why| BenchError::from(why.to_string()));
        lab.submit(
            command(&format!("auto-failover on timeout {}s", TIMEOUT.as_secs()))?,
            CommandOrigin::User,
        )?;
        let probed = |m: LabModel| m.nodes.iter().all(|n| m.detector.last_answered_at(&n.name).is_some());
        until(&mut lab, "the first probes", probed).await?;
        let began = Instant::now();
        for fault in faults {
            lab.submit(command(fault)?, CommandOrigin::User)?;
        }

        until(&mut lab, "the first write", |m| {
            m.handovers.last().is_some_and(|h| h.acked.is_some())
        })
        .await?;
        let acked = ms(began);
        until(&mut lab, "all to follow", |m| {
            m.handovers.last().is_some_and(|h| h.repointed.is_some())
        })
        .await?;
        let all = ms(began).max(acked);
        let all = lab
            .lab
            .first_group()
            .handovers
            .last()
            .and_then(|h| h.repointed.zip(Some(h.started_at)))
            .map_or(all, |(to, from)| to.0.saturating_sub(from.0) as f64 / 1e3);

        if let Some(h) = lab.lab.first_group().handovers.last() {
            let moments =
                [Some(h.started_at), h.detected, h.elected, h.promoted, h.acked].map(Option::unwrap_or_default);
            let part = |n: usize| moments[n + 1].0.saturating_sub(moments[n].0) as f64 / 1e3;
            self.splits.borrow_mut().push([0, 1, 2, 3].map(part));
        }

        close(lab).await?;
        Ok((acked, all))
    }

    /// The lower bound.
    async fn script(&self, turn: u32) -> Run<(f64, f64)> {
        let mut lab = self.lab().await?;
        lab.submit(WorkloadCommand::Pause.into(), CommandOrigin::User)?;
        lab.submit(LabCommand::Heartbeat(false).into(), CommandOrigin::User)?;
        until(&mut lab, "no write in flight", |m| m.ledger.counts().pending == 0).await?;
        let s1 = Standby::of(&lab, "s1").await?;
        let s2 = Standby::of(&lab, "s2").await?;
        s1.client
            .execute("SELECT pg_create_physical_replication_slot('s2', true)", &[])
            .await?;
        s2.client
            .execute("SELECT pg_create_physical_replication_slot('s1', true)", &[])
            .await?;
        let began = Instant::now();
        let killer = {
            let lab = std::sync::Arc::clone(&lab.context);
            tokio::spawn(async move { lab.runtime.kill(&name("p")).await })
        };
        tokio::try_join!(s1.end_of_stream(), s2.end_of_stream())?;
        let detected = ms(began);
        let (a, b) = tokio::try_join!(s1.position(), s2.position())?;
        let (new, other) = if a >= b { (&s1, &s2) } else { (&s2, &s1) };
        let elected = ms(began);
        new.client.execute("SELECT pg_promote(wait => false)", &[]).await?;
        let promoted = new.first_commit(began, 1_000_000 + turn.cast_signed()).await?;
        let acked = ms(began);
        let parts = [detected, elected - detected, promoted - elected, acked - promoted];
        self.script_splits.borrow_mut().push(parts);
        other.follow(new).await?;
        processes::streaming(&new.client, 1).await?;
        let all = ms(began);
        killer.await??;
        close(lab).await?;
        Ok((acked, all))
    }
}

/// A standby with a session of the script's own.
struct Standby {
    name: &'static str,
    port: u16,
    client: Client,
    insert: tokio_postgres::Statement,
}

impl Standby {
    async fn of(lab: &Lab, node: &'static str) -> Run<Self> {
        let address = lab.context.runtime.control_address(&name(node)).await?;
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
        let insert = client.prepare(INSERT).await?;
        Ok(Self {
            name: node,
            port: address.port(),
            client,
            insert,
        })
    }

    async fn end_of_stream(&self) -> Run<()> {
        let sql = "SELECT count(*) FROM pg_stat_wal_receiver";
        while self.client.query_one(sql, &[]).await?.try_get::<_, i64>(0)? > 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn position(&self) -> Run<u64> {
        let sql = "SELECT (greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0')::bigint";
        Ok(self
            .client
            .query_one(sql, &[])
            .await?
            .try_get::<_, i64>(0)?
            .cast_unsigned())
    }

    /// Returns when the successful attempt was sent, in milliseconds since `began`.
    async fn first_commit(&self, began: Instant, client: i32) -> Run<f64> {
        let promoted = Instant::now();
        let mut woken = false;
        let mut sent = ms(began);

        // 25006: it is a standby still.
        while let Err(why) = self.client.execute(&self.insert, &[&client, &1_i64, &"x"]).await {
            if why.code().map(tokio_postgres::error::SqlState::code) != Some("25006") || began.elapsed() > LIMIT {
                return Err(why.into());
            }
            if !woken && promoted.elapsed() >= WAKE_AFTER {
                self.client.batch_execute("SELECT pg_reload_conf()").await?;
                woken = true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            sent = ms(began);
        }
        Ok(sent)
    }

    async fn follow(&self, new: &Self) -> Run<()> {
        let now: String = self.client.query_one("SHOW primary_conninfo", &[]).await?.try_get(0)?;
        let words = now.split(' ').map(|w| {
            if w.starts_with("port=") {
                format!("port={}", new.port)
            } else {
                w.to_owned()
            }
        });
        let conninfo = words.collect::<Vec<_>>().join(" ").replace('\'', "''");
        if !conninfo.contains(self.name) {
            return Err(format!("{} has a strange primary_conninfo: {now}", self.name).into());
        }

        self.client
            .batch_execute(&format!("ALTER SYSTEM SET primary_conninfo = '{conninfo}'"))
            .await?;
        self.client.batch_execute("SELECT pg_reload_conf()").await?;
        Ok(())
    }
}
