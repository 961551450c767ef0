//! A little markdown as wrapped lines: paragraphs, lists, emphasis, code, headings, quotes; no links, no HTML.

use pulldown_cmark::{Event, Parser, Tag, TagEnd};
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use super::prose;
use super::theme::Theme;

pub(super) fn render(text: &str, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut out = MarkdownRenderer { width, theme: *theme, ..MarkdownRenderer::default() };
    for event in Parser::new(text) {
        out.event(event);
    }
    out.flush("");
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
    code: bool,
    quote: bool,
}

impl MarkdownRenderer {
    fn event(&mut self, event: Event<'_>) {
        match event {
            Event::Start(tag) => self.start(&tag),
            Event::End(tag) => self.end(tag),
            Event::Text(text) if self.code => self.block(&text),
            Event::Text(text) | Event::InlineHtml(text) | Event::Html(text) => self.text(&text),
            Event::Code(text) => self.spans.push(Span::styled(text.into_string(), self.theme.code)),
            Event::SoftBreak => self.text(" "),
            Event::HardBreak => self.text("\n"),
            Event::Rule => self.gap(),
            _ => {}
        }
    }

    fn start(&mut self, tag: &Tag<'_>) {
        match tag {
            Tag::Strong => self.push(self.theme.strong),
            Tag::Emphasis => self.push(Style::new().italic().underlined()),
            Tag::Heading { .. } => self.push(self.theme.title),
            Tag::BlockQuote(_) => self.quote = true,
            Tag::List(first) => {
                self.item(); // the text before an inner list
                self.lists.push(*first);
            }
            Tag::CodeBlock(_) => self.code = true,
            _ => {}
        }
    }

    fn end(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Strong | TagEnd::Emphasis => _ = self.styles.pop(),
            TagEnd::Heading(_) => {
                self.styles.pop();
                self.flush("");
                self.gap();
            }
            TagEnd::Paragraph if self.quote => self.flush("│ "),
            TagEnd::Paragraph if self.lists.is_empty() => {
                self.flush("");
                self.gap();
            }
            TagEnd::Item => self.item(),
            TagEnd::List(_) => {
                self.lists.pop();
                if self.lists.is_empty() {
                    self.gap();
                }
            }
            TagEnd::CodeBlock => {
                self.code = false;
                self.gap();
            }
            TagEnd::BlockQuote(_) => {
                self.quote = false;
                self.gap();
            }
            _ => {}
        }
    }

    fn push(&mut self, style: Style) {
        let below = self.styles.last().copied().unwrap_or_default();
        self.styles.push(below.patch(style));
    }

    fn text(&mut self, text: &str) {
        let style = self.styles.last().copied().unwrap_or_default();
        self.spans.push(Span::styled(text.to_owned(), style));
    }

    fn block(&mut self, text: &str) {
        for line in text.trim_end_matches('\n').split('\n') {
            let clipped = prose::clip(line, self.width.saturating_sub(4));
            self.lines.push(line![Span::raw("  "), span!(self.theme.code; " {clipped} ")]);
        }
    }

    fn item(&mut self) {
        if self.spans.is_empty() {
            return;
        }
        let inner = "  ".repeat(self.lists.len().saturating_sub(1));
        let mark = match self.lists.last_mut() {
            Some(Some(n)) => {
                *n += 1;
                format!("{inner}{}. ", *n - 1)
            }
            _ => format!("{inner}• "),
        };
        self.flush(&mark);
    }

    /// Ends a paragraph: its first line begins with `mark`, the others are indented as far.
    fn flush(&mut self, mark: &str) {
        if self.spans.is_empty() {
            return;
        }
        let mut spans = vec![Span::styled(mark.to_owned(), self.theme.dim)];
        spans.append(&mut self.spans);
        self.lines.extend(prose::wrap_spans(&spans, self.width, prose::width(mark)));
    }

    fn gap(&mut self) {
        if self.lines.last().is_some_and(|l| l.width() > 0) {
            self.lines.push(Line::default());
        }
    }
}
