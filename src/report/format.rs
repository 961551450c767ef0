//! Report formats, selected by file extension.

use std::path::{Path, PathBuf};

use replab_lab::Lab;

use super::{Report, html, junit, markdown, sections};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportFormat {
    /// For programs: docs/reference/report-format.md.
    Json,
    /// JUnit's XML, for CI.
    Junit,
    Markdown,
    /// A self-contained page with charts.
    Html,
}

/// The extension for each format.
pub const EXTENSIONS: [(&str, ReportFormat); 4] = [
    ("json", ReportFormat::Json),
    ("xml", ReportFormat::Junit),
    ("md", ReportFormat::Markdown),
    ("html", ReportFormat::Html),
];

impl ReportFormat {
    /// The format for a file's extension.
    pub fn from_path(path: &Path) -> Option<Self> {
        let extension = path.extension()?.to_str()?;
        EXTENSIONS
            .iter()
            .find(|(known, _)| known.eq_ignore_ascii_case(extension))
            .map(|(_, format)| *format)
    }

    /// The report in this format. Charts, journal and logs come from `lab`.
    pub fn render(self, report: &Report, lab: &Lab) -> String {
        match self {
            Self::Json => report.json(),
            Self::Junit => junit::render_xml(report, lab),
            Self::Markdown => markdown::render_page(&sections::build_document(report, lab)),
            Self::Html => html::render_page(report, lab, None),
        }
    }
}

/// The path of a report; the error lists the extensions.
pub fn parse_path(text: &str) -> Result<PathBuf, String> {
    if ReportFormat::from_path(Path::new(text)).is_none() {
        return Err("a report's format is chosen by its extension: .json, .xml (JUnit), .md or .html".to_owned());
    }
    Ok(PathBuf::from(text))
}
