//! `replab clean`: removes the leftovers of earlier labs. Each module that creates a kind of resource also knows how to
//! remove it.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use color_eyre::eyre::Result;
use replab_data::escape_control_chars;
use replab_runtime::docker::{self, Engine};
use replab_runtime::process::clean as process_clean;
use replab_runtime::{Leftover, RuntimeError, dumps, owner};
use tokio::time::sleep;

use crate::app::print::{print, print_json, print_message};
use crate::app::setup::format_hint_suffix;
use crate::app::{files, paths, socket};
use crate::cli::{CleanArgs, GlobalOptions, UsageError, exit};

/// The resources that labs left or still use, on the engine (if reachable) and on disk.
pub(crate) async fn find_leftovers(engine: Option<&Engine>) -> Result<Vec<Leftover>> {
    let mut found = process_clean::list_leftovers(&paths::xdg_base_dirs()?);
    found.extend(socket::list_socket_leftovers(&paths::sockets_dir()?));
    found.extend(dumps::list_temporary(&paths::dumps_dir()?));
    found.extend(docker::abandoned_builds());
    found.extend(docker::abandoned_forward_dirs());
    if let Some(engine) = engine {
        found.extend(docker::list_leftovers(engine, owner::is_alive).await?);
        found.extend(docker::list_cached_images(engine).await?);
    }
    Ok(found)
}

/// What a plain `clean` removes: resources of this user's labs whose process is gone, unless the user has kept them.
pub(crate) fn filter_orphaned(all: &[Leftover]) -> Vec<&Leftover> {
    all.iter()
        .filter(|leftover| own_ended_lab(leftover).is_some_and(|lab| !is_kept(lab)))
        .collect()
}

/// The ID of the resource's lab, if that is this user's and its process is gone.
fn own_ended_lab(leftover: &Leftover) -> Option<&str> {
    let owner = leftover.owner.as_ref()?;
    let is_own = owner.uid == rustix::process::geteuid().as_raw();
    (is_own && !leftover.alive).then_some(&owner.lab)
}

/// Only a lab that was kept has a password file.
fn is_kept(lab: &str) -> bool {
    passfile_of_kept_lab(lab).is_ok_and(|file| file.exists())
}

fn passfile_of_kept_lab(lab: &str) -> Result<PathBuf> {
    Ok(paths::kept_labs_dir()?.join(format!("{lab}.pgpass")))
}

/// A line for the start of a lab, if servers of earlier labs are still running.
pub(crate) async fn describe_abandoned_servers() -> Option<String> {
    let on_disk = find_leftovers(None).await.ok()?;
    let mut running_labs = BTreeSet::new();
    for left in filter_orphaned(&on_disk) {
        let Some(owner) = &left.owner else { continue };
        // A killed lab leaves its socket, so the engine is asked only if such a socket is found.
        if left.kind == process_clean::TREE || (left.kind == socket::KIND && has_running_containers(&owner.lab).await) {
            running_labs.insert(&owner.lab);
        }
    }

    let labs = match running_labs.len() {
        0 => return None,
        1 => "an earlier lab".to_owned(),
        count => format!("{count} earlier labs"),
    };
    Some(format!(
        "servers of {labs} are still running; `replab clean` removes them"
    ))
}

async fn has_running_containers(lab: &str) -> bool {
    let Ok(Some(engine)) = Engine::connect_if_any().await else {
        return false;
    };
    docker::has_running_containers(&engine, lab).await.unwrap_or(false)
}

/// An engine may still be executing a killed lab's last requests. Cleanup is complete only if a scan this much later
/// finds nothing.
const ENGINE_RESCAN_DELAY: Duration = Duration::from_secs(1);

impl CleanArgs {
    fn select_for_removal<'a>(&self, found: &'a [Leftover]) -> Vec<&'a Leftover> {
        let is_named = |left: &&Leftover| own_ended_lab(left).is_some_and(|lab| self.labs.iter().any(|id| id == lab));
        if self.all {
            found.iter().collect()
        } else if self.labs.is_empty() {
            filter_orphaned(found)
        } else {
            found.iter().filter(is_named).collect()
        }
    }

    /// Refuses a name that no lab has, or that of a running lab.
    fn validate_lab_names(&self, found: &[Leftover]) -> Result<(), UsageError> {
        let lab_of = |leftover: &Leftover| leftover.owner.as_ref().map(|owner| owner.lab.clone());
        let orphaned: BTreeSet<String> = found.iter().filter_map(own_ended_lab).map(str::to_owned).collect();
        let all: BTreeSet<String> = found.iter().filter_map(lab_of).collect();
        let Some(lab) = self.labs.iter().find(|lab| !orphaned.contains(*lab)) else {
            return Ok(());
        };

        let why = if all.contains(lab) {
            format!("lab {lab} is running, here or on another machine, or belongs to another user: quit it first")
        } else if orphaned.is_empty() {
            format!(
                "no lab {} was left behind; there are no leftover labs",
                escape_control_chars(lab)
            )
        } else {
            let orphaned = orphaned.into_iter().collect::<Vec<_>>().join(", ");
            format!(
                "no lab {} was left behind; leftover labs: {orphaned}",
                escape_control_chars(lab)
            )
        };
        Err(UsageError(why))
    }
}

pub(crate) async fn run(common: &GlobalOptions, args: &CleanArgs) -> Result<u8> {
    let args = &CleanArgs {
        dry_run: args.dry_run || common.read_only,
        ..args.clone()
    };
    let (engine, engine_error) = match Engine::connect_if_any().await {
        Ok(engine) => (engine, None),
        // The labs of such a user run as processes, so cleaning them is a success.
        Err(_) if Engine::is_forbidden() => {
            if !common.quiet {
                print_message("the Docker engine was not checked: you don't have permission to use it")?;
            }
            (None, None)
        }
        Err(e) => (None, Some(format!("{}{}", e.why, format_hint_suffix(&e)))),
    };
    let mut cleanup = Cleanup {
        common,
        args,
        engine,
        engine_error,
        removed: Vec::new(),
        failures: Vec::new(),
    };

    if !args.labs.is_empty() {
        let found = cleanup.scan_for_leftovers().await?;
        if let Err(why) = args.validate_lab_names(&found) {
            let Some(engine_error) = &cleanup.engine_error else {
                return Err(why.into());
            };
            print_message(&format!("{why}; but the Docker engine was not checked: {engine_error}"))?;
            return Ok(exit::ENGINE);
        }
    }

    let spared = cleanup.remove_until_clean().await?;
    cleanup.print_result(&spared)
}

struct Cleanup<'a> {
    common: &'a GlobalOptions,
    args: &'a CleanArgs,
    engine: Option<Engine>,
    /// Why the engine can't be searched, if there should be one.
    engine_error: Option<String>,
    removed: Vec<Leftover>,
    /// What couldn't be removed, and why.
    failures: Vec<String>,
}

impl Cleanup<'_> {
    /// Searches and removes until nothing more is found. Returns what the last search found.
    async fn remove_until_clean(&mut self) -> Result<Vec<Leftover>> {
        loop {
            let found = self.scan_for_leftovers().await?;
            let before = self.removed.len();
            self.remove_found(&found).await?;
            let removed_labs = self.removed[before..].iter().any(|left| left.owner.is_some());
            if self.engine.is_none() || self.args.dry_run || !removed_labs {
                return Ok(found);
            }
            sleep(ENGINE_RESCAN_DELAY).await;
        }
    }

    /// If the engine goes away meanwhile, the rest is still searched.
    async fn scan_for_leftovers(&mut self) -> Result<Vec<Leftover>> {
        match find_leftovers(self.engine.as_ref()).await {
            Err(why) if self.engine.is_some() => {
                self.engine = None;
                self.engine_error = Some(why.to_string());
                find_leftovers(None).await
            }
            found => found,
        }
    }

    async fn remove_found(&mut self, found: &[Leftover]) -> Result<()> {
        self.failures.clear();
        let mut selected = self.args.select_for_removal(found);
        let saved_rows = dumps::list_kept(&paths::dumps_dir()?);
        if self.args.dumps {
            selected.extend(&saved_rows);
        }

        for left in selected {
            if self.removed.iter().any(|removed| removed.id == left.id) {
                continue;
            }

            if !self.args.dry_run
                && let Err(why) = remove_leftover(self.engine.as_ref(), left).await
            {
                self.failures
                    .push(format!("{}: {why}{}", left.name, format_hint_suffix(&why)));
                continue;
            }

            if !self.common.quiet && !self.common.json {
                let verb = if self.args.dry_run { "would remove" } else { "removed" };
                print(&format!("{verb} {} {}\n", left.kind, left.name))?;
            }
            self.removed.push(left.clone());
        }
        Ok(())
    }

    /// Prints the result, removes the password files of the removed labs, and returns the exit code.
    fn print_result(self, found: &[Leftover]) -> Result<u8> {
        for why in &self.failures {
            print_message(why)?;
        }
        if let Some(why) = &self.engine_error {
            print_message(&format!("the Docker engine was not checked: {why}"))?;
        }

        if !self.args.dry_run {
            for owner in self.removed.iter().filter_map(|left| left.owner.as_ref()) {
                files::remove_if_exists(&passfile_of_kept_lab(&owner.lab)?)?;
            }
        }

        let mut kept: BTreeSet<&str> = found.iter().filter_map(own_ended_lab).collect();
        kept.retain(|lab| !self.args.all && self.args.labs.is_empty() && is_kept(lab));
        let is_in_use = |left: &&Leftover| left.owner.is_some() && own_ended_lab(left).is_none();
        let spared_count = found.iter().filter(is_in_use).count();

        let complete = self.failures.is_empty() && self.engine_error.is_none();
        if self.common.json {
            print_json(&self.removed)?;
        } else if self.removed.is_empty() && complete && !self.common.quiet {
            let others = if spared_count > 0 {
                format!(" ({spared_count} resources belong to running labs or other users)")
            } else {
                String::new()
            };
            print(&format!("nothing was left behind{others}\n"))?;
        }

        let describe = |lab| format!("you have kept lab {lab}; to remove it with its data, run: replab clean {lab}");
        let mut lines: Vec<String> = kept.into_iter().map(describe).collect();
        let directory = paths::dumps_dir()?;
        if !self.args.dumps && !dumps::list_kept(&directory).is_empty() {
            let directory = dumps::abbreviate(&directory);
            lines.push(format!(
                "{directory} has rows that repairs have discarded; to remove them, run: replab clean --dumps"
            ));
        }

        for line in lines {
            if self.common.json {
                print_message(&line)?;
            } else if !self.common.quiet {
                print(&format!("{line}\n"))?;
            }
        }

        if self.engine_error.is_some() {
            Ok(exit::ENGINE)
        } else if complete {
            Ok(exit::OK)
        } else {
            Ok(exit::FAILED)
        }
    }
}

async fn remove_leftover(engine: Option<&Engine>, leftover: &Leftover) -> Result<(), RuntimeError> {
    let path = Path::new(&leftover.id);
    let failed = |why: io::Error| RuntimeError::new(format!("remove {}", leftover.id), why.to_string());
    match (leftover.kind.as_str(), engine) {
        (dumps::KEPT, _) => files::remove_if_exists(path).map_err(failed),
        (dumps::TEMPORARY, _) => dumps::remove_temporary(path).map_err(failed),
        (socket::KIND, _) => socket::remove_stale_socket(leftover)
            .map_err(|e| RuntimeError::new(format!("remove the socket {}", leftover.name), e.to_string())),
        (docker::FORWARD, _) => docker::remove_forward_dir(leftover),
        (docker::BUILD, _) => docker::remove_build(leftover),
        (_, Some(engine)) if !leftover.id.starts_with('/') => docker::remove(engine, leftover).await,
        _ => process_clean::remove(leftover),
    }
}

#[cfg(test)]
mod tests {
    use replab_runtime::Owner;

    use super::*;

    /// A running lab, another user's lab and a resource without an owner are kept.
    #[test]
    fn only_own_orphaned_labs_are_removed() {
        let mine = owner::this_process_as_owner("00000001");
        let left = |name: &str, owner: Option<Owner>, alive| Leftover {
            kind: "folder".to_owned(),
            id: format!("/labs/{name}"),
            name: name.to_owned(),
            owner,
            alive,
        };

        let all = [
            left("gone", Some(mine.clone()), false),
            left("runs", Some(mine.clone()), true),
            left(
                "another's",
                Some(Owner {
                    uid: mine.uid + 1,
                    ..mine
                }),
                false,
            ),
            left("a template", None, false),
        ];
        assert_eq!(filter_orphaned(&all), [&all[0]]);
        let named = |lab: &str| CleanArgs {
            labs: vec![lab.to_owned()],
            ..CleanArgs::default()
        };
        assert_eq!(
            (
                named("00000001").select_for_removal(&all),
                named("00000002").select_for_removal(&all)
            ),
            (vec![&all[0]], vec![])
        );
        assert!(
            named("00000001").validate_lab_names(&all).is_ok() && CleanArgs::default().validate_lab_names(&all).is_ok()
        );
        let why = |lab: &str, all: &[Leftover]| named(lab).validate_lab_names(all).expect_err("refused").to_string();
        assert_eq!(
            why("00000002", &all),
            "no lab 00000002 was left behind; leftover labs: 00000001"
        );
        assert!(why("00000001", &all[1..]).contains("quit it first"));
    }
}
