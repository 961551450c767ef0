//! The report as Markdown, with tables as GitHub and GitLab show them.

use crate::report::markup::printable;
use crate::report::sections::ReportDocument;

pub(super) fn page(sheet: &ReportDocument) -> String {
    let mut text = format!("# {}\n\n**{}**\n\n", cell(&sheet.title), cell(&sheet.verdict.1));
    text.extend(sheet.findings.iter().map(|finding| format!("- {}\n", cell(finding))));
    for section in &sheet.sections {
        text.push_str(&format!("\n## {}\n\n", section.title));
        text.push_str(&row(section.head.iter().map(|h| cell(h))));
        text.push_str(&row(section.head.iter().map(|_| "---".to_owned())));
        text.extend(section.rows.iter().map(|r| row(r.cells.iter().map(|c| if r.prose { prose(c) } else { cell(c) }))));
    }
    text
}

fn row(cells: impl Iterator<Item = String>) -> String {
    format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
}

/// A lesson's Markdown: its emphasis and code stay, everything else is escaped.
fn prose(text: &str) -> String {
    cell(text).replace("\\*", "*").replace("\\`", "`")
}

/// Escapes a text and puts it on one line.
fn cell(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in printable(text.trim()) {
        match c {
            '\n' => safe.push(' '),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '&' => safe.push_str("&amp;"),
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '~' | '#' | '$' => safe.extend(['\\', c]),
            c => safe.push(c),
        }
    }
    safe
}
