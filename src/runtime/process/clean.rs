//! Finds and removes what labs left on this machine. Without replab's own `lab.json`, nothing is touched.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::directories::{self, LabFile, TEMPLATE_FILE, UNFINISHED_PREFIX};
use super::{ProcessErrorContext, fetch, runtime_error, template, tree};
use crate::{Dirs, Leftover, Result, dir_entry_paths};

/// The directory of a lab whose servers still run.
pub const TREE: &str = "process tree";
/// The directory of a lab without servers, or a template that was never finished.
const FOLDER: &str = "folder";
/// A finished template. Later labs can use it, so only `--all` removes it.
const TEMPLATE: &str = "template";
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Everything that labs with these directories have or left, running or not; templates too.
pub fn list_leftovers(dirs: &Dirs) -> Vec<Leftover> {
    let mut found = Vec::new();
    for dirs in directories::possibly_used_dirs(dirs) {
        let labs = sorted_entries(&directories::labs_dir(&dirs));
        found.extend(labs.iter().filter_map(|dir| leftover_for_lab_dir(dir)));
        found.extend(fetch::list_installations(&dirs));

        let templates = sorted_entries(&directories::templates_dir(&dirs));
        let (unfinished, finished): (Vec<_>, Vec<_>) = templates.iter().partition(|dir| is_unfinished_template(dir));
        found.extend(unfinished.into_iter().filter_map(|dir| leftover_for_lab_dir(dir)));
        found.extend(finished.into_iter().filter_map(|dir| leftover_for_template(dir)));
    }
    found
}

fn sorted_entries(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = dir_entry_paths(dir).collect();
    found.sort();
    found
}

fn is_unfinished_template(dir: &Path) -> bool {
    dir.file_name()
        .is_some_and(|name| name.to_string_lossy().starts_with(UNFINISHED_PREFIX))
}

fn leftover_for_lab_dir(dir: &Path) -> Option<Leftover> {
    let file = LabFile::read(dir)?;
    let servers = data_dirs(dir)
        .iter()
        .filter(|data| !tree::processes_in_data_dir(data).is_empty())
        .count();
    let what = if is_unfinished_template(dir) {
        "unfinished template of lab"
    } else {
        "lab"
    };

    let name = match servers {
        0 => format!("{what} {}", file.owner.lab),
        1 => format!("{what} {} with 1 running server", file.owner.lab),
        many => format!("{what} {} with {many} running servers", file.owner.lab),
    };
    Some(file.into_leftover(if servers > 0 { TREE } else { FOLDER }, name))
}

fn leftover_for_template(dir: &Path) -> Option<Leftover> {
    Some(Leftover::shared_cache_entry(
        TEMPLATE,
        dir.to_string_lossy().into_owned(),
        template::describe_cached_template(dir)?,
    ))
}

/// Every data directory in a lab's directory: those of nodes, of the trash, or of an unfinished template.
fn data_dirs(lab_dir: &Path) -> Vec<PathBuf> {
    let nodes = ["nodes", "trash"]
        .into_iter()
        .flat_map(|part| sorted_entries(&lab_dir.join(part)));
    nodes
        .chain([lab_dir.to_owned()])
        .map(|node| node.join("data"))
        .filter(|data| data.is_dir())
        .collect()
}

/// Removes a leftover after checking it again: it must still be as listed, with the same owner, and an owner that was
/// gone must not run.
pub fn remove(leftover: &Leftover) -> Result<()> {
    let dir = Path::new(&leftover.id);
    let what = format!("remove {}", leftover.name);
    if !dir.exists() {
        return Ok(());
    }
    if leftover.kind == fetch::PROGRAMS {
        return fetch::remove_installation(dir);
    }
    if leftover.kind == TEMPLATE {
        return remove_template(dir, what);
    }

    let lab_file = LabFile::read(dir)
        .ok_or_else(|| runtime_error(&what, "it isn't a replab directory, or belongs to another user"))?;
    if Some(&lab_file.owner) != leftover.owner.as_ref() {
        return Err(runtime_error(what, "it now belongs to another lab").with_hint("list again"));
    }
    if lab_file.has_live_owner() && !leftover.alive {
        return Err(runtime_error(what, "its owner is still running").with_hint("quit that replab first"));
    }
    if fetch::is_download_in_progress(dir) {
        return Err(
            runtime_error(what, "a package manager is still writing there").with_hint("try again when it has finished")
        );
    }

    remove_lab_dir(dir)
}

fn remove_template(dir: &Path, operation: String) -> Result<()> {
    if template::describe_cached_template(dir).is_none() {
        return Err(runtime_error(
            operation,
            "it isn't a replab template, or belongs to another user",
        ));
    }
    directories::remove_cache_entry(dir, TEMPLATE_FILE).failed(operation)
}

/// Kills the processes in a lab's directory and removes it; succeeds if it is gone.
pub(crate) fn remove_lab_dir(lab: &Path) -> Result<()> {
    let what = format!("remove {}", lab.display());
    if !lab.exists() {
        return Ok(());
    }
    if LabFile::read(lab).is_none() {
        return Err(runtime_error(what, "it has no lab.json of ours"));
    }

    for data in data_dirs(lab).into_iter().chain(tree::working_dirs_below(lab)) {
        tree::quit_to_release_resources(&data);
        if !tree::try_kill_all(&data, KILL_TIMEOUT) {
            return Err(runtime_error(
                what,
                format!("processes in {} are still there", data.display()),
            ));
        }
        tree::release_shared_memory(&data);
    }

    directories::remove_lab_still_in_use(lab).failed(what)
}
