//! A little markdown as wrapped lines: paragraphs, lists, emphasis, code, headings, quotes, tables and links; no HTML.

use pulldown_cmark::{Event, Tag, TagEnd};
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_scenario::markdown;
use table::Table;

use crate::text::prose;
use crate::theme::Theme;

mod table;

pub(crate) fn render(text: &str, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut out = MarkdownRenderer {
        width,
        theme: *theme,
        ..MarkdownRenderer::default()
    };
    for event in markdown::events(text) {
        out.event(event);
    }

    out.finish_paragraph("");
    while out.lines.last().is_some_and(|l| l.width() == 0) {
        out.lines.pop();
    }
    out.lines
}

#[derive(Default)]
struct MarkdownRenderer {
    width: usize,
    theme: Theme,
    lines: Vec<Line<'static>>,
    spans: Vec<Span<'static>>,
    styles: Vec<Style>,
    /// Open lists: the next number, or None for bullets.
    lists: Vec<Option<u64>>,
    is_in_code_block: bool,
    is_in_quote: bool,
    table: Table,
    /// The open link's address, and the index of its first span.
    link: Option<(String, usize)>,
}

impl MarkdownRenderer {
    fn event(&mut self, event: Event<'_>) {
        match event {
            Event::Start(tag) => self.start_tag(&tag),
            Event::End(tag) => self.end_tag(tag),
            Event::Text(text) if self.is_in_code_block => self.push_code_block(&text),
            Event::Text(text) | Event::InlineHtml(text) | Event::Html(text) => self.text(&text),
            Event::Code(text) => self.spans.push(Span::styled(text.into_string(), self.theme.code)),
            Event::SoftBreak => self.text(" "),
            Event::HardBreak => self.text("\n"),
            Event::Rule => self.ensure_blank_line(),
            _ => {}
        }
    }

    fn start_tag(&mut self, tag: &Tag<'_>) {
        match tag {
            Tag::Strong => self.push_style(self.theme.strong),
            Tag::Emphasis => self.push_style(Style::new().italic().underlined()),
            Tag::Heading { .. } => self.push_style(self.theme.title),
            Tag::BlockQuote(_) => self.is_in_quote = true,
            Tag::List(first) => {
                self.finish_list_item(); // the text before an inner list
                self.lists.push(*first);
            }
            Tag::CodeBlock(_) => self.is_in_code_block = true,
            Tag::Link { .. } => self.link = markdown::link_address(tag).map(|address| (address, self.spans.len())),
            Tag::Table(alignments) => {
                self.finish_list_item();
                self.table = Table {
                    alignments: alignments.clone(),
                    rows: Vec::new(),
                };
            }
            Tag::TableHead => {
                self.push_style(self.theme.strong);
                self.table.rows.push(Vec::new());
            }
            Tag::TableRow => self.table.rows.push(Vec::new()),
            _ => {}
        }
    }

    fn end_tag(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Strong | TagEnd::Emphasis | TagEnd::TableHead => {
                self.styles.pop();
            }
            TagEnd::Link => self.finish_link(),
            TagEnd::TableCell => {
                if let Some(row) = self.table.rows.last_mut() {
                    row.push(std::mem::take(&mut self.spans));
                }
            }
            TagEnd::Table => {
                self.lines.extend(self.table.lines(self.width, self.theme.dim));
                self.ensure_blank_line();
            }
            TagEnd::Heading(_) => {
                self.styles.pop();
                self.finish_paragraph("");
                self.ensure_blank_line();
            }
            TagEnd::Paragraph if self.is_in_quote => self.finish_paragraph("│ "),
            TagEnd::Paragraph if self.lists.is_empty() => {
                self.finish_paragraph("");
                self.ensure_blank_line();
            }
            TagEnd::Item => self.finish_list_item(),
            TagEnd::List(_) => {
                self.lists.pop();
                if self.lists.is_empty() {
                    self.ensure_blank_line();
                }
            }
            TagEnd::CodeBlock => {
                self.is_in_code_block = false;
                self.ensure_blank_line();
            }
            TagEnd::BlockQuote(_) => {
                self.is_in_quote = false;
                self.ensure_blank_line();
            }
            _ => {}
        }
    }

    fn push_style(&mut self, style: Style) {
        let below = self.styles.last().copied().unwrap_or_default();
        self.styles.push(below.patch(style));
    }

    fn text(&mut self, text: &str) {
        let style = self.styles.last().copied().unwrap_or_default();
        self.spans.push(Span::styled(text.to_owned(), style));
    }

    /// A terminal can't hide an address behind a text, so it follows the text.
    fn finish_link(&mut self) {
        let Some((address, first)) = self.link.take() else {
            return;
        };
        let text: String = self.spans.iter().skip(first).map(|span| &*span.content).collect();
        if text != address.trim_start_matches("mailto:") {
            self.spans.push(span!(self.theme.dim; " ({address})"));
        }
    }

    fn push_code_block(&mut self, text: &str) {
        for line in text.trim_end_matches('\n').split('\n') {
            // A clipped command would be a wrong one.
            let width = self.width.saturating_sub(4);
            let parts = if prose::width(line) <= width {
                vec![line.to_owned()]
            } else {
                prose::wrap_plain(line, width)
            };

            for part in parts {
                self.lines
                    .push(line![Span::raw("  "), span!(self.theme.code; " {part} ")]);
            }
        }
    }

    fn finish_list_item(&mut self) {
        if self.spans.is_empty() {
            return;
        }

        let indent = "  ".repeat(self.lists.len().saturating_sub(1));
        let mark = match self.lists.last_mut() {
            Some(Some(next_number)) => {
                let mark = format!("{indent}{next_number}. ");
                *next_number += 1;
                mark
            }
            _ => format!("{indent}• "),
        };
        self.finish_paragraph(&mark);
    }

    /// Ends a paragraph: its first line begins with `first_line_prefix`, and the others are indented as far.
    fn finish_paragraph(&mut self, first_line_prefix: &str) {
        if self.spans.is_empty() {
            return;
        }
        let mut spans = vec![Span::styled(first_line_prefix.to_owned(), self.theme.dim)];
        spans.append(&mut self.spans);
        self.lines
            .extend(prose::wrap_spans(&spans, self.width, prose::width(first_line_prefix)));
    }

    fn ensure_blank_line(&mut self) {
        if self.lines.last().is_some_and(|l| l.width() > 0) {
            self.lines.push(Line::default());
        }
    }
}
