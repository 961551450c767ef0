//! What only the text of a statement shows. No trigger fires for a query or a `LISTEN`, and no view lists another
//! session's channels.

use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use replab_data::escape_control_chars;
use replab_data::sql::{self, TokenKind};
use replab_data::text::{clip_chars, joined};

use crate::{WireEvent, hash};

/// How many characters of a statement a report shows.
const SHOWN_CHARS: usize = 90;
/// Those characters are taken from this many bytes at the start of the statement.
const EXAMINED_BYTES: usize = 4_000;
const WRITE_COMMANDS: [&str; 4] = ["insert", "update", "delete", "merge"];

/// A client's statement, or several in one query.
#[derive(Clone, Debug, Default)]
pub(super) struct Statement {
    /// A hash of its text, its parameters and the data of a `COPY`.
    pub content: DefaultHasher,
    /// A hash of its words without their values.
    pub shape: u64,
    /// The beginning of its text, without values and comments.
    pub text: Arc<str>,
    /// Whether its words suggest a write. That is all there is to know of a statement that the server never got.
    pub seems_to_write: bool,
    pub begins: bool,
    pub commits: bool,
    /// Whether it queries something other than the system catalogs.
    pub reads: bool,
    /// Its `LISTEN` and `UNLISTEN` commands.
    channel_events: Vec<WireEvent>,
}

impl Statement {
    pub(super) fn from_sql(text: &[u8]) -> Self {
        let code = strip_comments_and_strings(&String::from_utf8_lossy(text));
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        let words: Vec<&str> = words
            .filter(|word| word.starts_with(|c: char| !c.is_numeric()))
            .collect();

        let mut content = DefaultHasher::new();
        content.write(text);
        let first = words.first().copied().unwrap_or_default();
        Self {
            content,
            shape: hash(&words),
            text: abbreviate(&code).into(),
            seems_to_write: seems_to_write(&words),
            begins: ["begin", "start"].contains(&first),
            commits: first == "end" || words.contains(&"commit"),
            reads: reads_a_table(&words),
            channel_events: code.split(';').filter_map(channel_event).collect(),
        }
    }

    /// What it has done if it succeeded.
    pub(super) fn success_events(self) -> impl Iterator<Item = WireEvent> {
        self.channel_events
            .into_iter()
            .chain(self.reads.then_some(WireEvent::Read(self.shape, self.text)))
    }
}

fn reads_a_table(words: &[&str]) -> bool {
    match words.first().copied().unwrap_or_default() {
        "table" => true,
        "create" | "alter" | "revoke" => false,
        _ => words
            .windows(2)
            .any(|pair| pair[0] == "from" && !pair[1].starts_with("pg_")),
    }
}

fn seems_to_write(words: &[&str]) -> bool {
    // FOR UPDATE and FOR NO KEY UPDATE only lock.
    let is_write = |pair: &[&str]| WRITE_COMMANDS.contains(&pair[1]) && !["for", "key"].contains(&pair[0]);
    match words.first().copied().unwrap_or_default() {
        "with" | "begin" => words.windows(2).any(is_write),
        "copy" => words.contains(&"stdin"),
        first => first == "call" || WRITE_COMMANDS.contains(&first),
    }
}

/// The code with `?` for each number. Names and parameters such as `$1` keep their digits.
fn without_numbers(code: &str) -> String {
    let is_part_of_word = |c: char| c.is_alphanumeric() || "_$.".contains(c);
    let replace = |piece: &str| {
        let word = piece.trim_end_matches(|c| !is_part_of_word(c));
        if word.starts_with(|c: char| c.is_ascii_digit()) {
            piece.replacen(word, "?", 1)
        } else {
            piece.to_owned()
        }
    };
    code.split_inclusive(|c| !is_part_of_word(c)).map(replace).collect()
}

/// One short line. A long list of columns is left out, because the table says more.
fn abbreviate(code: &str) -> String {
    let start = &code[..code.floor_char_boundary(EXAMINED_BYTES)];
    let mut line = joined(without_numbers(start).split_whitespace(), " ");
    if line.len() > SHOWN_CHARS
        && line.starts_with("select ")
        && let Some((_, rest)) = line.split_once(" from ")
    {
        line = format!("select … from {rest}");
    }
    escape_control_chars(&clip_chars(line.trim_end_matches(';'), SHOWN_CHARS))
}

fn channel_event(command: &str) -> Option<WireEvent> {
    let (verb, rest) = command.trim().split_once(char::is_whitespace)?;
    let channel = || escape_control_chars(rest.trim().trim_matches('"'));
    match (verb, rest.trim()) {
        ("unlisten", "*") | ("discard", "all") => Some(WireEvent::Unlisten(None)),
        ("unlisten", _) => Some(WireEvent::Unlisten(Some(channel()))),
        ("listen", _) => Some(WireEvent::Listen(channel())),
        _ => None,
    }
}

/// SQL in lower case, without its comments, and with `?` for each string.
fn strip_comments_and_strings(text: &str) -> String {
    let mut code = String::new();
    for (kind, token) in sql::tokens(text) {
        match kind {
            TokenKind::String => code.push('?'),
            TokenKind::Comment => code.push(' '),
            TokenKind::Whitespace | TokenKind::QuotedName | TokenKind::Other => code += token,
        }
    }
    code.to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_value_is_shown_however_it_is_quoted() {
        for (value, shown) in [
            ("'it''s secret'", "?"),
            (r"E'it\'s secret'", "e?"),
            ("$$secret$$", "?"),
            ("$a$ $$ secret' $a$", "?"),
            ("$$ -- /* secret$$", "?"),
            ("column$tag$, 'secret', $tag$secret$tag$", "column$tag$, ?, ?"),
            ("/* a /* nested */ secret */$1", " $1"),
        ] {
            let statement = Statement::from_sql(format!("INSERT INTO t VALUES ({value})").as_bytes());
            assert_eq!(*statement.text, format!("insert into t values ({shown})"));
        }
    }

    #[test]
    fn unterminated_value_is_not_shown() {
        for sql in ["SELECT 'secret", r"SELECT E'\'secret", "SELECT $a$secret$b$"] {
            assert!(!Statement::from_sql(sql.as_bytes()).text.contains("secret"), "{sql}");
        }
    }
}
