//! What only the text of a statement shows. No trigger fires for a query or a `LISTEN`, and no view lists another session's channels.

use std::hash::{DefaultHasher, Hasher as _};

use crate::exam::{WireEvent, hash};
use crate::model::escape_control_chars;

/// A client's statement, or several in one query.
#[derive(Clone, Debug, Default)]
pub(super) struct Statement {
    /// Gets its text, its parameters and the data of a `COPY`.
    pub content: DefaultHasher,
    /// A hash of its words without their values.
    pub shape: u64,
    /// Whether it queries something other than the system catalogs.
    pub reads: bool,
    /// Its `LISTEN` and `UNLISTEN` commands.
    channel_events: Vec<WireEvent>,
}

impl Statement {
    pub(super) fn from_sql(text: &[u8]) -> Self {
        let code = strip_comments_and_strings(&String::from_utf8_lossy(text));
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        let words: Vec<&str> = words.filter(|word| word.starts_with(|c: char| !c.is_numeric())).collect();
        let mut content = DefaultHasher::new();
        content.write(text);
        Self {
            content,
            shape: hash(&words),
            reads: words.first() == Some(&"table")
                || words.windows(2).any(|pair| pair[0] == "from" && !pair[1].starts_with("pg_")),
            channel_events: code.split(';').filter_map(channel_event).collect(),
        }
    }

    /// What it has done if it succeeded.
    pub(super) fn success_events(self) -> impl Iterator<Item = WireEvent> {
        self.channel_events.into_iter().chain(self.reads.then_some(WireEvent::Read(self.shape)))
    }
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

/// SQL in lower case, without its comments and strings.
fn strip_comments_and_strings(mut text: &str) -> String {
    let mut code = String::new();
    while let Some(first) = text.chars().next() {
        let left_out = [("'", "'"), ("--", "\n"), ("/*", "*/")].into_iter().find(|(open, _)| text.starts_with(open));
        code.push(if left_out.is_some() { ' ' } else { first.to_ascii_lowercase() });
        text = match left_out {
            Some((open, close)) => text[open.len()..].split_once(close).map_or("", |(_, rest)| rest),
            None => &text[first.len_utf8()..],
        };
    }
    code
}
