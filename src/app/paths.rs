//! The locations of this user's files.

use std::path::PathBuf;

use color_eyre::eyre::{Result, WrapErr as _};
use etcetera::BaseStrategy as _;
use replab_runtime::Dirs;

/// replab's directories below this user's XDG base directories. No home directory is needed if `XDG_CACHE_HOME` and
/// `XDG_STATE_HOME` are both set.
pub fn xdg_base_dirs() -> Result<Dirs> {
    let path_in_variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };

    let (cache, state) = match (path_in_variable("XDG_CACHE_HOME"), path_in_variable("XDG_STATE_HOME")) {
        (Some(cache), Some(state)) => (cache, state),
        _ => {
            let base = etcetera::choose_base_strategy()
                .wrap_err("can't find the home directory: set HOME, or XDG_CACHE_HOME and XDG_STATE_HOME")?;
            (base.cache_dir(), base.state_dir().unwrap_or_else(|| base.data_dir()))
        }
    };

    Ok(Dirs {
        cache: cache.join("replab"),
        state: state.join("replab"),
    })
}

/// The directory for the passwords of kept labs.
pub(crate) fn kept_labs_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("kept"))
}

/// The directory for the sockets of running labs.
pub(crate) fn sockets_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("run"))
}

/// The directory for the rows that repairs have discarded.
pub(crate) fn dumps_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("dumps"))
}

/// The directory for the output of examined programs.
pub(crate) fn exam_outputs_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("exams"))
}

/// The directory for recordings made without `--record`.
pub(crate) fn recordings_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("recordings"))
}
