//! The forms that a report can have. The extension of its file decides.

use std::path::{Path, PathBuf};

use super::{Report, html, junit, markdown, sections};
use crate::model::Lab;

/// A form of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// For programs: docs/report-format.md.
    Json,
    /// JUnit's XML, for CI.
    Junit,
    /// Markdown.
    Markdown,
    /// One page with charts, complete in itself.
    Html,
}

/// The extension for each form.
pub const ENDINGS: [(&str, Form); 4] =
    [("json", Form::Json), ("xml", Form::Junit), ("md", Form::Markdown), ("html", Form::Html)];

impl Form {
    /// The form for a file's extension.
    pub fn of(path: &Path) -> Option<Self> {
        let ending = path.extension()?.to_str()?;
        ENDINGS.iter().find(|(known, _)| known.eq_ignore_ascii_case(ending)).map(|(_, form)| *form)
    }

    /// The report in this form. Charts, journal and logs come from `lab`.
    pub fn text(self, report: &Report, lab: &Lab) -> String {
        match self {
            Self::Json => report.json(),
            Self::Junit => junit::page(report, lab),
            Self::Markdown => markdown::page(&sections::of(report, lab)),
            Self::Html => html::page(report, lab, None),
        }
    }
}

/// The path of a report; the error lists the extensions.
pub fn file(text: &str) -> Result<PathBuf, String> {
    let wrong = "a report's form is told by its ending: .json, .xml (JUnit), .md or .html";
    Form::of(Path::new(text)).map(|_| PathBuf::from(text)).ok_or_else(|| wrong.to_owned())
}
