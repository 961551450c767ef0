//! Runs SQL from the user or a lesson on a dedicated connection and returns the server's messages in order.
//!
//! The session has the server's defaults, so its commits wait for standbys like any other. `statement_timeout` ends
//! what runs too long. It doesn't fire while a plain commit waits (docs/reference/facts.md, first table): then the answer says
//! that the time is over and that the statement may still commit.

use std::time::{Duration, Instant};

use bytes::BytesMut;
use postgres_protocol::message::frontend;
use replab_model::cluster::nodes::sql_result::SessionState;
use replab_model::cluster::nodes::statements::{CONSOLE_APPLICATION, Execution};
use replab_model::escape_control_chars;

use super::classify::{Frame, parse_error_fields};
use super::control::{Control, ControlError, ServerError};
use super::secret::Secret;
use super::sql::{self, rows::TextRows};
use super::wire::{Login, Wire, WireError, row_values};

mod commit_ids;

/// The answer is awaited this much longer than `statement_timeout`, so that the server's error arrives: only that
/// proves a rollback.
const CANCEL_GRACE: Duration = Duration::from_secs(1);

/// A procedure may commit any number of transactions, and only the first ones are kept.
const MAX_XIDS: usize = 1_000;

/// How much of an answer is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueryLimits {
    /// Rows of each result.
    pub rows: usize,
    /// Characters of each value.
    pub value: usize,
    /// Time for the whole answer.
    pub time: Duration,
}

impl Default for QueryLimits {
    fn default() -> Self {
        Self {
            rows: 200,
            value: 2_000,
            time: Duration::from_secs(20),
        }
    }
}

/// One server message, sanitized for a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerMessage {
    Rows {
        columns: Vec<String>,
        /// The first rows; None is NULL.
        rows: TextRows,
        /// How many more rows there were.
        more: u64,
    },
    /// A command ended, with this tag: `INSERT 0 1`.
    Tag(String),
    /// A notice or warning.
    Notice(ServerError),
    /// An error; the rest of the text was not run.
    Error(ServerError),
}

/// The server's complete response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryResponse {
    /// In order of arrival.
    pub messages: Vec<ServerMessage>,
    /// The request timed out, or the connection was lost, before the server was ready. The statement may still be
    /// running, and may commit.
    pub unfinished: bool,
    /// Why the connection was lost, if it was.
    pub lost: Option<String>,
    /// The transaction's state afterwards (manual, "Message Formats", `ReadyForQuery`).
    pub session_state: SessionState,
}

impl QueryResponse {
    /// The rows of each result, in order. It fails with the server's error, or with None if the answer is unfinished.
    pub fn results(self) -> Result<Vec<TextRows>, Option<ServerError>> {
        let mut results = Vec::new();
        for message in self.messages {
            match message {
                ServerMessage::Rows { rows, .. } => results.push(rows),
                ServerMessage::Error(error) => return Err(Some(error)),
                ServerMessage::Tag(_) | ServerMessage::Notice(_) => {}
            }
        }
        if self.unfinished { Err(None) } else { Ok(results) }
    }
}

/// The message that ends a session (manual, "Message Formats").
const TERMINATE: &[u8] = b"X\0\0\0\x04";

/// A session for several texts.
#[derive(Debug)]
pub struct Console {
    wire: Wire,
    is_traced: bool,
    state: SessionState,
    execution: Execution,
}

impl From<Wire> for Console {
    fn from(wire: Wire) -> Self {
        Self {
            wire,
            is_traced: false,
            state: SessionState::Idle,
            execution: Execution::default(),
        }
    }
}

/// The rights of a session.
#[derive(Clone, Copy, Debug)]
pub enum Privileges<'a> {
    /// The user's: unrestricted.
    Owner,
    /// A lesson's, with its role's password: the role owns only what it creates in the lab's database.
    Lesson(&'a Secret),
    /// The same role, with the [functions for learners](sql::learner) in place of PostgreSQL's own.
    Learner(&'a Secret),
}

impl Control {
    /// Runs one or several statements in database `lab` with these rights.
    pub async fn run_sql_text(
        &self,
        rights: Privileges<'_>,
        text: &str,
        limits: QueryLimits,
    ) -> Result<QueryResponse, ControlError> {
        match tokio::time::timeout(limits.time, self.open_console(rights, limits.time)).await {
            Ok(console) => {
                let mut console = console?;
                let response = console.run(text, limits).await?;
                if !response.unfinished {
                    console.close().await;
                }
                Ok(response)
            }
            Err(_) => Ok(QueryResponse {
                unfinished: true,
                ..QueryResponse::default()
            }),
        }
    }

    /// Opens a session in database `lab`. The server ends every statement that runs longer than `statement_timeout`.
    pub async fn open_console(
        &self,
        rights: Privileges<'_>,
        statement_timeout: Duration,
    ) -> Result<Console, ControlError> {
        let wire = self.log_in(rights, &statement_timeout.as_millis().to_string()).await;
        let wire = wire.map_err(|error| ControlError::from(error).while_connecting(self.address()))?;
        Ok(wire.into())
    }

    /// Opens a session with the defaults of this role and database, except that it finds only PostgreSQL's own functions.
    pub async fn open_console_as(
        &self,
        (user, password): (&str, &Secret),
        database: &str,
    ) -> Result<Console, ControlError> {
        let login = Login {
            address: self.address(),
            user,
            password,
            database,
            application: "replab test",
            settings: &[("search_path", "pg_catalog, pg_temp")],
        };
        Ok(Wire::connect(&login).await?.into())
    }

    /// Logs in with the first password that works. The user gets database `postgres` where there is no `lab`.
    async fn log_in(&self, rights: Privileges<'_>, timeout: &str) -> Result<Wire, WireError> {
        let mut settings = vec![("statement_timeout", timeout), ("datestyle", "iso")];
        let (user, application, passwords, databases) = match rights {
            Privileges::Owner => {
                // A user who types `orders` gets the table that lessons see by that name, not one of the lab's own.
                settings.push(("search_path", "public, replab"));
                let databases = if self.lacks_lab_database().await {
                    vec![sql::MAINTENANCE_DATABASE, sql::DATABASE]
                } else {
                    vec![sql::DATABASE, sql::MAINTENANCE_DATABASE]
                };
                (sql::CONTROL_ROLE, CONSOLE_APPLICATION, self.passwords(), databases)
            }
            Privileges::Lesson(password) => (
                sql::LESSON_ROLE,
                "replab lesson",
                vec![password.clone()],
                vec![sql::DATABASE],
            ),
            Privileges::Learner(password) => {
                settings.push(("search_path", sql::learner::SEARCH_PATH));
                (
                    sql::LESSON_ROLE,
                    CONSOLE_APPLICATION,
                    vec![password.clone()],
                    vec![sql::DATABASE],
                )
            }
        };
        let mut refused = WireError::Protocol("no password to log in with".to_owned());

        for password in &passwords {
            for database in &databases {
                let login = Login {
                    address: self.address(),
                    user,
                    password,
                    database,
                    application,
                    settings: &settings,
                };
                match Wire::connect(&login).await {
                    // 28P01 is a wrong password, and 3D000 a missing database.
                    Err(WireError::Server(error)) if matches!(error.code.as_str(), "28P01" | "3D000") => {
                        refused = WireError::Server(error);
                    }
                    other => return other,
                }
            }
        }
        Err(refused)
    }
}

impl Console {
    /// Makes [`Self::execution`] list the transactions that each text commits.
    #[must_use]
    pub fn traced(self) -> Self {
        Self {
            is_traced: true,
            ..self
        }
    }

    /// Runs one or several statements. After an error or an unfinished answer the session can't be used any more.
    pub async fn run(&mut self, text: &str, limits: QueryLimits) -> Result<QueryResponse, ControlError> {
        if let Some(preparation) = commit_ids::preparation(text, self.state).filter(|_| self.is_traced) {
            let answer = self.run_text(preparation, limits).await?;
            if answer.unfinished {
                return Ok(answer);
            }
            self.is_traced = !commit_ids::mentions_level(text);
        }
        self.run_text(text, limits).await
    }

    async fn run_text(&mut self, text: &str, limits: QueryLimits) -> Result<QueryResponse, ControlError> {
        let mut answer = QueryResponse::default();
        self.execution = Execution::default();
        let started = Instant::now();
        let result = tokio::time::timeout(limits.time + CANCEL_GRACE, self.query(text, limits, &mut answer)).await;
        self.execution.duration_us = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);

        match result {
            Ok(Ok(())) => Ok(answer),
            Ok(Err(error)) if answer.messages.is_empty() => Err(error),
            // The server ended the session after sending messages: they are the response.
            Ok(Err(error)) => Ok(QueryResponse {
                unfinished: true,
                lost: Some(error.to_string()),
                ..answer
            }),
            Err(_) => Ok(QueryResponse {
                unfinished: true,
                ..answer
            }),
        }
    }

    /// What was seen of the last text, even if it got no answer.
    pub fn execution(&self) -> &Execution {
        &self.execution
    }

    /// Without this message, the server would log each session that ends in a transaction.
    pub async fn close(mut self) {
        let _ = self.wire.send(TERMINATE).await;
    }

    /// Waits, while nothing runs, for the session to end. Returns the server's last message, else how the connection
    /// was lost. Cancel-safe.
    pub async fn wait_for_session_end(&mut self) -> ControlError {
        self.wire.wait_for_disconnect().await.into()
    }

    async fn query(&mut self, text: &str, limits: QueryLimits, answer: &mut QueryResponse) -> Result<(), ControlError> {
        let malformed = |error: std::io::Error| ControlError::Malformed(escape_control_chars(&error.to_string()));
        let mut out = BytesMut::new();
        frontend::query(text, &mut out).map_err(malformed)?;
        self.wire.send(&out).await?;

        loop {
            let frame = self.wire.next_frame().await?;
            match frame.tag {
                b'Z' => {
                    answer.session_state = match frame.body.first() {
                        Some(b'T') => SessionState::InTransaction,
                        Some(b'E') => SessionState::Failed,
                        _ => SessionState::Idle,
                    };
                    self.state = answer.session_state;
                    return Ok(());
                }
                // COPY FROM STDIN: there is nothing to send (manual, "COPY Operations").
                b'G' => {
                    let mut refusal = BytesMut::new();
                    frontend::copy_fail("the lab's prompt has no data to copy", &mut refusal).map_err(malformed)?;
                    self.wire.send(&refusal).await?;
                }
                b'N' => {
                    let notice = parse_error_fields(frame.body);
                    let xids = &mut self.execution.xids;
                    xids.extend(commit_ids::committed_xid(&notice).filter(|_| xids.len() < MAX_XIDS));
                    if !self.is_traced || !matches!(notice.severity.as_str(), "DEBUG" | "LOG") {
                        answer.messages.push(ServerMessage::Notice(notice));
                    }
                }
                _ => add_message(frame, limits, answer),
            }
        }
    }
}

impl From<WireError> for ControlError {
    fn from(error: WireError) -> Self {
        match error {
            WireError::Server(error) => Self::Server(error),
            WireError::Lost(why) => Self::Lost(why),
            other @ WireError::Protocol(_) => Self::Malformed(other.to_string()),
        }
    }
}

fn add_message(frame: Frame<'_>, limits: QueryLimits, answer: &mut QueryResponse) {
    match frame.tag {
        b'T' => answer.messages.push(ServerMessage::Rows {
            columns: parse_column_names(frame.body),
            rows: Vec::new(),
            more: 0,
        }),
        b'D' => match answer.messages.last_mut() {
            Some(ServerMessage::Rows { rows, .. }) if rows.len() < limits.rows => {
                rows.push(parse_row_values(frame.body, limits.value));
            }
            Some(ServerMessage::Rows { more, .. }) => *more += 1,
            _ => {}
        },
        b'C' => answer
            .messages
            .push(ServerMessage::Tag(truncated_safe_text(frame.body, limits.value))),
        b'E' => answer
            .messages
            .push(ServerMessage::Error(parse_error_fields(frame.body))),
        _ => {}
    }
}

/// The names in a `RowDescription`: a count, then for each a name ending in 0 and 18 bytes.
pub(super) fn parse_column_names(body: &[u8]) -> Vec<String> {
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
