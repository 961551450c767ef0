//! Scans a psql script for what must be arranged before psql can run it on a new server: included files, roles, and lines that only newer
//! versions know. It works on bytes, because a dump may have any client encoding. psql remains the parser: a miss here ends in its error.

use std::collections::BTreeSet;
use std::ops::Range;

/// Words in the position of a role that name none.
const NOT_ROLES: [&str; 6] = ["public", "current_user", "current_role", "session_user", "default", "none"];

/// A part of a script that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Directive {
    /// `\i`, or `\ir` if the path is relative to the including file.
    Include { path: String, is_relative: bool },
    /// `\restrict` or `\unrestrict`, which psql knows from 15.14, 16.10 and 17.6 on.
    Restrict,
    /// `SET transaction_timeout = 0;`: pg_dump writes it from 17 on, and older servers reject it.
    NoTransactionTimeout,
}

/// The roles that scripts mention.
#[derive(Clone, Debug, Default)]
pub struct Roles {
    used: BTreeSet<String>,
    created: BTreeSet<String>,
}

impl Roles {
    /// Owners and grantees that the scripts don't create. pg_dump never writes `CREATE ROLE`.
    pub fn missing(&self) -> impl Iterator<Item = &String> {
        self.used.difference(&self.created).filter(|name| !name.starts_with("pg_"))
    }

    fn note_statement(&mut self, tokens: &[&[u8]]) {
        let starts_with = |words: &[&str]| has_words_at(tokens, 0, words);
        if starts_with(&["insert"]) {
            return;
        }
        let has_grantees = starts_with(&["grant"])
            || starts_with(&["revoke"])
            || starts_with(&["alter", "default"])
            || starts_with(&["create", "policy"]);
        for at in 0..tokens.len() {
            let is = |words: &[&str]| has_words_at(tokens, at, words);
            if is(&["create", "role"]) || is(&["create", "user"]) || is(&["create", "group"]) {
                self.created.extend(role_list(&tokens[at + 2..]));
            } else if is(&["owner", "to"]) || is(&["for", "role"]) || (at == 0 && is(&["set", "role"])) {
                self.used.extend(role_list(&tokens[at + 2..]));
            } else if is(&["authorization"]) && (starts_with(&["create", "schema"]) || starts_with(&["set"]))
                || has_grantees && (is(&["to"]) || is(&["from"]) && !starts_with(&["create"]))
            {
                self.used.extend(role_list(&tokens[at + 1..]));
            }
        }
    }

    /// A `DO` block often creates a role unless it exists.
    fn note_do_block(&mut self, body: &[u8]) {
        let words = body.split(|byte| !is_word_byte(*byte) && !b"\"-".contains(byte)).filter(|word| !word.is_empty());
        self.note_statement(&words.collect::<Vec<_>>());
    }
}

/// The directives of a script with their byte ranges, in order. Its roles are added to `roles`.
pub fn scan(text: &[u8], roles: &mut Roles) -> Vec<(Range<usize>, Directive)> {
    let (mut directives, mut tokens) = (Vec::new(), Vec::<&[u8]>::new());
    let (mut at, mut statement_start, mut is_restricted) = (0, 0, false);
    while at < text.len() {
        let (start, rest) = (at, &text[at..]);
        at += token_length(rest, tokens.last().is_some_and(|last| last.eq_ignore_ascii_case(b"e")));
        let token = &text[start..at];
        match token {
            [b'\\', command @ ..] => {
                let command = String::from_utf8_lossy(command);
                let (name, argument) = command.trim().split_once([' ', '\t']).unwrap_or((command.trim(), ""));
                match name {
                    "restrict" | "unrestrict" => {
                        is_restricted = name == "restrict";
                        directives.push((start..at, Directive::Restrict));
                    }
                    "i" | "include" | "ir" | "include_relative" if !is_restricted => {
                        let path = argument.trim().trim_end_matches(';').trim_matches('\'').to_owned();
                        directives.push((start..at, Directive::Include { path, is_relative: name.contains('r') }));
                    }
                    "copy" if argument.to_ascii_lowercase().contains("from stdin") => at = end_of_copy_data(text, at),
                    // `\g`, `\gset` and `\gexec` end a statement.
                    _ if name.starts_with('g') => tokens.clear(),
                    _ => {}
                }
            }
            b";" => {
                roles.note_statement(&tokens);
                if has_words_at(&tokens, 0, &["do"]) {
                    roles.note_do_block(&text[statement_start..at]);
                } else if tokens.len() == 4 && has_words_at(&tokens, 0, &["set", "transaction_timeout", "=", "0"]) {
                    directives.push((statement_start..at, Directive::NoTransactionTimeout));
                } else if has_words_at(&tokens, 0, &["copy"])
                    && (0..tokens.len()).any(|index| has_words_at(&tokens, index, &["from", "stdin"]))
                {
                    at = end_of_copy_data(text, at);
                }
                tokens.clear();
            }
            [b'-', b'-', ..] | [b'/', b'*', ..] => {}
            [byte] if byte.is_ascii_whitespace() => {}
            _ => {
                if tokens.is_empty() {
                    statement_start = start;
                }
                tokens.push(token);
            }
        }
    }
    roles.note_statement(&tokens);
    directives
}

/// The length of the token at the start of a non-empty text (manual, "Lexical Structure"). One that isn't closed takes the rest.
fn token_length(text: &[u8], has_backslash_escapes: bool) -> usize {
    let word_end =
        |from: usize, is_part: fn(u8) -> bool| from + text[from..].iter().take_while(|b| is_part(**b)).count();
    match text {
        [b'\\', b';' | b':', ..] => 2,
        [b'\\', ..] | [b'-', b'-', ..] => word_end(1, |byte| byte != b'\n'),
        [b'/', b'*', ..] => {
            let (mut at, mut depth) = (2, 1);
            while depth > 0 && at < text.len() {
                match &text[at..] {
                    [b'/', b'*', ..] => (at, depth) = (at + 2, depth + 1),
                    [b'*', b'/', ..] => (at, depth) = (at + 2, depth - 1),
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
            let Some(tag) = text.get(..=tag_end).filter(|tag| tag.ends_with(b"$")) else { return tag_end };
            find(&text[tag.len()..], tag).map_or(text.len(), |body| body + 2 * tag.len())
        }
        _ => word_end(0, is_word_byte).max(1),
    }
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    text.windows(part.len()).position(|window| window == part)
}

/// The position after the line `\.` that ends the data of a `COPY`.
fn end_of_copy_data(text: &[u8], from: usize) -> usize {
    find(&text[from..], b"\n\\.\n").map_or(text.len(), |length| from + length + 4)
}

fn has_words_at(tokens: &[&[u8]], at: usize, words: &[&str]) -> bool {
    let there = tokens.get(at..at + words.len());
    there.is_some_and(|there| there.iter().zip(words).all(|(token, word)| token.eq_ignore_ascii_case(word.as_bytes())))
}

/// The roles at the start of these tokens, separated by commas.
fn role_list(tokens: &[&[u8]]) -> Vec<String> {
    let mut names = Vec::new();
    for pair in tokens.chunks(2) {
        let token = String::from_utf8_lossy(pair[0]);
        match token.strip_prefix('"').and_then(|quoted| quoted.strip_suffix('"')) {
            Some(name) if !name.is_empty() => names.push(name.replace("\"\"", "\"")),
            None if pair[0].iter().all(|byte| is_word_byte(*byte)) => names.push(token.to_ascii_lowercase()),
            _ => {}
        }
        if !has_words_at(pair, 1, &[","]) {
            break;
        }
    }
    names.retain(|name| !NOT_ROLES.contains(&name.as_str()));
    names
}
