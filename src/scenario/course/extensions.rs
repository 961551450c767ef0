//! The teacher's file of later due dates for single students. The format: docs/reference/grading.md.

use std::path::Path;

use super::file::read_due_date;
use super::{Course, DueDate};
use crate::table::{SpannedText, TomlTable};
use crate::tree::FileReader;
use crate::{LoadError, Severity, fields};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extension {
    /// A login, a name or a course platform's ID.
    pub student: String,
    /// The title of a part that has a due date.
    pub part: String,
    pub due: DueDate,
}

impl Course {
    /// Fails if the file can't be read, is invalid, or names a part that this course doesn't assign.
    pub fn read_extensions(&self, path: &Path) -> Result<Vec<Extension>, LoadError> {
        let name = path.display().to_string();
        let source = crate::read(path, "a list of extensions")?;
        let mut reader = FileReader::new(&name, &source);
        let extensions = reader.parse_and_check_toml(&fields::course::EXTENSIONS).map(|tree| {
            let file = TomlTable {
                source: &source,
                fields: &tree,
                heading: 0..0,
            };
            let tables = file.tables("extension");
            tables
                .iter()
                .filter_map(|table| self.read_extension(&mut reader, table))
                .collect()
        });

        let (extensions, diagnostics) = reader.finish(extensions);
        Ok(extensions.ok_or(diagnostics)?)
    }

    fn read_extension(&self, reader: &mut FileReader<'_>, table: &TomlTable<'_>) -> Option<Extension> {
        let SpannedText { text: part, span } = table.text("part")?;
        if !self
            .lessons
            .iter()
            .any(|lesson| lesson.part == part && lesson.due.is_some())
        {
            reader.error(
                span,
                "the course has no part with this title and a due date; check course.toml and --course",
            );
        }

        Some(Extension {
            student: table.text("student")?.text.trim().to_owned(),
            part,
            due: read_due_date(reader, table, Severity::Error)?,
        })
    }
}
