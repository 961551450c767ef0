//! Finds and removes the working directories that killed image builds left, up to 1 GB each.
//! The recipe and all its child processes hold a lock for each image, so a directory whose lock is free belongs to no running build.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::failure::{Failed as _, plain};
use crate::runtime::{Leftover, Result, entries, is_own_folder};

/// The kind of these leftovers.
pub const BUILD: &str = "image build";
/// Prefix of the directories' names. The image's name follows as the recipe writes it, a dot, and `mktemp`'s random characters.
const BEGIN: &str = "replab-image.";
const RANDOM: usize = 8;
const LOCKS: &str = "/run/replab-image";
/// The recipe's working directory unless TMPDIR is set.
const USUAL: &str = "/var/tmp";

/// The directories of this user's builds that no longer run.
pub fn abandoned_builds() -> Vec<Leftover> {
    let mut named = vec![PathBuf::from(USUAL)];
    named.extend(std::env::var_os("TMPDIR").map(PathBuf::from).filter(|place| place.is_absolute()));
    let mut places: Vec<PathBuf> = named.iter().filter_map(|place| fs::canonicalize(place).ok()).collect();
    places.sort();
    places.dedup();
    let folders = places.iter().flat_map(|place| entries(place)).filter(|folder| is_ours(folder));
    let over = folders.filter(|folder| matches!(lock_of(Path::new(LOCKS), folder), Ok(Lock::Free(_))));
    over.map(|folder| Leftover::abandoned(BUILD, &folder)).collect()
}

/// Removes one after checking it again, while no build of that image can start.
pub fn remove_build(left: &Leftover) -> Result<()> {
    let (folder, what) = (Path::new(&left.id), format!("remove {}", left.name));
    if fs::symlink_metadata(folder).is_err_and(|e| e.kind() == ErrorKind::NotFound) {
        return Ok(());
    }
    if !is_ours(folder) {
        return Err(plain(what, "it isn't an image build's directory, or not this user's"));
    }
    let Lock::Free(lock) = lock_of(Path::new(LOCKS), folder).failed(&what)? else {
        return Err(plain(what, "a build of this image is in progress"));
    };
    unmount_below(folder).failed(&what)?;
    fs::remove_dir_all(folder).failed(&what)?;
    drop(lock);
    Ok(())
}

fn is_ours(folder: &Path) -> bool {
    image_of(folder).is_some() && is_own_folder(folder)
}

fn image_of(folder: &Path) -> Option<&str> {
    let (image, random) = folder.file_name()?.to_str()?.strip_prefix(BEGIN)?.rsplit_once('.')?;
    let plain = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    (!image.is_empty() && plain(image) && random.len() == RANDOM && plain(random)).then_some(image)
}

enum Lock {
    /// No build can run while this file is held. None if there never was a lock.
    Free(Option<File>),
    Taken,
}

fn lock_of(locks: &Path, folder: &Path) -> io::Result<Lock> {
    let file = match File::open(locks.join(format!("{}.lock", image_of(folder).unwrap_or_default()))) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Lock::Free(None)),
        file => file?,
    };
    match file.try_lock() {
        Ok(()) => Ok(Lock::Free(Some(file))),
        Err(TryLockError::WouldBlock) => Ok(Lock::Taken),
        Err(TryLockError::Error(e)) => Err(e),
    }
}

/// A killed build may have left file systems of this machine mounted in its directory: nothing in those may be deleted.
fn unmount_below(folder: &Path) -> io::Result<()> {
    for mounted in mounted_below(folder) {
        Command::new("umount").arg("-l").arg(mounted).status()?;
    }
    let left = mounted_below(folder);
    if left.is_empty() { Ok(()) } else { Err(io::Error::other(format!("{} is still mounted", left.join(", ")))) }
}

/// The innermost mount comes first.
fn mounted_below(folder: &Path) -> Vec<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().rev().filter_map(|line| line.split(' ').nth(1));
    points.filter(|point| Path::new(point).starts_with(folder)).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_the_recipe_count() {
        let image = |name: &str| image_of(&Path::new("/var/tmp").join(name)).map(str::to_owned);
        assert_eq!(image("replab-image.replab_postgres_18.a1B2c3D4").as_deref(), Some("replab_postgres_18"));
        for name in
            ["replab-image.x", "replab-image..a1B2c3D4", "replab-image.x.short", "replab-image.a b.a1B2c3D4", "x"]
        {
            assert_eq!(image(name), None, "{name}");
        }
    }

    #[test]
    fn a_build_that_goes_on_has_its_lock() {
        let locks = tempfile::tempdir().expect("a directory");
        let folder = Path::new("/var/tmp/replab-image.x_1.a1B2c3D4");
        assert!(matches!(lock_of(locks.path(), folder), Ok(Lock::Free(None))), "there never was a build");
        let file = File::create(locks.path().join("x_1.lock")).expect("a lock");
        assert!(matches!(lock_of(locks.path(), folder), Ok(Lock::Free(Some(_)))), "nobody has it");
        file.lock().expect("locked");
        assert!(matches!(lock_of(locks.path(), folder), Ok(Lock::Taken)), "a build has it");
    }
}
