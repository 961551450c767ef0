//! Small helpers for files.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use replab_scenario::regular_file;

use crate::app::paths;

/// Reads a regular file. For any other file type, the error names it.
pub(super) fn read_regular_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    regular_file::open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Replaces the file in one step with a new one, which has the default permissions.
pub(super) fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let dir = path
        .parent()
        .filter(|dir| !dir.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let mut file = tempfile::Builder::new()
        .permissions(fs::Permissions::from_mode(0o666))
        .tempfile_in(dir)?;
    file.write_all(bytes)?;
    file.persist(path).map_err(|error| error.error)?;
    Ok(())
}

/// Renames `a.html` to `a.LABEL-1.html`, or to the next free number. Returns the new path.
pub(super) fn move_to_backup(path: &Path, label: &str) -> io::Result<PathBuf> {
    let backup = unused_name(path, label);
    fs::rename(path, &backup)?;
    Ok(backup)
}

/// Copies `a.toml` to `a.backup-1.toml`, or to the next free number, with its permissions. If its folder isn't writable,
/// the copy is in the state directory. Returns the path of the copy.
pub(super) fn copy_to_backup(path: &Path) -> io::Result<PathBuf> {
    let copy_beside = |original: &Path| {
        let backup = unused_name(original, "backup");
        fs::copy(path, &backup).map(|_| backup)
    };

    match copy_beside(path) {
        Err(why) if why.kind() == io::ErrorKind::PermissionDenied => {
            let folder = paths::xdg_base_dirs().map_err(io::Error::other)?.state.join("backups");
            fs::create_dir_all(&folder)?;
            copy_beside(&folder.join(path.file_name().unwrap_or_default()))
        }
        copied => copied,
    }
}

fn unused_name(path: &Path, label: &str) -> PathBuf {
    let extension = path.extension().unwrap_or_default().display();
    let mut names =
        (1..=u32::MAX).map(|n| path.with_extension(format!("{label}-{n}.{extension}").trim_end_matches('.')));
    names
        .find(|name| fs::symlink_metadata(name).is_err())
        .unwrap_or_default()
}

/// Treats an error of this kind as success.
pub(super) fn ignore_error_kind(kind: io::ErrorKind, result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == kind => Ok(()),
        other => other,
    }
}

/// Removes a file, if it exists.
pub(super) fn remove_if_exists(path: &Path) -> io::Result<()> {
    ignore_error_kind(io::ErrorKind::NotFound, fs::remove_file(path))
}
