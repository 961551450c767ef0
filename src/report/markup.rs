//! Builds XML and HTML piece by piece, so that no untrusted text can become markup.

use std::fmt::Display;

use pulldown_cmark::{Alignment, Event, Tag, TagEnd};
use replab_data::text::is_terminal_control_char;
use replab_scenario::markdown::{events, link_address};

/// An attribute: its name, and a value that will be escaped.
pub type Attribute<'a> = (&'static str, &'a dyn Display);

/// A page under construction. Every text and every value of an attribute is escaped.
#[derive(Debug, Default)]
pub struct Markup {
    text: String,
    open: Vec<&'static str>,
}

impl Markup {
    /// Starts with this line, unescaped.
    pub fn with_prologue(line: &'static str) -> Self {
        Self {
            text: line.to_owned(),
            open: Vec::new(),
        }
    }

    fn write_tag(&mut self, name: &'static str, attributes: &[Attribute<'_>], tag_ending: &'static str) {
        self.text.push('<');
        self.text.push_str(name);
        for (name, value) in attributes {
            self.text += &format!(" {name}=\"{}\"", escape(&value.to_string()));
        }
        self.text.push_str(tag_ending);
    }

    pub fn open(&mut self, name: &'static str, attributes: &[Attribute<'_>]) -> &mut Self {
        self.write_tag(name, attributes, ">");
        self.open.push(name);
        self
    }

    /// Closes the element opened last.
    pub fn close(&mut self) -> &mut Self {
        if let Some(name) = self.open.pop() {
            self.text += &format!("</{name}>\n");
        }
        self
    }

    /// Adds a lesson's Markdown in one line: emphasis, code and links become elements, the rest is text.
    pub fn inline_markdown(&mut self, markdown: &str) -> &mut Self {
        self.write_markdown(markdown, ' ', |end| {
            html_element_name(end).filter(|name| ["em", "strong"].contains(name))
        })
    }

    /// Adds a lesson's Markdown with its paragraphs, lists, headings, tables and blocks of code.
    pub fn block_markdown(&mut self, markdown: &str) -> &mut Self {
        self.write_markdown(markdown, '\n', html_element_name)
    }

    /// Adds Markdown. `element` gives the HTML element for each kind of tag; of a tag without one only the text stays.
    fn write_markdown(
        &mut self,
        markdown: &str,
        line_break: char,
        element: fn(TagEnd) -> Option<&'static str>,
    ) -> &mut Self {
        let kept: String = printable_chars(markdown).collect();
        // The element of each open tag, if it has one.
        let mut open: Vec<Option<&'static str>> = Vec::new();
        let mut alignments = Vec::<Alignment>::new();
        let mut cells = 0_usize;
        for event in events(&kept) {
            match event {
                Event::Start(tag) if let Some(address) = link_address(&tag) => {
                    self.write_tag(
                        "a",
                        &[("href", &address), ("target", &"_blank"), ("rel", &"noreferrer")],
                        ">",
                    );
                    open.push(Some("a"));
                }
                Event::Start(Tag::TableCell) if element(TagEnd::TableCell).is_some() => {
                    let name = if cells < alignments.len() { "th" } else { "td" };
                    let class = match alignments.get(cells % alignments.len().max(1)) {
                        Some(Alignment::Right) => "end",
                        Some(Alignment::Center) => "centre",
                        _ => "start",
                    };
                    cells += 1;
                    self.write_tag(name, &[("class", &class)], ">");
                    open.push(Some(name));
                }
                Event::Start(tag) => {
                    let name = element(tag.to_end());
                    if let Some(name) = name {
                        self.write_tag(name, &[], ">");
                    }
                    open.push(name);
                    if let Tag::Table(column_alignments) = tag {
                        alignments = column_alignments;
                        cells = 0;
                    }
                }
                Event::End(end) => match open.pop().flatten() {
                    Some(name) => self.text += &format!("</{name}>"),
                    None if matches!(end, TagEnd::Paragraph | TagEnd::Item) => self.text.push(line_break),
                    None if end == TagEnd::TableCell => self.text.push_str(" | "),
                    None => {}
                },
                Event::Code(code) => self.text += &format!("<code>{}</code>", escape(&code)),
                Event::Text(text) | Event::Html(text) | Event::InlineHtml(text) => self.text += &escape(&text),
                Event::SoftBreak | Event::HardBreak => self.text.push(line_break),
                _ => {}
            }
        }
        self
    }

    /// An element without content.
    pub fn empty_element(&mut self, name: &'static str, attributes: &[Attribute<'_>]) -> &mut Self {
        self.write_tag(name, attributes, "/>\n");
        self
    }

    /// An element with a text.
    pub fn text_element(&mut self, name: &'static str, attributes: &[Attribute<'_>], text: &str) -> &mut Self {
        self.open(name, attributes).text(text).close()
    }

    pub fn text(&mut self, text: &str) -> &mut Self {
        self.text.push_str(&escape(text));
        self
    }

    /// Adds markup, unescaped.
    pub fn raw(&mut self, text: &'static str) -> &mut Self {
        self.text.push_str(text);
        self
    }

    /// Adds a part that was built separately.
    pub fn append(&mut self, part: Self) -> &mut Self {
        self.text.push_str(&part.finish());
        self
    }

    /// Closes all open elements and returns the page.
    pub fn finish(mut self) -> String {
        while !self.open.is_empty() {
            self.close();
        }
        self.text
    }
}

/// The HTML element of a piece of Markdown. Pictures and unsafe links have none: their text stays.
fn html_element_name(tag: TagEnd) -> Option<&'static str> {
    Some(match tag {
        TagEnd::Paragraph => "p",
        TagEnd::Heading(_) => "h2",
        TagEnd::BlockQuote(_) => "blockquote",
        TagEnd::CodeBlock => "pre",
        TagEnd::List(true) => "ol",
        TagEnd::List(false) => "ul",
        TagEnd::Item => "li",
        TagEnd::Table => "table",
        TagEnd::TableHead | TagEnd::TableRow => "tr",
        TagEnd::TableCell => "td",
        TagEnd::Emphasis => "em",
        TagEnd::Strong => "strong",
        _ => return None,
    })
}

/// The value of `dir` for a text in Markdown. Browsers go by the first letter, but an Arabic sentence may well begin
/// with "s2" or "PostgreSQL".
pub fn text_direction(markdown: &str) -> &'static str {
    let is_right_to_left =
        |c: char| matches!(c, '\u{590}'..='\u{8ff}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}');
    let mut words = 0;
    let mut right_to_left = 0;

    // Every other piece is code.
    for word in markdown.split('`').step_by(2).flat_map(str::split_whitespace) {
        let Some(first_letter) = word.chars().find(|c| c.is_alphabetic()) else {
            continue;
        };

        words += 1;
        if is_right_to_left(first_letter) {
            right_to_left += 1;
        }
    }

    if right_to_left > 0 && right_to_left * 3 >= words {
        "rtl"
    } else {
        "ltr"
    }
}

/// Escapes a text. Characters that can't be shown, or that change the reading direction, are dropped.
fn escape(text: &str) -> String {
    html_escape::encode_quoted_attribute(&printable_chars(text).collect::<String>()).into_owned()
}

/// The characters of a text that can be shown; tabs become spaces, line breaks stay.
pub(crate) fn printable_chars(text: &str) -> impl Iterator<Item = char> {
    let kept = text.chars().map(|c| if c == '\t' { ' ' } else { c });
    kept.filter(|c| *c == '\n' || !(is_terminal_control_char(*c) || matches!(c, '\u{FFFE}' | '\u{FFFF}')))
}
