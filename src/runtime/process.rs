//! The process runtime: PostgreSQL servers of this machine as child processes. A lab is one directory: `lab.json` (the
//! owner), `nodes/<name>/{data,private}`, `store`, and `trash` with destroyed nodes. Under Patroni it also has `etcd`,
//! and `bin` with programs for the shells.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use directories::{DirLock, LabFile};
use node::ProcessNode;
use os_user::OsUser;
use replab_data::text::escape_keeping_newlines;
use replab_data::{NodeName, lock_ignoring_poison};
use tokio::sync::mpsc;

use crate::events::EventSender;
use crate::ports::Ports;
use crate::{Dirs, Owner, Result, RuntimeError, RuntimeEvent};

pub use cpu_limit::is_supported as supports_cpu_limits;
pub use programs::{Programs, how_to_install, libraries_of_unpacked, library_path_env, program_environment};
pub use services::Services;

pub mod clean;
mod copy;
mod cpu_limit;
mod directories;
pub mod fetch;
mod files;
mod log;
mod node;
mod nodes;
mod os_user;
mod power;
mod program;
mod programs;
mod provision;
mod services;
mod shell;
mod supervisor;
mod template;
mod tree;

const DROP_TIMEOUT: Duration = Duration::from_secs(2);

/// What the template and all nodes of a lab use of this machine.
#[derive(Debug)]
struct Machine {
    owner: Owner,
    programs: Programs,
    account: OsUser,
    dirs: Dirs,
    ports: Mutex<Ports>,
}

impl Machine {
    /// The command that starts a server with these settings; it logs to standard error.
    fn postgres_command(&self, data_dir: &Path, settings: &[&str]) -> Command {
        let mut command = self.account.command(&self.programs.path("postgres"), data_dir);
        command.arg("-D").arg(data_dir);
        for setting in settings
            .iter()
            .chain(&["logging_collector=off", "log_destination=stderr"])
        {
            command.args(["-c", setting]);
        }
        command
    }
}

/// Runs nodes as processes of this machine.
#[derive(Debug)]
pub struct ProcessRuntime {
    machine: Arc<Machine>,
    lab: PathBuf,
    _lock: DirLock,
    templates: Mutex<Vec<template::CachedTemplate>>,
    nodes: Mutex<BTreeMap<NodeName, Arc<ProcessNode>>>,
    trash: Mutex<VecDeque<PathBuf>>,
    events: EventSender,
    receiver: Mutex<Option<mpsc::Receiver<RuntimeEvent>>>,
    /// Whether the servers are to keep running when this is dropped.
    kept: AtomicBool,
    services: Option<Services>,
}

impl ProcessRuntime {
    /// Creates the lab's directory, and nothing else yet.
    pub fn new(owner: Owner, dirs: &Dirs, programs: Programs) -> Result<Self> {
        if !super::owner::is_lab_id(&owner.lab) {
            return Err(runtime_error("create the lab", "its id isn't 8 hexadecimal digits"));
        }

        let account = OsUser::current_or_unprivileged()?;
        if !account.may_enter(programs.dir()).unwrap_or(false) {
            let why = format!("the servers' user can't access {}", programs.dir().display());
            return Err(
                runtime_error("create the lab", why).with_hint("run replab as the user who owns these programs")
            );
        }

        let dirs = directories::choose_and_create_dirs(dirs, &account)?;
        let lab = directories::labs_dir(&dirs).join(&owner.lab);
        let mode = account.parent_dir_mode();
        directories::create_dir(&lab, mode).failed(format!("create {}", lab.display()))?;
        let lock = LabFile::write(&owner, &lab)?;
        for below in ["nodes", "trash"] {
            directories::create_dir(&lab.join(below), mode).failed("create the lab's directories")?;
        }

        directories::create_empty_store(&lab, &account).failed("create the lab's store")?;
        let (events, receiver) = EventSender::new();
        Ok(Self {
            machine: Arc::new(Machine {
                owner,
                programs,
                account,
                dirs,
                ports: Mutex::default(),
            }),
            lab,
            _lock: lock,
            templates: Mutex::default(),
            nodes: Mutex::default(),
            trash: Mutex::default(),
            events,
            receiver: Mutex::new(Some(receiver)),
            kept: AtomicBool::new(false),
            services: None,
        })
    }

    /// Lets the lab run Patroni and etcd.
    pub fn enable_services(&mut self, tools: fetch::tools::Tools) -> Result<()> {
        let machine = Arc::clone(&self.machine);
        self.services = Some(Services::new(machine, self.lab.clone(), tools, self.events.clone())?);
        Ok(())
    }

    /// None without [`Self::enable_services`].
    pub(crate) fn services(&self) -> Option<&Services> {
        self.services.as_ref()
    }

    pub fn lab_dir(&self) -> &Path {
        &self.lab
    }

    fn node(&self, name: &NodeName) -> Result<Arc<ProcessNode>> {
        let nodes = lock_ignoring_poison(&self.nodes);
        nodes
            .get(name)
            .cloned()
            .ok_or_else(|| runtime_error(format!("find {name}"), "this lab has no such node"))
    }
}

/// Kills the servers, so that none outlives its lab unnoticed. The directory is left to `replab clean`.
impl Drop for ProcessRuntime {
    fn drop(&mut self) {
        // Patroni would start its server again.
        if let Some(services) = &self.services {
            services.kill_all_without_waiting();
        }
        if self.kept.load(Ordering::Relaxed) {
            return;
        }
        for node in lock_ignoring_poison(&self.nodes).values() {
            tree::try_kill_all(&node.dirs.data, DROP_TIMEOUT);
            tree::release_shared_memory(&node.dirs.data);
        }
    }
}

/// An error whose cause is made safe for a terminal.
fn runtime_error(operation: impl Into<String>, why: impl Display) -> RuntimeError {
    RuntimeError::new(operation, escape_keeping_newlines(why.to_string().trim()))
}

trait ProcessErrorContext<T> {
    fn failed(self, what: impl Into<String>) -> Result<T>;
}

impl<T, E: Display> ProcessErrorContext<T> for std::result::Result<T, E> {
    fn failed(self, what: impl Into<String>) -> Result<T> {
        self.map_err(|error| runtime_error(what, error))
    }
}

/// Runs work on a thread that may block. An error means that the work panicked.
async fn run_blocking<T: Send + 'static>(operation: &str, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.failed(operation)
}
