//! What this machine offers: `replab doctor`, `replab image`, and the runtime preview on the start screen.

use color_eyre::eyre::{Result, eyre};
use serde::Serialize;
use tokio_util::task::TaskTracker;

use super::clean::{filter_orphaned, find_leftovers};
use crate::app::print::{print, print_json};
use crate::app::setup::{
    LocalPrograms, Requirements, RuntimeNeeds, VersionGap, aborted_check_error, capacity, docker_runtime,
    find_local_programs, progress_printer, why_freezing_unsupported,
};
use crate::app::{paths, signals};
use crate::cli::{GlobalOptions, exit};
use crate::model::escape_control_chars;
use crate::runtime::docker::{self, Engine, Image};
use crate::runtime::process::fetch::missing_time_zones_warning;
use crate::runtime::{Dirs, Leftover, Provision as _, RuntimeError, free_bytes, owner, versions};
use crate::scenario::Scenario;
use crate::scenario::course::BUILT_IN;

#[derive(Debug, Serialize)]
struct DoctorCheck {
    what: &'static str,
    ok: bool,
    found: String,
    #[serde(rename = "mend")]
    fix: Option<String>,
}

impl DoctorCheck {
    fn passed(check_name: &'static str, found: impl Into<String>) -> Self {
        Self {
            what: check_name,
            ok: true,
            found: found.into(),
            fix: None,
        }
    }

    fn failed(check_name: &'static str, found: String, fix: Option<String>) -> Self {
        Self {
            what: check_name,
            ok: false,
            found,
            fix,
        }
    }

    fn from_result(check_name: &'static str, found: Result<String, RuntimeError>) -> Self {
        found.map_or_else(
            |e| Self::failed(check_name, e.why, e.hint),
            |found| Self::passed(check_name, found),
        )
    }

    fn format_row(&self) -> String {
        let fix = self
            .fix
            .as_ref()
            .map_or(String::new(), |fix| format!("\n{:22}-> {fix}", ""));
        format!(
            "{:4} {:<16} {}{fix}\n",
            if self.ok { "ok" } else { "no" },
            self.what,
            self.found
        )
    }
}

/// `replab doctor`: what works here. Succeeds if at least one runtime does.
pub async fn run(common: &GlobalOptions) -> Result<u8> {
    let probes = TaskTracker::new();
    signals::run_until_shutdown_join_probes(
        check_all(common, &probes),
        &mut signals::install_shutdown_handlers(),
        &probes,
    )
    .await
}

async fn check_all(common: &GlobalOptions, probes: &TaskTracker) -> Result<u8> {
    let required = Requirements::from_options(common, RuntimeNeeds::default())?;
    let engine = Engine::connect().await;
    let mut checks = vec![DoctorCheck::from_result(
        "docker engine",
        engine.clone().map(|e| format!("reachable at {}", e.address())),
    )];
    if let Ok(engine) = &engine {
        checks.extend(run_image_checks(&required, engine, probes).await);
    }
    let dirs = paths::xdg_base_dirs()?;
    checks.extend(run_programs_checks(&required, &dirs));
    let lessons = BUILT_IN.read_for_listing()?;
    if let Some(gap) = VersionGap::find(common, engine.as_ref().ok(), &lessons).await {
        let found = format!("{}: {}", gap.summary(&lessons), gap.numbers_by_version(&lessons));
        checks.push(DoctorCheck::failed("lessons", found, Some(gap.hint)));
    }
    checks.push(terminal_check());
    for (what, path, variable) in [
        ("cache", &dirs.cache, "XDG_CACHE_HOME"),
        ("state", &dirs.state, "XDG_STATE_HOME"),
    ] {
        let written = capacity::check_dir_writable(path, variable);
        checks.push(DoctorCheck::from_result(
            what,
            written.map(|()| format!("{} (writable)", path.display())),
        ));
    }
    let free = free_bytes(&dirs.state).map_or_else(|e| e.to_string(), |b| format!("{:.1} GB free", b as f64 / 1e9));
    checks.push(DoctorCheck::from_result(
        "disk",
        capacity::check_disk_space(&dirs.state, common.disk_floor).map(|()| free),
    ));
    checks.push(DoctorCheck::from_result(
        "limits",
        capacity::raise_and_check_rlimits(required.allows_process_runtime()).map(|()| "high enough".to_owned()),
    ));
    let left = filter_orphaned(&find_leftovers(engine.as_ref().ok()).await?).len();
    let fix = (left > 0).then(|| "replab clean".to_owned());
    checks.push(DoctorCheck {
        what: "leftovers",
        ok: left == 0,
        found: format!("{left} from earlier labs"),
        fix,
    });
    if common.json {
        print_json(&checks)?;
    } else {
        print(&checks.iter().map(DoctorCheck::format_row).collect::<String>())?;
    }
    let usable = |what: &str| checks.iter().any(|c| c.what == what && c.ok);
    let has_runtime = (required.allows_docker() && usable("docker engine") && usable("image") && usable("ports"))
        || (required.allows_process_runtime() && usable("programs"));
    Ok(if has_runtime && usable("cache") && usable("state") {
        exit::OK
    } else {
        exit::ENGINE
    })
}

/// Looks for PostgreSQL's binaries, or for a package client that has them.
fn run_programs_checks(required: &Requirements<'_>, dirs: &Dirs) -> Vec<DoctorCheck> {
    let what = "programs";
    let check = match find_local_programs(required, dirs) {
        Ok(LocalPrograms::Installed(p)) => {
            let warning = p
                .untested_version_warning()
                .map_or(String::new(), |warning| format!(" ({warning})"));
            let found = format!("PostgreSQL {} in {}{warning}", p.version(), p.dir().display());
            let zones = missing_time_zones_warning(&p).map(|why| DoctorCheck::failed("time zones", why.into(), None));
            return [DoctorCheck::passed(what, found)].into_iter().chain(zones).collect();
        }
        Ok(LocalPrograms::Fetchable { client, doubt: None }) => {
            DoctorCheck::passed(what, format!("none; {} fetches them for the first lab", client.name))
        }
        Ok(LocalPrograms::Fetchable { doubt: Some(doubt), .. }) => {
            let found = format!("none; the first lab tries to fetch them, but {doubt}");
            match required.common.postgres {
                Some(_) => DoctorCheck::failed(what, found, Some("omit --postgres, or use Docker".to_owned())),
                None => DoctorCheck::passed(what, found),
            }
        }
        Err(why) => DoctorCheck::from_result(what, Err(why)),
    };
    vec![check]
}

/// Looks for the image, and tests containers started from it.
async fn run_image_checks(required: &Requirements<'_>, engine: &Engine, probes: &TaskTracker) -> Vec<DoctorCheck> {
    let image = match required.local_image(engine).await {
        Ok(Some(image)) => image,
        Ok(None) => {
            let choice = required.image_choice();
            let build =
                docker::build_command_if_possible(&choice).map_or(String::new(), |command| format!(", or {command}"));
            let name = choice.explicit.unwrap_or_else(|| format!("postgres:{}", choice.major));
            let fix = Some(format!("docker pull {name}{build}"));
            return vec![DoctorCheck::failed(
                "image",
                format!("none for PostgreSQL {}", choice.major),
                fix,
            )];
        }
        Err(e) => return vec![DoctorCheck::failed("image", e.to_string(), e.hint)],
    };
    // In parallel: engines are slow to start a container.
    let (freezer, reach) = tokio::join!(
        check_container_freezing(engine, &image, probes),
        run_connectivity_checks(required.common, engine, &image, probes)
    );
    let found = DoctorCheck::passed("image", format!("{} (PostgreSQL {})", image.name, image.major));
    [found, freezer].into_iter().chain(reach).collect()
}

/// Checks whether a container and this host can reach each other and, if not, whether sidecar relays work.
async fn run_connectivity_checks(
    common: &GlobalOptions,
    engine: &Engine,
    image: &Image,
    probes: &TaskTracker,
) -> Vec<DoctorCheck> {
    let runtime = docker_runtime(common, owner::new_lab_id(), engine.clone(), image.clone());
    let untried = runtime.forced_sidecar_reason();
    let examined = probes.spawn(async move {
        let found = runtime.probe_ports_and_host_route().await;
        let enough = matches!(&found, Ok((Ok(()), Ok(()))));
        let sidecar = if enough {
            None
        } else {
            Some(runtime.start_sidecar_and_wait().await)
        };
        (found, sidecar, runtime.destroy_all().await)
    });
    let (tried, sidecar, cleanup) = examined
        .await
        .unwrap_or_else(|_| (Err(aborted_check_error()), None, Ok(())));
    let check_route = |what, found: Result<(), RuntimeError>, direct: &str, via_sidecar: String| match (found, &sidecar)
    {
        (Err(_), Some(Ok(()))) => DoctorCheck::passed(what, via_sidecar),
        (found, _) => DoctorCheck::from_result(what, found.map(|()| direct.to_owned())),
    };
    let because = |tried: &'static str| untried.as_deref().unwrap_or(tried);
    let reached = format!(
        "replab reaches the nodes through a sidecar container ({})",
        because(docker::NO_PORTS)
    );
    let carried = format!(
        "links can be cut: a sidecar container carries them ({})",
        because(docker::NO_ROUTE)
    );
    let mut checks = match tried {
        Ok((ports, links)) => vec![
            check_route("ports", ports, "a container's port was reached at 127.0.0.1", reached),
            check_route(
                "links",
                links,
                "a container reached this host: links can be cut",
                carried,
            ),
        ],
        Err(why) => vec![DoctorCheck::from_result("ports", Err(why))],
    };
    // Why sidecar relays don't help either.
    checks.extend(
        sidecar
            .and_then(Result::err)
            .map(|why| DoctorCheck::from_result("relays", Err(why))),
    );
    checks.extend(cleanup.err().map(|why| DoctorCheck::from_result("ports", Err(why))));
    checks
}

async fn check_container_freezing(engine: &Engine, image: &Image, probes: &TaskTracker) -> DoctorCheck {
    let (what, fix) = (
        docker::FREEZER_CHECK,
        "play lessons that freeze nodes with --runtime process",
    );
    match why_freezing_unsupported(engine, image, probes).await {
        Ok(None) => DoctorCheck::passed(what, "containers can be frozen"),
        Ok(Some(why)) => DoctorCheck::failed(what, docker::cannot_freeze_message(&why), Some(fix.to_owned())),
        Err(e) => DoctorCheck::failed(what, e.to_string(), e.hint),
    }
}

fn terminal_check() -> DoctorCheck {
    let size = crossterm::terminal::size().map_or_else(|_| "no size".to_owned(), |(w, h)| format!("{w}x{h}"));
    let term = std::env::var("TERM").unwrap_or_else(|_| "not set".to_owned());
    DoctorCheck::passed("terminal", format!("TERM {}, {size}", escape_control_chars(&term)))
}

const NO_RUNTIME: &str = "no servers can run here yet; recordings need none";

/// What `setup::find` would choose now, as far as is known without pulling or building an image.
#[derive(Debug)]
pub struct RuntimePreview {
    /// The runtime in a few words.
    pub machine: String,
    /// Why it can't run on the runtime that the user named, or on the preferred one.
    pub problems: Vec<RuntimeError>,
    /// Whether a lab can run here at all, as far as is known.
    pub usable: bool,
}

/// Returns the runtime preview, which of these lessons lack their PostgreSQL version, and what `replab clean` would remove.
pub async fn survey_machine(
    common: &GlobalOptions,
    lessons: &[Scenario],
) -> Result<(RuntimePreview, Option<VersionGap>, Vec<Leftover>)> {
    let engine = Engine::connect().await;
    let reachable = engine.as_ref().ok();
    let (found, preview, gap) = tokio::join!(
        find_leftovers(reachable),
        preview_runtime(common, &engine),
        VersionGap::find(common, reachable, lessons)
    );
    let left = filter_orphaned(&found?).into_iter().cloned().collect();
    Ok((preview?, gap, left))
}

async fn preview_runtime(common: &GlobalOptions, engine: &Result<Engine, RuntimeError>) -> Result<RuntimePreview> {
    let required = Requirements::from_options(common, RuntimeNeeds::default())?;
    if !required.allows_docker() {
        return preview_process_runtime(&required, None);
    }
    let found = match engine {
        Ok(engine) => required.local_image(engine).await,
        Err(why) => Err(why.clone()),
    };
    let usable = |machine| RuntimePreview {
        machine,
        problems: Vec::new(),
        usable: true,
    };
    Ok(match found {
        Ok(Some(image)) => usable(format!("docker, {}", image.name)),
        Ok(None) => {
            match required
                .allows_process_runtime()
                .then(|| preview_process_runtime(&required, None))
                .transpose()?
            {
                Some(preview) if preview.usable => preview,
                _ => usable(describe_missing_image(&required)),
            }
        }
        Err(why) if required.allows_process_runtime() => preview_process_runtime(&required, Some(why))?,
        Err(why) => RuntimePreview {
            machine: NO_RUNTIME.to_owned(),
            problems: vec![why],
            usable: false,
        },
    })
}

/// For an engine without an image, when nothing else works.
fn describe_missing_image(required: &Requirements<'_>) -> String {
    let choice = required.image_choice();
    let image = choice
        .explicit
        .unwrap_or_else(|| format!("an image of PostgreSQL {}", choice.major));
    format!("docker (fetches {image} first)")
}

/// The preview for local binaries. `wrong` is Docker's error, if that was tried first.
fn preview_process_runtime(required: &Requirements<'_>, docker_error: Option<RuntimeError>) -> Result<RuntimePreview> {
    let (machine, more) = match find_local_programs(required, &paths::xdg_base_dirs()?) {
        Ok(LocalPrograms::Installed(found)) => (format!("processes, {}", found.dir().display()), None),
        Ok(LocalPrograms::Fetchable { client, .. }) => {
            (format!("processes ({} fetches PostgreSQL first)", client.name), None)
        }
        Err(why) => (NO_RUNTIME.to_owned(), Some(why)),
    };
    let usable = more.is_none();
    // Processes are the normal way on a machine without Docker.
    let docker_error = docker_error.filter(|_| !(usable && Engine::is_absent()));
    Ok(RuntimePreview {
        machine,
        problems: docker_error.into_iter().chain(more).collect(),
        usable,
    })
}

pub async fn build_image(common: &GlobalOptions) -> Result<u8> {
    let engine = Engine::connect().await?;
    let choice = Requirements::from_options(common, RuntimeNeeds::default())?.image_choice();
    let image = docker::build(&engine, &choice, &progress_printer(common))
        .await
        .map_err(|e| match e.hint {
            Some(ref hint) => eyre!("{e}\n  {hint}"),
            None => eyre!("{e}"),
        })?;
    print(&format!("{}\n", image.name))?;
    Ok(exit::OK)
}

/// `replab image list`: for each version, the image that a lab would use.
pub async fn list_images(common: &GlobalOptions) -> Result<u8> {
    let engine = Engine::connect().await?;
    let mut rows = Vec::new();
    for major in versions::SUPPORTED {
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
        print(
            &rows
                .iter()
                .map(|(major, name)| format!("{major}  {name}\n"))
                .collect::<String>(),
        )?;
    }
    Ok(exit::OK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::RuntimeChoice;

    async fn refused(runtime: RuntimeChoice) -> String {
        // That version doesn't exist, so the result is the same on every machine.
        let common = GlobalOptions {
            runtime,
            postgres: Some(98),
            ..GlobalOptions::default()
        };
        let found = preview_runtime(
            &common,
            &Engine::connect_to_socket(std::path::Path::new("/nowhere/docker.sock")).await,
        )
        .await
        .unwrap();
        assert!(!found.usable && found.machine == NO_RUNTIME, "{runtime:?}: {found:?}");
        found
            .problems
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join("\n")
    }

    #[tokio::test]
    async fn menu_reports_engine_error_only_if_docker_is_allowed() {
        for (runtime, of_the_engine, of_programs) in [
            (RuntimeChoice::Auto, true, true),
            (RuntimeChoice::Docker, true, false),
            (RuntimeChoice::Process, false, true),
        ] {
            let problems = refused(runtime).await;
            assert_eq!(
                problems.contains("Docker engine"),
                of_the_engine,
                "{runtime:?}: {problems}"
            );
            assert_eq!(
                problems.contains("find PostgreSQL 98"),
                of_programs,
                "{runtime:?}: {problems}"
            );
        }
    }

    #[test]
    fn missing_image_is_shown_as_pending() {
        let describe = |common: GlobalOptions| {
            describe_missing_image(&Requirements::from_options(&common, RuntimeNeeds::default()).unwrap())
        };
        let open = GlobalOptions {
            postgres: Some(17),
            ..GlobalOptions::default()
        };
        assert_eq!(describe(open), "docker (fetches an image of PostgreSQL 17 first)");
        let named = GlobalOptions {
            image: Some("my/pg".into()),
            ..GlobalOptions::default()
        };
        assert_eq!(describe(named), "docker (fetches my/pg first)");
    }
}
