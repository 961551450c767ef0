//! The Markdown of lessons, as both the screen and the pages read it: CommonMark with tables.

use pulldown_cmark::{CodeBlockKind, Event, LinkType, Options, Parser, Tag};
use replab_data::text::is_terminal_control_char;

use crate::table::TomlTable;
use crate::tree::FileReader;

/// A link with another scheme could run a script or open a local file.
const LINK_SCHEMES: [&str; 3] = ["https://", "http://", "mailto:"];

/// The fields of a step that are shown as Markdown.
pub(super) const FIELDS: [&str; 7] = ["say", "observe", "task", "ask", "choices", "why", "hint"];

pub fn events(text: &str) -> Parser<'_> {
    Parser::new_ext(text, Options::ENABLE_TABLES)
}

/// The address of a link that may be shown and followed; None for any other link or tag.
pub fn link_address(tag: &Tag<'_>) -> Option<String> {
    let Tag::Link {
        link_type, dest_url, ..
    } = tag
    else {
        return None;
    };

    let address = if *link_type == LinkType::Email {
        format!("mailto:{dest_url}")
    } else {
        dest_url.to_string()
    };

    let has_scheme = |scheme: &&str| {
        address
            .get(..scheme.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(scheme))
    };
    (LINK_SCHEMES.iter().any(has_scheme) && !address.contains(is_terminal_control_char)).then_some(address)
}

/// The text without its markup, in one line.
pub fn plain_text(markdown: &str) -> String {
    let mut plain = String::new();
    for event in events(markdown) {
        if let Event::Text(text) | Event::Code(text) | Event::Html(text) | Event::InlineHtml(text) = &event {
            plain += text;
        } else if let Event::SoftBreak | Event::HardBreak | Event::Start(Tag::Paragraph | Tag::Item | Tag::TableCell) =
            event
        {
            plain.push(' ');
        }
    }

    plain.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Removes the indentation that all lines of a text have in common: Markdown would make a code block of it. A single
/// line stays as it is.
pub(super) fn remove_common_indentation(text: &str) -> String {
    let indentation = |line: &str| line.len() - line.trim_start_matches([' ', '\t']).len();
    let common = text
        .lines()
        .filter(|line| !line.trim().is_empty())
        .map(indentation)
        .min()
        .unwrap_or(0);
    if common == 0 || !text.contains('\n') {
        return text.to_owned();
    }

    text.split_inclusive('\n')
        .map(|line| &line[common.min(indentation(line))..])
        .collect()
}

/// Whether a text is indented like a code block, and loses characters when it is read as prose, as `2*3*4` does.
fn is_code_without_fences(text: &str) -> bool {
    if !matches!(
        events(text).next(),
        Some(Event::Start(Tag::CodeBlock(CodeBlockKind::Indented)))
    ) {
        return false;
    }

    let prose = remove_common_indentation(text);
    events(&prose).into_offset_iter().any(|(event, range)| {
        event == Event::Start(Tag::Emphasis) && prose[..range.start].ends_with(|c: char| !c.is_whitespace())
    })
}

/// Warns of the images, links and characters that learners won't get.
pub(super) fn check_steps(reader: &mut FileReader<'_>, steps: &[TomlTable<'_>]) {
    let texts = steps
        .iter()
        .flat_map(|step| FIELDS.into_iter().flat_map(move |field| step.texts(field)));
    for text in texts.filter(|text| text.text.contains([']', '<', '*'])) {
        if is_code_without_fences(&text.text) {
            let message =
                "indented text is not a code block, so its stars become emphasis: put it between lines of ```";
            reader.warning(text.span.clone(), message);
        }

        for event in events(&text.text) {
            let Event::Start(tag) = event else { continue };
            let (address, message) = if let Tag::Image { dest_url, .. } = &tag {
                (
                    dest_url,
                    "an image isn't shown, only its description: link to it instead",
                )
            } else if let Tag::Link { dest_url, .. } = &tag
                && link_address(&tag).is_none()
                && !dest_url.contains("${")
            {
                (
                    dest_url,
                    "only this link's text is shown: an address must begin with https://, http:// or mailto:",
                )
            } else {
                continue;
            };

            if reader.has_omitted_diagnostics() {
                return;
            }

            reader.warning(reader.span_of_word_within(&text.span, address), message);
        }
    }
}
