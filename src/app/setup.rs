//! Finds a runtime for a lab. It prefers an existing image, and then an existing PostgreSQL. If there is neither, a lab
//! with a screen pulls the image before it fetches binaries, and other labs do the reverse (see [`Pull`]). If nothing
//! works, the error gives a fix for each runtime.
//!
//! Outside of `replab_runtime`, only this module, `cmd::clean` and `cmd::doctor` know which engines exist.

use std::ffi::OsString;
use std::fmt;
use std::path::Path;

use color_eyre::eyre::{Result, eyre};
use replab_pg::secret::TemplateKey;
use replab_pg::versions::{SUPPORTED, VersionRequirement};
use replab_recording::shipped;
use replab_runtime::docker::{DockerRuntime, Engine, Image, RelayMode};
use replab_runtime::process::fetch::tools::Tools;
use replab_runtime::process::fetch::{self, PackageClient};
use replab_runtime::process::{ProcessRuntime, Programs, how_to_install, library_path_env, program_environment};
use replab_runtime::{AnyRuntime, Dirs, ProgressSender, Provision, RuntimeError, install, owner};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

use crate::app::paths::xdg_base_dirs;
use crate::app::print::print_message;
use crate::cli::{GlobalOptions, RelaysChoice};

pub(super) mod capacity;
pub(super) mod failed_pull;
mod image;
mod questions;
mod requirements;
mod search;
pub(super) mod tools;
mod version_gap;
mod waiting;

pub(super) use image::Pull;
use questions::{DefaultAnswer, confirm};
pub(super) use requirements::{Requirements, RuntimeNeeds, validate_settings};
pub(super) use search::find_runtime;
pub(super) use version_gap::VersionGap;
pub(super) use waiting::{connect_patiently, describe_with_advice};

/// What a lab needs to know of its runtime.
#[derive(Debug)]
pub(super) struct RuntimeInfo {
    pub lab: String,
    /// "docker" or "process".
    pub kind: &'static str,
    /// The image, or the directory of the binaries.
    pub source: String,
    pub key: TemplateKey,
    /// Why the lab doesn't run in Docker, although the user expects that.
    pub notice: Option<&'static str>,
}

/// No runtime was found.
#[derive(Debug, thiserror::Error)]
pub(super) struct NoRuntimeError {
    /// What was tried, one line each.
    tried: Vec<String>,
    missing: Missing,
    /// The number of the lesson, if a recording of it ships with replab.
    recording: Option<&'static str>,
}

/// What a lab can't get on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Missing {
    AnyRuntime,
    /// PostgreSQL of this major version, or a later one.
    Version(u32),
    /// Some of the programs that a lab under Patroni needs.
    Programs,
}

impl NoRuntimeError {
    fn new(tried: Vec<String>) -> Self {
        Self {
            tried,
            missing: Missing::AnyRuntime,
            recording: None,
        }
    }
}

impl fmt::Display for NoRuntimeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.missing {
            Missing::AnyRuntime => writeln!(f, "no usable Docker engine or PostgreSQL installation")?,
            Missing::Version(major) => {
                writeln!(f, "this lab needs PostgreSQL {major} or newer, and there is none here")?;
            }
            Missing::Programs => writeln!(
                f,
                "Patroni doesn't run in Docker, and this machine is missing programs for it"
            )?,
        }

        f.write_str(&self.tried.join("\n"))?;
        match (self.recording, self.missing) {
            (Some(number), _) => write!(
                f,
                "\n  meanwhile, `replab replay {number}` shows this lesson's recording"
            ),
            (None, Missing::AnyRuntime) => {
                f.write_str("\n  without either: `replab replay 01` shows a recorded lesson")
            }
            (None, _) => f.write_str("\n  `replab list` shows which lessons can be played here"),
        }
    }
}

/// Lets an error of [`find_runtime`] offer the recording of the lesson with this name, if one ships with replab.
pub(super) fn offer_recording(mut error: color_eyre::Report, lesson: Option<&str>) -> color_eyre::Report {
    if let Some(error) = error.downcast_mut::<NoRuntimeError>() {
        let recorded = shipped::SHIPPED.iter().find(|(name, _)| Some(*name) == lesson);
        error.recording = recorded.and_then(|&(name, _)| name.split('-').next());
    }
    error
}

/// The number of the lesson whose recording this error offers.
pub(super) fn offered_recording(error: &color_eyre::Report) -> Option<&'static str> {
    error.downcast_ref::<NoRuntimeError>()?.recording
}

/// PostgreSQL's programs of any version, for psql and pgbench.
pub(super) fn client_programs() -> Option<Programs> {
    Programs::find(None, VersionRequirement::default())
        .ok()
        .or_else(|| fetch::find_downloaded_postgres(&xdg_base_dirs().ok()?, VersionRequirement::default()))
}

/// The environment variables for a client program. One of PostgreSQL's programs in `dir` gets all that it needs. Any
/// other program, which may call them, gets only the path of their libraries.
pub(super) fn client_environment(dir: &Path, is_postgres_program: bool) -> Vec<(&'static str, OsString)> {
    let mut variables = if is_postgres_program {
        program_environment(dir)
    } else {
        library_path_env(dir)
    };

    for (name, value) in &mut variables {
        if let Some(inherited) = std::env::var_os(name)
            && !inherited.is_empty()
        {
            value.extend([":".into(), inherited]);
        }
    }
    variables
}

/// PostgreSQL's programs on this machine.
pub(super) enum LocalPrograms {
    /// Installed, or fetched earlier.
    Installed(Programs),
    /// This package client can fetch them. If it may lack the wanted version, `doubt` says why.
    Fetchable {
        client: PackageClient,
        doubt: Option<String>,
    },
}

/// Looks for suitable binaries without downloading anything.
pub(super) fn find_local_programs(required: &Requirements<'_>, dirs: &Dirs) -> Result<LocalPrograms, RuntimeError> {
    let wanted = required.version_requirement();
    let not_found = match Programs::find(required.bin_dir(), wanted) {
        Err(why) if required.bin_dir().is_none() => why,
        found => return found.map(LocalPrograms::Installed),
    };
    if let Some(programs) = fetch::find_downloaded_postgres(dirs, wanted) {
        return Ok(LocalPrograms::Installed(programs));
    }

    let client = match PackageClient::find() {
        Some(client) if wanted.accepts_any_of(SUPPORTED) => client,
        _ => {
            let hint = format!("{}, or name the directory with --pg-bin", how_to_install(wanted));
            return Err(not_found.with_hint(hint));
        }
    };

    match client.check_offer_with_doubt(wanted) {
        Ok(doubt) if !required.common.no_fetch => Ok(LocalPrograms::Fetchable { client, doubt }),
        Ok(_) => {
            let install = install::postgres_install_command(wanted.exact.or(wanted.minimum));
            let install = install.map_or(String::new(), |command| format!("{command}, "));
            Err(not_found.with_hint(format!("{install}omit --no-fetch, or name the directory with --pg-bin")))
        }
        Err(lacking) => Err(RuntimeError {
            what: not_found.what,
            why: format!("{}; {}", not_found.why, lacking.why),
            ..lacking
        }),
    }
}

/// `agrees` is the user's answer, if they have already been asked whether to fetch.
async fn fetch_if_necessary(
    local: LocalPrograms,
    agrees: Option<bool>,
    required: &Requirements<'_>,
    dirs: &Dirs,
    lab: &str,
) -> Result<Programs, RuntimeError> {
    let common = required.common;
    let wanted = required.version_requirement();
    let (client, doubt) = match local {
        LocalPrograms::Installed(programs) => return Ok(programs),
        LocalPrograms::Fetchable { client, doubt } => (client, doubt),
    };

    let is_allowed = match agrees {
        Some(answer) => answer,
        None if client.installs_system_wide() => {
            let question = format!("No {wanted} here. Let {} install it for this machine?", client.name);
            confirm(&question, DefaultAnswer::No).await == Some(true)
        }
        None => true,
    };
    if !is_allowed {
        let refused = RuntimeError::new(
            "find PostgreSQL",
            "none is installed, and installation was not confirmed",
        );
        return Err(RuntimeError {
            hint: install::postgres_install_command(None),
            ..refused
        });
    }

    if !client.installs_system_wide() {
        let name = client.name;
        let dir = dirs.cache.display();
        let size = client.installed_size_mb(wanted);
        print_notice(
            common,
            &format!("no {wanted} here: {name} fetches it into {dir} (once; about {size} MB stay)"),
        );
    }

    let owner = owner::this_process_as_owner(lab.to_owned());
    fetch::download_postgres(&client, dirs, &owner, wanted, &progress_printer(common))
        .await
        .map_err(|mut why| {
            if why.hint.is_none() {
                why.hint = Some(failed_download_hint(wanted, doubt));
            }
            why
        })
}

/// What to do after a failed download. `doubt` says why the package client may lack the wanted version.
fn failed_download_hint(wanted: VersionRequirement, doubt: Option<String>) -> String {
    if let Some(command) = install::postgres_install_command(wanted.exact.or(wanted.minimum)) {
        return format!("try again, or: {command}");
    }

    match doubt {
        Some(doubt) if wanted.exact.is_some() => doubt,
        _ => "try again".to_owned(),
    }
}

/// A Docker runtime that has passed its checks.
async fn checked_docker_runtime(
    required: &Requirements<'_>,
    engine: &Engine,
    image: Image,
    lab: &str,
    probes: &TaskTracker,
) -> Result<AnyRuntime, RuntimeError> {
    if let Some(warning) = &image.warning {
        print_notice(required.common, warning);
    }

    let links = required.needs.links;
    let runtime = Box::new(docker_runtime(required.common, lab.to_owned(), engine.clone(), image));
    let destroy = async |runtime: Box<DockerRuntime>| {
        if let Err(error) = runtime.destroy_all().await {
            tracing::warn!(%error, "replab clean removes what is left");
        }
    };

    let (sender, result) = oneshot::channel();
    probes.spawn(async move {
        if let Err(why) = runtime.check_connectivity(links).await {
            destroy(runtime).await;
            let _ = sender.send(Err(why));
        } else if let Err(Ok(runtime)) = sender.send(Ok(runtime)) {
            // The caller was cancelled, so the runtime is not needed.
            destroy(runtime).await;
        }
    });

    let runtime = result.await.map_err(|_| aborted_check_error())??;
    Ok(AnyRuntime::Docker(runtime))
}

pub(super) fn docker_runtime(common: &GlobalOptions, lab: String, engine: Engine, image: Image) -> DockerRuntime {
    DockerRuntime::new(owner::this_process_as_owner(lab), engine, image).with_relay_mode(match common.relays {
        RelaysChoice::Auto => RelayMode::Auto,
        RelaysChoice::Host => RelayMode::Host,
        RelaysChoice::Sidecar => RelayMode::Sidecar,
    })
}

async fn process_runtime(
    common: &GlobalOptions,
    programs: Programs,
    tools: Option<Tools>,
    dirs: &Dirs,
    lab: &str,
) -> Result<AnyRuntime, RuntimeError> {
    let version_warning = programs.untested_version_warning();
    let time_zones_warning = fetch::missing_time_zones_warning(&programs);
    if let Some(warning) = version_warning {
        print_notice(common, warning);
    }
    if let Some(warning) = time_zones_warning {
        print_notice(common, warning);
    }

    capacity::raise_and_check_rlimits(true)?;
    let mut runtime = ProcessRuntime::new(owner::this_process_as_owner(lab), dirs, programs)?;
    if let Some(warning) = capacity::noexec_warning(runtime.lab_dir()) {
        print_notice(common, &warning);
    }

    let mut prepared = capacity::check_disk_space(runtime.lab_dir(), common.disk_floor);
    if let Some(tools) = tools {
        prepared = prepared.and_then(|()| runtime.enable_services(tools));
    }
    if let Err(why) = prepared {
        runtime.destroy_all().await?;
        return Err(why);
    }

    Ok(runtime.into())
}

/// For an error that no other engine or PostgreSQL installation would avoid, such as a full disk.
fn error_with_hint(error: RuntimeError) -> color_eyre::Report {
    eyre!("{error}{}", format_hint_suffix(&error))
}

fn describe_runtime_error(runtime_name: &str, error: &RuntimeError) -> String {
    format!("  {runtime_name}: {error}{}", format_hint_suffix(error))
}

/// The error's suggested fix, formatted as a suffix.
pub(super) fn format_hint_suffix(error: &RuntimeError) -> String {
    error.hint.as_ref().map_or(String::new(), |hint| format!("; {hint}"))
}

fn print_notice(common: &GlobalOptions, text: &str) {
    if !common.quiet {
        // A message that can't be shown changes nothing.
        let _ = print_message(text.trim());
    }
}

pub(super) fn aborted_check_error() -> RuntimeError {
    RuntimeError::new("check the engine", "the check was aborted")
}

/// Prints the phases of slow work on standard error.
pub(super) fn progress_printer(common: &GlobalOptions) -> ProgressSender {
    let (progress, mut texts) = mpsc::unbounded_channel::<String>();
    let quiet = common.quiet;
    tokio::spawn(async move {
        while let Some(text) = texts.recv().await {
            if !quiet {
                let _ = print_message(&text);
            }
        }
    });
    progress
}
