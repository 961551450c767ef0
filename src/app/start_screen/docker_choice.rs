//! Remembers whether the user has asked for Docker nodes on the start screen.

use std::fs;

use color_eyre::eyre::{Result, WrapErr as _};

use crate::app::setup::failed_pull;
use crate::app::{files, paths};

/// This empty file exists in the state directory while the user prefers Docker.
const FILE: &str = "prefer-docker";

/// After a failed pull the choice is suspended, so that the start screen offers it again.
pub(super) fn load() -> bool {
    !failed_pull::is_recent() && paths::xdg_base_dirs().is_ok_and(|dirs| dirs.state.join(FILE).exists())
}

pub(super) fn save(prefers_docker: bool) -> Result<()> {
    failed_pull::forget()?;
    let dir = paths::xdg_base_dirs()?.state;
    let file = dir.join(FILE);
    let saved = if prefers_docker {
        fs::create_dir_all(&dir).and_then(|()| fs::write(&file, ""))
    } else {
        files::remove_if_exists(&file)
    };
    saved.wrap_err_with(|| format!("can't save your choice in {}", dir.display()))
}
