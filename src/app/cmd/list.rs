//! `replab list`: the available lessons and recordings.

use color_eyre::eyre::Result;
use replab_data::text::{escape_keeping_newlines, joined};
use replab_lesson::script::ScriptFile;
use replab_recording::{Header, shipped};
use replab_scenario::Scenario;
use replab_scenario::course::CourseLesson;
use replab_ui::start_menu::CORE_MARK;
use serde_json::json;

use crate::app::print::{print, print_json, print_message};
use crate::app::setup::VersionGap;
use crate::app::setup::tools::ToolGaps;
use crate::app::{paths, progress, recorder};
use crate::cli::{GlobalOptions, exit};

/// The lessons whose recordings ship with replab, by name.
pub(in crate::app) fn recorded_lessons() -> impl Iterator<Item = (&'static str, ScriptFile)> {
    shipped::SHIPPED
        .iter()
        .filter_map(|(name, _)| Some((*name, replab_scenario::load(name).ok()?.script)))
}

pub(in crate::app) fn title_of(header: &Header) -> String {
    match (&header.title, header.seed) {
        (Some(title), _) => title.clone(),
        (None, Some(seed)) => format!("Chaos, seed {seed}"),
        (None, None) => "Sandbox".to_owned(),
    }
}

/// A row of `replab list --recordings`.
struct RecordingRow {
    name: String,
    title: String,
    /// None for a shipped recording.
    started: Option<String>,
    runtime: String,
}

/// `replab list --recordings`: lists the recordings by name, newest first. Unreadable files are reported.
pub(crate) fn list_recordings(common: &GlobalOptions) -> Result<u8> {
    let mut all = Vec::new();
    for path in recorder::list_recordings_newest_first(&paths::recordings_dir()?) {
        match recorder::read_file_header(&path) {
            Ok(header) => {
                let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                let started = header.started.chars().take(16).collect::<String>().replace('T', " ");
                all.push(RecordingRow {
                    name,
                    title: title_of(&header),
                    started: Some(started).filter(|started| !started.is_empty()),
                    runtime: header.runtime,
                });
            }
            Err(why) => print_message(&format!("skipped {}: {why}", path.display()))?,
        }
    }

    for (name, script) in recorded_lessons() {
        all.push(RecordingRow {
            name: name[..2].to_owned(),
            title: script.title,
            started: None,
            runtime: String::new(),
        });
    }

    all.push(RecordingRow {
        name: shipped::DEMO_NAME.to_owned(),
        title: "replab in one minute".to_owned(),
        started: None,
        runtime: String::new(),
    });

    if common.json {
        let rows = all.iter().map(|row| {
            json!({
                "name": row.name,
                "title": row.title,
                "began": row.started,
                "runtime": row.runtime,
                "shipped": row.started.is_none(),
            })
        });
        print_json(&rows.collect::<Vec<_>>())?;
    } else {
        let mut text = String::new();
        for row in &all {
            let started = row.started.as_deref().unwrap_or("built in");
            text += &format!("{:<9} {started:<20} {:<8} {}\n", row.name, row.runtime, row.title);
        }
        text += "`replab replay NAME` shows one of them\n";
        print(&escape_keeping_newlines(&text))?;
    }
    Ok(exit::OK)
}

/// `replab list`: the course's lessons, which of them were completed, and which need a newer PostgreSQL or another
/// program.
pub(crate) async fn list_lessons(common: &GlobalOptions, only_progress: bool) -> Result<u8> {
    let course = common.open_course()?;
    let files = course.read_for_listing()?;
    let lessons: Vec<(&CourseLesson, &Scenario)> = course.lessons.iter().zip(&files).collect();
    let (saved, warning) = progress::saved_progress_and_warning(&course);
    if let Some(warning) = warning {
        print_message(&warning)?;
    }

    let mut gap = None;
    let mut tool_gaps = ToolGaps::default();
    if !only_progress || common.json {
        gap = VersionGap::connect_and_find(common, &files).await;
        tool_gaps = ToolGaps::find(common, &files);
    }
    let missing_major = |file: &Scenario| gap.as_ref()?.missing_major(file);

    if common.json {
        let row = |&(lesson, file): &(&CourseLesson, &Scenario)| {
            json!({
                "name": lesson.name,
                "title": file.script.title,
                "summary": file.script.summary,
                "level": file.level,
                "minutes": file.minutes,
                "progress": saved.of(lesson),
                "recorded": recording_number(lesson).is_some(),
                "missing_postgres": missing_major(file),
                "missing_program": tool_gaps.missing_for(file),
                "number": lesson.number,
                "part": lesson.part,
                "core": lesson.is_core,
                "due": lesson.due.as_ref().map(|due| due.timestamp().to_string()),
            })
        };
        print_json(&lessons.iter().map(row).collect::<Vec<_>>())?;
        return Ok(exit::OK);
    }

    let mut text = String::new();
    if only_progress {
        let row = |&(lesson, file): &(&CourseLesson, &Scenario)| {
            Some(format!(
                "{:02}  {}: {}\n",
                lesson.number,
                file.script.title,
                saved.of(lesson)?.summary()
            ))
        };
        let rows: Vec<String> = lessons.iter().filter_map(row).collect();
        text += &format!("{}{} of {} lessons played\n", rows.concat(), rows.len(), lessons.len());
    } else {
        let row = |&(lesson, file): &(&CourseLesson, &Scenario)| {
            let ScriptFile { title, summary, .. } = &file.script;
            let minutes = file.minutes.map_or(String::new(), |n| format!(", {n} min"));
            let remarks = [
                saved
                    .of(lesson)
                    .map(|completion| format!("  ✔ {}", completion.summary())),
                missing_major(file).map(|major| format!("  [needs PostgreSQL {major}]")),
                tool_gaps.missing_for(file).map(|name| format!("  [needs {name}]")),
                recording_number(lesson).map(|number| format!("  [recorded: replab replay {number}]")),
                lesson.is_core.then(|| format!("  {CORE_MARK} core")),
            ];
            let remarks: String = remarks.into_iter().flatten().collect();
            format!("{:02}  {title}{minutes}{remarks}\n    {summary}\n", lesson.number)
        };
        text += &format!("{}\n\n", course.title);
        for part in lessons.chunk_by(|(a, _), (b, _)| a.part == b.part) {
            let (first_lesson, _) = part[0];
            text += &format!(
                "{}\n{}\n",
                first_lesson.part_heading(),
                part.iter().map(row).collect::<String>()
            );
        }

        if !course.stages.is_empty() {
            text += "If you are new to the subject, play these lessons first:\n";
        }
        for stage in &course.stages {
            let numbers = course.lessons_in(stage).map(|lesson| format!("{:02}", lesson.number));
            text += &format!("{CORE_MARK} {}: {}\n", stage.title, joined(numbers, ", "));
        }
        if let Some(gap) = &gap {
            text += &format!("{}: {}\n", gap.summary(&files), gap.hint);
        }
        for summary in tool_gaps.summaries(&files) {
            text += &format!("{summary}\n");
        }
    }

    print(&escape_keeping_newlines(&text))?;
    Ok(exit::OK)
}

/// The number by which `replab replay` finds a built-in lesson's shipped recording.
pub(in crate::app) fn recording_number(lesson: &CourseLesson) -> Option<&'static str> {
    shipped::SHIPPED
        .iter()
        .find(|(name, _)| *name == lesson.source)
        .map(|&(name, _)| &name[..2])
}
