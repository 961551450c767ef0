//! Finds, freezes, thaws and kills the processes of one data directory. All functions block.
//!
//! Every PostgreSQL process has its data directory as working directory. So that directory (compared by device and
//! inode) identifies which node a process belongs to, even if the postmaster is gone or process ids were reused. Before
//! each signal the process's start time is compared again, and the signal goes through a pidfd if the kernel has them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use crate::dir_entry_paths;
use crate::owner::ProcStat;

const POLL: Duration = Duration::from_millis(1);
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);

/// One process. Its start time distinguishes it from a later one with the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pid: i32,
    /// Its start time is 0 if the system doesn't report it.
    stat: ProcStat,
}

impl Process {
    /// The process with this id, if it is alive.
    pub(super) fn with_id(pid: i32) -> Option<Self> {
        if cfg!(target_os = "linux") {
            return from_proc(pid);
        }
        if !is_pid_in_use(pid) {
            return None;
        }
        list_processes_from_ps(&["-p", &pid.to_string()]).pop()
    }

    pub(super) fn pid(&self) -> i32 {
        self.pid
    }

    /// Whether this same process still runs. It is polled, so it runs no program and doesn't block.
    pub(super) fn is_alive(&self) -> bool {
        if !cfg!(target_os = "linux") {
            return is_pid_in_use(self.pid);
        }
        from_proc(self.pid).is_some_and(|current| current.stat.start == self.stat.start)
    }

    fn is_stopped(&self) -> bool {
        matches!(self.stat.state, 'T' | 't')
    }

    /// Sends a signal if this is still the same process; false if it is gone or the signal was refused.
    pub(super) fn try_signal(&self, signal: Signal) -> bool {
        Pid::from_raw(self.pid).is_some_and(|pid| send(pid, self, signal))
    }
}

/// Whether any process has this id. One that has ended counts until its parent has waited for it.
fn is_pid_in_use(pid: i32) -> bool {
    Pid::from_raw(pid).is_some_and(|pid| test_kill_process(pid) != Err(rustix::io::Errno::SRCH))
}

/// Sends through a pidfd, so that the id can't be reused between the check and the signal.
#[cfg(target_os = "linux")]
fn send(pid: Pid, process: &Process, signal: Signal) -> bool {
    use rustix::process::{PidfdFlags, pidfd_open, pidfd_send_signal};
    let handle = pidfd_open(pid, PidfdFlags::empty());
    if from_proc(process.pid).is_none_or(|current| current.stat.start != process.stat.start) {
        return false;
    }

    match handle {
        Ok(handle) => pidfd_send_signal(&handle, signal).is_ok(),
        Err(rustix::io::Errno::NOSYS) => kill_process(pid, signal).is_ok(),
        Err(_) => false,
    }
}

#[cfg(not(target_os = "linux"))]
fn send(pid: Pid, _process: &Process, signal: Signal) -> bool {
    kill_process(pid, signal).is_ok()
}

/// All processes in this data directory and their descendants, the postmaster first.
pub(super) fn processes_in_data_dir(data_dir: &Path) -> Vec<Process> {
    let all = if cfg!(target_os = "linux") {
        list_processes_from_proc()
    } else {
        list_processes_from_ps(&["-A"])
    };

    let mut inside: BTreeSet<i32> = all
        .iter()
        .filter(|one| is_postgres_program(&one.stat.name) && has_working_dir(one.pid, data_dir))
        .map(|one| one.pid)
        .collect();

    while let Some(child) = all
        .iter()
        .find(|one| inside.contains(&one.stat.parent) && !inside.contains(&one.pid))
    {
        inside.insert(child.pid);
    }

    let mut tree: Vec<Process> = all.into_iter().filter(|one| inside.contains(&one.pid)).collect();
    tree.sort_by_key(|one| (inside.contains(&one.stat.parent), one.pid));
    tree
}

/// The postmaster that the lock file names, if it runs in this directory and listens.
pub(super) fn listening_postmaster(data_dir: &Path) -> Option<Process> {
    let lock = read_postmaster_pid(data_dir).filter(|lock| lock.listens)?;
    Process::with_id(lock.pid).filter(|one| is_postgres_program(&one.stat.name) && has_working_dir(one.pid, data_dir))
}

/// The working directories of PostgreSQL's programs below this one: in a shell a data directory may be renamed, or a
/// second one made.
pub(super) fn working_dirs_below(dir: &Path) -> BTreeSet<PathBuf> {
    let programs = list_processes_from_proc()
        .into_iter()
        .filter(|one| is_postgres_program(&one.stat.name));
    let dirs = programs.filter_map(|one| fs::read_link(format!("/proc/{}/cwd", one.pid)).ok());
    dirs.filter(|working| working.starts_with(dir)).collect()
}

/// Only PostgreSQL's own programs count, and the HAProxy that a learner starts: a user's shell may be in a data
/// directory too.
fn is_postgres_program(name: &str) -> bool {
    let name = name.rsplit('/').next().unwrap_or(name);
    ["postgres", "initdb", "haproxy"].contains(&name) || name.starts_with("pg_")
}

/// Whether this process works in the data directory. Without /proc, that is known only of the postmaster.
fn has_working_dir(pid: i32, data_dir: &Path) -> bool {
    if !cfg!(target_os = "linux") {
        // A process that is younger than the lock file has only inherited the id. It may be the user's own server,
        // after a reboot.
        let Some(lock) = read_postmaster_pid(data_dir) else {
            return false;
        };
        return lock.pid == pid && start_from_ps(pid).is_some_and(|started| started <= lock.started + 2);
    }

    let Ok(working) = fs::metadata(format!("/proc/{pid}/cwd")) else {
        return false;
    };
    let Ok(data) = fs::metadata(data_dir) else {
        return false;
    };

    working.dev() == data.dev() && working.ino() == data.ino()
}

fn list_processes_from_proc() -> Vec<Process> {
    let ids = dir_entry_paths(Path::new("/proc")).filter_map(|path| path.file_name()?.to_str()?.parse().ok());
    ids.filter_map(from_proc).collect()
}

fn from_proc(pid: i32) -> Option<Process> {
    ProcStat::read_if_alive(pid).map(|stat| Process { pid, stat })
}

/// For systems without /proc: `ps`, which reports no start time that could be compared. `selection` has its options
/// that choose processes.
fn list_processes_from_ps(selection: &[&str]) -> Vec<Process> {
    let output = Command::new("ps")
        .args(selection)
        .args(["-o", "pid=,ppid=,stat=,comm="])
        .output();
    let text = output.map_or_default(|out| String::from_utf8_lossy(&out.stdout).into_owned());
    let read = |line: &str| {
        let mut fields = line.split_whitespace();
        let pid = fields.next()?.parse().ok()?;
        let parent = fields.next()?.parse().ok()?;
        let state = fields.next()?.chars().next()?;
        let name = fields.collect::<Vec<_>>().join(" ");
        (state != 'Z').then(|| Process {
            pid,
            stat: ProcStat {
                name,
                state,
                parent,
                ..ProcStat::default()
            },
        })
    };
    text.lines().filter_map(read).collect()
}

/// When a process started, in seconds since 1970. It may be a second late, or early by the time that `ps` takes.
fn start_from_ps(pid: i32) -> Option<u64> {
    let now = UNIX_EPOCH.elapsed().ok()?.as_secs();
    let output = Command::new("ps")
        .args(["-o", "etime=", "-p", &pid.to_string()])
        .output()
        .ok()?;
    now.checked_sub(parse_elapsed_seconds(&String::from_utf8_lossy(&output.stdout))?)
}

/// Parses `[[DAYS-]HOURS:]MINUTES:SECONDS`.
fn parse_elapsed_seconds(text: &str) -> Option<u64> {
    let parts = text.trim().rsplit([':', '-']).zip([1, 60, 3600, 86_400]);
    parts.map(|(count, unit)| Some(count.parse::<u64>().ok()? * unit)).sum()
}

/// Stops every process in the directory, the postmaster first, so that it forks no new one. False if there is none, or
/// if some didn't stop in time.
pub(super) fn try_freeze_all(data_dir: &Path, limit: Duration) -> bool {
    signal_all_until_effective(data_dir, Signal::STOP, limit)
}

/// Lets every process in the directory continue, the postmaster last. False if there is none, or if some stay stopped.
pub(super) fn try_thaw_all(data_dir: &Path, limit: Duration) -> bool {
    signal_all_until_effective(data_dir, Signal::CONT, limit)
}

/// Sends SIGSTOP or SIGCONT until it has taken effect in every process.
fn signal_all_until_effective(data_dir: &Path, signal: Signal, limit: Duration) -> bool {
    let stops = signal == Signal::STOP;
    let mut seen_any = false;
    let done = poll_until(limit, || {
        let mut tree = processes_in_data_dir(data_dir);
        seen_any = !tree.is_empty();
        tree.retain(|one| one.is_stopped() != stops);
        if !stops {
            tree.reverse();
        }
        for one in &tree {
            one.try_signal(signal);
        }
        tree.is_empty()
    });
    done && seen_any
}

/// Kills every process in the directory. They are all stopped first, so that the postmaster doesn't clean up
/// meanwhile, and no shell such as that of `restore_command` leaves a new child behind. Also removes the shared memory
/// that the processes had mapped. False if some were still there at the limit.
pub(super) fn try_kill_all(data_dir: &Path, limit: Duration) -> bool {
    let running = processes_in_data_dir(data_dir);
    if running.is_empty() {
        return true;
    }

    for one in &running {
        one.try_signal(Signal::STOP);
    }
    let mut segments = BTreeSet::new();
    let gone = poll_until(limit, || {
        let tree = processes_in_data_dir(data_dir);
        segments.extend(tree.iter().flat_map(|one| mapped_shared_memory_files(one.pid)));
        for one in tree.iter().rev() {
            one.try_signal(Signal::KILL);
        }
        tree.is_empty()
    });

    if gone {
        for segment in segments {
            if let Err(error) = fs::remove_file(&segment) {
                tracing::debug!(%error, segment = %segment.display(), "shared memory was gone already");
            }
        }
    }
    gone
}

/// Ends a server with an immediate shutdown before its directory is removed; does nothing on Linux. On macOS a killed
/// server keeps its System V semaphores and its POSIX shared memory until a reboot, and nothing shows whose they are. A
/// few hundred servers would use up the semaphores.
pub(super) fn quit_to_release_resources(data_dir: &Path) {
    if cfg!(target_os = "linux") {
        return;
    }

    let tree = processes_in_data_dir(data_dir);
    let Some((postmaster, children)) = tree.split_first() else {
        return;
    };

    postmaster.try_signal(Signal::QUIT);
    // They may be frozen.
    for child in children {
        child.try_signal(Signal::KILL);
    }

    postmaster.try_signal(Signal::CONT);
    poll_until(QUIT_TIMEOUT, || processes_in_data_dir(data_dir).is_empty());
}

/// Tries until `done` or the time is up; the last try is always after the limit.
fn poll_until(limit: Duration, mut done: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        let late = Instant::now() >= deadline;
        if done() {
            return true;
        }
        if late {
            return false;
        }
        thread::sleep(POLL);
    }
}

/// PostgreSQL's shared memory segments that this process has mapped. After SIGKILL only a new server in the same
/// directory would remove them.
fn mapped_shared_memory_files(pid: i32) -> Vec<PathBuf> {
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).unwrap_or_default();
    let path = |line: &str| {
        line.find("/dev/shm/PostgreSQL.")
            .map(|at| PathBuf::from(line[at..].trim_end()))
    };
    maps.lines()
        .filter_map(path)
        .filter(|path| path.parent() == Some(Path::new("/dev/shm")))
        .collect()
}

/// The contents of `postmaster.pid` in a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LockFile {
    /// Line 1: the postmaster, or a single-user backend (negative in the file).
    pub pid: i32,
    /// Line 3: when it started, in seconds since 1970.
    started: u64,
    /// Line 6 has the listen address, and is written once the server listens.
    pub listens: bool,
    /// Line 7: key and id of its small System V shared memory segment.
    shared_memory: Option<(String, String)>,
    /// Line 8: starting, ready, standby or stopping.
    pub status: String,
}

/// Reads `postmaster.pid`; None if there is none.
pub(super) fn read_postmaster_pid(data_dir: &Path) -> Option<LockFile> {
    let text = fs::read_to_string(data_dir.join("postmaster.pid")).ok()?;
    let lines: Vec<&str> = text.lines().collect();
    let memory = lines
        .get(6)
        .and_then(|line| line.split_whitespace().collect::<Vec<_>>().try_into().ok());
    Some(LockFile {
        pid: lines.first()?.trim().parse::<i32>().ok()?.abs(),
        started: lines
            .get(2)
            .and_then(|line| line.trim().parse().ok())
            .unwrap_or_default(),
        listens: lines.get(5).is_some_and(|address| !address.is_empty()),
        shared_memory: memory.map(|[key, id]: [&str; 2]| (key.to_owned(), id.to_owned())),
        status: lines.get(7).map_or_default(|line| line.trim().to_owned()),
    })
}

/// Removes the small System V segment of a killed server whose directory is about to go, if it is that very segment and
/// no process is attached.
pub(super) fn release_shared_memory(data_dir: &Path) {
    let Some(LockFile {
        pid,
        shared_memory: Some((key, id)),
        ..
    }) = read_postmaster_pid(data_dir)
    else {
        return;
    };

    let pid = pid.to_string();

    let is_orphan = match fs::read_to_string("/proc/sysvipc/shm") {
        // The columns are key, shmid, perms, size, cpid, lpid and nattch.
        Ok(table) => has_row_with_cells(&table, &[(0, &key), (1, &id), (4, &pid), (6, "0")]),
        Err(_) if cfg!(target_os = "linux") => is_orphan_in_linux_ipcs(&run_ipcs(&["-m", "-i", &id]), &pid),
        Err(_) => is_orphan_in_bsd_ipcs(&run_ipcs(&["-m", "-o", "-p"]), &id, &pid),
    };

    if is_orphan {
        let removed = Command::new("ipcrm").args(["-m", &id]).output();
        tracing::debug!(?removed, id, "shared memory of a killed server");
    }
}

/// The output of `ipcs`; empty if it can't be run.
fn run_ipcs(options: &[&str]) -> String {
    let output = Command::new("ipcs").args(options).env("LC_ALL", "C").output();
    output.map_or_default(|out| String::from_utf8_lossy(&out.stdout).into_owned())
}

/// Whether this process created the described segment, and none is attached.
fn is_orphan_in_linux_ipcs(details: &str, pid: &str) -> bool {
    let field = |name: &str| details.split_whitespace().find_map(|word| word.strip_prefix(name));
    field("cpid=") == Some(pid) && field("nattch=") == Some("0")
}

/// The same for a table with the columns `T ID KEY MODE OWNER GROUP NATTCH CPID LPID`.
fn is_orphan_in_bsd_ipcs(table: &str, segment_id: &str, pid: &str) -> bool {
    has_row_with_cells(table, &[(1, segment_id), (6, "0"), (7, pid)])
}

/// Whether one row has all these values, each in its column.
fn has_row_with_cells(table: &str, cells: &[(usize, &str)]) -> bool {
    table.lines().any(|row| {
        cells
            .iter()
            .all(|&(column, value)| row.split_whitespace().nth(column) == Some(value))
    })
}

/// Removes a killed server's lock file if another process has its id by now: PostgreSQL would refuse to
/// start. Call it only when no process works there.
pub(super) fn clear_stale_lock(data_dir: &Path) {
    let Some(lock) = read_postmaster_pid(data_dir) else {
        return;
    };
    if is_pid_in_use(lock.pid)
        && processes_in_data_dir(data_dir).is_empty()
        && let Err(error) = fs::remove_file(data_dir.join("postmaster.pid"))
    {
        tracing::warn!(%error, "a stale postmaster.pid could not be removed");
    }
}

/// Removes the lock file of a killed server that the system's first process hasn't waited for yet: `pg_ctl` would take
/// it for a running one.
pub(super) fn clear_lock_of_zombie(data_dir: &Path) {
    release_shared_memory(data_dir);
    clear_stale_lock(data_dir);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_postgres_programs_count() {
        for (name, counts) in [
            ("postgres", true),
            ("pg_basebackup", true),
            ("bash", false),
            ("vim", false),
        ] {
            assert_eq!(is_postgres_program(name), counts, "{name}");
        }

        let dir = tempfile::tempdir().expect("a directory");
        assert!(processes_in_data_dir(dir.path()).is_empty());
        assert!(try_kill_all(dir.path(), Duration::ZERO));
        assert!(!try_freeze_all(dir.path(), Duration::ZERO));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_shell_that_keeps_forking_leaves_no_child_behind() {
        let dir = tempfile::tempdir().expect("a directory");
        let postgres = dir.path().join("postgres");
        std::os::unix::fs::symlink("/bin/sh", &postgres).expect("a link");
        let script = "sh -c 'for round in $(seq 300); do sleep 20 & sleep 0.001; done; wait'; true";
        let mut command = Command::new(postgres);
        let mut server = command.args(["-c", script]).current_dir(&dir).spawn().expect("started");

        let limit = Duration::from_mins(1);
        assert!(poll_until(limit, || processes_in_data_dir(dir.path()).len() > 5));
        assert!(try_kill_all(dir.path(), limit));
        server.wait().expect("ended");
        let mut all = list_processes_from_proc();
        all.retain(|one| has_working_dir(one.pid, dir.path()));
        assert_eq!(all.len(), 0);
    }

    #[test]
    fn process_is_found_without_listing_all() {
        let mut child = Command::new("sleep").arg("60").spawn().expect("started");
        let pid = child.id().cast_signed();
        let listed = list_processes_from_ps(&["-p", &pid.to_string()]);
        let was_in_use = is_pid_in_use(pid);
        child.kill().expect("killed");
        child.wait().expect("ended");
        assert_eq!(listed.iter().map(|one| one.pid).collect::<Vec<_>>(), [pid]);
        assert!(was_in_use && !is_pid_in_use(pid));
    }

    #[test]
    fn elapsed_time_of_ps_is_read() {
        let seconds = ["   00:07\n", "01:02:03", "2-00:00:01", ""].map(parse_elapsed_seconds);
        assert_eq!(seconds, [Some(7), Some(3723), Some(172_801), None]);
    }

    #[test]
    fn a_lock_file_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let text = "123\n/data\n1763906400\n5432\n/sock\n127.0.0.1\n  5432001    98304\nready   \n";
        fs::write(dir.path().join("postmaster.pid"), text).expect("written");
        let lock = read_postmaster_pid(dir.path()).expect("read");
        assert_eq!((lock.pid, lock.status.as_str()), (123, "ready"));
        assert_eq!(lock.shared_memory, Some(("5432001".to_owned(), "98304".to_owned())));
    }

    #[test]
    fn reused_pid_is_not_signalled() {
        let me = Process::with_id(std::process::id().cast_signed()).expect("this process");
        if cfg!(target_os = "linux") {
            assert!(
                !Process {
                    stat: ProcStat {
                        start: me.stat.start + 1,
                        ..me.stat
                    },
                    ..me
                }
                .try_signal(Signal::CONT)
            );
        }
    }

    #[test]
    fn ipcs_identifies_an_orphaned_segment() {
        let bsd = "T     ID     KEY        MODE       OWNER    GROUP NATTCH  CPID  LPID\nShared Memory:\n\
            m  65536 0x0052e2c1 --rw-------      ann    staff      0    123    124\n\
            m  65537 0x0052e2c2 --rw-------      ann    staff      6    200    200\n";
        assert!(is_orphan_in_bsd_ipcs(bsd, "65536", "123"));
        for (id, pid) in [("65536", "124"), ("65537", "200"), ("65537", "123")] {
            assert!(!is_orphan_in_bsd_ipcs(bsd, id, pid), "{id} {pid}");
        }

        let linux = "Shared memory Segment shmid=1\nbytes=56\tlpid=124\tcpid=123\tnattch=0\n";
        assert!(is_orphan_in_linux_ipcs(linux, "123"));
        assert!(!is_orphan_in_linux_ipcs(linux, "124"));
        assert!(!is_orphan_in_linux_ipcs(&linux.replace("nattch=0", "nattch=6"), "123"));
        assert!(!is_orphan_in_linux_ipcs("", "123"));
    }
}
