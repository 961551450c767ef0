//! What this machine offers: `replab doctor`, `replab image`, and the runtime preview on the start screen.

use color_eyre::eyre::{Result, eyre};
use replab_data::escape_control_chars;
use replab_pg::versions;
use replab_runtime::docker::{self, ConnectError, Engine, EngineState, Image};
use replab_runtime::process::fetch::missing_time_zones_warning;
use replab_runtime::process::fetch::tools::Tool;
use replab_runtime::{Dirs, Leftover, Provision as _, RuntimeError, free_bytes, owner};
use replab_scenario::Scenario;
use replab_scenario::course::BUILT_IN;
use serde::Serialize;
use tokio_util::task::TaskTracker;

use super::clean::{filter_orphaned, find_leftovers};
use crate::app::print::{print, print_json};
use crate::app::setup::tools::{LocalTool, find_local_tool};
use crate::app::setup::{
    LocalPrograms, Pull, Requirements, RuntimeNeeds, VersionGap, aborted_check_error, capacity, connect_patiently,
    describe_with_advice, docker_runtime, find_local_programs, progress_printer,
};
use crate::app::{paths, signals};
use crate::cli::{GlobalOptions, exit};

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
        match found {
            Ok(found) => Self::passed(check_name, found),
            Err(error) => Self::failed(check_name, error.why, error.hint),
        }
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
pub(crate) async fn run(common: &GlobalOptions) -> Result<u8> {
    let probes = TaskTracker::new();
    let mut shutdown = signals::install_shutdown_handlers();
    signals::run_until_shutdown_join_probes(check_all(common, &probes), &mut shutdown, &probes).await
}

async fn check_all(common: &GlobalOptions, probes: &TaskTracker) -> Result<u8> {
    let required = Requirements::from_options(common, RuntimeNeeds::default())?;
    let engine = connect_patiently(common).await;
    let dirs = paths::xdg_base_dirs()?;
    let mut checks = vec![engine_check(&required, &engine, &dirs)];
    if let Ok(engine) = &engine {
        checks.extend(run_image_checks(&required, engine, probes).await);
    }

    checks.extend(run_programs_checks(&required, &dirs));

    checks.extend(Tool::ALL.map(|tool| tool_check(common, tool, &dirs)));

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

    let free = match free_bytes(&dirs.state) {
        Ok(bytes) => format!("{:.1} GB free", bytes as f64 / 1e9),
        Err(error) => error.to_string(),
    };
    let disk = capacity::check_disk_space(&dirs.state, common.disk_floor);
    checks.push(DoctorCheck::from_result("disk", disk.map(|()| free)));

    let limits = capacity::raise_and_check_rlimits(required.allows_process_runtime());
    checks.push(DoctorCheck::from_result(
        "limits",
        limits.map(|()| "high enough".to_owned()),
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

    let passed = |what: &str| checks.iter().any(|check| check.what == what && check.ok);
    let has_docker = required.allows_docker() && passed("docker engine") && passed("image") && passed("ports");
    let has_programs = required.allows_process_runtime() && passed("programs");
    if (has_docker || has_programs) && passed("cache") && passed("state") {
        Ok(exit::OK)
    } else {
        Ok(exit::ENGINE)
    }
}

/// Reports the engine. A machine that has PostgreSQL needs none, so it gets no advice to install one.
fn engine_check(required: &Requirements<'_>, engine: &Result<Engine, RuntimeError>, dirs: &Dirs) -> DoctorCheck {
    let what = "docker engine";
    match engine {
        Ok(engine) => DoctorCheck::passed(what, format!("reachable at {}", engine.address())),
        Err(_)
            if Engine::is_absent() && required.allows_process_runtime() && has_installed_programs(required, dirs) =>
        {
            DoctorCheck::failed(
                what,
                "none, and none is needed: nodes run as processes".to_owned(),
                docker::how_to_use_podman(),
            )
        }
        Err(why) => DoctorCheck::from_result(what, Err(why.clone())),
    }
}

fn has_installed_programs(required: &Requirements<'_>, dirs: &Dirs) -> bool {
    matches!(find_local_programs(required, dirs), Ok(LocalPrograms::Installed(_)))
}

/// Looks for PostgreSQL's binaries, or for a package client that has them.
fn run_programs_checks(required: &Requirements<'_>, dirs: &Dirs) -> Vec<DoctorCheck> {
    let what = "programs";
    let check = match find_local_programs(required, dirs) {
        Ok(LocalPrograms::Installed(programs)) => {
            let warning = programs
                .untested_version_warning()
                .map_or(String::new(), |warning| format!(" ({warning})"));
            let found = format!(
                "PostgreSQL {} in {}{warning}",
                programs.version(),
                programs.dir().display()
            );
            let mut checks = vec![DoctorCheck::passed(what, found)];
            if let Some(why) = missing_time_zones_warning(&programs) {
                checks.push(DoctorCheck::failed("time zones", why.into(), None));
            }
            return checks;
        }
        Ok(LocalPrograms::Fetchable { client, doubt: None }) => DoctorCheck::passed(
            what,
            format!("none; {} fetches them for the first lab that needs them", client.name),
        ),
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

/// Looks for a program that only labs under Patroni need.
fn tool_check(common: &GlobalOptions, tool: Tool, dirs: &Dirs) -> DoctorCheck {
    let found = find_local_tool(common, tool, dirs).map(|local| match local {
        LocalTool::Installed(found) => format!("{} at {}", found.version, found.program.display()),
        LocalTool::Fetchable(source) => format!("none; {} fetches it for the first lab that needs it", source.name()),
    });
    DoctorCheck::from_result(tool.name(), found)
}

/// Looks for the image, and tests containers started from it.
async fn run_image_checks(required: &Requirements<'_>, engine: &Engine, probes: &TaskTracker) -> Vec<DoctorCheck> {
    let image = match required.local_image(engine).await {
        Ok(Some(image)) => image,
        Ok(None) => {
            let choice = required.image_choice();
            let fix = Some(how_to_get_image(&choice));
            return vec![DoctorCheck::failed(
                "image",
                format!("none for PostgreSQL {}", choice.major),
                fix,
            )];
        }
        Err(e) => return vec![DoctorCheck::failed("image", e.to_string(), e.hint)],
    };

    let connectivity = run_connectivity_checks(required.common, engine, &image, probes).await;
    let found = DoctorCheck::passed("image", format!("{} (PostgreSQL {})", image.name, image.major));
    [found].into_iter().chain(connectivity).collect()
}

/// The commands that work on this machine.
fn how_to_get_image(choice: &docker::ImageChoice) -> String {
    let pull = format!("docker pull {}", choice.registry_image_name());
    match docker::build_command_if_possible(choice) {
        Some(build) => format!("{pull}, or {build}"),
        None => pull,
    }
}

/// Checks whether a container and this host can reach each other and, if not, whether sidecar relays work.
async fn run_connectivity_checks(
    common: &GlobalOptions,
    engine: &Engine,
    image: &Image,
    probes: &TaskTracker,
) -> Vec<DoctorCheck> {
    let runtime = docker_runtime(common, owner::new_lab_id(), engine.clone(), image.clone());
    let forced_sidecar_reason = runtime.forced_sidecar_reason();
    let probe = probes.spawn(async move {
        let routes = runtime.probe_ports_and_host_route().await;
        let both_routes_work = matches!(&routes, Ok((Ok(()), Ok(()))));
        let sidecar = if both_routes_work {
            None
        } else {
            Some(runtime.start_sidecar_and_wait().await)
        };
        (routes, sidecar, runtime.destroy_all().await)
    });
    let (routes, sidecar, cleanup) = probe
        .await
        .unwrap_or_else(|_| (Err(aborted_check_error()), None, Ok(())));

    let sidecar_works = matches!(sidecar, Some(Ok(())));
    let check_route = |what, route: Result<(), RuntimeError>, direct: &str, via_sidecar: String| match route {
        Err(_) if sidecar_works => DoctorCheck::passed(what, via_sidecar),
        route => DoctorCheck::from_result(what, route.map(|()| direct.to_owned())),
    };
    let forced_reason = forced_sidecar_reason.as_deref();
    let ports_via_sidecar = format!(
        "replab reaches the nodes through a sidecar container ({})",
        forced_reason.unwrap_or(docker::NO_PORTS)
    );
    let links_via_sidecar = format!(
        "links can be cut: a sidecar container carries them ({})",
        forced_reason.unwrap_or(docker::NO_ROUTE)
    );
    let mut checks = match routes {
        Ok((ports, links)) => vec![
            check_route(
                "ports",
                ports,
                "a container's port was reached at 127.0.0.1",
                ports_via_sidecar,
            ),
            check_route(
                "links",
                links,
                "a container reached this host, so links can be cut",
                links_via_sidecar,
            ),
        ],
        Err(why) => vec![DoctorCheck::from_result("ports", Err(why))],
    };

    if let Some(Err(why)) = sidecar {
        checks.push(DoctorCheck::from_result("relays", Err(why)));
    }
    if let Err(why) = cleanup {
        checks.push(DoctorCheck::from_result("ports", Err(why)));
    }
    checks
}

fn terminal_check() -> DoctorCheck {
    let size = match crossterm::terminal::size() {
        Ok((columns, rows)) => format!("{columns}x{rows}"),
        Err(_) => "no size".to_owned(),
    };
    let term = std::env::var("TERM").unwrap_or_else(|_| "not set".to_owned());
    DoctorCheck::passed("terminal", format!("TERM {}, {size}", escape_control_chars(&term)))
}

const NO_RUNTIME: &str = "This machine can't run servers yet, but you can watch recordings.";

/// What `setup::find_runtime` would choose now, as far as is known without pulling or building an image.
#[derive(Debug, Default)]
pub(crate) struct RuntimePreview {
    /// The runtime, in a sentence.
    pub machine: String,
    /// Why it can't run on the runtime that the user named, or on the preferred one.
    pub problems: Vec<RuntimeError>,
    /// Whether a lab can run here at all, as far as is known.
    pub usable: bool,
    /// Whether the user has a choice: processes work, and Docker only needs an image.
    pub offers_docker: bool,
    /// That Docker is stopped or isn't ready, and what to do about it.
    pub docker_notice: Option<String>,
    /// Whether a lab will wait for that engine.
    waits_for_docker: bool,
}

/// Returns the runtime preview, which of these lessons lack their PostgreSQL version, and what `replab clean` would
/// remove.
pub(crate) async fn survey_machine(
    common: &GlobalOptions,
    lessons: &[Scenario],
) -> Result<(RuntimePreview, Option<VersionGap>, Vec<Leftover>)> {
    let engine = Engine::try_connect().await;
    let reachable = engine.as_ref().ok();
    let (found, preview, gap) = tokio::join!(
        find_leftovers(reachable),
        preview_runtime(common, &engine),
        VersionGap::find(common, reachable, lessons)
    );
    let left = filter_orphaned(&found?).into_iter().cloned().collect();
    let preview = preview?;
    // Once it runs, Docker can pull any version.
    let gap = gap.filter(|_| !preview.waits_for_docker);
    Ok((preview, gap, left))
}

async fn preview_runtime(common: &GlobalOptions, engine: &Result<Engine, ConnectError>) -> Result<RuntimePreview> {
    let needs = RuntimeNeeds {
        has_screen: true,
        ..RuntimeNeeds::default()
    };
    let required = Requirements::from_options(common, needs)?;
    let dirs = paths::xdg_base_dirs()?;
    if !required.allows_docker() {
        return preview_process_runtime(&required, None);
    }

    let found = match engine {
        Ok(engine) => required.local_image(engine).await,
        Err(error) if error.state != EngineState::Unusable => return preview_without_running_engine(&required, error),
        Err(error) => Err(error.cause.clone()),
    };
    let usable = |machine| RuntimePreview {
        machine,
        usable: true,
        ..RuntimePreview::default()
    };

    Ok(match found {
        Ok(Some(image)) => usable(format!("Nodes run in Docker ({}).", image.name)),
        Ok(None) => match Pull::for_lab(&required, &dirs) {
            Pull::Postponed => RuntimePreview {
                offers_docker: true,
                ..preview_process_runtime(&required, None)?
            },
            Pull::Preferred => RuntimePreview {
                offers_docker: has_installed_programs(&required, &dirs),
                ..usable(describe_missing_image(&required))
            },
            Pull::Required => usable(describe_missing_image(&required)),
        },
        Err(why) if required.allows_process_runtime() => preview_process_runtime(&required, Some(why))?,
        Err(why) => RuntimePreview {
            machine: NO_RUNTIME.to_owned(),
            problems: vec![why],
            ..RuntimePreview::default()
        },
    })
}

/// The preview for an engine that is stopped or isn't ready.
fn preview_without_running_engine(required: &Requirements<'_>, error: &ConnectError) -> Result<RuntimePreview> {
    let docker_notice = Some(format!("{}.", describe_with_advice(error)));
    if required.allows_process_runtime() && has_installed_programs(required, &paths::xdg_base_dirs()?) {
        return Ok(RuntimePreview {
            docker_notice,
            ..preview_process_runtime(required, None)?
        });
    }

    Ok(RuntimePreview {
        machine: "Nodes run in Docker. A lab will wait until Docker is running.".to_owned(),
        usable: true,
        docker_notice,
        waits_for_docker: true,
        ..RuntimePreview::default()
    })
}

fn describe_missing_image(required: &Requirements<'_>) -> String {
    let image = required.image_choice().registry_image_name();
    format!(
        "Nodes run in Docker. The first lab will download {image} ({}).",
        docker::IMAGE_SIZE
    )
}

/// The preview for local binaries. `docker_error` says why Docker failed, if that was tried first.
fn preview_process_runtime(required: &Requirements<'_>, docker_error: Option<RuntimeError>) -> Result<RuntimePreview> {
    let local = find_local_programs(required, &paths::xdg_base_dirs()?);
    let usable = local.is_ok();
    let machine = match &local {
        Ok(LocalPrograms::Installed(found)) => {
            format!("Nodes run as local processes (PostgreSQL {}).", found.version())
        }
        Ok(LocalPrograms::Fetchable { client, .. }) => format!(
            "Nodes run as local processes, once {} has downloaded PostgreSQL.",
            client.name
        ),
        Err(_) => NO_RUNTIME.to_owned(),
    };

    let mut problems = Vec::new();
    // On a machine without Docker, running as processes is normal and no problem.
    if let Some(why) = docker_error
        && !(usable && Engine::is_absent())
    {
        problems.push(why);
    }
    if let Err(why) = local {
        problems.push(why);
    }

    Ok(RuntimePreview {
        machine,
        problems,
        usable,
        ..RuntimePreview::default()
    })
}

pub(crate) async fn build_image(common: &GlobalOptions) -> Result<u8> {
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
pub(crate) async fn list_images(common: &GlobalOptions) -> Result<u8> {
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
        let how = how_to_get_image(&docker::ImageChoice::default());
        print(&format!("no PostgreSQL image is here; to get one, run {how}\n"))?;
    } else {
        let text: String = rows.iter().map(|(major, name)| format!("{major}  {name}\n")).collect();
        print(&text)?;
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

        let engine = Err(RuntimeError::new(
            "connect to the Docker engine",
            "there is no socket /nowhere/docker.sock",
        )
        .into());
        let found = preview_runtime(&common, &engine).await.unwrap();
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
        assert!(describe(open).contains("postgres:17"));
        let named = GlobalOptions {
            image: Some("my/pg".into()),
            ..GlobalOptions::default()
        };
        assert!(describe(named).contains("my/pg"));
    }
}
