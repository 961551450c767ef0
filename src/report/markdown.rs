//! The report as Markdown, with tables as GitHub and GitLab show them.

use pulldown_cmark::Event;

use crate::report::markup::printable_chars;
use crate::report::sections::ReportDocument;
use crate::scenario::markdown::events;

pub(super) fn render_page(sheet: &ReportDocument) -> String {
    let mut text = format!("# {}\n\n", escape_to_one_line(&sheet.title));
    let verdicts = sheet.learner.iter().chain([&sheet.verdict]);
    text.extend(verdicts.map(|(_, verdict)| format!("**{}**\n\n", escape_to_one_line(verdict))));
    text.extend(
        sheet
            .findings
            .iter()
            .map(|finding| format!("- {}\n", escape_to_one_line(finding))),
    );
    for section in &sheet.sections {
        text.push_str(&format!("\n## {}\n\n", section.title));
        text.push_str(&format_table_row(section.head.iter().map(|h| escape_to_one_line(h))));
        text.push_str(&format_table_row(section.head.iter().map(|_| "---".to_owned())));
        text.extend(section.rows.iter().map(|r| {
            format_table_row(r.cells.iter().map(|c| {
                if r.prose {
                    escape_keeping_emphasis(c)
                } else {
                    escape_to_one_line(c)
                }
            }))
        }));
    }
    text
}

fn format_table_row(cells: impl Iterator<Item = String>) -> String {
    format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
}

/// A lesson's Markdown: its emphasis and code stay, everything else is escaped.
fn escape_keeping_emphasis(text: &str) -> String {
    let text = text.trim();
    let prose = |part: &str| escape(part).replace("\\*", "*").replace("\\`", "`");
    let (mut safe, mut from) = (String::new(), 0);
    for (event, range) in events(text).into_offset_iter() {
        // In code a backslash is no escape. Code that could end the cell or become markup is escaped all the same.
        if let Event::Code(code) = event
            && !code.contains(['`', '|', '<', '['])
        {
            safe += &format!(
                "{}`{}`",
                prose(&text[from..range.start]),
                printable_chars(&code).collect::<String>()
            );
            from = range.end;
        }
    }
    safe + &prose(&text[from..])
}

/// Escapes a text and puts it on one line.
fn escape_to_one_line(text: &str) -> String {
    escape(text.trim())
}

fn escape(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in printable_chars(text) {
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
