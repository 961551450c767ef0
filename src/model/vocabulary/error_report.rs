//! Why a sample or an action failed.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::NodeName;

/// Recordings hold only this message, because the released versions can't read [`ErrorKind::Cancelled`].
const CANCELLED: &str = "cancelled by a reset";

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
#[serde(from = "Recorded", into = "Recorded")]
pub struct ErrorReport {
    pub kind: ErrorKind,
    pub message: String,
    /// If a program has failed: the message with the program's output on separate lines, as it was printed.
    pub output: Option<String>,
}

impl ErrorReport {
    pub fn new(kind: ErrorKind, message: String) -> Self {
        let output = None;
        Self { kind, message, output }
    }

    /// What a failed program has printed. The released versions have only recorded the lines joined with slashes.
    pub fn printed_output(&self) -> String {
        self.output.clone().unwrap_or_else(|| self.message.replace(" / ", "\n"))
    }

    /// The result of an action that was still running when the lab was reset.
    pub fn cancelled() -> Self {
        Self::new(ErrorKind::Cancelled, CANCELLED.to_owned())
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

/// A failure in a recording. The released versions write and read only the message, so the kind is added only where the
/// message doesn't show it.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Recorded {
    Message(String),
    Report {
        kind: ErrorKind,
        message: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        output: Option<String>,
    },
}

impl From<Recorded> for ErrorReport {
    fn from(recorded: Recorded) -> Self {
        match recorded {
            Recorded::Report { kind, message, output } => Self { kind, message, output },
            Recorded::Message(message) => Self::new(kind_of_released_message(&message), message),
        }
    }
}

impl From<ErrorReport> for Recorded {
    fn from(ErrorReport { kind, message, output }: ErrorReport) -> Self {
        if kind == kind_of_released_message(&message) && output.is_none() {
            Self::Message(message)
        } else {
            Self::Report { kind, message, output }
        }
    }
}

/// The node in a reader's error, which the released versions have recorded only in its message.
pub(crate) fn node_of_released_read_error(message: &str) -> Option<NodeName> {
    message.split_once(": ")?.0.parse().ok()
}

/// Reads the wording of the released versions, which stays as it is in their recordings.
fn kind_of_released_message(message: &str) -> ErrorKind {
    let words = message.split_once(": ").and_then(|(start, _)| start.split_once(' '));
    match words {
        Some(("ERROR" | "FATAL" | "PANIC", sqlstate)) if sqlstate.len() == 5 => ErrorKind::Server(sqlstate.to_owned()),
        _ if message.starts_with("no answer") => ErrorKind::Timeout,
        _ if message.starts_with("can't connect") => ErrorKind::Connect,
        _ if message.starts_with("the connection ended") => ErrorKind::ConnectionLost,
        _ if message == CANCELLED => ErrorKind::Cancelled,
        _ => ErrorKind::Other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn released_messages_keep_their_form_and_every_kind_survives() {
        for (message, kind) in [
            (
                "FATAL 53300: sorry, too many clients",
                ErrorKind::Server("53300".into()),
            ),
            ("no answer within 600 ms", ErrorKind::Timeout),
            ("can't connect to 127.0.0.1:53300: refused", ErrorKind::Connect),
            ("the connection ended: reset", ErrorKind::ConnectionLost),
            ("cancelled by a reset", ErrorKind::Cancelled),
            ("s1 is not promoted", ErrorKind::Other),
        ] {
            let report: ErrorReport = from_value(json!(message)).unwrap();
            assert_eq!(report.kind, kind);
            assert_eq!(json!(report), json!(message));

            let untyped = ErrorReport::from(message);
            assert_eq!(from_value::<ErrorReport>(json!(untyped)).unwrap(), untyped);
        }
    }
}
