//! A socket's address holds only about a hundred bytes, and the state directory's path may be longer.

use std::io;
use std::os::unix::fs::symlink;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// A path to a socket that is short enough to bind or connect to. It is valid until it is dropped.
#[derive(Debug)]
pub(crate) struct ShortPath {
    pub path: PathBuf,
    /// Holds a link to the socket's directory, if the socket's own path is too long.
    _link_dir: Option<TempDir>,
}

impl ShortPath {
    /// Fails if the socket's path is too long, and the temporary directory isn't writable or has a long path too.
    pub(crate) fn to(socket: &Path) -> io::Result<Self> {
        let (Some(dir), Some(name), false) = (socket.parent(), socket.file_name(), fits(socket)) else {
            return Ok(Self {
                path: socket.to_owned(),
                _link_dir: None,
            });
        };

        let link_dir = tempfile::Builder::new().prefix("replab-").tempdir()?;
        let link = link_dir.path().join("run");
        symlink(dir, &link)?;

        let path = link.join(name);
        if !fits(&path) {
            return Err(io::Error::other(format!(
                "the path {} is too long for a socket; set XDG_STATE_HOME or TMPDIR to a shorter one",
                socket.display()
            )));
        }
        Ok(Self {
            path,
            _link_dir: Some(link_dir),
        })
    }
}

fn fits(path: &Path) -> bool {
    SocketAddr::from_pathname(path).is_ok()
}
