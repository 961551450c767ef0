//! Where a value ends that may be quoted for SQL, for libpq and for a shell at once. Each text is in lower case, and
//! starts with the value.

use std::ops::Range;

use crate::sql::{TokenKind, is_word_byte, tokens};

/// How a single quote gets into a string in single quotes, in `sh` and after SQL's `E`.
const ESCAPED_QUOTES: [&str; 3] = [r"'\''", r#"'"'"'"#, r"\'"];

/// The text after its leading white space and comments. A shell command may continue on the next line.
pub(super) fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start().trim_start_matches("\\\n").trim_start();
        match tokens(text).next() {
            Some((TokenKind::Comment, comment)) => text = &text[comment.len()..],
            _ => return text,
        }
    }
}

/// The inside of a string in single quotes or in dollar quotes. One after `E` always `has_escapes`.
pub(super) fn string_constant(text: &str, has_escapes: bool) -> Option<Range<usize>> {
    let is_quoted = |rest: &&str| rest.starts_with('\'') || rest.starts_with(r"\'");
    let quoted = ["e", "u&", ""]
        .iter()
        .find_map(|prefix| text.strip_prefix(prefix).filter(is_quoted));
    let Some(quoted) = quoted else {
        return in_dollar_quotes(text);
    };

    let prefix = text.len() - quoted.len();
    let inside = match ESCAPED_QUOTES.iter().find(|quote| quoted.starts_with(**quote)) {
        Some(quote) => {
            let length = quoted[quote.len()..].rfind(quote);
            quote.len()..length.map_or(quoted.len(), |length| quote.len() + length)
        }
        None => in_single_quotes(quoted, has_escapes || text.starts_with('e')),
    };
    Some(prefix + inside.start..prefix + inside.end)
}

fn in_single_quotes(text: &str, has_escapes: bool) -> Range<usize> {
    let count_quotes = |text: &str| text.len() - text.trim_start_matches('\'').len();

    // Each SQL or configuration string around the value doubles its quotes, so one quote is 1, 2 or 4 characters wide.
    // Quotes at the start of the value come in pairs.
    let opening = count_quotes(text);
    let quote_width = 1 << opening.trailing_zeros();
    if quote_width > 1 && !text[opening..].contains('\'') && text[opening..].starts_with([' ', ';', ')', '"']) {
        return 0..0;
    }

    let mut position = quote_width;
    while let Some(offset) = text[position..].find('\'') {
        let quotes_start = position + offset;
        let backslashes = quotes_start - text[..quotes_start].trim_end_matches('\\').len();
        // Whether a backslash escapes the quote depends on the strings around the value, which aren't known here.
        if backslashes > 0 && quote_width > 1 {
            break;
        }
        if has_escapes && backslashes % 2 == 1 {
            position = quotes_start + 1;
            continue;
        }
        if let Some(quote) = ESCAPED_QUOTES
            .iter()
            .find(|quote| text[quotes_start..].starts_with(**quote))
        {
            position = quotes_start + quote.len();
            continue;
        }

        // A pair of quotes belongs to the value. An odd one closes it, unless the string continues on the next line.
        let length = count_quotes(&text[quotes_start..]);
        let quotes = length / quote_width;
        position = quotes_start + length;
        if quotes % 2 == 1 {
            let rest = &text[position..];
            let next = skip_blanks(rest);
            if !next.starts_with('\'') || !rest[..rest.len() - next.len()].contains('\n') {
                return quote_width..quotes_start + (quotes - 1) * quote_width;
            }
            position = text.len() - next.len() + count_quotes(next).min(quote_width);
        }
    }
    quote_width..text.len()
}

/// A shell may need a backslash before each dollar sign.
fn in_dollar_quotes(text: &str) -> Option<Range<usize>> {
    let dollar = ["$", r"\$"].into_iter().find(|dollar| text.starts_with(dollar))?;
    let (tag, _) = text[dollar.len()..].split_once(dollar)?;
    if !tag.bytes().all(is_word_byte) {
        return None;
    }

    let quote = &text[..2 * dollar.len() + tag.len()];
    let length = text[quote.len()..].find(quote);
    Some(quote.len()..length.map_or(text.len(), |length| quote.len() + length))
}

pub(super) fn in_double_quotes(text: &str) -> Option<Range<usize>> {
    let inside = text.strip_prefix('"')?;
    let mut quotes = inside.match_indices('"');
    let end = quotes.find(|(at, _)| !inside[..*at].ends_with('\\'));
    Some(1..end.map_or(text.len(), |(at, _)| 1 + at))
}

/// Where the quote is closed that ends the text `before`, if that ends with one.
pub(super) fn closing_quote(before: &str, text: &str) -> Option<usize> {
    let quote = before.chars().next_back().filter(|c| "'\"".contains(*c))?;
    text.find(quote)
}

/// The length of a value that ends at white space, without the signs that close the strings around it.
pub(super) fn unquoted_length(text: &str) -> usize {
    let mut spaces = text.match_indices(char::is_whitespace);
    let end = spaces.find(|(at, _)| !text[..*at].ends_with('\\'));
    let word = &text[..end.map_or(text.len(), |(at, _)| at)];

    let mut quotes = word.match_indices('\'');
    let string_end = quotes.find(|(at, _)| word[at + 1..].starts_with([',', ')', ';', ':']));
    let word = &word[..string_end.map_or(word.len(), |(at, _)| at)];
    let word = word.trim_end_matches(['\'', '"', '`', '\\', ';']);

    let before_dollar_quote = word.strip_suffix('$').and_then(|word| word.rsplit_once('$'));
    match before_dollar_quote {
        Some((value, tag)) if !value.is_empty() && tag.chars().all(char::is_alphabetic) => value.len(),
        _ => word.len(),
    }
}
