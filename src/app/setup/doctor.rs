//! What this machine offers: `replab doctor`, `replab image`, and the runtime preview on the start screen.

use color_eyre::eyre::{Result, eyre};
use serde::Serialize;
use tokio_util::task::TaskTracker;

use super::clean::{leftovers, orphans};
use super::{Here, Needs, Requirements, broken_off, capacity, docker_runtime, no_freezer, phases, programs_here};
use crate::app::print::{print, print_json};
use crate::app::{places, signals};
use crate::cli::{Common, exit};
use crate::model::safe_text;
use crate::runtime::docker::{self, Engine, Image};
use crate::runtime::{Leftover, Provision as _, RuntimeError, free_bytes, owner, versions};

#[derive(Debug, Serialize)]
struct Check {
    what: &'static str,
    ok: bool,
    found: String,
    mend: Option<String>,
}

impl Check {
    fn passed(what: &'static str, found: impl Into<String>) -> Self {
        Self { what, ok: true, found: found.into(), mend: None }
    }

    fn failed(what: &'static str, found: String, mend: Option<String>) -> Self {
        Self { what, ok: false, found, mend }
    }

    fn of(what: &'static str, found: Result<String, RuntimeError>) -> Self {
        found.map_or_else(|e| Self::failed(what, e.why, e.hint), |found| Self::passed(what, found))
    }

    fn row(&self) -> String {
        let mend = self.mend.as_ref().map_or(String::new(), |mend| format!("\n{:22}-> {mend}", ""));
        format!("{:4} {:<16} {}{mend}\n", if self.ok { "ok" } else { "no" }, self.what, self.found)
    }
}

/// `replab doctor`: what works here. Succeeds if at least one runtime does.
pub async fn run(common: &Common) -> Result<u8> {
    let proofs = TaskTracker::new();
    signals::with_proofs(check_all(common, &proofs), &mut signals::ended(), &proofs).await
}

async fn check_all(common: &Common, proofs: &TaskTracker) -> Result<u8> {
    let required = Requirements::of(common, Needs::default())?;
    let engine = Engine::connect().await;
    let mut checks = vec![Check::of("docker engine", engine.clone().map(|e| format!("reachable at {}", e.place())))];
    if let Ok(engine) = &engine {
        checks.extend(image_checks(&required, engine, proofs).await);
    }
    let dirs = places::dirs()?;
    let programs = programs_here(&required, &dirs).map(|here| match here {
        Here::There(p) => {
            let warning = p.warning().map_or(String::new(), |warning| format!(" ({warning})"));
            format!("PostgreSQL {} in {}{warning}", p.version(), p.folder().display())
        }
        Here::ToFetch(client) => format!("none; {} fetches them for the first lab", client.name),
    });
    checks.extend([Check::of("programs", programs), terminal_check()]);
    for (what, path, variable) in [("cache", &dirs.cache, "XDG_CACHE_HOME"), ("state", &dirs.state, "XDG_STATE_HOME")] {
        let written = capacity::try_to_write(path, variable);
        checks.push(Check::of(what, written.map(|()| format!("{} (writable)", path.display()))));
    }
    let free = free_bytes(&dirs.state).map_or_else(|e| e.to_string(), |b| format!("{:.1} GB free", b as f64 / 1e9));
    checks.push(Check::of("disk", capacity::room(&dirs.state, common.disk_floor).map(|()| free)));
    checks.push(Check::of("limits", capacity::limits(required.allows_process()).map(|()| "high enough".to_owned())));
    let left = orphans(&leftovers(engine.as_ref().ok()).await?).len();
    let mend = (left > 0).then(|| "replab clean".to_owned());
    checks.push(Check { what: "leftovers", ok: left == 0, found: format!("{left} from earlier labs"), mend });
    if common.json {
        print_json(&checks)?;
    } else {
        print(&checks.iter().map(Check::row).collect::<String>())?;
    }
    let usable = |what: &str| checks.iter().any(|c| c.what == what && c.ok);
    let has_runtime = (required.allows_docker() && usable("docker engine") && usable("image") && usable("ports"))
        || (required.allows_process() && usable("programs"));
    Ok(if has_runtime && usable("cache") && usable("state") { exit::OK } else { exit::ENGINE })
}

/// Looks for the image, and tests containers started from it.
async fn image_checks(required: &Requirements<'_>, engine: &Engine, proofs: &TaskTracker) -> Vec<Check> {
    let image = match required.local_image(engine).await {
        Ok(Some(image)) => image,
        Ok(None) => {
            let choice = required.image();
            let build = docker::build_command(&choice).map_or(String::new(), |command| format!(", or {command}"));
            let name = choice.explicit.unwrap_or_else(|| format!("postgres:{}", choice.major));
            let mend = Some(format!("docker pull {name}{build}"));
            return vec![Check::failed("image", format!("none for PostgreSQL {}", choice.major), mend)];
        }
        Err(e) => return vec![Check::failed("image", e.to_string(), e.hint)],
    };
    // In parallel: engines are slow to start a container.
    let (freezer, reach) =
        tokio::join!(freezer_check(engine, &image, proofs), reach_checks(required.common, engine, &image, proofs));
    let found = Check::passed("image", format!("{} (PostgreSQL {})", image.name, image.major));
    [found, freezer].into_iter().chain(reach).collect()
}

/// Checks whether a container and this host can reach each other and, if not, whether sidecar relays work.
async fn reach_checks(common: &Common, engine: &Engine, image: &Image, proofs: &TaskTracker) -> Vec<Check> {
    let runtime = docker_runtime(common, owner::new_lab_id(), engine.clone(), image.clone());
    let untried = runtime.untried();
    let examined = proofs.spawn(async move {
        let found = runtime.examine().await;
        let enough = matches!(&found, Ok((Ok(()), Ok(()))));
        let beside = if enough { None } else { Some(runtime.try_beside().await) };
        (found, beside, runtime.destroy_all().await)
    });
    let (tried, beside, gone) = examined.await.unwrap_or_else(|_| (Err(broken_off()), None, Ok(())));
    let way = |what, found: Result<(), RuntimeError>, direct: &str, by_helper: String| match (found, &beside) {
        (Err(_), Some(Ok(()))) => Check::passed(what, by_helper),
        (found, _) => Check::of(what, found.map(|()| direct.to_owned())),
    };
    let because = |tried: &'static str| untried.as_deref().unwrap_or(tried);
    let reached = format!("replab reaches the nodes through a sidecar container ({})", because(docker::NO_PORTS));
    let carried = format!("links can be cut: a sidecar container carries them ({})", because(docker::NO_WAY));
    let mut checks = match tried {
        Ok((ports, links)) => vec![
            way("ports", ports, "a container's port was reached at 127.0.0.1", reached),
            way("links", links, "a container reached this host: links can be cut", carried),
        ],
        Err(why) => vec![Check::of("ports", Err(why))],
    };
    // Why sidecar relays don't help either.
    checks.extend(beside.and_then(Result::err).map(|why| Check::of("relays", Err(why))));
    checks.extend(gone.err().map(|why| Check::of("ports", Err(why))));
    checks
}

async fn freezer_check(engine: &Engine, image: &Image, proofs: &TaskTracker) -> Check {
    let (what, mend) = (docker::FREEZER_CHECK, "play lessons that freeze nodes with --runtime process");
    match no_freezer(engine, image, proofs).await {
        Ok(None) => Check::passed(what, "containers can be frozen"),
        Ok(Some(why)) => Check::failed(what, docker::cannot_freeze(&why), Some(mend.to_owned())),
        Err(e) => Check::failed(what, e.to_string(), e.hint),
    }
}

fn terminal_check() -> Check {
    let size = crossterm::terminal::size().map_or_else(|_| "no size".to_owned(), |(w, h)| format!("{w}x{h}"));
    let term = std::env::var("TERM").unwrap_or_else(|_| "not set".to_owned());
    Check::passed("terminal", format!("TERM {}, {size}", safe_text(&term)))
}

const NOWHERE: &str = "no servers can run here yet; recordings need none";

/// What `setup::find` would choose now, as far as is known without pulling or building an image.
#[derive(Debug)]
pub struct Forecast {
    /// The runtime in a few words.
    pub machine: String,
    /// Why it can't run on the runtime that the user named, or on the preferred one.
    pub wrong: Vec<RuntimeError>,
    /// Whether a lab can run here at all, as far as is known.
    pub serves: bool,
}

/// Returns the runtime preview, and what `replab clean` would remove.
pub async fn survey(common: &Common) -> Result<(Forecast, Vec<Leftover>)> {
    let engine = Engine::connect().await;
    let (found, forecast) = tokio::join!(leftovers(engine.as_ref().ok()), forecast(common, &engine));
    let left = orphans(&found?).into_iter().cloned().collect();
    Ok((forecast?, left))
}

async fn forecast(common: &Common, engine: &Result<Engine, RuntimeError>) -> Result<Forecast> {
    let required = Requirements::of(common, Needs::default())?;
    if !required.allows_docker() {
        return on_programs(&required, None);
    }
    let found = match engine {
        Ok(engine) => required.local_image(engine).await,
        Err(why) => Err(why.clone()),
    };
    let serves = |machine| Forecast { machine, wrong: Vec::new(), serves: true };
    Ok(match found {
        Ok(Some(image)) => serves(format!("docker, {}", image.name)),
        Ok(None) => match required.allows_process().then(|| on_programs(&required, None)).transpose()? {
            Some(forecast) if forecast.serves => forecast,
            _ => serves(to_be_got(&required)),
        },
        Err(why) if required.allows_process() => on_programs(&required, Some(why))?,
        Err(why) => Forecast { machine: NOWHERE.to_owned(), wrong: vec![why], serves: false },
    })
}

/// For an engine without an image, when nothing else works.
fn to_be_got(required: &Requirements<'_>) -> String {
    let choice = required.image();
    let image = choice.explicit.unwrap_or_else(|| format!("an image of PostgreSQL {}", choice.major));
    format!("docker (fetches {image} first)")
}

/// The preview for local binaries. `wrong` is Docker's error, if that was tried first.
fn on_programs(required: &Requirements<'_>, wrong: Option<RuntimeError>) -> Result<Forecast> {
    let (machine, more) = match programs_here(required, &places::dirs()?) {
        Ok(Here::There(found)) => (format!("processes, {}", found.folder().display()), None),
        Ok(Here::ToFetch(client)) => (format!("processes ({} fetches PostgreSQL first)", client.name), None),
        Err(why) => (NOWHERE.to_owned(), Some(why)),
    };
    let serves = more.is_none();
    Ok(Forecast { machine, wrong: wrong.into_iter().chain(more).collect(), serves })
}

/// `replab image build`.
pub async fn build_image(common: &Common) -> Result<u8> {
    let engine = Engine::connect().await?;
    let choice = Requirements::of(common, Needs::default())?.image();
    let image = docker::build(&engine, &choice, &phases(common)).await.map_err(|e| match e.hint {
        Some(ref hint) => eyre!("{e}\n  {hint}"),
        None => eyre!("{e}"),
    })?;
    print(&format!("{}\n", image.name))?;
    Ok(exit::OK)
}

/// `replab image list`: for each version, the image that a lab would use.
pub async fn list_images(common: &Common) -> Result<u8> {
    let engine = Engine::connect().await?;
    let mut rows = Vec::new();
    for major in versions::MADE_FOR {
        let choice = docker::ImageChoice { explicit: None, major };
        if let Some(image) = docker::find_image(&engine, &choice).await? {
            rows.push((major, image.name));
        }
    }
    if common.json {
        print_json(&rows)?;
    } else if rows.is_empty() {
        print("no PostgreSQL image is here; replab image build --postgres 18 builds one\n")?;
    } else {
        print(&rows.iter().map(|(major, name)| format!("{major}  {name}\n")).collect::<String>())?;
    }
    Ok(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::RuntimeChoice;

    async fn refused(runtime: RuntimeChoice) -> String {
        // That version doesn't exist, so the result is the same on every machine.
        let common = Common { runtime, postgres: Some(98), ..Common::default() };
        let found = forecast(&common, &Engine::at(std::path::Path::new("/nowhere/docker.sock")).await).await.unwrap();
        assert!(!found.serves && found.machine == NOWHERE, "{runtime:?}: {found:?}");
        found.wrong.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
    }

    #[tokio::test]
    async fn the_menu_tells_of_the_engine_where_it_matters() {
        for (runtime, of_the_engine, of_programs) in [
            (RuntimeChoice::Auto, true, true),
            (RuntimeChoice::Docker, true, false),
            (RuntimeChoice::Process, false, true),
        ] {
            let wrong = refused(runtime).await;
            assert_eq!(wrong.contains("Docker engine"), of_the_engine, "{runtime:?}: {wrong}");
            assert_eq!(wrong.contains("find PostgreSQL 98"), of_programs, "{runtime:?}: {wrong}");
        }
    }

    #[test]
    fn an_image_that_is_not_here_is_no_docker_yet() {
        let told = |common: Common| to_be_got(&Requirements::of(&common, Needs::default()).unwrap());
        let open = Common { postgres: Some(17), ..Common::default() };
        assert_eq!(told(open), "docker (fetches an image of PostgreSQL 17 first)");
        let named = Common { image: Some("my/pg".into()), ..Common::default() };
        assert_eq!(told(named), "docker (fetches my/pg first)");
    }
}
