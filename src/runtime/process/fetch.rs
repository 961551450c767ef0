//! Fetches PostgreSQL, or one of the `tools`, for a machine that has none, with the machine's own package client and into the cache: without
//! root, and without a change to the system (only Homebrew installs it for the whole machine). Clients know their
//! mirrors, proxies and certificates, so no address is needed here.
//!
//! Each installation is a directory of its own. While unfinished it has a `lab.json`, by which `clean` finds what a
//! killed replab left. When complete it has a `programs.json` instead, and only then it is used.

use std::collections::HashSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Command;
use std::time::Duration;

use replab_pg::versions::VersionRequirement;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::directories::{self, DirLock, LAB_FILE, LabFile};
use super::os_user::OsUser;
use super::{ProcessErrorContext, Programs, runtime_error};
use crate::{Dirs, Leftover, Owner, ProgressSender, Result, dir_entry_paths, free_bytes};

mod apt;
mod clients;
pub mod tools;

pub use apt::missing_time_zones_warning;
pub use clients::PackageClient;

const OPERATION: &str = "fetch PostgreSQL";
const POSTGRESQL: &str = "PostgreSQL";
const PROGRAMS_FILE: &str = "programs.json";
/// The kind of an installation in the list of `clean`.
pub(crate) const PROGRAMS: &str = "programs";
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(200);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Disk space needed for the packages and their contents.
const REQUIRED_BYTES: u64 = 400 * 1024 * 1024;

#[derive(Debug, Serialize, Deserialize)]
struct ProgramsFile {
    /// The directory with the programs, relative to the installation's directory.
    #[serde(rename = "folder")]
    dir: PathBuf,
    name: String,
}

/// The newest programs with an accepted version that were fetched earlier.
pub fn find_downloaded_postgres(dirs: &Dirs, wanted: VersionRequirement) -> Option<Programs> {
    let bin_dirs = installed_bin_dirs(dirs);
    let found = bin_dirs.iter().filter_map(|dir| Programs::find(Some(dir), wanted).ok());
    found.max_by_key(Programs::major)
}

/// The directory with the programs of each complete installation.
fn installed_bin_dirs(dirs: &Dirs) -> Vec<PathBuf> {
    let installations = directories::possibly_used_dirs(dirs)
        .into_iter()
        .flat_map(|dirs| subdirs(&installations_dir(&dirs)));
    let bin_dir = |installation: PathBuf| Some(installation.join(read_programs_file(&installation)?.dir));
    installations.filter_map(bin_dir).collect()
}

/// Lets the client fetch PostgreSQL. If several replabs need it, one fetches and the others wait.
pub async fn download_postgres(
    client: &PackageClient,
    dirs: &Dirs,
    owner: &Owner,
    wanted: VersionRequirement,
    progress: &ProgressSender,
) -> Result<Programs> {
    if client.installs_system_wide() {
        let _ = progress.send(format!("{} installs PostgreSQL", client.name));
        return client.install_with_homebrew(wanted).await;
    }

    let cache = LockedCache::open(dirs, POSTGRESQL, progress).await?;
    if let Some(found) = find_downloaded_postgres(dirs, wanted) {
        return Ok(found);
    }

    let mut pending = cache.begin_installation(client.name, owner)?;
    let download = client.download_postgres(&cache.lock, &pending.dir, wanted);
    let bin_dir = await_reporting_dir_size(&pending.dir, POSTGRESQL, progress, download).await?;
    let programs = verify_postgres(client, &pending.dir.join(&bin_dir), wanted)?;
    pending.register(
        &bin_dir,
        &format!("{POSTGRESQL} {}", programs.version()),
        client.name,
        progress,
    )?;
    Ok(programs)
}

/// Checks that fetched programs have a wanted version, and start.
fn verify_postgres(client: &PackageClient, dir: &Path, wanted: VersionRequirement) -> Result<Programs> {
    let programs = Programs::find(Some(dir), wanted).map_err(|why| {
        runtime_error(
            OPERATION,
            format!("{} fetched an unusable installation: {}", client.name, why.why),
        )
    })?;

    for program in ["initdb", "psql"] {
        let tried = Command::new(programs.path(program))
            .arg("--version")
            .envs(programs.environment())
            .output();
        let tried = tried.failed(OPERATION)?;
        if !tried.status.success() {
            let why = format!(
                "{program} doesn't start: {}",
                String::from_utf8_lossy(&tried.stderr).trim()
            );
            return Err(runtime_error(OPERATION, why));
        }
    }
    Ok(programs)
}

/// The directory of the installations, while no other replab fetches anything.
struct LockedCache {
    dir: PathBuf,
    lock: File,
    /// The mode of new directories.
    mode: u32,
}

impl LockedCache {
    /// Waits for the lock, and removes what killed replabs left. `subject` is what is to be fetched.
    async fn open(dirs: &Dirs, subject: &str, progress: &ProgressSender) -> Result<Self> {
        let account = OsUser::current_or_unprivileged()?;
        let dir = installations_dir(&directories::choose_and_create_dirs(dirs, &account)?);
        let mode = account.parent_dir_mode();
        directories::create_dirs(&dir, mode).failed(format!("create {}", dir.display()))?;

        let lock = wait_for_lock(&dir, subject, progress).await?;
        remove_unfinished_downloads(&dir)?;
        Ok(Self { dir, lock, mode })
    }

    /// Creates the directory of a new installation, whose name begins with `prefix`.
    fn begin_installation(&self, prefix: &str, owner: &Owner) -> Result<PendingInstallation> {
        if free_bytes(&self.dir).is_ok_and(|free| free < REQUIRED_BYTES) {
            let why = format!(
                "less than {} MB is free at {}",
                REQUIRED_BYTES / 1_000_000,
                self.dir.display()
            );
            return Err(runtime_error(OPERATION, why)
                .with_hint("free some disk space, or choose another directory: XDG_CACHE_HOME=DIR"));
        }

        refuse_noexec_filesystem(&self.dir)?;

        let dir = self.dir.join(format!("{prefix}-{:08x}", fastrand::u32(..)));
        directories::create_dir(&dir, self.mode).failed(OPERATION)?;
        let lock = LabFile::write(owner, &dir).inspect_err(|_| drop(fs::remove_dir(&dir)))?;
        Ok(PendingInstallation {
            dir,
            is_complete: false,
            _lock: lock,
        })
    }
}

/// Waits for the client, and reports meanwhile how the directory grows.
async fn await_reporting_dir_size<T>(
    dir: &Path,
    subject: &str,
    progress: &ProgressSender,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    let mut reported = 0;
    loop {
        if let Ok(done) = timeout(REPORT_INTERVAL, &mut work).await {
            return done;
        }
        let size = size_mb(dir);
        if size > reported {
            reported = size;
            let _ = progress.send(format!("fetching {subject}: {size} MB so far, with temporary files"));
        }
    }
}

/// Megabytes in the files below a directory. Clients link files from their cache, so hard links count once.
fn size_mb(dir: &Path) -> u64 {
    let mut paths = vec![dir.to_owned()];
    let mut inodes = HashSet::new();
    let mut bytes = 0;
    while let Some(path) = paths.pop() {
        match fs::symlink_metadata(&path) {
            Ok(meta) if meta.is_dir() => paths.extend(dir_entry_paths(&path)),
            Ok(meta) if inodes.insert(meta.ino()) => bytes += meta.len(),
            // Files come and go while they are counted.
            _ => {}
        }
    }

    bytes / 1_000_000
}

/// An unfinished installation; dropping it removes it.
struct PendingInstallation {
    dir: PathBuf,
    is_complete: bool,
    _lock: DirLock,
}

impl PendingInstallation {
    /// Completes it. `bin_subdir` has the programs of `subject`, such as "etcd 3.4.16", which `client` has fetched.
    fn register(&mut self, bin_subdir: &Path, subject: &str, client: &str, progress: &ProgressSender) -> Result<()> {
        let file = ProgramsFile {
            dir: bin_subdir.to_owned(),
            name: format!("{subject}, by {client}"),
        };
        let text = serde_json::to_string(&file).failed(OPERATION)?;
        directories::write_atomic(&self.dir.join(PROGRAMS_FILE), text.as_bytes(), 0o644, None).failed(OPERATION)?;
        self.is_complete = true;
        fs::remove_file(self.dir.join(LAB_FILE)).failed(OPERATION)?;

        let _ = progress.send(format!("fetched {subject}: it takes {} MB", size_mb(&self.dir)));
        Ok(())
    }
}

impl Drop for PendingInstallation {
    fn drop(&mut self) {
        if !self.is_complete
            && let Err(error) = directories::remove_lab_still_in_use(&self.dir)
        {
            tracing::warn!(%error, "replab clean removes what is left of the fetched programs");
        }
    }
}

fn installations_dir(dirs: &Dirs) -> PathBuf {
    dirs.cache.join("programs")
}

fn subdirs(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    dir_entry_paths(dir).filter(|path| path.is_dir())
}

fn read_programs_file(dir: &Path) -> Option<ProgramsFile> {
    directories::read_json_in_own_dir(dir, PROGRAMS_FILE)
}

/// Only one replab at a time fetches. The client inherits the lock as its standard input: a free lock
/// means that no process works there, even after `kill -9`.
async fn wait_for_lock(parent: &Path, subject: &str, progress: &ProgressSender) -> Result<File> {
    let lock = parent.join("lock");
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(lock)
        .failed(OPERATION)?;
    let mut is_reported = false;

    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => {}
            Err(TryLockError::Error(why)) => return Err(runtime_error(OPERATION, why)),
        }
        if !is_reported {
            is_reported = true;
            let _ = progress.send(format!("another replab is fetching {subject}: waiting for it"));
        }
        sleep(LOCK_POLL_INTERVAL).await;
    }
}

/// Refuses a file system without the right to run programs, before anything is fetched.
fn refuse_noexec_filesystem(parent: &Path) -> Result<()> {
    let tried = parent.join("tried");
    directories::write_atomic(&tried, b"#!/bin/sh\n", 0o700, None).failed(OPERATION)?;
    let ran = Command::new(&tried).output();
    fs::remove_file(&tried).failed(OPERATION)?;
    match ran {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let why = format!(
                "nothing can be run in {} (a file system mounted noexec)",
                parent.display()
            );
            Err(runtime_error(OPERATION, why).with_hint("choose another directory: XDG_CACHE_HOME=DIR"))
        }
        _ => Ok(()),
    }
}

/// Whether a client still works in an unfinished installation: its replab may have been killed.
pub(super) fn is_download_in_progress(dir: &Path) -> bool {
    let Some(parent) = dir.parent() else {
        return false;
    };
    if !parent.ends_with("programs") {
        return false;
    }

    File::open(parent.join("lock")).is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}

/// Removes what killed replabs left. No process works there, because this replab has the lock.
fn remove_unfinished_downloads(parent: &Path) -> Result<()> {
    for dir in subdirs(parent) {
        if LabFile::read(&dir).is_some() && read_programs_file(&dir).is_none() {
            directories::remove_lab_still_in_use(&dir).failed("remove an unfinished installation")?;
        }
    }
    Ok(())
}

pub(super) fn list_installations(dirs: &Dirs) -> Vec<Leftover> {
    let leftover = |dir: PathBuf| match read_programs_file(&dir) {
        Some(file) => Some(Leftover::shared_cache_entry(
            PROGRAMS,
            dir.to_string_lossy().into_owned(),
            file.name,
        )),
        None => Some(LabFile::read(&dir)?.into_leftover("folder", "unfinished PostgreSQL installation".to_owned())),
    };
    subdirs(&installations_dir(dirs)).filter_map(leftover).collect()
}

pub(super) fn remove_installation(dir: &Path) -> Result<()> {
    let what = format!("remove {}", dir.display());
    if read_programs_file(dir).is_none() {
        return Err(runtime_error(
            what,
            "it isn't a replab installation, or belongs to another user",
        ));
    }
    directories::remove_cache_entry(dir, PROGRAMS_FILE).failed(what)
}
