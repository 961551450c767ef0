//! `replab replay`: a recording on the screen, or as the plain lines of its lab. Needs no engine and no PostgreSQL.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr, eyre};

use crate::app::plain::{Lines, Manner};
use crate::app::{places, print, recorder, reports, signals, terminal};
use crate::cli::{Common, exit};
use crate::model::Lab;
use crate::recording::shipped::{self, SHIPPED};
use crate::recording::{Player, Reel, format_1};
use crate::report::Report;
use crate::scenario::regular_file;
use crate::ui::start_menu::Opens;

/// Why there is nothing to show. The exit code is that of a wrong argument.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NoRecording(pub(super) String);

/// A recording that was found.
#[derive(Debug)]
pub struct Shown {
    /// The name of its file, or that of the lesson if it is a shipped one.
    pub name: String,
    /// The path that the user gave; None for a shipped recording and one found in the state folder.
    pub path: Option<PathBuf>,
    /// Its bytes in the current format, whatever the file has.
    pub film: Vec<u8>,
    /// The index of its parts.
    pub reel: Reel,
    /// The model at its end.
    pub end: Lab,
}

/// Shows a recording, by default the last one.
pub async fn run(common: &Common, recording: Option<String>, manner: &Manner) -> Result<u8> {
    if common.record.is_some() {
        return Err(NoRecording("--record is for labs that run; a recording can be copied as it is".to_owned()).into());
    }
    let mut ended = signals::ended();
    let recording = match recording {
        None if !manner.headless && kept()?.is_empty() => {
            match terminal::choose(common, crate::app::doctor::recordings_menu(), &mut ended).await? {
                Ok(Opens::Recording(name)) => Some(name),
                Ok(_) => return Ok(exit::OK),
                Err(code) => return Ok(code),
            }
        }
        other => other,
    };
    let Shown { name, film, reel, end, .. } = find(recording.as_deref())?;
    let damage = reel.damage.clone();
    if let Some(why) = &damage {
        let until = crate::ui::past::moment(reel.end());
        print::complain(&format!("{name}: {why}; what comes before, up to {until}, is shown"))?;
    }
    reports::write(&manner.reports, &Report::of_lab(&end), &end, || Some(film.clone()))?;
    if manner.headless {
        return lines(&film, &reel, manner);
    }
    terminal::replay(common, &film, &reel, damage, &mut ended).await
}

/// Finds a recording: by path, by lab id, or a shipped one by its lesson's number or name. By default the last one, or the first shipped one.
pub fn find(named: Option<&str>) -> Result<Shown> {
    match named {
        Some(name)
            if !Path::new(name).is_file()
                && let Some((lesson, film)) = shipped::named(name) =>
        {
            open(lesson, None, film.to_vec())
        }
        Some(name) if is_kept(name)? => from_file(&kept_path(name)?, false),
        Some(path) => from_file(Path::new(path), true),
        None => match newest()? {
            Some(shown) => Ok(shown),
            None => {
                let others: Vec<&str> = SHIPPED.iter().map(|(name, _)| &name[..2]).collect();
                let (lesson, film) = SHIPPED[0];
                print::complain(&format!(
                    "nothing is recorded here yet: this is the shipped recording of {lesson} (there are {}: replab replay NUMBER)",
                    others.join(", ")
                ))?;
                open(lesson, None, film.to_vec())
            }
        },
    }
}

/// The last recording that can be read. Those passed over are reported.
fn newest() -> Result<Option<Shown>> {
    for path in kept()? {
        match from_file(&path, false) {
            Ok(shown) => return Ok(Some(shown)),
            Err(why) => print::complain(&format!("passed over: {why}"))?,
        }
    }
    Ok(None)
}

pub(super) fn from_file(path: &Path, named: bool) -> Result<Shown> {
    let name = path.display().to_string();
    let known = SHIPPED.iter().map(|(lesson, _)| &lesson[..2]).collect::<Vec<_>>().join(", ");
    let unreadable = |error: std::io::Error| {
        NoRecording(format!("can't read {name}: {error}; shipped with replab are recordings of {known}"))
    };
    let mut film = Vec::new();
    regular_file::open(path).and_then(|mut file| file.read_to_end(&mut film)).map_err(unreadable)?;
    open(&name, named.then(|| path.to_owned()), film)
}

fn open(name: &str, path: Option<PathBuf>, film: Vec<u8>) -> Result<Shown> {
    let film = format_1::migrated(film);
    let (reel, end) = Reel::load(&film).map_err(|error| NoRecording(format!("{name}: {error}")))?;
    Ok(Shown { name: name.to_owned(), path, film, reel, end })
}

fn kept() -> Result<Vec<PathBuf>> {
    Ok(recorder::recordings(&places::recordings()?))
}

fn kept_path(lab: &str) -> Result<PathBuf> {
    Ok(places::recordings()?.join(lab).with_extension(recorder::ENDING))
}

fn is_kept(name: &str) -> Result<bool> {
    Ok(crate::runtime::owner::is_lab_id(name) && !Path::new(name).exists() && kept_path(name)?.exists())
}

fn lines(film: &Vec<u8>, reel: &Reel, manner: &Manner) -> Result<u8> {
    let mut lines = Lines::new(manner);
    let mut player = Player::new();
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
