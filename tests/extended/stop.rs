//! Terminates an item, with its child processes and labs, when the suite is stopped or the item times out.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::pin::pin;
use std::process::{Child, Command, ExitStatus};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use replab::app::signals;
use replab::runtime::docker::{self, Engine};
use replab::runtime::process::clean;
use replab::runtime::{Dirs, owner};
use rustix::process::{Pid, Signal, getpid, kill_process_group, set_parent_process_death_signal};
use tokio_util::sync::CancellationToken;

use crate::support::env::{TestEnv, block_on};

static STOP: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);
/// Time to clean up after a termination request.
const GRACE: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Stops the suite on a signal or when the parent cargo exits, terminating the running item first.
pub fn watch() {
    if std::env::var_os("CARGO").is_some() {
        let _ = set_parent_process_death_signal(Some(Signal::TERM));
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let ended = {
        let _inside = runtime.enter();
        signals::install_shutdown_handlers()
    };
    std::thread::spawn(move || {
        runtime.block_on(ended);
        STOP.cancel();
    });
}

pub fn requested() -> bool {
    STOP.is_cancelled()
}

/// Runs work with in-process labs. On a stop they are dropped as in a failed test, and their `TestEnv` removes them.
pub async fn unless_stopped<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    tokio::select! {
        done = &mut work => done,
        () = STOP.cancelled() => panic!("stopped"),
    }
}

/// Removes what this process's labs left on the engine if they were dropped while creating a resource.
pub fn sweep_own() {
    block_on(sweep(&[getpid().as_raw_pid()].into()));
}

/// Runs a command with all that it starts; an error says why it was ended.
pub fn run(command: &mut Command, limit: Duration) -> Result<ExitStatus, String> {
    let mut child = command.process_group(0).spawn().map_err(|e| e.to_string())?;
    let began = Instant::now();
    loop {
        if let Some(status) = child.try_wait().map_err(|e| e.to_string())? {
            return Ok(status);
        }
        let over = began.elapsed() > limit;
        if over || requested() {
            terminate(&mut child);
            return Err(if over {
                format!("not done after {} s", limit.as_secs())
            } else {
                "stopped".to_owned()
            });
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Signals the process group, then kills it after a grace period. Test binaries don't handle the signal, so their leftovers are removed here.
fn terminate(child: &mut Child) {
    let group = Pid::from_child(child);
    let all = members_of(group);
    let _ = kill_process_group(group, Signal::TERM);
    let asked = Instant::now();
    while (child.try_wait().is_ok_and(|status| status.is_none()) || !members_of(group).is_empty())
        && asked.elapsed() < 2 * GRACE
    {
        if asked.elapsed() > GRACE {
            let _ = kill_process_group(group, Signal::KILL);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    block_on(sweep(&all));
}

/// The processes of a group that have not ended.
fn members_of(group: Pid) -> BTreeSet<i32> {
    let mut members = BTreeSet::new();
    for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let stat = fs::read_to_string(process.path().join("stat")).unwrap_or_default();
        let Some((pid, rest)) = stat
            .rsplit_once(") ")
            .and_then(|(b, rest)| Some((b.split_once(' ')?.0, rest)))
        else {
            continue;
        };
        // State, parent, group.
        let words: Vec<&str> = rest.split(' ').take(3).collect();
        if words[0] != "Z" && words[2] == group.as_raw_pid().to_string() {
            members.extend(pid.parse::<i32>());
        }
    }
    members
}

/// Removes the labs of these processes from the engine.
async fn sweep(owners: &BTreeSet<i32>) {
    let Ok(engine) = Engine::connect().await else { return };
    for left in docker::list_leftovers(&engine, owner::is_alive)
        .await
        .unwrap_or_default()
    {
        let own = |pid: i32| owners.contains(&pid) && (!left.alive || pid == getpid().as_raw_pid());
        if left.owner.as_ref().is_some_and(|owner| own(owner.pid)) {
            drop(docker::remove(&engine, &left).await);
        }
    }
}

/// Removes the process labs of the test environments in this directory.
pub fn sweep_envs(dir: &Path) {
    for env in fs::read_dir(dir).into_iter().flatten().flatten() {
        let dirs = Dirs {
            cache: TestEnv::cache().join("replab"),
            state: env.path().join("state/replab"),
        };
        for left in clean::list_leftovers(&dirs)
            .iter()
            .filter(|left| Path::new(&left.id).starts_with(env.path()))
        {
            drop(clean::remove(left));
        }
    }
}
