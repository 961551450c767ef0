//! The program's entry: parses the command line, opens a lab and runs its message loop, on the screen or as plain lines.

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use color_eyre::eyre::{Result, eyre};
use tokio_util::task::TaskTracker;

use crate::cli::{Cli, Common, ImageVerb, Verb, exit};
use crate::keys::QuitHow;
use crate::model::Stage;
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::Opening;
use crate::model::nodes::topology::Topology;
use crate::relay::helper;
use crate::report::Report;
use crate::runtime::Runtime;
use crate::scenario::{self, LoadError};
use crate::ui::start_menu::Opens;
use clean::Choice;
use plain::Manner;
use recorder::Recorder;
use session::Session;
use setup::{Needs, NoPlace, Place};
use share::Classroom;
use signals::Ended;
use terminal::Left;
use wanted::Wanted;

pub mod chaos;
mod class;
pub mod clean;
pub mod client_programs;
mod course;
pub mod doctor;
pub mod eject;
mod exam;
pub mod examiner;
mod export;
pub mod files;
pub mod inputs;
pub mod man_page;
pub mod page;
pub mod panics;
pub mod past;
pub mod places;
pub mod plain;
pub mod presenter;
mod price;
pub mod print;
pub mod progress;
pub mod recorder;
pub mod replay;
mod reports;
pub mod session;
pub mod setup;
pub mod share;
pub mod signals;
pub mod socket;
pub mod socket_client;
pub mod suspend;
pub mod terminal;
mod tty;
mod wanted;

/// Runs the program and returns its exit code.
pub fn main() -> ExitCode {
    panics::install();
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(parse_error) => return print_parse_error(&parse_error).into(),
    };
    if matches!(cli.verb, Some(Verb::Relay)) {
        return helper::main().map_or_else(|error| print_relay_error(&error), |()| exit::OK).into();
    }
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(e) => {
            drop(print::complain(&format!("can't start: {e}")));
            return exit::ENGINE.into();
        }
    };
    let code = runtime.block_on(run(cli)).unwrap_or_else(|error| {
        let code = code_of(&error);
        if code == exit::NOBODY_READS {
            return code;
        }
        if let Some(LoadError::Invalid(complaints)) = error.downcast_ref::<LoadError>() {
            drop(files::refuse(complaints));
            return code;
        }
        let chain: Vec<String> = error.chain().map(ToString::to_string).collect();
        drop(print::complain(&chain.join(": ")));
        code
    });
    // A thread that still blocks, on a question at the terminal for example, must not delay the exit.
    runtime.shutdown_background();
    code.into()
}

/// The lab's journal gets this line: why the relays in a container on the nodes' network ended by themselves.
fn print_relay_error(error: &std::io::Error) -> u8 {
    drop(print::complain(&error.to_string()));
    exit::ENGINE
}

/// Prints help and version as they are. An error quotes the command line, so it is made safe for terminals and loses its colours.
fn print_parse_error(parse_error: &clap::Error) -> u8 {
    if parse_error.use_stderr() {
        drop(print::print_error(&parse_error.to_string()));
        return exit::USAGE;
    }
    drop(parse_error.print());
    exit::OK
}

fn code_of(error: &color_eyre::Report) -> u8 {
    match error.downcast_ref::<LoadError>() {
        Some(LoadError::Invalid(_)) => exit::SCENARIO,
        Some(_) => exit::USAGE,
        None if error.downcast_ref::<replay::NoRecording>().is_some() => exit::USAGE,
        None if error.downcast_ref::<socket_client::NotAsked>().is_some() => exit::USAGE,
        None if error.downcast_ref::<setup::Contradiction>().is_some() => exit::USAGE,
        None if error.is::<print::NobodyReads>() => exit::NOBODY_READS,
        None if error.downcast_ref::<NoPlace>().is_some() => exit::ENGINE,
        None => exit::ENGINE,
    }
}

async fn run(cli: Cli) -> Result<u8> {
    let common = &cli.common;
    match cli.verb {
        None if on_terminal() => start_screen(common, &Classroom::default()).await,
        None => open(common, Wanted::lesson(common, "01")?, &Manner::of(common, Vec::new(), true, false)).await,
        Some(Verb::Up { standbys, masters, followers, topology, headless, reports, keep }) => {
            let wanted = Wanted::sandbox(match masters {
                Some(masters) => Topology::with_primaries(masters.into(), followers.into()),
                None => topology_of(topology.as_deref(), standbys)?,
            });
            open(common, wanted, &Manner::of(common, reports, headless, keep)).await
        }
        Some(Verb::Play { lesson, way, headless, reports, keep }) => {
            open(common, Wanted::lesson_by(common, &lesson, way)?, &Manner::of(common, reports, headless, keep)).await
        }
        Some(Verb::Class { lessons, length, headless }) => class::run(common, &lessons, length, headless).await,
        Some(Verb::Course { folder, lessons, from }) => course::run(common, &folder, &lessons, from.as_deref()).await,
        Some(Verb::Share { address, lab }) => {
            socket_client::act(common, lab.as_deref(), &[crate::keys::SHARE.to_owned(), address.unwrap_or_default()])
                .await
        }
        Some(Verb::Replay { recording, headless, reports }) => {
            replay::run(common, recording, &Manner::of(common, reports, headless, false)).await
        }
        Some(Verb::Export(words)) => export::run(common, &words),
        Some(Verb::Price { standbys, topology }) => {
            price::run(common, topology_of(topology.as_deref(), standbys)?).await
        }
        Some(Verb::Eject { folder, standbys, topology, sync }) => {
            eject::run(common, &folder, topology_of(topology.as_deref(), standbys)?, &sync)
        }
        Some(Verb::Exam(words)) => exam::run(common, words).await,
        Some(Verb::Chaos(words)) => run_chaos(common, words).await,
        Some(Verb::Do { words, lab }) => socket_client::act(common, lab.as_deref(), &words).await,
        Some(Verb::Env { lab }) => client_programs::env(common, lab.as_deref()).await,
        Some(Verb::Run { fresh: true, standbys, topology, words, .. }) => {
            let wanted =
                Wanted { program: Some(words), ..Wanted::for_program(topology_of(topology.as_deref(), standbys)?) };
            open(common, wanted, &Manner { quiet: true, headless: true, ..Manner::default() }).await
        }
        Some(Verb::Run { lab, words, .. }) => client_programs::run(common, lab.as_deref(), &words).await,
        Some(Verb::Psql { node, lab }) => client_programs::psql(lab.as_deref(), node.as_deref()).await,
        Some(Verb::Notes { lab }) => presenter::notes(common, lab.as_deref()).await,
        Some(Verb::Check { files }) => files::check(common, &files),
        Some(Verb::Schema) => files::print_schema(),
        Some(Verb::List { recordings: true, .. }) => doctor::list_recordings(common),
        Some(Verb::List { progress, .. }) => doctor::list(common, progress),
        Some(Verb::Doctor) => doctor::doctor(common).await,
        Some(Verb::Clean { labs, dry_run, all }) => clean::clean(common, &Choice { labs, dry_run, all }).await,
        Some(Verb::Image { verb: ImageVerb::Build }) => doctor::build_image(common).await,
        Some(Verb::Image { verb: ImageVerb::List }) => doctor::list_images(common).await,
        Some(Verb::Completions { shell }) => completions(shell),
        Some(Verb::Man) => print_manual(),
        Some(Verb::Relay) => Ok(exit::OK),
    }
}

/// The cluster of a file, else a primary with so many standbys.
fn topology_of(file: Option<&Path>, standbys: u32) -> Result<Topology, LoadError> {
    file.map_or_else(|| Ok(Topology::primary_with(standbys)), scenario::load_topology)
}

fn on_terminal() -> bool {
    let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    std::io::stdout().is_terminal() && std::io::stdin().is_terminal() && !dumb && tty::has_size()
}

/// Opens what is chosen on the start screen until the user leaves it. Errors are shown there.
async fn start_screen(common: &Common, classroom: &Classroom) -> Result<u8> {
    let manner = Manner { classroom: classroom.clone(), ..Manner::of(common, Vec::new(), false, false) };
    let mut said = Vec::new();
    loop {
        let menu = doctor::menu(common, std::mem::take(&mut said)).await?;
        let chosen = match terminal::choose(common, menu, &mut signals::ended()).await? {
            Err(code) => return Ok(code),
            Ok(Opens::Leftover(_)) => {
                let quiet = Common { quiet: true, ..common.clone() };
                said.push(match clean::clean(&quiet, &Choice::default()).await {
                    Ok(exit::OK) => (Tone::Good, "The leftovers of earlier labs are removed.".to_owned()),
                    _ => (Tone::Warn, "Some leftovers could not be removed. `replab clean` says why.".to_owned()),
                });
                continue;
            }
            Ok(chosen) => chosen,
        };
        match open_chosen(common, chosen, &manner).await {
            Ok((_, After::Start)) => {}
            Ok((code, _)) => return Ok(code),
            Err(why) if code_of(&why) == exit::NOBODY_READS => return Err(why),
            Err(why) => said.extend(format!("{why:#}").lines().map(|line| (Tone::Warn, line.trim().to_owned()))),
        }
    }
}

async fn open_chosen(common: &Common, chosen: Opens, manner: &Manner) -> Result<Outcome> {
    let wanted = match chosen {
        Opens::Leftover(_) => return Ok((exit::OK, After::Start)),
        Opens::Recording(path) => {
            let code = replay::run(common, Some(path), manner).await?;
            return Ok((code, if code == exit::OK { After::Start } else { After::Nothing }));
        }
        Opens::Sandbox => Wanted::sandbox(Topology::primary_with(2)),
        Opens::Lesson(name) => Wanted::lesson(common, &name)?,
    };
    open_each(common, wanted, manner).await
}

async fn run_chaos(common: &Common, words: crate::cli::ChaosWords) -> Result<u8> {
    if common.read_only {
        print::complain("chaos acts on its lab, and --read-only refuses every act: leave --read-only out")?;
        return Ok(exit::USAGE);
    }
    let seed = words.seed.unwrap_or_else(|| fastrand::u32(..).into());
    let write = words.write.unwrap_or_else(|| format!("chaos-{seed}.toml").into());
    if let Some(masters) = words.masters {
        let length_ms = u64::try_from(words.length.as_millis()).unwrap_or(u64::MAX);
        let text = crate::chaos::primaries::draft(seed, (masters.into(), 0), length_ms).text();
        let manner = Manner::of(common, words.reports, true, false);
        return play_generated(common, &manner, &text, &write).await;
    }
    let (length, within, journal) = (words.length, words.within, words.journal);
    let orders = chaos::Orders { seed, length, kinds: words.faults, within, journal, write };
    let needs = Needs { links: orders.fault_links(), freezer: orders.freezes(), ..Needs::default() };
    let sandbox = Wanted::sandbox(chaos::topology(words.standbys));
    let wanted = Wanted { chaos: Some(orders), writer: chaos::writer(), needs, ..sandbox };
    open(common, wanted, &Manner::of(common, words.reports, true, false)).await
}

/// Plays a generated scenario. If a check fails, its text is written to `file`, so that it can be played again.
async fn play_generated(common: &Common, manner: &Manner, text: &str, file: &Path) -> Result<u8> {
    let scenario = scenario::parse("chaos", text).map_err(|why| eyre!("{why}"))?;
    let code = open(common, Wanted::played(scenario), manner).await?;
    if code == exit::FAILED {
        let name = file.display();
        match std::fs::write(file, text) {
            Ok(()) => print::complain(&format!("`replab play {name} --headless` plays the same steps again"))?,
            Err(why) => print::complain(&format!("can't write {name}: {why}"))?,
        }
    }
    Ok(code)
}

enum After {
    Nothing,
    Lesson(String),
    Start,
}

/// A lab's exit code, and what the user wants to open next.
type Outcome = (u8, After);

async fn open(common: &Common, wanted: Wanted, manner: &Manner) -> Result<u8> {
    match open_each(common, wanted, manner).await? {
        (_, After::Start) => start_screen(common, &manner.classroom).await,
        (code, _) => Ok(code),
    }
}

/// Finds a runtime, opens the lab there and shows it until it ends; then does the same for each next lesson.
async fn open_each(common: &Common, mut wanted: Wanted, manner: &Manner) -> Result<Outcome> {
    loop {
        let (code, after) = open_one(common, wanted, manner).await?;
        let next = match after {
            After::Nothing => return Ok((code, after)),
            After::Lesson(next) => Some(next),
            After::Start => None,
        };
        if common.record.is_some() || !manner.reports.is_empty() {
            let number =
                |next: String| next.split('-').next().map_or(String::new(), |number| format!(" play {number}"));
            let begin = format!("replab{}", next.map_or(String::new(), number));
            print::complain(&format!("another lab would write over the files of this one: {begin}"))?;
            return Ok((code, After::Nothing));
        }
        let Some(next) = next else { return Ok((code, After::Start)) };
        wanted = Wanted::lesson(common, &next)?;
    }
}

async fn open_one(common: &Common, mut wanted: Wanted, manner: &Manner) -> Result<Outcome> {
    wanted.topology.settings.extend(common.settings.iter().cloned());
    setup::can_run(&wanted.topology)?;
    if let Some(told) = manner.classroom.begin(common).await.map_err(socket_client::NotAsked::new)? {
        print::complain(&told)?;
    }
    let mut ended = signals::ended();
    let proofs = TaskTracker::new();
    let found = setup::find(common, wanted.needs, &proofs);
    let ground = match signals::or_ended(found, &mut ended, &proofs).await {
        Ok(ground) => ground?,
        Err(code) => return Ok((code, After::Nothing)),
    };
    if let Some((words, primary)) = wanted.program.take().zip(wanted.topology.primary().cloned()) {
        ended = client_programs::end_of(words, ground.lab.clone(), primary, ended);
    }
    let mut by_version = std::mem::take(&mut wanted.by_version);
    if let Some(from) =
        by_version.range(..=ground.major()).next_back().or(by_version.first_key_value()).map(|(from, _)| *from)
    {
        wanted.script = by_version.remove(&from);
    }
    if let Some(script) = &mut wanted.script {
        script.by_hand = !manner.headless;
    }
    let opening = Opening {
        lab: ground.lab.clone(),
        runtime: ground.kind.to_owned(),
        source: ground.source.clone(),
        topology: wanted.topology,
        script: wanted.script,
        read_only: common.read_only,
        writer: wanted.writer,
        disk_floor: common.disk_floor,
    };
    let (shown, key) = (Shown { common, manner, chaos: wanted.chaos, exam: wanted.exam }, ground.key);
    match ground.place {
        Place::Docker(runtime) => shown.show((*runtime, key), opening, &mut ended).await,
        Place::Process(runtime) => shown.show((*runtime, key), opening, &mut ended).await,
    }
}

struct Shown<'a> {
    common: &'a Common,
    manner: &'a Manner,
    chaos: Option<chaos::Orders>,
    exam: Option<exam::Exam>,
}

impl Shown<'_> {
    async fn show<R: Runtime>(
        self,
        (runtime, key): (R, crate::pg::TemplateKey),
        opening: Opening,
        ended: &mut Ended,
    ) -> Result<Outcome> {
        let seed = self.chaos.as_ref().map(|orders| orders.seed);
        let recorder = match Recorder::of(self.common, &opening, seed) {
            Ok(recorder) => recorder,
            Err(why) => {
                // The check of the engine may have made the lab's network.
                drop(runtime.destroy_all().await);
                return Err(why);
            }
        };
        let mut session = Session::open(runtime, key, opening, recorder)?;
        session.classroom = self.manner.classroom.clone();
        // Chaos judges the results of its own commands: no other program may act on its lab.
        if self.chaos.is_none()
            && let Err(why) = places::sockets().and_then(|folder| session.listen(&folder))
            && !self.manner.quiet
        {
            print::complain(&format!("replab do and replab notes can't reach this lab: {why}"))?;
        }
        if let Some(exam) = self.exam {
            *ended = exam.begin(session.cluster(), std::mem::replace(ended, Box::pin(std::future::pending())));
        }
        let end_signal = signals::ended();
        let shown = async {
            match &self.chaos {
                Some(orders) => Ok((chaos::run(session, orders, self.manner, ended).await?, After::Nothing)),
                None if self.manner.headless => Ok((plain::play(session, self.manner, ended).await?, After::Nothing)),
                None => on_screen(self.common, session, self.manner, ended).await,
            }
        };
        print::without_waiting(shown, end_signal).await
    }
}

async fn on_screen<R: Runtime>(
    common: &Common,
    mut session: Session<R>,
    manner: &Manner,
    ended: &mut Ended,
) -> Result<Outcome> {
    let left = terminal::show(common, manner, &mut session, ended).await;
    let judged = plain::judge_for_reports(&mut session, manner).await;
    let report = Report::of_lab(&session.model);
    let live = session.model.shared.stage == Stage::Live;
    // Remove the lab before any error is returned: nothing of it may stay behind.
    // A user who chose to destroy it overrides --keep.
    let kept = match &left {
        Ok(Left::Quit(how)) => *how == QuitHow::Keep,
        Ok(Left::Gone | Left::Signal(_)) => manner.keep,
        Err(_) => false,
    };
    leave(session, kept && live, &report, manner).await?;
    judged?;
    Ok(match left? {
        Left::Quit(QuitHow::Next(lesson)) => (exit::OK, After::Lesson(lesson)),
        Left::Quit(QuitHow::Start) => (exit::OK, After::Start),
        Left::Quit(QuitHow::Destroy | QuitHow::Keep) => (plain::code_of(&report), After::Nothing),
        Left::Gone => (exit::HUNG_UP, After::Nothing),
        Left::Signal(code) => (code, After::Nothing),
    })
}

/// Ends the lab and writes its reports; `keep` leaves its servers. An incomplete recording is an error too, but the lab has ended all the same.
async fn leave<R: Runtime>(mut session: Session<R>, keep: bool, report: &Report, manner: &Manner) -> Result<()> {
    let (lab, recording) = (session.model.clone(), session.recorder.as_ref().map(|recorder| recorder.path.clone()));
    let cut_short = session.end_recording();
    let closing = async {
        if !keep {
            return session.close().await;
        }
        let lines = session.keep(places::kept()?).await?;
        Ok(print::print(&lines.iter().map(|l| format!("{l}\n")).collect::<String>())?)
    };
    let closed = closing.await;
    reports::write(&manner.reports, report, &lab, || reports::recorded(recording.as_ref()?))?;
    closed?;
    cut_short.map_or(Ok(()), |why| Err(eyre!(why)))
}

fn completions(shell: clap_complete::Shell) -> Result<u8> {
    let mut out = Vec::new();
    clap_complete::generate(shell, &mut crate::cli::definition(), "replab", &mut out);
    print::print(&String::from_utf8_lossy(&out))?;
    Ok(exit::OK)
}

fn print_manual() -> Result<u8> {
    print::print(&man_page::page()?)?;
    Ok(exit::OK)
}
