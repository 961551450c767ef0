//! The file that gets everything that an examined program prints.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// How many files of earlier exams stay.
const RETAINED_COUNT: usize = 19;

/// Creates an empty file in `dir` that only this user can read, and removes the oldest ones.
pub(crate) fn create_output_file(dir: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(dir)?;
    let mut earlier: Vec<PathBuf> = fs::read_dir(dir)?.flatten().map(|entry| entry.path()).collect();
    earlier.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    earlier.sort_by_cached_key(|path| fs::metadata(path).and_then(|file| file.modified()).ok());

    for path in earlier.iter().rev().skip(RETAINED_COUNT) {
        // Another exam may have removed it.
        let _ = fs::remove_file(path);
    }

    let path = dir.join(format!(
        "{}-{}.log",
        jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S"),
        std::process::id()
    ));
    File::options().append(true).create(true).mode(0o600).open(&path)?;
    Ok(path)
}
