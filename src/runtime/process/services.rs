//! The programs that a lab under Patroni runs besides PostgreSQL: a Patroni on each node, and etcd's members.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use replab_data::patroni::log::fatal_error_in;
use replab_data::patroni::{Service, ServiceState};
use replab_data::text::{escape_each_line, shell_quote};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::secret::Secret;
use rustix::fs::OFlags;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::net::unix::pipe;
use tokio::sync::watch;
use tokio::time::timeout;

use super::directories::{self, NodeDirs, create_private_dir};
use super::fetch::tools::Tools;
use super::programs::libraries_of_unpacked;
use super::supervisor::read_added_bytes;
use super::tree::Process;
use super::{Machine, ProcessErrorContext as _, runtime_error};
use crate::events::EventSender;
use crate::shell::SCRIPT;
use crate::{Result, RuntimeEvent};

/// Runs a program, and kills its process group once the standard input ends: when replab closes it, or is killed.
const WHILE_INPUT_IS_OPEN: &str =
    r#"exec 3<&0 </dev/null; { trap '' HUP; read -r _ <&3; kill -KILL 0; } >/dev/null 2>&1 & exec "$@" 3<&-"#;
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// Patroni's log and its watchdog's pipe, in its node's private directory.
const PATRONI_LOG: &str = "patroni.log";
const WATCHDOG_PIPE: &str = ".watchdog";

/// A service that was started.
#[derive(Clone, Debug)]
struct Started {
    process: Process,
    /// The id of its process group.
    group: Pid,
    has_ended: watch::Receiver<bool>,
    /// Where this run begins in its log, in bytes.
    log_offset: u64,
}

/// Starts and signals the services of a lab.
#[derive(Debug)]
pub struct Services {
    machine: Arc<Machine>,
    lab: PathBuf,
    tools: Tools,
    events: EventSender,
    started: Mutex<BTreeMap<Service, Started>>,
}

impl Services {
    /// Puts the programs for shells into the lab's directory, and starts nothing yet.
    pub(super) fn new(machine: Arc<Machine>, lab: PathBuf, tools: Tools, events: EventSender) -> Result<Self> {
        let what = "provide patronictl to the shells";
        let dir = shell_programs_dir(&lab);
        directories::create_dir(&dir, 0o755).failed(what)?;
        for program in tools.for_shells() {
            let libraries = libraries_of_unpacked(&program);
            let libraries = libraries.map_or(String::new(), |path| {
                format!("export LD_LIBRARY_PATH={}\n", shell_quote(&path.to_string_lossy()))
            });
            let script = format!(
                "#!/bin/sh\n{libraries}exec {} \"$@\"\n",
                shell_quote(&program.to_string_lossy())
            );
            let name = program.file_name().unwrap_or_default();
            directories::write_atomic(&dir.join(name), script.as_bytes(), 0o755, None).failed(what)?;
        }

        Ok(Self {
            machine,
            lab,
            tools,
            events,
            started: Mutex::default(),
        })
    }

    /// The directory with `patronictl` and the other programs for shells.
    pub fn shell_programs_dir(&self) -> PathBuf {
        shell_programs_dir(&self.lab)
    }

    /// The directory with PostgreSQL's programs.
    pub fn postgres_bin_dir(&self) -> &Path {
        self.machine.programs.dir()
    }

    /// A node's data directory, and the home directory of its programs.
    pub fn data_and_home_dirs(&self, node: &NodeName) -> [PathBuf; 2] {
        let dirs = NodeDirs::in_lab_dir(&self.lab, node);
        [dirs.data, dirs.private]
    }

    /// A free port of 127.0.0.1, which stays the lab's until it ends.
    pub fn claim_port(&self) -> Result<u16> {
        lock_ignoring_poison(&self.machine.ports).claim()
    }

    /// The working directory of etcd's members. Only the servers' user can enter it.
    fn etcd_dir(&self) -> PathBuf {
        self.lab.join("etcd")
    }

    /// Creates the working directory of etcd's members, with their key in the file `key_file`. No member can start
    /// before that.
    pub fn create_etcd_dir(&self, key_file: &str, key: &Secret) -> Result<()> {
        let what = "create etcd's directory";
        let dir = self.etcd_dir();
        let account = &self.machine.account;
        create_private_dir(&dir, account).failed(what)?;
        directories::write_atomic(&dir.join(key_file), key.reveal().as_bytes(), 0o600, Some(account)).failed(what)
    }

    fn log_path(&self, service: &Service) -> PathBuf {
        match service {
            Service::Patroni(node) => NodeDirs::in_lab_dir(&self.lab, node).private.join(PATRONI_LOG),
            Service::Etcd(number) => self.etcd_dir().join(format!("{number}.log")),
        }
    }

    /// Starts a service with these arguments and variables; succeeds if it runs already.
    pub async fn start(&self, service: &Service, arguments: &[String], env: &[(&str, String)]) -> Result<()> {
        if self.is_up(service) {
            return Ok(());
        }

        let what = format!("start {service}");
        let mut command = self.command_for(service);
        command.args(arguments).envs(env.iter().cloned());
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        let log = self.open_log(service).failed(&what)?;
        let mut log_offset = log.metadata().failed(&what)?.len();
        command.stderr(log);
        let mut child = tokio::process::Command::from(command).spawn().failed(&what)?;

        let pid = child.id().map(u32::cast_signed);
        let Some((process, group)) = pid.and_then(Process::with_id).zip(pid.and_then(Pid::from_raw)) else {
            return Err(runtime_error(what, "it exited immediately"));
        };
        let (ended, has_ended) = watch::channel(false);
        let started = Started {
            process,
            group,
            has_ended,
            log_offset,
        };
        lock_ignoring_poison(&self.started).insert(service.clone(), started);
        self.report(service, ServiceState::Running).await;

        let input = child.stdin.take();
        let events = self.events.clone();
        let log_path = self.log_path(service);
        let service = service.clone();
        tokio::spawn(async move {
            let exit_code = child.wait().await.ok().and_then(|status| status.code());
            drop(input);
            events
                .send(RuntimeEvent::Service(service.clone(), ServiceState::Down))
                .await;
            if let Service::Patroni(node) = service
                && exit_code.is_some_and(|code| code != 0)
            {
                let error = fatal_error_in(&read_complete_lines(&log_path, &mut log_offset));
                events.send(RuntimeEvent::PatroniFailed(node, error)).await;
            }
            ended.send_replace(true);
        });
        Ok(())
    }

    fn command_for(&self, service: &Service) -> Command {
        let account = self.machine.account;
        let in_dir = |dir: &Path| {
            let mut command = account.command(Path::new("/bin/sh"), dir);
            command.args(["-c", WHILE_INPUT_IS_OPEN, "sh"]);
            command
        };

        match service {
            Service::Etcd(_) => {
                let mut command = in_dir(&self.etcd_dir());
                command.arg(self.tools.etcd());
                command
            }
            // In the node's shell, so that a server that Patroni starts gets its address and its log as any other does.
            Service::Patroni(node) => {
                let home = NodeDirs::in_lab_dir(&self.lab, node).private;
                let mut command = in_dir(&home);
                command.arg("/bin/sh").arg(home.join(SCRIPT)).arg(self.tools.patroni());
                command.envs(self.machine.programs.environment());
                command.env("REPLAB_DETACHED", "1");
                command
            }
        }
    }

    /// Opens a file in a directory of the servers' user, who may have put a link there.
    fn open_without_following(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
        let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
        options.mode(0o600).custom_flags(flags).open(path)
    }

    fn open_log(&self, service: &Service) -> io::Result<File> {
        let path = self.log_path(service);
        let log = Self::open_without_following(&path, OpenOptions::new().create(true).append(true))?;
        self.machine.account.chown(&log)?;
        Ok(log)
    }

    /// The complete lines that a service has logged from `offset` on, made safe for a terminal.
    pub fn read_log(&self, service: &Service, offset: &mut u64) -> Vec<String> {
        read_complete_lines(&self.log_path(service), offset)
    }

    /// What a service has logged since it was last started.
    pub fn log_of_last_run(&self, service: &Service) -> Vec<String> {
        let started = lock_ignoring_poison(&self.started).get(service).cloned();
        self.read_log(service, &mut started.map_or(0, |started| started.log_offset))
    }

    /// Creates the pipe that stands in for a node's watchdog device. Returns its path and its reading end, which stays
    /// open while no Patroni writes.
    pub async fn create_watchdog_pipe(&self, node: &NodeName) -> Result<(PathBuf, pipe::Receiver)> {
        let what = format!("create {node}'s watchdog");
        let home = NodeDirs::in_lab_dir(&self.lab, node).private;
        let path = home.join(WATCHDOG_PIPE);
        let mut mkfifo = self.machine.account.command(Path::new("mkfifo"), &home);
        mkfifo.args(["-m", "600"]).arg(&path);
        tokio::process::Command::from(mkfifo).status().await.failed(&what)?;

        let file = Self::open_without_following(&path, OpenOptions::new().read(true).write(true)).failed(&what)?;
        Ok((path, pipe::Receiver::from_file(file).failed(what)?))
    }

    fn running(&self, service: &Service) -> Option<Started> {
        let started = lock_ignoring_poison(&self.started).get(service).cloned();
        started.filter(|started| !*started.has_ended.borrow())
    }

    /// Whether its process exists; a frozen one counts.
    pub fn is_up(&self, service: &Service) -> bool {
        self.running(service).is_some()
    }

    /// Kills a service; succeeds if it is down. A server that Patroni has started keeps running.
    pub async fn kill(&self, service: &Service) -> Result<()> {
        self.end(service, Signal::KILL, KILL_TIMEOUT).await
    }

    /// Asks a service to shut down, and waits for that; succeeds if it is down.
    pub async fn stop(&self, service: &Service, limit: Duration) -> Result<()> {
        self.end(service, Signal::TERM, limit).await
    }

    async fn end(&self, service: &Service, signal: Signal, limit: Duration) -> Result<()> {
        let Some(mut started) = self.running(service) else {
            return Ok(());
        };

        if signal == Signal::KILL {
            started.kill_group();
        } else {
            started.process.try_signal(signal);
        }
        if timeout(limit, started.has_ended.wait_for(|ended| *ended))
            .await
            .is_err()
        {
            let why = format!("it is still running after {} s", limit.as_secs());
            return Err(runtime_error(format!("end {service}"), why));
        }
        Ok(())
    }

    /// Freezes a service, or thaws it; does nothing if it is down. Fails if the signal is refused.
    pub async fn set_frozen(&self, service: &Service, is_frozen: bool) -> Result<()> {
        let (signal, state) = if is_frozen {
            (Signal::STOP, ServiceState::Frozen)
        } else {
            (Signal::CONT, ServiceState::Running)
        };
        let Some(started) = self.running(service) else {
            return Ok(());
        };

        if started.process.try_signal(signal) {
            self.report(service, state).await;
        } else if started.process.is_alive() {
            return Err(runtime_error(format!("signal {service}"), "the system refused it"));
        }
        Ok(())
    }

    async fn report(&self, service: &Service, state: ServiceState) {
        self.events.send(RuntimeEvent::Service(service.clone(), state)).await;
    }

    /// Kills all services, and removes etcd's data.
    pub async fn remove_all(&self) -> Result<()> {
        self.kill_all_without_waiting();
        let all: Vec<Service> = lock_ignoring_poison(&self.started).keys().cloned().collect();
        for service in &all {
            self.kill(service).await?;
        }

        let dir = self.etcd_dir();
        let what = "remove etcd's data";
        let removed = tokio::task::spawn_blocking(move || directories::remove_tree(&dir)).await;
        removed.failed(what)?.failed(what)
    }

    pub(super) fn kill_all_without_waiting(&self) {
        for started in lock_ignoring_poison(&self.started).values() {
            started.kill_group();
        }
    }
}

impl Started {
    /// Kills it with the programs that it runs, such as `pg_rewind`. The group's id is its own while it is alive.
    fn kill_group(&self) {
        if self.process.is_alive() {
            let _ = kill_process_group(self.group, Signal::KILL);
        }
    }
}

fn shell_programs_dir(lab: &Path) -> PathBuf {
    lab.join("bin")
}

fn read_complete_lines(log: &Path, offset: &mut u64) -> Vec<String> {
    let mut bytes = read_added_bytes(log, offset).unwrap_or_default();
    let complete = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    *offset = offset.saturating_sub((bytes.len() - complete) as u64);
    bytes.truncate(complete);
    escape_each_line(&String::from_utf8_lossy(&bytes))
}
