//! A course: lessons in parts, in an order, with a core path. The built-in course and a teacher's folder have the same
//! file.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use replab_data::text::{shell_quote_if_needed, toml_file_stem};

use crate::{Diagnostics, LoadError, Scenario};

mod attempt_rule;
mod due_date;
mod extensions;
mod file;
mod language;

pub use attempt_rule::AttemptRule;
pub use due_date::DueDate;
pub use extensions::{Extension, is_extensions_file, read_extensions};
pub use language::Language;

/// The name of the file that makes a folder a course.
pub const COURSE_FILE: &str = "course.toml";

/// The course that ships with the program.
pub static BUILT_IN: LazyLock<Course> = LazyLock::new(|| {
    let (course, diagnostics) = file::parse("assets/course.toml", include_str!("assets/course.toml"), None);
    course.unwrap_or_else(|| unreachable!("the tests read this file: {diagnostics}"))
});

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Course {
    pub title: String,
    /// A line of Markdown; may be empty.
    pub summary: String,
    pub language: Language,
    /// Its folder, as the user named it; None for the built-in course.
    pub dir: Option<PathBuf>,
    /// In the course's order; never empty.
    pub lessons: Vec<CourseLesson>,
    /// The sources of the lessons that `replab class` plays by default; never empty.
    pub class: Vec<String>,
    /// The sources of the lessons that `replab class --lecture` plays; may be empty.
    pub lecture: Vec<String>,
    /// The core path; may be empty. No lesson is in two stages.
    pub stages: Vec<Stage>,
    /// Whether its built-in lessons have the numbers and the progress that they have in the built-in course.
    pub extends_built_in: bool,
    /// None if the course doesn't state one.
    pub attempt: Option<AttemptRule>,
}

/// A section of the core path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub title: String,
    /// Indexes into [`Course::lessons`], in the order in which they are played.
    pub lessons: Vec<usize>,
    /// The seeds of its drills whose causes it teaches; empty for all.
    pub seeds: Vec<u64>,
}

/// A lesson's position in a course.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CourseLesson {
    /// What [`crate::load`] takes: the name of a built-in lesson, or a path.
    pub source: String,
    /// Its file name without `.toml`, unique in the course. Pages and the progress file use it.
    pub name: String,
    /// Unique in the course, and below 100.
    pub number: u32,
    /// The title of its part.
    pub part: String,
    /// Whether it is on the core path.
    pub is_core: bool,
    pub due: Option<DueDate>,
    /// The seed that it is played with, if it is a drill.
    pub seed: Option<u64>,
}

impl CourseLesson {
    /// The title of its part, with the due date.
    pub fn part_heading(&self) -> String {
        match &self.due {
            Some(due) => format!("{} (due {due})", self.part),
            None => self.part.clone(),
        }
    }

    /// This only searches the text, because parsing every lesson of a course would delay the lab's start.
    fn is_built_in_drill(&self) -> bool {
        let shipped = crate::SHIPPED.iter().find(|(name, _)| *name == self.source);
        shipped.is_some_and(|(_, text)| text.contains("\n[[variant]]"))
    }

    /// Whether `name` is its number, its file name, or that name without the number.
    fn is_called(&self, name: &str) -> bool {
        if let Ok(number) = name.parse::<u32>() {
            return number == self.number;
        }

        let without_number = self
            .name
            .trim_start_matches(|c: char| c.is_ascii_digit())
            .strip_prefix('-');
        (!name.contains('/') && toml_file_stem(name) == self.name) || without_number == Some(name)
    }
}

impl Course {
    /// Reads the course in a folder; `path` is the folder or its [`COURSE_FILE`]. The lessons must exist, but are not
    /// read.
    pub fn open(path: &Path) -> Result<Self, LoadError> {
        let (course, diagnostics) = Self::read(path)?;
        Ok(course.ok_or(diagnostics)?)
    }

    /// Like [`Self::open`], with the diagnostics that its author gets. The course is None if it can't be opened.
    pub fn check(path: &Path) -> Result<(Option<Self>, Diagnostics), LoadError> {
        let (course, diagnostics) = Self::read(path)?;
        Ok((course, diagnostics.for_author()))
    }

    fn read(path: &Path) -> Result<(Option<Self>, Diagnostics), LoadError> {
        let dir = if is_course_file(path) {
            path.parent().unwrap_or(path)
        } else {
            path
        };

        let dir = if dir.as_os_str().is_empty() {
            Path::new(".")
        } else {
            dir
        };
        let file = dir.join(COURSE_FILE);
        let unreadable = |why: String| LoadError::Unreadable {
            path: dir.display().to_string(),
            why,
        };

        if !dir.is_dir() {
            return Err(unreadable(format!(
                "there is no such folder; a course is a folder with a {COURSE_FILE}"
            )));
        }

        if !file.exists() {
            let is_misnamed = |name: &String| name.to_lowercase().starts_with(COURSE_FILE);
            if let Some(name) = file_names_in(dir).find(is_misnamed) {
                return Err(unreadable(format!(
                    "it has `{}`: rename that to {COURSE_FILE}",
                    name.escape_debug()
                )));
            }

            let file = shell_quote_if_needed(&file.to_string_lossy());
            return Err(unreadable(format!(
                "it has no {COURSE_FILE}; `replab new {file}` writes one"
            )));
        }

        file::check_inside(dir, &file).map_err(|why| unreadable(format!("{COURSE_FILE} {why}")))?;
        Ok(file::parse(
            &file.display().to_string(),
            &crate::read(&file, "a course")?,
            Some(dir),
        ))
    }

    /// The lesson with this number or name.
    pub fn find(&self, name: &str) -> Option<&CourseLesson> {
        self.lessons.iter().find(|lesson| lesson.is_called(name))
    }

    /// The stage of the lesson that is loaded from this source.
    pub fn stage_of(&self, source: &str) -> Option<&Stage> {
        let has_lesson = |stage: &&Stage| self.lessons_in(stage).any(|lesson| lesson.source == source);
        self.stages.iter().find(has_lesson)
    }

    /// The lesson that is loaded from this source.
    pub fn lesson_of(&self, source: &str) -> Option<&CourseLesson> {
        self.lessons.iter().find(|lesson| lesson.source == source)
    }

    /// What [`crate::load`] takes for a lesson that the user named. Fails for a number that a course in a folder
    /// doesn't have, unless it extends the built-in course, and that has it.
    pub fn resolve(&self, name: &str) -> Result<String, LoadError> {
        let Some(dir) = &self.dir else {
            return Ok(name.to_owned());
        };

        let is_built_in = self.extends_built_in && BUILT_IN.find(name).is_some();
        match self.find(name) {
            Some(lesson) => Ok(lesson.source.clone()),
            None if name.parse::<u32>().is_ok() && !is_built_in => Err(LoadError::NotInCourse {
                name: name.to_owned(),
                dir: dir.display().to_string(),
            }),
            None => Ok(name.to_owned()),
        }
    }

    /// The lesson after the one with this source: the next of the core path if `core_only`, else the next of all.
    pub fn next_after(&self, source: &str, core_only: bool) -> Option<&CourseLesson> {
        let order: Vec<&CourseLesson> = if core_only {
            self.stages.iter().flat_map(|stage| self.lessons_in(stage)).collect()
        } else {
            self.lessons.iter().collect()
        };
        order.into_iter().skip_while(|lesson| lesson.source != source).nth(1)
    }

    /// The lessons of one of this course's stages, in the stage's order.
    pub fn lessons_in<'a>(&'a self, stage: &'a Stage) -> impl Iterator<Item = &'a CourseLesson> {
        stage.lessons.iter().map(|at| &self.lessons[*at])
    }

    /// Whether the lesson with this source is on the core path.
    pub fn is_core_lesson(&self, source: &str) -> bool {
        self.lesson_of(source).is_some_and(|lesson| lesson.is_core)
    }

    /// Whether a lesson counts towards the total. In a course with due dates, the parts without one are for practice.
    pub fn is_assigned(&self, lesson: &CourseLesson) -> bool {
        lesson.due.is_some() || self.lessons.iter().all(|other| other.due.is_none())
    }

    /// The seed that the course fixes for the lesson with this source.
    pub fn seed_of(&self, source: &str) -> Option<u64> {
        self.lesson_of(source)?.seed
    }

    /// The first of the built-in drills that the course has.
    pub fn first_drill(&self) -> Option<&CourseLesson> {
        self.lessons.iter().find(|lesson| lesson.is_built_in_drill())
    }

    /// The arguments of `replab` that play the lesson with this source.
    pub fn play_arguments(&self, source: &str) -> String {
        match (self.lesson_of(source), &self.dir) {
            (Some(lesson), None) => format!("play {:02}", lesson.number),
            (Some(lesson), Some(dir)) => {
                format!(
                    "play {:02} --course {}",
                    lesson.number,
                    shell_quote_if_needed(&dir.to_string_lossy())
                )
            }
            (None, _) => format!("play {}", shell_quote_if_needed(source)),
        }
    }

    /// Reads all lessons, in the course's order, to list them. Shell steps are no error here, so the result must not be
    /// played.
    pub fn read_for_listing(&self) -> Result<Vec<Scenario>, LoadError> {
        let read = |lesson: &CourseLesson| crate::load_for_listing(&lesson.source);
        self.lessons.iter().map(read).collect()
    }
}

/// Whether a path names a course's file, and not a lesson.
pub fn is_course_file(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name == COURSE_FILE)
}

/// The names of the lesson files directly in a folder, sorted; none if it can't be read.
pub fn lesson_files_in(dir: &Path) -> Vec<String> {
    let is_lesson =
        |name: &String| has_toml_extension(name) && !name.eq_ignore_ascii_case(COURSE_FILE) && !name.starts_with('.');
    let mut names: Vec<String> = file_names_in(dir).filter(is_lesson).collect();
    names.sort_by_cached_key(|name| (leading_number(name).unwrap_or(u32::MAX), name.clone()));
    names
}

/// The names in a folder that are UTF-8; none if it can't be read.
fn file_names_in(dir: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}

pub fn has_toml_extension(name: &str) -> bool {
    Path::new(name)
        .extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("toml"))
}

fn leading_number(name: &str) -> Option<u32> {
    name.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
