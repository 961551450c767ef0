//! The result of SQL that the user or a lesson ran, and the state of the session after it.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::worded;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SqlResult {
    /// Column names of the last result.
    pub columns: Vec<String>,
    /// Rows as text (None is NULL), at most a few hundred.
    pub rows: Vec<Vec<Option<String>>>,
    /// How many rows were left out.
    pub more: u64,
    /// Command tag ("INSERT 0 1", "SELECT 3").
    pub tag: String,
    /// Notices, as "WARNING: text", each followed by its detail and its hint.
    pub notices: Vec<String>,
    /// SQLSTATE and message of the server's error.
    pub error: Option<(String, String)>,
    /// The error's further lines, as "DETAIL: text" and "HINT: text".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub error_details: Vec<String>,
    /// Whether the time limit passed without an answer: the statement may still run.
    #[serde(default)]
    pub timed_out: bool,
    /// The state of the session afterwards.
    #[serde(default)]
    pub session_state: SessionState,
}

worded! {
    /// The state of a session between statements.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub enum SessionState {
        /// No transaction is open.
        #[default]
        Idle = "idle",
        /// A transaction is open.
        InTransaction = "in_transaction",
        /// A transaction is open that can only be rolled back.
        Failed = "failed",
        Closed = "closed",
    }
}

impl SessionState {
    pub fn is_in_transaction(self) -> bool {
        matches!(self, Self::InTransaction | Self::Failed)
    }
}

impl SqlResult {
    /// The error's further lines, as the end of a sentence that has its message.
    pub fn error_suffix(&self) -> String {
        self.error_details.iter().map(|line| format!("; {line}")).collect()
    }
}

pub fn rows_as_text(actual: &SqlResult) -> Vec<Vec<String>> {
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "NULL".to_owned());
    actual.rows.iter().map(|row| row.iter().map(text).collect()).collect()
}

/// The first rows in one line: `(1, a) (2, b)`.
pub fn format_first_rows(rows: &[Vec<String>]) -> String {
    const MAX_ROWS: usize = 5;
    let row = |row: &Vec<String>| {
        if row.len() == 1 {
            row[0].clone()
        } else {
            format!("({})", row.join(", "))
        }
    };
    let first = rows.iter().take(MAX_ROWS).map(row).collect::<Vec<_>>().join(" ");
    match rows.len() {
        0 => "none".to_owned(),
        1..=MAX_ROWS => first,
        n => format!("{first} and {} more", n - MAX_ROWS),
    }
}

/// A result in one line: rows, error or command tag, then the notices.
pub fn summarize_result(actual: &SqlResult) -> String {
    let main = match &actual.error {
        Some((state, message)) => format!("SQLSTATE {state}: {message}{}", actual.error_suffix()),
        None if actual.columns.is_empty() => actual.tag.clone(),
        None => format_first_rows(&rows_as_text(actual)),
    };
    let notices = actual.notices.iter().map(|n| format!("; {n}"));
    std::iter::once(main).chain(notices).collect()
}

/// What the connection has seen of a statement, even if no answer came.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Execution {
    /// From sending it until its answer, without the login.
    pub duration_us: u64,
    /// The transactions that it is known to have committed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub xids: Vec<u32>,
    /// If its answer proves that it has committed a write: the times between which it did, by the server's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit_window_us: Option<RangeInclusive<i64>>,
}
