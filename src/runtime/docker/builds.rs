//! Finds and removes the working directories that killed image builds left, up to 1 GB each. The recipe and all its
//! child processes hold a lock for each image, so a directory whose lock is free belongs to no running build.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::failure::{ErrorContext as _, runtime_error};
use crate::{Leftover, Result, dir_entry_paths, is_own_dir};

/// The kind of these leftovers.
pub const BUILD: &str = "image build";
/// Prefix of the directories' names. The image's name follows as the recipe writes it, a dot, and `mktemp`'s random
/// characters.
const PREFIX: &str = "replab-image.";
const SUFFIX_LEN: usize = 8;
const LOCKS: &str = "/run/replab-image";
/// The recipe's working directory unless TMPDIR is set.
const DEFAULT_TMPDIR: &str = "/var/tmp";

/// The directories of this user's builds that no longer run.
pub fn abandoned_builds() -> Vec<Leftover> {
    let mut named = vec![PathBuf::from(DEFAULT_TMPDIR)];
    if let Some(tmpdir) = std::env::var_os("TMPDIR").map(PathBuf::from)
        && tmpdir.is_absolute()
    {
        named.push(tmpdir);
    }

    let mut parents: Vec<PathBuf> = named
        .iter()
        .filter_map(|parent| fs::canonicalize(parent).ok())
        .collect();
    parents.sort();
    parents.dedup();

    let dirs = parents
        .iter()
        .flat_map(|parent| dir_entry_paths(parent))
        .filter(|dir| is_own_build_dir(dir));
    let finished = dirs.filter(|dir| matches!(try_lock_build(Path::new(LOCKS), dir), Ok(BuildLock::Free(_))));
    finished.map(|dir| Leftover::abandoned_dir(BUILD, &dir)).collect()
}

/// Removes a directory that [`abandoned_builds`] listed. Checks it again first, and holds the lock meanwhile, so that
/// no build of that image can start.
pub fn remove_build(leftover: &Leftover) -> Result<()> {
    let dir = Path::new(&leftover.id);
    let what = format!("remove {}", leftover.name);
    if fs::symlink_metadata(dir).is_err_and(|e| e.kind() == ErrorKind::NotFound) {
        return Ok(());
    }

    if !is_own_build_dir(dir) {
        return Err(runtime_error(
            what,
            "it isn't an image build directory, or belongs to another user",
        ));
    }

    let BuildLock::Free(lock) = try_lock_build(Path::new(LOCKS), dir).failed(&what)? else {
        return Err(runtime_error(what, "a build of this image is in progress"));
    };

    unmount_below(dir).failed(&what)?;
    fs::remove_dir_all(dir).failed(&what)?;
    drop(lock);
    Ok(())
}

fn is_own_build_dir(dir: &Path) -> bool {
    image_name_of_build_dir(dir).is_some() && is_own_dir(dir)
}

fn image_name_of_build_dir(dir: &Path) -> Option<&str> {
    let (image, random) = dir.file_name()?.to_str()?.strip_prefix(PREFIX)?.rsplit_once('.')?;
    let is_plain = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let is_image_name = !image.is_empty() && is_plain(image);
    let is_random_suffix = random.len() == SUFFIX_LEN && is_plain(random);
    (is_image_name && is_random_suffix).then_some(image)
}

enum BuildLock {
    /// No build can run while this file is held. None if there never was a lock.
    Free(Option<File>),
    Held,
}

/// Tries to take the lock of the image that is built in `dir`.
fn try_lock_build(locks_dir: &Path, dir: &Path) -> io::Result<BuildLock> {
    let image = image_name_of_build_dir(dir).unwrap_or_default();
    let file = match File::open(locks_dir.join(format!("{image}.lock"))) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(BuildLock::Free(None)),
        file => file?,
    };

    match file.try_lock() {
        Ok(()) => Ok(BuildLock::Free(Some(file))),
        Err(TryLockError::WouldBlock) => Ok(BuildLock::Held),
        Err(TryLockError::Error(e)) => Err(e),
    }
}

/// A killed build may have left file systems of this machine mounted in its directory: nothing in those may be deleted.
fn unmount_below(dir: &Path) -> io::Result<()> {
    for mounted in mount_points_under(dir) {
        Command::new("umount").arg("-l").arg(mounted).status()?;
    }

    let left = mount_points_under(dir);
    if left.is_empty() {
        Ok(())
    } else {
        Err(io::Error::other(format!("{} is still mounted", left.join(", "))))
    }
}

/// The innermost mount comes first.
fn mount_points_under(dir: &Path) -> Vec<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().rev().filter_map(|line| line.split(' ').nth(1));
    points
        .filter(|point| Path::new(point).starts_with(dir))
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recipe_directory_names_match() {
        let image = |name: &str| image_name_of_build_dir(&Path::new("/var/tmp").join(name)).map(str::to_owned);
        assert_eq!(
            image("replab-image.replab_postgres_18.a1B2c3D4").as_deref(),
            Some("replab_postgres_18")
        );
        for name in [
            "replab-image.x",
            "replab-image..a1B2c3D4",
            "replab-image.x.short",
            "replab-image.a b.a1B2c3D4",
            "x",
        ] {
            assert_eq!(image(name), None, "{name}");
        }
    }

    #[test]
    fn running_build_holds_its_lock() {
        let locks = tempfile::tempdir().expect("a directory");
        let dir = Path::new("/var/tmp/replab-image.x_1.a1B2c3D4");
        assert!(
            matches!(try_lock_build(locks.path(), dir), Ok(BuildLock::Free(None))),
            "there never was a build"
        );
        let file = File::create(locks.path().join("x_1.lock")).expect("a lock");
        assert!(
            matches!(try_lock_build(locks.path(), dir), Ok(BuildLock::Free(Some(_)))),
            "the lock is free"
        );
        file.lock().expect("locked");
        assert!(
            matches!(try_lock_build(locks.path(), dir), Ok(BuildLock::Held)),
            "a build has it"
        );
    }
}
