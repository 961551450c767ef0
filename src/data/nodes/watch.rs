//! A watched query, and a server's answer to it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::sql::{TokenKind, is_word_byte, tokens};

const DATABASE_PREFIX: &str = "dbname=";

/// The argument of `watch`, such as `TABLE orders` or `dbname=shop TABLE orders`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedQuery<'a> {
    /// None for the lab's own database.
    pub database: Option<String>,
    pub text: &'a str,
}

impl<'a> WatchedQuery<'a> {
    pub fn parse(argument: &'a str) -> Self {
        let rest = argument.strip_prefix(DATABASE_PREFIX).unwrap_or_default();
        let Some((kind, name)) = tokens(rest).next() else {
            return Self {
                database: None,
                text: argument,
            };
        };

        let database = match name.strip_prefix('"').and_then(|name| name.strip_suffix('"')) {
            Some(quoted) if kind == TokenKind::QuotedName => quoted.replace("\"\"", "\""),
            _ => name.to_owned(),
        };
        Self {
            database: Some(database),
            text: rest[name.len()..].trim_start(),
        }
    }
}

impl fmt::Display for WatchedQuery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.database {
            Some(name) if name.bytes().all(is_word_byte) => write!(f, "{DATABASE_PREFIX}{name} ")?,
            Some(name) => write!(f, "{DATABASE_PREFIX}\"{}\" ", name.replace('"', "\"\""))?,
            None => {}
        }
        f.write_str(self.text)
    }
}

/// Values as text that is safe for a terminal; None is NULL.
pub type Row = Vec<Option<String>>;

/// The result of the query on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowSet {
    pub columns: Vec<String>,
    pub rows: Vec<Row>,
    /// Whether the query has more rows, which were not read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_truncated: bool,
}

/// What a server answered to the watched query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchAnswer {
    Rows(RowSet),
    Failed {
        /// The query's error with its SQLSTATE; None if the server didn't answer.
        error: Option<String>,
        /// Milliseconds since the last successful reading began; 0 if there was none.
        read_ms_ago: u64,
    },
}
