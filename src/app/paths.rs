//! The locations of this user's files.

use std::path::PathBuf;

use color_eyre::eyre::{Result, WrapErr as _};
use etcetera::BaseStrategy as _;

use crate::runtime::Dirs;

/// This user's XDG base directories. No home directory is needed if both variables are set.
pub fn xdg_base_dirs() -> Result<Dirs> {
    let named = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let (cache, state) = match (named("XDG_CACHE_HOME"), named("XDG_STATE_HOME")) {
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
pub fn kept_labs_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("kept"))
}

/// The directory for the sockets of running labs.
pub fn sockets_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("run"))
}

/// The directory for the output of examined programs.
pub fn exam_outputs_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("exams"))
}

/// The directory for recordings made without `--record`.
pub fn recordings_dir() -> Result<PathBuf> {
    Ok(xdg_base_dirs()?.state.join("recordings"))
}
