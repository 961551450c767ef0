//! How soon a lab shows the effect of a command or a fault, and how closely it keeps a delay, a rate or a timeout. The
//! tests check only that these things happen, because a busy machine would miss the limits.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use replab::app::session::LabSession;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::{LabStage, Node};
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_pg::TemplateKey;
use replab_runtime::docker::{self, DockerRuntime, Engine, ImageChoice};
use replab_runtime::owner;
use replab_runtime::process::Programs;

use crate::common::session::{self, execute, name, until};
use crate::common::{Bench, Goal, Run, Spread, ms, processes};
use crate::engine_proxy::EngineProxy;

const ROUNDS: usize = 3;
/// The time between a case's preparation and its commands, in which commits begin to wait.
const SETTLE: Duration = Duration::from_millis(700);

/// The time from the first of some commands until the lab shows their effect.
struct Case {
    name: &'static str,
    preparation: &'static [&'static str],
    commands: &'static [&'static str],
    /// Also gets the number of writes that were acknowledged since the commands began.
    is_shown: fn(LabModel, u64) -> bool,
    limit_ms: f64,
}

const BLOCK_COMMITS: &[&str] = &["sync first 1 (s1)", "freeze s1"];

const SUBSCRIBE: &[&str] = &[
    "add x fresh",
    "sql p CREATE TABLE public.notes (id int); CREATE PUBLICATION pub FOR TABLE public.notes",
    "sql x CREATE TABLE public.notes (id int)",
    "shell x psql -c \"CREATE SUBSCRIPTION sub CONNECTION 'host=$P_HOST port=$P_PORT dbname=lab user=replab' PUBLICATION pub\"",
    "shell x until psql -Atc 'SELECT srsubstate FROM pg_subscription_rel' | grep r; do sleep 0.1; done",
];

const CASES: [Case; 15] = [
    Case {
        name: "a kill is shown",
        preparation: &[],
        commands: &["kill s1"],
        is_shown: |model, _| model.node(&name("s1")).is_some_and(Node::is_down),
        limit_ms: 250.0,
    },
    Case {
        name: "a cut link is shown as silent",
        preparation: &[],
        commands: &["cut p s1"],
        is_shown: |model, _| matches!(link_of_s1(model), Some(LinkStatus::LastKnown { .. })),
        limit_ms: 1_000.0,
    },
    Case {
        name: "sync off releases commits",
        preparation: BLOCK_COMMITS,
        commands: &["sync off"],
        is_shown: |_, acked| acked >= 4,
        limit_ms: 250.0,
    },
    Case {
        name: "another rule releases commits",
        preparation: BLOCK_COMMITS,
        commands: &["sync first 1 (s2)"],
        is_shown: |_, acked| acked >= 4,
        limit_ms: 400.0,
    },
    Case {
        name: "a wal_sender_timeout of 3 s",
        preparation: &["set wal_sender_timeout 3s"],
        commands: &["cut p s1"],
        is_shown: |model, _| link_of_s1(model) == Some(LinkStatus::Disconnected),
        limit_ms: 3_900.0,
    },
    Case {
        name: "a detector timeout of 3 s",
        preparation: &["auto-failover on timeout 3s"],
        commands: &["freeze p"],
        is_shown: |model, _| !model.handovers.is_empty(),
        limit_ms: 3_900.0,
    },
    Case {
        name: "1,000 writes at 500 a second",
        preparation: &[],
        commands: &["rate 500"],
        is_shown: |_, acked| acked >= 1_000,
        limit_ms: 2_300.0,
    },
    Case {
        name: "five round trips of 300 ms",
        preparation: &["clients 1", "sync first 1 (s1)", "pause", "slow p s1 150ms"],
        commands: &["write 5"],
        is_shown: |_, acked| acked >= 5,
        limit_ms: 2_000.0,
    },
    Case {
        name: "2 MB at 1 MB/s",
        preparation: &["sync first 1 (s1)", "pause", "throttle p s1 1MB/s"],
        commands: &[
            "sql p SELECT pg_logical_emit_message(false, 'bench', repeat('x', 2000000))",
            "write 1",
        ],
        is_shown: |_, acked| acked >= 1,
        limit_ms: 2_850.0,
    },
    Case {
        name: "failover and rejoin",
        preparation: &["kill p"],
        commands: &["failover", "rejoin p"],
        is_shown: |model, acked| all_stream(model) && acked > 0,
        limit_ms: 10_000.0,
    },
    Case {
        name: "reset",
        preparation: BLOCK_COMMITS,
        commands: &["reset"],
        is_shown: |model, _| all_stream(model),
        limit_ms: 1_500.0,
    },
    // A symptom and its cause are due within five seconds of the symptom's threshold.
    Case {
        name: "symptom: replay stands still for 3 s",
        preparation: &[
            "set max_standby_streaming_delay -1 on s1",
            "sql s1:report BEGIN; SELECT count(*) FROM replab.writes",
        ],
        commands: &["sql p BEGIN; LOCK replab.writes; COMMIT"],
        is_shown: |model, _| has_cause(model, "recovery-conflict"),
        limit_ms: 8_000.0,
    },
    Case {
        name: "symptom: nothing is archived for 5 s",
        preparation: &[
            "archive on",
            "restart p",
            "sql p ALTER SYSTEM SET archive_command = 'sleep 12'",
            "sql p SELECT pg_reload_conf()",
        ],
        commands: &["sql p SELECT pg_logical_emit_message(true, 'bench', ''), pg_switch_wal()"],
        is_shown: |model, _| has_cause(model, "archive-command-hangs"),
        limit_ms: 10_000.0,
    },
    Case {
        name: "symptom: a subscription lacks a table",
        preparation: SUBSCRIBE,
        commands: &["sql p CREATE TABLE public.tags (id int); ALTER PUBLICATION pub ADD TABLE public.tags"],
        is_shown: |model, _| has_cause(model, "subscription-not-refreshed"),
        limit_ms: 5_000.0,
    },
    Case {
        name: "symptom: a subscription is stuck for 3 s",
        preparation: SUBSCRIBE,
        commands: &[
            "sql x:report BEGIN; LOCK public.notes",
            "sql p INSERT INTO public.notes VALUES (1)",
        ],
        is_shown: |model, _| has_cause(model, "lock"),
        limit_ms: 8_000.0,
    },
];

fn has_cause(model: LabModel, cause: &str) -> bool {
    model
        .problems()
        .iter()
        .any(|found| model.diagnose(found).cause.word() == cause)
}

fn link_of_s1(model: LabModel) -> Option<LinkStatus> {
    Some(model.standby_status(model.node(&name("s1"))?).link)
}

fn all_stream(model: LabModel) -> bool {
    let standbys = model.replication_status();
    standbys.len() == 2
        && standbys
            .iter()
            .all(|status| matches!(status.link, LinkStatus::Connected(_)))
}

pub fn run() -> ExitCode {
    crate::common::run("reactions", reactions, async || {})
}

async fn reactions(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    let programs = Programs::find(None, None)?;
    for case in &CASES {
        if !bench.wants(case.name) {
            continue;
        }

        let mut times = Vec::new();
        for _ in 0..bench.rounds(ROUNDS) {
            let writer = WriterPlan {
                clients: 4,
                rate: Rate::PerSecond(200),
                ..WriterPlan::default()
            };
            let mut lab = session::of_processes(dir.path(), &programs, Topology::primary_with_standbys(2), writer)?;
            let took = measure(&mut lab, case).await;
            lab.close().await.map_err(|why| why.to_string())?;
            times.push(took?);
        }
        bench.goal(
            &format!("{}, ms", case.name),
            Spread::of(&times).median,
            Goal::AtMost(case.limit_ms),
        );
    }

    if bench.wants("a hung engine") {
        let took = measure_hung_engine().await?;
        bench.goal("a hung engine is shown, ms", took, Goal::AtMost(1_800.0));
    }
    Ok(())
}

/// In milliseconds.
async fn measure(lab: &mut LabSession, case: &Case) -> Run<f64> {
    until(lab, "the first writes", |model| model.ledger.counts().acked > 200).await?;
    for command in case.preparation {
        execute(lab, command).await?;
    }
    lab.run_until(Some(SETTLE), |_| false).await;

    let before = lab.lab.first_group().ledger.counts().acked;
    let began = Instant::now();
    for command in case.commands {
        execute(lab, command).await?;
    }
    let is_shown = |model: LabModel| (case.is_shown)(model, model.ledger.counts().acked.saturating_sub(before));
    until(lab, case.name, is_shown).await?;
    Ok(ms(began))
}

/// In milliseconds. The engine's connections stay open, so only a ping can detect this.
async fn measure_hung_engine() -> Run<f64> {
    let mut proxy = EngineProxy::new(Engine::connect().await?.socket());
    proxy.open(true);
    let engine = Engine::connect_to_socket(&proxy.socket()).await?;
    let image = docker::find_image(&engine, &ImageChoice::default()).await?;
    let image = image.ok_or("Docker has no image of PostgreSQL")?;

    let id = owner::new_lab_id();
    let runtime = DockerRuntime::new(owner::this_process_as_owner(id.clone()), engine, image);
    let dirs = replab::app::paths::xdg_base_dirs().map_err(|why| why.to_string())?;
    let key = TemplateKey::load_or_create(&dirs.cache)?;
    let mut lab = session::open(
        runtime.into(),
        key,
        id,
        Topology::primary_with_standbys(0),
        WriterPlan::default(),
    )?;
    let started = until(&mut lab, "the lab", |model| model.shared.stage == LabStage::Live).await;

    proxy.hang();
    let began = Instant::now();
    let shown = until(&mut lab, "the hung engine", |model| model.shared.engine_down.is_some()).await;
    let took = ms(began);

    proxy.cut();
    proxy.open(true);
    lab.close().await.map_err(|why| why.to_string())?;
    started.and(shown).map(|()| took)
}
