//! Chooses, creates and removes lab directories.
//!
//! A directory in `/var/tmp` replaces a requested one in two cases. Learners type `rm -r $PGDATA` without quotes, so a
//! shell must not split or expand the path. And when replab runs as root, servers run as another user, who must be able
//! to reach the data.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use replab_data::NodeName;
use rustix::process::geteuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::os_user::OsUser;
use super::{ProcessErrorContext, runtime_error};
use crate::{ARCHIVE_DIR, BACKUPS_DIR, Dirs, Leftover, NodePath, Owner, Result, is_own_dir, owner};

/// The file that marks a directory as replab's. Nothing without it is ever removed.
pub(super) const LAB_FILE: &str = "lab.json";
/// The file next to a template's data directory, see `template`.
pub(super) const TEMPLATE_FILE: &str = "template.json";
/// How long other processes may still write into a directory that is being removed.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
/// Prefix of the directory of an unfinished template.
pub(super) const UNFINISHED_PREFIX: &str = ".making-";

/// The contents of `lab.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LabFile {
    /// The lab that created the directory.
    pub owner: Owner,
    /// The directory itself, so that a copy of the file proves nothing.
    #[serde(rename = "folder")]
    pub dir: PathBuf,
    /// Whether the owner holds a lock on the directory. Earlier releases took none, and some file systems have none.
    #[serde(default)]
    is_locked: bool,
}

/// Shows to other containers that a directory is in use, until it is dropped or the process ends.
#[derive(Debug)]
#[must_use]
pub(super) struct DirLock {
    _dir: File,
}

impl LabFile {
    /// Marks a directory as this owner's, and locks it.
    pub(super) fn write(owner: &Owner, dir: &Path) -> Result<DirLock> {
        let what = "write lab.json";
        let opened = File::open(dir).failed(what)?;
        let file = Self {
            owner: owner.clone(),
            dir: dir.to_owned(),
            is_locked: opened.try_lock().is_ok(),
        };

        let text = serde_json::to_string_pretty(&file).failed(what)?;
        write_atomic(&dir.join(LAB_FILE), text.as_bytes(), 0o600, None).failed(what)?;
        Ok(DirLock { _dir: opened })
    }

    /// Whether the owner still runs, or may.
    pub(super) fn has_live_owner(&self) -> bool {
        if self.is_locked && owner::is_in_other_container(&self.owner) {
            let is_free = File::open(&self.dir).is_ok_and(|dir| dir.try_lock_shared().is_ok());
            return !is_free;
        }
        owner::is_alive(&self.owner)
    }

    /// Reads `lab.json`; None unless it was written for this very directory, which must be a real one that belongs to
    /// this user.
    pub(super) fn read(dir: &Path) -> Option<Self> {
        read_json_in_own_dir(dir, LAB_FILE).filter(|file: &Self| file.dir == dir)
    }

    /// The directory as an entry in the list of `clean`.
    pub(super) fn into_leftover(self, kind: &str, name: String) -> Leftover {
        let id = self.dir.to_string_lossy().into_owned();
        Leftover {
            kind: kind.to_owned(),
            id,
            name,
            alive: self.has_live_owner(),
            owner: Some(self.owner),
        }
    }
}

/// Reads the JSON file that marks a directory as replab's; None unless the directory is a real one that belongs to this
/// user.
pub(super) fn read_json_in_own_dir<T: DeserializeOwned>(dir: &Path, file: &str) -> Option<T> {
    if !is_own_dir(dir) {
        return None;
    }
    serde_json::from_str(&fs::read_to_string(dir.join(file)).ok()?).ok()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeDirs {
    /// Contains `data` and `private`.
    pub root: PathBuf,
    pub data: PathBuf,
    /// The socket, the passfile and the like.
    pub private: PathBuf,
    /// Shared with the lab's other nodes.
    pub store: PathBuf,
}

impl NodeDirs {
    /// The directories of a node in this lab's directory.
    pub(super) fn in_lab_dir(lab: &Path, node: &NodeName) -> Self {
        let root = lab.join("nodes").join(node.as_str());
        Self {
            data: root.join("data"),
            private: root.join("private"),
            store: store_dir(lab),
            root,
        }
    }

    /// The real path of a node's file; None if the name would escape the directory.
    pub(super) fn resolve(&self, node_path: &NodePath) -> Option<PathBuf> {
        let dir = if matches!(node_path, NodePath::Data(_)) {
            &self.data
        } else {
            &self.private
        };
        node_path.stays_inside_its_dir().then(|| dir.join(node_path.name()))
    }
}

/// Chooses and creates the directories: those requested, or one in /var/tmp if they are unusable.
pub(super) fn choose_and_create_dirs(requested: &Dirs, account: &OsUser) -> Result<Dirs> {
    let dirs = Dirs {
        cache: create_usable_dir(&requested.cache, account, "cache")?,
        state: create_usable_dir(&requested.state, account, "state")?,
    };
    for dir in [templates_dir(&dirs), labs_dir(&dirs)] {
        create_dirs(&dir, account.parent_dir_mode()).failed(format!("create {}", dir.display()))?;
        set_topdir_flag(&dir);
    }
    Ok(dirs)
}

/// Asks ext4 to place each directory in this one in a different part of the disk (`chattr +T`).
///
/// For up to five minutes ext4 avoids the inodes of deleted files, and creating files near them becomes 20 times slower
/// (1.1 s instead of 0.05 s for a data directory, Linux 6.18). So a new lab doesn't start where the last one was
/// deleted.
#[cfg(target_os = "linux")]
fn set_topdir_flag(dir: &Path) {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
    let set = |file: File| Ok(ioctl_setflags(&file, ioctl_getflags(&file)? | IFlags::TOPDIR)?);
    if let Err(error) = File::open(dir).and_then(set) {
        tracing::debug!(%error, dir = %dir.display(), "this file system doesn't support the TOPDIR flag");
    }
}

#[cfg(not(target_os = "linux"))]
fn set_topdir_flag(_dir: &Path) {}

/// All directories that earlier runs with the same request may have used.
pub(super) fn possibly_used_dirs(requested: &Dirs) -> Vec<Dirs> {
    let mut found = vec![Dirs {
        cache: resolve_symlinks(&requested.cache),
        state: resolve_symlinks(&requested.state),
    }];
    if is_own_dir(&fallback_dir()) {
        found.push(Dirs {
            cache: fallback_dir().join("cache"),
            state: fallback_dir().join("state"),
        });
    }
    found
}

pub(super) fn templates_dir(dirs: &Dirs) -> PathBuf {
    dirs.cache.join("templates")
}

pub(super) fn labs_dir(dirs: &Dirs) -> PathBuf {
    dirs.state.join("labs")
}

pub(super) fn store_dir(lab: &Path) -> PathBuf {
    lab.join("store")
}

/// Creates a lab's store, in place of the one that it has.
pub(super) fn create_empty_store(lab: &Path, account: &OsUser) -> io::Result<()> {
    let store = store_dir(lab);
    remove_tree(&store)?;

    create_private_dir(&store, account)?;
    create_private_dir(&store.join(ARCHIVE_DIR), account)?;
    create_private_dir(&store.join(BACKUPS_DIR), account)
}

fn fallback_dir() -> PathBuf {
    PathBuf::from(format!("/var/tmp/replab-{}", geteuid().as_raw()))
}

/// The path without links, as far as it exists.
fn resolve_symlinks(path: &Path) -> PathBuf {
    if let Ok(resolved) = fs::canonicalize(path) {
        return resolved;
    }
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => resolve_symlinks(parent).join(name),
        _ => path.to_owned(),
    }
}

/// Whether the path means the same without quotes: in a shell, in a connection string, in `PATH` and in
/// `restore_command`.
fn is_safe_unquoted(path: &Path) -> bool {
    let is_safe = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-+".contains(byte);
    path.as_os_str().as_encoded_bytes().iter().all(is_safe)
}

fn create_usable_dir(requested: &Path, account: &OsUser, fallback_subdir: &str) -> Result<PathBuf> {
    let requested = std::path::absolute(requested).failed(format!("create {}", requested.display()))?;
    let is_reachable = !account.drops_privileges() || can_traverse_path(&requested, account).unwrap_or(false);
    if is_reachable && is_safe_unquoted(&resolve_symlinks(&requested)) {
        create_dirs(&requested, account.parent_dir_mode()).failed(format!("create {}", requested.display()))?;
        return Ok(resolve_symlinks(&requested));
    }

    let fallback = fallback_dir();
    create_dirs(&fallback, 0o711).failed(format!("create {}", fallback.display()))?;
    if !is_own_dir(&fallback) {
        let why = "it is a link, or belongs to or can be written by another user";
        let hint = "inspect it, and remove it if it isn't needed";
        return Err(runtime_error(format!("use {}", fallback.display()), why).with_hint(hint));
    }

    let dir = fallback.join(fallback_subdir);
    create_dirs(&dir, 0o711).failed(format!("create {}", fallback.display()))?;
    Ok(dir)
}

/// Whether the account may enter every existing directory of the path; missing ones will be made open to it.
fn can_traverse_path(path: &Path, account: &OsUser) -> io::Result<bool> {
    let existing = path.ancestors().find(|one| one.exists()).unwrap_or(Path::new("/"));
    for dir in fs::canonicalize(existing)?.ancestors() {
        if !account.may_enter(dir)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Creates a directory and its missing parents, each with this mode regardless of the umask.
pub(super) fn create_dirs(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_dirs(parent, mode)?;
    }

    match create_dir(path, mode) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        other => other,
    }
}

/// Creates one directory; an error if it exists.
pub(super) fn create_dir(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates one directory that only the account may use; an error if it exists.
pub(super) fn create_private_dir(path: &Path, account: &OsUser) -> io::Result<()> {
    create_dir(path, 0o700)?;
    account.chown_dir(path)
}

/// Writes a file atomically. A link in its place is replaced, never followed.
pub(super) fn write_atomic(path: &Path, text: &[u8], mode: u32, account: Option<&OsUser>) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(path.with_file_name("."))?;
    file.as_file().set_permissions(Permissions::from_mode(mode))?;
    if let Some(account) = account {
        account.chown(file.as_file())?;
    }
    file.write_all(text)?;
    file.persist(path)?;
    Ok(())
}

/// Removes a directory that has a `lab.json`. That file goes last, so that an interrupted removal can be repeated.
pub(super) fn remove_lab(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == LAB_FILE {
            continue;
        }
        if entry.file_type()?.is_dir() {
            remove_tree(&entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }

    fs::remove_file(dir.join(LAB_FILE))?;
    fs::remove_dir(dir)
}

/// Removes a lab's directory while other threads still use it: one may empty the trash, and an abandoned copy continues
/// until its target is gone.
pub(super) fn remove_lab_still_in_use(lab: &Path) -> io::Result<()> {
    let end = Instant::now() + BUSY_TIMEOUT;
    loop {
        match remove_lab(lab) {
            Err(_) if Instant::now() < end && lab.exists() => std::thread::sleep(Duration::from_millis(5)),
            Err(_) if !lab.exists() => return Ok(()),
            done => return done,
        }
    }
}

/// Removes a template or an installation. Its marker file goes first, in one step, so that no lab uses half of it.
pub(super) fn remove_cache_entry(dir: &Path, manifest_file_name: &str) -> io::Result<()> {
    fs::remove_file(dir.join(manifest_file_name))?;
    remove_tree(dir)
}

/// Removes a directory with its contents; succeeds if it is gone. Links in it are removed, never followed.
pub(super) fn remove_tree(dir: &Path) -> io::Result<()> {
    ignore_not_found(fs::remove_dir_all(dir))
}

pub(super) fn ignore_not_found(removal: io::Result<()>) -> io::Result<()> {
    match removal {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_path_cannot_escape_its_directory() {
        let node = NodeDirs::in_lab_dir(Path::new("/lab"), &"s1".parse().expect("a name"));
        let data = |name: &str| node.resolve(&NodePath::Data(name.to_owned()));
        assert_eq!(
            data("conf.d/a.conf"),
            Some(PathBuf::from("/lab/nodes/s1/data/conf.d/a.conf"))
        );
        for name in ["", "/etc/passwd", "../private/passfile", "a//b", "."] {
            assert_eq!(data(name), None, "{name}");
        }
    }

    #[test]
    fn lab_file_is_valid_only_in_its_own_directory() {
        let parent = tempfile::tempdir().expect("a directory");
        let here = parent.path().join("here");
        let copy = parent.path().join("copy");
        for dir in [&here, &copy] {
            create_dir(dir, 0o700).expect("created");
        }

        let _lock = LabFile::write(&owner::this_process_as_owner("00000000"), &here).expect("written");
        fs::copy(here.join(LAB_FILE), copy.join(LAB_FILE)).expect("copied");
        assert!(LabFile::read(&here).is_some());
        assert_eq!(LabFile::read(&copy), None);
        fs::set_permissions(&here, Permissions::from_mode(0o777)).expect("opened");
        assert_eq!(LabFile::read(&here), None, "any user could have written it");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn lock_shows_whether_an_owner_in_another_container_runs() {
        let dir = tempfile::tempdir().expect("a directory");
        let owner = Owner {
            pid: -1,
            pid_ns: "pid:[1]".to_owned(),
            ..owner::this_process_as_owner("00000000")
        };
        let lock = LabFile::write(&owner, dir.path()).expect("written");
        let file = LabFile::read(dir.path()).expect("read");
        assert!(file.has_live_owner());

        // Closing isn't enough while another test's child holds a copy of the descriptor.
        let DirLock { _dir: locked } = lock;
        locked.unlock().expect("unlocked");
        assert!(!file.has_live_owner());

        let of_earlier_release = LabFile {
            is_locked: false,
            ..file
        };
        assert_eq!(of_earlier_release.has_live_owner(), owner::is_alive(&owner));
    }

    #[test]
    fn inaccessible_ancestor_is_detected() {
        let account = OsUser::current_or_unprivileged().expect("an account");
        let dir = tempfile::tempdir().expect("a directory");
        let below = dir.path().join("not/there/yet");
        for (mode, open) in [(0o711, true), (0o700, !account.drops_privileges())] {
            fs::set_permissions(dir.path(), Permissions::from_mode(mode)).expect("set");
            assert_eq!(
                can_traverse_path(&below, &account).expect("looked at"),
                open,
                "{mode:o}"
            );
        }
    }

    #[test]
    fn only_plain_paths_are_safe_without_quotes() {
        assert!(is_safe_unquoted(Path::new("/home/ann-2/.local/state/re_plab")));
        for name in [
            "my state", "a*", "a?", "[a]", "José", "a\tb", "a\nb", "it's", "a:b", "a,b", "100%f", "$a", "a\\b",
        ] {
            assert!(!is_safe_unquoted(&Path::new("/home").join(name)), "{name}");
        }
    }

    #[test]
    fn link_is_resolved_above_a_missing_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let target = resolve_symlinks(dir.path()).join("my state");
        fs::create_dir(&target).expect("created");
        std::os::unix::fs::symlink(&target, dir.path().join("plain")).expect("linked");
        assert_eq!(
            resolve_symlinks(&dir.path().join("plain/not/yet")),
            target.join("not/yet")
        );
    }

    #[test]
    fn symlink_is_replaced_not_followed() {
        let dir = tempfile::tempdir().expect("a directory");
        let target = dir.path().join("target");
        let link = dir.path().join("link");
        fs::write(&target, "precious").expect("written");
        std::os::unix::fs::symlink(&target, &link).expect("linked");
        write_atomic(&link, b"new", 0o600, None).expect("written");
        assert_eq!(fs::read_to_string(target).expect("read"), "precious");
        assert_eq!(fs::read_to_string(link).expect("read"), "new");
    }
}
