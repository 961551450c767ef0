//! The report as Markdown, with tables as GitHub and GitLab show them.

use pulldown_cmark::Event;
use replab_scenario::markdown::events;

use crate::markup::printable_chars;
use crate::sections::ReportDocument;

pub fn render_page(document: &ReportDocument) -> String {
    let mut text = format!("# {}\n\n", escape_to_one_line(&document.title));
    for (_, verdict) in document.learner.iter().chain([&document.verdict]) {
        text.push_str(&format!("**{}**\n\n", escape_to_one_line(verdict)));
    }
    for finding in &document.findings {
        text.push_str(&format!("- {}\n", escape_to_one_line(finding)));
    }

    for section in &document.sections {
        text.push_str(&format!("\n## {}\n\n", section.title));
        text.push_str(&format_table_row(section.head.iter().map(|h| escape_to_one_line(h))));
        text.push_str(&format_table_row(section.head.iter().map(|_| "---".to_owned())));
        for row in &section.rows {
            let escape_cell = if row.prose {
                escape_keeping_emphasis
            } else {
                escape_to_one_line
            };
            text.push_str(&format_table_row(row.cells.iter().map(|cell| escape_cell(cell))));
        }
    }
    text
}

fn format_table_row(cells: impl Iterator<Item = String>) -> String {
    format!("| {} |\n", cells.collect::<Vec<_>>().join(" | "))
}

/// Escapes a lesson's Markdown, except for its emphasis and code.
fn escape_keeping_emphasis(text: &str) -> String {
    let text = text.trim();
    let prose = |part: &str| escape(part).replace("\\*", "*").replace("\\`", "`");
    let mut safe = String::new();
    let mut from = 0;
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
