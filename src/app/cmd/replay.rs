//! `replab replay`: a recording on the screen, or as plain lines. Needs no engine and no PostgreSQL.

use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr, bail, eyre};
use replab_lab::Lab;
use replab_recording::shipped::{self, SHIPPED};
use replab_recording::{RecordingError, RecordingIndex, RecordingPlayer, rewrite};
use replab_report::Report;
use replab_runtime::owner;
use replab_ui::start_menu::MenuTarget;

use crate::app::headless::{ProgressPrinter, RunMode};
use crate::app::start_screen::recordings;
use crate::app::{files, paths, print, recorder, reports, signals, terminal};
use crate::cli::{GlobalOptions, UsageError, exit};

#[derive(Debug)]
pub(crate) struct Recording {
    /// The name of its file, or that of the lesson if it is a shipped one.
    pub name: String,
    /// The path that the user gave; None for a shipped recording and one found in the state directory.
    pub path: Option<PathBuf>,
    /// Its bytes, without passwords.
    pub bytes: Vec<u8>,
    /// The index of its chunks.
    pub index: RecordingIndex,
    /// The lab's final state.
    pub end: Lab,
}

/// Shows a recording, by default the last one.
pub(crate) async fn run(common: &GlobalOptions, mut recording: Option<String>, mode: &RunMode) -> Result<u8> {
    let mut shutdown = signals::install_shutdown_handlers();
    if recording.is_none() && !mode.headless && recent_recordings()?.is_empty() {
        let chosen = terminal::choose_from_start_menu(common, recordings::built_in_menu(), &mut shutdown).await?;
        let Some(MenuTarget::Recording(name)) = chosen else {
            return Ok(exit::OK);
        };
        recording = Some(name);
    }

    let Recording {
        name,
        bytes,
        index,
        end,
        ..
    } = find_recording(recording.as_deref())?;

    if let Some(warning) = index.warning() {
        print::print_message(&format!("{name}: {warning}"))?;
    }

    reports::write_lab_reports(&mode.reports, &Report::from_lab(&end), &end, || Some(bytes.clone()))?;
    if mode.headless {
        return replay_as_text(&bytes, &index, mode);
    }

    terminal::show_recording(common, &bytes, &index, &end, &mut shutdown).await?;
    Ok(exit::OK)
}

/// Finds a recording: by path, by lab id, or a shipped one by its lesson's number or name. By default the last one, or
/// the first shipped one.
pub(crate) fn find_recording(path_or_name: Option<&str>) -> Result<Recording> {
    let Some(name) = path_or_name else {
        return newest_readable_recording();
    };

    let path = Path::new(name);
    if !path.is_file()
        && let Some((lesson, bytes)) = shipped::find_shipped_recording(name)
    {
        return load_recording(lesson, None, bytes.to_vec());
    }

    if owner::is_lab_id(name) && !path.exists() {
        let recent = paths::recordings_dir()?.join(name).with_extension(recorder::EXTENSION);
        if recent.exists() {
            return from_file(&recent, false);
        }
    }

    from_file(path, true)
}

/// The last recording that can be read, else the first shipped one. Skipped files are reported.
fn newest_readable_recording() -> Result<Recording> {
    for path in recent_recordings()? {
        match from_file(&path, false) {
            Ok(recording) => return Ok(recording),
            Err(why) => print::print_message(&format!("skipped {why}"))?,
        }
    }

    let (lesson, bytes) = SHIPPED[0];
    let numbers = shipped_lesson_numbers();
    print::print_message(&format!(
        "no recordings yet: showing the built-in recording of {lesson} (choose from {numbers}: replab replay NUMBER)"
    ))?;
    load_recording(lesson, None, bytes.to_vec())
}

fn shipped_lesson_numbers() -> String {
    SHIPPED
        .iter()
        .map(|(lesson, _)| &lesson[..2])
        .chain([shipped::DEMO_NAME])
        .collect::<Vec<_>>()
        .join(", ")
}

/// Loads a recording from a file. If `is_named_by_user`, it keeps its path, so that exports are written next to it.
pub(in crate::app) fn from_file(path: &Path, is_named_by_user: bool) -> Result<Recording> {
    let name = path.display().to_string();
    let numbers = shipped_lesson_numbers();

    // `grade` prints such paths for the hand-ins in a zip file.
    if let Some(archive) = path.ancestors().skip(1).find(|ancestor| ancestor.is_file()) {
        bail!(UsageError(format!(
            "can't read {name}: {} is a file. If it is a zip file, unpack it, and replay the hand-in from there",
            archive.display()
        )));
    }

    // The header comes first: a file that is no recording may not fit into memory.
    if let Err(why) = recorder::read_file_header(path)
        && why.is::<RecordingError>()
    {
        bail!(UsageError(format!("{name}: {why}")));
    }

    let bytes = files::read_regular_file(path).map_err(|why| {
        UsageError(format!(
            "can't read {name}: {why}; the built-in recordings are {numbers}"
        ))
    })?;
    load_recording(&name, is_named_by_user.then(|| path.to_owned()), bytes)
}

fn load_recording(name: &str, path: Option<PathBuf>, bytes: Vec<u8>) -> Result<Recording> {
    let bytes = rewrite::without_passwords(bytes);
    let (index, end) = RecordingIndex::load(&bytes).map_err(|error| UsageError(format!("{name}: {error}")))?;
    Ok(Recording {
        name: name.to_owned(),
        path,
        bytes,
        index,
        end,
    })
}

fn recent_recordings() -> Result<Vec<PathBuf>> {
    Ok(recorder::list_recordings_newest_first(&paths::recordings_dir()?))
}

fn replay_as_text(bytes: &Vec<u8>, index: &RecordingIndex, mode: &RunMode) -> Result<u8> {
    let mut printer = ProgressPrinter::new(mode);
    let mut player = RecordingPlayer::default();
    let failed = |why: String| eyre!("{why}");
    while player.step_to_next_change(index, bytes).map_err(failed)? {
        printer.print_new_progress(&player.lab)?;
    }

    player
        .seek(index, bytes, index.last_message_at())
        .map_err(failed)
        .wrap_err("the end")?;
    printer.print_new_progress(&player.lab)?;

    let report = Report::from_lab(&player.lab);
    printer.print_final_summary(&player.lab, &report)?;
    Ok(if index.warning().is_some() || !report.is_success() {
        exit::FAILED
    } else {
        exit::OK
    })
}
