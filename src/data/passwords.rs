//! Finds the passwords in a text that may quote SQL, connection strings, shell commands or a password file (manual,
//! "CREATE ROLE", "Connection Strings" and "The Password File").
//!
//! These forms are nested in each other's quotes, and the text may be cut off. Where the end of a password is
//! uncertain, the longer reading wins.

use std::ops::Range;

use self::quoting::{closing_quote, in_double_quotes, skip_blanks, string_constant, unquoted_length};
use crate::sql::tokens;

mod quoting;

/// What is shown instead of a password that never has to be restored.
pub const HIDDEN: &str = "(password)";

/// They also end longer names, such as `PGPASSWORD`, `sslpassword` and `ldapbindpasswd`.
const KEYWORDS: [&str; 6] = [
    "password",
    "passwd",
    "client_secret",
    "scram_client_key",
    "scram_server_key",
    "identified by",
];
/// ODBC's keyword. It is also a shell's command and variable, so it only counts before `=` and a value that isn't a path.
const SHORT_KEYWORD: &str = "pwd";
/// How a password starts that PostgreSQL has encrypted.
const SCRAM_PREFIX: &str = "scram-sha-256$";
const WORDS_BEFORE_COLUMN: [&str; 8] = ["select", "set", "where", "on", "and", "or", "not", "when"];
/// How far the search looks around a keyword, so that a huge text doesn't take quadratic time.
const REACH_BYTES: usize = 4_096;

/// What is known about the place that a text comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The command names a password file, so any five fields with a port may be one of its lines.
    PasswordFile,
    /// Such a line must have the default port or two wildcards. `user:42:cart:items:count` is ordinary data.
    Other,
}

impl Origin {
    pub fn of(command: &str) -> Self {
        let command = command.to_ascii_lowercase();
        if command.replace("pgpassword", "").contains("pgpass") || command.contains("passfile") {
            Self::PasswordFile
        } else {
            Self::Other
        }
    }
}

/// The byte ranges of the passwords, in order. None is empty, and no two overlap.
pub fn find_passwords(text: &str, origin: Origin) -> Vec<Range<usize>> {
    let text = text.to_ascii_lowercase();
    let mut found: Vec<Range<usize>> = Vec::new();
    for (at, _) in text.match_indices(['p', 'c', 's', 'i', ':']) {
        if found.last().is_some_and(|last| at < last.end) {
            continue;
        }

        let start = text.floor_char_boundary(at.saturating_sub(REACH_BYTES));
        let window = &text[start..text.floor_char_boundary(at + REACH_BYTES)];
        if let Some(range) = password_at(window, at - start, origin).filter(|range| !range.is_empty()) {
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

/// Whether [`find_passwords`] may find anything in a server's or a program's output, or in a string that it quotes as
/// JSON.
pub fn may_have_password(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let begins_password = |(at, _)| text[at..].starts_with("://") || login_fields(&text[at..]).is_some();
    let mut keywords = KEYWORDS.iter().chain(&[SHORT_KEYWORD, SCRAM_PREFIX]);
    keywords.any(|keyword| text.contains(keyword)) || text.match_indices(':').any(begins_password)
}

/// The text with each password replaced by what `replacement` returns for it.
pub fn replace_passwords(text: &str, origin: Origin, mut replacement: impl FnMut(&str) -> String) -> String {
    let mut replaced = String::new();
    let mut copied = 0;
    for range in find_passwords(text, origin) {
        replaced += &text[copied..range.start];
        replaced += &replacement(&text[range.clone()]);
        copied = range.end;
    }
    replaced + &text[copied..]
}

pub fn without_passwords(text: &str) -> String {
    replace_passwords(text, Origin::of(text), |_| HIDDEN.to_owned())
}

/// The password that a keyword or a colon at this position introduces. Here and below, the text is in lower case.
fn password_at(text: &str, at: usize, origin: Origin) -> Option<Range<usize>> {
    let (before, rest) = text.split_at(at);
    if rest.starts_with(':') {
        return in_uri(text, at).or_else(|| in_password_file(text, at, origin));
    }
    if let Some(secret) = rest.strip_prefix(SCRAM_PREFIX) {
        let after = secret.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+/=:$".contains(c));
        return secret.contains(':').then_some(at..text.len() - after.len());
    }

    let length = match KEYWORDS.iter().find(|keyword| rest.starts_with(**keyword)) {
        Some(keyword) => keyword.len(),
        None => length_of_other_keyword(before, rest)?,
    };
    after_keyword(text, at..at + length)
}

/// The length of ODBC's keyword or of a misspelt `PASSWORD`, if the rest starts with one.
fn length_of_other_keyword(before: &str, rest: &str) -> Option<usize> {
    if !rest.starts_with('p') || before.ends_with(is_name_char) {
        return None;
    }

    let after = rest.trim_start_matches(is_name_char);
    let word = &rest[..rest.len() - after.len()];
    let is_short_keyword = word == SHORT_KEYWORD && after.starts_with('=') && !after.starts_with("=/");
    let is_misspelt = after.trim_start().starts_with('\'')
        && word.len() < 2 * "password".len()
        && strsim::osa_distance(word, "password") <= 2
        && is_role_statement(before);
    (is_short_keyword || is_misspelt).then_some(word.len())
}

fn is_name_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The value of `PASSWORD '…'`, of `password=…` or of JSON's `"password": "…"`.
fn after_keyword(text: &str, keyword: Range<usize>) -> Option<Range<usize>> {
    let before = &text[..keyword.start];
    let after = &text[keyword.end..];
    let after_quoted_name = after.strip_prefix('"');
    let (value, inside) = match after_quoted_name.and_then(|after| after.trim_start().strip_prefix(':')) {
        Some(value) => (value.trim_start(), in_double_quotes(value.trim_start())?),
        None if before.ends_with('"') => value_after_name(before, after_quoted_name.unwrap_or(after))?,
        None => value_after_name(before, after)?,
    };
    let start = text.len() - value.len();
    Some(start + inside.start..start + inside.end)
}

/// The rest of the text from the value on, and the password in that.
fn value_after_name<'a>(before: &str, after: &'a str) -> Option<(&'a str, Range<usize>)> {
    let assigned = after.trim_start().strip_prefix('=').map(str::trim_start);
    let value = assigned.unwrap_or_else(|| skip_blanks(after).trim_start_matches("to "));
    if let Some(argument) = argument_of_format(before, value) {
        return Some((argument, string_constant(argument, false)?));
    }

    let inside = match assigned {
        Some(_) => assigned_value(before, value, !after.starts_with('='))?,
        None => sql_value(before, value, value.len() < after.len())?,
    };
    Some((value, inside))
}

/// In `format('… PASSWORD %L', …)`, the rest of the text from the argument on that replaces this specifier.
fn argument_of_format<'a>(before: &str, value: &'a str) -> Option<&'a str> {
    const SPECIFIERS: [&str; 3] = ["%l", "%s", "%i"];
    let specifier = value.trim_start_matches('\'');
    SPECIFIERS.iter().find(|known| specifier.starts_with(**known))?;
    let (_, format_start) = before.rsplit_once("format(")?;
    let earlier: usize = SPECIFIERS.iter().map(|known| format_start.matches(known).count()).sum();

    let closing_quote = value
        .match_indices(['\'', '$'])
        .find(|(at, _)| value[at + 1..].trim_start().starts_with(','))?;
    let mut rest = &value[closing_quote.0 + 1..];
    let mut depth = 0;
    let mut commas = 0;
    for (_, token) in tokens(rest) {
        rest = &rest[token.len()..];
        match token {
            "(" | "[" => depth += 1,
            ")" if depth == 0 => return None,
            ")" | "]" => depth -= 1,
            "," if depth == 0 && commas == earlier => return Some(skip_blanks(rest)),
            "," if depth == 0 => commas += 1,
            _ => {}
        }
    }
    None
}

/// What follows `password=` in a connection string, a URI, a shell command or SQL.
fn assigned_value(before: &str, value: &str, has_blank_before_sign: bool) -> Option<Range<usize>> {
    if before.ends_with(['?', '&']) {
        return Some(0..unquoted_length(value.split('&').next()?));
    }
    if let Some(inside) = string_constant(value, true).or_else(|| in_double_quotes(value)) {
        return Some(inside);
    }
    if before.ends_with("pg") {
        return Some(0..unquoted_length(value.split([';', '&', '|']).next()?));
    }

    let length = unquoted_length(value);
    let is_sentence =
        follows_ordinary_word(before) && (has_blank_before_sign || starts_ordinary_word(&value[length..]));
    (!is_sentence && !is_column(before) && &value[..length] != "null").then_some(0..length)
}

/// In a connection string, each word is a keyword with its value. In `Forgot password = click here`, they aren't.
fn follows_ordinary_word(before: &str) -> bool {
    let Some(before) = before.strip_suffix(' ') else {
        return false;
    };
    let before_word = before.trim_end_matches(char::is_alphabetic);
    let starts_word = before_word.is_empty() || before_word.ends_with([' ', '\'', '"']);
    before_word.len() < before.len() && starts_word && !before_word.trim_end().ends_with('=')
}

fn starts_ordinary_word(after: &str) -> bool {
    let Some(after) = after.strip_prefix(' ') else {
        return false;
    };
    let after_word = after.trim_start_matches(is_name_char);
    after_word.len() < after.len() && !after_word.trim_start().starts_with('=')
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

/// Whether the port and the database are typical of a password file, and what follows, if the text starts with
/// `:port:database:user:`.
fn login_fields(text: &str) -> Option<(bool, &str)> {
    let mut rest = text.strip_prefix(':')?;
    let mut next_field = || {
        let length = rest.find(|c| !is_field_char(c) && c != ' ')?;
        let field = &rest[..length];
        rest = rest[length..]
            .strip_prefix(':')
            .filter(|_| field.starts_with(is_field_char))?;
        Some(field)
    };
    let [port, database, _user] = [next_field()?, next_field()?, next_field()?];

    let is_port = port == "*" || port.starts_with('$') || port.bytes().all(|byte| byte.is_ascii_digit());
    let is_typical = port == "5432" || [port, database] == ["*", "*"];
    is_port.then_some((is_typical, rest))
}

/// A field may also be a wildcard or a shell's variable.
fn is_field_char(c: char) -> bool {
    c.is_alphanumeric() || "*_-.@+${}".contains(c)
}

/// The password of `host:port:database:user:password`, given the position of its first colon.
fn in_password_file(text: &str, colon: usize, origin: Origin) -> Option<Range<usize>> {
    let (is_typical, rest) = login_fields(&text[colon..])?;
    if !is_typical && origin != Origin::PasswordFile {
        return None;
    }

    let line = rest.lines().next()?;
    let before_host = text[..colon].trim_end_matches(|c| is_field_char(c) || "/:".contains(c));
    let length = match closing_quote(before_host, line) {
        Some(end) => end,
        None if before_host.is_empty() || before_host.ends_with('\n') => line.len(),
        None => unquoted_length(line.split('>').next()?),
    };

    // `printf` may end the line with an escape.
    let password = line[..length].trim_end_matches(r"\n");
    let start = text.len() - rest.len();
    let whole = &text[before_host.len()..start + password.len()];
    let is_address_or_time = whole.chars().all(|c| c.is_ascii_hexdigit() || ":/. ".contains(c));
    (!is_address_or_time).then_some(start..start + password.len())
}
