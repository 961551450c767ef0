//! The available lessons and recordings: `replab list` and the start menu.

use color_eyre::eyre::Result;
use replab_model::cluster::journal::Tone;
use replab_model::lessons::script::Script;
use replab_model::vocabulary::text::escape_keeping_newlines;
use replab_recording::{Header, shipped};
use replab_scenario::Scenario;
use replab_scenario::course::CourseLesson;
use replab_ui::start_menu::{CORE_MARK, MenuEntry, MenuTarget, StartMenu};
use serde_json::json;

use crate::app::cmd::doctor;
use crate::app::cmd::homework::AutomaticHandIns;
use crate::app::print::{print, print_json, print_message};
use crate::app::setup::VersionGap;
use crate::app::setup::tools::ToolGaps;
use crate::app::{paths, progress, recorder};
use crate::cli::{GlobalOptions, exit};

mod points;

/// The lessons whose recordings ship with replab, by name.
fn recorded_lessons() -> impl Iterator<Item = (&'static str, Script)> {
    shipped::SHIPPED
        .iter()
        .filter_map(|(name, _)| Some((*name, replab_scenario::load(name).ok()?.script)))
}

fn title_of(header: &Header) -> String {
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
pub fn list_recordings(common: &GlobalOptions) -> Result<u8> {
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
pub async fn list_lessons(common: &GlobalOptions, only_progress: bool) -> Result<u8> {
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
            let Script { title, summary, .. } = &file.script;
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

        let core: Vec<String> = course
            .lessons
            .iter()
            .filter(|l| l.is_core)
            .map(|l| format!("{:02}", l.number))
            .collect();
        if !core.is_empty() {
            text += &format!("{CORE_MARK} The core path, to play first: {}\n", core.join(", "));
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
fn recording_number(lesson: &CourseLesson) -> Option<&'static str> {
    shipped::SHIPPED
        .iter()
        .find(|(name, _)| *name == lesson.source)
        .map(|&(name, _)| &name[..2])
}

fn menu_entry(target: MenuTarget, group: &str, title: String, line: String) -> MenuEntry {
    let group = group.to_owned();
    MenuEntry {
        target,
        group,
        number: None,
        title,
        line,
        minutes: None,
        points: None,
        done: false,
        on_path: None,
        missing: None,
    }
}

/// A lesson whose PostgreSQL version or other program can't be had says so, and opens its recording if it has one.
fn lesson_entry(lesson: &CourseLesson, file: &Scenario, gap: Option<&VersionGap>, tool_gaps: &ToolGaps) -> MenuEntry {
    let mut target = MenuTarget::Lesson(lesson.source.clone());
    let mut line = file.script.summary.clone();
    let mut missing = None;
    if let Some(major) = gap.and_then(|gap| gap.missing_major(file)) {
        line += &format!(" Needs PostgreSQL {major} or newer.");
        missing = Some(format!("PG {major}+"));
    } else if let Some(name) = tool_gaps.missing_for(file) {
        line += &format!(" Needs {name}.");
        missing = Some(name.to_owned());
    }
    if missing.is_some() && recording_number(lesson).is_some() {
        target = MenuTarget::Recording(lesson.source.clone());
        line += " Enter shows its recording.";
    }

    let entry = menu_entry(target, &lesson.part_heading(), file.script.title.clone(), line);
    MenuEntry {
        number: Some(lesson.number),
        minutes: file.minutes,
        missing,
        ..entry
    }
}

/// A lesson's entry in the group of the core path, which stands before the parts.
fn core_path_entry(entry: &MenuEntry) -> MenuEntry {
    let target = match &entry.target {
        MenuTarget::Lesson(source) => MenuTarget::CoreLesson(source.clone()),
        other => other.clone(),
    };
    MenuEntry {
        target,
        group: format!("{CORE_MARK} Core path"),
        ..entry.clone()
    }
}

fn user_recording_entries() -> impl Iterator<Item = MenuEntry> {
    let files = paths::recordings_dir()
        .map(|dir| recorder::list_recordings_newest_first(&dir))
        .unwrap_or_default();
    files.into_iter().filter_map(|path| {
        let header = recorder::read_file_header(&path).ok()?;
        let line = format!(
            "Recorded {}, {}; nothing runs.",
            header.started.get(..16)?.replace('T', " "),
            header.runtime
        );

        Some(menu_entry(
            MenuTarget::Recording(path.display().to_string()),
            "Recordings",
            title_of(&header),
            line,
        ))
    })
}

fn shipped_recording_entries() -> impl Iterator<Item = MenuEntry> {
    recorded_lessons().map(|(name, script)| {
        let group = "Shipped recordings: nothing needs to be installed";
        let target = MenuTarget::Recording(name.to_owned());
        let line = format!("{} Nothing runs.", script.summary);
        MenuEntry {
            number: name[..2].parse().ok(),
            ..menu_entry(target, group, script.title, line)
        }
    })
}

/// A menu of the shipped recordings, for a machine that has no others.
pub fn recordings_menu() -> StartMenu {
    let machine = "no recordings yet; these are built in".to_owned();
    StartMenu {
        entries: shipped_recording_entries().collect(),
        machine,
        ..StartMenu::default()
    }
}

/// The start menu: sandbox, course, leftovers and recordings, which come first if no lab can run. `notices` report the
/// result of the previous selection; if there are any, they replace the warnings.
pub async fn build_start_menu(common: &GlobalOptions, notices: Vec<(Tone, String)>) -> Result<StartMenu> {
    let course = common.open_course()?;
    let lessons = course.read_for_listing()?;
    let (preview, gap, leftovers) = doctor::survey_machine(common, &lessons).await?;
    let tool_gaps = ToolGaps::find(common, &lessons);

    let group = if preview.usable {
        ""
    } else {
        "With Docker or PostgreSQL"
    };
    let line = "A primary and two standbys, to watch, change and break as you like.";
    let mut entries = vec![menu_entry(
        MenuTarget::Sandbox,
        group,
        "Sandbox".to_owned(),
        line.to_owned(),
    )];

    let (saved, warning) = progress::saved_progress_and_warning(&course);
    let entry = |(lesson, file)| MenuEntry {
        done: saved.of(lesson).is_some(),
        on_path: course.position_on_core_path(lesson),
        ..lesson_entry(lesson, file, gap.as_ref(), &tool_gaps)
    };
    let mut by_part: Vec<MenuEntry> = course.lessons.iter().zip(&lessons).map(entry).collect();
    let hand_in_note = AutomaticHandIns::from_environment()?.map(|hand_ins| {
        let total = points::add_points(&mut by_part, &hand_ins, &course, &lessons);
        let total = total.unwrap_or_else(|why| format!("Your points are unknown: {why}"));
        format!(
            "Each lesson that you play is handed in to your teacher, as {}. {total}",
            hand_ins.student
        )
    });
    entries.extend(
        by_part
            .iter()
            .filter(|entry| entry.on_path.is_some())
            .map(core_path_entry),
    );
    entries.extend(by_part);
    let recordings = user_recording_entries().chain(shipped_recording_entries());

    if preview.usable {
        if let Some(next_lesson) = first_unplayed_lesson(&entries) {
            entries.insert(0, next_lesson);
        }
        entries.extend(recordings);
    } else {
        entries.splice(..0, recordings);
    }

    if !leftovers.is_empty() {
        let title = format!("Remove leftovers of earlier labs ({})", leftovers.len());
        let names: Vec<&str> = leftovers.iter().map(|l| l.name.as_str()).take(3).collect();
        entries.push(menu_entry(MenuTarget::Leftovers, "Leftovers", title, names.join(", ")));
    }

    let problems = preview.problems.iter().map(|why| {
        let prefix = if preview.usable {
            "Docker isn't used"
        } else {
            &format!("Can't {}", why.what)
        };
        format!("{prefix}: {}; replab doctor says more", why.why)
    });
    let gap = gap.map(|gap| format!("{}: {}", gap.summary(&lessons), gap.hint));
    let warnings = problems.chain(gap).chain(warning).map(|text| (Tone::Warn, text));
    let mut notes = if notices.is_empty() {
        warnings.collect()
    } else {
        notices
    };
    if let Some(note) = hand_in_note {
        notes.push((Tone::Plain, note));
    }

    let course = course.dir.is_some().then_some(course.title);
    Ok(StartMenu {
        course,
        entries,
        notes,
        machine: preview.machine,
        ..StartMenu::default()
    })
}

/// The first lesson that was not played yet and can be, as the first entry. Those of the core path come first.
fn first_unplayed_lesson(entries: &[MenuEntry]) -> Option<MenuEntry> {
    let mut lessons = entries.iter().filter(|entry| entry.target.is_lesson());
    let next = lessons.find(|entry| !entry.done && entry.missing.is_none())?;
    let title = format!("Next: {}", next.title);
    Some(MenuEntry {
        group: String::new(),
        number: None,
        title,
        ..next.clone()
    })
}
