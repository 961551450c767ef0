//! The lessons that `grade` knows: those that the teacher names, and the built-in ones of every release.

use std::collections::{BTreeMap, HashSet};
use std::sync::OnceLock;

use color_eyre::eyre::Result;
use replab_homework::{Assignment, ReplayedHandIn, TeacherLesson};
use replab_scenario::course::{Course, CourseLesson};
use replab_scenario::released;

pub(super) struct Lessons {
    given: Vec<TeacherLesson>,
    built_in: Vec<BuiltIn>,
    /// By the name of the lesson.
    pub assignments: BTreeMap<String, Assignment>,
}

/// One edition of a built-in lesson. It is parsed when a hand-in may belong to it.
struct BuiltIn {
    name: &'static str,
    text: &'static str,
    parsed: OnceLock<Option<TeacherLesson>>,
}

impl BuiltIn {
    fn lesson(&self) -> Option<&TeacherLesson> {
        self.parsed
            .get_or_init(|| TeacherLesson::built_in(self.name, self.text))
            .as_ref()
    }
}

impl Lessons {
    /// The lessons of `--lesson`, and those of the course unless it is the built-in one.
    pub fn load(names: &[String], course: &Course) -> Result<Self> {
        let mut sources: Vec<_> = names.iter().map(|name| (name, Some(Assignment::default()))).collect();
        if course.dir.is_some() {
            sources.extend(
                course
                    .lessons
                    .iter()
                    .map(|lesson| (&lesson.source, assignment_in(course, lesson))),
            );
        }

        let mut loaded: Vec<(TeacherLesson, Option<Assignment>)> = Vec::new();
        for (number, (source, assignment)) in sources.into_iter().enumerate() {
            let mut lesson = TeacherLesson::load(source)?;
            // A corrected file takes the place of the course's lesson, and must keep its due date.
            let is_correction = |(other, terms): &&mut (TeacherLesson, Option<Assignment>)| {
                let is_outside_course = terms.as_ref().is_some_and(|terms| terms.part.is_none());
                is_outside_course
                    && other.fingerprint != lesson.fingerprint
                    && other.scenario.script.title == lesson.scenario.script.title
            };
            if number >= names.len()
                && let Some((_, terms)) = loaded.iter_mut().find(is_correction)
            {
                *terms = assignment;
                continue;
            }

            // `--lesson *.toml` may name a student's copy next to its original, whose points count.
            if let Some((twin, terms)) = loaded
                .iter_mut()
                .find(|(other, _)| other.fingerprint == lesson.fingerprint)
            {
                if twin.scenario.script.is_student_copy {
                    *twin = lesson;
                }
                *terms = assignment;
                continue;
            }

            if loaded.iter().any(|(other, _)| other.name == lesson.name) {
                lesson.name.clone_from(source);
            }
            loaded.push((lesson, assignment));
        }

        let mut given = Vec::new();
        let mut assignments = BTreeMap::new();
        for (lesson, assignment) in loaded {
            if let Some(assignment) = assignment {
                assignments.insert(lesson.name.clone(), assignment);
            }
            given.push(lesson);
        }

        let mut seen = HashSet::new();
        let built_in = released::current_and_released()
            .filter(|(_, text)| seen.insert(*text))
            .map(|(name, text)| BuiltIn {
                name,
                text,
                parsed: OnceLock::new(),
            })
            .collect();
        Ok(Self {
            given,
            built_in,
            assignments,
        })
    }

    /// The lesson to grade a hand-in by: the teacher's file, or else the edition of a built-in lesson that was played.
    pub fn find(&self, played: &ReplayedHandIn) -> Option<&TeacherLesson> {
        let given = TeacherLesson::find(self.given.iter(), played);
        if given.is_some_and(|lesson| !lesson.is_built_in()) {
            return given;
        }

        let editions = self
            .built_in
            .iter()
            .filter(|edition| edition.text.contains(&played.script.title));
        TeacherLesson::find(editions.filter_map(BuiltIn::lesson), played).or(given)
    }

    /// Whether the teacher has named lessons, but not this one.
    pub fn is_unassigned(&self, lesson: &TeacherLesson) -> bool {
        !self.given.is_empty() && self.given.iter().all(|given| given.name != lesson.name)
    }

    /// The columns of the table: the named lessons, and then the others that were `played`. Of several editions that
    /// were played, the one with the most points sets the maximum.
    pub fn columns<'a>(&'a self, mut played: Vec<&'a TeacherLesson>) -> Vec<&'a TeacherLesson> {
        played.retain(|lesson| lesson.is_built_in());
        played.sort_by_cached_key(|lesson| (lesson.max_points(), lesson.fingerprint.clone()));
        let mut editions = BTreeMap::new();
        for lesson in played {
            editions.insert(&lesson.name, lesson);
        }

        let mut columns = Vec::new();
        for given in &self.given {
            match editions.remove(&given.name) {
                Some(edition) if given.is_built_in() => columns.push(edition),
                _ => columns.push(given),
            }
        }
        columns.extend(editions.into_values());
        columns
    }
}

fn assignment_in(course: &Course, lesson: &CourseLesson) -> Option<Assignment> {
    course.is_assigned(lesson).then(|| Assignment {
        part: Some(lesson.part.clone()),
        due: lesson.due.clone(),
        seed: lesson.seed,
    })
}
