//! Finds a known password where a server repeats it without its keyword, as in `syntax error at or near "…"`.
//!
//! A class types passwords such as `1234` and `admin`, which are also amounts and names. Masking those would falsify the
//! data, and give the password away. So a match alone is never enough.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

/// A password of this length is unlikely to be anything else, unless it has only letters or only digits.
const MIN_DISTINCT_CHARS: usize = 6;
/// Without a limit, a forged file could make each message slow to mask.
const MAX_ECHOES: usize = 200;
const MAX_PUBLIC_WORDS: usize = 100_000;
/// After these words, PostgreSQL and libpq quote the part of their input that they can't parse.
const BEFORE_QUOTED_INPUT: [&str; 4] = ["at or near ", "near token ", "token: ", "\"=\" after "];
/// psql starts the line with this in which it repeats a failed statement.
const STATEMENT_EXCERPT: &str = "LINE ";
const QUOTES: [char; 3] = ['\'', '"', '$'];

/// What kind of text a server or a program has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Context {
    /// An error, a notice or a line of a log.
    Message,
    /// Anything else, such as a row or a name.
    Data,
}

struct Echo {
    password: String,
    placeholder: String,
    /// Whether it can't be anything else in a message.
    is_distinct: bool,
}

#[derive(Default)]
pub(super) struct Echoes {
    /// The longest come first, since one may contain another.
    known: Vec<Echo>,
    /// The words of the lesson and of earlier commands.
    public_words: BTreeSet<String>,
}

impl Echoes {
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Takes a masked command, or a text of the lesson. A password that it has in plain text is a name or a value too.
    pub(super) fn learn_public_text(&mut self, text: &str) {
        self.known
            .retain(|echo| whole_matches(text, &echo.password).next().is_none());

        let words = text
            .split(|c| !is_word_char(c))
            .filter(|word| word.len() >= MIN_DISTINCT_CHARS);
        let free_room = MAX_PUBLIC_WORDS.saturating_sub(self.public_words.len());
        self.public_words.extend(words.take(free_room).map(str::to_owned));
    }

    pub(super) fn add(&mut self, password: &str, placeholder: &str) {
        // The server may print it once its escapes are resolved.
        let spellings = BTreeSet::from([
            password.to_owned(),
            password.replace("''", "'"),
            password.replace('\\', ""),
            percent_decode_str(password).decode_utf8_lossy().into_owned(),
        ]);

        for spelling in spellings {
            let is_known = self.known.iter().any(|echo| echo.password == spelling);
            if is_known || spelling.trim().is_empty() || self.known.len() >= MAX_ECHOES {
                continue;
            }

            let is_word = spelling.chars().all(|c| c.is_alphabetic() || c == '_');
            let is_number = spelling.chars().all(|c| c.is_ascii_digit() || ".-:/".contains(c));
            let is_long = spelling.chars().count() >= MIN_DISTINCT_CHARS;
            self.known.push(Echo {
                is_distinct: is_long && !is_word && !is_number && !self.public_words.contains(&spelling),
                password: spelling,
                placeholder: placeholder.to_owned(),
            });
        }
        self.known.sort_by_key(|echo| Reverse(echo.password.len()));
    }

    pub(super) fn replace_in(&self, mut text: String, context: Context) -> String {
        for echo in &self.known {
            let is_certain = echo.is_distinct && context == Context::Message;
            let matches = whole_matches(&text, &echo.password);
            let echoes: Vec<usize> = matches.filter(|at| is_certain || quotes_input(&text[..*at])).collect();
            for at in echoes.into_iter().rev() {
                text.replace_range(at..at + echo.password.len(), &echo.placeholder);
            }
        }
        text
    }
}

/// Where the password is in the text, and is not part of a longer word.
fn whole_matches<'a>(text: &'a str, password: &'a str) -> impl Iterator<Item = usize> + 'a {
    text.match_indices(password).map(|(at, _)| at).filter(|at| {
        let (before, rest) = text.split_at(*at);
        !before.ends_with(is_word_char) && !rest[password.len()..].starts_with(is_word_char)
    })
}

/// Whether an error repeats the user's input after this text.
fn quotes_input(before: &str) -> bool {
    let before_quotes = before.trim_end_matches(QUOTES);
    if before_quotes.len() == before.len() {
        return false;
    }
    let line = before.rsplit('\n').next().unwrap_or_default();
    line.starts_with(STATEMENT_EXCERPT) || BEFORE_QUOTED_INPUT.iter().any(|words| before_quotes.ends_with(words))
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}
