//! The first start on a machine that has neither Docker nor PostgreSQL, until all nodes of a lab of 1+2 stream, and the
//! second one; compared with the package client that fetches PostgreSQL alone.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use crate::bare::bare;
use crate::common::{Bench, Goal, Run, Spread, ms, program};

const ROUNDS: usize = 3;
/// Seconds, on a quiet network.
const FIRST: f64 = 25.0;
const SECOND: f64 = 1.5;

/// Clients, and the PATH on which they are the first that is found.
const CLIENTS: [(&str, &str); 2] = [
    ("micromamba", "/usr/local/bin:/usr/bin:/bin"),
    ("apt-get", "/usr/bin:/bin"),
];

pub fn run() -> ExitCode {
    crate::common::run("first_start", first_start, async || {})
}

async fn first_start(bench: &mut Bench) -> Run<()> {
    for (client, path) in CLIENTS {
        if !bench.wants(client) {
            continue;
        }

        let rounds = bench.rounds(ROUNDS);
        let mut first = Vec::new();
        let mut second = Vec::new();
        for _ in 0..rounds {
            let dir = on_disk()?;
            for took in [&mut first, &mut second] {
                bench.quiet().await;
                took.push(start(dir.path(), path).await? / 1e3);
            }
        }

        for (case, values, limit) in [("first, s", first, FIRST), ("second, s", second, SECOND)] {
            bench.goal(
                &format!("{client} / {case}"),
                Spread::of(&values).median,
                Goal::AtMost(limit),
            );
        }

        if client == "micromamba" {
            bench.report(client, &format!("alone it takes {:.1} s", alone(path).await? / 1e3));
        }
    }
    Ok(())
}

/// A directory from which programs may be run; in memory that is often forbidden.
fn on_disk() -> Run<tempfile::TempDir> {
    let dir = tempfile::Builder::new().prefix("replab-bench-").tempdir()?;
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o711))?;
    Ok(dir)
}

/// From the program's start until its nodes are up, in milliseconds.
async fn start(dir: &Path, path: &str) -> Run<f64> {
    let program = program()?;
    let words = bare(dir, &[&program.to_string_lossy(), "up", "--headless"]);
    let mut command = Command::new(&words[0]);
    command
        .args(&words[1..])
        .env("PATH", path)
        .env_remove("DOCKER_HOST")
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    command
        .env("XDG_CACHE_HOME", dir.join("cache"))
        .env("XDG_STATE_HOME", dir.join("state"));
    let began = Instant::now();
    let mut child = command.spawn()?;
    let mut lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();

    loop {
        match lines.next_line().await? {
            Some(line) if line.contains("nodes are up") => break,
            Some(_) => {}
            None => return Err("the lab ended before it was up".into()),
        }
    }

    let took = ms(began);
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        kill_process(pid, Signal::TERM)?;
    }

    child.wait().await?;
    Ok(took)
}

/// The client's own time for the same packages, with nothing in its cache.
async fn alone(path: &str) -> Run<f64> {
    let dir = on_disk()?;
    let [packages, root, pg] = ["packages", "root", "pg"].map(|name| dir.path().join(name));
    let mut command = Command::new("micromamba");
    command.args([
        "create",
        "--yes",
        "--override-channels",
        "--channel",
        "conda-forge",
        "postgresql=18",
        "--prefix",
    ]);

    command
        .arg(pg)
        .env("PATH", path)
        .env("CONDA_PKGS_DIRS", packages)
        .env("MAMBA_ROOT_PREFIX", root);
    let began = Instant::now();
    let ended = command.stdin(Stdio::null()).output().await?;
    if ended.status.success() {
        Ok(ms(began))
    } else {
        Err("micromamba failed".into())
    }
}
