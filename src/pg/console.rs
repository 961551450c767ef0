//! Runs SQL from the user or a lesson on a dedicated connection and returns the server's messages in order.
//!
//! The session has the server's defaults, so its commits wait for standbys like any other. `statement_timeout` ends
//! what runs too long. It doesn't fire while a plain commit waits (docs/reference/facts.md, first table): then the answer says
//! that the time is over and that the statement may still commit.

use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use postgres_protocol::message::frontend;
use replab_data::escape_control_chars;
use replab_data::names::CONSOLE_APPLICATION;
use replab_data::nodes::sql_result::{Execution, SessionState};

use self::answer::AnswerReader;
pub use self::answer::clock_us;
use super::control::{Control, ControlError, ServerError};
use super::secret::Secret;
use super::sql;
use super::sql::rows::TextRows;
use super::wire::{Login, Wire, WireError};

pub(crate) mod answer;

/// The answer is awaited this much longer than `statement_timeout`, so that the server's error arrives: only that
/// proves a rollback.
const CANCEL_GRACE: Duration = Duration::from_secs(1);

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
    pub fn results(self) -> Result<Vec<TextRows>, Option<Box<ServerError>>> {
        let mut results = Vec::new();
        for message in self.messages {
            match message {
                ServerMessage::Rows { rows, .. } => results.push(rows),
                ServerMessage::Error(error) => return Err(Some(Box::new(error))),
                ServerMessage::Tag(_) | ServerMessage::Notice(_) => {}
            }
        }
        if self.unfinished { Err(None) } else { Ok(results) }
    }
}

/// A session for several texts.
#[derive(Debug)]
pub struct Console {
    wire: Wire,
    reader: AnswerReader,
    execution: Execution,
}

impl From<Wire> for Console {
    fn from(wire: Wire) -> Self {
        Self {
            wire,
            reader: AnswerReader::default(),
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
    /// The process id of its backend.
    pub fn pid(&self) -> i32 {
        self.wire.pid()
    }

    /// Runs one or several statements. After an error or an unfinished answer the session can't be used any more.
    pub async fn run(&mut self, text: &str, limits: QueryLimits) -> Result<QueryResponse, ControlError> {
        self.reader.begin(limits);
        let result = tokio::time::timeout(limits.time + CANCEL_GRACE, self.query(text)).await;
        let (answer, execution) = self.reader.finish();
        self.execution = execution;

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

    /// Runs a statement for another client. Returns the server's messages as they came.
    pub async fn run_verbatim(&mut self, text: &str) -> Result<BytesMut, ControlError> {
        self.send_query(text).await?;
        let mut messages = BytesMut::new();
        loop {
            let frame = self.wire.next_frame().await?;
            messages.put_u8(frame.tag);
            messages.put_u32(frame.body.len() as u32 + 4);
            messages.put_slice(frame.body);
            if frame.tag == b'Z' {
                return Ok(messages);
            }
        }
    }

    pub async fn close(mut self) {
        self.wire.terminate().await;
    }

    /// Waits, while nothing runs, for the session to end. Returns the server's last message, else how the connection
    /// was lost. Cancel-safe.
    pub async fn wait_for_session_end(&mut self) -> ControlError {
        self.wire.wait_for_disconnect().await.into()
    }

    async fn send_query(&mut self, text: &str) -> Result<(), ControlError> {
        let mut out = BytesMut::new();
        frontend::query(text, &mut out).map_err(malformed)?;
        Ok(self.wire.send(&out).await?)
    }

    async fn query(&mut self, text: &str) -> Result<(), ControlError> {
        self.send_query(text).await?;
        loop {
            let frame = self.wire.next_frame().await?;
            // COPY FROM STDIN: there is nothing to send (manual, "COPY Operations").
            if frame.tag == b'G' {
                let mut refusal = BytesMut::new();
                frontend::copy_fail("the lab's prompt has no data to copy", &mut refusal).map_err(malformed)?;
                self.wire.send(&refusal).await?;
            } else if self.reader.read(frame) {
                return Ok(());
            }
        }
    }
}

fn malformed(error: std::io::Error) -> ControlError {
    ControlError::Malformed(escape_control_chars(&error.to_string()))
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
