//! The entry point: parses the command line, opens a lab and runs its message loop, in the TUI or headless.

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

use clap::FromArgMatches as _;
use color_eyre::eyre::{Result, eyre};
use tokio_util::task::TaskTracker;

use crate::cli::{CleanArgs, Cli, Common, EarlyExit, ImageVerb, UsageError, Verb, exit};
use crate::keys::{self, QuitHow};
use crate::model::lab::journal::Tone;
use crate::model::nodes::topology::Topology;
use crate::model::{POSTGRES, Stage};
use crate::relay::helper;
use crate::report::Report;
use crate::runtime::{Runtime, versions};
use crate::scenario::{self, LoadError};
use crate::ui::start_menu::Opens;
use lab_spec::{LabSpec, Purpose};
use plain::RunMode;
use recorder::Recorder;
use session::Session;
use setup::{RuntimeInfo, Tenant, clean, doctor};
use share::Classroom;
use signals::Ended;

mod catalog;
pub mod chaos;
mod check;
mod class;
mod client_programs;
mod course;
mod eject;
mod exam;
mod examiner;
mod export;
mod files;
mod inputs;
mod lab_spec;
mod man_page;
pub mod page;
mod panics;
pub mod past;
pub mod places;
pub mod plain;
mod presenter;
mod price;
mod print;
mod progress;
pub mod recorder;
mod replay;
mod reports;
mod screen;
pub mod session;
mod setup;
mod share;
pub mod signals;
mod socket;
mod socket_client;
mod suspend;
mod terminal;
mod tty;

pub use socket::Reply;

/// Runs the program and returns its exit code.
pub fn main() -> ExitCode {
    panics::install();
    let cli = match crate::cli::definition().try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli,
        Err(parse_error) => return print_parse_error(&parse_error).into(),
    };
    if matches!(cli.verb, Some(Verb::Relay)) {
        // The lab's journal gets the error, which explains why the sidecar relays exited.
        return helper::main().map_or_else(|error| print_failure(&error.into()), |()| exit::OK).into();
    }
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(why) => return print_failure(&eyre!("can't start: {why}")).into(),
    };
    let code = runtime.block_on(run(cli)).unwrap_or_else(|error| print_failure(&error));
    // A thread that still blocks, on a question at the terminal for example, must not delay the exit.
    runtime.shutdown_background();
    code.into()
}

/// Prints help and version unchanged. An error quotes the command line, so it is sanitised for the terminal and loses its colours.
fn print_parse_error(parse_error: &clap::Error) -> u8 {
    if parse_error.use_stderr() {
        drop(print::print_error(&parse_error.to_string()));
        return exit::USAGE;
    }
    drop(parse_error.print());
    exit::OK
}

/// Prints an error with its causes, and returns its exit code.
fn print_failure(error: &color_eyre::Report) -> u8 {
    if let Some(EarlyExit(code)) = error.downcast_ref() {
        return *code;
    }
    if let Some(LoadError::Invalid(complaints)) = error.downcast_ref() {
        drop(check::refuse(complaints));
        return exit::SCENARIO;
    }
    drop(print::complain(&format!("{error:#}")));
    if error.is::<UsageError>() || error.is::<LoadError>() { exit::USAGE } else { exit::ENGINE }
}

async fn run(cli: Cli) -> Result<u8> {
    let common = &cli.common;
    let verb = match cli.verb {
        Some(verb) => verb,
        None if on_terminal() => return start_screen(common, &Classroom::default()).await,
        None => return open(common, LabSpec::lesson(common, "01")?, &RunMode::of(common, true)).await,
    };
    match verb {
        Verb::Up { standbys, masters, followers, topology, headless, reports, keep } => {
            let spec = LabSpec::sandbox(match masters {
                Some(masters) => Topology::with_primaries(masters.into(), followers.into()),
                None => topology_of(topology.as_deref(), standbys)?,
            });
            open(common, spec, &RunMode { reports, keep, ..RunMode::of(common, headless) }).await
        }
        Verb::Play { lesson, way, headless, reports, keep } => {
            let spec = LabSpec::lesson_by(common, &lesson, way)?;
            open(common, spec, &RunMode { reports, keep, ..RunMode::of(common, headless) }).await
        }
        Verb::Class { lessons, length, headless } => class::run(common, &lessons, length, headless).await,
        Verb::Course { folder, lessons, from } => course::run(common, &folder, &lessons, from.as_deref()).await,
        Verb::Share { address, lab } => {
            socket_client::act(common, lab.as_deref(), format!("{} {}", keys::SHARE, address.unwrap_or_default())).await
        }
        Verb::Replay { recording, headless, reports } => {
            replay::run(common, recording, &RunMode { reports, ..RunMode::of(common, headless) }).await
        }
        Verb::Export(args) => export::run(common, &args),
        Verb::Price { standbys, topology } => price::run(common, topology_of(topology.as_deref(), standbys)?).await,
        Verb::Eject { folder, standbys, topology, sync } => {
            eject::run(common, &folder, topology_of(topology.as_deref(), standbys)?, &sync)
        }
        Verb::Exam(args) => exam::run(common, args).await,
        Verb::Chaos(args) => chaos::run(common, args).await,
        Verb::Do { words, .. } if words == ["help"] => Ok(print::print(&crate::cli::lab_commands()).map(|()| exit::OK)?),
        Verb::Do { words, lab } => socket_client::act(common, lab.as_deref(), words.join(" ")).await,
        Verb::Env { lab } => client_programs::env(common, lab.as_deref()).await,
        Verb::Run { fresh: true, standbys, topology, words, .. } => {
            let spec = LabSpec::for_program(topology_of(topology.as_deref(), standbys)?, Purpose::Program(words));
            open(common, spec, &RunMode::silent()).await
        }
        Verb::Run { lab, words, .. } => client_programs::run(common, lab.as_deref(), &words).await,
        Verb::Psql { node, lab } => client_programs::psql(lab.as_deref(), node.as_deref()).await,
        Verb::Notes { lab } => presenter::notes(common, lab.as_deref()).await,
        Verb::Check { files } => check::run(common, &files),
        Verb::Schema => print::print_json(&scenario::schema()).map(|()| exit::OK),
        Verb::List { recordings: true, .. } => catalog::list_recordings(common),
        Verb::List { progress, .. } => catalog::list_lessons(common, progress),
        Verb::Doctor => doctor::run(common).await,
        Verb::Clean(args) => clean::run(common, &args).await,
        Verb::Image { verb: ImageVerb::Build } => doctor::build_image(common).await,
        Verb::Image { verb: ImageVerb::List } => doctor::list_images(common).await,
        Verb::Completions { shell } => man_page::print_completions(shell),
        Verb::Man => man_page::print_page(),
        Verb::Relay => Ok(exit::OK),
    }
}

/// Loads the topology from `file`, or defaults to one primary with `standbys` standbys.
fn topology_of(file: Option<&Path>, standbys: u32) -> Result<Topology, LoadError> {
    file.map_or_else(|| Ok(Topology::primary_with(standbys)), scenario::load_topology)
}

fn on_terminal() -> bool {
    let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    std::io::stdout().is_terminal() && std::io::stdin().is_terminal() && !dumb && tty::has_size()
}

/// Opens what is chosen on the start screen until the user leaves it. Errors are shown there.
async fn start_screen(common: &Common, classroom: &Classroom) -> Result<u8> {
    let mode = RunMode { classroom: classroom.clone(), ..RunMode::of(common, false) };
    let mut news = Vec::new();
    loop {
        let menu = catalog::menu(common, std::mem::take(&mut news)).await?;
        let Some(chosen) = terminal::choose(common, menu, &mut signals::ended()).await? else { return Ok(exit::OK) };
        match open_chosen(common, chosen, &mode, &mut news).await {
            Ok((_, After::Start)) => {}
            Ok((code, _)) => return Ok(code),
            Err(why) if why.is::<EarlyExit>() => return Err(why),
            Err(why) => news.extend(format!("{why:#}").lines().map(|line| (Tone::Warn, line.trim().to_owned()))),
        }
    }
}

/// `news` collects the notices that the start screen shows afterwards.
async fn open_chosen(
    common: &Common,
    chosen: Opens,
    mode: &RunMode,
    news: &mut Vec<(Tone, String)>,
) -> Result<Outcome> {
    match chosen {
        Opens::Sandbox => open_each(common, LabSpec::sandbox(Topology::primary_with(2)), mode).await,
        Opens::Lesson(name) => open_each(common, LabSpec::lesson(common, &name)?, mode).await,
        Opens::Recording(path) => {
            let code = replay::run(common, Some(path), mode).await?;
            Ok((code, if code == exit::OK { After::Start } else { After::Nothing }))
        }
        Opens::Leftovers => {
            let quiet = Common { quiet: true, ..common.clone() };
            news.push(match clean::run(&quiet, &CleanArgs::default()).await {
                Ok(exit::OK) => (Tone::Good, "Removed the leftovers of earlier labs.".to_owned()),
                _ => (Tone::Warn, "Some leftovers could not be removed. `replab clean` says why.".to_owned()),
            });
            Ok((exit::OK, After::Start))
        }
    }
}

enum After {
    Nothing,
    Lesson(String),
    Start,
}

/// A lab's exit code, and what the user wants to open next.
type Outcome = (u8, After);

async fn open(common: &Common, spec: LabSpec, mode: &RunMode) -> Result<u8> {
    match open_each(common, spec, mode).await? {
        (_, After::Start) => start_screen(common, &mode.classroom).await,
        (code, _) => Ok(code),
    }
}

/// Opens a lab, and then each next lesson that the user asks for.
async fn open_each(common: &Common, mut spec: LabSpec, mode: &RunMode) -> Result<Outcome> {
    loop {
        let (code, after) = open_one(common, spec, mode).await?;
        let (next, command) = match &after {
            After::Nothing => return Ok((code, after)),
            After::Lesson(next) => (Some(next), format!("replab play {}", next.split('-').next().unwrap_or(next))),
            After::Start => (None, "replab".to_owned()),
        };
        if common.record.is_some() || !mode.reports.is_empty() {
            print::complain(&format!("another lab would overwrite this lab's files: {command}"))?;
            return Ok((code, After::Nothing));
        }
        let Some(next) = next else { return Ok((code, After::Start)) };
        spec = LabSpec::lesson(common, next)?;
    }
}

/// Finds a runtime, opens the lab there, and shows it until it ends.
async fn open_one(common: &Common, mut spec: LabSpec, mode: &RunMode) -> Result<Outcome> {
    spec.topology.settings.extend(common.settings.iter().cloned());
    setup::can_run(&spec.topology)?;
    if let Some(address) = mode.classroom.begin(common).await.map_err(UsageError)? {
        print::complain(&address)?;
    }
    let (mut ended, proofs) = (signals::ended(), TaskTracker::new());
    let shown = async {
        let found = setup::find(common, spec.needs, &proofs);
        let (runtime, info) = signals::with_proofs(found, &mut ended, &proofs).await?;
        // Boxed: the futures of a lab are nested too deeply for the compiler.
        Box::pin(runtime.host(Launch { common, mode, spec, info, ended })).await
    };
    // A signal, a lost terminal or a closed pipe ends the lab with its own exit code, and is no error.
    shown.await.or_else(|why| why.downcast().map(|EarlyExit(code)| (code, After::Nothing)))
}

/// A lab that is about to open.
struct Launch<'a> {
    common: &'a Common,
    mode: &'a RunMode,
    spec: LabSpec,
    info: RuntimeInfo,
    ended: Ended,
}

impl Tenant for Launch<'_> {
    type Output = Result<Outcome>;

    async fn run_on<R: Runtime>(self, runtime: R) -> Result<Outcome> {
        let Self { common, mode, spec, info, mut ended } = self;
        let major = versions::major_of(&runtime.postgres()).unwrap_or(POSTGRES);
        let opening = spec.opening(common, &info, major, !mode.headless);
        let seed = if let Purpose::Chaos(orders) = &spec.purpose { Some(orders.chaos.seed) } else { None };
        let recorder = match Recorder::of(common, &opening, seed) {
            Ok(recorder) => recorder,
            Err(why) => {
                // The engine check may have created the lab's network.
                drop(runtime.destroy_all().await);
                return Err(why);
            }
        };
        let mut session = Session::open(runtime, info.key, opening, recorder)?;
        session.classroom = mode.classroom.clone();
        // Chaos evaluates the results of its own commands, so no other program may control its lab.
        if seed.is_none()
            && let Err(why) = places::sockets().and_then(|folder| session.listen(&folder))
            && !mode.quiet
        {
            print::complain(&format!("replab do and replab notes can't reach this lab: {why}"))?;
        }
        let shown = async {
            match (spec.purpose, spec.topology.primary()) {
                (Purpose::Chaos(orders), _) => {
                    return Ok((chaos::play(session, &orders, mode, &mut ended).await?, After::Nothing));
                }
                (Purpose::Exam(exam), _) => ended = exam.begin(session.cluster(), ended),
                (Purpose::Program(words), Some(primary)) => {
                    ended = client_programs::end_of(words, info.lab, primary.clone(), ended);
                }
                _ => {}
            }
            if mode.headless {
                return Ok((plain::play(session, mode, &mut ended).await?, After::Nothing));
            }
            on_screen(common, session, mode, &mut ended).await
        };
        print::without_waiting(shown, signals::ended()).await
    }
}

async fn on_screen<R: Runtime>(
    common: &Common,
    mut session: Session<R>,
    mode: &RunMode,
    ended: &mut Ended,
) -> Result<Outcome> {
    let quit = terminal::show(common, mode, &mut session, ended).await;
    let judged = plain::judge_for_reports(&mut session, mode).await;
    let report = Report::of_lab(&session.model);
    // A user who chose to destroy the lab overrides --keep.
    let keep = match &quit {
        Ok(how) => *how == QuitHow::Keep,
        Err(why) => mode.keep && why.is::<EarlyExit>(),
    };
    leave(session, keep, &report, mode).await?;
    Ok(match judged.and(quit)? {
        QuitHow::Next(lesson) => (exit::OK, After::Lesson(lesson)),
        QuitHow::Start => (exit::OK, After::Start),
        QuitHow::Destroy | QuitHow::Keep => (plain::code_of(&report), After::Nothing),
    })
}

/// Closes the lab and writes its reports; `keep` leaves the servers of a live lab running. Call this before returning any error, so that
/// nothing is left behind. An incomplete recording is reported as an error, but the lab is still closed.
async fn leave<R: Runtime>(mut session: Session<R>, keep: bool, report: &Report, mode: &RunMode) -> Result<()> {
    let (lab, recording) = (session.model.clone(), session.recorder.as_ref().map(|recorder| recorder.path.clone()));
    let cut_short = session.recorder.take().and_then(Recorder::finish);
    let closing = async {
        if !keep || lab.shared.stage != Stage::Live {
            return session.close().await;
        }
        let lines = session.keep(places::kept()?).await?;
        Ok(print::print(&lines.iter().map(|line| format!("{line}\n")).collect::<String>())?)
    };
    let closed = closing.await;
    reports::write(&mode.reports, report, &lab, || files::read(recording.as_ref()?).ok())?;
    closed?;
    cut_short.map_or(Ok(()), |why| Err(eyre!(why)))
}
