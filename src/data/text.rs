//! Makes text from servers, engines and files safe to show in a terminal, and formats sizes, times and plurals.

use crate::units::SIZES;

/// Makes everything visible that could move the cursor, colour the screen or turn the reading direction: newline and
/// carriage return become `\n` and `\r`, other such characters `\u{..}`. A tab becomes a space.
pub fn escape_control_chars(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\t' => out.push(' '),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            c if is_terminal_control_char(c) => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
    }
    out
}

/// An error's message as the screen shows it: safe for a terminal, and without the system's error number.
pub fn describe_error(error: &impl ToString) -> String {
    escape_control_chars(&without_os_error_code(&error.to_string()))
}

/// Removes each " (os error 111)", which Rust appends to the system's message and which tells a learner nothing.
pub fn without_os_error_code(text: &str) -> String {
    const START: &str = " (os error ";
    let mut parts = text.split(START);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix(')') {
            Some(rest) => out.push_str(rest),
            None => out.extend([START, part]),
        }
    }
    out
}

/// The text with its first letter in upper case.
///
/// A first word that looks like the name of a node or setting (`p`, `s1`, `wal_level`) stays as it is.
pub fn capitalize(text: &str) -> String {
    let word = text.split([' ', ':', '\'']).next().unwrap_or_default();
    if (word.len() == 1 && word != "a") || word.contains(|c: char| c.is_ascii_digit() || c == '_') {
        return text.to_owned();
    }

    let mut letters = text.chars();
    letters
        .next()
        .map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

/// Quotes text as one word for a POSIX shell.
pub fn shell_quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// A path as an argument of a command that the user may copy into a shell. It is quoted only if necessary.
pub fn shell_quote_if_needed(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "-._/".contains(c));
    if is_plain { text.to_owned() } else { shell_quote(text) }
}

/// [`escape_control_chars`] of each line.
pub fn escape_each_line(text: &str) -> Vec<String> {
    text.lines().map(escape_control_chars).collect()
}

/// Like [`escape_control_chars`], but keeps line breaks: for text of several lines that is printed as it is.
pub fn escape_keeping_newlines(text: &str) -> String {
    joined(
        text.split('\n')
            .map(|line| escape_control_chars(line.strip_suffix('\r').unwrap_or(line))),
        "\n",
    )
}

/// A file's name without its directory and without `.toml`, in any case.
pub fn toml_file_stem(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or_default();
    match name.rsplit_once('.') {
        Some((stem, extension)) if extension.eq_ignore_ascii_case("toml") => stem,
        _ => name,
    }
}

/// A part of what the user typed, for a message: short, safe for a terminal, and between backticks.
pub fn quote_input(text: &str) -> String {
    format!("`{}`", escape_control_chars(&clip_chars(text, 40)))
}

/// The first `most` characters, and an ellipsis if there are more.
pub fn clip_chars(text: &str, most: usize) -> String {
    text.char_indices()
        .nth(most)
        .map_or_else(|| text.to_owned(), |(at, _)| format!("{}…", &text[..at]))
}

/// Bytes with a unit of PostgreSQL's (1 kB = 1024 B).
pub fn format_bytes(n: u64) -> String {
    // The next unit begins where this one would show four digits.
    let fits = |(_, factor): &&(&str, u64)| {
        let limit = if *factor == 1 { 1024.0 } else { 999.5 };
        (n as f64 / *factor as f64) < limit
    };
    let (unit, factor) = SIZES.iter().find(fits).unwrap_or(&SIZES[SIZES.len() - 1]);

    let value = n as f64 / *factor as f64;
    if value < 9.95 && *factor > 1 {
        format!("{value:.1} {unit}")
    } else {
        format!("{value:.0} {unit}")
    }
}

/// The singular or plural that goes with `n`: `session`, `sessions`.
pub fn pluralize(n: u64, thing: &str) -> String {
    format!("{thing}{}", if n == 1 { "" } else { "s" })
}

/// `1 session`, `2 sessions`. `ui::metrics::plural` also puts commas into the number.
pub fn count_with_noun(n: u64, thing: &str) -> String {
    format!("{n} {}", pluralize(n, thing))
}

/// The items as text, with a separator between them.
pub fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    items
        .into_iter()
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(separator)
}

/// A value for PostgreSQL's configuration files, in single quotes; backslashes are escapes there, too (see "Setting
/// Parameters"; guc-file.l).
pub fn quote_conf_value(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}

/// The word that goes with `n` where adding an s isn't enough: `is` or `are`.
pub fn singular_or_plural<'a>(n: u64, one: &'a str, many: &'a str) -> &'a str {
    if n == 1 { one } else { many }
}

/// Whether a character could move the cursor, colour the screen or turn the reading direction.
pub fn is_terminal_control_char(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{61C}' | '\u{200B}' | '\u{200E}' | '\u{200F}' | '\u{2028}' | '\u{2029}' | '\u{FEFF}'
        )
        || matches!(c, '\u{202A}'..='\u{202E}' | '\u{2060}'..='\u{2069}')
}

/// Whether `name` can stand unquoted as a setting's name, in SQL and in files: `work_mem`,
/// `auto_explain.log_min_duration`.
pub fn is_setting_name(name: &str) -> bool {
    let part = |p: &str| {
        p.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && p.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
    };
    name.len() <= 63 && name.split('.').count() <= 2 && name.split('.').all(part)
}

/// The last four lines of a program's output, as one line for the journal.
pub fn summarize_output(output: &str) -> String {
    let lines: Vec<&str> = output.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    lines[lines.len().saturating_sub(4)..].join(" / ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn survives(text: &str) -> Option<char> {
        escape_control_chars(text).chars().find(|c| {
            let code = u32::from(*c);
            code < 0x20
                || (0x7f..=0x9f).contains(&code)
                || (0x202A..=0x202E).contains(&code)
                || (0x2066..=0x2069).contains(&code)
                || [0x200E, 0x200F, 0x061C].contains(&code)
        })
    }

    proptest! {
        #[test]
        fn unsafe_characters_are_escaped(text: String) {
            prop_assert_eq!(survives(&text), None);
        }

        #[test]
        fn escaping_is_idempotent(text: String) {
            let once = escape_control_chars(&text);
            prop_assert_eq!(escape_control_chars(&once), once);
        }

        #[test]
        fn ordinary_text_is_unchanged(text in "[ -~äöü€—]{0,80}") {
            prop_assert_eq!(escape_control_chars(&text), text);
        }
    }

    #[test]
    fn plural_depends_on_count() {
        assert_eq!(
            [0, 1, 2].map(|n| count_with_noun(n, "session")),
            ["0 sessions", "1 session", "2 sessions"]
        );
        assert_eq!(
            [0, 1, 2].map(|n| singular_or_plural(n, "is", "are")),
            ["are", "is", "are"]
        );
    }

    #[test]
    fn control_and_bidi_characters_are_escaped() {
        let named = (0..0x20)
            .chain(0x7f..=0x9f)
            .chain(0x202A..=0x202E)
            .chain(0x2066..=0x2069);
        for code in named.chain([0x200E, 0x200F, 0x061C]) {
            let text: String = char::from_u32(code).into_iter().collect();
            assert_eq!(survives(&text), None, "{code:x}");
        }
    }

    #[test]
    fn terminal_escape_sequences_are_neutralized() {
        assert_eq!(escape_control_chars("a\x1b[31mb\tc\n"), "a\\u{1b}[31mb c\\n");
        assert_eq!(escape_each_line("a\nb\r\n"), ["a", "b"]);
        assert_eq!(escape_keeping_newlines("a\r\nb\x1bc\rd\n\n"), "a\nb\\u{1b}c\\rd\n\n");
    }
}
