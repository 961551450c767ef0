//! The fields of a course's file, and of a teacher's list of extensions.

use super::{FieldKind, TableSchema, optional_field, required_field};

/// A `course.toml`.
pub(crate) static COURSE: TableSchema = TableSchema {
    what: "a course",
    fields: &[
        required_field("title", FieldKind::Text, "the course's title"),
        optional_field(
            "summary",
            FieldKind::Text,
            "a one-line summary of what the course teaches",
        ),
        optional_field(
            "language",
            FieldKind::Text,
            "the language tag of its lessons; default: en",
        ),
        optional_field(
            "core",
            FieldKind::Texts,
            "the lessons that a beginner should play first",
        ),
        optional_field(
            "class",
            FieldKind::Texts,
            "the lessons that `replab class` plays by default",
        ),
        optional_field(
            "lecture",
            FieldKind::Texts,
            "the lessons that `replab class --lecture` plays",
        ),
        optional_field(
            "extends_built_in",
            FieldKind::Flag,
            "whether built-in lessons keep their numbers and their progress",
        ),
        optional_field(
            "attempt",
            FieldKind::Text,
            "what counts if a student plays a lesson several times",
        ),
        optional_field("part", FieldKind::Tables(&PART), "the parts, in order"),
        optional_field(
            "stage",
            FieldKind::Tables(&STAGE),
            "the stages of the core path, in order",
        ),
    ],
};

/// The file of `grade --extensions`.
pub(crate) static EXTENSIONS: TableSchema = TableSchema {
    what: "a list of extensions",
    fields: &[optional_field(
        "extension",
        FieldKind::Tables(&EXTENSION),
        "a later due date for one student",
    )],
};

static EXTENSION: TableSchema = TableSchema {
    what: "an extension",
    fields: &[
        required_field(
            "student",
            FieldKind::Text,
            "their login, name or ID, as the grades show it",
        ),
        required_field("part", FieldKind::Text, "the title of a part of the course"),
        required_field("due", FieldKind::Date, "the new due date, with a time zone"),
    ],
};

static STAGE: TableSchema = TableSchema {
    what: "a stage",
    fields: &[
        required_field("title", FieldKind::Text, "what it teaches"),
        required_field(
            "lessons",
            FieldKind::Texts,
            "lessons from the parts, in the order to play them",
        ),
        optional_field(
            "seeds",
            FieldKind::Integers(0, u32::MAX),
            "the seeds that its drills get when a learner arrives from the stage",
        ),
    ],
};

static PART: TableSchema = TableSchema {
    what: "a part",
    fields: &[
        required_field("title", FieldKind::Text, "its subject"),
        required_field(
            "lessons",
            FieldKind::Texts,
            "files in the course's folder or built-in lessons, in order",
        ),
        optional_field("due", FieldKind::Date, "when its lessons are due, with a time zone"),
        optional_field(
            "seed",
            FieldKind::Integer(0, u32::MAX),
            "the random seed for its drills",
        ),
    ],
};
