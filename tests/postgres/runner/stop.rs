//! Terminates a test, with its processes and labs, when it times out or the run is interrupted.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use replab::app::signals;
use replab_runtime::docker::{self, Engine};
use replab_runtime::owner;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal, setsid};

use crate::support::env::{self, block_on};

static IS_REQUESTED: AtomicBool = AtomicBool::new(false);
/// How long processes may clean up after SIGTERM.
const GRACE: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How a test's process ended.
pub enum Outcome {
    Exited(ExitStatus),
    TimedOut(Duration),
    Interrupted,
}

/// Requests a stop on SIGINT, SIGTERM and SIGHUP, and when the parent cargo exits.
pub fn watch_signals() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let signalled = {
        let _inside = runtime.enter();
        signals::install_shutdown_handlers()
    };
    thread::spawn(move || {
        runtime.block_on(signalled);
        IS_REQUESTED.store(true, Ordering::Relaxed);
    });

    if std::env::var_os("CARGO").is_some() {
        let _ = set_parent_process_death_signal(Some(Signal::TERM));
    }
}

pub fn is_requested() -> bool {
    IS_REQUESTED.load(Ordering::Relaxed)
}

/// Gives the calling test its own session. There it survives Ctrl-C until its descendants have been listed. Linux also
/// shares CPU time between sessions (sched(7), "The autogroup feature"), and each PostgreSQL process has its own, so in
/// one session all tests together would get only as much as one backend.
pub fn leave_session() {
    setsid().expect("the runner started this test");
}

/// Runs a test's process until it exits, times out, or a stop is requested.
pub fn run(command: &mut Command, timeout: Option<Duration>) -> io::Result<Outcome> {
    let mut child = command.spawn()?;
    let began = Instant::now();
    let outcome = loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Outcome::Exited(status));
        }
        if is_requested() {
            break Outcome::Interrupted;
        }
        if let Some(timeout) = timeout
            && began.elapsed() > timeout
        {
            break Outcome::TimedOut(timeout);
        }
        thread::sleep(POLL_INTERVAL);
    };

    let terminated = terminate(child.id().cast_signed());
    child.wait()?;
    remove_test_envs(child.id());
    block_on(remove_from_engine(&terminated));
    Ok(outcome)
}

/// Sends SIGTERM to a test and all that it started, and SIGKILL after the grace period. Returns their process ids.
fn terminate(test: i32) -> BTreeSet<i32> {
    let mut family = BTreeSet::from([test]);
    for signal in [Signal::TERM, Signal::KILL] {
        for pid in find_running(&mut family) {
            let _ = kill_process(pid, signal);
            // A stopped process handles no signal until it continues.
            let _ = kill_process(pid, Signal::CONT);
        }

        let deadline = Instant::now() + GRACE;
        while !find_running(&mut family).is_empty() && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
    }
    family
}

/// Adds to `family` its descendants and the members of its process groups. Returns those that are still running.
fn find_running(family: &mut BTreeSet<i32>) -> Vec<Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut running: Vec<Process> = entries.filter_map(|entry| Process::read(&entry.path())).collect();

    loop {
        let known = family.len();
        for process in &running {
            if family.contains(&process.parent) || family.contains(&process.group) {
                family.insert(process.pid);
            }
        }
        if family.len() == known {
            break;
        }
    }

    running.retain(|process| family.contains(&process.pid));
    running
        .iter()
        .filter_map(|process| Pid::from_raw(process.pid))
        .collect()
}

struct Process {
    pid: i32,
    parent: i32,
    group: i32,
}

impl Process {
    /// Reads a directory of /proc. None if it isn't that of a running process.
    fn read(dir: &Path) -> Option<Self> {
        let pid = dir.file_name()?.to_str()?.parse().ok()?;
        let stat = fs::read_to_string(dir.join("stat")).ok()?;
        let (_, after_name) = stat.rsplit_once(") ")?;
        let mut fields = after_name.split(' ');

        let is_zombie = fields.next()? == "Z";
        if is_zombie {
            return None;
        }

        let parent = fields.next()?.parse().ok()?;
        let group = fields.next()?.parse().ok()?;
        Some(Self { pid, parent, group })
    }
}

/// Removes each `TestEnv` that this process created, with its process labs.
fn remove_test_envs(test: u32) {
    let prefix = env::dir_prefix(test);
    for entry in fs::read_dir(env::parent_dir()).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            env::remove_process_labs(&entry.path());
            drop(fs::remove_dir_all(entry.path()));
        }
    }
}

/// Removes the labs of these ended processes from the engine.
async fn remove_from_engine(owners: &BTreeSet<i32>) {
    let Ok(engine) = Engine::connect().await else { return };
    let leftovers = docker::list_leftovers(&engine, owner::is_alive).await;
    for leftover in leftovers.unwrap_or_default() {
        let is_theirs = leftover.owner.as_ref().is_some_and(|owner| owners.contains(&owner.pid));
        if is_theirs && !leftover.alive {
            drop(docker::remove(&engine, &leftover).await);
        }
    }
}
