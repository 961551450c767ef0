//! Remembers that a pull has failed, so that the next labs don't wait for it again.

use std::fs;
use std::time::Duration;

use color_eyre::eyre::Result;

use crate::app::{files, paths};

/// An empty file in the state directory. Its modification time is that of the failure.
const FILE: &str = "pull-failed";
/// It outlasts a class, but the next day the laptop may be on a better network.
const RETRY_AFTER: Duration = Duration::from_hours(12);

pub(crate) fn is_recent() -> bool {
    age().is_ok_and(|age| age < RETRY_AFTER)
}

fn age() -> Result<Duration> {
    let failed_at = fs::metadata(paths::xdg_base_dirs()?.state.join(FILE))?.modified()?;
    // The clock may have stepped back since then.
    Ok(failed_at.elapsed().unwrap_or_else(|ahead| ahead.duration()))
}

/// Fails if the state directory isn't writable.
pub(super) fn record() -> Result<()> {
    let dir = paths::xdg_base_dirs()?.state;
    fs::create_dir_all(&dir)?;
    Ok(fs::write(dir.join(FILE), "")?)
}

/// Lets the next lab try again. Fails if the state directory isn't writable.
pub(crate) fn forget() -> Result<()> {
    Ok(files::remove_if_exists(&paths::xdg_base_dirs()?.state.join(FILE))?)
}
