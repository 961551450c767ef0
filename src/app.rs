//! The entry point: parses the command line, opens a lab and runs its message loop, in the TUI or headless.

use std::io::IsTerminal;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use clap::FromArgMatches as _;
use color_eyre::eyre::{Result, eyre};
use futures_util::FutureExt as _;
use tokio_util::task::TaskTracker;

use crate::cli::{CleanArgs, Cli, CliCommand, EarlyExit, GlobalOptions, ImageCommand, UsageError, exit};
use crate::drive::{self, Context};
use crate::keys::{self, QuitMode};
use crate::model::lab::journal::Tone;
use crate::model::nodes::topology::Topology;
use crate::model::{LabStage, POSTGRES};
use crate::relay::helper;
use crate::report::Report;
use crate::runtime::{Runtime, versions};
use crate::scenario::{self, LoadError};
use crate::ui::start_menu::MenuTarget;
use cmd::{
    chaos, check, class, clean, course, doctor, eject, exam, export, list, man, notes, price, replay, run, send, testdb,
};
use headless::RunMode;
use lab_spec::{LabSpec, Purpose};
use recorder::Recorder;
use session::LabSession;
use setup::RuntimeInfo;
use share::Classroom;
use signals::ShutdownSignal;
use terminal::tty;

pub mod cmd;
mod examiner;
mod files;
pub mod headless;
mod lab_spec;
pub mod page;
mod panics;
pub mod paths;
pub mod playhead;
mod print;
mod progress;
pub mod recorder;
mod reports;
mod schema;
pub mod session;
mod setup;
mod share;
pub mod signals;
mod socket;
mod socket_client;
mod terminal;

pub use socket::Reply;

/// Runs the program and returns its exit code.
pub fn main() -> ExitCode {
    panics::install_panic_hook_and_logger();
    let cli = match parse_command_line() {
        Ok(cli) => cli,
        Err(parse_error) => return print_parse_error(&parse_error).into(),
    };
    if matches!(cli.command, Some(CliCommand::Relay)) {
        // The lab's journal gets the error, which explains why the sidecar relays exited.
        return helper::main()
            .map_or_else(|error| print_failure(&error.into()), |()| exit::OK)
            .into();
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

/// An option without effect only gets a warning, because released scripts may pass it.
fn parse_command_line() -> Result<Cli, clap::Error> {
    let matches = crate::cli::build_clap_command().try_get_matches()?;
    if let Some(warning) = crate::cli::unused_options_warning(&matches) {
        drop(print::print_message(&warning));
    }
    Cli::from_arg_matches(&matches)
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
    if let Some(LoadError::Invalid(diagnostics)) = error.downcast_ref() {
        drop(check::print_diagnostics(diagnostics));
        return exit::SCENARIO;
    }
    drop(print::print_message(&format!("{error:#}")));
    if error.is::<UsageError>() || error.is::<LoadError>() {
        exit::USAGE
    } else {
        exit::ENGINE
    }
}

async fn run(cli: Cli) -> Result<u8> {
    let common = &cli.common;
    let verb = match cli.command {
        Some(verb) => verb,
        None if is_interactive_terminal() => return run_start_screen(common, &Classroom::default()).await,
        None => {
            let first = LabSpec::lesson(common, &common.open_course()?.lessons[0].source)?;
            return open_lab_then_start_screen(common, first, &RunMode::from_args(common, true)).await;
        }
    };
    match verb {
        CliCommand::Up {
            standbys,
            masters,
            standbys_each,
            topology,
            archive,
            headless,
            reports,
            keep,
        } => {
            let topology = match masters {
                Some(masters) => Topology::with_primaries(masters.into(), standbys_each.into()),
                None => resolve_topology(topology.as_deref(), standbys)?,
            };
            let spec = LabSpec::sandbox(apply_archive_flag(topology, archive.as_deref())?);
            open_lab_then_start_screen(
                common,
                spec,
                &RunMode {
                    reports,
                    keep,
                    ..RunMode::from_args(common, headless)
                },
            )
            .await
        }
        CliCommand::Play {
            lesson,
            solution,
            headless,
            reports,
            keep,
            homework,
        } => {
            let mode = RunMode {
                reports,
                keep,
                ..RunMode::from_args(common, headless)
            };
            cmd::homework::play(
                common,
                &common.open_course()?.resolve(&lesson)?,
                solution,
                &mode,
                homework,
            )
            .await
        }
        CliCommand::Class {
            lessons,
            length,
            headless,
        } => class::run(common, &lessons, length, headless).await,
        CliCommand::Course { dir, lessons, from } => course::run(common, &dir, &lessons, from.as_deref()).await,
        CliCommand::Share { address, lab } => {
            send::run(
                common,
                lab.as_deref(),
                format!("{} {}", keys::SHARE, address.unwrap_or_default()),
            )
            .await
        }
        CliCommand::Replay {
            recording,
            headless,
            reports,
        } => {
            replay::run(
                common,
                recording,
                &RunMode {
                    reports,
                    ..RunMode::from_args(common, headless)
                },
            )
            .await
        }
        CliCommand::StudentCopy(args) => cmd::homework::write_student_copy(common, &args),
        CliCommand::Grade(args) => cmd::grade::run(common, &args),
        CliCommand::Export(args) => export::run(common, &args),
        CliCommand::Price { standbys, topology } => {
            price::run(common, resolve_topology(topology.as_deref(), standbys)?).await
        }
        CliCommand::Eject {
            dir,
            standbys,
            topology,
            sync,
            archive,
        } => {
            let topology = apply_archive_flag(resolve_topology(topology.as_deref(), standbys)?, archive.as_deref())?;
            eject::run(common, &dir, topology, &sync)
        }
        CliCommand::Exam(args) => exam::run(common, args).await,
        CliCommand::Chaos(args) => chaos::run(common, args).await,
        CliCommand::Do { argv, .. } if argv == ["help"] => {
            Ok(print::print(&crate::cli::lab_commands_help()).map(|()| exit::OK)?)
        }
        CliCommand::Do { argv: words, lab } => send::run(common, lab.as_deref(), words.join(" ")).await,
        CliCommand::Env { lab } => run::print_env_exports(common, lab.as_deref()).await,
        CliCommand::Testdb(args) => testdb::run(common, args).await,
        CliCommand::Run {
            fresh: true,
            standbys,
            topology,
            argv: words,
            ..
        } => {
            let spec = LabSpec::for_program(
                resolve_topology(topology.as_deref(), standbys)?,
                Purpose::Program(words),
            );
            open_lab_then_start_screen(common, spec, &RunMode::silent()).await
        }
        CliCommand::Run { lab, argv: words, .. } => run::run(common, lab.as_deref(), &words).await,
        CliCommand::Psql { node, lab, arguments } => run::run_psql(lab.as_deref(), node.as_deref(), &arguments).await,
        CliCommand::Shell(args) => cmd::shell::run(common, args).await,
        CliCommand::Notes { lab } => notes::run_notes_command(common, lab.as_deref()).await,
        CliCommand::New { file } => cmd::new::run(common, &file),
        CliCommand::Check { files } => check::run(common, &files),
        CliCommand::Schema => print::print_json(&scenario::lesson_json_schema()).map(|()| exit::OK),
        CliCommand::List { recordings: true, .. } => list::list_recordings(common),
        CliCommand::List { progress, .. } => list::list_lessons(common, progress).await,
        CliCommand::Doctor => doctor::run(common).await,
        CliCommand::Clean(args) => clean::run(common, &args).await,
        CliCommand::Image {
            command: ImageCommand::Build,
        } => doctor::build_image(common).await,
        CliCommand::Image {
            command: ImageCommand::List,
        } => doctor::list_images(common).await,
        CliCommand::Completions { shell } => man::print_completions(shell),
        CliCommand::Man => man::print_man_page(),
        CliCommand::Relay => Ok(exit::OK),
    }
}

/// Loads the topology from `file`, or defaults to one primary with `standbys` standbys.
fn resolve_topology(file: Option<&Path>, standbys: u32) -> Result<Topology, LoadError> {
    file.map_or_else(
        || Ok(Topology::primary_with_standbys(standbys)),
        scenario::load_topology,
    )
}

fn apply_archive_flag(topology: Topology, mode: Option<&str>) -> Result<Topology, UsageError> {
    let mode = mode.and_then(|word| word.parse().ok()).unwrap_or(topology.archive);
    topology
        .with_archive(mode)
        .map_err(|why| UsageError(format!("--archive: {why}")))
}

fn is_interactive_terminal() -> bool {
    let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    std::io::stdout().is_terminal() && std::io::stdin().is_terminal() && !dumb && tty::terminal_has_nonzero_size()
}

/// Opens what is chosen on the start screen until the user leaves it. Errors are shown there.
async fn run_start_screen(common: &GlobalOptions, classroom: &Classroom) -> Result<u8> {
    let mode = RunMode {
        classroom: classroom.clone(),
        ..RunMode::from_args(common, false)
    };
    let mut notices = Vec::new();
    loop {
        let menu = list::build_start_menu(common, std::mem::take(&mut notices)).await?;
        let Some(chosen) =
            terminal::choose_from_start_menu(common, menu, &mut signals::install_shutdown_handlers()).await?
        else {
            return Ok(exit::OK);
        };
        match open_menu_target(common, chosen, &mode, &mut notices).await {
            Ok((_, NextScreen::Start)) => {}
            Ok((code, _)) => return Ok(code),
            Err(why) if why.is::<EarlyExit>() => return Err(why),
            Err(why) => notices.extend(
                format!("{why:#}")
                    .lines()
                    .map(|line| (Tone::Warn, line.trim().to_owned())),
            ),
        }
    }
}

/// `news` collects the notices that the start screen shows afterwards.
async fn open_menu_target(
    common: &GlobalOptions,
    chosen: MenuTarget,
    mode: &RunMode,
    notices: &mut Vec<(Tone, String)>,
) -> Result<LabOutcome> {
    match chosen {
        MenuTarget::Sandbox => {
            open_labs_in_sequence(common, LabSpec::sandbox(Topology::primary_with_standbys(2)), mode).await
        }
        MenuTarget::Lesson(name) => open_labs_in_sequence(common, LabSpec::lesson(common, &name)?, mode).await,
        MenuTarget::CoreLesson(name) => {
            let mode = RunMode {
                on_core_path: true,
                ..mode.clone()
            };
            open_labs_in_sequence(common, LabSpec::lesson(common, &name)?, &mode).await
        }
        MenuTarget::Recording(path) => {
            let code = replay::run(common, Some(path), mode).await?;
            Ok((
                code,
                if code == exit::OK {
                    NextScreen::Start
                } else {
                    NextScreen::Nothing
                },
            ))
        }
        MenuTarget::Leftovers => {
            common.refuse_if_read_only("removing leftovers deletes their data")?;
            let quiet = GlobalOptions {
                quiet: true,
                ..common.clone()
            };
            notices.push(match clean::run(&quiet, &CleanArgs::default()).await {
                Ok(exit::OK) => (Tone::Good, "Removed the leftovers of earlier labs.".to_owned()),
                _ => (
                    Tone::Warn,
                    "Some leftovers could not be removed. `replab clean` says why.".to_owned(),
                ),
            });
            Ok((exit::OK, NextScreen::Start))
        }
    }
}

enum NextScreen {
    Nothing,
    Lesson(String),
    Start,
}

/// A lab's exit code, and what the user wants to open next.
type LabOutcome = (u8, NextScreen);

async fn open_lab_then_start_screen(common: &GlobalOptions, spec: LabSpec, mode: &RunMode) -> Result<u8> {
    match open_labs_in_sequence(common, spec, mode).await? {
        (_, NextScreen::Start) => run_start_screen(common, &mode.classroom).await,
        (code, _) => Ok(code),
    }
}

/// Opens a lab, and then each next lesson that the user asks for.
async fn open_labs_in_sequence(common: &GlobalOptions, mut spec: LabSpec, mode: &RunMode) -> Result<LabOutcome> {
    loop {
        let (code, after) = open_and_run_lab(common, spec, mode).await?;
        let (next, command) = match &after {
            NextScreen::Nothing => return Ok((code, after)),
            NextScreen::Lesson(next) => (
                Some(next),
                format!("replab {}", common.open_course()?.play_arguments(next)),
            ),
            NextScreen::Start => (None, "replab".to_owned()),
        };
        if common.record.is_some() || !mode.reports.is_empty() {
            print::print_message(&format!("another lab would overwrite this lab's files: {command}"))?;
            return Ok((code, NextScreen::Nothing));
        }
        let Some(next) = next else {
            return Ok((code, NextScreen::Start));
        };
        spec = LabSpec::lesson(common, next)?;
    }
}

/// Finds a runtime, opens the lab there, and shows it until it ends.
async fn open_and_run_lab(common: &GlobalOptions, mut spec: LabSpec, mode: &RunMode) -> Result<LabOutcome> {
    spec.topology.settings.extend(common.settings.iter().cloned());
    setup::validate_settings(&spec.topology)?;
    if let Some(address) = mode
        .classroom
        .apply_share_and_join_options(common)
        .await
        .map_err(UsageError)?
    {
        print::print_message(&address)?;
    }
    let notice = if mode.quiet {
        None
    } else {
        clean::describe_abandoned_servers().await
    };
    if let Some(notice) = &notice {
        print::print_message(notice)?;
    }
    let (mut ended, probes) = (signals::install_shutdown_handlers(), TaskTracker::new());
    let shown = async {
        let found = setup::find_runtime(common, spec.needs, &probes);
        let found = signals::run_until_shutdown_join_probes(found, &mut ended, &probes).await;
        let lesson = spec.script.as_ref().map(|script| script.name.as_str());
        let (runtime, info) = found.map_err(|why| setup::offer_recording(why, lesson))?;
        // Boxed: the futures of a lab are nested too deeply for the compiler.
        Box::pin(
            Launch {
                common,
                mode,
                spec,
                info,
                notice,
                ended,
            }
            .run_on(runtime),
        )
        .await
    };
    // A signal, a lost terminal or a closed pipe ends the lab with its own exit code, and is no error.
    shown
        .await
        .or_else(|why| why.downcast().map(|EarlyExit(code)| (code, NextScreen::Nothing)))
}

/// A lab that is about to open.
struct Launch<'a> {
    common: &'a GlobalOptions,
    mode: &'a RunMode,
    spec: LabSpec,
    info: RuntimeInfo,
    /// A line that was printed before the screen opened, and that the screen repeats.
    notice: Option<String>,
    ended: ShutdownSignal,
}

impl Launch<'_> {
    async fn run_on(self, runtime: impl Runtime) -> Result<LabOutcome> {
        let Self {
            common,
            mode,
            spec,
            info,
            notice,
            mut ended,
        } = self;
        let major = versions::major_of(&runtime.postgres_version()).unwrap_or(POSTGRES);
        let opening = spec.to_lab_config(common, &info, major, !mode.headless);
        let seed = if let Purpose::Chaos(options) = &spec.purpose {
            Some(options.chaos.seed)
        } else {
            None
        };
        // Test runs are frequent, and would displace the recordings of lessons.
        let is_recorded = common.record.is_some() || !spec.topology.test_database;
        let recorder = match if is_recorded {
            Recorder::for_lab(common, &opening, seed)
        } else {
            Ok(None)
        } {
            Ok(recorder) => recorder,
            Err(why) => {
                // The engine check may have created the lab's network.
                drop(runtime.destroy_all().await);
                return Err(why);
            }
        };
        let mut session = LabSession::open(runtime, info.key.clone(), opening, recorder)?;
        session.classroom = mode.classroom.clone();
        // Chaos evaluates the results of its own commands, so no other program may control its lab.
        if seed.is_none()
            && let Err(why) = paths::sockets_dir().and_then(|dir| session.open_control_socket(&dir))
            && !mode.quiet
        {
            print::print_message(&format!("replab do and replab notes can't reach this lab: {why}"))?;
        }
        let context = Arc::clone(&session.context);
        let shown = async {
            match (spec.purpose, spec.topology.primary()) {
                (Purpose::Chaos(options), _) => {
                    return Ok((
                        chaos::play(session, &options, mode, &mut ended).await?,
                        NextScreen::Nothing,
                    ));
                }
                (Purpose::Exam(exam), _) => ended = exam.spawn_trials(session.lab_handle(), ended),
                (Purpose::Program(words), Some(primary)) => {
                    ended = run::run_program_until_exit(words, info.lab, primary.clone(), ended);
                }
                (Purpose::Test(test), Some(primary)) => {
                    ended = test.start(session.context.clone(), &info, primary.clone(), ended);
                }
                _ => {}
            }
            if mode.headless {
                return Ok((
                    headless::run_lab_to_end(session, mode, &mut ended).await?,
                    NextScreen::Nothing,
                ));
            }
            run_lab_on_screen(common, session, mode, notice, &mut ended).await
        };
        print::with_queued_output(
            remove_lab_on_panic(&context, shown),
            signals::install_shutdown_handlers(),
        )
        .await
    }
}

/// Runs a lab. A panic unwinds past the code that closes it, so the lab is removed here.
async fn remove_lab_on_panic<R: Runtime>(
    context: &Arc<Context<R>>,
    run: impl Future<Output = Result<LabOutcome>>,
) -> Result<LabOutcome> {
    if let Ok(outcome) = AssertUnwindSafe(run).catch_unwind().await {
        return outcome;
    }
    if let Err(why) = drive::tear_down_lab(context).await {
        print::print_message(&format!("{why}; `replab clean` removes what is left"))?;
    }
    Err(EarlyExit(panics::EXIT_CODE).into())
}

async fn run_lab_on_screen<R: Runtime>(
    common: &GlobalOptions,
    mut session: LabSession<R>,
    mode: &RunMode,
    notice: Option<String>,
    ended: &mut ShutdownSignal,
) -> Result<LabOutcome> {
    let quit = terminal::show_lab_until_quit(common, mode, &mut session, notice, ended).await;
    let verified = headless::verify_for_reports(&mut session, mode).await;
    let report = Report::from_lab(&session.lab);
    // A user who chose to destroy the lab overrides --keep.
    let keep = match &quit {
        Ok(how) => *how == QuitMode::Keep,
        Err(why) => mode.keep && why.is::<EarlyExit>(),
    };
    close_lab(session, keep, &report, mode).await?;
    Ok(match verified.and(quit)? {
        QuitMode::Next(lesson) => (exit::OK, NextScreen::Lesson(lesson)),
        QuitMode::Start => (exit::OK, NextScreen::Start),
        QuitMode::Destroy | QuitMode::Keep => (headless::exit_code(&report), NextScreen::Nothing),
    })
}

/// Closes the lab and writes its reports; `keep` leaves the servers of a live lab running. Call this before returning any error, so that
/// nothing is left behind. An incomplete recording is reported as an error, but the lab is still closed.
async fn close_lab<R: Runtime>(
    mut session: LabSession<R>,
    keep_servers: bool,
    report: &Report,
    mode: &RunMode,
) -> Result<()> {
    let (lab, recording) = (
        session.lab.clone(),
        session.recorder.as_ref().map(|recorder| recorder.path.clone()),
    );
    let recording_error = session.recorder.take().and_then(Recorder::finish);
    let closing = async {
        if !keep_servers || lab.shared.stage != LabStage::Live {
            return session.close().await;
        }
        let lines = session.close_keeping_servers(paths::kept_labs_dir()?).await?;
        Ok(print::print(
            &lines.iter().map(|line| format!("{line}\n")).collect::<String>(),
        )?)
    };
    let closed = closing.await;
    reports::write_lab_reports(&mode.reports, report, &lab, || {
        files::read_regular_file(recording.as_ref()?).ok()
    })?;
    closed?;
    recording_error.map_or(Ok(()), |why| Err(eyre!(why)))
}
