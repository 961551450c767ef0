//! `replab course`: generates an HTML page for each lesson from a run on real servers, and an index.

use std::fs;
use std::path::Path;

use color_eyre::eyre::{Result, WrapErr};

use crate::app::cmd::export::write_file;
use crate::app::cmd::replay::{self, Recording};
use crate::app::headless::RunMode;
use crate::app::page::{self, html};
use crate::app::{LabSpec, open_and_run_lab, print, recorder};
use crate::cli::{GlobalOptions, exit};
use crate::model::basics::text::capitalize;
use crate::model::lessons::script::Script;
use crate::report::markup::Markup;
use crate::scenario::{self, SHIPPED, Scenario};

/// Writes the pages. A lesson that fails gets none, and the exit code says so.
pub async fn run(common: &GlobalOptions, dir: &Path, lessons: &[String], from: Option<&Path>) -> Result<u8> {
    let all = || SHIPPED.iter().map(|(name, _)| *name).collect();
    let names: Vec<&str> = if lessons.is_empty() { all() } else { lessons.iter().map(String::as_str).collect() };
    let load = |name: &&str| scenario::load_with(name, scenario::Edition::default(), common.consent());
    let lessons = names.iter().map(load).collect::<Result<Vec<_>, _>>()?;
    fs::create_dir_all(dir).wrap_err_with(|| format!("can't create {}", dir.display()))?;
    let (mut written, mut worst) = (Vec::<Scenario>::new(), exit::OK);
    for (name, lesson) in names.into_iter().zip(lessons) {
        let recording = from.unwrap_or(dir).join(recording_file_name(&lesson.script));
        let code = if from.is_some() { exit::OK } else { record_lesson_if_outdated(common, name, &recording).await? };
        match replay::from_file(&recording, true) {
            _ if code >= exit::HUNG_UP => return Ok(code),
            Ok(recorded) if code == exit::OK && recorded.end.shared.lesson().is_some_and(finished_without_failures) => {
                copy_recording(dir, &lesson.script, &recorded)?;
                written.push(lesson);
            }
            _ => {
                print::print_message(&format!(
                    "no page for {name}: {} is not a successful run of it",
                    recording.display()
                ))?;
                worst = worst.max(code).max(exit::FAILED);
            }
        }
    }
    let stems: Vec<String> = written.iter().map(|lesson| lesson.script.file_stem().to_owned()).collect();
    // Pages of earlier runs stay in the index.
    let has_page = |name: &str| stems.iter().any(|stem| stem == name) || dir.join(format!("{name}.html")).exists();
    let paged = SHIPPED.iter().filter(|(name, _)| has_page(name));
    let mut listed = paged.map(|(name, _)| scenario::load(name)).collect::<Result<Vec<_>, _>>()?;
    for own in written {
        match listed.iter_mut().find(|shipped| shipped.script.file_stem() == own.script.file_stem()) {
            Some(shipped) => *shipped = own,
            None => listed.push(own),
        }
    }
    // Only now is it known which page follows which.
    for (at, lesson) in listed.iter().enumerate() {
        if stems.iter().any(|stem| stem == lesson.script.file_stem()) {
            write_lesson_page(common, dir, &lesson.script, listed.get(at + 1).map(|next| &next.script))?;
        }
    }
    write_file(common, &dir.join("index.html"), &render_index_page(&listed))?;
    Ok(worst)
}

/// Plays a lesson, unless the file already holds a successful run of the current steps.
async fn record_lesson_if_outdated(common: &GlobalOptions, name: &str, file: &Path) -> Result<u8> {
    let spec = LabSpec::lesson(common, name)?;
    let is_good = |played: &Script| {
        let mut editions = spec.script.iter().chain(spec.by_version.values());
        finished_without_failures(played) && editions.any(|current| current.steps == played.steps)
    };
    if replay::from_file(file, true).is_ok_and(|recorded| recorded.end.shared.lesson().is_some_and(is_good)) {
        return Ok(exit::OK);
    }
    let common = GlobalOptions { record: Some(file.to_owned()), quiet: true, ..common.clone() };
    match open_and_run_lab(&common, spec, &RunMode::silent()).await {
        Ok((code, _)) => Ok(code),
        // This lesson may have requirements that the others don't.
        Err(why) => Ok(print::print_message(&format!("{why:#}")).map(|()| exit::ENGINE)?),
    }
}

fn finished_without_failures(played: &Script) -> bool {
    played.is_over() && played.passed_and_failed_counts().1 == 0
}

fn recording_file_name(script: &Script) -> String {
    format!("{}.{}", script.file_stem(), recorder::EXTENSION)
}

/// Writes the recording again: a lab's own is readable only by its owner, and this copy must be as readable as the page.
fn copy_recording(dir: &Path, script: &Script, recorded: &Recording) -> Result<()> {
    let recording = dir.join(recording_file_name(script));
    let fresh = recording.with_extension("new");
    let copied = fs::write(&fresh, &recorded.bytes).and_then(|()| fs::rename(&fresh, &recording));
    copied.wrap_err_with(|| format!("can't write {}", recording.display()))
}

fn write_lesson_page(common: &GlobalOptions, dir: &Path, script: &Script, next: Option<&Script>) -> Result<()> {
    let recorded = replay::from_file(&dir.join(recording_file_name(script)), true)?;
    let host =
        page::Host::Course { next: next.map(|next| (format!("./{}.html", next.file_stem()), next.title.as_str())) };
    let (mut body, _) =
        page::render_player_fragment(&recorded.index, &recorded.bytes, page::SIZE, page::SHADES, &host)?;
    body.open("nav", &[]).text_element("a", &[("href", &"index.html")], "All lessons");
    body.open("span", &[]).inline_markdown(&play_instructions(script)).close();
    body.text_element("a", &[("href", &format!("./{}", recording_file_name(script)))], "Recording").close();
    write_file(
        common,
        &dir.join(format!("{}.html", script.file_stem())),
        &html::page(&script.title, &script.summary, body),
    )
}

fn play_instructions(script: &Script) -> String {
    let is_shipped = SHIPPED.iter().any(|(name, _)| *name == script.name);
    let name = if is_shipped { script.name[..2].to_owned() } else { format!("{}.toml", script.file_stem()) };
    format!("Play it on real servers: `replab play {name}`")
}

fn render_index_page(lessons: &[Scenario]) -> String {
    let mut body = Markup::default();
    body.open("main", &[("class", &"course")]);
    for part in lessons.chunk_by(|a, b| a.level == b.level) {
        body.text_element("h2", &[], &capitalize(&part[0].level)).open("ul", &[]);
        for Scenario { script, minutes, .. } in part {
            let minutes = minutes.map_or(String::new(), |minutes| format!("{minutes} minutes. "));
            body.open("li", &[]).text_element(
                "a",
                &[("href", &format!("./{}.html", script.file_stem()))],
                &script.title,
            );
            body.inline_markdown(&script.summary)
                .open("small", &[])
                .text(&minutes)
                .inline_markdown(&play_instructions(script))
                .close()
                .close();
        }
        body.close();
    }
    html::page("replab: the course", "Replication in PostgreSQL. Each lesson was recorded on real servers.", body)
}
