//! Classifies the server's response to one write: a state machine over protocol messages.
//!
//! One write is Bind, Execute and Sync of one INSERT, a transaction of its own. In the extended protocol the server
//! sends `CommandComplete` before it commits: the commit, and the wait for synchronous standbys, happen at Sync
//! (manual, "Extended Query"; `exec_execute_message` in postgres.c). So only the `ReadyForQuery` after it acknowledges
//! the write. The test `the_classifiers_table_on_a_real_server` proves it by a terminated backend: `CommandComplete`
//! arrives, then WARNING 57P01, then the end. What arrives after `ReadyForQuery`, such as a FATAL, is about no write at
//! all.

use replab_data::escape_control_chars;
use replab_data::terms::CommitLevel;
use replab_data::work::write_ids::Ack;

use crate::control::ServerError;
use crate::wire::row_values;

/// The routine that says that a commit no longer waits for a standby (syncrep.c). The message is translated, this name
/// isn't.
pub(super) const SYNC_REP_WAIT_ROUTINE: &str = "SyncRepWaitForLSN";
/// One row, inserted (manual, "Message Formats", `CommandComplete`).
const EXPECTED_TAG: &[u8] = b"INSERT 0 1\0";

/// One message of the server (manual, "Message Formats").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The type byte.
    pub tag: u8,
    /// The contents, without the length.
    pub body: &'a [u8],
}

/// The outcome of one write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteOutcome {
    pub ack: Ack,
    /// The `synchronous_commit` of an acknowledged write, which its statement has returned.
    pub level: Option<CommitLevel>,
    /// The server's error, or its last warning.
    pub diagnostic: Option<Box<ServerError>>,
}

/// Reads the answer to one write.
#[derive(Debug, Default)]
pub struct Classifier {
    inserted: bool,
    level: Option<CommitLevel>,
    cancelled: bool,
    error: bool,
    diagnostic: Option<Box<ServerError>>,
}

impl Classifier {
    /// Consumes the next message. Returns the outcome once it is decided; later messages can't change it.
    pub(crate) fn feed(&mut self, frame: Frame<'_>) -> Option<WriteOutcome> {
        match frame.tag {
            b'D' => self.level = parse_level(frame.body),
            b'C' => self.inserted = frame.body == EXPECTED_TAG,
            b'N' => {
                let notice = parse_error_fields(frame.body);
                if notice.severity == "WARNING" {
                    self.cancelled |= notice.routine == SYNC_REP_WAIT_ROUTINE;
                    self.diagnostic = Some(Box::new(notice));
                }
            }
            b'E' => {
                let error = parse_error_fields(frame.body);
                self.error = error.severity == "ERROR";
                self.diagnostic = Some(Box::new(error));
                // FATAL and PANIC end the session: nothing more can decide this write.
                if !self.error {
                    return Some(self.take_outcome(Ack::Unknown));
                }
            }
            b'Z' => return Some(self.take_outcome(self.ack_at_ready_for_query(frame.body))),
            // BindComplete, ParameterStatus, NotificationResponse and the like say nothing about the write.
            _ => {}
        }
        None
    }

    /// The connection ended before `ReadyForQuery`.
    pub fn outcome_after_disconnect(mut self) -> WriteOutcome {
        self.take_outcome(Ack::Unknown)
    }

    fn ack_at_ready_for_query(&self, transaction_status: &[u8]) -> Ack {
        match (self.error, self.inserted, transaction_status) {
            // An ERROR after CommandComplete came from the commit itself: it was rolled back too.
            (true, _, b"I") => Ack::Failed,
            (false, true, b"I") if self.cancelled => Ack::AckedWithWarning,
            (false, true, b"I") => Ack::Acked,
            _ => Ack::Unknown,
        }
    }

    fn take_outcome(&mut self, ack: Ack) -> WriteOutcome {
        let is_acknowledged = matches!(ack, Ack::Acked | Ack::AckedWithWarning);
        WriteOutcome {
            ack,
            level: if is_acknowledged { self.level } else { None },
            diagnostic: self.diagnostic.take(),
        }
    }
}

fn parse_level(data_row: &[u8]) -> Option<CommitLevel> {
    let value = row_values(data_row).next()??;
    str::from_utf8(value).ok()?.parse().ok()
}

/// Reads the fields of an `ErrorResponse` or `NoticeResponse` (manual, "Error and Notice Message Fields"). `V` is the
/// severity that is never translated.
pub fn parse_error_fields(body: &[u8]) -> ServerError {
    let mut error = ServerError::default();
    for field in body.split(|byte| *byte == 0) {
        let Some((kind, text)) = field.split_first() else {
            continue;
        };

        let text = escape_control_chars(&String::from_utf8_lossy(text));
        match kind {
            b'S' if error.severity.is_empty() => error.severity = text,
            b'V' => error.severity = text,
            b'C' => error.code = text,
            b'M' => error.message = text,
            b'D' => error.detail = Some(text),
            b'H' => error.hint = Some(text),
            b'R' => error.routine = text,
            _ => {}
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message in short: `2`, `C INSERT 0 1`, `Z I`, `N WARNING 01000 text`, `E ERROR 23505 text`.
    fn frame(short: &str) -> (u8, Vec<u8>) {
        let (tag, rest) = short.split_once(' ').unwrap_or((short, ""));
        let body = match tag {
            "C" => format!("{rest}\0").into_bytes(),
            "N" | "E" => {
                let mut words = rest.splitn(3, ' ');
                let mut word = || words.next().unwrap();
                let routine = if rest.contains("synchron") {
                    SYNC_REP_WAIT_ROUTINE
                } else {
                    "elsewhere"
                };
                format!("SIrgendwas\0V{}\0C{}\0M{}\0R{routine}\0\0", word(), word(), word()).into_bytes()
            }
            _ => rest.as_bytes().to_vec(),
        };
        (tag.as_bytes()[0], body)
    }

    /// Feeds the messages; the end of the list is the end of the connection.
    fn class(messages: &[&str]) -> Ack {
        let mut classifier = Classifier::default();
        for message in messages {
            let (tag, body) = frame(message);
            if let Some(outcome) = classifier.feed(Frame { tag, body: &body }) {
                return outcome.ack;
            }
        }
        classifier.outcome_after_disconnect().ack
    }

    const CANCELLED: &str = "N WARNING 01000 canceling wait for synchronous replication due to user request";
    const TERMINATED: &str =
        "N WARNING 57P01 canceling the wait for synchronous replication and terminating connection";

    #[test]
    fn message_sequences_are_classified() {
        let table: &[(&[&str], Ack)] = &[
            (&["2", "C INSERT 0 1", "Z I"], Ack::Acked),
            (&["2", "C INSERT 0 1", CANCELLED, "Z I"], Ack::AckedWithWarning),
            (&["2", CANCELLED, "C INSERT 0 1", "Z I"], Ack::AckedWithWarning),
            (
                &[
                    "2",
                    "C INSERT 0 1",
                    "N WARNING 01000 storniere Warten auf synchrone Replikation",
                    "Z I",
                ],
                Ack::AckedWithWarning,
            ),
            (
                &["2", "C INSERT 0 1", "N WARNING 01000 something else", "Z I"],
                Ack::Acked,
            ),
            (
                &[
                    "2",
                    "C INSERT 0 1",
                    "N NOTICE 00000 canceling wait for synchronous replication",
                    "Z I",
                ],
                Ack::Acked,
            ),
            (&["2", "C INSERT 0 1", TERMINATED], Ack::Unknown),
            (
                &[
                    "2",
                    "C INSERT 0 1",
                    "N WARNING 57P02 terminating connection because of crash",
                ],
                Ack::Unknown,
            ),
            (&["2", "C INSERT 0 1"], Ack::Unknown),
            (&[], Ack::Unknown),
            (
                &["E ERROR 25006 cannot execute INSERT in a read-only transaction", "Z I"],
                Ack::Failed,
            ),
            (
                &["2", "C INSERT 0 1", "E ERROR 23503 deferred constraint", "Z I"],
                Ack::Failed,
            ),
            (&["E ERROR 23505 duplicate key"], Ack::Unknown),
            (&["E FATAL 57P01 terminating connection", "Z I"], Ack::Unknown),
            (
                &["2", "C INSERT 0 1", "E FATAL 57P01 terminating connection"],
                Ack::Unknown,
            ),
            (
                &["2", "C INSERT 0 1", "Z I", "E FATAL 57P01 too late to matter"],
                Ack::Acked,
            ),
            (&["2", "C INSERT 0 0", "Z I"], Ack::Unknown),
            (&["2", "C ROLLBACK", "Z I"], Ack::Unknown),
            (&["2", "C INSERT 0 1", "Z T"], Ack::Unknown),
            (&["2", "Z I"], Ack::Unknown),
            (&["S TimeZone", "A x", "2", "C INSERT 0 1", "S x", "Z I"], Ack::Acked),
        ];
        for (messages, ack) in table {
            assert_eq!(class(messages), *ack, "{messages:?}");
        }
    }

    #[test]
    fn error_fields_are_parsed_and_sanitized() {
        let error = parse_error_fields(b"SFEHLER\0VERROR\0C22012\0Mdivision\x1b[2J\0Dd\0Hh\0\0");
        assert_eq!((error.severity.as_str(), error.code.as_str()), ("ERROR", "22012"));
        assert_eq!(error.message, "division\\u{1b}[2J");
        assert_eq!(error.detail.as_deref(), Some("d"));
        assert_eq!(parse_error_fields(b"SWARNING\0\0").severity, "WARNING");
    }
}
