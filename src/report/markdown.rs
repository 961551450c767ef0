//! The report as Markdown, with tables as GitHub and GitLab show them.

use crate::report::markup::printable_chars;
use crate::report::sections::ReportDocument;

pub(super) fn render_page(sheet: &ReportDocument) -> String {
    let mut text =
        format!("# {}\n\n**{}**\n\n", escape_to_one_line(&sheet.title), escape_to_one_line(&sheet.verdict.1));
    text.extend(sheet.findings.iter().map(|finding| format!("- {}\n", escape_to_one_line(finding))));
    for section in &sheet.sections {
        text.push_str(&format!("\n## {}\n\n", section.title));
        text.push_str(&format_table_row(section.head.iter().map(|h| escape_to_one_line(h))));
        text.push_str(&format_table_row(section.head.iter().map(|_| "---".to_owned())));
        text.extend(section.rows.iter().map(|r| {
            format_table_row(
                r.cells.iter().map(|c| if r.prose { escape_keeping_emphasis(c) } else { escape_to_one_line(c) }),
            )
        }));
    }
    text
}

fn format_table_row(cells: impl Iterator<Item = String>) -> String {
    format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
}

/// A lesson's Markdown: its emphasis and code stay, everything else is escaped.
fn escape_keeping_emphasis(text: &str) -> String {
    escape_to_one_line(text).replace("\\*", "*").replace("\\`", "`")
}

/// Escapes a text and puts it on one line.
fn escape_to_one_line(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in printable_chars(text.trim()) {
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
