//! Small helpers for files.

use std::io::{self, Read as _};
use std::path::Path;

use replab_scenario::regular_file;

/// Reads a regular file. For any other file type, the error names it.
pub fn read_regular_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    regular_file::open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Treats an error of this kind as success.
pub fn ignore_error_kind(kind: io::ErrorKind, result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == kind => Ok(()),
        other => other,
    }
}

/// Removes a file, if it exists.
pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    ignore_error_kind(io::ErrorKind::NotFound, std::fs::remove_file(path))
}
