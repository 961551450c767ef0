//! Finds the passwords in a text that may quote SQL, connection strings, shell commands or a password file (manual,
//! "CREATE ROLE", "Connection Strings" and "The Password File").
//!
//! These forms are nested in each other's quotes, and the text may be cut off. Where the end of a password is
//! uncertain, the longer reading wins.

use std::ops::Range;

use self::quoting::{closing_quote, in_double_quotes, skip_blanks, string_constant, unquoted_length};

mod quoting;

/// What is shown instead of a password that never has to be restored.
pub const HIDDEN: &str = "(password)";

/// They also end longer names, such as `PGPASSWORD`, `sslpassword` and `ldapbindpasswd`.
const KEYWORDS: [&str; 3] = ["password", "passwd", "client_secret"];
const WORDS_BEFORE_COLUMN: [&str; 8] = ["select", "set", "where", "on", "and", "or", "not", "when"];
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

    let (value, inside) = match after.trim_start().strip_prefix('=') {
        Some(value) => (value.trim_start(), assigned_value(before, value.trim_start())?),
        None => {
            let value = skip_blanks(after);
            let value = value.strip_prefix("to ").unwrap_or(value);
            (value, sql_value(before, value, value.len() < after.len())?)
        }
    };
    let start = text.len() - value.len();
    Some(start + inside.start..start + inside.end)
}

/// What follows `password=` in a connection string, a URI, a shell command or SQL.
fn assigned_value(before: &str, value: &str) -> Option<Range<usize>> {
    if before.ends_with(['?', '&']) {
        return Some(0..unquoted_length(value.split('&').next()?));
    }
    if let Some(inside) = string_constant(value, true).or_else(|| in_double_quotes(value)) {
        return Some(inside);
    }

    let is_variable = before.ends_with("pg");
    let value = if is_variable {
        value.split([';', '&', '|']).next()?
    } else {
        value
    };
    let length = unquoted_length(value);
    (is_variable || !(is_column(before) || &value[..length] == "null")).then_some(0..length)
}

/// Whether the name that ends this text is a column's, as in `SET password = crypt(…)` or `ON u.password = v.password`.
fn is_column(before: &str) -> bool {
    let before_name = before.trim_end_matches(|c: char| c.is_alphanumeric() || "_.\"(".contains(c));
    let last_word = before_name.split_whitespace().next_back().unwrap_or_default();
    before_name.ends_with(char::is_whitespace) && (last_word.ends_with(',') || WORDS_BEFORE_COLUMN.contains(&last_word))
}

/// What follows `PASSWORD` in SQL.
fn sql_value(before: &str, value: &str, is_separate: bool) -> Option<Range<usize>> {
    if !is_role_statement(before) {
        // In `SELECT 'wrong password', 1`, the quote closes a string.
        let closes_string = !is_separate && before.matches('\'').count() % 2 == 1 && !value.starts_with("''");
        return string_constant(value, false).filter(|_| !closes_string);
    }

    // PostgreSQL refuses a password in other quotes or in none, and repeats it in the error.
    let word = &value[..unquoted_length(value)];
    let is_mistyped = is_separate && word.starts_with(|c: char| c.is_alphanumeric() || !c.is_ascii()) && word != "null";
    let quoted = string_constant(value, false).or_else(|| in_double_quotes(value).filter(|_| is_separate));
    quoted.or(is_mistyped.then_some(0..word.len()))
}

fn is_role_statement(before: &str) -> bool {
    let statement = before.rsplit(';').next().unwrap_or_default();
    let words: Vec<&str> = statement
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    words
        .windows(2)
        .any(|pair| matches!(pair, ["create" | "alter", "role" | "user"]))
}

/// The password of `scheme://user:password@host`, given the position of its first colon.
fn in_uri(text: &str, colon: usize) -> Option<Range<usize>> {
    let rest = text[colon..].strip_prefix("://")?;
    let word = rest.split(char::is_whitespace).next()?;
    let before_scheme = text[..colon].trim_end_matches(char::is_alphanumeric);
    let uri = match closing_quote(before_scheme, rest) {
        Some(end) if !word.contains('@') => &rest[..end],
        _ => word,
    };

    let (credentials, _) = uri.rsplit_once('@')?;
    let (user, password) = credentials.split_once(':')?;
    let is_port = password
        .split_once('/')
        .is_some_and(|(port, _)| port.parse::<u16>().is_ok());
    let start = colon + "://".len() + user.len() + 1;
    (!is_port).then_some(start..start + password.len())
}

/// What follows `:port:database:user:`, if the text starts with that.
fn after_login_fields(text: &str) -> Option<&str> {
    let mut rest = text.strip_prefix(':')?;
    let mut next_field = || {
        let length = rest.find(|c| !is_field_char(c) && c != ' ')?;
        let field = &rest[..length];
        rest = rest[length..]
            .strip_prefix(':')
            .filter(|_| field.starts_with(is_field_char))?;
        Some(field)
    };
    let [port, _database, _user] = [next_field()?, next_field()?, next_field()?];

    let is_port = port == "*" || port.starts_with('$') || port.bytes().all(|byte| byte.is_ascii_digit());
    is_port.then_some(rest)
}

/// A field may also be a wildcard or a shell's variable.
fn is_field_char(c: char) -> bool {
    c.is_alphanumeric() || "*_-.@+${}".contains(c)
}

/// The password of `host:port:database:user:password`, given the position of its first colon.
fn in_password_file(text: &str, colon: usize) -> Option<Range<usize>> {
    let rest = after_login_fields(&text[colon..])?;
    let line = rest.lines().next()?;
    let before_host = text[..colon].trim_end_matches(|c| is_field_char(c) || "/:".contains(c));
    let length = match closing_quote(before_host, line) {
        Some(end) => end,
        None => unquoted_length(line.split('>').next()?),
    };

    // `printf` may end the line with an escape.
    let password = line[..length].trim_end_matches(r"\n");
    let start = text.len() - rest.len();
    let whole = &text[before_host.len()..start + password.len()];
    let is_address_or_time = whole.chars().all(|c| c.is_ascii_hexdigit() || ":/. ".contains(c));
    (!is_address_or_time).then_some(start..start + password.len())
}
