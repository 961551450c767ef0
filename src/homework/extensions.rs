//! Gives each extension to the one student whom it names.

use replab_scenario::course::Extension;
use serde::Serialize;

use crate::{LessonResults, Student};

/// An extension that wasn't granted, because its name matches no student or several.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnclearExtension {
    student: String,
    pub part: String,
    pub due: jiff::Timestamp,
    /// How many students have that name.
    matches: usize,
}

impl UnclearExtension {
    pub fn describe(&self) -> String {
        format!(
            "the extension for \"{}\" in \"{}\" matches {} students: use the login, name or ID that the table shows",
            self.student, self.part, self.matches
        )
    }
}

/// A student's last extension for a part counts, if it is later than the part's own date. Returns those that name no
/// single student.
pub(super) fn grant(
    students: &mut [Student],
    lessons: &[LessonResults],
    extensions: &[Extension],
) -> Vec<UnclearExtension> {
    let mut unclear = Vec::new();
    for Extension { student, part, due } in extensions {
        let mut named: Vec<&mut Student> = students.iter_mut().filter(|one| one.is_called(student)).collect();
        if let [only] = &mut named[..] {
            only.extensions.insert(part.clone(), due.timestamp());
        } else {
            unclear.push(UnclearExtension {
                student: student.clone(),
                part: part.clone(),
                due: due.timestamp(),
                matches: named.len(),
            });
        }
    }

    for student in students {
        student.extensions.retain(|part, due| {
            lessons
                .iter()
                .any(|lesson| lesson.part.as_ref() == Some(part) && lesson.due < Some(*due))
        });
    }
    unclear
}
