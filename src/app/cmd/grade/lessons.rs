//! The lessons that `grade` knows: those that the teacher names, and the built-in ones of every release.

use std::collections::{BTreeMap, HashSet};
use std::sync::OnceLock;

use color_eyre::eyre::Result;
use replab_homework::{Assignment, ReplayedHandIn, TeacherLesson};
use replab_scenario::course::{Course, CourseLesson};
use replab_scenario::released;

pub(super) struct Lessons {
    given: Vec<TeacherLesson>,
    /// Maps a course's lesson to the `--lesson` file that replaces it. Both are indexes into `given`. A replaced lesson
    /// only grades the hand-ins that match it exactly.
    replaced_by: BTreeMap<usize, usize>,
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
        let mut replaced_by = BTreeMap::new();
        for (number, (source, assignment)) in sources.into_iter().enumerate() {
            let mut lesson = TeacherLesson::load(source)?;
            // A corrected file takes the place of the course's lesson, and must keep its due date.
            let is_correction = |(other, terms): &(TeacherLesson, Option<Assignment>)| {
                let is_outside_course = terms.as_ref().is_some_and(|terms| terms.part.is_none());
                is_outside_course
                    && other.fingerprint != lesson.fingerprint
                    && other.scenario.script.title == lesson.scenario.script.title
            };
            let is_from_course = number >= names.len();
            let correction = if is_from_course {
                loaded.iter().position(is_correction)
            } else {
                None
            };
            if let Some(correction) = correction {
                let (_, terms) = &mut loaded[correction];
                terms.clone_from(&assignment);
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
            if let Some(correction) = correction {
                replaced_by.insert(loaded.len(), correction);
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
            replaced_by,
            built_in,
            assignments,
        })
    }

    /// The lesson to grade a hand-in by: the teacher's file, or else the edition of a built-in lesson that was played.
    pub fn find(&self, played: &ReplayedHandIn) -> Option<&TeacherLesson> {
        let candidates = self
            .given
            .iter()
            .enumerate()
            .filter(|(index, lesson)| !self.replaced_by.contains_key(index) || lesson.matches_exactly(played))
            .map(|(_, lesson)| lesson);
        let given = TeacherLesson::find(candidates.clone(), played);
        if given.is_some_and(|lesson| !lesson.is_built_in()) {
            return given;
        }

        let editions = self
            .built_in
            .iter()
            .filter(|edition| edition.text.contains(&played.script.title));
        TeacherLesson::find(editions.filter_map(BuiltIn::lesson), played)
            .or(given)
            .or_else(|| TeacherLesson::find_retitled(candidates, played))
    }

    /// Whether the teacher has named lessons, but not this one.
    pub fn is_unassigned(&self, lesson: &TeacherLesson) -> bool {
        !self.given.is_empty() && self.given.iter().all(|given| given.name != lesson.name)
    }

    /// The assignments that make up the total. If the whole class played the course's own lesson, its replacement
    /// doesn't raise the maximum.
    pub fn counted_assignments(&self, played: &[&TeacherLesson]) -> BTreeMap<String, Assignment> {
        let mut assignments = self.assignments.clone();
        for (&original, &replacement) in &self.replaced_by {
            let replacement = &self.given[replacement];
            if was_played(&self.given[original], played) && !was_played(replacement, played) {
                assignments.remove(&replacement.name);
            }
        }
        assignments
    }

    /// The named lessons, without the replaced ones that need no column.
    fn given_with_columns(&self, played: &[&TeacherLesson]) -> Vec<&TeacherLesson> {
        let mut lessons = Vec::new();
        for (index, lesson) in self.given.iter().enumerate() {
            let has_column = match self.replaced_by.get(&index) {
                // A built-in lesson shares the column of an edited copy that has kept its name.
                Some(&replacement) if self.given[replacement].name == lesson.name => false,
                Some(_) => was_played(lesson, played),
                None => true,
            };
            if has_column {
                lessons.push(lesson);
            }
        }
        lessons
    }

    /// The columns of the table: the named lessons, and then the others that were `played`. Of several editions that
    /// were played, the one with the most points sets the maximum.
    pub fn columns<'a>(&'a self, mut played: Vec<&'a TeacherLesson>) -> Vec<&'a TeacherLesson> {
        let named = self.given_with_columns(&played);

        played.retain(|lesson| lesson.is_built_in());
        played.sort_by_cached_key(|lesson| (lesson.max_points(), lesson.fingerprint.clone()));
        let mut editions = BTreeMap::new();
        for lesson in played {
            editions.insert(&lesson.name, lesson);
        }

        let mut columns = Vec::new();
        for given in named {
            match editions.remove(&given.name) {
                Some(edition) if given.is_built_in() => columns.push(edition),
                _ => columns.push(given),
            }
        }
        columns.extend(editions.into_values());
        columns
    }
}

fn was_played(lesson: &TeacherLesson, played: &[&TeacherLesson]) -> bool {
    played.iter().any(|other| other.name == lesson.name)
}

fn assignment_in(course: &Course, lesson: &CourseLesson) -> Option<Assignment> {
    course.is_assigned(lesson).then(|| Assignment {
        part: Some(lesson.part.clone()),
        due: lesson.due.clone(),
        seed: lesson.seed,
    })
}
