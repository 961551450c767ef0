//! `replab course`: generates an HTML page for each lesson from a run on real servers, and an index.

use std::fs;
use std::path::Path;

use color_eyre::eyre::{Result, WrapErr};
use index::{IndexEntry, relative_url};
use replab_lesson::script::{ScreenWait, Script, ScriptFile, Step};
use replab_recording::rewrite;
use replab_report::markup::text_direction;
use replab_scenario::Scenario;
use replab_scenario::course::Course;

use crate::app::cmd::export::write_file;
use crate::app::cmd::replay::{self, Recording};
use crate::app::headless::RunMode;
use crate::app::page::{self, html};
use crate::app::{LabSpec, files, open_and_run_lab, print, recorder};
use crate::cli::output_file::{self, FileKind};
use crate::cli::{GlobalOptions, exit};

mod index;

const INDEX_FILE: &str = "index.html";
/// The pages of every release have this in their style sheet.
const OWN_PAGE_MARK: &str = "--text: #1d2530; --dim: #5c6673; --line: #d5dae1;";

/// Writes the pages. A lesson that fails gets none, and the exit code says so.
pub(crate) async fn run(common: &GlobalOptions, dir: &Path, lessons: &[String], from: Option<&Path>) -> Result<u8> {
    let course = common.open_course()?;
    let mut names = lessons
        .iter()
        .map(|name| course.resolve(name))
        .collect::<Result<Vec<_>, _>>()?;
    if names.is_empty() {
        names.extend(course.lessons.iter().map(|lesson| lesson.source.clone()));
    }

    let load = |name: &String| replab_scenario::load_with(name, replab_scenario::Edition::default(), common.consent());
    let lessons = names.iter().map(load).collect::<Result<Vec<_>, _>>()?;
    let course_files = course.read_for_listing()?;
    check_outputs(dir, &lessons)?;
    fs::create_dir_all(dir).wrap_err_with(|| format!("can't create {}", dir.display()))?;

    let mut published = Vec::new();
    let mut worst = exit::OK;
    for (name, lesson) in names.iter().zip(lessons) {
        match publish_run_of_lesson(common, name, &lesson.script, dir, from).await? {
            exit::OK => published.push(lesson),
            code if exit::is_from_signal(code) => return Ok(code),
            code => worst = worst.max(code),
        }
    }

    // Only now is it known which page follows which.
    let entries = index_entries(dir, &course, &course_files, &published);
    let order = index::in_reading_order(&course, &entries);
    for (at, entry) in order.iter().enumerate() {
        if has_lesson(&published, entry.file.script.file_stem()) {
            write_lesson_page(common, dir, &course, entry, order.get(at + 1).copied())?;
        }
    }

    write_page(common, &dir.join(INDEX_FILE), &index::render(&course, &entries))?;
    Ok(worst)
}

/// Puts the recording of a successful run into `dir`: the one in `from`, or else a current one. Returns an exit code.
async fn publish_run_of_lesson(
    common: &GlobalOptions,
    name: &str,
    script: &ScriptFile,
    dir: &Path,
    from: Option<&Path>,
) -> Result<u8> {
    let (code, recorded) = match from {
        Some(from) => (exit::OK, read_recording(from, script)),
        None => record_lesson_if_outdated(common, name, read_recording(dir, script)).await?,
    };
    if exit::is_from_signal(code) {
        return Ok(code);
    }
    if code == exit::OK
        && let Some(recorded) = &recorded
        && recorded.end.lesson().is_some_and(finished_without_failures)
    {
        publish_recording(dir, script, recorded)?;
        return Ok(exit::OK);
    }

    let why = match from {
        Some(from) => format!(
            "{} is not a successful run of that lesson",
            from.join(recording_file_name(script)).display()
        ),
        None => describe_failure(recorded.as_ref()),
    };
    print::print_message(&format!("no page for {name}: {why}"))?;
    Ok(code.max(exit::FAILED))
}

fn has_lesson(lessons: &[Scenario], stem: &str) -> bool {
    lessons.iter().any(|lesson| lesson.script.file_stem() == stem)
}

/// The course's lessons that have a page from this run or an earlier one, and then the other `published` lessons.
fn index_entries<'a>(
    dir: &Path,
    course: &'a Course,
    course_files: &'a [Scenario],
    published: &'a [Scenario],
) -> Vec<IndexEntry<'a>> {
    let mut entries = Vec::new();
    for (lesson, file) in course.lessons.iter().zip(course_files) {
        if has_lesson(published, &lesson.name) || dir.join(format!("{}.html", lesson.name)).exists() {
            let lesson = Some(lesson);
            entries.push(IndexEntry { lesson, file });
        }
    }

    for file in published {
        let stem = file.script.file_stem();
        match entries.iter_mut().find(|entry| entry.file.script.file_stem() == stem) {
            Some(entry) => entry.file = file,
            None => entries.push(IndexEntry { lesson: None, file }),
        }
    }
    entries
}

fn check_outputs(dir: &Path, lessons: &[Scenario]) -> Result<()> {
    output_file::check(&dir.join(INDEX_FILE), FileKind::Other)?;
    for lesson in lessons {
        output_file::check(&dir.join(page_file_name(&lesson.script)), FileKind::Other)?;
        output_file::check(&dir.join(recording_file_name(&lesson.script)), FileKind::Recording)?;
    }
    Ok(())
}

fn read_recording(dir: &Path, script: &ScriptFile) -> Option<Recording> {
    replay::from_file(&dir.join(recording_file_name(script)), true).ok()
}

/// Plays a lesson, unless the `published` recording is a successful run of the current steps. Returns the exit code and
/// the recording.
async fn record_lesson_if_outdated(
    common: &GlobalOptions,
    name: &str,
    published: Option<Recording>,
) -> Result<(u8, Option<Recording>)> {
    let spec = LabSpec::lesson_edition(common, name, replab_scenario::Edition::default())?;
    let is_up_to_date = |played: &Script| {
        let mut editions = spec.script.iter().chain(spec.by_version.values());
        let has_same_steps = |current: &ScriptFile| steps_without_notes(current).eq(steps_without_notes(played));
        finished_without_failures(played) && played.screen_wait == ScreenWait::Settled && editions.any(has_same_steps)
    };
    let played = published.as_ref().and_then(|recorded| recorded.end.lesson());
    if played.is_some_and(is_up_to_date) {
        return Ok((exit::OK, published));
    }
    record_for_publishing(common, spec).await
}

/// Plays a lesson, and lets each text wait for its screen. The lab records into a temporary file, because that has the
/// presenter's notes.
pub(super) async fn record_for_publishing(
    common: &GlobalOptions,
    mut spec: LabSpec,
) -> Result<(u8, Option<Recording>)> {
    spec.screen_wait = ScreenWait::Settled;
    let file = tempfile::NamedTempFile::new().wrap_err("can't create a temporary file")?;
    let common = GlobalOptions {
        record: Some(file.path().to_owned()),
        quiet: true,
        ..common.clone()
    };

    match open_and_run_lab(&common, spec, &RunMode::silent()).await {
        Ok((code, _)) => Ok((code, replay::from_file(file.path(), true).ok())),
        // This lesson may have requirements that the others don't.
        Err(why) => {
            print::print_message(&format!("{why:#}"))?;
            Ok((exit::ENGINE, None))
        }
    }
}

/// Why a run can't be published.
pub(super) fn describe_failure(recorded: Option<&Recording>) -> String {
    let script = recorded.and_then(|recorded| recorded.end.lesson());
    let failed_step = script.and_then(|script| {
        let at = script.playback.results.iter().position(|result| !result.ok)?;
        let result = script.playback.results[at].describe(&script.steps[at]);
        Some(format!(
            "a step has failed at text {}: {result}",
            script.page_number_of_step(at).max(1)
        ))
    });
    failed_step.unwrap_or_else(|| "the lesson has failed; `replab play` with --headless shows where".to_owned())
}

fn steps_without_notes(script: &ScriptFile) -> impl Iterator<Item = Step> {
    script.steps.iter().cloned().map(|step| Step { note: None, ..step })
}

fn finished_without_failures(played: &Script) -> bool {
    let (_, failed) = played.passed_and_failed_counts();
    played.is_over() && failed == 0
}

fn page_file_name(script: &ScriptFile) -> String {
    format!("{}.html", script.file_stem())
}

fn recording_file_name(script: &ScriptFile) -> String {
    format!("{}.{}", script.file_stem(), recorder::EXTENSION)
}

/// Writes the recording for students, as readable as the page.
fn publish_recording(dir: &Path, script: &ScriptFile, recorded: &Recording) -> Result<()> {
    let recording = dir.join(recording_file_name(script));
    let is_earlier_run = |earlier: Recording| {
        let is_same_lesson = |played: &Script| !played.interactive && played.file_stem() == script.file_stem();
        earlier.index.header.started == recorded.index.header.started
            || earlier.end.lesson().is_some_and(is_same_lesson)
    };
    if recording.is_file() && !read_recording(dir, script).is_some_and(is_earlier_run) {
        keep_users_file(&recording)?;
    }

    let bytes = rewrite::without_notes_and_drafts(&recorded.bytes[..recorded.index.valid_len]);
    let copied = files::write_atomically(&recording, &bytes);
    copied.wrap_err_with(|| format!("can't write {}", recording.display()))
}

fn write_lesson_page(
    common: &GlobalOptions,
    dir: &Path,
    course: &Course,
    entry: &IndexEntry<'_>,
    next: Option<&IndexEntry<'_>>,
) -> Result<()> {
    let script = &entry.file.script;
    let recorded = replay::from_file(&dir.join(recording_file_name(script)), true)?;
    let host = page::Host::Course {
        next: next.map(|next| (next.url(), next.file.script.title.as_str())),
    };
    let (mut body, _) =
        page::render_player_fragment(&recorded.index, &recorded.bytes, page::SIZE, page::SHADES, &host)?;

    body.open("nav", &[])
        .open("a", &[("href", &INDEX_FILE)])
        .text("All lessons: ");
    body.text_element("span", &[("dir", &text_direction(&course.title))], &course.title)
        .close();
    body.open("span", &[]);
    entry.write_play_instructions(&mut body, course);
    body.close()
        .text_element(
            "a",
            &[("href", &relative_url(&recording_file_name(script)))],
            "Recording",
        )
        .close();

    let page = html::page_in_language(&course.language, &script.title, &script.summary, body);
    write_page(common, &dir.join(page_file_name(script)), &page)
}

fn write_page(common: &GlobalOptions, path: &Path, page: &str) -> Result<()> {
    if path.is_file() && !fs::read_to_string(path).is_ok_and(|text| is_own_page(&text)) {
        keep_users_file(path)?;
    }
    write_file(common, path, FileKind::Other, page)
}

/// A report with a player has the same style sheet, but can't be generated again.
fn is_own_page(text: &str) -> bool {
    text.contains(OWN_PAGE_MARK) && !replab_report::html::is_report(text)
}

/// The user has only named the folder, so a file of their own that is in the way is kept under another name.
fn keep_users_file(path: &Path) -> Result<()> {
    let name = path.display();
    let backup = files::move_to_backup(path, "backup").wrap_err_with(|| format!("can't make a backup of {name}"))?;
    print::print_message(&format!(
        "{name} wasn't written for this course, so it was renamed to {}. To keep it in place, rename it back, and give \
         the course a folder of its own",
        backup.display()
    ))?;
    Ok(())
}
