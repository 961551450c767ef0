//! One node: its data directory, its port, and its running server.

use std::fs::File;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::{OnceCell, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::directories::{NodeDirs, create_private_dir, ignore_not_found, remove_tree, replace_dir};
use super::job;
use super::log::LineSplitter;
use super::tree::{self, Process};
use super::{Machine, ProcessErrorContext, ProcessRuntime, run_blocking, runtime_error};
use crate::model::NodeName;
use crate::model::nodes::sample::NodeState;
use crate::runtime::events::EventSender;
use crate::runtime::{JobOutput, NodeJob, Result, RuntimeEvent, SHELL_PASSFILE, lock_ignoring_poison, ports};

/// Time for SIGKILL, SIGSTOP and SIGCONT to take effect on a busy machine.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(10);
const PORT_TRIES: usize = 3;
/// A server usually listens a few hundredths of a second after its start. One that doesn't by this limit (on a busy machine) counts as started.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(2);
const LISTEN_POLL: Duration = Duration::from_millis(3);
/// The server's log file doesn't grow beyond this; log events continue.
const LOG_FILE_BYTES: u64 = 16 * 1024 * 1024;
/// A socket's whole path must be shorter than 108 bytes on Linux, and 104 on other systems.
pub const SOCKET_PATH_BYTES: usize = 103;

#[derive(Debug)]
pub struct ProcessNode {
    pub name: NodeName,
    pub dirs: NodeDirs,
    pub(super) machine: Arc<Machine>,
    pub(super) events: EventSender,
    port: AtomicU16,
    frozen: AtomicBool,
    server: Mutex<Option<Postmaster>>,
    /// Locked by what needs the node without a server: start, run, destroy.
    pub(super) gate: tokio::sync::Mutex<()>,
    /// Locked while the node is being killed; whether the last kill succeeded.
    killed: tokio::sync::Mutex<bool>,
    /// Set once the node has had a shell.
    pub(super) has_shell: OnceCell<()>,
    /// The tasks of its shells.
    pub(super) shells: TaskTracker,
    /// Cancelled when the node is destroyed: that ends its shells.
    pub(super) removed: CancellationToken,
}

/// A postmaster that was started. `state` is `Exited` once its end was noticed and reported.
#[derive(Clone, Debug)]
pub(super) struct Postmaster {
    pub(super) process: Process,
    state: watch::Receiver<NodeState>,
}

impl Postmaster {
    pub(super) async fn exits_within(mut self, limit: Duration) -> bool {
        matches!(
            timeout(limit, self.state.wait_for(|state| *state != NodeState::Running)).await,
            Ok(Ok(_))
        )
    }
}

impl ProcessNode {
    /// A node without a server.
    pub fn new(runtime: &ProcessRuntime, name: &NodeName, port: u16) -> Self {
        Self {
            name: name.clone(),
            dirs: NodeDirs::in_lab_dir(&runtime.lab, name),
            machine: Arc::clone(&runtime.machine),
            events: runtime.events.clone(),
            port: AtomicU16::new(port),
            frozen: AtomicBool::new(false),
            server: Mutex::default(),
            gate: tokio::sync::Mutex::default(),
            killed: tokio::sync::Mutex::default(),
            has_shell: OnceCell::new(),
            shells: TaskTracker::new(),
            removed: CancellationToken::new(),
        }
    }

    /// The address where its server listens.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port.load(Ordering::Relaxed)).into()
    }

    /// The socket file of its server; None if the path would be too long for a socket.
    pub fn socket(&self) -> Option<PathBuf> {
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
            .filter(|server| *server.state.borrow() == NodeState::Running)
    }

    /// Whether its server was started and hasn't ended, as far as is known.
    pub fn is_up(&self) -> bool {
        self.running_postmaster().is_some()
    }

    /// The exit code of its last server, as a shell reports it; None while one runs, or if there was none.
    pub fn exit_code(&self) -> Option<i64> {
        let NodeState::Exited(code) = *lock_ignoring_poison(&self.server).as_ref()?.state.borrow() else {
            return None;
        };
        code
    }

    /// Starts the server; succeeds if it already runs.
    pub async fn start(&self) -> Result<()> {
        let _idle = self.gate.lock().await;
        self.adopt_running_server().await;
        if self.is_up() {
            return Ok(());
        }
        self.clear_orphans_and_stale_lock().await?;
        let what = format!("start {}", self.name);
        let (mut child, process) = self.spawn_server_with_port_retry(&what).await?;
        let state_sender = self.record_running_server(process).await;
        if let Some(stderr) = child.stderr.take() {
            // Always a new file: a shell may have put a link in its place.
            let path = self.dirs.root.join("log");
            let log = ignore_not_found(std::fs::remove_file(&path))
                .and_then(|()| File::create_new(&path))
                .failed(&what)?;
            tokio::spawn(forward_server_log(stderr, log, self.name.clone(), self.events.clone()));
        }
        tokio::spawn(wait_and_report_exit(
            child,
            state_sender,
            self.name.clone(),
            self.events.clone(),
        ));
        Ok(())
    }

    /// Reports that this server runs. Its end is to be sent to the returned channel.
    pub(super) async fn record_running_server(&self, process: Process) -> watch::Sender<NodeState> {
        let (sender, state) = watch::channel(NodeState::Running);
        *lock_ignoring_poison(&self.server) = Some(Postmaster { process, state });
        self.frozen.store(false, Ordering::Relaxed);
        self.events.send_state(&self.name, NodeState::Running).await;
        sender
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
        let started = Instant::now();
        while started.elapsed() < LISTEN_TIMEOUT {
            if tree::read_postmaster_pid(&self.dirs.data).is_some_and(|lock| lock.listens) {
                return true;
            }
            if !matches!(child.try_wait(), Ok(None)) {
                return false;
            }
            sleep(LISTEN_POLL).await;
        }
        true
    }

    /// A server whose postmaster was killed from outside may have left child processes, and a lock file that blocks the next start.
    async fn clear_orphans_and_stale_lock(&self) -> Result<()> {
        // It may have been removed in a shell.
        if self.has_shell.initialized() && !self.dirs.data.exists() {
            create_private_dir(&self.dirs.data, &self.machine.account).failed("create the data directory")?;
        }
        let clear = |data: &Path| {
            let gone = tree::try_kill_all(data, SIGNAL_TIMEOUT);
            if gone {
                tree::clear_stale_lock(data);
            }
            gone
        };
        if !self.with_data_dir("clear what an earlier server left", clear).await? {
            return Err(runtime_error(
                format!("start {}", self.name),
                "processes of an earlier server are still there",
            ));
        }
        self.remove_socket_lock();
        Ok(())
    }

    /// The socket has a lock file too, which may name a killed server that nobody has waited for yet. Call it only when no server runs.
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
        if self.has_shell.initialized() {
            let [_, variables] = self.shell_files();
            self.write_files(&[variables]).await?;
        }
        Ok(())
    }

    fn spawn_postgres(&self) -> std::io::Result<Child> {
        let sockets = self.socket_dir();
        let port = format!("port={}", self.address().port());
        let sockets = format!("unix_socket_directories={sockets}");
        let mut command = self
            .machine
            .postgres_command(&self.dirs.data, &[&port, "listen_addresses=127.0.0.1", &sockets]);
        command.stdout(Stdio::null()).stderr(Stdio::piped());
        // Defaults of the server's own connections: one without a port must not reach the user's PostgreSQL at 5432.
        command.env("PGPORT", self.address().port().to_string());
        command.env("PGPASSFILE", self.dirs.private.join(SHELL_PASSFILE));
        // Dropping the handle doesn't kill the server: the runtime's `Drop` decides, and a kept lab keeps running.
        Command::from(command).kill_on_drop(false).spawn()
    }

    /// Fast shutdown; succeeds if no server runs.
    pub async fn stop(&self, limit: Duration) -> Result<()> {
        self.notice_server_started_by_hand().await;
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
        let why = format!("not stopped after {} s (it may still be stopping)", limit.as_secs_f32());
        Err(runtime_error(what, why).with_hint(format!("kill {}", self.name)))
    }

    /// Kills the server or job in the data directory. A second call during the first only waits for it: a
    /// failover fences a primary that the user has just killed.
    pub async fn kill(&self) -> Result<()> {
        let (mut killed, has_waited) = match self.killed.try_lock() {
            Ok(killed) => (killed, false),
            Err(_) => (self.killed.lock().await, true),
        };
        if has_waited && *killed {
            return Ok(());
        }
        *killed = false;
        let (server, what) = (self.running_postmaster(), format!("kill {}", self.name));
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
        if gone && self.has_shell.initialized() {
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
    pub async fn freeze(&self) -> Result<()> {
        let what = format!("freeze {}", self.name);
        self.refuse_if_down(&what)?;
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
    pub async fn thaw(&self) -> Result<()> {
        let what = format!("thaw {}", self.name);
        self.refuse_if_down(&what)?;
        if !self
            .with_data_dir(&what, |data| tree::try_thaw_all(data, SIGNAL_TIMEOUT))
            .await?
        {
            return Err(runtime_error(what, "some processes stay stopped"));
        }
        if self.frozen.swap(false, Ordering::Relaxed) {
            self.events.send_state(&self.name, NodeState::Running).await;
        }
        Ok(())
    }

    fn refuse_if_down(&self, operation: &str) -> Result<()> {
        self.is_up()
            .then_some(())
            .ok_or_else(|| runtime_error(operation, "it isn't running").with_hint(format!("start {}", self.name)))
    }

    /// Runs a program while no server runs.
    pub async fn run(&self, job: &NodeJob) -> Result<JobOutput> {
        let _idle = self.gate.lock().await;
        self.adopt_running_server().await;
        if self.is_up() {
            let error = runtime_error(format!("run {} on {}", job.program, self.name), "the server is running");
            return Err(error.with_hint(format!("stop {}", self.name)));
        }
        self.clear_orphans_and_stale_lock().await?;
        let mut target = self.dirs.clone();
        if job.replaces_data {
            target.data = self.create_staging_data_dir().await?;
        }
        let args = job.args.iter().map(|arg| target.expand_dir_placeholders(arg)).collect();
        let env = job
            .env
            .iter()
            .map(|(key, value)| (key.clone(), target.expand_dir_placeholders(value)))
            .collect();
        let done = job::run(
            &self.machine,
            NodeJob {
                args,
                env,
                ..job.clone()
            },
            &self.dirs.data,
        )
        .await;
        if job.replaces_data {
            self.adopt_or_discard_data_dir(target.data, done.as_ref().is_ok_and(|done| done.code == Some(0)))
                .await?;
        }
        done
    }

    /// Creates a new, empty data directory next to the node's own.
    async fn create_staging_data_dir(&self) -> Result<PathBuf> {
        let what = format!("create a data directory for {}", self.name);
        let (new, account) = (self.dirs.root.join("data.new"), self.machine.account);
        let create = move || {
            remove_tree(&new)?;
            create_private_dir(&new, &account).map(|()| new)
        };
        run_blocking(&what, create).await?.failed(what)
    }

    /// Puts the new data directory in place of the node's, or removes it if the job failed.
    async fn adopt_or_discard_data_dir(&self, staging_dir: PathBuf, job_succeeded: bool) -> Result<()> {
        let what = format!("replace the data of {}", self.name);
        let (data, old) = (self.dirs.data.clone(), self.dirs.root.join("data.old"));
        let replace = move || {
            if !job_succeeded {
                return remove_tree(&staging_dir);
            }
            remove_tree(&old)?;
            replace_dir(&staging_dir, &data, &old)?;
            remove_tree(&old)
        };
        run_blocking(&what, replace).await?.failed(what)
    }

    /// Ends the shells, kills the server or job, and waits until nothing uses the directories. The guard keeps it so.
    pub async fn kill_and_lock(&self) -> Result<tokio::sync::MutexGuard<'_, ()>> {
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

async fn wait_and_report_exit(mut child: Child, state: watch::Sender<NodeState>, name: NodeName, events: EventSender) {
    let code = child.wait().await.ok().and_then(job::exit_code);
    events.send_state(&name, NodeState::Exited(code)).await;
    state.send_replace(NodeState::Exited(code));
}

/// Reads the log as fast as the server writes it, so that the server never waits for this program.
async fn forward_server_log(mut stderr: ChildStderr, mut file: File, name: NodeName, events: EventSender) {
    let (mut splitter, mut chunk, mut written) = (LineSplitter::default(), vec![0; 64 * 1024], 0);
    let mut thinned = 0;
    while let Ok(count @ 1..) = stderr.read(&mut chunk).await {
        if written < LOG_FILE_BYTES {
            written += count as u64;
            if let Err(error) = file.write_all(&chunk[..count]) {
                tracing::warn!(%error, node = %name, "the server's log can't be written to disk");
                written = LOG_FILE_BYTES;
            }
        }
        events.try_send_log(&name, splitter.push(&chunk[..count]), &mut thinned);
    }
    events.try_send_log(&name, splitter.flush_partial_line().into_iter().collect(), &mut thinned);
}
