//! Scans a psql script for what must be arranged before psql can run it on a new server: included files, roles, and
//! lines that only newer versions know. It works on bytes, because a dump may have any client encoding. psql remains
//! the parser: a miss here ends in its error.

use std::collections::BTreeSet;
use std::io::BufRead as _;
use std::ops::Range;

use replab_data::sql::{is_word_byte, token_length};

/// Words in the position of a role that name none.
const NOT_ROLES: [&str; 6] = [
    "public",
    "current_user",
    "current_role",
    "session_user",
    "default",
    "none",
];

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
        self.used
            .difference(&self.created)
            .filter(|name| !name.starts_with("pg_"))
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
            let is_authorization =
                || is(&["authorization"]) && (starts_with(&["create", "schema"]) || starts_with(&["set"]));
            let precedes_grantees = || has_grantees && (is(&["to"]) || (is(&["from"]) && !starts_with(&["create"])));

            if is(&["create", "role"]) || is(&["create", "user"]) || is(&["create", "group"]) {
                self.created.extend(role_list(&tokens[at + 2..]));
            } else if is(&["owner", "to"]) || is(&["for", "role"]) || (at == 0 && is(&["set", "role"])) {
                self.used.extend(role_list(&tokens[at + 2..]));
            } else if is_authorization() || precedes_grantees() {
                self.used.extend(role_list(&tokens[at + 1..]));
            }
        }
    }

    /// A `DO` block often creates a role unless it exists.
    fn note_do_block(&mut self, body: &[u8]) {
        let words = body
            .split(|byte| !is_word_byte(*byte) && !b"\"-".contains(byte))
            .filter(|word| !word.is_empty());
        self.note_statement(&words.collect::<Vec<_>>());
    }
}

/// Scans a script in parts, so that it need not fit into memory.
#[derive(Clone, Debug, Default)]
pub struct Scanner {
    state: State,
    ends_in_statement: bool,
    has_commands: bool,
}

/// What is open at a position between two statements.
#[derive(Clone, Copy, Debug, Default)]
struct State {
    is_restricted: bool,
    is_in_copy_data: bool,
    /// The dumps whose first comment was seen, and whose last one wasn't.
    open_dumps: u32,
}

/// What [`Scanner::scan`] has found.
#[derive(Debug)]
pub struct Scanned {
    /// How many bytes were scanned.
    pub length: usize,
    /// The directives among them with their byte ranges, in order.
    pub directives: Vec<(Range<usize>, Directive)>,
}

/// What is still open at the end of a script.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unfinished {
    /// The rows of a `COPY` have no `\.` after them.
    pub copy_data: bool,
    /// The last statement has no semicolon.
    pub statement: bool,
    /// A dump lacks pg_dump's last lines.
    pub dump: bool,
}

impl Scanner {
    /// Scans the next lines of a script, and adds their roles to `roles`.
    ///
    /// Unless `is_last`, it stops before a statement that doesn't end in `text`. The next call must begin with that
    /// statement.
    pub fn scan(&mut self, text: &[u8], is_last: bool, roles: &mut Roles) -> Scanned {
        let mut state = self.state;
        let mut directives = Vec::new();
        let mut tokens: Vec<&[u8]> = Vec::new();
        let mut statement_start = 0;
        let mut complete_length = 0;
        let mut at = 0;

        while at < text.len() {
            let start = at;
            let was_in_copy_data = state.is_in_copy_data;
            let has_backslash_escapes = tokens.last().is_some_and(|last| last.eq_ignore_ascii_case(b"e"));
            at += if was_in_copy_data {
                line_length(&text[at..])
            } else {
                token_length(&text[at..], has_backslash_escapes)
            };
            let token = &text[start..at];

            match token {
                _ if was_in_copy_data => state.is_in_copy_data = token != b"\\.\n",
                [b'\\', command @ ..] => {
                    self.has_commands = true;
                    if let Some(directive) = state.note_meta_command(command) {
                        directives.push((start..at, directive));
                    }
                    // `\g`, `\gset` and `\gexec` end a statement.
                    if command.starts_with(b"g") {
                        tokens.clear();
                    }
                }
                b";" => {
                    roles.note_statement(&tokens);
                    if has_words_at(&tokens, 0, &["do"]) {
                        roles.note_do_block(&text[statement_start..at]);
                    } else if tokens.len() == 4 && has_words_at(&tokens, 0, &["set", "transaction_timeout", "=", "0"]) {
                        directives.push((statement_start..at, Directive::NoTransactionTimeout));
                    }
                    state.is_in_copy_data = is_copy_from_stdin(&tokens);
                    tokens.clear();
                }
                [b'-', b'-', comment @ ..] => state.note_comment(comment),
                [b'/', b'*', ..] => {}
                [byte] if byte.is_ascii_whitespace() => {}
                _ => {
                    self.has_commands = true;
                    if tokens.is_empty() {
                        statement_start = start;
                    }
                    // An INSERT may be very long, and only its first word and the current token matter.
                    if has_words_at(&tokens, 0, &["insert"]) {
                        tokens.truncate(1);
                    }
                    tokens.push(token);
                }
            }

            if tokens.is_empty() && (was_in_copy_data || token == b"\n") {
                complete_length = at;
                self.state = state;
            }
        }

        if is_last {
            roles.note_statement(&tokens);
            self.ends_in_statement = !tokens.is_empty();
            complete_length = text.len();
            self.state = state;
        }

        directives.retain(|(range, _)| range.end <= complete_length);
        Scanned {
            length: complete_length,
            directives,
        }
    }

    /// Whether there was anything but white space and comments.
    pub fn has_commands(&self) -> bool {
        self.has_commands
    }

    /// What is open after the last part.
    pub fn unfinished(&self) -> Unfinished {
        Unfinished {
            copy_data: self.state.is_in_copy_data,
            statement: self.ends_in_statement,
            dump: self.state.is_restricted || self.state.open_dumps > 0,
        }
    }
}

impl State {
    /// `command` is the line after its backslash.
    fn note_meta_command(&mut self, command: &[u8]) -> Option<Directive> {
        let command = String::from_utf8_lossy(command);
        let (name, argument) = command.trim().split_once([' ', '\t']).unwrap_or((command.trim(), ""));
        match name {
            "restrict" | "unrestrict" => {
                self.is_restricted = name == "restrict";
                Some(Directive::Restrict)
            }
            "i" | "include" | "ir" | "include_relative" if !self.is_restricted => {
                let path = argument.trim().trim_end_matches(';').trim_matches('\'').to_owned();
                Some(Directive::Include {
                    path,
                    is_relative: name.contains('r'),
                })
            }
            _ => {
                self.is_in_copy_data = name == "copy" && argument.to_ascii_lowercase().contains("from stdin");
                None
            }
        }
    }

    fn note_comment(&mut self, comment: &[u8]) {
        match comment.trim_ascii() {
            b"PostgreSQL database dump" | b"PostgreSQL database cluster dump" => self.open_dumps += 1,
            b"PostgreSQL database dump complete" | b"PostgreSQL database cluster dump complete" => {
                self.open_dumps = self.open_dumps.saturating_sub(1);
            }
            _ => {}
        }
    }
}

fn is_copy_from_stdin(tokens: &[&[u8]]) -> bool {
    has_words_at(tokens, 0, &["copy"]) && (0..tokens.len()).any(|at| has_words_at(tokens, at, &["from", "stdin"]))
}

/// The length of the first line, with its line break.
fn line_length(mut text: &[u8]) -> usize {
    let whole = text.len();
    text.skip_until(b'\n').unwrap_or(whole)
}

fn has_words_at(tokens: &[&[u8]], at: usize, words: &[&str]) -> bool {
    let Some(candidates) = tokens.get(at..at + words.len()) else {
        return false;
    };
    candidates
        .iter()
        .zip(words)
        .all(|(token, word)| token.eq_ignore_ascii_case(word.as_bytes()))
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
