//! `replab class`: plays lessons in the order and on the schedule that the teacher chose.

pub(super) mod notes;
pub(super) mod share;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use color_eyre::eyre::{Result, bail};
use replab_scenario::LoadError;
use replab_scenario::course::BUILT_IN;
use replab_ui::class::Schedule;
use replab_ui::class::agenda::Agenda;

use crate::app::headless::RunMode;
use crate::app::print::print;
use crate::app::{LabSpec, NextScreen, open_and_run_lab, start_screen};
use crate::cli::output_file::{self, FileKind};
use crate::cli::{GlobalOptions, UsageError, exit};

/// Duration of a lesson whose file doesn't specify one.
const DEFAULT_MINUTES: u32 = 10;

/// Opens the lessons one after another, and prints the votes and the list of pairs at the end.
/// `length` is the total time; without it, each lesson takes as long as its file says.
pub(crate) async fn run(
    common: &GlobalOptions,
    lessons: &[String],
    is_lecture: bool,
    length: Option<Duration>,
    mode: &RunMode,
) -> Result<u8> {
    let mut course = common.open_course()?;
    let requested = lessons
        .iter()
        .map(|name| course.resolve(name))
        .collect::<Result<Vec<_>, _>>()?;
    // A course that extends the built-in one also inherits its lecture.
    if is_lecture && course.lecture.is_empty() && course.extends_built_in {
        course = BUILT_IN.clone();
    }
    let planned = if is_lecture { course.lecture } else { course.class };
    let names = if requested.is_empty() { planned } else { requested };
    if names.is_empty() {
        let why = "this course has no lecture: add `lecture = [...]` or `extends_built_in = true` to its course.toml, or omit \
                   --lecture";
        bail!(UsageError(why.to_owned()));
    }

    // Reject an unreadable lesson now rather than in the middle of the class.
    let load = |name: &str| replab_scenario::load_with(name, replab_scenario::Edition::default(), common.consent());
    let files = names
        .iter()
        .map(|name| load(name))
        .collect::<Result<Vec<_>, LoadError>>()?;
    let minutes = files
        .iter()
        .map(|file| u64::from(file.minutes.unwrap_or(DEFAULT_MINUTES)));
    let names_and_minutes: Vec<(String, u64)> = names.iter().cloned().zip(minutes).collect();

    mode.classroom
        .set_plan(files.iter().map(|file| file.script.file_stem().to_owned()).collect());

    let schedules = Schedule::for_lessons(&names_and_minutes, length.map(|time| time.as_secs() / 60));
    for path in schedules.iter().filter_map(|schedule| recording_of(common, schedule)) {
        output_file::check(&path, FileKind::Recording)?;
    }

    let starts = schedules.iter().map(|schedule| schedule.from_min);
    let titles = files.iter().map(|file| file.script.title.clone());
    // In autoplay, nobody would close it.
    let agenda = (is_lecture && !mode.autoplay && mode.from.is_none()).then(|| Agenda {
        title: course.title,
        lessons: starts.zip(titles).collect(),
    });

    let played = play_lessons(common, mode, names.into_iter().zip(schedules), agenda).await;
    if !mode.is_silent() {
        // A terminal that was closed must not change the exit code.
        let _ = print(&mode.classroom.summary());
    }
    played
}

/// The file of `--record`. Each of several lessons gets its own, as in `class-2.replab`.
fn recording_of(common: &GlobalOptions, schedule: &Schedule) -> Option<PathBuf> {
    let path = common.record.as_ref()?;
    if schedule.lessons == 1 {
        return Some(path.clone());
    }

    let mut name = path.file_stem()?.to_owned();
    name.push(format!("-{}", schedule.lesson));
    Some(
        path.with_file_name(name)
            .with_added_extension(path.extension().unwrap_or_default()),
    )
}

async fn play_lessons(
    common: &GlobalOptions,
    mode: &RunMode,
    lessons: impl Iterator<Item = (String, Schedule)>,
    mut agenda: Option<Agenda>,
) -> Result<u8> {
    let started = Instant::now();
    let mut worst = exit::OK;
    let mut from = mode.from.clone();
    for (name, schedule) in lessons {
        let common = &GlobalOptions {
            record: recording_of(common, &schedule),
            ..common.clone()
        };
        let before_us = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
        let mode = RunMode {
            class: Some(Schedule { before_us, ..schedule }),
            agenda: agenda.take(),
            from: from.take(),
            ..mode.clone()
        };
        let (code, next) = open_and_run_lab(common, LabSpec::lesson(common, &name)?, &mode).await?;
        worst = worst.max(code);
        match next {
            // Another lab would overwrite the recording.
            NextScreen::Start if common.record.is_some() => return Ok(code),
            NextScreen::Start => return start_screen::run(common, &mode.classroom).await,
            // The teacher has quit, or a headless run has been interrupted or has lost its engine.
            NextScreen::Nothing if !mode.headless || code > exit::FAILED => return Ok(code),
            // The class decides which lesson comes next.
            NextScreen::Nothing | NextScreen::Lesson(_) | NextScreen::Reopen(_) => {}
        }
    }
    Ok(worst)
}
