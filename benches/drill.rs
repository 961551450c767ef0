//! How long the test of each drill takes after the built-in solution, as processes: from its announcement until the
//! task is solved. The peer is the part that no test could do without, a `restart` of each server in the same lab.

use std::process::ExitCode;
use std::time::Instant;

use replab::app::session::LabSession;
use replab_cluster::LabStage;
use replab_lab::LabModel;
use replab_lesson::script::Script;
use replab_runtime::process::Programs;
use replab_scenario::Edition;

use crate::common::session::{self, execute, last_entry, until};
use crate::common::{Bench, BenchError, Goal, Run, ms, processes};

const DRILLS: [&str; 4] = ["72", "73", "74", "75"];
/// Each round plays another variant.
const ROUNDS: usize = 2;
const LIMIT_S: f64 = 10.0;

pub fn run() -> ExitCode {
    crate::common::run("drill", drills, async || {})
}

async fn drills(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    let programs = Programs::find(None, None)?;
    for drill in DRILLS {
        if !bench.wants(drill) {
            continue;
        }

        for seed in 1..=bench.rounds(ROUNDS) as u64 {
            let edition = Edition {
                seed,
                ..Edition::default()
            };
            let lesson = replab_scenario::load_for_edition(drill, edition).map_err(|why| why.to_string())?;
            bench.quiet().await;

            let mut lab = session::of_processes(dir.path(), &programs, lesson.topology, lesson.writer)?;
            let measured = measure(&mut lab, lesson.script.into()).await;
            lab.close().await.map_err(|why| BenchError::from(why.to_string()))?;

            let (test_ms, restarts_ms) = measured?;
            let case = format!("{drill}, seed {seed}");
            bench.report(
                &case,
                &format!("{:.1} times a restart of its servers", test_ms / restarts_ms),
            );
            bench.goal(&format!("{case}, s"), test_ms / 1e3, Goal::AtMost(LIMIT_S));
        }
    }
    Ok(())
}

/// The milliseconds of the test, and of the restarts alone.
async fn measure(lab: &mut LabSession, script: Script) -> Run<(f64, f64)> {
    let is_testing = |model: LabModel| model.lesson().is_some_and(Script::is_testing_repair);
    until(lab, "the lab", |model| model.shared.stage == LabStage::Live).await?;
    lab.lab.set_lesson(Some(script));
    until(lab, "the test", is_testing).await?;

    let began = Instant::now();
    until(lab, "the verdict", |model| !is_testing(model)).await?;
    let test_ms = ms(began);
    if lab.lab.lesson().map(Script::passed_and_failed_counts) != Some((1, 0)) {
        return Err(format!("the solution has failed its test: {}", last_entry(lab)).into());
    }

    let nodes: Vec<_> = lab
        .lab
        .first_group()
        .nodes
        .iter()
        .map(|node| node.name.clone())
        .collect();
    let began = Instant::now();
    for node in nodes {
        execute(lab, &format!("restart {node}")).await?;
    }
    Ok((test_ms, ms(began)))
}
