//! The available lessons and recordings: `replab list` and the start menu.

use color_eyre::eyre::Result;
use serde_json::json;

use crate::app::print::{complain, print, print_json};
use crate::app::setup::doctor;
use crate::app::{places, progress, recorder};
use crate::cli::{Common, exit};
use crate::model::basics::text::{first_up, safe_prose};
use crate::model::lab::journal::Tone;
use crate::model::lessons::script::Script;
use crate::recording::{Header, shipped};
use crate::scenario::{self, Complaints, Scenario};
use crate::ui::start_menu::{Entry, Opens, StartMenu};

fn course() -> Result<Vec<Scenario>, Complaints> {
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
pub fn list_recordings(common: &Common) -> Result<u8> {
    let mut all = Vec::new();
    for path in recorder::recordings(&places::recordings()?) {
        match recorder::header_of(&path) {
            Ok(header) => {
                let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                let began = header.began.chars().take(16).collect::<String>().replace('T', " ");
                all.push((name, title_of(&header), Some(began).filter(|began| !began.is_empty()), header.runtime));
            }
            Err(why) => complain(&format!("skipped {}: {why}", path.display()))?,
        }
    }
    all.extend(recorded_lessons().map(|(name, script)| (name[..2].to_owned(), script.title, None, String::new())));
    if common.json {
        let rows = all.iter().map(|(name, title, began, runtime)| {
            json!({"name": name, "title": title, "began": began, "runtime": runtime, "shipped": began.is_none()})
        });
        print_json(&rows.collect::<Vec<_>>())?;
    } else {
        let rows = all.iter().map(|(name, title, began, runtime)| {
            format!("{name:<9} {:<20} {runtime:<8} {title}\n", began.as_deref().unwrap_or("built in"))
        });
        print(&safe_prose(&(rows.collect::<String>() + "`replab replay NAME` shows one of them\n")))?;
    }
    Ok(exit::OK)
}

/// `replab list`: the lessons, and which of them were completed.
pub fn list_lessons(common: &Common, only_progress: bool) -> Result<u8> {
    let lessons = course()?;
    let (kept, warning) = progress::kept();
    if let Some(warning) = warning {
        complain(&warning)?;
    }
    let done = |l: &Scenario| kept.lessons.get(&l.script.name);
    let is_recorded = |l: &Scenario| shipped::named(&l.script.name).is_some();
    if common.json {
        let row = |l: &Scenario| {
            json!({
                "name": l.script.name, "title": l.script.title, "summary": l.script.summary, "level": l.level,
                "minutes": l.minutes, "progress": done(l), "recorded": is_recorded(l),
            })
        };
        print_json(&lessons.iter().map(row).collect::<Vec<_>>())?;
    } else if only_progress {
        let row =
            |l: &Scenario| Some(format!("{}  {}: {}\n", &l.script.name[..2], l.script.title, done(l)?.in_words()));
        let rows: Vec<String> = lessons.iter().filter_map(row).collect();
        print(&format!("{}{} of {} lessons played\n", rows.concat(), rows.len(), lessons.len()))?;
    } else {
        let row = |l: &Scenario| {
            let number = &l.script.name[..2];
            let done = done(l).map_or(String::new(), |lesson| format!("  ✔ {}", lesson.in_words()));
            let recorded = if is_recorded(l) { format!("  [recorded: replab replay {number}]") } else { String::new() };
            let minutes = l.minutes.map_or(String::new(), |n| format!(", {n} min"));
            format!("{number}  {}{minutes}{done}{recorded}\n    {}\n", l.script.title, l.script.summary)
        };
        for part in lessons.chunk_by(|a, b| a.level == b.level) {
            print(&format!("{}\n{}\n", part[0].level, part.iter().map(row).collect::<String>()))?;
        }
    }
    Ok(exit::OK)
}

fn entry(opens: Opens, group: &str, title: String, line: String) -> Entry {
    Entry { opens, group: group.to_owned(), number: None, title, line, minutes: None, done: false }
}

fn own_recordings() -> impl Iterator<Item = Entry> {
    let files = places::recordings().map(|folder| recorder::recordings(&folder)).unwrap_or_default();
    files.into_iter().filter_map(|path| {
        let header = recorder::header_of(&path).ok()?;
        let line = format!("Recorded {}, {}; nothing runs.", header.began.get(..16)?.replace('T', " "), header.runtime);
        Some(entry(Opens::Recording(path.display().to_string()), "Recordings", title_of(&header), line))
    })
}

fn shipped_recordings() -> impl Iterator<Item = Entry> {
    recorded_lessons().map(|(name, script)| {
        let group = "Shipped recordings: nothing needs to be installed";
        let (opens, line) = (Opens::Recording(name.to_owned()), format!("{} Nothing runs.", script.summary));
        Entry { number: name[..2].parse().ok(), ..entry(opens, group, script.title, line) }
    })
}

/// A menu of the shipped recordings, for a machine that has no others.
pub fn recordings_menu() -> StartMenu {
    let machine = "no recordings of your own yet; these are built in".to_owned();
    StartMenu { entries: shipped_recordings().collect(), machine, ..StartMenu::default() }
}

/// The start menu: sandbox, course, leftovers and recordings, which come first if no lab can run. `news`: the result of the previous selection.
pub async fn menu(common: &Common, news: Vec<(Tone, String)>) -> Result<StartMenu> {
    let (forecast, left) = doctor::survey(common).await?;
    let group = if forecast.serves { "" } else { "With Docker or PostgreSQL" };
    let line = "A primary and two standbys, to watch, change and break as you like.";
    let mut entries = vec![entry(Opens::Sandbox, group, "Sandbox".to_owned(), line.to_owned())];
    let (kept, warning) = progress::kept();
    for Scenario { script, level, minutes, .. } in course()? {
        let (number, done) = (script.name[..2].parse().ok(), kept.lessons.contains_key(&script.name));
        let lesson = entry(Opens::Lesson(script.name), &first_up(&level), script.title, script.summary);
        entries.push(Entry { number, minutes, done, ..lesson });
    }
    let recordings = own_recordings().chain(shipped_recordings());
    if forecast.serves {
        entries.splice(..0, next_lesson(&entries));
        entries.extend(recordings);
    } else {
        entries.splice(..0, recordings);
    }
    if !left.is_empty() {
        let title = format!("Remove leftovers of earlier labs ({})", left.len());
        let names: Vec<&str> = left.iter().map(|l| l.name.as_str()).take(3).collect();
        entries.push(entry(Opens::Leftovers, "Leftovers", title, names.join(", ")));
    }
    let wrong = forecast.wrong.into_iter().map(|why| format!("{why}; replab doctor says more"));
    let notes = if news.is_empty() { wrong.chain(warning).map(|text| (Tone::Warn, text)).collect() } else { news };
    Ok(StartMenu { entries, notes, machine: forecast.machine, ..StartMenu::default() })
}

/// The first lesson that was not played yet, as the first entry.
fn next_lesson(entries: &[Entry]) -> Option<Entry> {
    let next = entries.iter().find(|entry| matches!(entry.opens, Opens::Lesson(_)) && !entry.done)?;
    let title = format!("Lesson {}: {}", next.number.unwrap_or_default(), next.title);
    Some(Entry { group: String::new(), number: None, title, ..next.clone() })
}
