//! Finds the characters of a file that don't mean what their author thinks: lookalikes of TOML's own, and backslashes
//! in double quotes.

use crate::table::Span;

pub(super) const KEEP_BACKSLASHES: &str = "To keep backslashes, put the text between ''' quotes";

/// The position and the cause of a syntax error, if such a character explains it.
pub(super) fn explain_syntax_error(text: &str, error_span: &Span) -> Option<(Span, String)> {
    find_lookalike_character(text, error_span).or_else(|| find_unknown_escape(text, error_span))
}

/// Text from web pages and word processors has characters that only look like TOML's.
fn find_lookalike_character(text: &str, error_span: &Span) -> Option<(Span, String)> {
    let start = text.floor_char_boundary(error_span.start.saturating_sub(1));
    let end = text.ceil_char_boundary(error_span.end + 1);

    text.get(start..end)?.char_indices().find_map(|(offset, c)| {
        let (name, replacement) = match c {
            '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", "an ordinary space"),
            '\u{2018}'..='\u{201f}' | '«' | '»' => ("a typographic quote", "a straight quote (\")"),
            _ => return None,
        };
        let at = start + offset;
        Some((
            at..at + c.len_utf8(),
            format!("this is {name} (U+{:04X}): replace it with {replacement}", u32::from(c)),
        ))
    })
}

/// The parser stops right after the backslash of `\dt`, and after the letter of `\x` or `\u`.
fn find_unknown_escape(text: &str, error_span: &Span) -> Option<(Span, String)> {
    let before = text.get(..error_span.start)?;

    let before = before.strip_suffix(['x', 'u', 'U']).unwrap_or(before);
    let before = before.strip_suffix('\\')?;
    let letter = text[before.len() + 1..].chars().next().filter(char::is_ascii_graphic)?;

    Some((
        before.len()..before.len() + 2,
        format!("`\\{letter}` is not a valid TOML escape. {KEEP_BACKSLASHES}"),
    ))
}

/// Finds the first escape in a string that was probably meant as a backslash and a word, as in `\timing` or `C:\notes`.
/// Returns its position and a warning.
///
/// `span` includes the quotes. In a string of one line `\n` is the only way to break a line, so it isn't reported
/// there.
pub(super) fn find_accidental_escape(text: &str, span: &Span) -> Option<(Span, String)> {
    let raw = text.get(span.clone()).filter(|raw| raw.starts_with('"'))?;
    let has_own_line_breaks = raw.starts_with("\"\"\"");

    let mut position = 0;
    while let Some(found) = raw.get(position..)?.find('\\') {
        let at = position + found;
        position = at + 2;

        let result = match raw.as_bytes()[at + 1..] {
            [b't', b'a'..=b'z', ..] => "a tab",
            [b'n', b'a'..=b'z', ..] if has_own_line_breaks => "a line break",
            _ => continue,
        };

        let escape = &raw[at..position];
        return Some((
            span.start + at..span.start + position,
            format!("`{escape}` becomes {result}. {KEEP_BACKSLASHES}"),
        ));
    }
    None
}
