//! Finds and removes what labs left on this machine. Without replab's own `lab.json`, nothing is touched.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::directories::{self, LabFile, TEMPLATE_FILE, UNFINISHED_PREFIX};
use super::{ProcessErrorContext, failed, fetch, template, tree};
use crate::runtime::{Dirs, Leftover, Result, entries, owner};

/// The directory of a lab whose servers still run.
const TREE: &str = "process tree";
/// The directory of a lab without servers, or a template that was never finished.
const FOLDER: &str = "folder";
/// A finished template. Later labs can use it, so only `--all` removes it.
const TEMPLATE: &str = "template";
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Everything that labs with these directories have or left, running or not; templates too.
pub fn leftovers(dirs: &Dirs) -> Vec<Leftover> {
    let mut found = Vec::new();
    for dirs in directories::candidates(dirs) {
        found.extend(sorted_entries(&directories::labs(&dirs)).iter().filter_map(|dir| lab(dir)));
        found.extend(fetch::leftovers(&dirs));
        let templates = sorted_entries(&directories::templates(&dirs));
        let (unfinished, finished): (Vec<_>, Vec<_>) = templates.iter().partition(|dir| is_unfinished(dir));
        found.extend(unfinished.into_iter().filter_map(|dir| lab(dir)));
        found.extend(finished.into_iter().filter_map(|dir| finished_template(dir)));
    }
    found
}

fn sorted_entries(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = entries(dir).collect();
    found.sort();
    found
}

fn is_unfinished(dir: &Path) -> bool {
    dir.file_name().is_some_and(|name| name.to_string_lossy().starts_with(UNFINISHED_PREFIX))
}

fn lab(dir: &Path) -> Option<Leftover> {
    let file = LabFile::read(dir)?;
    let servers = data_dirs(dir).iter().filter(|data| !tree::of(data).is_empty()).count();
    let what = if is_unfinished(dir) { "unfinished template of lab" } else { "lab" };
    let name = match servers {
        0 => format!("{what} {}", file.owner.lab),
        1 => format!("{what} {} with 1 running server", file.owner.lab),
        many => format!("{what} {} with {many} running servers", file.owner.lab),
    };
    Some(file.into_leftover(if servers > 0 { TREE } else { FOLDER }, name))
}

fn finished_template(dir: &Path) -> Option<Leftover> {
    Some(Leftover::cached(TEMPLATE, dir.to_string_lossy().into_owned(), template::name_of(dir)?))
}

/// Every data directory in a lab's directory: those of nodes, of the trash, or of an unfinished template.
fn data_dirs(lab: &Path) -> Vec<PathBuf> {
    let nodes = ["nodes", "trash"].into_iter().flat_map(|part| sorted_entries(&lab.join(part)));
    nodes.chain([lab.to_owned()]).map(|node| node.join("data")).filter(|data| data.is_dir()).collect()
}

/// Removes a leftover after checking it again: it must still be as listed, with the same owner, and an owner that was gone must not run.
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
    let now =
        LabFile::read(dir).ok_or_else(|| failed(&what, "it isn't a replab directory, or belongs to another user"))?;
    if Some(&now.owner) != leftover.owner.as_ref() {
        return Err(failed(what, "it belongs to another lab by now").with_hint("list again"));
    }
    if owner::alive(&now.owner) && !leftover.alive {
        return Err(failed(what, "its owner is still running").with_hint("quit that replab first"));
    }
    if fetch::is_in_progress(dir) {
        return Err(failed(what, "a package client still writes there").with_hint("try again when it has ended"));
    }
    remove_lab_dir(dir)
}

fn remove_template(dir: &Path, what: String) -> Result<()> {
    if template::name_of(dir).is_none() {
        return Err(failed(what, "it isn't a replab template, or belongs to another user"));
    }
    directories::remove_cached(dir, TEMPLATE_FILE).failed(what)
}

/// Kills the processes in a lab's directory and removes it; succeeds if it is gone.
pub fn remove_lab_dir(lab: &Path) -> Result<()> {
    let what = format!("remove {}", lab.display());
    if !lab.exists() {
        return Ok(());
    }
    if LabFile::read(lab).is_none() {
        return Err(failed(what, "it has no lab.json of ours"));
    }
    for data in data_dirs(lab) {
        if !tree::kill(&data, KILL_TIMEOUT) {
            return Err(failed(what, format!("processes in {} are still there", data.display())));
        }
        tree::release_shared_memory(&data);
    }
    directories::remove_busy_lab(lab).failed(what)
}
