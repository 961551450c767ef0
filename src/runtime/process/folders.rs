//! Chooses, creates and removes lab directories.
//!
//! When replab runs as root, servers run as another user, who must be able to reach the data. If the requested
//! directories are inside one that is closed to that user (`/root`), a directory in `/var/tmp` is used instead.

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::geteuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::os_user::Account;
use super::{Failed, failed};
use crate::model::NodeName;
use crate::runtime::{Dirs, Leftover, NodePath, Owner, Result, is_own_folder, owner};

/// The file that marks a directory as replab's. Nothing without it is ever removed.
pub const LAB_FILE: &str = "lab.json";
/// The file next to a template's data directory, see `template`.
pub const TEMPLATE_FILE: &str = "template.json";
/// How long other processes may still write into a directory that is being removed.
const BUSY_LIMIT: Duration = Duration::from_secs(10);
/// Prefix of the directory of an unfinished template.
pub const MAKING: &str = ".making-";

/// The contents of `lab.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabFile {
    /// The lab that created the directory.
    pub owner: Owner,
    /// The directory itself, so that a copy of the file proves nothing.
    pub folder: PathBuf,
}

impl LabFile {
    pub fn write(owner: &Owner, folder: &Path) -> Result<()> {
        let file = Self { owner: owner.clone(), folder: folder.to_owned() };
        let text = serde_json::to_string_pretty(&file).failed("write lab.json")?;
        write_whole(&folder.join(LAB_FILE), text.as_bytes(), 0o600, None).failed("write lab.json")
    }

    /// Reads `lab.json`; None unless it was written for this very directory, which must be a real one that belongs to this user.
    pub fn read(folder: &Path) -> Option<Self> {
        read_marker(folder, LAB_FILE).filter(|file: &Self| file.folder == folder)
    }

    /// The directory as an entry in the list of `clean`.
    pub fn into_leftover(self, kind: &str, name: String) -> Leftover {
        let id = self.folder.to_string_lossy().into_owned();
        Leftover { kind: kind.to_owned(), id, name, alive: owner::alive(&self.owner), owner: Some(self.owner) }
    }
}

/// Reads the JSON file that marks a directory as replab's; None unless the directory is a real one that belongs to this user.
pub fn read_marker<T: DeserializeOwned>(folder: &Path, file: &str) -> Option<T> {
    if !is_own_folder(folder) {
        return None;
    }
    serde_json::from_str(&fs::read_to_string(folder.join(file)).ok()?).ok()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFolders {
    /// Contains the others and the server's log.
    pub root: PathBuf,
    pub data: PathBuf,
    /// The socket, the passfile and the like.
    pub private: PathBuf,
}

impl NodeFolders {
    /// The directories of a node in this lab's directory.
    pub fn below(lab: &Path, node: &NodeName) -> Self {
        let root = lab.join("nodes").join(node.as_str());
        Self { data: root.join("data"), private: root.join("private"), root }
    }

    /// The real path of a node's file; None if the name would escape the directory.
    pub fn place(&self, place: &NodePath) -> Option<PathBuf> {
        let folder = if matches!(place, NodePath::Data(_)) { &self.data } else { &self.private };
        place.is_inside().then(|| folder.join(place.name()))
    }

    /// Replaces `{data}` and `{private}` by the paths.
    pub fn fill_in(&self, text: &str) -> String {
        text.replace("{data}", &self.data.to_string_lossy()).replace("{private}", &self.private.to_string_lossy())
    }
}

/// Chooses and creates the directories: those requested, or one in /var/tmp if the servers' user can't reach them.
pub fn choose(asked: &Dirs, account: &Account) -> Result<Dirs> {
    let dirs =
        Dirs { cache: reachable(&asked.cache, account, "cache")?, state: reachable(&asked.state, account, "state")? };
    for folder in [templates(&dirs), labs(&dirs)] {
        make_folders(&folder, account.open_mode()).failed(format!("create {}", folder.display()))?;
        spread_below(&folder);
    }
    Ok(dirs)
}

/// Asks ext4 to place each directory in this one in a different part of the disk (`chattr +T`).
///
/// For up to five minutes ext4 avoids the inodes of deleted files, and creating files near them becomes 20 times slower (1.1 s
/// instead of 0.05 s for a data directory, Linux 6.18). So a new lab doesn't start where the last one was deleted.
#[cfg(target_os = "linux")]
fn spread_below(folder: &Path) {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
    let set = |file: fs::File| Ok(ioctl_setflags(&file, ioctl_getflags(&file)? | IFlags::TOPDIR)?);
    if let Err(error) = fs::File::open(folder).and_then(set) {
        tracing::debug!(%error, folder = %folder.display(), "this file system doesn't support the TOPDIR flag");
    }
}

#[cfg(not(target_os = "linux"))]
fn spread_below(_folder: &Path) {}

/// All directories that earlier runs with the same request may have used.
pub fn candidates(asked: &Dirs) -> Vec<Dirs> {
    let mut found = vec![Dirs { cache: resolved(&asked.cache), state: resolved(&asked.state) }];
    if geteuid().is_root() && is_own_folder(&fallback()) {
        found.push(Dirs { cache: fallback().join("cache"), state: fallback().join("state") });
    }
    found
}

pub fn templates(dirs: &Dirs) -> PathBuf {
    dirs.cache.join("templates")
}

pub fn labs(dirs: &Dirs) -> PathBuf {
    dirs.state.join("labs")
}

fn fallback() -> PathBuf {
    PathBuf::from(format!("/var/tmp/replab-{}", geteuid().as_raw()))
}

/// The path without links, as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
}

fn reachable(asked: &Path, account: &Account, part: &str) -> Result<PathBuf> {
    let asked = std::path::absolute(asked).failed(format!("create {}", asked.display()))?;
    if !account.steps_down() || entry_allowed(&asked, account).unwrap_or(false) {
        make_folders(&asked, account.open_mode()).failed(format!("create {}", asked.display()))?;
        return Ok(resolved(&asked));
    }
    let own = fallback();
    make_folders(&own, 0o711).failed(format!("create {}", own.display()))?;
    if !is_own_folder(&own) {
        let why = "it is a link, or belongs to or can be written by another user";
        let hint = "inspect it, and remove it if it isn't needed";
        return Err(failed(format!("use {}", own.display()), why).hinted(hint));
    }
    make_folders(&own.join(part), 0o711).failed(format!("create {}", own.display()))?;
    Ok(own.join(part))
}

/// Whether the account may enter every existing directory of the path; missing ones will be made open to it.
fn entry_allowed(path: &Path, account: &Account) -> io::Result<bool> {
    let existing = path.ancestors().find(|one| one.exists()).unwrap_or(Path::new("/"));
    for folder in fs::canonicalize(existing)?.ancestors() {
        if !account.may_enter(folder)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Creates a directory and its missing parents, each with this mode regardless of the umask.
pub fn make_folders(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(above) = path.parent() {
        make_folders(above, mode)?;
    }
    match make_folder(path, mode) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        other => other,
    }
}

/// Creates one directory; an error if it exists.
pub fn make_folder(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates one directory that only the account may use; an error if it exists.
pub fn make_private_folder(path: &Path, account: &Account) -> io::Result<()> {
    make_folder(path, 0o700)?;
    account.take_folder(path)
}

/// Writes a file atomically. A link in its place is replaced, never followed.
pub fn write_whole(path: &Path, text: &[u8], mode: u32, account: Option<&Account>) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let temporary = path.with_file_name(format!(".{name}.{:08x}", fastrand::u32(..)));
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
    let written = file
        .set_permissions(Permissions::from_mode(mode))
        .and_then(|()| account.map_or(Ok(()), |account| account.take(&file)))
        .and_then(|()| file.write_all(text))
        .and_then(|()| fs::rename(&temporary, path));
    if written.is_err() {
        drop(fs::remove_file(&temporary));
    }
    written
}

/// Removes a directory that has a `lab.json`. That file goes last, so that an interrupted removal can be repeated.
pub fn remove_lab(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_name() == LAB_FILE {
            continue;
        }
        if entry.file_type()?.is_dir() { remove_tree(&entry.path())? } else { fs::remove_file(entry.path())? }
    }
    fs::remove_file(folder.join(LAB_FILE))?;
    fs::remove_dir(folder)
}

/// Removes a lab's directory while other threads still use it: one may empty the trash, and an abandoned copy continues until its target is gone.
pub fn remove_busy_lab(lab: &Path) -> io::Result<()> {
    let end = Instant::now() + BUSY_LIMIT;
    loop {
        match remove_lab(lab) {
            Err(_) if Instant::now() < end && lab.exists() => std::thread::sleep(Duration::from_millis(5)),
            Err(_) if !lab.exists() => return Ok(()),
            done => return done,
        }
    }
}

/// Removes a template or an installation. Its marker file goes first, in one step, so that no lab uses half of it.
pub fn remove_cached(folder: &Path, marker: &str) -> io::Result<()> {
    fs::remove_file(folder.join(marker))?;
    remove_tree(folder)
}

/// Removes a directory with its contents; succeeds if it is gone. Links in it are removed, never followed.
pub fn remove_tree(folder: &Path) -> io::Result<()> {
    gone_is_fine(fs::remove_dir_all(folder))
}

pub fn gone_is_fine(removal: io::Result<()>) -> io::Result<()> {
    match removal {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Replaces a path with `new`, moving its previous contents to `old`. On failure nothing changes.
pub fn take_place(new: &Path, place: &Path, old: &Path) -> io::Result<()> {
    fs::rename(place, old)?;
    fs::rename(new, place).inspect_err(|_| {
        if let Err(error) = fs::rename(old, place) {
            tracing::warn!(%error, old = %old.display(), "the previous directory can't be restored");
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_replaced_is_put_back() {
        let folder = tempfile::tempdir().expect("a directory");
        let [new, place, old] = ["new", "place", "old"].map(|name| folder.path().join(name));
        fs::create_dir(&place).expect("created");
        fs::write(place.join("a"), "1").expect("written");
        assert!(take_place(&new, &place, &old).is_err() && !old.exists());
        assert_eq!(fs::read_to_string(place.join("a")).expect("it is there"), "1");
        fs::create_dir(&new).expect("created");
        take_place(&new, &place, &old).expect("it is there now");
        assert!(old.join("a").exists() && place.exists() && !place.join("a").exists() && !new.exists());
    }

    #[test]
    fn a_place_never_leads_out_of_its_folder() {
        let node = NodeFolders::below(Path::new("/lab"), &"s1".parse().expect("a name"));
        let data = |name: &str| node.place(&NodePath::Data(name.to_owned()));
        assert_eq!(data("conf.d/a.conf"), Some(PathBuf::from("/lab/nodes/s1/data/conf.d/a.conf")));
        for name in ["", "/etc/passwd", "../private/passfile", "a//b", "."] {
            assert_eq!(data(name), None, "{name}");
        }
        assert_eq!(node.fill_in("-D{data}"), "-D/lab/nodes/s1/data");
    }

    #[test]
    fn a_lab_file_counts_only_in_its_own_folder() {
        let above = tempfile::tempdir().expect("a directory");
        let [here, copy] = ["here", "copy"].map(|name| above.path().join(name));
        for folder in [&here, &copy] {
            make_folder(folder, 0o700).expect("created");
        }
        LabFile::write(&owner::current("00000000"), &here).expect("written");
        fs::copy(here.join(LAB_FILE), copy.join(LAB_FILE)).expect("copied");
        assert!(LabFile::read(&here).is_some());
        assert_eq!(LabFile::read(&copy), None);
        fs::set_permissions(&here, Permissions::from_mode(0o777)).expect("opened");
        assert_eq!(LabFile::read(&here), None, "any user could have written it");
    }

    #[test]
    fn a_closed_folder_on_the_way_is_noticed() {
        let account = Account::pick().expect("an account");
        let folder = tempfile::tempdir().expect("a directory");
        let below = folder.path().join("not/there/yet");
        for (mode, open) in [(0o711, true), (0o700, !account.steps_down())] {
            fs::set_permissions(folder.path(), Permissions::from_mode(mode)).expect("set");
            assert_eq!(entry_allowed(&below, &account).expect("looked at"), open, "{mode:o}");
        }
    }

    #[test]
    fn a_link_at_the_place_of_a_file_is_replaced() {
        let folder = tempfile::tempdir().expect("a directory");
        let [target, link] = ["target", "link"].map(|name| folder.path().join(name));
        fs::write(&target, "precious").expect("written");
        std::os::unix::fs::symlink(&target, &link).expect("linked");
        write_whole(&link, b"new", 0o600, None).expect("written");
        assert_eq!(fs::read_to_string(target).expect("read"), "precious");
        assert_eq!(fs::read_to_string(link).expect("read"), "new");
    }
}
