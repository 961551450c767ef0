//! Reads and writes the small files of a node: settings, signal files, passfiles.
//! Links are never followed: the data directory belongs to the servers' user, and SQL can write there.

use std::fs::OpenOptions;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

use super::directories::write_atomic;
use super::node::ProcessNode;
use super::{ProcessErrorContext, run_blocking, runtime_error};
use crate::{NodeFile, NodePath, Result};

/// Larger files are cut.
const MAX_READ_BYTES: u64 = 4 * 1024 * 1024;

impl ProcessNode {
    /// Writes these files, each atomically.
    pub(super) async fn write_files(&self, files: &[NodeFile]) -> Result<()> {
        if files.is_empty() {
            return Ok(());
        }

        let with_paths = files.iter().map(|file| Ok((self.path(&file.path)?, file.text.clone())));
        let files = with_paths.collect::<Result<Vec<_>>>()?;
        let account = self.machine.account;
        let write_all = move || {
            for (path, text) in files {
                let what = format!("write {}", path.display());
                refuse_symlinked_parent(&path).failed(&what)?;
                write_atomic(&path, text.as_bytes(), 0o600, Some(&account)).failed(what)?;
            }
            Ok(())
        };

        run_blocking(&format!("write files on {}", self.name), write_all).await?
    }

    /// Reads a file; None if it doesn't exist.
    pub(super) async fn read(&self, node_path: &NodePath) -> Result<Option<String>> {
        let path = self.path(node_path)?;
        let what = format!("read {}", path.display());
        let read = move || read_without_following_links(&path);

        match run_blocking(&format!("read a file on {}", self.name), read).await? {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            text => text.map(Some).failed(what),
        }
    }

    fn path(&self, node_path: &NodePath) -> Result<PathBuf> {
        let outside = || {
            runtime_error(
                format!("find {node_path:?} on {}", self.name),
                "the path is outside the node's directory",
            )
        };
        self.dirs.resolve(node_path).ok_or_else(outside)
    }
}

fn read_without_following_links(path: &Path) -> io::Result<String> {
    refuse_symlinked_parent(path)?;
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("not a plain file"));
    }
    let mut bytes = Vec::new();
    file.take(MAX_READ_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// No directory between the data directory and the file may be a link either.
fn refuse_symlinked_parent(path: &Path) -> io::Result<()> {
    let real = path.parent().map(Path::canonicalize).transpose()?;
    if real.as_deref() == path.parent() {
        Ok(())
    } else {
        Err(io::Error::other("a link is in the way"))
    }
}
