//! Limits the CPU time of a server without cgroups, which an ordinary user can't create.
//!
//! A thread stops the server's processes whenever they have used more than their share, and continues them when that
//! share has caught up. The kernel enforces a container's limit in the same way.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::tree::{self, Process};

/// The time between two checks of a server's CPU time.
const CHECK_INTERVAL: Duration = Duration::from_millis(4);
/// A server may save up its share of this much time, as in the kernel's default period.
const PERIOD: Duration = Duration::from_millis(100);

/// Whether this system reports the CPU time of a process precisely enough.
pub fn is_supported() -> bool {
    Path::new("/proc/self/schedstat").exists()
}

/// The limit holds until this is dropped. The server then runs again.
#[derive(Debug)]
pub(super) struct CpuLimit {
    end: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl CpuLimit {
    /// Limits the processes in this data directory to a share of one processor, in thousandths.
    pub(super) fn start(data_dir: PathBuf, millicores: u32) -> io::Result<Self> {
        let share = f64::from(millicores.max(1)) / 1000.0;
        let (end, ended) = mpsc::channel();
        let thread = thread::Builder::new().spawn(move || enforce(data_dir, share, &ended))?;
        Ok(Self {
            end,
            thread: Some(thread),
        })
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        let _ = self.end.send(());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn enforce(data_dir: PathBuf, share: f64, ended: &Receiver<()>) {
    let max_credit_s = PERIOD.as_secs_f64() * share;
    let mut credit_s = 0.0;
    let mut server = Server::find(data_dir);
    let mut checked_at = Instant::now();

    while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let now = Instant::now();
        credit_s += (now - checked_at).as_secs_f64() * share;
        credit_s -= server.cpu_time_since_last_call().as_secs_f64();
        credit_s = credit_s.min(max_credit_s);
        checked_at = now;

        server.set_stopped(credit_s < 0.0);
    }
    server.set_stopped(false);
}

struct Server {
    data_dir: PathBuf,
    /// The postmaster comes first.
    processes: Vec<MeteredProcess>,
    postmaster_time_before_search: Option<Duration>,
}

impl Server {
    fn find(data_dir: PathBuf) -> Self {
        let mut server = Self {
            data_dir,
            processes: Vec::new(),
            postmaster_time_before_search: None,
        };
        server.cpu_time_since_last_call();
        server
    }

    fn cpu_time_since_last_call(&mut self) -> Duration {
        // Searching all processes is slow, and there are new ones only if the postmaster has run.
        let postmaster_time = self.processes.first().and_then(MeteredProcess::cpu_time);
        if postmaster_time.is_none() || postmaster_time != self.postmaster_time_before_search {
            self.postmaster_time_before_search = postmaster_time;
            self.search_processes();
        }

        let mut sum = Duration::ZERO;
        for process in &mut self.processes {
            if let Some(total) = process.cpu_time() {
                sum += total.saturating_sub(process.counted);
                process.counted = total;
            }
        }
        sum
    }

    fn search_processes(&mut self) {
        let mut known = std::mem::take(&mut self.processes);
        for found in tree::processes_in_data_dir(&self.data_dir) {
            match known.iter().position(|one| one.process.pid() == found.pid()) {
                Some(at) => self.processes.push(known.swap_remove(at)),
                None => self.processes.extend(MeteredProcess::open(found)),
            }
        }

        // They have usually ended. But if the data directory was moved, they must not stay stopped.
        for lost in known {
            lost.process.try_signal(Signal::CONT);
        }
    }

    /// Leaves out the postmaster, which only starts processes. The newest come first, because they are the clients'.
    fn set_stopped(&mut self, is_stopped: bool) {
        let signal = if is_stopped { Signal::STOP } else { Signal::CONT };
        for one in self.processes.iter_mut().skip(1).rev() {
            if one.is_stopped != is_stopped {
                one.process.try_signal(signal);
                one.is_stopped = is_stopped;
            }
        }
    }
}

struct MeteredProcess {
    process: Process,
    /// It stays open, because opening it costs several times as much as reading it.
    schedstat: File,
    /// The part of its CPU time that was charged already.
    counted: Duration,
    is_stopped: bool,
}

impl MeteredProcess {
    /// None if the process has ended.
    fn open(process: Process) -> Option<Self> {
        Some(Self {
            schedstat: File::open(format!("/proc/{}/schedstat", process.pid())).ok()?,
            process,
            counted: Duration::ZERO,
            is_stopped: false,
        })
    }

    /// The first field of `schedstat` has nanoseconds. `stat` has only hundredths of a second.
    fn cpu_time(&self) -> Option<Duration> {
        let mut bytes = [0; 64];
        let length = self.schedstat.read_at(&mut bytes, 0).ok()?;
        let (nanoseconds, _) = str::from_utf8(&bytes[..length]).ok()?.split_once(' ')?;
        Some(Duration::from_nanos(nanoseconds.parse().ok()?))
    }
}
