//! Copies a data directory as fast as the file system can.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::directories::create_private_dir;
use super::os_user::OsUser;

/// Files that mean something only to the next start in the same directory.
const SKIPPED: [&str; 2] = ["postmaster.pid", "postmaster.opts"];

/// The size of a directory: its number of plain files and their bytes, enough to notice that files were removed or cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DirSize {
    pub files: u64,
    pub bytes: u64,
}

impl DirSize {
    fn add(&mut self, other: Self) {
        self.files += other.files;
        self.bytes += other.bytes;
    }
}

/// Copies `from` to `to`, which must not exist. Blocks are shared if the file system can do that, but
/// never hard links: PostgreSQL writes into its files.
pub(super) fn copy_tree(from: &Path, to: &Path, account: &OsUser) -> io::Result<DirSize> {
    let mut size = DirSize::default();
    create_private_dir(to, account)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let name = entry.file_name();
        let source = entry.path();
        let target = to.join(&name);
        let kind = entry.file_type()?;
        if SKIPPED.iter().any(|skipped| name == *skipped) {
            continue;
        }

        if kind.is_dir() {
            size.add(copy_tree(&source, &target, account)?);
        } else if kind.is_file() {
            size.add(DirSize {
                files: 1,
                bytes: copy_file(&source, &target, account)?,
            });
        } else {
            return Err(io::Error::other(format!(
                "{} is neither a file nor a directory",
                source.display()
            )));
        }
    }
    Ok(size)
}

/// `io::copy` between files uses `copy_file_range`, which shares blocks where it can.
fn copy_file(from: &Path, to: &Path, account: &OsUser) -> io::Result<u64> {
    let mut source = File::open(from)?;
    let mut target = OpenOptions::new().write(true).create_new(true).mode(0o600).open(to)?;
    account.chown(&target)?;
    io::copy(&mut source, &mut target)
}

pub(super) fn size_of(dir: &Path) -> io::Result<DirSize> {
    let mut size = DirSize::default();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            size.add(size_of(&entry.path())?);
        } else {
            size.add(DirSize {
                files: 1,
                bytes: entry.metadata()?.len(),
            });
        }
    }
    Ok(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_skips_lock_file() {
        let above = tempfile::tempdir().expect("a directory");
        let from = above.path().join("from");
        let to = above.path().join("to");
        fs::create_dir_all(from.join("base/1")).expect("created");
        fs::write(from.join("base/1/112"), vec![7; 20_000]).expect("written");
        fs::write(from.join("postmaster.pid"), "1").expect("written");
        let copied = copy_tree(&from, &to, &OsUser::current_or_unprivileged().expect("an account")).expect("copied");
        assert_eq!(
            copied,
            DirSize {
                files: 1,
                bytes: 20_000
            }
        );

        assert_eq!(
            size_of(&to).expect("counted"),
            DirSize {
                files: 1,
                bytes: 20_000
            }
        );
        fs::write(to.join("base/1/112"), "changed").expect("written");
        assert_eq!(
            fs::read(from.join("base/1/112")).expect("read").len(),
            20_000,
            "the two are separate files"
        );
    }
}
