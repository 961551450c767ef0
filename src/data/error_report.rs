//! Why a sample or an action failed.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How far an attempt got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// There was no connection to the server.
    Connect,
    /// The server didn't answer in time.
    Timeout,
    /// The connection ended before the answer.
    ConnectionLost,
    /// The server answered with an error that has this SQLSTATE.
    Server(String),
    /// A reset has cancelled the action.
    Cancelled,
    Other,
}

/// A failure: its kind, and a message that is only shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorReport {
    pub kind: ErrorKind,
    pub message: String,
    /// If a program has failed: the message with the program's output on separate lines, as it was printed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
}

impl ErrorReport {
    pub fn new(kind: ErrorKind, message: String) -> Self {
        let output = None;
        Self { kind, message, output }
    }

    /// What a failed program has printed, or else the message.
    pub fn printed_output(&self) -> &str {
        self.output.as_ref().unwrap_or(&self.message)
    }

    /// The result of an action that was still running when the lab was reset.
    pub fn cancelled() -> Self {
        Self::new(ErrorKind::Cancelled, "cancelled by a reset".to_owned())
    }

    pub fn sqlstate(&self) -> Option<&str> {
        if let ErrorKind::Server(sqlstate) = &self.kind {
            Some(sqlstate)
        } else {
            None
        }
    }
}

impl fmt::Display for ErrorReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<String> for ErrorReport {
    fn from(message: String) -> Self {
        Self::new(ErrorKind::Other, message)
    }
}

impl From<&str> for ErrorReport {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}
