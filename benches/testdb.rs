//! `replab testdb -- true` with a standby, from its start until the cluster is removed; compared with Debian's
//! `pg_virtualenv` and its one server.

use std::process::{ExitCode, Stdio};
use std::time::Instant;

use tokio::process::Command;

use crate::common::{Bench, Goal, Run, ms, program};

const ROUNDS: usize = 11;
const GOAL: Goal = Goal::AtMost(0.12);

pub fn run() -> ExitCode {
    crate::common::run("testdb", compare, async || {})
}

async fn compare(bench: &mut Bench) -> Run<()> {
    let dir = crate::env::run_dir();
    let mut ours = Command::new(program()?);
    ours.args(["testdb", "--runtime", "process", "--", "true"]);
    ours.env("XDG_CACHE_HOME", dir.join("cache"))
        .env("XDG_STATE_HOME", dir.join("state"));
    let mut theirs = Command::new("pg_virtualenv");
    theirs.args(["-t", "true"]);
    let mut sides = [ours, theirs];

    // The first run builds the template.
    for side in &mut sides {
        time(side).await?;
    }

    let rounds = bench.rounds(ROUNDS);
    let [ours, theirs] = bench
        .alternate(rounds, async |side| time(&mut sides[side]).await)
        .await?;
    bench.compare("1+1 as processes, warm", "ms", ("pg_virtualenv", &theirs), &ours, GOAL);
    Ok(())
}

/// The command's wall-clock time in milliseconds.
async fn time(command: &mut Command) -> Run<f64> {
    let name = command.as_std().get_program().to_string_lossy().into_owned();
    let began = Instant::now();
    let output = command
        .stdin(Stdio::null())
        .output()
        .await
        .map_err(|why| format!("can't run {name}: {why}"))?;
    let took = ms(began);
    if output.status.success() {
        Ok(took)
    } else {
        Err(format!("{name} failed: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
    }
}
