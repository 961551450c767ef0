//! Small helpers for files.

use std::io::{self, Read as _};
use std::path::Path;

use crate::scenario::regular_file;

/// The bytes of a regular file; the error says what else it is.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    regular_file::open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Takes an error of this kind for a success.
pub fn ignoring(kind: io::ErrorKind, done: io::Result<()>) -> io::Result<()> {
    done.or_else(|error| if error.kind() == kind { Ok(()) } else { Err(error) })
}

/// Removes a file, unless it is gone already.
pub fn remove(path: &Path) -> io::Result<()> {
    ignoring(io::ErrorKind::NotFound, std::fs::remove_file(path))
}
