//! Groups the teacher's files into lessons, and chooses the edition by which a hand-in is graded.
//!
//! A *lesson* has one column in the grades. Its *editions* are the course's file, the files of `--lesson`, and, if it
//! is based on a built-in lesson, that lesson in every release. A hand-in is graded by the edition that it resembles
//! most. The lesson's *main* edition supplies the answers and points for the steps that both have (`evaluation.rs`).

use std::cmp::Reverse;

use replab_scenario::LoadError;
use replab_scenario::course::{Course, CourseLesson};

use crate::assignment::Assignment;
use crate::edition::{LessonEdition, SAME_LESSON_PERCENT};
use crate::{ReplayedHandIn, built_in};

/// The lessons that the teacher has named, in the order of their columns.
#[derive(Debug)]
pub struct Lessons(pub(super) Vec<Lesson>);

#[derive(Debug)]
pub(super) struct Lesson {
    /// The heading of its column.
    pub name: String,
    /// None if it is only for practice.
    pub assignment: Option<Assignment>,
    /// The teacher's editions. The main one is the first.
    editions: Vec<LessonEdition>,
    is_in_course: bool,
    /// The position of its first file after `--lesson`.
    given_at: Option<usize>,
}

/// What a hand-in is graded by.
pub(super) struct Choice<'a> {
    /// None for a built-in lesson that the teacher hasn't named.
    pub lesson: Option<&'a Lesson>,
    pub edition: &'a LessonEdition,
    pub main: &'a LessonEdition,
    /// Whether the student played a built-in lesson, although the teacher has only named edited versions of it.
    pub is_substitute: bool,
}

impl Choice<'_> {
    /// Whether the hand-in is graded by one of the teacher's files, but not by the main one.
    pub(crate) fn is_teachers_other_edition(&self) -> bool {
        !self.edition.is_built_in() && !std::ptr::eq(self.edition, self.main)
    }

    /// The heading of the lesson's column.
    pub(crate) fn name(&self) -> &str {
        self.lesson.map_or(self.main.name(), |lesson| &lesson.name)
    }
}

impl Lessons {
    /// The lessons of `--lesson`, and those of the course unless it is the built-in one. Fails if one can't be read or
    /// is invalid.
    pub fn load(names: &[String], course: &Course) -> Result<Self, LoadError> {
        let mut lessons = Self(Vec::new());
        if course.dir.is_some() {
            for entry in &course.lessons {
                lessons.add_from_course(LessonEdition::load(&entry.source)?, assignment_in(course, entry));
            }
        }
        for (position, name) in names.iter().enumerate() {
            lessons.add_given(LessonEdition::load(name)?, position);
        }

        lessons.0.sort_by_key(|lesson| lesson.given_at.unwrap_or(usize::MAX));
        lessons.name_columns();
        Ok(lessons)
    }

    /// A course's lessons stay apart even if they share a title, unless one is a copy of the other.
    fn add_from_course(&mut self, edition: LessonEdition, assignment: Option<Assignment>) {
        match self
            .0
            .iter_mut()
            .find(|lesson| lesson.main().fingerprint == edition.fingerprint)
        {
            Some(lesson) => {
                lesson.assignment = assignment;
                lesson.add(edition, lesson.main().is_student_copy());
            }
            None => self.0.push(Lesson::new(edition, assignment, None)),
        }
    }

    fn add_given(&mut self, edition: LessonEdition, position: usize) {
        let candidates = self
            .0
            .iter_mut()
            .filter_map(|lesson| Some((lesson.likeness_to_file(&edition)?, lesson)));
        let Some((_, lesson)) = candidates.min_by_key(|(likeness, _)| Reverse(*likeness)) else {
            self.0
                .push(Lesson::new(edition, Some(Assignment::default()), Some(position)));
            return;
        };

        // `--lesson *.toml` may name a student's copy before its original, whose answers and points count.
        let main = lesson.main();
        let is_main = match lesson.given_at {
            Some(_) => main.is_student_copy() && !edition.is_student_copy(),
            None => main.is_student_copy() || !edition.is_student_copy() || main.fingerprint != edition.fingerprint,
        };
        lesson.given_at.get_or_insert(position);
        lesson.add(edition, is_main);
    }

    /// A column has the main file's name, or its whole path if that name is taken.
    fn name_columns(&mut self) {
        let built_in = self.0.iter().map(Lesson::main).filter(|main| main.is_built_in());
        let mut taken: Vec<String> = built_in.map(|main| main.name().to_owned()).collect();
        for lesson in &mut self.0 {
            lesson.name = lesson.main().name().to_owned();
            if taken.contains(&lesson.name) {
                lesson.name = lesson.main().scenario.script.name.clone();
            }
            taken.push(lesson.name.clone());
        }
    }

    /// None if the hand-in belongs to no known lesson.
    pub(super) fn choose(&self, played: &ReplayedHandIn) -> Option<Choice<'_>> {
        let title = &played.script.title;
        if let Some(lesson) = self.find(played) {
            return lesson.choose(played);
        }
        if let Some(edition) = closest_edition(built_in::editions_titled(title).collect(), played) {
            return Some(Choice {
                lesson: None,
                edition,
                main: built_in::editions_named(edition.name()).next()?,
                is_substitute: false,
            });
        }
        self.find_retitled(played)?.choose(played)
    }

    /// The lesson that has an edition with the hand-in's steps, else with its fingerprint, else with its title.
    fn find(&self, played: &ReplayedHandIn) -> Option<&Lesson> {
        let mut candidates = Vec::new();
        for lesson in &self.0 {
            for (position, edition) in lesson.all_editions(&played.script.title).into_iter().enumerate() {
                let likeness = [
                    edition.matches_exactly(played),
                    edition.fingerprint == played.hand_in.fingerprint,
                    edition.title() == played.script.title,
                ];
                if likeness.contains(&true) {
                    let is_teachers = position < lesson.editions.len();
                    candidates.push(((likeness, is_teachers, edition.has_points_of(played)), lesson));
                }
            }
        }
        let (_, best) = candidates.into_iter().min_by_key(|(rank, _)| Reverse(*rank))?;
        Some(best)
    }

    /// The lesson whose title and texts have both been corrected since the hand-in was played. It has nearly the same
    /// words, and either the same file name or the same questions and tasks.
    fn find_retitled(&self, played: &ReplayedHandIn) -> Option<&Lesson> {
        let mut candidates = Vec::new();
        for lesson in &self.0 {
            for edition in &lesson.editions {
                let is_similar = edition.name() == played.script.file_stem() || edition.has_work_of(played);
                if is_similar && !have_different_numbers(edition.title(), &played.script.title) {
                    candidates.push((edition.shared_words_percent(&played.script), lesson));
                }
            }
        }
        let (percent, best) = candidates.into_iter().max_by_key(|(percent, _)| *percent)?;
        (percent >= SAME_LESSON_PERCENT).then_some(best)
    }
}

impl Lesson {
    fn new(edition: LessonEdition, assignment: Option<Assignment>, given_at: Option<usize>) -> Self {
        Self {
            name: String::new(),
            assignment,
            editions: vec![edition],
            is_in_course: given_at.is_none(),
            given_at,
        }
    }

    pub(crate) fn main(&self) -> &LessonEdition {
        &self.editions[0]
    }

    /// The teacher's files, the main one first.
    pub(crate) fn file_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for name in self.editions.iter().map(LessonEdition::file_name) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Whether it has any file besides the main one and students' copies of that.
    pub(crate) fn has_several_editions(&self) -> bool {
        let main = self.main();
        self.editions.iter().any(|edition| {
            let is_copy = edition.is_student_copy() || edition.scenario.script.steps == main.scenario.script.steps;
            edition.fingerprint != main.fingerprint || !is_copy
        })
    }

    fn add(&mut self, edition: LessonEdition, is_main: bool) {
        let position = if is_main { 0 } else { self.editions.len() };
        self.editions.insert(position, edition);
    }

    /// The teacher's editions, followed by the released ones that have this title.
    fn all_editions(&self, title: &str) -> Vec<&LessonEdition> {
        let mut editions: Vec<&LessonEdition> = self.editions.iter().collect();
        for released in built_in::editions_titled(title) {
            if self.editions.iter().any(|own| own.is_edition_of(released.name())) {
                editions.push(released);
            }
        }
        editions
    }

    /// None unless the file is an edition of this lesson. Outside a course, a title isn't enough for that, because
    /// each week's homework may have the same one.
    fn likeness_to_file(&self, file: &LessonEdition) -> Option<(bool, usize)> {
        let likeness = |edition: &LessonEdition| {
            let is_copy = edition.fingerprint == file.fingerprint;
            if !is_copy && edition.title() != file.title() {
                return None;
            }
            let percent = edition.shared_words_percent(&file.scenario.script);
            (is_copy || self.is_in_course || percent >= SAME_LESSON_PERCENT).then_some((is_copy, percent))
        };
        self.all_editions(file.title()).into_iter().filter_map(likeness).max()
    }

    fn choose(&self, played: &ReplayedHandIn) -> Option<Choice<'_>> {
        let edition = closest_edition(self.all_editions(&played.script.title), played)?;
        let is_expected = |own: &LessonEdition| own.is_released || own.has_work_of(played);
        Some(Choice {
            lesson: Some(self),
            edition,
            main: self.main(),
            is_substitute: edition.is_built_in() && !self.editions.iter().any(is_expected),
        })
    }
}

/// The edition that was played, or else the one that has most of its tasks, and then of its questions. The first one
/// wins a tie.
fn closest_edition<'a>(editions: Vec<&'a LessonEdition>, played: &ReplayedHandIn) -> Option<&'a LessonEdition> {
    editions.into_iter().min_by_key(|edition| {
        Reverse((
            edition.matches_exactly(played),
            edition.pair_goals(played).len(),
            edition.fingerprint == played.hand_in.fingerprint,
            edition.has_work_of(played),
            edition.title() == played.script.title,
            edition.count_shared_questions(played),
        ))
    })
}

/// Two files from `replab new` have nearly the same words, and are only told apart by the numbers in their titles.
fn have_different_numbers(title: &str, other: &str) -> bool {
    let number = |title: &str| title.strip_suffix(')')?.rsplit_once('(')?.1.parse::<u32>().ok();
    number(title)
        .zip(number(other))
        .is_some_and(|(ours, theirs)| ours != theirs)
}

fn assignment_in(course: &Course, lesson: &CourseLesson) -> Option<Assignment> {
    course.is_assigned(lesson).then(|| Assignment {
        part: Some(lesson.part.clone()),
        due: lesson.due.clone(),
        seed: lesson.seed,
    })
}
