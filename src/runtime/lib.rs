//! Runs nodes as containers or as processes. A node is one PostgreSQL data directory with its server. The runtime
//! chooses paths, ports and users; the caller supplies the text of the files.
//!
//! A runtime has three parts: [`Nodes`] finds nodes and reports their states and logs, [`Power`] starts, stops, kills
//! and freezes them, and [`Provision`] creates and removes them. `docker` and `process` implement each part in a file
//! of its name.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use tokio::sync::mpsc;

mod any;
pub mod docker;
pub mod dumps;
mod events;
pub mod hash;
pub mod install;
mod job;
mod log_line;
mod nodes;
pub mod owner;
pub mod ports;
mod power;
pub mod process;
mod provision;
mod shell;

pub use any::AnyRuntime;
pub use job::JobOutput;
pub use nodes::{Nodes, RuntimeEvent};
pub use power::Power;
pub use process::Services;
pub use provision::{DataOrigin, Hold, Provision};
pub use replab_pg::files::{ARCHIVE_DIR, BACKUPS_DIR, NodeFile, NodePath, SHELL_PASSFILE, TemplateSpec};
pub use replab_pg::programs::NodeJob;
pub use shell::{CHECKS_SQL, Shell, ShellInput, ShellOutput, ShellSpec};

/// An error of a runtime: the operation and its node, the cause, and the next step for the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{what}: {why}")]
pub struct RuntimeError {
    /// The operation and its subject: "start s1".
    pub what: String,
    /// The cause, made safe for a terminal.
    pub why: String,
    /// The command or change that fixes it, if one is known.
    pub hint: Option<String>,
}

impl RuntimeError {
    /// An error without a next step.
    pub fn new(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            why: replab_data::text::without_os_error_code(&why.into()),
            hint: None,
        }
    }

    /// Adds the next step.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self {
            hint: Some(hint.into()),
            ..self
        }
    }
}

/// Bytes free below `path`, or below its nearest parent that exists.
pub fn free_bytes(path: &Path) -> std::io::Result<u64> {
    let existing = path.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("/"));
    let disk = rustix::fs::statvfs(existing)?;
    Ok(disk.f_bavail * disk.f_frsize)
}

/// The paths in a directory; none if it can't be read.
fn dir_entry_paths(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// Whether this is a real directory that belongs to this user and that no other user may write to.
fn is_own_dir(path: &Path) -> bool {
    fs::symlink_metadata(path)
        .is_ok_and(|meta| meta.is_dir() && meta.uid() == geteuid().as_raw() && meta.mode() & 0o022 == 0)
}

/// The user id and group id of an account, from the text of `/etc/passwd`.
fn uid_and_gid_from_passwd(passwd: &str, name: &str) -> Option<(u32, u32)> {
    let line = passwd.lines().find(|line| line.split(':').next() == Some(name))?;
    let mut ids = line.split(':').skip(2).map(|id| id.parse().ok());
    let uid = ids.next()??;
    let gid = ids.next()??;
    Some((uid, gid))
}

/// Result of a runtime's methods.
pub type Result<T, E = RuntimeError> = std::result::Result<T, E>;

/// Reports the phases of slow work: "building the template: initdb".
pub type ProgressSender = mpsc::UnboundedSender<String>;

/// The replab process that owns a lab: enough to distinguish a live lab from an orphan.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Owner {
    /// The lab's id: 8 lower-case hexadecimal digits.
    pub lab: String,
    /// Process id of the owning replab.
    pub pid: i32,
    /// That process's start time in clock ticks since boot (/proc/PID/stat, field 22): process ids are reused.
    pub pid_start: u64,
    pub boot_id: String,
    /// The PID namespace of `pid` (`pid:[4026531836]`); empty if unknown.
    #[serde(default)]
    pub pid_ns: String,
    /// A hash of the machine's id, because several machines may share an engine; empty if unknown.
    #[serde(default)]
    pub machine: String,
    pub uid: u32,
}

impl Owner {
    /// The owner of something that no lab created: only the user is known.
    pub fn of_user(uid: u32) -> Self {
        Self { uid, ..Self::default() }
    }
}

/// Something that a lab, running or not, has on this machine or engine.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Leftover {
    /// "container", "network", "volume", "template image", "image build", "ssh socket", "folder", "process tree",
    /// "template", "programs", "dump" or "temporary dumps".
    pub kind: String,
    /// The exact id or path, which `remove` inspects again before it acts.
    pub id: String,
    /// Display name.
    pub name: String,
    /// The owner, if it could be read.
    pub owner: Option<Owner>,
    /// Whether the owner still runs.
    pub alive: bool,
}

impl Leftover {
    /// Something that all labs share, and that no lab owns.
    fn shared_cache_entry(kind: &str, id: String, name: String) -> Self {
        Self {
            kind: kind.to_owned(),
            id,
            name,
            owner: None,
            alive: false,
        }
    }

    /// A directory of this user that no program uses any more.
    fn abandoned_dir(kind: &str, dir: &Path) -> Self {
        let path = dir.to_string_lossy().into_owned();
        Self {
            owner: Some(Owner::of_user(geteuid().as_raw())),
            ..Self::shared_cache_entry(kind, path.clone(), path)
        }
    }
}

/// Directories of a runtime on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dirs {
    /// Templates (cache).
    pub cache: PathBuf,
    /// Labs (state): one directory for each.
    pub state: PathBuf,
}
