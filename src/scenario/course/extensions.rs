//! The teacher's file of later due dates for single students. The format: docs/reference/grading.md.

use std::path::Path;

use toml::de::DeTable;

use super::file::read_due_date;
use super::{Course, DueDate};
use crate::table::{SpannedText, TomlTable};
use crate::tree::FileReader;
use crate::{Diagnostics, LoadError, fields};

const WHAT: &str = "a list of extensions";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extension {
    /// A login, a name or a course platform's ID.
    pub student: String,
    /// The title of a part that has a due date.
    pub part: String,
    pub due: DueDate,
}

/// Whether this is a list of extensions, and not a lesson. A file with syntax errors is recognised too.
pub fn is_extensions_file(path: &Path) -> bool {
    crate::read(path, WHAT).is_ok_and(|source| {
        let (tree, _) = DeTable::parse_recoverable(&source);
        tree.get_ref().contains_key("extension") && !tree.get_ref().contains_key("step")
    })
}

/// The extensions, and the warnings about them. Fails if the file can't be read, is invalid, or names a part that the
/// course doesn't assign. Without a course, the parts aren't checked.
pub fn read_extensions(path: &Path, course: Option<&Course>) -> Result<(Vec<Extension>, Diagnostics), LoadError> {
    let name = path.display().to_string();
    let source = crate::read(path, WHAT)?;
    let mut reader = FileReader::new(&name, &source);
    // A failed download or a failed save leaves an empty file, and its students would be graded as late.
    if source.trim().is_empty() {
        reader.error(
            0..0,
            "this file is empty; if nobody has an extension, leave out --extensions",
        );
    }

    let mut extensions = Vec::new();
    if let Some(tree) = reader.parse_and_check_toml(&fields::course::EXTENSIONS) {
        let file = TomlTable {
            source: &source,
            fields: &tree,
            heading: 0..0,
        };
        for table in file.tables("extension") {
            extensions.extend(read_extension(&mut reader, &table, course, &extensions));
        }
    }

    match reader.finish(Some(extensions)) {
        (Some(extensions), warnings) => Ok((extensions, warnings)),
        (None, errors) => Err(errors.into()),
    }
}

fn read_extension(
    reader: &mut FileReader<'_>,
    table: &TomlTable<'_>,
    course: Option<&Course>,
    earlier: &[Extension],
) -> Option<Extension> {
    let SpannedText { text: part, span } = table.text("part")?;
    let lessons = course.iter().flat_map(|course| &course.lessons);
    let general = lessons
        .filter(|lesson| lesson.part == part)
        .filter_map(|lesson| lesson.due.as_ref())
        .min_by_key(|due| due.timestamp());
    if course.is_some() && general.is_none() {
        reader.error(
            span,
            "the course has no part with this title and a due date; check course.toml and --course",
        );
    }

    let SpannedText { text: student, span } = table.text("student")?;
    let student = student.trim().to_owned();
    if earlier
        .iter()
        .any(|other| other.student == student && other.part == part)
    {
        reader.warning(
            span,
            "this student already has an extension for this part; only the last one counts",
        );
    }

    let due = read_due_date(reader, table)?;
    if let Some(general) = general
        && due.timestamp() <= general.timestamp()
    {
        let why = format!("this extension has no effect, because everybody has until {general}");
        reader.warning(table.value_span("due")?, why);
    }
    Some(Extension { student, part, due })
}
