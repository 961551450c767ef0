//! Control connection errors, with messages that are safe for a terminal. The client library's own text is just "db
//! error".

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use replab_data::error_report::{ErrorKind, ErrorReport};
use replab_data::escape_control_chars;
use replab_data::text::describe_error;

use crate::connect::ConnectError;

/// An error or notice of the server (manual, "Error and Notice Message Fields"), safe for a terminal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerError {
    /// ERROR, FATAL, PANIC, WARNING, NOTICE …
    pub severity: String,
    /// SQLSTATE (manual, "PostgreSQL Error Codes").
    pub code: String,
    /// The primary message.
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// The routine in PostgreSQL's source that reported it; never translated.
    pub routine: String,
}

impl ServerError {
    /// The lines that psql prints below the message.
    pub fn further_lines(&self) -> impl Iterator<Item = String> {
        let detail = self.detail.iter().map(|text| format!("DETAIL: {text}"));
        detail.chain(self.hint.iter().map(|text| format!("HINT: {text}")))
    }
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.severity, self.code, self.message)?;
        if let Some(detail) = &self.detail {
            write!(f, " ({detail})")?;
        }
        Ok(())
    }
}

/// Why a call to a server failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// No connection: refused, unreachable, or ended while logging in.
    #[error("can't connect to {0}: {1}")]
    Connect(SocketAddr, String),
    /// No answer within this time. The statement may still run.
    #[error("no answer within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The connection ended during the call. The statement may have run.
    #[error("the connection ended: {0}")]
    Lost(String),
    /// The server reported an error.
    #[error("{0}")]
    Server(Box<ServerError>),
    /// The response or the request is malformed.
    #[error("{0}")]
    Malformed(String),
}

impl From<tokio_postgres::Error> for ControlError {
    fn from(error: tokio_postgres::Error) -> Self {
        if let Some(db) = error.as_db_error() {
            return Self::Server(Box::new(ServerError {
                severity: escape_control_chars(db.severity()),
                code: escape_control_chars(db.code().code()),
                message: escape_control_chars(db.message()),
                detail: db.detail().map(escape_control_chars),
                hint: db.hint().map(escape_control_chars),
                routine: db.routine().map_or_default(escape_control_chars),
            }));
        }

        let cause = std::error::Error::source(&error).map_or_else(|| error.to_string(), ToString::to_string);
        Self::Lost(describe_error(&cause))
    }
}

impl From<ControlError> for ErrorReport {
    fn from(error: ControlError) -> Self {
        let message = error.to_string();
        let kind = match error {
            ControlError::Connect(..) => ErrorKind::Connect,
            ControlError::Timeout(_) => ErrorKind::Timeout,
            ControlError::Lost(_) => ErrorKind::ConnectionLost,
            ControlError::Server(error) => ErrorKind::Server(error.code),
            ControlError::Malformed(_) => ErrorKind::Other,
        };
        Self::new(kind, message)
    }
}

impl ControlError {
    pub fn from_connect_error(address: SocketAddr, why: ConnectError) -> Self {
        match why {
            ConnectError::Unreachable(error) => Self::Connect(address, describe_error(&error)),
            ConnectError::Refused(error) => Self::from(error).while_connecting(address),
        }
    }

    /// Reclassifies a lost connection as a connect error, for failures during login.
    pub(crate) fn while_connecting(self, address: SocketAddr) -> Self {
        if let Self::Lost(why) = self {
            Self::Connect(address, why)
        } else {
            self
        }
    }

    /// Whether `pg_hba.conf` rejects the connection, or has no line for it.
    pub(crate) fn is_refusal_by_hba(&self) -> bool {
        matches!(self, Self::Server(error) if error.code == "28000" && error.routine == "ClientAuthentication")
    }

    /// The SQLSTATE, if the server gave one.
    pub fn sqlstate(&self) -> Option<&str> {
        match self {
            Self::Server(error) => Some(&error.code),
            _ => None,
        }
    }

    /// 28P01: the password is wrong, outdated, or not in force yet.
    pub fn is_wrong_password(&self) -> bool {
        self.sqlstate() == Some("28P01")
    }

    /// 53300: the server works, but has no free connection slot.
    pub(crate) fn is_too_many_connections(&self) -> bool {
        self.sqlstate() == Some("53300")
    }

    /// Whether the server is in recovery with `hot_standby = off`. Its SQLSTATE is that of any server that starts.
    pub(crate) fn is_hot_standby_off(&self) -> bool {
        matches!(self, Self::Server(error) if error.detail.as_deref() == Some("Hot standby mode is disabled."))
    }

    /// Whether retrying is pointless: the server responds and refuses.
    pub fn is_permanent(&self) -> bool {
        match self {
            // 57P03: starting up or shutting down; 53300: no slot free; 57P01 and 57P02: ended by a shutdown or a
            // crash.
            Self::Server(error) => !matches!(error.code.as_str(), "57P03" | "53300" | "57P01" | "57P02"),
            Self::Malformed(_) => true,
            _ => false,
        }
    }

    pub(super) fn keeps_connection_usable(&self) -> bool {
        match self {
            Self::Server(error) => error.severity == "ERROR",
            Self::Malformed(_) => true,
            _ => false,
        }
    }
}
