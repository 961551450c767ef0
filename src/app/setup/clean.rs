//! `replab clean`: removes the leftovers of earlier labs. Each module that creates a kind of resource also knows how to remove it.

use std::collections::BTreeSet;
use std::time::Duration;

use color_eyre::eyre::Result;
use tokio::time::sleep;

use super::hint;
use crate::app::print::{complain, print, print_json};
use crate::app::{files, places, socket};
use crate::cli::{CleanArgs, Common, UsageError, exit};
use crate::model::safe_text;
use crate::runtime::docker::{self, Engine};
use crate::runtime::process::clean as folders;
use crate::runtime::{Leftover, RuntimeError, owner};

/// The resources that labs left or still use, on the engine (if reachable) and on disk.
pub async fn leftovers(engine: Option<&Engine>) -> Result<Vec<Leftover>> {
    let mut found = folders::leftovers(&places::dirs()?);
    found.extend(socket::leftovers(&places::sockets()?));
    found.extend(docker::abandoned_builds());
    found.extend(docker::abandoned_forwards());
    if let Some(engine) = engine {
        found.extend(docker::leftovers(engine, owner::alive).await?);
        found.extend(docker::templates(engine).await?);
    }
    Ok(found)
}

/// What `clean` removes without `--all`: resources of this user's labs whose process is gone.
pub fn orphans(all: &[Leftover]) -> Vec<&Leftover> {
    let me = rustix::process::geteuid().as_raw();
    all.iter().filter(|l| !l.alive && l.owner.as_ref().is_some_and(|o| o.uid == me)).collect()
}

/// An engine may still be executing a killed lab's last requests. Cleanup is complete only if a scan this much later finds nothing.
const ENGINE_SETTLES: Duration = Duration::from_secs(1);

impl CleanArgs {
    fn of<'a>(&self, found: &'a [Leftover]) -> Vec<&'a Leftover> {
        let is_named = |left: &&Leftover| {
            self.labs.is_empty() || left.owner.as_ref().is_some_and(|owner| self.labs.contains(&owner.lab))
        };
        if self.all { found.iter().collect() } else { orphans(found).into_iter().filter(is_named).collect() }
    }

    /// Refuses a name that no lab has, or that of a running lab.
    fn judge(&self, found: &[Leftover]) -> Result<(), UsageError> {
        let labs =
            |of: &[&Leftover]| of.iter().filter_map(|l| Some(l.owner.as_ref()?.lab.clone())).collect::<BTreeSet<_>>();
        let (there, all) = (labs(&orphans(found)), labs(&found.iter().collect::<Vec<_>>()));
        let Some(lab) = self.labs.iter().find(|lab| !there.contains(*lab)) else { return Ok(()) };
        let why = if all.contains(lab) {
            format!("lab {lab} is running, here or on another machine, or belongs to another user: quit it first")
        } else if there.is_empty() {
            format!("no lab {} was left behind, and no other lab either", safe_text(lab))
        } else {
            let there = there.into_iter().collect::<Vec<_>>().join(", ");
            format!("no lab {} was left behind; leftover labs: {there}", safe_text(lab))
        };
        Err(UsageError(why))
    }
}

pub async fn run(common: &Common, args: &CleanArgs) -> Result<u8> {
    let (engine, unseen) = match Engine::connect_if_any().await {
        Ok(engine) => (engine, None),
        Err(e) => (None, Some(format!("{}{}", e.why, hint(&e)))),
    };
    let mut sweep = Sweep { common, args, engine, unseen, gone: Vec::new(), stays: Vec::new() };
    if !args.labs.is_empty() {
        let found = sweep.look().await?;
        if let (Err(why), Some(unseen)) = (args.judge(&found), &sweep.unseen) {
            complain(&format!("{why}; but the Docker engine was not checked: {unseen}"))?;
            return Ok(exit::ENGINE);
        }
        args.judge(&found)?;
    }
    let spared = sweep.until_clean().await?;
    sweep.print_result(spared)
}

struct Sweep<'a> {
    common: &'a Common,
    args: &'a CleanArgs,
    engine: Option<Engine>,
    /// Why the engine can't be searched, if there should be one.
    unseen: Option<String>,
    gone: Vec<Leftover>,
    /// What couldn't be removed, and why.
    stays: Vec<String>,
}

impl Sweep<'_> {
    /// Searches and removes until nothing more is found. Returns how many resources with an owner the last search found.
    async fn until_clean(&mut self) -> Result<usize> {
        loop {
            let found = self.look().await?;
            let before = self.gone.len();
            self.remove_found(&found).await?;
            let labs_went = self.gone[before..].iter().any(|left| left.owner.is_some());
            if self.engine.is_none() || self.args.dry_run || !labs_went {
                return Ok(found.iter().filter(|left| left.owner.is_some()).count());
            }
            sleep(ENGINE_SETTLES).await;
        }
    }

    /// If the engine goes away meanwhile, the rest is still searched.
    async fn look(&mut self) -> Result<Vec<Leftover>> {
        match leftovers(self.engine.as_ref()).await {
            Err(why) if self.engine.take().is_some() => {
                self.unseen = Some(why.to_string());
                leftovers(None).await
            }
            found => found,
        }
    }

    async fn remove_found(&mut self, found: &[Leftover]) -> Result<()> {
        self.stays.clear();
        for left in self.args.of(found) {
            if self.gone.iter().any(|one| one.id == left.id) {
                continue;
            }
            match if self.args.dry_run { Ok(()) } else { remove(self.engine.as_ref(), left).await } {
                Ok(()) => {
                    if !self.common.quiet && !self.common.json {
                        let verb = if self.args.dry_run { "would remove" } else { "removed" };
                        print(&format!("{verb} {} {}\n", left.kind, left.name))?;
                    }
                    self.gone.push(left.clone());
                }
                Err(why) => self.stays.push(format!("{}: {why}{}", left.name, hint(&why))),
            }
        }
        Ok(())
    }

    fn print_result(self, spared: usize) -> Result<u8> {
        for why in &self.stays {
            complain(why)?;
        }
        if let Some(why) = &self.unseen {
            complain(&format!("the Docker engine was not checked: {why}"))?;
        }
        if !self.args.dry_run {
            let kept = places::kept()?;
            for owner in self.gone.iter().filter_map(|left| left.owner.as_ref()) {
                files::remove(&kept.join(format!("{}.pgpass", owner.lab)))?;
            }
        }
        let whole = self.stays.is_empty() && self.unseen.is_none();
        if self.common.json {
            print_json(&self.gone)?;
        } else if self.gone.is_empty() && whole && !self.common.quiet {
            let others = format!(" ({spared} resources belong to running labs or other users)");
            print(&format!("nothing was left behind{}\n", if spared > 0 { &others } else { "" }))?;
        }
        Ok(match (self.unseen, whole) {
            (Some(_), _) => exit::ENGINE,
            (None, false) => exit::FAILED,
            (None, true) => exit::OK,
        })
    }
}

async fn remove(engine: Option<&Engine>, left: &Leftover) -> Result<(), RuntimeError> {
    match (left.kind.as_str(), engine) {
        (socket::KIND, _) => socket::remove(left)
            .map_err(|e| RuntimeError::new(format!("remove the socket {}", left.name), e.to_string())),
        (docker::FORWARD, _) => docker::remove_forward(left),
        (docker::BUILD, _) => docker::remove_build(left),
        (_, Some(engine)) if !left.id.starts_with('/') => docker::remove(engine, left).await,
        _ => folders::remove(left),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::Owner;

    /// A running lab, another user's lab and a resource without an owner are kept.
    #[test]
    fn only_this_users_labs_that_nobody_owns_any_more_go() {
        let mine = owner::current("00000001");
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
            left("another's", Some(Owner { uid: mine.uid + 1, ..mine }), false),
            left("a template", None, false),
        ];
        assert_eq!(orphans(&all), [&all[0]]);
        let named = |lab: &str| CleanArgs { labs: vec![lab.to_owned()], ..CleanArgs::default() };
        assert_eq!((named("00000001").of(&all), named("00000002").of(&all)), (vec![&all[0]], vec![]));
        assert!(named("00000001").judge(&all).is_ok() && CleanArgs::default().judge(&all).is_ok());
        let why = |lab: &str, all: &[Leftover]| named(lab).judge(all).expect_err("refused").to_string();
        assert_eq!(why("00000002", &all), "no lab 00000002 was left behind; leftover labs: 00000001");
        assert!(why("00000001", &all[1..]).contains("quit it first"));
    }
}
