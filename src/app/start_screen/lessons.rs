//! The start screen's entries for lessons.

use replab_scenario::Scenario;
use replab_scenario::course::{Course, CourseLesson};
use replab_ui::start_menu::{Latest, MenuEntry, MenuTarget, SearchText};

use crate::app::cmd::list::recording_number;
use crate::app::progress::{CourseProgress, LessonCompletion};
use crate::app::setup::VersionGap;
use crate::app::setup::tools::ToolGaps;

/// What the learner has played, and what this machine can play.
pub(super) struct CourseStatus<'a> {
    pub course: &'a Course,
    pub progress: &'a CourseProgress,
    /// The names of the lessons that couldn't start, and whose recordings were watched instead.
    pub watched: &'a [String],
    pub can_run_labs: bool,
    pub version_gap: Option<&'a VersionGap>,
    pub tool_gaps: &'a ToolGaps,
}

impl CourseStatus<'_> {
    /// `files` are the course's lessons, in its order.
    pub(super) fn entries(&self, files: &[Scenario]) -> Vec<MenuEntry> {
        let lessons = self.course.lessons.iter().zip(files);
        lessons.map(|(lesson, file)| self.entry(lesson, file)).collect()
    }

    /// A lesson that can't be played here says why, and opens its recording if it has one.
    fn entry(&self, lesson: &CourseLesson, file: &Scenario) -> MenuEntry {
        let script = &file.script;
        let mut entry = MenuEntry {
            group: lesson.part_heading(),
            number: Some(lesson.number),
            text: SearchText::of(script),
            command: Some(format!("replab {}", self.course.play_arguments(&lesson.source))),
            cluster: Some(file.topology.clone()),
            minutes: file.minutes,
            result: self.progress.of(lesson).map(LessonCompletion::summary),
            is_started: !self.progress.bookmarks_of(script, self.course).is_empty(),
            is_watched: self.watched.contains(&lesson.name),
            is_core: lesson.is_core,
            is_drill: script.drill.is_some(),
            ..MenuEntry::new(
                MenuTarget::Lesson(lesson.source.clone()),
                &script.title,
                &script.summary,
            )
        };

        if let Some(major) = self.version_gap.and_then(|gap| gap.missing_major(file)) {
            entry.summary += &format!(" Needs PostgreSQL {major} or newer.");
            entry.missing = Some(format!("PG {major}+"));
        } else if let Some(name) = self.tool_gaps.missing_for(file) {
            entry.summary += &format!(" Needs {}.", self.tool_gaps.describe_missing(file));
            entry.missing = Some(name.to_owned());
        }

        let is_playable = self.can_run_labs && entry.missing.is_none();
        if !is_playable && let Some(number) = recording_number(lesson) {
            entry.target = MenuTarget::Recording(lesson.source.clone());
            entry.command = Some(format!("replab replay {number}"));
            entry.summary += " Enter shows its recording.";
        }
        entry
    }

    pub(super) fn latest(&self) -> Option<Latest> {
        let latest = self.progress.latest.as_ref()?;
        let index = self
            .course
            .lessons
            .iter()
            .position(|lesson| lesson.name == latest.name)?;
        Some(if latest.is_over {
            Latest::Finished
        } else {
            Latest::Left(index)
        })
    }

    /// A sentence about the unplayed lesson that is due next. The list of lessons has the other due dates.
    pub(super) fn next_due_note(&self) -> Option<String> {
        let now = jiff::Timestamp::now();
        let lessons = self.course.lessons.iter();
        let (number, due) = lessons
            .filter(|lesson| self.progress.of(lesson).is_none())
            .filter_map(|lesson| Some((lesson.number, lesson.due.as_ref()?)))
            .filter(|(_, due)| due.timestamp() > now)
            .min_by_key(|(_, due)| due.timestamp())?;
        Some(format!("Lesson {number:02} is due {due}."))
    }
}
