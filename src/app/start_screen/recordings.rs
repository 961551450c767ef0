//! The start screen's entries for recordings.

use std::path::PathBuf;

use replab_recording::shipped::DEMO_NAME;
use replab_scenario::course::{BUILT_IN, Course};
use replab_ui::start_menu::{MenuEntry, MenuTarget, Page, StartMenu};

use crate::app::cmd::list::{recorded_lessons, title_of};
use crate::app::progress::{self, LatestLesson};
use crate::app::{paths, recorder};

pub(super) fn demo() -> MenuEntry {
    MenuEntry {
        command: Some(format!("replab replay {DEMO_NAME}")),
        ..MenuEntry::new(
            MenuTarget::Recording(DEMO_NAME.to_owned()),
            "Watch a one-minute demo",
            "See blocked commits and a failover in a recording. It needs no servers.",
        )
    }
}

/// The user's own recordings, newest first.
pub(super) fn saved() -> Vec<MenuEntry> {
    let entry = |path: PathBuf| {
        let header = recorder::read_file_header(&path).ok()?;
        let started = header.started.get(..16)?.replace('T', " at ");
        let summary = format!("Recorded on {started}, with the {} runtime.", header.runtime);
        let target = MenuTarget::Recording(path.display().to_string());
        Some(MenuEntry {
            group: "Your recordings".to_owned(),
            ..MenuEntry::new(target, title_of(&header), summary)
        })
    };

    let files = paths::recordings_dir().map(|dir| recorder::list_recordings_newest_first(&dir));
    files.unwrap_or_default().into_iter().filter_map(entry).collect()
}

pub(super) fn built_in() -> impl Iterator<Item = MenuEntry> {
    recorded_lessons().map(|(name, script)| MenuEntry {
        group: "Built-in recordings".to_owned(),
        number: name[..2].parse().ok(),
        command: Some(format!("replab replay {}", &name[..2])),
        ..MenuEntry::new(MenuTarget::Recording(name.to_owned()), script.title, script.summary)
    })
}

/// A menu of the built-in recordings, for a machine that has no others.
pub(crate) fn built_in_menu() -> StartMenu {
    StartMenu {
        machine: "You have no recordings yet, but these are built in.".to_owned(),
        page: Page::Recordings,
        recordings: built_in().collect(),
        ..StartMenu::default()
    }
}

/// The recording that is offered after a lesson has failed to start, for example because PostgreSQL couldn't be fetched.
pub(super) struct Substitute {
    pub entry: MenuEntry,
    pub lesson: String,
}

impl Substitute {
    pub(super) fn for_lesson(number: &str) -> Option<Self> {
        let lesson = BUILT_IN.find(number)?.name.clone();
        let entry = MenuEntry::new(
            MenuTarget::Recording(lesson.clone()),
            format!("Watch lesson {number} as a recording"),
            "The lesson couldn't start here, but its recording needs no servers.",
        );
        Some(Self { entry, lesson })
    }

    /// Keeps the course from resuming a lesson that was left earlier. This one gets no tick.
    pub(super) fn move_past_lesson(&self, course: &Course) {
        let latest = LatestLesson {
            name: self.lesson.clone(),
            is_over: true,
        };
        if let Err(error) = progress::record_latest_lesson(course, latest) {
            tracing::warn!(%error, "the start screen will offer the same lesson again");
        }
    }
}
