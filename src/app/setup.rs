//! Finds a runtime for a lab, always in the same order: Docker, or local PostgreSQL programs. If none works, the error gives a fix for each.
//!
//! Outside of `runtime`, only this module knows which engines exist.

use std::io::{self, IsTerminal, Write};

use color_eyre::eyre::{Result, WrapErr};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

use crate::app::places::dirs;
use crate::app::print::complain;
use crate::cli::{Common, RelaysChoice};
use crate::pg::secret::TemplateKey;
use crate::runtime::docker::{self, DockerRuntime, Engine, Image, ImageChoice, Relays};
use crate::runtime::process::fetch::{self, Client};
use crate::runtime::process::{ProcessRuntime, Programs, how_to_install};
use crate::runtime::versions::Wanted;
use crate::runtime::{Dirs, Progress, Provision, Runtime, RuntimeError, install, owner};

mod capacity;
pub mod clean;
pub mod doctor;
mod requirements;

use requirements::Requirements;
pub use requirements::{Needs, can_run};

/// The runtime of either engine.
#[derive(Debug)]
pub enum AnyRuntime {
    Docker(Box<DockerRuntime>),
    Process(Box<ProcessRuntime>),
}

impl AnyRuntime {
    /// Runs a task on the concrete runtime.
    pub async fn host<T: Tenant>(self, tenant: T) -> T::Output {
        match self {
            Self::Docker(runtime) => tenant.run_on(*runtime).await,
            Self::Process(runtime) => tenant.run_on(*runtime).await,
        }
    }
}

/// Work that runs on any kind of runtime.
pub trait Tenant {
    type Output;

    async fn run_on<R: Runtime>(self, runtime: R) -> Self::Output;
}

/// What a lab needs to know of its runtime.
#[derive(Debug)]
pub struct RuntimeInfo {
    pub lab: String,
    /// "docker" or "process".
    pub kind: &'static str,
    /// The image, or the directory of the binaries.
    pub source: String,
    pub key: TemplateKey,
}

/// No runtime was found: what was tried, one line each.
#[derive(Debug, thiserror::Error)]
#[error("no usable Docker engine or PostgreSQL installation\n{}\n  without either: `replab replay 01` shows a recorded lesson", .0.join("\n"))]
pub struct NoPlace(pub Vec<String>);

/// Finds the requested runtime. Its checks run as tasks of `proofs`, which a cancelled caller awaits so that nothing is left behind.
pub async fn find(common: &Common, needs: Needs, proofs: &TaskTracker) -> Result<(AnyRuntime, RuntimeInfo)> {
    let required = Requirements::of(common, needs)?;
    let dirs = dirs()?;
    capacity::writable(&dirs).map_err(|why| NoPlace(vec![describe("directories", &why)]))?;
    let lab = owner::new_lab_id();
    let key = TemplateKey::load_or_create(&dirs.cache).wrap_err("can't store the template key")?;
    let info = |kind, source| RuntimeInfo { lab: lab.clone(), kind, source, key: key.clone() };
    let mut tried = Vec::new();
    // Pulling or building an image takes a minute: try that last if local binaries are allowed too.
    let mut lacks_image = false;
    if required.allows_docker() {
        match in_docker(&required, &lab, !required.allows_process(), proofs).await {
            Ok(Some((runtime, image))) => return Ok((runtime, info("docker", image))),
            Ok(None) => lacks_image = true,
            Err(why) => tried.push(describe("docker", &why)),
        }
    }
    if required.allows_process() {
        match programs(&required, &dirs, &lab).await {
            Ok(programs) => {
                let folder = programs.folder().display().to_string();
                if let Some(first) = tried.first() {
                    inform(common, &format!("{first}; using the programs in {folder}"));
                }
                match on_programs(common, programs, &dirs, &lab).await {
                    Ok(runtime) => return Ok((runtime, info("process", folder))),
                    Err(why) if lacks_image => tried.push(describe("process", &why)),
                    Err(why) => return Err(NoPlace(vec![describe("process", &why)]).into()),
                }
            }
            Err(why) => tried.push(describe("process", &why)),
        }
    }
    if lacks_image {
        match in_docker(&required, &lab, true, proofs).await {
            Ok(Some((runtime, image))) => return Ok((runtime, info("docker", image))),
            Ok(None) => {}
            Err(why) => tried.insert(0, describe("docker", &why)),
        }
    }
    tried.extend(needs.least.map(|least| format!("  the lesson needs PostgreSQL {least} or newer")));
    Err(NoPlace(tried).into())
}

/// PostgreSQL's programs of any version, for psql and pgbench.
pub fn client_programs() -> Option<Programs> {
    Programs::find(None, Wanted::default()).ok().or_else(|| fetch::fetched(&dirs().ok()?, Wanted::default()))
}

/// PostgreSQL's programs on this machine.
enum Here {
    /// Installed, or fetched earlier.
    There(Programs),
    /// This client can fetch them.
    ToFetch(Client),
}

/// Looks for suitable binaries without downloading anything.
fn programs_here(required: &Requirements<'_>, dirs: &Dirs) -> Result<Here, RuntimeError> {
    let wanted = required.versions();
    let not_here = match Programs::find(required.folder(), wanted) {
        Err(why) if required.folder().is_none() => why,
        found => return found.map(Here::There),
    };
    if let Some(programs) = fetch::fetched(dirs, wanted) {
        return Ok(Here::There(programs));
    }
    let client = Client::find().filter(|_| !required.common.no_fetch && wanted.is_known());
    let hint = || format!("{}, or name the directory with --pg-bin", how_to_install(wanted));
    client.map(Here::ToFetch).ok_or_else(|| not_here.hinted(hint()))
}

/// Like [`programs_here`], but fetches them if necessary.
async fn programs(required: &Requirements<'_>, dirs: &Dirs, lab: &str) -> Result<Programs, RuntimeError> {
    let (common, wanted) = (required.common, required.versions());
    let client = match programs_here(required, dirs)? {
        Here::There(programs) => return Ok(programs),
        Here::ToFetch(client) => client,
    };
    let size = client.megabytes();
    if client.changes_system() {
        let question = format!("No PostgreSQL here. Let {} install it for this machine ({size} MB)?", client.name);
        if agreed(question).await != Some(true) {
            let refused = RuntimeError::new("find PostgreSQL", "none is installed, and installation was not confirmed");
            return Err(RuntimeError { hint: install::postgres(None), ..refused });
        }
    } else {
        let folder = dirs.cache.display();
        inform(common, &format!("no PostgreSQL here: {} fetches it into {folder} ({size} MB, once)", client.name));
    }
    let owner = owner::current(lab.to_owned());
    fetch::fetch(&client, dirs, &owner, wanted, &phases(common)).await.map_err(|mut why| {
        why.hint.get_or_insert_with(|| match install::postgres(wanted.exact.or(wanted.least)) {
            Some(command) => format!("try again, or: {command}"),
            None => "try again".to_owned(),
        });
        why
    })
}

/// A Docker runtime that passed its checks, and its image's name. None: there is no local image, and `may_get` is false.
async fn in_docker(
    required: &Requirements<'_>,
    lab: &str,
    may_get: bool,
    proofs: &TaskTracker,
) -> Result<Option<(AnyRuntime, String)>, RuntimeError> {
    let Some((engine, image)) = engine_and_image(required, may_get, proofs).await? else { return Ok(None) };
    let (source, links) = (image.name.clone(), required.needs.links);
    let runtime = Box::new(docker_runtime(required.common, lab.to_owned(), engine, image));
    let destroy = async |runtime: Box<DockerRuntime>| {
        if let Err(error) = runtime.destroy_all().await {
            tracing::warn!(%error, "replab clean removes what is left");
        }
    };
    let (sender, result) = oneshot::channel();
    proofs.spawn(async move {
        if let Err(why) = runtime.prove(links).await {
            destroy(runtime).await;
            drop(sender.send(Err(why)));
        } else if let Err(Ok(runtime)) = sender.send(Ok(runtime)) {
            // The caller was cancelled, so the runtime is not needed.
            destroy(runtime).await;
        }
    });
    Ok(Some((AnyRuntime::Docker(result.await.map_err(|_| broken_off())??), source)))
}

fn docker_runtime(common: &Common, lab: String, engine: Engine, image: Image) -> DockerRuntime {
    DockerRuntime::new(owner::current(lab), engine, image).with_relays(match common.relays {
        RelaysChoice::Auto => Relays::Auto,
        RelaysChoice::Here => Relays::Here,
        RelaysChoice::Beside => Relays::Beside,
    })
}

async fn on_programs(common: &Common, programs: Programs, dirs: &Dirs, lab: &str) -> Result<AnyRuntime, RuntimeError> {
    if let Some(warning) = programs.warning() {
        inform(common, warning);
    }
    capacity::limits(true)?;
    let runtime = ProcessRuntime::new(owner::current(lab), dirs, programs)?;
    if let Err(why) = capacity::room(runtime.folder(), common.disk_floor) {
        runtime.destroy_all().await?;
        return Err(why);
    }
    Ok(AnyRuntime::Process(Box::new(runtime)))
}

fn describe(kind: &str, error: &RuntimeError) -> String {
    format!("  {kind}: {error}{}", hint(error))
}

/// The error's suggested fix, formatted as a suffix.
fn hint(error: &RuntimeError) -> String {
    error.hint.as_ref().map_or(String::new(), |hint| format!("; {hint}"))
}

fn inform(common: &Common, text: &str) {
    if !common.quiet {
        // A message that can't be shown changes nothing.
        drop(complain(text.trim()));
    }
}

/// A reachable engine, and an image: a local one, else pulled, else built. None: the image isn't here, and `may_get` is false.
async fn engine_and_image(
    required: &Requirements<'_>,
    may_get: bool,
    proofs: &TaskTracker,
) -> Result<Option<(Engine, Image)>, RuntimeError> {
    let common = required.common;
    capacity::limits(false)?;
    let engine = Engine::connect().await?;
    if let Some(root) = engine.root_dir().await {
        capacity::room(&root, common.disk_floor)?;
    }
    let image = match required.local_image(&engine).await? {
        Some(image) => image,
        None if !may_get => return Ok(None),
        None => {
            let choice = required.image();
            required.may_get(&choice)?;
            required.judge(get_image(common, &engine, &choice).await?)?
        }
    };
    if let Some(warning) = &image.warning {
        inform(common, warning);
    }
    if required.needs.freezer
        && engine.may_lack_freezer().await
        && let Some(why) = no_freezer(&engine, &image, proofs).await?
    {
        let refusal = RuntimeError::new("play a lesson that freezes nodes", docker::cannot_freeze(&why));
        return Err(refusal.hinted("play it as processes: --runtime process"));
    }
    if required.needs.shares
        && let Some((why, hint)) = engine.no_shares().await
    {
        let what = "play a lesson that limits each server's CPU time";
        let why = format!("this engine can't limit a container's CPU time: {why}");
        return Err(RuntimeError::new(what, why).hinted(hint));
    }
    Ok(Some((engine, image)))
}

/// Why containers of this image can't be frozen, if so. Runs as a task of `proofs`, which a cancelled caller awaits.
async fn no_freezer(engine: &Engine, image: &Image, proofs: &TaskTracker) -> Result<Option<String>, RuntimeError> {
    let (engine, image) = (engine.clone(), image.clone());
    proofs.spawn(async move { docker::no_freezer(&engine, &image).await }).await.map_err(|_| broken_off())?
}

/// The error for an aborted check.
fn broken_off() -> RuntimeError {
    RuntimeError::new("check the engine", "the check was aborted")
}

/// Pulls an image, and builds it if that fails. replab's own images are in no registry, so they are built directly.
async fn get_image(common: &Common, engine: &Engine, choice: &ImageChoice) -> Result<Image, RuntimeError> {
    let progress = phases(common);
    let own = choice.of_our_own();
    let why = match &choice.explicit {
        Some(name) if own.is_some() => {
            RuntimeError::new(format!("use image {name}"), "it isn't here, and no registry has it")
        }
        named => {
            let missing = match named {
                Some(name) => format!("the image {name} isn't here"),
                None => format!("no image for PostgreSQL {} is here", choice.major),
            };
            inform(common, &format!("{missing}: pulling it"));
            match docker::pull(engine, choice, &progress).await {
                Ok(image) => return Ok(image),
                Err(why) => why,
            }
        }
    };
    let to_build = own.as_ref().unwrap_or(choice);
    if let Some(refusal) = docker::build_refusal(to_build) {
        let hint = why.hint.map_or(refusal.clone(), |hint| format!("{hint}; {refusal}"));
        return Err(RuntimeError { hint: Some(hint), ..why });
    }
    inform(common, &format!("{why}: building the image from Debian's packages; this takes a minute or two, once"));
    if agreed("Build it now?".to_owned()).await == Some(false) {
        return Err(why.hinted("you chose not to build it"));
    }
    docker::build(engine, to_build, &progress).await
}

/// Asks for confirmation; None without a terminal. Reads on its own thread, so a signal can end the wait and exit doesn't block on it.
async fn agreed(question: String) -> Option<bool> {
    if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return None;
    }
    Some(tokio::task::spawn_blocking(move || ask(&question)).await.unwrap_or(false))
}

fn ask(question: &str) -> bool {
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{question} [Y/n] ").and_then(|()| io::stdin().read_line(&mut answer));
    asked.is_ok() && !answer.trim().to_ascii_lowercase().starts_with('n')
}

/// Prints the phases of slow work on standard error.
fn phases(common: &Common) -> Progress {
    let (progress, mut texts) = mpsc::unbounded_channel::<String>();
    let quiet = common.quiet;
    tokio::spawn(async move {
        while let Some(text) = texts.recv().await {
            if !quiet {
                drop(complain(&text));
            }
        }
    });
    progress
}
