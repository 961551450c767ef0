//! Monitoring overhead: sampling a primary with two standbys, ten times a second, against psql's `\watch 0.1` on
//! `pg_stat_replication` (CPU of client and backend); the throughput of writes with and without such samples at every
//! node; and a whole lab of three nodes that idles, against three psql clients that each run that query as often as the
//! lab samples a node.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use replab_observe::skipping_interval;
use replab_pg::Control;
use replab_workload::{WriterConfig, WriterEvent, Writers};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::common::{Bench, BenchError, Goal, Run, cpu, processes, program};
use crate::pgserver::{Lab, TestServer};
use crate::phrases;

/// Ten samples a second.
const EVERY: Duration = Duration::from_millis(100);
const WATCH_ROUNDS: usize = 5;
const WATCH_SPAN: Duration = Duration::from_secs(2);
const WRITE_PAIRS: usize = 20;
const WRITE_SPAN: Duration = Duration::from_secs(1);
const WRITERS: u32 = 8;
const IDLE_SPAN: Duration = Duration::from_secs(5);
/// How often a lab samples each node by default.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// The most CPU time that an idle lab may use, as a multiple of the psql clients'.
const MAX_IDLE_RATIO: f64 = 10.0;
/// How long a lab may take to come up, and a sampler to take a few samples.
const START: Duration = Duration::from_secs(30);
const WARM: Duration = Duration::from_millis(1_500);

pub fn run() -> ExitCode {
    crate::common::run("watch", watch, crate::common::docker::sweep)
}

async fn watch(bench: &mut Bench) -> Run<()> {
    for (case, what) in [("cpu of client and backend", 0), ("write throughput", 1)] {
        if bench.wants(case) {
            let (lab, nodes) = start_servers().await?;
            match what {
                0 => sampling_cpu(bench, case, &nodes[0]).await?,
                _ => throughput(bench, case, &lab, &nodes).await?,
            }
        }
    }

    for (case, runtime, screen) in [
        ("idle lab, process, headless", "process", false),
        ("idle lab, process, screen", "process", true),
        ("idle lab, docker, headless", "docker", false),
        ("idle lab, docker, screen", "docker", true),
    ] {
        if bench.wants(case) {
            idle(bench, case, runtime, screen).await?;
        }
    }
    Ok(())
}

/// A primary and its two standbys.
async fn start_servers() -> Run<(Lab, [TestServer; 3])> {
    let lab = Lab::new().ok_or("no PostgreSQL programs")?;
    let p = lab.primary("p", &[]).await;
    let s1 = lab.standby("s1", p.address.port()).await;
    let s2 = lab.standby("s2", p.address.port()).await;
    Ok((lab, [p, s1, s2]))
}

async fn sampling_cpu(bench: &mut Bench, case: &str, p: &TestServer) -> Run<()> {
    let rounds = bench.rounds(WATCH_ROUNDS);
    let [theirs, ours] = bench
        .alternate::<2>(
            rounds,
            async |side| if side == 0 { psql(p).await } else { sample(p).await },
        )
        .await?;
    bench.compare(case, "us of CPU a second", ("psql", &theirs), &ours, Goal::AtMost(0.45));
    Ok(())
}

/// A child process that is killed when dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // Gone already is fine.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts psql, which repeats its query until it is dropped.
fn start_watching(server: &TestServer, interval: Duration) -> Run<KillOnDrop> {
    let mut psql = server.program("psql");
    psql.args(["-X", "-U", "replab", "-d", "lab", "-h", "127.0.0.1", "-p"])
        .arg(server.address.port().to_string());
    psql.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut psql = KillOnDrop(psql.spawn()?);
    let input = psql.0.stdin.as_mut().ok_or("psql takes no input")?;
    writeln!(
        input,
        "SELECT * FROM pg_stat_replication \\watch {}",
        interval.as_secs_f64()
    )?;
    Ok(psql)
}

async fn psql(p: &TestServer) -> Run<f64> {
    let psql = start_watching(p, EVERY)?;
    share(psql.0.id(), p, "psql").await
}

/// CPU of a client and of its backend, in microseconds a second.
async fn share(client: u32, p: &TestServer, application: &str) -> Run<f64> {
    sleep(WARM).await;
    let sql = format!(
        "select pid from pg_stat_activity where application_name = '{application}' and pid <> pg_backend_pid()"
    );
    let backend: u32 = p.psql(&sql).lines().next_back().ok_or("no backend")?.parse()?;
    let used = || cpu::of_process(client) + cpu::of_process(backend);
    let began = Instant::now();
    let before = used();
    sleep(WATCH_SPAN).await;
    Ok(1e6 * used().saturating_sub(before).as_secs_f64() / began.elapsed().as_secs_f64())
}

/// Our sampler, on its own thread and runtime, so that the thread's CPU time is the client's.
async fn sample(p: &TestServer) -> Run<f64> {
    let control = p.fresh_control();
    let stop = CancellationToken::new();
    let samples = Arc::new(AtomicU64::new(0));
    let (text, used) = std::sync::mpsc::channel();
    let end = stop.clone().drop_guard();
    let counted = Arc::clone(&samples);
    let thread = std::thread::spawn(move || -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // The receiver is gone if the bench was interrupted.
        drop(text.send(fs::read_link("/proc/thread-self")?));
        runtime.block_on(keep_sampling(control, stop, counted));
        Ok(())
    });
    let task = used.recv_timeout(START)?;
    sleep(WARM).await;
    let backend: u32 = p
        .psql("select pid from pg_stat_activity where application_name = 'replab control' order by backend_start desc limit 1")
        .parse()?;
    let client = || cpu::of_task(&Path::new("/proc").join(&task));
    let now = || client() + cpu::of_process(backend);
    let began = Instant::now();
    let before = now();
    let first = samples.load(Ordering::Relaxed);
    sleep(WATCH_SPAN).await;
    let used = now().saturating_sub(before);
    let span = began.elapsed();
    let rate = (samples.load(Ordering::Relaxed) - first) as f64 / span.as_secs_f64();
    drop(end);
    thread.join().map_err(|_| "the sampling thread panicked")??;
    if (9.0..=11.0).contains(&rate) {
        Ok(1e6 * used.as_secs_f64() / span.as_secs_f64())
    } else {
        Err(format!("{rate:.1} samples a second instead of 10").into())
    }
}

async fn keep_sampling(control: Control, stop: CancellationToken, samples: Arc<AtomicU64>) {
    let mut clock = skipping_interval(EVERY);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = clock.tick() => {}
        }
        if control.sample_routinely().await.is_ok() {
            samples.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Eight writers run continuously; windows with and without sampling every node at 10 Hz alternate.
async fn throughput(bench: &mut Bench, case: &str, lab: &Lab, nodes: &[TestServer; 3]) -> Run<()> {
    let (tx, mut events) = mpsc::channel(16);
    let writers = Writers::spawn(lab.passwords.writer.clone(), 1, tx)?;
    writers.set_plan(WriterConfig {
        target: Some(nodes[0].address),
        clients: WRITERS,
        ..WriterConfig::default()
    });
    let acked = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&acked);
    let counting = tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            if let WriterEvent::PendingWrites { completed, .. } = event {
                counted.fetch_add(
                    completed.iter().map(|(range, _)| range.count()).sum(),
                    Ordering::Relaxed,
                );
            }
        }
    });
    sleep(WARM).await;
    let mut alone = Vec::new();
    let mut watched = Vec::new();

    for pair in 0..bench.rounds(WRITE_PAIRS) {
        for with in if pair % 2 == 0 { [false, true] } else { [true, false] } {
            let stop = CancellationToken::new();
            let _end = stop.clone().drop_guard();
            for node in nodes.iter().filter(|_| with) {
                tokio::spawn(keep_sampling(node.control.clone(), stop.clone(), Arc::default()));
            }

            let began = Instant::now();
            let before = acked.load(Ordering::Relaxed);
            sleep(WRITE_SPAN).await;
            let rate = (acked.load(Ordering::Relaxed) - before) as f64 / began.elapsed().as_secs_f64();
            if with { watched.push(rate) } else { alone.push(rate) }
        }
    }

    writers.stop().await;
    counting.await?;
    bench.compare(case, "writes/s", ("unwatched", &alone), &watched, Goal::AtLeast(0.98));
    Ok(())
}

/// A lesson in which nothing happens for longer than the bench takes.
const IDLE: &str = r#"
title = "Idle"
summary = "Three nodes, and no writes."
[writer]
paused = true
[[step]]
wait = "state(p) = frozen"
within = "10m"
"#;

/// The program itself, a lab of three nodes, sampled four times a second, without writes; its own CPU time, against that
/// of psql clients that watch three other servers meanwhile.
async fn idle(bench: &mut Bench, case: &str, runtime: &str, screen: bool) -> Run<()> {
    if runtime == "docker" {
        drop(crate::common::docker::engine_and_image().await?);
    }

    let (_lab, nodes) = start_servers().await?;
    let clients = nodes.iter().map(|node| start_watching(node, IDLE_INTERVAL));
    let clients = clients.collect::<Run<Vec<_>>>()?;
    let used_by_psql = || -> Duration { clients.iter().map(|psql| cpu::of_process(psql.0.id())).sum() };

    let dir = processes::work_dir()?;
    let lesson = dir.path().join("idle.toml");
    fs::write(&lesson, IDLE)?;
    let program = Program::start(dir.path(), &lesson, runtime, screen)?;
    program.until_live().await?;
    bench.quiet().await;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();

    for _ in 0..bench.rounds(3) {
        let used = || {
            program
                .pid()
                .and_then(cpu::of_all_threads)
                .ok_or_else(|| BenchError::from("the lab has ended"))
        };
        let began = Instant::now();
        let before = used()?;
        let psql_before = used_by_psql();
        sleep(IDLE_SPAN).await;
        let per_second = |used: Duration| 1e6 * used.as_secs_f64() / began.elapsed().as_secs_f64();
        ours.push(per_second(used()?.saturating_sub(before)));
        theirs.push(per_second(used_by_psql().saturating_sub(psql_before)));
    }

    bench.compare(
        case,
        "us of CPU a second",
        ("psql", &theirs),
        &ours,
        Goal::AtMost(MAX_IDLE_RATIO),
    );
    Ok(())
}

/// A running replab in a pseudo-terminal, which `script` makes; ended by SIGTERM when dropped, so that it removes its
/// lab.
struct Program {
    pid: PathBuf,
    child: Child,
    screen: Arc<Mutex<vt100::Parser>>,
}

const IN_TERMINAL: &str =
    r#"stty rows 50 cols 200; echo $$ >"$PID"; exec "$REPLAB" play "$LESSON" --runtime "$RUNTIME" $HEADLESS"#;

impl Program {
    fn start(dir: &Path, lesson: &Path, runtime: &str, screen: bool) -> Run<Self> {
        let pid = dir.join("pid");
        let mut command = Command::new("script");
        command
            .args(["-qefc", IN_TERMINAL, "/dev/null"])
            .env("TERM", "xterm-256color");
        command
            .env("PID", &pid)
            .env("REPLAB", program()?)
            .env("LESSON", lesson)
            .env("RUNTIME", runtime);
        command.env("HEADLESS", if screen { "" } else { "--headless" });

        // Its templates and labs go with the bench's directory; containers' templates stay on the engine, under the
        // user's key.
        if runtime == "process" {
            command.env("XDG_CACHE_HOME", dir.join("cache"));
        }

        command.env("XDG_STATE_HOME", dir.join("state"));
        // Its input stays open as long as it lives.
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut output = child.stdout.take().ok_or("no output")?;
        let parser = Arc::new(Mutex::new(vt100::Parser::new(50, 200, 0)));
        let taking = Arc::clone(&parser);
        std::thread::spawn(move || {
            let mut bytes = vec![0; 64 * 1024];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                taking
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .process(&bytes[..count]);
            }
        });

        Ok(Self {
            pid,
            child,
            screen: parser,
        })
    }

    fn pid(&self) -> Option<u32> {
        fs::read_to_string(&self.pid).ok()?.trim().parse().ok()
    }

    fn text(&self) -> String {
        self.screen
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .screen()
            .contents()
    }

    /// Waits until the screen or the headless output says that the lab is up.
    async fn until_live(&self) -> Run<()> {
        let end = Instant::now() + START;
        let is_live = |text: &str| text.contains(phrases::LIVE) || text.contains(phrases::NODES_UP);
        while !is_live(&self.text()) {
            if Instant::now() >= end {
                return Err(format!("the lab doesn't come up:\n{}", self.text()).into());
            }
            sleep(EVERY).await;
        }
        sleep(WARM).await;
        Ok(())
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Some(pid) = self.pid().and_then(|pid| Pid::from_raw(pid.cast_signed())) {
            // Gone already is fine.
            let _ = kill_process(pid, Signal::TERM);
        }
        let end = Instant::now() + START;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < end {
            std::thread::sleep(EVERY);
        }
        let _ = self.child.kill();
    }
}
