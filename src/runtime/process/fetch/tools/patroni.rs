//! Checks that an installed Patroni can use etcd. Its version alone doesn't show that.

use std::fs;
use std::path::{Path, PathBuf};

use super::{InstalledTool, Tool, as_servers_user};
use crate::Dirs;

/// The error says why this Patroni can't run a lab, as in "lacks its driver".
pub(super) fn validate(patroni: &InstalledTool, dirs: &Dirs) -> Result<(), String> {
    if has_etcd_driver(&patroni.program) == Some(false) {
        return Err("is missing its etcd driver (the python3-etcd package, or pip's patroni[etcd3])".to_owned());
    }
    if logs_in_to_list_members(&patroni.numbers()) {
        return Ok(());
    }

    match Tool::Etcd.find(dirs) {
        Some(etcd) if !requires_login_to_list_members(&etcd.numbers()) => Ok(()),
        _ => Err(format!(
            "has version {}, but a current etcd needs 4.1.1",
            patroni.version
        )),
    }
}

/// None if its Python can't be found.
fn has_etcd_driver(program: &Path) -> Option<bool> {
    let mut python = as_servers_user(&python_of(program)?)?;
    let output = python.args(["-c", "import patroni.dcs.etcd3"]).output().ok()?;
    Some(output.status.success())
}

/// The Python that a script names in its first line, or else the one next to it, as in a virtual environment.
fn python_of(program: &Path) -> Option<PathBuf> {
    let script = fs::read_to_string(program).ok()?;
    let interpreter = script.lines().next()?.strip_prefix("#!")?;
    match interpreter.split_whitespace().find(|word| word.contains("python")) {
        Some(python) => Some(python.into()),
        None => Some(fs::canonicalize(program).ok()?.with_file_name("python3")),
    }
}

/// These versions and those of etcd below are from Patroni's release notes for 4.0.8 and 4.1.1.
fn logs_in_to_list_members(patroni_version: &[u32]) -> bool {
    !matches!(patroni_version, [4, 0, 0..8] | [4, 1, 0])
}

fn requires_login_to_list_members(etcd_version: &[u32]) -> bool {
    !matches!(etcd_version, [3, 4, 0..42] | [3, 5, 0..28] | [3, 6, 0..9])
}
