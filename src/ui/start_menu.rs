//! The start screen: a few choices, and the lists behind them. It has a small model and keys of its own.

use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_scenario::course::Stage;

use crate::windows::input_line::InputLine;

mod input;
mod list;
mod preview;
mod progress;
mod screen;
mod search;

pub(crate) use input::KEYS;
pub use input::StartIntent;
pub use screen::render;
pub use search::SearchText;

/// The sign of a lesson on the core path.
pub const CORE_MARK: &str = "◆";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Page {
    #[default]
    Home,
    Sandboxes,
    Drills,
    Lessons,
    Recordings,
}

/// What an entry opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MenuTarget {
    Page(Page),
    /// A sandbox, by its command line.
    Sandbox(String),
    /// A lesson, by its name or path.
    Lesson(String),
    /// A recording, by its name or path.
    Recording(String),
    /// Removes what earlier labs have left behind.
    Leftovers,
    /// Remembers whether labs should download an image and run in Docker.
    PreferDocker(bool),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MenuEntry {
    pub target: MenuTarget,
    /// Its heading, which may be empty. Entries with the same heading are next to each other.
    pub group: String,
    /// The number that `replab play` or `replab replay` takes.
    pub number: Option<u32>,
    pub title: String,
    pub summary: String,
    pub text: SearchText,
    /// The command line that opens the same thing.
    pub command: Option<String>,
    /// The servers that it starts with.
    pub cluster: Option<Topology>,
    /// How many minutes a lesson takes.
    pub minutes: Option<u32>,
    /// The student's points and the lesson's maximum, once it has a hand-in.
    pub points: Option<(u32, u32)>,
    /// The date and the score, once the lesson has been played to its end.
    pub result: Option<String>,
    /// Whether the learner has an attempt to resume.
    pub is_started: bool,
    /// Whether the learner has watched its recording because the lesson couldn't start.
    pub is_watched: bool,
    pub is_core: bool,
    pub is_drill: bool,
    /// What a lesson needs and this machine can't get, in a word: "PG 17+", "HAProxy".
    pub missing: Option<String>,
}

impl MenuEntry {
    pub fn new(target: MenuTarget, title: impl Into<String>, summary: impl Into<String>) -> Self {
        Self {
            target,
            group: String::new(),
            number: None,
            title: title.into(),
            summary: summary.into(),
            text: SearchText::default(),
            command: None,
            cluster: None,
            minutes: None,
            points: None,
            result: None,
            is_started: false,
            is_watched: false,
            is_core: false,
            is_drill: false,
            missing: None,
        }
    }

    pub fn is_played(&self) -> bool {
        self.result.is_some()
    }

    /// Its number with at least two digits, as everywhere else; empty if it has none.
    pub fn number_label(&self) -> String {
        self.number.map_or(String::new(), |number| format!("{number:02}"))
    }
}

/// What became of the lesson that the learner has worked on most recently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latest {
    /// An index into [`StartMenu::lessons`].
    Left(usize),
    Finished,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartMenu {
    /// The title of the course, unless it is the built-in one.
    pub course: Option<String>,
    /// What labs run on, in a sentence.
    pub machine: String,
    /// Warnings about this machine, or the result of the previous choice.
    pub notes: Vec<(Tone, String)>,
    /// Whether the user has chosen Docker nodes; None unless Docker works but has no image.
    pub prefers_docker: Option<bool>,

    /// The first choices. Without any, `page` is the only page.
    pub home: Vec<MenuEntry>,
    pub sandboxes: Vec<MenuEntry>,
    /// In the course's order.
    pub lessons: Vec<MenuEntry>,
    /// The core path, with indexes into `lessons`.
    pub stages: Vec<Stage>,
    pub latest: Option<Latest>,
    pub recordings: Vec<MenuEntry>,

    pub page: Page,
    /// An index into [`Self::visible_entries`].
    pub selected: usize,
    /// The first digit of a number that is being typed.
    pub first_digit: Option<u32>,
    /// The query, while the user is searching.
    pub search: Option<InputLine>,
    /// Why the last key did nothing, if it was a letter of another alphabet.
    pub layout_hint: Option<String>,
}

impl StartMenu {
    fn entries_of(&self, page: Page) -> Vec<&MenuEntry> {
        match page {
            Page::Home => self.home.iter().collect(),
            Page::Sandboxes => self.sandboxes.iter().collect(),
            Page::Drills => self.lessons.iter().filter(|lesson| lesson.is_drill).collect(),
            Page::Lessons => self.lessons.iter().collect(),
            Page::Recordings => self.recordings.iter().collect(),
        }
    }

    /// The entries of the current page. During a search, those that match, with the best match first.
    pub fn visible_entries(&self) -> Vec<&MenuEntry> {
        let entries = self.entries_of(self.page);
        match &self.search {
            Some(query) => search::find(entries, query.text()),
            None => entries,
        }
    }

    /// None if nothing matches the search.
    pub fn selected_entry(&self) -> Option<&MenuEntry> {
        self.visible_entries().get(self.selected).copied()
    }

    /// The lesson that the learner has last left, or else the first unplayed one that can be played here. Those of the
    /// core path come first, and then the drills.
    pub fn next_lesson(&self) -> Option<&MenuEntry> {
        let mut path: Vec<usize> = self.stages.iter().flat_map(|stage| stage.lessons.clone()).collect();
        if path.is_empty() {
            path.extend(0..self.lessons.len());
        }
        path.extend((0..self.lessons.len()).filter(|at| self.lessons[*at].is_drill));

        let unfinished = match self.latest {
            Some(Latest::Left(at)) => self.lessons.get(at),
            Some(Latest::Finished) => None,
            // The progress files of earlier releases have only bookmarks.
            None => self.lessons.iter().find(|lesson| lesson.is_started),
        };
        let in_order = path.into_iter().map(|at| &self.lessons[at]).chain(&self.lessons);
        let unplayed = in_order.filter(|lesson| !lesson.is_played() && !lesson.is_watched);
        unfinished
            .into_iter()
            .chain(unplayed)
            .find(|lesson| lesson.missing.is_none())
    }
}
