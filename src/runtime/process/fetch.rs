//! Fetches PostgreSQL for a machine that has none, with the machine's own package client and into the cache: without root, and without a change to
//! the system (only Homebrew installs it for the whole machine). Clients know their mirrors, proxies and certificates, so no address is needed here.
//!
//! Each installation is a directory of its own. While unfinished it has a `lab.json`, by which `clean` finds what a
//! killed replab left. When complete it has a `programs.json` instead, and only then it is used.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Command;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::copy::size_of;
use super::folders::{self, LAB_FILE, LabFile};
use super::os_user::Account;
use super::{Failed, Programs, failed};
use crate::runtime::versions::Wanted;
use crate::runtime::{Dirs, Leftover, Owner, Progress, Result, entries, free_bytes};

mod clients;

pub use clients::Client;

const WHAT: &str = "fetch PostgreSQL";
const PROGRAMS_FILE: &str = "programs.json";
/// The kind of an installation in the list of `clean`.
pub const PROGRAMS: &str = "programs";
const LOOK_EVERY: Duration = Duration::from_millis(200);
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// Disk space needed for the packages and their contents.
const ROOM: u64 = 400 * 1024 * 1024;

#[derive(Debug, Serialize, Deserialize)]
struct ProgramsFile {
    /// The directory with the programs, relative to the installation's directory.
    folder: PathBuf,
    name: String,
}

/// The newest programs with an accepted version that were fetched earlier.
pub fn fetched(dirs: &Dirs, wanted: Wanted) -> Option<Programs> {
    let folders = folders::candidates(dirs).into_iter().flat_map(|dirs| subfolders(&installations(&dirs)));
    let found = folders.filter_map(|folder| Programs::find(Some(&folder.join(read(&folder)?.folder)), wanted).ok());
    found.max_by_key(Programs::major)
}

/// Lets the client fetch PostgreSQL. If several replabs need it, one fetches and the others wait.
pub async fn fetch(
    client: &Client,
    dirs: &Dirs,
    owner: &Owner,
    wanted: Wanted,
    progress: &Progress,
) -> Result<Programs> {
    if client.changes_system() {
        drop(progress.send(format!("{} installs PostgreSQL", client.name)));
        return client.install(wanted).await;
    }
    let account = Account::pick()?;
    let (above, mode) = (installations(&folders::choose(dirs, &account)?), account.open_mode());
    folders::make_folders(&above, mode).failed(format!("create {}", above.display()))?;
    let held_lock = wait_for_lock(&above, progress).await?;
    remove_unfinished(&above)?;
    if let Some(found) = fetched(dirs, wanted) {
        return Ok(found);
    }
    if free_bytes(&above).is_ok_and(|free| free < ROOM) {
        let why = format!("less than {} MB are free at {}", ROOM / 1_000_000, above.display());
        return Err(failed(WHAT, why).hinted("free some disk space, or choose another directory: XDG_CACHE_HOME=DIR"));
    }
    refuse_noexec(&above)?;
    let folder = above.join(format!("{}-{:08x}", client.name, fastrand::u32(..)));
    folders::make_folder(&folder, mode).failed(WHAT)?;
    let mut making = Making { folder, is_whole: false };
    LabFile::write(owner, &making.folder)?;
    let bin = report_size(&making.folder, progress, client.fetch(&held_lock, &making.folder, wanted)).await?;
    making.finish(client, &bin, wanted)
}

/// Waits for the client, and reports meanwhile how much is on the disk.
async fn report_size<T>(folder: &Path, progress: &Progress, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Ok(done) = timeout(REPORT_EVERY, &mut work).await {
            return done;
        }
        // Fails now and then, because files come and go while they are counted.
        if let Ok(size) = size_of(folder) {
            drop(progress.send(format!("fetching PostgreSQL: {} MB are on the disk", size.bytes / 1_000_000)));
        }
    }
}

/// An unfinished installation; dropping it removes it.
struct Making {
    folder: PathBuf,
    is_whole: bool,
}

impl Making {
    fn finish(&mut self, client: &Client, bin: &Path, wanted: Wanted) -> Result<Programs> {
        let folder = self.folder.join(bin);
        let programs = Programs::find(Some(&folder), wanted)
            .map_err(|why| failed(WHAT, format!("{} fetched an unusable installation: {}", client.name, why.why)))?;
        for program in ["initdb", "psql"] {
            let tried = Command::new(programs.path(program)).arg("--version").envs(programs.environment()).output();
            let tried = tried.failed(WHAT)?;
            if !tried.status.success() {
                let why = format!("{program} doesn't start: {}", String::from_utf8_lossy(&tried.stderr).trim());
                return Err(failed(WHAT, why));
            }
        }
        let name = format!("PostgreSQL {}, by {}", programs.version(), client.name);
        let text = serde_json::to_string(&ProgramsFile { folder: bin.to_owned(), name }).failed(WHAT)?;
        folders::write_whole(&self.folder.join(PROGRAMS_FILE), text.as_bytes(), 0o644, None).failed(WHAT)?;
        self.is_whole = true;
        fs::remove_file(self.folder.join(LAB_FILE)).failed(WHAT)?;
        Ok(programs)
    }
}

impl Drop for Making {
    fn drop(&mut self) {
        if !self.is_whole
            && let Err(error) = folders::remove_busy_lab(&self.folder)
        {
            tracing::warn!(%error, "replab clean removes what is left of the fetched programs");
        }
    }
}

fn installations(dirs: &Dirs) -> PathBuf {
    dirs.cache.join("programs")
}

fn subfolders(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    entries(folder).filter(|path| path.is_dir())
}

fn read(folder: &Path) -> Option<ProgramsFile> {
    folders::read_marker(folder, PROGRAMS_FILE)
}

/// Only one replab at a time fetches. The client inherits the lock as its standard input: a free lock
/// means that no process works there, even after `kill -9`.
async fn wait_for_lock(above: &Path, progress: &Progress) -> Result<File> {
    let lock = above.join("lock");
    let file = File::options().read(true).write(true).create(true).truncate(false).open(lock).failed(WHAT)?;
    let mut is_reported = false;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => {}
            Err(TryLockError::Error(why)) => return Err(failed(WHAT, why)),
        }
        if !std::mem::replace(&mut is_reported, true) {
            drop(progress.send("another replab is fetching PostgreSQL: waiting for it".to_owned()));
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Refuses a file system without the right to run programs, before anything is fetched.
fn refuse_noexec(above: &Path) -> Result<()> {
    let tried = above.join("tried");
    folders::write_whole(&tried, b"#!/bin/sh\n", 0o700, None).failed(WHAT)?;
    let ran = Command::new(&tried).output();
    fs::remove_file(&tried).failed(WHAT)?;
    match ran {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let why = format!("nothing may be run in {} (a file system mounted noexec)", above.display());
            Err(failed(WHAT, why).hinted("name another directory: XDG_CACHE_HOME=DIR"))
        }
        _ => Ok(()),
    }
}

/// Whether a client still works in an unfinished installation: its replab may have been killed.
pub(super) fn is_being_made(folder: &Path) -> bool {
    let lock = folder.parent().filter(|above| above.ends_with("programs")).map(|above| File::open(above.join("lock")));
    matches!(lock, Some(Ok(lock)) if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
}

/// Removes what killed replabs left. No process works there, because this replab has the lock.
fn remove_unfinished(above: &Path) -> Result<()> {
    let mut unfinished = subfolders(above).filter(|folder| LabFile::read(folder).is_some() && read(folder).is_none());
    unfinished.try_for_each(|folder| folders::remove_busy_lab(&folder)).failed("remove an unfinished installation")
}

pub(super) fn leftovers(dirs: &Dirs) -> Vec<Leftover> {
    let leftover = |folder: PathBuf| match read(&folder) {
        Some(file) => Some(Leftover::cached(PROGRAMS, folder.to_string_lossy().into_owned(), file.name)),
        None => Some(LabFile::read(&folder)?.into_leftover("folder", "unfinished PostgreSQL installation".to_owned())),
    };
    subfolders(&installations(dirs)).filter_map(leftover).collect()
}

pub(super) fn remove_installation(folder: &Path) -> Result<()> {
    let what = format!("remove {}", folder.display());
    if read(folder).is_none() {
        return Err(failed(what, "it isn't a replab installation, or belongs to another user"));
    }
    folders::remove_cached(folder, PROGRAMS_FILE).failed(what)
}
