//! Splits SQL into tokens, as PostgreSQL and psql do (manual, "Lexical Structure").

/// As much as callers need to know of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    Whitespace,
    Comment,
    /// A constant in single quotes or in dollar quotes. A prefix such as `E` is a token of its own.
    String,
    QuotedName,
    /// A word, a number or a sign.
    Other,
}

/// The tokens of a text. Together they are the whole text.
pub fn tokens(mut text: &str) -> impl Iterator<Item = (TokenKind, &str)> {
    let mut has_backslash_escapes = false;
    std::iter::from_fn(move || {
        if text.is_empty() {
            return None;
        }

        let (token, rest) = text.split_at(token_length(text.as_bytes(), has_backslash_escapes));
        text = rest;
        has_backslash_escapes = token.eq_ignore_ascii_case("e");
        Some((kind_of(token), token))
    })
}

/// A statement without its comments and its final semicolon, and with single blanks between its tokens.
pub fn on_one_line(text: &str) -> String {
    let mut line = String::new();
    for (kind, token) in tokens(text) {
        match kind {
            TokenKind::Whitespace | TokenKind::Comment if line.is_empty() || line.ends_with(' ') => {}
            TokenKind::Whitespace | TokenKind::Comment => line.push(' '),
            TokenKind::String | TokenKind::QuotedName | TokenKind::Other => line += token,
        }
    }
    line.trim_end_matches([';', ' ']).to_owned()
}

/// What to type in psql, so that it sends these statements as one query, as the `sql` command does.
pub fn as_typed_in_psql(text: &str) -> String {
    let line = on_one_line(text);
    let typed = tokens(&line).map(|(_, token)| if token == ";" { r"\;" } else { token });
    typed.chain([";"]).collect()
}

fn kind_of(token: &str) -> TokenKind {
    match token.as_bytes() {
        [byte] if byte.is_ascii_whitespace() => TokenKind::Whitespace,
        [b'-', b'-', ..] | [b'/', b'*', ..] => TokenKind::Comment,
        [b'\'', ..] => TokenKind::String,
        // A parameter such as `$1` has no second dollar sign.
        [b'$', rest @ ..] if rest.contains(&b'$') => TokenKind::String,
        [b'"', ..] => TokenKind::QuotedName,
        _ => TokenKind::Other,
    }
}

/// The length of the token at the start of a non-empty text, in any client encoding. One that isn't closed takes the
/// rest. `has_backslash_escapes` is for a string after `E`.
pub fn token_length(text: &[u8], has_backslash_escapes: bool) -> usize {
    let word_end =
        |from: usize, is_part: fn(u8) -> bool| from + text[from..].iter().take_while(|b| is_part(**b)).count();
    match text {
        [b'\\', b';' | b':', ..] => 2,
        [b'\\', ..] | [b'-', b'-', ..] => word_end(1, |byte| byte != b'\n'),
        [b'/', b'*', ..] => {
            let mut at = 2;
            let mut depth = 1;
            while depth > 0 && at < text.len() {
                match &text[at..] {
                    [b'/', b'*', ..] => {
                        depth += 1;
                        at += 2;
                    }
                    [b'*', b'/', ..] => {
                        depth -= 1;
                        at += 2;
                    }
                    _ => at += 1,
                }
            }
            at
        }
        [quote @ (b'\'' | b'"'), ..] => {
            let mut at = 1;
            loop {
                match &text[at..] {
                    [] => return at,
                    [b'\\', _, ..] if has_backslash_escapes && *quote == b'\'' => at += 2,
                    [first, second, ..] if first == quote && second == quote => at += 2,
                    [first, ..] if first == quote => return at + 1,
                    _ => at += 1,
                }
            }
        }
        [b'$', ..] => {
            let tag_end = word_end(1, |byte| is_word_byte(byte) && byte != b'$');
            let Some(tag) = text.get(..=tag_end).filter(|tag| tag.ends_with(b"$")) else {
                return tag_end;
            };
            find(&text[tag.len()..], tag).map_or(text.len(), |body| body + 2 * tag.len())
        }
        _ => word_end(0, is_word_byte).max(1),
    }
}

/// Whether a name without quotes may have this byte.
pub fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    text.windows(part.len()).position(|window| window == part)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn tokens_are_the_whole_text(text in r#"[eEa1ä'"$\\/*;: \n-]{0,30}"#) {
            prop_assert_eq!(tokens(&text).map(|(_, token)| token).collect::<String>(), text.as_str());
        }
    }
}
