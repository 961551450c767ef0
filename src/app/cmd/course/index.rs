//! The first page of a course: the core path, and the lessons by part.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use replab_data::text::{capitalize, shell_quote_if_needed};
use replab_report::markup::{Markup, text_direction};
use replab_scenario::Scenario;
use replab_scenario::course::{Course, CourseLesson};
use replab_ui::start_menu::CORE_MARK;

use crate::app::page::html;

/// A lesson that has a page.
pub(super) struct IndexEntry<'a> {
    /// None for a file that the command line added to the course.
    pub lesson: Option<&'a CourseLesson>,
    pub file: &'a Scenario,
}

impl IndexEntry<'_> {
    /// The address of its page.
    pub(super) fn url(&self) -> String {
        relative_url(&format!("{}.html", self.file.script.file_stem()))
    }

    fn part(&self) -> String {
        self.lesson
            .map_or_else(|| capitalize(&self.file.level), |lesson| lesson.part.clone())
    }

    fn is_core(&self) -> bool {
        self.lesson.is_some_and(|lesson| lesson.is_core)
    }

    /// A page is published, so it names no path of the teacher's machine.
    pub(super) fn write_play_instructions(&self, page: &mut Markup, course: &Course) {
        let script = &self.file.script;
        let arguments = match (course.lesson_of(&script.name), &course.dir) {
            (Some(lesson), None) => format!("{:02}", lesson.number),
            (Some(lesson), Some(dir)) => {
                let folder = dir.canonicalize().unwrap_or_default();
                let folder = folder.file_name().and_then(|name| name.to_str()).unwrap_or("FOLDER");
                format!("{:02} --course {}", lesson.number, shell_quote_if_needed(folder))
            }
            (None, _) => shell_quote_if_needed(&format!("{}.toml", script.file_stem())),
        };
        page.text("Play it on real servers: ")
            .text_element("code", &[], &format!("replab play {arguments}"));
    }

    /// Opens its list item, with its number and title as a link.
    fn open_item(&self, page: &mut Markup) {
        let script = &self.file.script;
        page.open(
            "li",
            &[("dir", &text_direction(&format!("{} {}", script.title, script.summary)))],
        );
        page.open("a", &[("href", &self.url())]);
        if let Some(lesson) = self.lesson {
            page.text_element("bdi", &[("class", &"number")], &format!("{:02}", lesson.number));
        }

        page.text(&script.title).close();
    }
}

/// The address of a file next to the page.
pub(super) fn relative_url(file_name: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    format!("./{}", utf8_percent_encode(file_name, ESCAPED))
}

/// The entries in the order in which the index first lists them: the core path, and then the other lessons.
pub(super) fn in_reading_order<'a>(course: &Course, entries: &'a [IndexEntry<'a>]) -> Vec<&'a IndexEntry<'a>> {
    let core_path: Vec<&CourseLesson> = course
        .stages
        .iter()
        .flat_map(|stage| course.lessons_in(stage))
        .collect();
    let place = |entry: &IndexEntry| core_path.iter().position(|lesson| entry.lesson == Some(lesson));
    let mut order: Vec<&IndexEntry> = entries.iter().collect();
    order.sort_by_key(|entry| place(entry).unwrap_or(usize::MAX));
    order
}

pub(super) fn render(course: &Course, entries: &[IndexEntry<'_>]) -> String {
    let mut body = Markup::default();
    body.open("main", &[("class", &"course")]);
    for stage in &course.stages {
        let entry_of = |lesson| entries.iter().find(|entry| entry.lesson == Some(lesson));
        let core: Vec<&IndexEntry> = course.lessons_in(stage).filter_map(entry_of).collect();
        let repeats_the_parts = core
            .iter()
            .map(|entry| entry.lesson)
            .eq(entries.iter().map(|entry| entry.lesson));
        if core.is_empty() || repeats_the_parts {
            continue;
        }

        let title = format!("{CORE_MARK} {}", stage.title);
        body.text_element("h2", &[("dir", &text_direction(&title))], &title)
            .open("ul", &[("class", &"path")]);
        for entry in core {
            entry.open_item(&mut body);
            body.close();
        }
        body.close();
    }

    for part in entries.chunk_by(|a, b| a.part() == b.part()) {
        let title = part[0].part();
        body.text_element("h2", &[("dir", &text_direction(&title))], &title)
            .open("ul", &[("class", &"part")]);
        for entry in part {
            entry.open_item(&mut body);
            body.inline_markdown(&entry.file.script.summary).open("small", &[]);
            if entry.is_core() {
                body.text_element("span", &[("class", &"core")], &format!("{CORE_MARK} Core path."));
            }

            let minutes = entry
                .file
                .minutes
                .map_or(String::new(), |minutes| format!("{minutes} minutes. "));
            body.text(&minutes);
            entry.write_play_instructions(&mut body, course);
            body.close().close();
        }
        body.close();
    }

    body.text_element("small", &[], "Each lesson was recorded on real servers by replab.");
    html::page_in_language(&course.language, &course.title, &course.summary, body)
}
