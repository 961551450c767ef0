//! Decides which grades can't be known, so that the gradebook leaves them empty. Importing it overwrites the platform's
//! grades, and it has no place for a flag, so a number there must be certain.

use std::path::Path;

use jiff::Timestamp;
use serde::Serialize;

use crate::submitter::Submitter;
use crate::{Flag, FlagKind, GradedHandIn, Grades, LessonResults, SkippedFile, Student};

/// A student's grade in an assigned lesson that isn't certain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WithheldGrade {
    /// `LessonResults::lesson`.
    pub lesson: String,
    pub why: String,
}

impl Grades {
    /// Whether a grade is withheld, or there is work that no grade includes.
    pub fn is_incomplete(&self) -> bool {
        self.students.iter().any(|student| !student.withheld.is_empty()) || !self.unattributed_work().is_empty()
    }

    /// The files with work whose student or lesson is unknown, and what to do about each.
    pub fn unattributed_work(&self) -> Vec<(&str, &str)> {
        let unread = self.skipped.iter().filter(|file| self.is_nobodys_work(file));
        let mut found: Vec<(&str, &str)> = unread.map(|file| (file.file.as_str(), file.why.as_str())).collect();
        for hand_in in self.students.iter().flat_map(|student| &student.hand_ins) {
            if let Some(flag) = hand_in.flags.iter().find(|flag| flag.kind == FlagKind::UnknownLesson) {
                found.push((&hand_in.file, &flag.why));
            }
        }
        found
    }

    /// Whether a file may have work in it, and its path names none of the students.
    fn is_nobodys_work(&self, file: &SkippedFile) -> bool {
        file.needs_attention && !self.students.iter().any(|student| student.has_uploaded(file))
    }
}

pub(super) fn withhold_uncertain_grades(grades: &mut Grades, now: Timestamp) {
    let mut withheld = Vec::new();
    for lesson in grades.lessons.iter().filter(|lesson| lesson.assigned) {
        let doubts = Doubts::new(grades, lesson, now);
        for (index, student) in grades.students.iter().enumerate() {
            if let Some(why) = doubts.about(student) {
                let lesson = lesson.lesson.clone();
                withheld.push((index, WithheldGrade { lesson, why }));
            }
        }
    }

    for (index, grade) in withheld {
        grades.students[index].withheld.push(grade);
    }
}

/// What may make the grades in one lesson wrong.
struct Doubts<'a> {
    grades: &'a Grades,
    lesson: &'a LessonResults,
    now: Timestamp,
    /// The files that weren't graded, and may be hand-ins of this lesson.
    skipped: Vec<&'a SkippedFile>,
    /// The path of a file that may be anybody's work on this lesson.
    nobodys_work: Option<&'a str>,
}

impl<'a> Doubts<'a> {
    fn new(grades: &'a Grades, lesson: &'a LessonResults, now: Timestamp) -> Self {
        let all_hand_ins = grades.students.iter().flat_map(|student| &student.hand_ins);
        let hand_ins: Vec<&GradedHandIn> = all_hand_ins.filter(|hand_in| hand_in.is_of(lesson)).collect();
        let submitters = hand_ins
            .iter()
            .filter_map(|hand_in| Submitter::from_path(&hand_in.file));
        let exports: Vec<String> = submitters.map(|submitter| submitter.export).collect();

        // If the class has handed this lesson in elsewhere, the file belongs to another assignment.
        let is_elsewhere = |file: &SkippedFile| {
            let submitter = Submitter::from_path(&file.file);
            !exports.is_empty() && submitter.is_some_and(|submitter| !exports.contains(&submitter.export))
        };
        let skipped: Vec<&SkippedFile> = grades.skipped.iter().filter(|file| !is_elsewhere(file)).collect();

        let unread = skipped.iter().copied().find(|file| grades.is_nobodys_work(file));
        let nameless = hand_ins.into_iter().find(|hand_in| hand_in.has_flag(FlagKind::NoName));
        let nobodys_work = unread.map(|file| &file.file).or(nameless.map(|hand_in| &hand_in.file));
        Self {
            grades,
            lesson,
            now,
            skipped,
            nobodys_work: nobodys_work.map(String::as_str),
        }
    }

    /// Why this student's grade isn't certain; None if it is.
    fn about(&self, student: &Student) -> Option<String> {
        let is_about_identity = |flag: &Flag| {
            matches!(
                flag.kind,
                FlagKind::NoName | FlagKind::SameName | FlagKind::SeveralNames
            )
        };
        if let Some(why) = describe_flag(&student.hand_ins, is_about_identity) {
            return Some(why);
        }
        if self.has_certain_full_marks(student) {
            return None;
        }

        self.unread_work(student)
            .or_else(|| self.misplaced_work(student))
            .or_else(|| self.missed_extension(student))
    }

    fn has_certain_full_marks(&self, student: &Student) -> bool {
        let name = &self.lesson.lesson;
        let has_all_points = student
            .score_in(name)
            .is_some_and(|score| score.points_on_time == self.lesson.max_points);
        let is_whole = |hand_in: &GradedHandIn| !hand_in.flags.iter().any(|flag| flag.leaves_work_ungraded);
        has_all_points && self.grades.attempt.keeps_most_points() && student.result_for(name).is_some_and(is_whole)
    }

    /// A file of this student that was graded only in part, or not at all.
    fn unread_work(&self, student: &Student) -> Option<String> {
        let hand_ins = student.hand_ins.iter().filter(|hand_in| hand_in.is_of(self.lesson));
        describe_flag(hand_ins, |flag| flag.leaves_work_ungraded).or_else(|| {
            let file = self.skipped.iter().find(|file| {
                let is_only_upload = student.ungraded.iter().any(|upload| upload.file == file.file);
                is_only_upload || (file.needs_attention && self.is_theirs(file, student))
            })?;
            Some(format!("{}: {}", file.file, file.why))
        })
    }

    /// Whether the file's path names this student, or it is in a folder that only has their hand-ins.
    fn is_theirs(&self, file: &SkippedFile, student: &Student) -> bool {
        let folder = Path::new(&file.file).parent();
        let is_in_folder = |student: &Student| {
            let mut hand_ins = student.hand_ins.iter();
            hand_ins.any(|hand_in| Path::new(&hand_in.file).parent() == folder)
        };
        let neighbours = || self.grades.students.iter().filter(|other| is_in_folder(other)).count();
        let has_own_folder = || self.grades.students.len() > 1 && is_in_folder(student) && neighbours() == 1;
        student.has_uploaded(file) || has_own_folder()
    }

    /// A file that may be what this student's work on the lesson lacks.
    fn misplaced_work(&self, student: &Student) -> Option<String> {
        let score = student.score_in(&self.lesson.lesson);
        if score.is_some_and(|score| score.finished) {
            return None;
        }

        let is_of_other_lesson = |flag: &Flag| match flag.kind {
            FlagKind::UnknownLesson => true,
            FlagKind::UnassignedLesson => flag.needs_attention && score.is_none(),
            _ => false,
        };
        describe_flag(&student.hand_ins, is_of_other_lesson)
            .or_else(|| Some(format!("{} may contain this student's work", self.nobodys_work?)))
    }

    /// An extension that may be meant for this student, and would change the grade.
    fn missed_extension(&self, student: &Student) -> Option<String> {
        let score = student.score_in(&self.lesson.lesson);
        let is_late = score.is_some_and(|score| score.points_late > 0);
        let is_overdue = score.is_none() && student.due_date(self.lesson).is_some_and(|due| due <= self.now);

        let extension = self.grades.unclear_extensions.iter().find(|extension| {
            let would_matter = is_late || (is_overdue && extension.due > self.now);
            self.lesson.part.as_ref() == Some(&extension.part) && would_matter
        })?;
        Some(format!("the work is late, and {}", extension.describe()))
    }
}

/// The first such flag of these hand-ins, with its file.
fn describe_flag<'a>(
    hand_ins: impl IntoIterator<Item = &'a GradedHandIn>,
    is_relevant: impl Fn(&Flag) -> bool,
) -> Option<String> {
    hand_ins.into_iter().find_map(|hand_in| {
        let flag = hand_in.flags.iter().find(|flag| is_relevant(flag))?;
        Some(format!("{}: {}", hand_in.file, flag.kind.label()))
    })
}
