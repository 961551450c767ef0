//! The result of SQL that the user or a lesson ran, and the state of the session after it.

use serde::{Deserialize, Serialize};

use crate::basics::terms::worded;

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
    /// Notices, as "WARNING: text".
    pub notices: Vec<String>,
    /// SQLSTATE and message of the server's error.
    pub error: Option<(String, String)>,
    /// Whether the time limit passed without an answer: the statement may still run.
    #[serde(default)]
    #[serde(rename = "is_late")]
    pub timed_out: bool,
    /// The state of the session afterwards.
    #[serde(default)]
    #[serde(rename = "standing")]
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
