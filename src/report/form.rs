//! Report formats, selected by file extension.

use std::path::{Path, PathBuf};

use super::{Report, html, junit, markdown, sections};
use crate::model::Lab;

/// A report's file format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// For programs: docs/report-format.md.
    Json,
    /// JUnit's XML, for CI.
    Junit,
    Markdown,
    /// A self-contained page with charts.
    Html,
}

/// The extension for each format.
pub const ENDINGS: [(&str, Form); 4] =
    [("json", Form::Json), ("xml", Form::Junit), ("md", Form::Markdown), ("html", Form::Html)];

impl Form {
    /// The format for a file's extension.
    pub fn of(path: &Path) -> Option<Self> {
        let ending = path.extension()?.to_str()?;
        ENDINGS.iter().find(|(known, _)| known.eq_ignore_ascii_case(ending)).map(|(_, form)| *form)
    }

    /// The report in this format. Charts, journal and logs come from `lab`.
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
    let wrong = "a report's format is chosen by its extension: .json, .xml (JUnit), .md or .html";
    Form::of(Path::new(text)).map(|_| PathBuf::from(text)).ok_or_else(|| wrong.to_owned())
}
