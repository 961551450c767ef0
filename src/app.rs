//! The entry point: parses the command line, opens a lab and runs its message loop, in the TUI or headless.

use std::io::IsTerminal;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use clap::FromArgMatches as _;
use class::notes;
use class::share::Classroom;
use cmd::{check, clean, course, doctor, export, list, man, price, replay, run, send};
use color_eyre::eyre::{Result, WrapErr as _, eyre};
use exam::testdb;
use futures_util::FutureExt as _;
use headless::RunMode;
use homework::{AutomaticHandIns, OpenHandIn};
use lab_spec::{LabSpec, Purpose};
use lesson_file::FileFollower;
use recorder::Recorder;
use replab_cluster::LabStage;
use replab_cluster::patroni::CANNOT_BE_KEPT;
use replab_cluster::work::reader_plan::ReaderPlan;
use replab_data::POSTGRES;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::tone::Tone;
use replab_drive::Context;
use replab_lab::Lab;
use replab_pg::versions;
use replab_relay::helper;
use replab_report::Report;
use replab_runtime::{AnyRuntime, dumps};
use replab_scenario::{Edition, LoadError};
use replab_ui::input::keys::{self, QuitMode};
use session::LabSession;
use setup::RuntimeInfo;
use signals::ShutdownSignal;
use terminal::tty;
use tokio_util::task::TaskTracker;

use crate::cli::{Cli, CliCommand, EarlyExit, GlobalOptions, ImageCommand, UpArgs, UsageError, exit};

pub mod chaos;
mod class;
mod cmd;
mod eject;
pub(crate) mod exam;
mod files;
pub mod headless;
pub(crate) mod homework;
mod lab_spec;
mod lesson_file;
pub mod page;
mod panics;
pub mod paths;
pub mod playhead;
mod print;
mod progress;
pub mod recorder;
mod reports;
pub mod sandboxes;
pub mod session;
mod setup;
pub mod signals;
mod socket;
mod socket_client;
mod start_screen;
mod terminal;
pub mod text_screens;

pub use socket::Reply;

/// Runs the program and returns its exit code.
pub fn main() -> ExitCode {
    panics::install_panic_hook_and_logger();
    let cli = match parse_command_line() {
        Ok(cli) => cli,
        Err(parse_error) => return print_parse_error(&parse_error).into(),
    };

    if matches!(cli.command, Some(CliCommand::Relay)) {
        let code = match helper::main() {
            Ok(()) => exit::OK,
            // The lab's journal gets the error, which explains why the sidecar relays exited.
            Err(error) => print_failure(&error.into()),
        };
        return code.into();
    }

    // The tasks mostly wait, and further workers would only add wake-ups.
    // Writers, readers and relays have threads of their own, and blocking calls belong in `spawn_blocking`.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = match builder.worker_threads(1).enable_all().build() {
        Ok(runtime) => runtime,
        Err(why) => return print_failure(&eyre!("can't start: {why}")).into(),
    };
    let code = runtime.block_on(run(cli)).unwrap_or_else(|error| print_failure(&error));

    // A thread that still blocks, on a question at the terminal for example, must not delay the exit.
    runtime.shutdown_background();
    code.into()
}

fn parse_command_line() -> Result<Cli, clap::Error> {
    let matches = crate::cli::build_clap_command().try_get_matches()?;
    crate::cli::refuse_unused_options(&matches)?;
    Cli::from_arg_matches(&matches)
}

/// Prints help and version unchanged. An error quotes the command line, so it is sanitised for the terminal and loses
/// its colours.
fn print_parse_error(parse_error: &clap::Error) -> u8 {
    if parse_error.use_stderr() {
        let _ = print::print_error(&parse_error.to_string());
        return exit::USAGE;
    }
    let _ = parse_error.print();
    exit::OK
}

/// Prints an error with its causes, and returns its exit code.
fn print_failure(error: &color_eyre::Report) -> u8 {
    if let Some(EarlyExit(code)) = error.downcast_ref() {
        return *code;
    }

    if let Some(LoadError::Invalid(diagnostics)) = error.downcast_ref() {
        let _ = check::print_diagnostics(diagnostics);
        return exit::SCENARIO;
    }

    let _ = print::print_message(&format!("{error:#}"));
    if error.is::<UsageError>() || error.is::<LoadError>() {
        exit::USAGE
    } else {
        exit::ENGINE
    }
}

#[expect(clippy::too_many_lines, reason = "it has one arm for each subcommand")]
async fn run(cli: Cli) -> Result<u8> {
    let common = &cli.common;
    let command = match cli.command {
        Some(command) => command,
        None if is_interactive_terminal() => return start_screen::run(common, &Classroom::default()).await,
        None => {
            let first_lesson = LabSpec::lesson(common, &common.open_course()?.lessons[0].source)?;
            return open_lab_then_start_screen(common, first_lesson, &RunMode::from_args(common, true)).await;
        }
    };

    match command {
        CliCommand::Up(args) => open_sandbox(common, args).await,
        CliCommand::Play {
            lesson,
            solution,
            seed,
            from,
            autoplay,
            headless,
            reports,
            keep,
            homework,
        } => {
            let mode = RunMode {
                reports,
                autoplay,
                from,
                keep,
                ..RunMode::from_args(common, headless)
            };
            let course = common.open_course()?;
            let lesson = course.resolve(&lesson)?;
            let mut edition = Edition {
                solution,
                ..Edition::default()
            };
            if let Some(seed) = seed.or(course.seed_of(&lesson)) {
                edition.seed = seed;
            } else if !mode.headless {
                edition.seed = lab_spec::draw_seed(common, &lesson, homework.name.as_deref())?;
            }
            homework::play(common, &lesson, edition, &mode, homework).await
        }
        CliCommand::Class {
            lessons,
            lecture,
            from,
            autoplay,
            length,
            headless,
        } => {
            let mode = RunMode {
                autoplay,
                from,
                ..RunMode::from_args(common, headless)
            };
            class::run(common, &lessons, lecture, length, &mode).await
        }
        CliCommand::Course { dir, lessons, from } => course::run(common, &dir, &lessons, from.as_deref()).await,
        CliCommand::Share { address, lab } => {
            let command_text = format!("{} {}", keys::SHARE, address.unwrap_or_default());
            send::run(common, lab.as_deref(), command_text).await
        }
        CliCommand::Replay {
            recording,
            headless,
            reports,
        } => {
            let mode = RunMode {
                reports,
                ..RunMode::from_args(common, headless)
            };
            replay::run(common, recording, &mode).await
        }
        CliCommand::StudentCopy(args) => homework::write_student_copy(common, &args),
        CliCommand::Grade(args) => homework::grade::run(common, &args),
        CliCommand::Export(args) => export::run(common, &args).await,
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
            let topology = resolve_topology(topology.as_deref(), standbys)?;
            let topology = apply_archive_flag(topology, archive.as_deref())?;
            eject::run(common, &dir, topology, &sync)
        }
        CliCommand::Exam(args) => exam::run(common, args).await,
        CliCommand::Chaos(args) => chaos::run(common, args).await,
        CliCommand::Do { argv, .. } if argv == ["help"] => {
            print::print(&crate::cli::lab_commands_help())?;
            Ok(exit::OK)
        }
        CliCommand::Do { argv, lab } => send::run(common, lab.as_deref(), argv.join(" ")).await,
        CliCommand::Status { lab } => cmd::status::run(common, lab.as_deref()).await,
        CliCommand::Env { lab } => run::print_env_exports(common, lab.as_deref()).await,
        CliCommand::Testdb(args) => testdb::run(common, args).await,
        CliCommand::Run { lab, argv } => run::run(common, lab.as_deref(), &argv).await,
        CliCommand::Psql { node, lab, arguments } => run::run_psql(lab.as_deref(), node.as_deref(), &arguments).await,
        CliCommand::Shell(args) => cmd::shell::run(common, args).await,
        CliCommand::Notes { lab } => notes::run_notes_command(common, lab.as_deref()).await,
        CliCommand::New { file } => cmd::new::run(common, &file),
        CliCommand::Check { files } => check::run(common, &files),
        CliCommand::Checklist { sql } => cmd::checklist::run(sql),
        CliCommand::Schema => print::print_json(&replab_scenario::lesson_json_schema()).map(|()| exit::OK),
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

/// The cluster that `replab up` starts with these arguments.
fn sandbox_spec(args: &UpArgs) -> Result<LabSpec> {
    let topology = match args.masters {
        Some(masters) => Topology::with_primaries(masters.into(), args.standbys_each.into()),
        None if args.patroni => Topology::under_patroni(PatroniPlan {
            etcd_members: args.etcd,
            haproxy: false,
        }),
        None => resolve_topology(args.topology.as_deref(), args.standbys)?,
    };
    Ok(LabSpec {
        readers: args.readers.map(ReaderPlan::from_standbys),
        ..LabSpec::sandbox(apply_archive_flag(topology, args.archive.as_deref())?)
    })
}

/// `replab up`.
async fn open_sandbox(common: &GlobalOptions, args: UpArgs) -> Result<u8> {
    let spec = sandbox_spec(&args)?;
    let mode = RunMode {
        reports: args.reports,
        keep: args.keep,
        ..RunMode::from_args(common, args.headless)
    };
    open_lab_then_start_screen(common, spec, &mode).await
}

/// Loads the topology from `file`, or defaults to one primary with `standbys` standbys.
fn resolve_topology(file: Option<&Path>, standbys: u32) -> Result<Topology, LoadError> {
    match file {
        Some(file) => replab_scenario::load_topology(file),
        None => Ok(Topology::primary_with_standbys(standbys)),
    }
}

fn apply_archive_flag(topology: Topology, mode: Option<&str>) -> Result<Topology, UsageError> {
    let mode = mode.and_then(|word| word.parse().ok()).unwrap_or(topology.archive);
    topology
        .with_archive(mode)
        .map_err(|why| UsageError(format!("--archive: {why}")))
}

fn is_interactive_terminal() -> bool {
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    std::io::stdout().is_terminal() && std::io::stdin().is_terminal() && !is_dumb && tty::terminal_has_nonzero_size()
}

enum NextScreen {
    Nothing,
    Lesson(String),
    /// The same lesson in a new lab, at the text with this number.
    Reopen(usize),
    Start,
}

/// A lab's exit code, and what the user wants to open next.
type LabOutcome = (u8, NextScreen);

async fn open_lab_then_start_screen(common: &GlobalOptions, spec: LabSpec, mode: &RunMode) -> Result<u8> {
    match open_labs_in_sequence(common, spec, mode).await? {
        (_, NextScreen::Start) => start_screen::run(common, &mode.classroom).await,
        (code, _) => Ok(code),
    }
}

/// Opens a lab, and then each next lesson that the user asks for.
async fn open_labs_in_sequence(common: &GlobalOptions, mut spec: LabSpec, mode: &RunMode) -> Result<LabOutcome> {
    let mut mode = mode.clone();
    loop {
        let (code, next) = open_and_run_lab(common, spec, &mode).await?;
        mode.from = None;
        let command_for_next = match &next {
            NextScreen::Nothing | NextScreen::Reopen(_) => return Ok((code, next)),
            NextScreen::Lesson(lesson) => format!("replab {}", common.open_course()?.play_arguments(lesson)),
            NextScreen::Start => "replab".to_owned(),
        };

        if common.record.is_some() || !mode.reports.is_empty() {
            print::print_message(&format!(
                "another lab would overwrite this lab's files: {command_for_next}"
            ))?;
            return Ok((code, NextScreen::Nothing));
        }

        let NextScreen::Lesson(lesson) = next else {
            return Ok((code, NextScreen::Start));
        };
        spec = LabSpec::lesson(common, &lesson)?;
    }
}

/// Runs one lab, and a new one whenever the lesson's file needs another cluster.
async fn open_and_run_lab(common: &GlobalOptions, mut spec: LabSpec, mode: &RunMode) -> Result<LabOutcome> {
    if let Some(from) = &mode.from
        && let Some(script) = &spec.script
    {
        replab_scenario::step_to_start_at(&script.clone().into(), from)
            .map_err(|why| UsageError(format!("--from: {why}")))?;
    }

    let mut mode = mode.clone();
    loop {
        let file = spec.file.clone();
        let outcome = run_lab_with_hand_in(common, spec, &mode).await?;
        let (Some(file), (_, NextScreen::Reopen(text_number))) = (file, &outcome) else {
            return Ok(outcome);
        };
        spec = LabSpec::lesson_edition(common, &file.path, file.edition)?;
        mode.from = Some(text_number.to_string());
        mode.agenda = None;
    }
}

/// Runs one lab. A lesson that a student plays leaves a hand-in, if the environment asks for that.
async fn run_lab_with_hand_in(common: &GlobalOptions, mut spec: LabSpec, mode: &RunMode) -> Result<LabOutcome> {
    // `--record` and `--hand-in` name a file of their own.
    let is_played_by_student = !mode.headless && matches!(spec.purpose, Purpose::Learning);
    let mut hand_in = None;
    if is_played_by_student
        && common.record.is_none()
        && let Some(hand_ins) = AutomaticHandIns::from_environment()?
    {
        hand_in = hand_ins.start(&mut spec, &common.open_course()?)?;
    }

    let mode = RunMode {
        hands_in_automatically: hand_in.is_some(),
        ..mode.clone()
    };
    let outcome = Box::pin(find_runtime_and_run_lab(common, spec, &mode)).await;
    let handed_in = hand_in.map(OpenHandIn::finish).transpose();
    let outcome = outcome?;
    handed_in?;
    Ok(outcome)
}

/// Finds a runtime, opens the lab there, and shows it until it ends.
async fn find_runtime_and_run_lab(common: &GlobalOptions, mut spec: LabSpec, mode: &RunMode) -> Result<LabOutcome> {
    spec.topology.settings.extend(common.settings.iter().cloned());
    spec.needs.has_screen = !mode.headless;
    setup::validate_settings(&spec.topology)?;
    if mode.keep && spec.topology.patroni.is_some() {
        return Err(UsageError(format!("{CANNOT_BE_KEPT}; omit --keep")).into());
    }

    let address = mode
        .classroom
        .apply_share_and_join_options(common)
        .await
        .map_err(UsageError)?;
    if let Some(address) = address {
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

    let mut shutdown = signals::install_shutdown_handlers();
    let probes = TaskTracker::new();
    let find_runtime_and_run = async {
        let search = setup::find_runtime(common, spec.needs, &probes);
        let found = signals::run_until_shutdown_join_probes(search, &mut shutdown, &probes).await;
        let lesson = spec.script.as_ref().map(|script| script.name.as_str());
        let (runtime, info) = found.map_err(|why| setup::offer_recording(why, lesson))?;

        let notice = match info.notice {
            Some(text) => Some((Tone::Plain, text.to_owned())),
            None => notice.map(|text| (Tone::Warn, text)),
        };
        let launch = Launch {
            common,
            mode,
            spec,
            info,
            notice,
            shutdown,
        };
        // Boxed: the futures of a lab are nested too deeply for the compiler.
        Box::pin(launch.run_on(runtime)).await
    };

    match find_runtime_and_run.await {
        Ok(outcome) => Ok(outcome),
        // A signal, a lost terminal or a closed pipe ends the lab with its own exit code, and is no error.
        Err(why) => {
            let EarlyExit(code) = why.downcast()?;
            Ok((code, NextScreen::Nothing))
        }
    }
}

/// A lab that is about to open.
struct Launch<'a> {
    common: &'a GlobalOptions,
    mode: &'a RunMode,
    spec: LabSpec,
    info: RuntimeInfo,
    /// A line about what happened before the screen opened.
    notice: Option<(Tone, String)>,
    shutdown: ShutdownSignal,
}

impl Launch<'_> {
    async fn run_on(self, runtime: AnyRuntime) -> Result<LabOutcome> {
        let Self {
            common,
            mode,
            spec,
            info,
            notice,
            mut shutdown,
        } = self;
        let major = versions::major_of(&runtime.postgres_version()).unwrap_or(POSTGRES);
        let lab_config = spec.to_lab_config(common, &info, major, mode);
        let can_reload = !mode.headless && lab_config.script.as_ref().is_some_and(|script| !script.is_homework());
        let file = match spec.file.clone() {
            Some(file) if can_reload => Some(file.follow(common, major)),
            _ => None,
        };
        let seed = if let Purpose::Chaos(options) = &spec.purpose {
            Some(options.chaos.seed)
        } else {
            None
        };

        // Test runs are frequent, and would displace the recordings of lessons.
        let is_recorded = common.record.is_some() || !spec.topology.test_database;
        let recorder = if is_recorded {
            Recorder::for_lab(common, spec.recording.as_ref(), &lab_config, seed)
        } else {
            Ok(None)
        };
        let recorder = match recorder {
            Ok(recorder) => recorder,
            Err(why) => {
                // The engine check may have created the lab's network.
                let _ = runtime.destroy_all().await;
                return Err(why);
            }
        };

        let mut session = LabSession::open(runtime, info.key.clone(), lab_config, recorder)?;
        session.classroom = mode.classroom.clone();

        // Chaos evaluates the results of its own commands, so no other program may control its lab.
        if seed.is_none()
            && let Err(why) = paths::sockets_dir().and_then(|dir| session.open_control_socket(&dir))
            && !mode.quiet
        {
            print::print_message(&format!("replab do and replab notes can't reach this lab: {why}"))?;
        }

        let context = Arc::clone(&session.context);
        let run_lab = async {
            // An exam or a test replaces `shutdown`, so that the lab ends with it.
            match (spec.purpose, spec.topology.primary()) {
                (Purpose::Chaos(options), _) => {
                    let code = Box::pin(chaos::play(session, &options, mode, &mut shutdown)).await?;
                    return Ok((code, NextScreen::Nothing));
                }
                (Purpose::Exam(exam), _) => shutdown = exam.spawn_trials(session.lab_handle(), shutdown),
                (Purpose::Test(test), Some(primary)) => {
                    shutdown = test.start(session.context.clone(), &info, primary.clone(), shutdown);
                }
                _ => {}
            }

            if mode.headless {
                let code = Box::pin(headless::run_lab_to_end(session, mode, &mut shutdown)).await?;
                return Ok((code, NextScreen::Nothing));
            }

            Box::pin(run_lab_on_screen(common, session, mode, notice, file, &mut shutdown)).await
        };

        print::with_queued_output(
            remove_lab_on_panic(&context, Box::pin(run_lab)),
            signals::install_shutdown_handlers(),
        )
        .await
    }
}

/// Removes the dumps that go with the lab, and names the others.
fn close_dumps(lab: &Lab, mode: &RunMode) -> Result<()> {
    if !mode.quiet {
        for file in lab.shared.dumps.kept_files() {
            // The terminal may be gone.
            let _ = print::print_message(&format!(
                "rows that a repair has discarded are saved in {}",
                file.quoted_path()
            ));
        }
    }

    match lab.shared.temporary_dump_directory() {
        Some(directory) => dumps::remove_temporary(&dumps::expand(&directory)).wrap_err("can't remove the lab's dumps"),
        None => Ok(()),
    }
}

/// Runs a lab. A panic unwinds past the code that closes it, so the lab is removed here.
async fn remove_lab_on_panic(
    context: &Arc<Context>,
    run: impl Future<Output = Result<LabOutcome>>,
) -> Result<LabOutcome> {
    if let Ok(outcome) = AssertUnwindSafe(run).catch_unwind().await {
        return outcome;
    }

    if let Err(why) = replab_drive::tear_down_lab(context).await {
        print::print_message(&format!("{why}; `replab clean` removes what is left"))?;
    }
    Err(EarlyExit(panics::EXIT_CODE).into())
}

async fn run_lab_on_screen(
    common: &GlobalOptions,
    mut session: LabSession,
    mode: &RunMode,
    notice: Option<(Tone, String)>,
    file: Option<FileFollower>,
    shutdown: &mut ShutdownSignal,
) -> Result<LabOutcome> {
    let quit = terminal::show_lab_until_quit(common, mode, &mut session, notice, file, shutdown).await;
    let verified = headless::verify_for_reports(&mut session, mode).await;
    let report = Report::from_lab(&session.lab);

    // A user who chose to destroy the lab overrides --keep.
    let keep = match &quit {
        Ok(quit_mode) => *quit_mode == QuitMode::Keep,
        Err(why) => mode.keep && why.is::<EarlyExit>(),
    };
    close_lab(session, keep, &report, mode).await?;

    Ok(match verified.and(quit)? {
        QuitMode::Next(lesson) => (exit::OK, NextScreen::Lesson(lesson)),
        QuitMode::Reopen(text_number) => (exit::OK, NextScreen::Reopen(text_number)),
        QuitMode::Start => (exit::OK, NextScreen::Start),
        QuitMode::Destroy | QuitMode::Keep => (headless::exit_code(&report), NextScreen::Nothing),
    })
}

/// Closes the lab and writes its reports; `keep_servers` leaves the servers of a live lab running. Call this before
/// returning any error, so that nothing is left behind. An incomplete recording is reported as an error, but the lab is
/// still closed.
async fn close_lab(mut session: LabSession, keep_servers: bool, report: &Report, mode: &RunMode) -> Result<()> {
    let lab = session.lab.clone();
    let recording = session.recorder.as_ref().and_then(Recorder::written_path);
    let mut recorder = session.recorder.take();
    if let Some(recorder) = &mut recorder {
        recorder.close();
        if let Some(backup) = &recorder.backup {
            let message = format!(
                "the previous {} was copied to {}",
                recorder.path.display(),
                backup.display()
            );
            // The terminal may be gone.
            let _ = print::print_message(&message);
        }
    }

    let closing = async {
        if !keep_servers || lab.shared.stage != LabStage::Live {
            return session.close().await;
        }
        let lines = session.close_keeping_servers(paths::kept_labs_dir()?).await?;
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        Ok(print::print(&text)?)
    };
    let closed = closing.await.and(close_dumps(&lab, mode));
    // Removing the servers may have freed the space that a hand-in needs.
    let recording_error = recorder.and_then(Recorder::finish);

    reports::write_lab_reports(&mode.reports, report, &lab, || {
        files::read_regular_file(recording.as_ref()?).ok()
    })?;

    closed?;
    match recording_error {
        Some(why) => Err(eyre!(why)),
        None => Ok(()),
    }
}
