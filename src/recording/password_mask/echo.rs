//! Finds a known password where no keyword announces it, as in a query's result or in `syntax error at or near "…"`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

/// A shorter password is only masked after its keyword.
const MIN_CHARS: usize = 4;
/// A password of this length is unlike the lab's own texts, unless it has only letters.
const MIN_DISTINCT_CHARS: usize = 6;
/// Without a limit, a forged file could make each message slow to mask.
const MAX_ECHOES: usize = 200;
const MAX_PUBLIC_WORDS: usize = 100_000;
/// The names in every lab, and the keywords by which later passwords are found.
const PUBLIC_WORDS: [&str; 6] = [
    "postgres",
    "replab",
    "replab_repl",
    "password",
    "pgpassword",
    "sslpassword",
];
const QUOTES: [char; 2] = ['\'', '"'];

/// What the lab does with a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Context {
    Shown,
    /// It may look for words in it, as in a log line. Ordinary words must stay, unless they are in quotes.
    Interpreted,
}

#[derive(Default)]
pub(super) struct Echoes {
    /// Each password with its placeholder. The longest come first, since one may contain another.
    known: Vec<(String, String)>,
    /// The words of the lesson and of earlier commands, and the names of the nodes. Masking one would only give the
    /// password away, and make the results unreadable.
    public_words: BTreeSet<String>,
}

impl Echoes {
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub(super) fn add_public_words(&mut self, text: &str) {
        let free_room = MAX_PUBLIC_WORDS.saturating_sub(self.public_words.len());
        self.public_words
            .extend(words_of(text).take(free_room).map(str::to_owned));
    }

    /// A new password as it was typed, and as the server may print it once its escapes are resolved.
    pub(super) fn spellings_to_find(&self, password: &str) -> BTreeSet<String> {
        let mut spellings = BTreeSet::from([
            password.to_owned(),
            password.replace("''", "'"),
            password.replace('\\', ""),
            percent_decode_str(password).decode_utf8_lossy().into_owned(),
        ]);
        spellings.retain(|spelling| {
            let is_public =
                PUBLIC_WORDS.contains(&spelling.to_lowercase().as_str()) || self.public_words.contains(spelling);
            !is_public && spelling.trim().chars().count() >= MIN_CHARS && self.known.len() < MAX_ECHOES
        });
        spellings
    }

    pub(super) fn add(&mut self, password: String, placeholder: String) {
        self.known.push((password, placeholder));
        self.known.sort_by_key(|(password, _)| Reverse(password.len()));
    }

    pub(super) fn replace_in(&self, mut text: String, context: Context) -> String {
        for (password, placeholder) in &self.known {
            let matches = text.match_indices(password).map(|(at, _)| at);
            let echoes: Vec<usize> = matches.filter(|at| is_echo(&text, *at, password, context)).collect();
            for at in echoes.into_iter().rev() {
                text.replace_range(at..at + password.len(), placeholder);
            }
        }
        text
    }
}

fn is_echo(text: &str, at: usize, password: &str, context: Context) -> bool {
    let before = &text[..at];
    let after = &text[at + password.len()..];
    let follows_escape = before.ends_with(r"\n") || before.ends_with(r"\t");
    if (before.ends_with(is_word_char) && !follows_escape) || after.starts_with(is_word_char) {
        return false;
    }

    // A whole text may be the name of a state.
    let is_distinct = password.len() >= MIN_DISTINCT_CHARS && !password.chars().all(char::is_alphabetic);
    let is_quoted = before.ends_with(QUOTES) && after.starts_with(QUOTES);
    context == Context::Shown || is_quoted || (is_distinct && text != password)
}

pub(super) fn words_of(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_word_char(c)).filter(|word| !word.is_empty())
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}
