//! Finds the passwords in a text that may quote SQL, connection strings, shell commands or a password file (manual,
//! "CREATE ROLE", "Connection Strings" and "The Password File").
//!
//! These forms are nested in each other's quotes, and the text may be cut off. Where the end of a password is
//! uncertain, the longer reading wins.

use std::ops::Range;

use super::sql::{TokenKind, is_word_byte, tokens};

/// What is shown instead of a password that never has to be restored.
pub const HIDDEN: &str = "(password)";

/// They also end longer names, such as `PGPASSWORD`, `sslpassword` and `ldapbindpasswd`.
const KEYWORDS: [&str; 3] = ["password", "passwd", "client_secret"];
const ROLE_STATEMENTS: [&str; 4] = ["create role ", "create user ", "alter role ", "alter user "];
/// How `sh` gets a single quote into a string in single quotes.
const SHELL_QUOTES: [&str; 2] = [r"'\''", r#"'"'"'"#];

/// How far the search looks around a keyword, so that a huge text doesn't take quadratic time.
const REACH_BYTES: usize = 4_096;

/// The byte ranges of the passwords, in order. None is empty, and no two overlap.
pub fn find_passwords(text: &str) -> Vec<Range<usize>> {
    let text = text.to_ascii_lowercase();
    let mut found: Vec<Range<usize>> = Vec::new();
    for (at, _) in text.match_indices(['p', 'c', ':']) {
        if found.last().is_some_and(|last| at < last.end) {
            continue;
        }

        let start = text.floor_char_boundary(at.saturating_sub(REACH_BYTES));
        let window = &text[start..text.floor_char_boundary(at + REACH_BYTES)];
        if let Some(range) = password_at(window, at - start).filter(|range| !range.is_empty()) {
            let end = if range.end == window.len() {
                text.len()
            } else {
                start + range.end
            };
            found.push(start + range.start..end);
        }
    }
    found
}

/// Whether [`find_passwords`] may find anything in this text, or in a string that it quotes as JSON.
pub fn may_have_password(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let begins_password = |(at, _)| text[at..].starts_with("://") || after_login_fields(&text[at..]).is_some();
    KEYWORDS.iter().any(|keyword| text.contains(keyword)) || text.match_indices(':').any(begins_password)
}

/// The text with each password replaced by what `replacement` returns for it.
pub fn replace_passwords(text: &str, mut replacement: impl FnMut(&str) -> String) -> String {
    let mut replaced = String::new();
    let mut copied = 0;
    for range in find_passwords(text) {
        replaced += &text[copied..range.start];
        replaced += &replacement(&text[range.clone()]);
        copied = range.end;
    }
    replaced + &text[copied..]
}

pub fn without_passwords(text: &str) -> String {
    replace_passwords(text, |_| HIDDEN.to_owned())
}

/// The password that a keyword or a colon at this position introduces. Here and below, the text is in lower case.
fn password_at(text: &str, at: usize) -> Option<Range<usize>> {
    if text[at..].starts_with(':') {
        return in_uri(text, at).or_else(|| in_password_file(text, at));
    }
    let keyword = KEYWORDS.iter().find(|keyword| text[at..].starts_with(**keyword))?;
    after_keyword(text, at..at + keyword.len())
}

/// The value of `PASSWORD '…'` or of `password=…`.
fn after_keyword(text: &str, keyword: Range<usize>) -> Option<Range<usize>> {
    let before = &text[..keyword.start];
    let mut after = &text[keyword.end..];
    if before.ends_with('"') {
        after = after.strip_prefix('"').unwrap_or(after);
    }
    let ends_string = after.starts_with('\'') && before.matches('\'').count() % 2 == 1 && !after.starts_with("''");
    if ends_string && !is_role_statement(before) {
        return None;
    }

    let (value, inside) = match after.trim_start().strip_prefix('=') {
        Some(value) if before.ends_with(['?', '&']) => (value, 0..unquoted_length(value.split('&').next()?)),
        Some(value) => {
            let value = value.trim_start();
            let inside = string_constant(value).or_else(|| in_double_quotes(value));
            (value, inside.unwrap_or_else(|| 0..unquoted_length(value)))
        }
        None => {
            let value = skip_blanks(after);
            let is_separate = value.len() < after.len();
            let mistyped = || wrongly_quoted(value).filter(|_| is_separate && is_role_statement(before));
            (value, string_constant(value).or_else(mistyped)?)
        }
    };
    let start = text.len() - value.len();
    Some(start + inside.start..start + inside.end)
}

fn is_role_statement(start: &str) -> bool {
    ROLE_STATEMENTS.iter().any(|statement| start.contains(statement))
}

/// The text after its leading white space and comments. A shell command may continue on the next line.
fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start().trim_start_matches("\\\n").trim_start();
        match tokens(text).next() {
            Some((TokenKind::Comment, comment)) => text = &text[comment.len()..],
            _ => return text,
        }
    }
}

/// The inside of the SQL string that the text starts with.
fn string_constant(text: &str) -> Option<Range<usize>> {
    let quoted = ["e", "u&", ""]
        .iter()
        .find_map(|prefix| text.strip_prefix(prefix).filter(|rest| rest.starts_with('\'')));
    let Some(quoted) = quoted else {
        return in_dollar_quotes(text);
    };

    let prefix = text.len() - quoted.len();
    let inside = match SHELL_QUOTES.iter().find(|quote| quoted.starts_with(**quote)) {
        Some(quote) => quote.len()..quoted.rfind(quote).filter(|end| *end > 0).unwrap_or(quoted.len()),
        None => in_single_quotes(quoted),
    };
    Some(prefix + inside.start..prefix + inside.end)
}

fn in_single_quotes(text: &str) -> Range<usize> {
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
        // Whether a backslash escapes the quote depends on the strings around the value, which aren't known here.
        if text[..quotes_start].ends_with('\\') {
            break;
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

fn in_double_quotes(text: &str) -> Option<Range<usize>> {
    let inside = text.strip_prefix('"')?;
    let mut quotes = inside.match_indices('"');
    let end = quotes.find(|(at, _)| !inside[..*at].ends_with('\\'));
    Some(1..end.map_or(text.len(), |(at, _)| 1 + at))
}

/// A password in double quotes or in none. PostgreSQL refuses it, and quotes it in the error.
fn wrongly_quoted(text: &str) -> Option<Range<usize>> {
    let word = &text[..unquoted_length(text)];
    let is_value = word.starts_with(char::is_alphanumeric) && word != "null";
    in_double_quotes(text).or(is_value.then_some(0..word.len()))
}

/// The length of a value that ends at white space, without the signs that close the strings around it.
fn unquoted_length(text: &str) -> usize {
    let mut spaces = text.match_indices(char::is_whitespace);
    let end = spaces.find(|(at, _)| !text[..*at].ends_with('\\'));
    let word = &text[..end.map_or(text.len(), |(at, _)| at)];

    let is_string_end = |(at, _): &(usize, &str)| word[at + 1..].starts_with([',', ')', ';', ':']);
    let word = &word[..word
        .match_indices('\'')
        .find(is_string_end)
        .map_or(word.len(), |(at, _)| at)];
    let word = word.trim_end_matches(['\'', '"', '`', '\\', ';']);
    word.strip_suffix("$$").unwrap_or(word).len()
}

/// The password of `scheme://user:password@host`, given the position of its first colon.
fn in_uri(text: &str, colon: usize) -> Option<Range<usize>> {
    let uri = text[colon..].strip_prefix("://")?.split(char::is_whitespace).next()?;
    let (credentials, _) = uri.rsplit_once('@')?;
    let (user, password) = credentials.split_once(':')?;
    let start = colon + "://".len() + user.len() + 1;
    Some(start..start + password.len())
}

/// What follows `:port:database:user:`, if the text starts with that.
fn after_login_fields(text: &str) -> Option<&str> {
    let mut rest = text.strip_prefix(':')?;
    let mut next_field = || {
        let length = rest.find(|c| !is_field_char(c))?;
        let field = &rest[..length];
        rest = rest[length..].strip_prefix(':').filter(|_| length > 0)?;
        Some(field)
    };
    let [port, _database, _user] = [next_field()?, next_field()?, next_field()?];

    let is_port = port == "*" || port.starts_with('$') || port.bytes().all(|byte| byte.is_ascii_digit());
    is_port.then_some(rest)
}

/// A field may also be a wildcard or a shell's variable.
fn is_field_char(c: char) -> bool {
    c.is_alphanumeric() || "*_-.${}".contains(c)
}

/// The password of `host:port:database:user:password`, given the position of its first colon.
fn in_password_file(text: &str, colon: usize) -> Option<Range<usize>> {
    let rest = after_login_fields(&text[colon..])?;
    let before_host = text[..colon].trim_end_matches(|c| is_field_char(c) || "/:".contains(c));
    let start = text.len() - rest.len();
    let is_ipv6_address = text[before_host.len()..start]
        .chars()
        .all(|c| c == ':' || c.is_ascii_hexdigit());
    if is_ipv6_address {
        return None;
    }

    // If the line is in quotes, its password may have spaces.
    let line = rest.lines().next()?;
    let quote = before_host.chars().last().filter(|c| "'\"".contains(*c));
    let length = quote
        .and_then(|quote| line.find(quote))
        .unwrap_or_else(|| unquoted_length(line));
    // `printf` may end the line with an escape.
    let password = line[..length].trim_end_matches(r"\n");
    Some(start..start + password.len())
}
