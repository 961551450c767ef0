//! `replab replay`: a recording on the screen, or as plain lines. Needs no engine and no PostgreSQL.

use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr, bail, eyre};

use crate::app::plain::{Lines, RunMode};
use crate::app::{catalog, files, places, print, recorder, reports, signals, terminal};
use crate::cli::{Common, UsageError, exit};
use crate::model::Lab;
use crate::recording::shipped::{self, SHIPPED};
use crate::recording::{Player, Reel, format_1};
use crate::report::Report;
use crate::runtime::owner;
use crate::ui::start_menu::Opens;

#[derive(Debug)]
pub struct Recording {
    /// The name of its file, or that of the lesson if it is a shipped one.
    pub name: String,
    /// The path that the user gave; None for a shipped recording and one found in the state directory.
    pub path: Option<PathBuf>,
    /// Its bytes in the current format, migrated if necessary.
    pub film: Vec<u8>,
    /// The index of its chunks.
    pub reel: Reel,
    /// The lab's final state.
    pub end: Lab,
}

/// Shows a recording, by default the last one.
pub async fn run(common: &Common, mut recording: Option<String>, mode: &RunMode) -> Result<u8> {
    if common.record.is_some() {
        bail!(UsageError("--record is for running labs; to keep a recording, copy its file".to_owned()));
    }
    let mut ended = signals::ended();
    if recording.is_none() && !mode.headless && kept()?.is_empty() {
        let chosen = terminal::choose(common, catalog::recordings_menu(), &mut ended).await?;
        let Some(Opens::Recording(name)) = chosen else { return Ok(exit::OK) };
        recording = Some(name);
    }
    let Recording { name, film, reel, end, .. } = find(recording.as_deref())?;
    if let Some(why) = &reel.damage {
        let until = reel.end().clock();
        print::complain(&format!("{name}: {why}; showing the part up to {until}"))?;
    }
    reports::write(&mode.reports, &Report::of_lab(&end), &end, || Some(film.clone()))?;
    if mode.headless {
        return print_lines(&film, &reel, mode);
    }
    terminal::replay(common, &film, &reel, &mut ended).await?;
    Ok(exit::OK)
}

/// Finds a recording: by path, by lab id, or a shipped one by its lesson's number or name. By default the last one, or the first shipped one.
pub fn find(named: Option<&str>) -> Result<Recording> {
    let Some(name) = named else { return newest() };
    let path = Path::new(name);
    if !path.is_file()
        && let Some((lesson, film)) = shipped::named(name)
    {
        return open(lesson, None, film.to_vec());
    }
    if owner::is_lab_id(name) && !path.exists() {
        let kept = places::recordings()?.join(name).with_extension(recorder::ENDING);
        if kept.exists() {
            return from_file(&kept, false);
        }
    }
    from_file(path, true)
}

/// The last recording that can be read, else the first shipped one. Skipped files are reported.
fn newest() -> Result<Recording> {
    for path in kept()? {
        match from_file(&path, false) {
            Ok(recording) => return Ok(recording),
            Err(why) => print::complain(&format!("skipped {why}"))?,
        }
    }
    let ((lesson, film), numbers) = (SHIPPED[0], shipped_numbers());
    print::complain(&format!(
        "no recordings of your own yet: showing the built-in recording of {lesson} (choose from {numbers}: replab replay NUMBER)"
    ))?;
    open(lesson, None, film.to_vec())
}

fn shipped_numbers() -> String {
    SHIPPED.iter().map(|(lesson, _)| &lesson[..2]).collect::<Vec<_>>().join(", ")
}

pub(super) fn from_file(path: &Path, named: bool) -> Result<Recording> {
    let (name, numbers) = (path.display().to_string(), shipped_numbers());
    let unreadable =
        |why| UsageError(format!("can't read {name}: {why}; the built-in recordings are {numbers}"));
    open(&name, named.then(|| path.to_owned()), files::read(path).map_err(unreadable)?)
}

fn open(name: &str, path: Option<PathBuf>, film: Vec<u8>) -> Result<Recording> {
    let film = format_1::migrated(film);
    let (reel, end) = Reel::load(&film).map_err(|error| UsageError(format!("{name}: {error}")))?;
    Ok(Recording { name: name.to_owned(), path, film, reel, end })
}

fn kept() -> Result<Vec<PathBuf>> {
    Ok(recorder::recordings(&places::recordings()?))
}

fn print_lines(film: &Vec<u8>, reel: &Reel, mode: &RunMode) -> Result<u8> {
    let mut lines = Lines::new(mode);
    let mut player = Player::default();
    let failed = |why: String| eyre!("{why}");
    while player.step(reel, film).map_err(failed)? {
        lines.catch_up(&player.model.shared)?;
    }
    player.seek(reel, film, reel.end()).map_err(failed).wrap_err("the end")?;
    lines.catch_up(&player.model.shared)?;
    let report = Report::of_lab(&player.model);
    lines.end(&player.model, &report)?;
    Ok(if reel.damage.is_some() || !report.good() { exit::FAILED } else { exit::OK })
}
