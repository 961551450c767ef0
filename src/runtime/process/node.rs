//! One node: its data directory, its port, and its running server.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use replab_data::nodes::sample::NodeState;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::polling::Polling;
use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::cpu_limit::{self, CpuLimit};
use super::directories::{NodeDirs, create_private_dir};
use super::supervisor::{LogReader, Postmaster};
use super::tree::{self, Process};
use super::{Machine, ProcessErrorContext, ProcessRuntime, run_blocking, runtime_error};
use crate::events::EventSender;
use crate::shell::SCRIPT;
use crate::{Result, RuntimeEvent, SHELL_PASSFILE, ports};

/// Time for SIGKILL, SIGSTOP and SIGCONT to take effect on a busy machine.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(10);
const PORT_TRIES: usize = 3;
/// A server usually listens a few hundredths of a second after its start. One that doesn't by this limit (on a busy
/// machine) counts as started.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(2);
const LISTEN_POLL: Duration = Duration::from_millis(3);
/// A socket's whole path must be shorter than 108 bytes on Linux, and 104 on other systems.
pub(super) const SOCKET_PATH_BYTES: usize = 103;

#[derive(Debug)]
pub(super) struct ProcessNode {
    pub name: NodeName,
    pub dirs: NodeDirs,
    pub(super) machine: Arc<Machine>,
    pub(super) events: EventSender,
    port: AtomicU16,
    pub(super) frozen: AtomicBool,
    cpu_limit: Mutex<Option<CpuLimit>>,
    pub(super) server: Mutex<Option<Postmaster>>,
    pub(super) log: Mutex<LogReader>,
    /// Locked by what needs the node without a server: start and destroy.
    pub(super) gate: tokio::sync::Mutex<()>,
    /// Locked while the node is being killed; whether the last kill succeeded.
    killed: tokio::sync::Mutex<bool>,
    /// The tasks of its shells.
    pub(super) shells: TaskTracker,
    /// Cancelled when the node is destroyed: that ends its shells.
    pub(super) removed: CancellationToken,
}

impl ProcessNode {
    /// A node without a server.
    pub(super) fn new(runtime: &ProcessRuntime, name: &NodeName, port: u16) -> Self {
        Self {
            name: name.clone(),
            dirs: NodeDirs::in_lab_dir(&runtime.lab, name),
            machine: Arc::clone(&runtime.machine),
            events: runtime.events.clone(),
            port: AtomicU16::new(port),
            frozen: AtomicBool::new(false),
            cpu_limit: Mutex::default(),
            server: Mutex::default(),
            gate: tokio::sync::Mutex::default(),
            killed: tokio::sync::Mutex::default(),
            log: Mutex::default(),
            shells: TaskTracker::new(),
            removed: CancellationToken::new(),
        }
    }

    /// The address where its server listens.
    pub(super) fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port.load(Ordering::Relaxed)).into()
    }

    /// The socket file of its server; None if the path would be too long for a socket.
    pub(super) fn socket(&self) -> Option<PathBuf> {
        let file = self.dirs.private.join(format!(".s.PGSQL.{}", self.address().port()));
        (file.as_os_str().len() < SOCKET_PATH_BYTES).then_some(file)
    }

    /// The value of `unix_socket_directories`; empty if the server has no socket.
    pub(super) fn socket_dir(&self) -> String {
        if self.socket().is_some() {
            self.dirs.private.display().to_string()
        } else {
            String::new()
        }
    }

    pub(super) fn running_postmaster(&self) -> Option<Postmaster> {
        lock_ignoring_poison(&self.server)
            .clone()
            .filter(|server| server.state() == NodeState::Running)
    }

    /// Whether its server was started and hasn't ended, as far as is known.
    pub(super) fn is_up(&self) -> bool {
        self.running_postmaster().is_some()
    }

    /// The exit code of its last server, as a shell reports it; None while one runs, or if there was none.
    pub(super) fn exit_code(&self) -> Option<i64> {
        let NodeState::Exited(code) = lock_ignoring_poison(&self.server).as_ref()?.state() else {
            return None;
        };
        code
    }

    /// Starts the server; succeeds if it already runs.
    pub(super) async fn start(self: &Arc<Self>) -> Result<()> {
        let _idle = self.gate.lock().await;
        self.adopt_running_server().await;
        if self.is_up() {
            return Ok(());
        }

        self.clear_orphans_and_stale_lock().await?;
        let what = format!("start {}", self.name);
        let (child, process) = self.spawn_server_with_port_retry(&what).await?;
        self.supervise(process, Some(child)).await;
        Ok(())
    }

    /// Starts the server program, on another port if its own was taken just before it listened.
    async fn spawn_server_with_port_retry(&self, operation: &str) -> Result<(Child, Process)> {
        let mut left = PORT_TRIES;
        loop {
            self.change_port_if_taken().await?;
            let mut child = self.spawn_postgres().failed(operation)?;
            let Some(process) = child.id().map(u32::cast_signed).and_then(Process::with_id) else {
                return Err(runtime_error(operation, "the server exited immediately; see its log"));
            };
            left -= 1;
            if left == 0 || self.wait_until_listening(&mut child).await || ports::is_free(self.address().port()) {
                return Ok((child, process));
            }
        }
    }

    /// Waits until the server listens or has ended; false if it has ended.
    async fn wait_until_listening(&self, child: &mut Child) -> bool {
        let polling = Polling::new(LISTEN_TIMEOUT, LISTEN_POLL);
        loop {
            if tree::read_postmaster_pid(&self.dirs.data).is_some_and(|lock| lock.listens) {
                return true;
            }
            if !matches!(child.try_wait(), Ok(None)) {
                return false;
            }
            if !polling.retry().await {
                return true;
            }
        }
    }

    /// A server whose postmaster was killed from outside may have left child processes, and a lock file that blocks the
    /// next start.
    async fn clear_orphans_and_stale_lock(&self) -> Result<()> {
        // It may have been removed in a shell.
        if !self.dirs.data.exists() {
            create_private_dir(&self.dirs.data, &self.machine.account).failed("create the data directory")?;
        }

        let clear = |data: &Path| {
            let gone = tree::try_kill_all(data, SIGNAL_TIMEOUT);
            if gone {
                tree::clear_stale_lock(data);
            }
            gone
        };

        if !self.with_data_dir("clean up after an earlier server", clear).await? {
            return Err(runtime_error(
                format!("start {}", self.name),
                "processes from an earlier server are still running",
            ));
        }

        self.remove_socket_lock();
        Ok(())
    }

    /// The socket has a lock file too, which may name a killed server that nobody has waited for yet. Call it only when
    /// no server runs.
    fn remove_socket_lock(&self) {
        if let Some(socket) = self.socket() {
            drop(std::fs::remove_file(socket.with_added_extension("lock")));
        }
    }

    /// Runs blocking work on the data directory.
    async fn with_data_dir<T: Send + 'static>(&self, operation: &str, work: fn(&Path) -> T) -> Result<T> {
        let data = self.dirs.data.clone();
        run_blocking(operation, move || work(&data)).await
    }

    /// Keeps the node's port unless another program took it while the server was down. That is reported,
    /// because a user's psql would now reach that program.
    async fn change_port_if_taken(&self) -> Result<()> {
        if ports::is_free(self.address().port()) {
            return Ok(());
        }

        let new = lock_ignoring_poison(&self.machine.ports).claim()?;
        let old = self.port.swap(new, Ordering::Relaxed);
        lock_ignoring_poison(&self.machine.ports).release(old);
        self.events.send(RuntimeEvent::Moved(self.name.clone(), old, new)).await;
        let [_, variables, ..] = self.shell_files();
        self.write_files(&[variables]).await
    }

    /// Starts the server as `pg_ctl start` in a shell does: through `shell.sh` under the name `postgres`, which gives
    /// it its address and its log, and is then replaced by it.
    fn spawn_postgres(&self) -> std::io::Result<Child> {
        let mut command = self.machine.account.command(Path::new("/bin/sh"), &self.dirs.data);
        command
            .args(["-c", r#". "$REPLAB_SCRIPT""#, "postgres", "-D"])
            .arg(&self.dirs.data);
        command.env("REPLAB_SCRIPT", self.dirs.private.join(SCRIPT));
        command.env("REPLAB_DETACHED", "1");
        command.env("PGPASSFILE", self.dirs.private.join(SHELL_PASSFILE));
        command.envs(self.machine.programs.environment());
        command.stdout(Stdio::null()).stderr(Stdio::null());

        // Dropping the handle doesn't kill the server: the runtime's `Drop` decides, and a kept lab keeps running.
        Command::from(command).kill_on_drop(false).spawn()
    }

    /// Fast shutdown; succeeds if no server runs.
    pub(super) async fn stop(self: &Arc<Self>, limit: Duration) -> Result<()> {
        self.refresh_state().await;
        let Some(server) = self.running_postmaster() else {
            return Ok(());
        };

        let what = format!("stop {}", self.name);
        if self.frozen.load(Ordering::Relaxed) {
            let error = runtime_error(what, "it is frozen, and a frozen server can't stop");
            return Err(error.with_hint(format!("thaw {name} first, or kill {name}", name = self.name)));
        }

        server.process.try_signal(Signal::INT);
        if server.exits_within(limit).await {
            return Ok(());
        }

        let why = format!(
            "did not stop within {} s (it may still be stopping)",
            limit.as_secs_f32()
        );
        Err(runtime_error(what, why).with_hint(format!("kill {}", self.name)))
    }

    /// Kills the server or job in the data directory. A second call during the first only waits for it: a
    /// failover fences a primary that the user has just killed.
    pub(super) async fn kill(&self) -> Result<()> {
        let (mut killed, has_waited) = match self.killed.try_lock() {
            Ok(killed) => (killed, false),
            Err(_) => (self.killed.lock().await, true),
        };
        if has_waited && *killed {
            return Ok(());
        }

        *killed = false;
        let server = self.running_postmaster();
        let what = format!("kill {}", self.name);
        let gone = self
            .with_data_dir(&what, |data| tree::try_kill_all(data, SIGNAL_TIMEOUT))
            .await?;
        let noticed = match server {
            Some(server) => {
                // Its data directory may have been removed or renamed in a shell.
                server.process.try_signal(Signal::KILL);
                server.exits_within(SIGNAL_TIMEOUT).await
            }
            None => true,
        };
        self.frozen.store(false, Ordering::Relaxed);
        if gone {
            self.with_data_dir(&what, tree::clear_lock_of_zombie).await?;
            self.remove_socket_lock();
        }

        *killed = gone && noticed;
        if *killed {
            Ok(())
        } else {
            Err(runtime_error(what, "some processes are still there"))
        }
    }

    /// Stops every process of the server with SIGSTOP.
    pub(super) async fn freeze(&self) -> Result<()> {
        let what = format!("freeze {}", self.name);
        self.refuse_if_down(&what)?;
        // The limit would continue the processes.
        self.try_limit_cpu(None).await?;
        let frozen = self
            .with_data_dir(&what, |data| tree::try_freeze_all(data, SIGNAL_TIMEOUT))
            .await?;
        self.frozen.store(true, Ordering::Relaxed);
        if !frozen {
            return Err(runtime_error(what, "not every process stopped").with_hint(format!("thaw {}", self.name)));
        }

        self.events.send_state(&self.name, NodeState::Frozen).await;
        Ok(())
    }

    /// Lets every process of the server continue.
    pub(super) async fn thaw(&self) -> Result<()> {
        let what = format!("thaw {}", self.name);
        self.refuse_if_down(&what)?;
        if !self
            .with_data_dir(&what, |data| tree::try_thaw_all(data, SIGNAL_TIMEOUT))
            .await?
        {
            return Err(runtime_error(what, "some processes are still stopped"));
        }

        if self.frozen.swap(false, Ordering::Relaxed) {
            self.events.send_state(&self.name, NodeState::Running).await;
        }
        Ok(())
    }

    /// Limits the server to this share of one processor, in thousandths; None removes the limit. False if the system
    /// doesn't support that, or if the server is frozen.
    pub(super) async fn try_limit_cpu(&self, millicores: Option<u32>) -> Result<bool> {
        let what = format!("limit the CPU time of {}", self.name);
        let earlier = lock_ignoring_poison(&self.cpu_limit).take();
        run_blocking(&what, move || drop(earlier)).await?;

        let Some(millicores) = millicores else {
            return Ok(true);
        };
        if !cpu_limit::is_supported() || self.frozen.load(Ordering::Relaxed) {
            return Ok(false);
        }

        let limit = CpuLimit::start(self.dirs.data.clone(), millicores).failed(what)?;
        *lock_ignoring_poison(&self.cpu_limit) = Some(limit);
        Ok(true)
    }

    fn refuse_if_down(&self, operation: &str) -> Result<()> {
        if self.is_up() {
            Ok(())
        } else {
            Err(runtime_error(operation, "it isn't running").with_hint(format!("start {}", self.name)))
        }
    }

    /// Ends the shells, kills the server or job, and waits until nothing uses the directories. The guard keeps it so.
    pub(super) async fn kill_and_lock(&self) -> Result<tokio::sync::MutexGuard<'_, ()>> {
        self.removed.cancel();
        self.shells.close();
        self.shells.wait().await;
        self.with_data_dir("end the server", tree::quit_to_release_resources)
            .await?;
        self.kill().await?;
        let guard = self.gate.lock().await;
        self.kill().await?;
        self.with_data_dir("release shared memory", tree::release_shared_memory)
            .await?;
        Ok(guard)
    }
}
