//! The part of a program's environment that comes from this machine: the user's own variables, and the path to
//! PostgreSQL's client programs.

use std::env;
use std::path::{Path, PathBuf};

use tokio::process::Command;

use crate::app::setup;

/// Variables that the user may have set, and that would lead to another server.
const CONFLICTING_VARIABLES: [&str; 5] = ["PGPASSWORD", "PGHOSTADDR", "PGSERVICE", "PGSSLMODE", "PGOPTIONS"];
/// The values of `PGSSLMODE` that work with a server without TLS.
const PLAIN_SSL_MODES: [&str; 3] = ["disable", "allow", "prefer"];
/// Where Debian's `pg_wrapper` looks for the programs that it stands for.
const DEBIAN_VERSIONS_DIR: &str = "/usr/lib/postgresql";

/// The user's `PGSSLMODE`, if the lab's servers can satisfy it.
pub(crate) fn usable_ssl_mode() -> Option<String> {
    env::var("PGSSLMODE")
        .ok()
        .filter(|mode| PLAIN_SSL_MODES.contains(&mode.as_str()))
}

/// The user's `PGOPTIONS`, for a cluster that serves only the user's program.
pub(crate) fn user_options() -> Option<(String, String)> {
    Some(("PGOPTIONS".to_owned(), env::var("PGOPTIONS").ok()?))
}

/// The user's variables that a program must not inherit.
pub(super) fn conflicting_variables() -> Vec<&'static str> {
    CONFLICTING_VARIABLES
        .into_iter()
        .filter(|name| *name != "PGSSLMODE" || usable_ssl_mode().is_none())
        .collect()
}

/// Builds a command with these variables, and with PostgreSQL's client programs on its `PATH`.
///
/// The programs in `server_bin_dir` take precedence over the user's: pg_dump refuses a server that is newer than
/// itself.
pub(crate) fn command(argv: &[String], variables: &[(String, String)], server_bin_dir: Option<&Path>) -> Command {
    let mut command = Command::new(&argv[0]);
    for name in conflicting_variables() {
        command.env_remove(name);
    }

    command
        .args(&argv[1..])
        .envs(variables.iter().cloned())
        .kill_on_drop(true);

    let mut path: Vec<PathBuf> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let clients_dir = match server_bin_dir {
        Some(dir) => Some(dir.to_owned()),
        None => setup::client_programs().map(|programs| programs.dir().to_owned()),
    };
    if let Some(dir) = clients_dir {
        let is_client = !argv[0].contains('/') && dir.join(&argv[0]).is_file();
        // Any other program may be a script that calls psql.
        let client = if is_client { &argv[0] } else { "psql" };
        let found = path.iter().position(|other| other.join(client).is_file());
        let replaced = found.filter(|at| server_bin_dir.is_some() || is_empty_wrapper(&path[*at], client));
        if found.is_none() || replaced.is_some() {
            command.envs(setup::client_environment(&dir, is_client));
        }

        // Not at the front: the directory may have other programs too, such as a python.
        path.insert(replaced.unwrap_or(path.len()), dir);
    }

    if let Ok(path) = env::join_paths(path) {
        command.env("PATH", path);
    }
    command
}

/// Lets a command from [`command`] call `replab`, even if that isn't installed.
pub(crate) fn append_replab_to_path(command: &mut Command) {
    let path = command
        .as_std()
        .get_envs()
        .find(|(name, _)| *name == "PATH")
        .and_then(|(_, value)| value);
    let mut dirs: Vec<PathBuf> = env::split_paths(path.unwrap_or_default()).collect();
    if let Ok(replab) = env::current_exe()
        && let Some(replab_dir) = replab.parent()
    {
        dirs.push(replab_dir.to_owned());
    }

    if let Ok(path) = env::join_paths(dirs) {
        command.env("PATH", path);
    }
}

/// Whether a program is Debian's wrapper, and no installed package has the real one.
fn is_empty_wrapper(dir: &Path, program: &str) -> bool {
    let is_wrapper = dir
        .join(program)
        .canonicalize()
        .is_ok_and(|real| real.ends_with("pg_wrapper"));
    if !is_wrapper {
        return false;
    }

    let Ok(versions) = std::fs::read_dir(DEBIAN_VERSIONS_DIR) else {
        return true;
    };
    !versions
        .flatten()
        .any(|version| version.path().join("bin").join(program).is_file())
}
