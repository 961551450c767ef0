//! A lab that 200 viewers follow, against the same lab while it isn't shared: replab's CPU and memory, and what a
//! client gets done.

use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::common::{Bench, Goal, Run, Spread, cpu, processes, program};

const VIEWERS: usize = 200;
const SPAN: Duration = Duration::from_secs(4);

pub fn run() -> ExitCode {
    crate::common::run("share", share, async || {})
}

fn replab(dir: &Path, words: &[&str]) -> Run<Command> {
    let mut command = Command::new(program()?);
    command.args(words).env("XDG_STATE_HOME", dir).stdin(Stdio::null());
    Ok(command)
}

async fn ask(dir: &Path, words: &[&str]) -> Run<String> {
    let out = replab(dir, words)?.output().await?;
    if out.status.success() {
        Ok(String::from_utf8(out.stdout)?)
    } else {
        Err(String::from_utf8(out.stderr)?.into())
    }
}

async fn share(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    let mut lab = replab(dir.path(), &["up", "--headless", "--quiet", "--runtime", "process"])?.spawn()?;
    let pid = lab.id().ok_or("the lab has ended")?;
    while ask(dir.path(), &["env"]).await.is_err() && lab.try_wait()?.is_none() {
        sleep(Duration::from_millis(100)).await;
    }

    let measured = turns(bench, dir.path(), pid).await;
    Pid::from_raw(pid.cast_signed())
        .map(|pid| kill_process(pid, Signal::TERM))
        .transpose()?;
    lab.wait().await?;
    measured
}

async fn turns(bench: &mut Bench, dir: &Path, pid: u32) -> Run<()> {
    bench.quiet().await;
    let [mut cost, mut frames, mut alone, mut watched] = [const { Vec::new() }; 4];
    let before = peak_mb(pid)?;
    for _ in 0..bench.rounds(5) {
        let idle = percent(pid).await?;
        alone.push(commits(dir).await?);
        let text = ask(dir, &["share", "127.0.0.1:0"]).await?;
        let url = text.trim().split_once("http://").ok_or("no address")?.1;
        let events = Arc::new(AtomicUsize::new(0));
        let mut viewers = JoinSet::new();
        let began = Instant::now();
        (0..VIEWERS).for_each(|_| drop(viewers.spawn(view(url.to_owned(), Arc::clone(&events)))));
        cost.push(percent(pid).await? - idle);
        watched.push(commits(dir).await?);
        frames.push(events.load(Ordering::Relaxed) as f64 / VIEWERS as f64 / began.elapsed().as_secs_f64());
        if let Some(ended) = viewers.try_join_next() {
            return Err(format!("a viewer was dropped: {ended:?}").into());
        }

        ask(dir, &["share", "off"]).await?;
    }

    bench.goal(
        "200 viewers, frames a second for each",
        Spread::of(&frames).median,
        Goal::AtLeast(4.5),
    );

    bench.goal(
        "200 viewers, more percent of a core",
        Spread::of(&cost).median,
        Goal::AtMost(20.0),
    );
    bench.goal("200 viewers, more MB", peak_mb(pid)? - before, Goal::AtMost(60.0));
    bench.compare(
        "writers flat out",
        "commits/s",
        ("not shared", &alone),
        &watched,
        Goal::AtLeast(0.95),
    );
    Ok(())
}

async fn view(url: String, events: Arc<AtomicUsize>) -> Run<()> {
    let (host, word) = url.split_once('/').ok_or("no word")?;
    let mut stream = TcpStream::connect(host).await?;
    stream
        .write_all(format!("GET /{word}/events/0 HTTP/1.1\r\nHost: {host}\r\n\r\n").as_bytes())
        .await?;
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next_line().await? {
        events.fetch_add(line.starts_with("id: ").into(), Ordering::Relaxed);
    }
    Ok(())
}

async fn percent(pid: u32) -> Run<f64> {
    let used = || cpu::of_all_threads(pid).ok_or("the lab has ended");
    let before = used()?;
    sleep(SPAN).await;
    Ok(100.0 * used()?.saturating_sub(before).as_secs_f64() / SPAN.as_secs_f64())
}

/// Commits a second of the lab's writers, by the server's transaction ids.
async fn commits(dir: &Path) -> Run<f64> {
    let now = async || -> Run<(f64, Instant)> {
        let rows = ask(dir, &["do", "--quiet", "sql p SELECT txid_current()"]).await?;
        Ok((rows.lines().last().unwrap_or_default().parse()?, Instant::now()))
    };
    ask(dir, &["do", "rate max"]).await?;
    let first = now().await?;
    sleep(SPAN).await;
    let last = now().await?;
    ask(dir, &["do", "rate 20"]).await?;
    Ok((last.0 - first.0) / (last.1 - first.1).as_secs_f64())
}

fn peak_mb(pid: u32) -> Run<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .ok_or("no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<f64>()? / 1024.0)
}
