//! Collects the server's answer to one query, and notes whether it proves that a write was committed.

use std::time::{Instant, SystemTime};

use replab_data::escape_control_chars;
use replab_data::nodes::sql_result::{Execution, SessionState, SqlResult};

use super::{QueryLimits, QueryResponse, ServerMessage};
use crate::classify::{Frame, parse_error_fields};
use crate::wire::row_values;

/// A loop may raise any number of notices, and only the first ones are kept.
const MAX_NOTICES: usize = 200;
/// The first words of the tags of statements that change rows, if they end with a number above 0.
const ROW_VERBS: [&str; 4] = ["INSERT", "UPDATE", "DELETE", "MERGE"];
const DDL_VERBS: [&str; 7] = ["CREATE", "ALTER", "DROP", "TRUNCATE", "GRANT", "REVOKE", "COMMENT"];

/// Reads the answers of one session.
#[derive(Debug, Default)]
pub(crate) struct AnswerReader {
    limits: QueryLimits,
    sent_at: Option<(Instant, i64)>,
    response: QueryResponse,
    /// The position of the current statement's rows among the messages, which notices may follow.
    rows_at: Option<usize>,
    notices: usize,
    /// Whether the current statement has raised a notice, as one with `IF EXISTS` does if it changes nothing.
    has_notice: bool,
    is_copying_in: bool,
    /// Whether the open transaction has certainly written.
    has_written: bool,
    has_committed_write: bool,
}

impl AnswerReader {
    /// Call this right before a query is sent.
    pub(crate) fn begin(&mut self, limits: QueryLimits) {
        *self = Self {
            limits,
            sent_at: Some((Instant::now(), clock_us())),
            has_written: self.has_written,
            ..Self::default()
        };
    }

    /// Whether further rows are only counted, so that their values aren't needed.
    pub(crate) fn has_enough_rows(&self) -> bool {
        let rows = self.rows_at.map(|at| &self.response.messages[at]);
        matches!(rows, Some(ServerMessage::Rows { rows, .. }) if rows.len() >= self.limits.rows)
    }

    /// Takes the next message. Returns whether that was the last one.
    pub(crate) fn read(&mut self, frame: Frame<'_>) -> bool {
        let messages = &mut self.response.messages;
        match frame.tag {
            b'T' => {
                self.rows_at = Some(messages.len());
                messages.push(ServerMessage::Rows {
                    columns: parse_column_names(frame.body),
                    rows: Vec::new(),
                    more: 0,
                });
            }
            b'D' => match self.rows_at.map(|at| &mut messages[at]) {
                Some(ServerMessage::Rows { rows, .. }) if rows.len() < self.limits.rows => {
                    rows.push(parse_row_values(frame.body, self.limits.value));
                }
                Some(ServerMessage::Rows { more, .. }) => *more += 1,
                _ => {}
            },
            b'N' => {
                self.has_notice = true;
                self.notices += 1;
                if self.notices <= MAX_NOTICES {
                    messages.push(ServerMessage::Notice(parse_error_fields(frame.body)));
                }
            }
            b'E' => {
                self.has_written = false;
                messages.push(ServerMessage::Error(parse_error_fields(frame.body)));
            }
            b'G' => self.is_copying_in = true,
            b'C' => self.end_statement(truncated_safe_text(frame.body, self.limits.value)),
            b'Z' => self.end_query(frame.body),
            _ => {}
        }
        frame.tag == b'Z'
    }

    fn end_statement(&mut self, tag: String) {
        match tag.as_str() {
            "COMMIT" => self.has_committed_write |= std::mem::take(&mut self.has_written),
            "COMMIT PREPARED" => self.has_committed_write = true,
            "ROLLBACK" | "PREPARE TRANSACTION" => self.has_written = false,
            _ => self.has_written |= self.is_tag_of_write(&tag),
        }

        self.rows_at = None;
        self.has_notice = false;
        self.is_copying_in = false;
        self.response.messages.push(ServerMessage::Tag(tag));
    }

    /// False where it isn't certain, as for a function or a `DO` block.
    fn is_tag_of_write(&self, tag: &str) -> bool {
        let verb = tag.split(' ').next().unwrap_or_default();
        match verb {
            _ if ROW_VERBS.contains(&verb) => !tag.ends_with(" 0"),
            _ if DDL_VERBS.contains(&verb) => tag != "ALTER SYSTEM" && !self.has_notice,
            "COPY" => self.is_copying_in && !tag.ends_with(" 0"),
            // `CREATE TABLE AS` has this tag, and returns no rows.
            "SELECT" => self.rows_at.is_none(),
            _ => false,
        }
    }

    /// See the manual, "Message Formats", `ReadyForQuery`.
    fn end_query(&mut self, status: &[u8]) {
        self.response.session_state = match status.first() {
            Some(b'T') => SessionState::InTransaction,
            Some(b'E') => SessionState::Failed,
            _ => SessionState::Idle,
        };
        if self.response.session_state == SessionState::Idle {
            self.has_committed_write |= std::mem::take(&mut self.has_written);
        }
    }

    /// The answer so far. The commit's window is by this machine's clock.
    pub(crate) fn finish(&mut self) -> (QueryResponse, Execution) {
        let mut execution = Execution::default();
        if let Some((sent_at, sent_us)) = self.sent_at.take() {
            execution.duration_us = u64::try_from(sent_at.elapsed().as_micros()).unwrap_or(u64::MAX);
            execution.commit_window_us = self.has_committed_write.then(|| sent_us..=clock_us());
        }
        self.rows_at = None;
        (std::mem::take(&mut self.response), execution)
    }
}

/// This machine's clock, in microseconds since 1970.
pub fn clock_us() -> i64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .map_or(0, |time| time.as_micros() as i64)
}

impl From<QueryResponse> for SqlResult {
    fn from(answer: QueryResponse) -> Self {
        let mut result = Self::default();
        for message in answer.messages {
            match message {
                ServerMessage::Rows { columns, rows, more } => {
                    result.columns = columns;
                    result.rows = rows;
                    result.more = more;
                }
                ServerMessage::Tag(tag) => result.tag = tag,
                ServerMessage::Notice(notice) => {
                    result.notices.push(format!("{}: {}", notice.severity, notice.message));
                    result.notices.extend(notice.further_lines());
                }
                ServerMessage::Error(error) => {
                    result.error_details = error.further_lines().collect();
                    result.error = Some((error.code, error.message));
                }
            }
        }

        result.session_state = answer.session_state;
        if answer.unfinished {
            result.timed_out = answer.lost.is_none();
            result.session_state = SessionState::Closed;
        }
        result
    }
}

/// The names in a `RowDescription`: a count, then for each a name ending in 0 and 18 bytes.
pub(crate) fn parse_column_names(body: &[u8]) -> Vec<String> {
    let mut rest = body.get(2..).unwrap_or_default();
    let mut names = Vec::new();
    while let Some(end) = rest.iter().position(|byte| *byte == 0) {
        names.push(truncated_safe_text(&rest[..end], 200));
        rest = rest.get(end + 19..).unwrap_or_default();
    }
    names
}

fn parse_row_values(body: &[u8], max_chars: usize) -> Vec<Option<String>> {
    row_values(body)
        .map(|value| Some(truncated_safe_text(value?, max_chars)))
        .collect()
}

fn truncated_safe_text(bytes: &[u8], max_chars: usize) -> String {
    let text = String::from_utf8_lossy(bytes.strip_suffix(&[0]).unwrap_or(bytes));
    match text.char_indices().nth(max_chars) {
        Some((at, _)) => escape_control_chars(&text[..at]) + "…",
        None => escape_control_chars(&text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_parsed_and_truncated() {
        let description = [&[0, 2][..], b"a\0", &[0; 18], b"b\x1b\0", &[0; 18]].concat();
        assert_eq!(parse_column_names(&description), ["a", "b\\u{1b}"]);
        let row = [&[0, 2][..], &[0xff; 4], &[0, 0, 0, 5], b"hello"].concat();
        assert_eq!(parse_row_values(&row, 3), [None, Some("hel…".to_owned())]);
        assert_eq!(parse_row_values(&row, 5), [None, Some("hello".to_owned())]);
        assert_eq!(
            parse_row_values(&[0, 1, 0, 0, 0, 99, b'x'], 5),
            [Some("x".to_owned())],
            "incorrect length field"
        );
    }
}
