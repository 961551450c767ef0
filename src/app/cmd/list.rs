//! The available lessons and recordings: `replab list` and the start menu.

use color_eyre::eyre::Result;
use serde_json::json;

use crate::app::cmd::doctor;
use crate::app::print::{print, print_json, print_message};
use crate::app::setup::VersionGap;
use crate::app::{paths, progress, recorder};
use crate::cli::{GlobalOptions, exit};
use crate::model::basics::text::{capitalize, escape_keeping_newlines};
use crate::model::lab::journal::Tone;
use crate::model::lessons::script::Script;
use crate::recording::{Header, shipped};
use crate::scenario::{self, Diagnostics, Scenario};
use crate::ui::start_menu::{MenuEntry, MenuTarget, StartMenu};

pub(super) fn parse_shipped_lessons() -> Result<Vec<Scenario>, Diagnostics> {
    scenario::SHIPPED.iter().map(|(name, text)| scenario::parse(name, text)).collect()
}

/// The lessons whose recordings ship with replab, by name.
fn recorded_lessons() -> impl Iterator<Item = (&'static str, Script)> {
    shipped::SHIPPED.iter().filter_map(|(name, _)| Some((*name, scenario::load(name).ok()?.script)))
}

fn title_of(header: &Header) -> String {
    let untitled = || header.seed.map_or("Sandbox".to_owned(), |seed| format!("Chaos, seed {seed}"));
    header.title.clone().unwrap_or_else(untitled)
}

/// `replab list --recordings`: lists the recordings by name, newest first. Unreadable files are reported.
pub fn list_recordings(common: &GlobalOptions) -> Result<u8> {
    let mut all = Vec::new();
    for path in recorder::list_recordings_newest_first(&paths::recordings_dir()?) {
        match recorder::read_file_header(&path) {
            Ok(header) => {
                let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                let started = header.started.chars().take(16).collect::<String>().replace('T', " ");
                all.push((
                    name,
                    title_of(&header),
                    Some(started).filter(|started| !started.is_empty()),
                    header.runtime,
                ));
            }
            Err(why) => print_message(&format!("skipped {}: {why}", path.display()))?,
        }
    }
    all.extend(recorded_lessons().map(|(name, script)| (name[..2].to_owned(), script.title, None, String::new())));
    if common.json {
        let rows = all.iter().map(|(name, title, started, runtime)| {
            json!({"name": name, "title": title, "began": started, "runtime": runtime, "shipped": started.is_none()})
        });
        print_json(&rows.collect::<Vec<_>>())?;
    } else {
        let rows = all.iter().map(|(name, title, started, runtime)| {
            format!("{name:<9} {:<20} {runtime:<8} {title}\n", started.as_deref().unwrap_or("built in"))
        });
        print(&escape_keeping_newlines(&(rows.collect::<String>() + "`replab replay NAME` shows one of them\n")))?;
    }
    Ok(exit::OK)
}

/// `replab list`: the lessons, which of them were completed, and which need a newer PostgreSQL.
pub async fn list_lessons(common: &GlobalOptions, only_progress: bool) -> Result<u8> {
    let lessons = parse_shipped_lessons()?;
    let (saved, warning) = progress::saved_progress_and_warning();
    if let Some(warning) = warning {
        print_message(&warning)?;
    }
    let done = |l: &Scenario| saved.lessons.get(&l.script.name);
    let is_recorded = |l: &Scenario| shipped::find_shipped_recording(&l.script.name).is_some();
    let gap = if only_progress && !common.json { None } else { VersionGap::connect_and_find(common, &lessons).await };
    let missing_major = |l: &Scenario| gap.as_ref()?.missing_major(l);
    if common.json {
        let row = |l: &Scenario| {
            json!({
                "name": l.script.name, "title": l.script.title, "summary": l.script.summary, "level": l.level,
                "minutes": l.minutes, "progress": done(l), "recorded": is_recorded(l),
                "missing_postgres": missing_major(l),
            })
        };
        print_json(&lessons.iter().map(row).collect::<Vec<_>>())?;
    } else if only_progress {
        let row = |l: &Scenario| Some(format!("{}  {}: {}\n", &l.script.name[..2], l.script.title, done(l)?.summary()));
        let rows: Vec<String> = lessons.iter().filter_map(row).collect();
        print(&format!("{}{} of {} lessons played\n", rows.concat(), rows.len(), lessons.len()))?;
    } else {
        let row = |l: &Scenario| {
            let number = &l.script.name[..2];
            let done = done(l).map_or(String::new(), |lesson| format!("  ✔ {}", lesson.summary()));
            let recorded = if is_recorded(l) { format!("  [recorded: replab replay {number}]") } else { String::new() };
            let minutes = l.minutes.map_or(String::new(), |n| format!(", {n} min"));
            let needs = missing_major(l).map_or(String::new(), |major| format!("  [needs PostgreSQL {major}]"));
            format!("{number}  {}{minutes}{done}{needs}{recorded}\n    {}\n", l.script.title, l.script.summary)
        };
        for part in lessons.chunk_by(|a, b| a.level == b.level) {
            print(&format!("{}\n{}\n", part[0].level, part.iter().map(row).collect::<String>()))?;
        }
        if let Some(gap) = &gap {
            print(&format!("{}: {}\n", gap.summary(&lessons), gap.hint))?;
        }
    }
    Ok(exit::OK)
}

fn menu_entry(target: MenuTarget, group: &str, title: String, line: String) -> MenuEntry {
    let group = group.to_owned();
    MenuEntry { target, group, number: None, title, line, minutes: None, done: false, missing_major: None }
}

/// A lesson whose PostgreSQL version can't be had says so, and opens its recording if it has one.
fn lesson_entry(lesson: &Scenario, gap: Option<&VersionGap>) -> MenuEntry {
    let Script { name, title, summary, .. } = &lesson.script;
    let (mut target, mut line) = (MenuTarget::Lesson(name.clone()), summary.clone());
    let missing_major = gap.and_then(|gap| gap.missing_major(lesson));
    if let Some(major) = missing_major {
        line += &format!(" Needs PostgreSQL {major} or newer.");
        if shipped::find_shipped_recording(name).is_some() {
            target = MenuTarget::Recording(name.clone());
            line += " Enter shows its recording.";
        }
    }
    let entry = menu_entry(target, &capitalize(&lesson.level), title.clone(), line);
    MenuEntry { number: name[..2].parse().ok(), minutes: lesson.minutes, missing_major, ..entry }
}

fn user_recording_entries() -> impl Iterator<Item = MenuEntry> {
    let files = paths::recordings_dir().map(|dir| recorder::list_recordings_newest_first(&dir)).unwrap_or_default();
    files.into_iter().filter_map(|path| {
        let header = recorder::read_file_header(&path).ok()?;
        let line =
            format!("Recorded {}, {}; nothing runs.", header.started.get(..16)?.replace('T', " "), header.runtime);
        Some(menu_entry(MenuTarget::Recording(path.display().to_string()), "Recordings", title_of(&header), line))
    })
}

fn shipped_recording_entries() -> impl Iterator<Item = MenuEntry> {
    recorded_lessons().map(|(name, script)| {
        let group = "Shipped recordings: nothing needs to be installed";
        let (opens, line) = (MenuTarget::Recording(name.to_owned()), format!("{} Nothing runs.", script.summary));
        MenuEntry { number: name[..2].parse().ok(), ..menu_entry(opens, group, script.title, line) }
    })
}

/// A menu of the shipped recordings, for a machine that has no others.
pub fn recordings_menu() -> StartMenu {
    let machine = "no recordings yet; these are built in".to_owned();
    StartMenu { entries: shipped_recording_entries().collect(), machine, ..StartMenu::default() }
}

/// The start menu: sandbox, course, leftovers and recordings, which come first if no lab can run. `news`: the result of the previous selection.
pub async fn build_start_menu(common: &GlobalOptions, notices: Vec<(Tone, String)>) -> Result<StartMenu> {
    let lessons = parse_shipped_lessons()?;
    let (forecast, gap, leftovers) = doctor::survey_machine(common, &lessons).await?;
    let group = if forecast.usable { "" } else { "With Docker or PostgreSQL" };
    let line = "A primary and two standbys, to watch, change and break as you like.";
    let mut entries = vec![menu_entry(MenuTarget::Sandbox, group, "Sandbox".to_owned(), line.to_owned())];
    let (saved, warning) = progress::saved_progress_and_warning();
    for lesson in &lessons {
        let done = saved.lessons.contains_key(&lesson.script.name);
        entries.push(MenuEntry { done, ..lesson_entry(lesson, gap.as_ref()) });
    }
    let recordings = user_recording_entries().chain(shipped_recording_entries());
    if forecast.usable {
        entries.splice(..0, first_unplayed_lesson(&entries));
        entries.extend(recordings);
    } else {
        entries.splice(..0, recordings);
    }
    if !leftovers.is_empty() {
        let title = format!("Remove leftovers of earlier labs ({})", leftovers.len());
        let names: Vec<&str> = leftovers.iter().map(|l| l.name.as_str()).take(3).collect();
        entries.push(menu_entry(MenuTarget::Leftovers, "Leftovers", title, names.join(", ")));
    }
    let problems = forecast.problems.iter().map(|why| {
        let prefix = if forecast.usable { "Docker isn't used" } else { &format!("Can't {}", why.what) };
        format!("{prefix}: {}; replab doctor says more", why.why)
    });
    let gap = gap.map(|gap| format!("{}: {}", gap.summary(&lessons), gap.hint));
    let warnings = problems.chain(gap).chain(warning).map(|text| (Tone::Warn, text));
    let notes = if notices.is_empty() { warnings.collect() } else { notices };
    Ok(StartMenu { entries, notes, machine: forecast.machine, ..StartMenu::default() })
}

/// The first lesson that was not played yet and can be, as the first entry.
fn first_unplayed_lesson(entries: &[MenuEntry]) -> Option<MenuEntry> {
    let mut lessons = entries.iter().filter(|entry| matches!(entry.target, MenuTarget::Lesson(_)));
    let next = lessons.find(|entry| !entry.done && entry.missing_major.is_none())?;
    let title = format!("Lesson {}: {}", next.number.unwrap_or_default(), next.title);
    Some(MenuEntry { group: String::new(), number: None, title, ..next.clone() })
}
