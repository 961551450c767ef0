//! The failure detector's own connection to one server, without a deadline. It distinguishes a refused connection from
//! a silent one.

use std::io::ErrorKind;
use std::net::SocketAddr;

use replab_data::failover::Probe;
use replab_data::nodes::sample::Role;
use replab_data::{Lsn, escape_control_chars};
use tokio_postgres::Statement;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::PgLsn;

use crate::connect::{ConnectError, PgConnection};
use crate::secret::Secret;
use crate::sql;

/// Why there is no connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeError {
    /// Nothing is listening.
    Refused(String),
    /// The connection was accepted and closed without a response: the server behind the port has stopped or is
    /// stopping.
    Closed,
    /// The server works, but has no free connection slot.
    Full(String),
    /// The server is starting or shutting down, or the network is failing.
    Unavailable(String),
}

/// A logged-in connection.
#[derive(Debug)]
pub struct ProbeConnection {
    client: PgConnection,
    statement: Statement,
}

impl ProbeConnection {
    pub async fn connect(address: SocketAddr, password: &Secret) -> Result<Self, ProbeError> {
        let client = PgConnection::open(address, (sql::CONTROL_ROLE, password), sql::DATABASE, "replab detector").await;
        let client = client.map_err(|why| match why {
            ConnectError::Refused(error) => error.into(),
            ConnectError::Unreachable(error) => match error.kind() {
                ErrorKind::ConnectionRefused => ProbeError::Refused(escape_control_chars(&error.to_string())),
                ErrorKind::ConnectionReset => ProbeError::Closed,
                _ => ProbeError::Unavailable(escape_control_chars(&error.to_string())),
            },
        })?;
        let statement = client.prepare(sql::PROBE).await?;
        Ok(Self { client, statement })
    }

    /// Probes once. Returns None if the server answers with an error, as it does when it is promoted during the query.
    pub async fn probe(&self) -> Result<Option<Probe>, ProbeError> {
        let row = match self.client.query_one(&self.statement, &[]).await {
            Ok(row) => row,
            Err(error) if error.as_db_error().is_some_and(|e| e.severity() == "ERROR") => return Ok(None),
            Err(error) => return Err(error.into()),
        };

        let role = if row.try_get(0)? { Role::Standby } else { Role::Primary };
        let wal: Option<PgLsn> = row.try_get(1)?;
        let streams: bool = row.try_get(2)?;
        Ok(Some(Probe::Answered {
            role,
            wal: Lsn(wal.map_or(0, Into::into)),
            streams,
        }))
    }

    /// Returns when the connection has ended.
    pub async fn wait_until_closed(&mut self) {
        // The task neither panics nor is aborted before this is dropped.
        drop((&mut self.client.task).await);
    }

    /// Whether the connection has ended, as far as this side knows.
    pub fn has_ended(&self) -> bool {
        self.client.task.is_finished()
    }
}

impl From<tokio_postgres::Error> for ProbeError {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(db) if *db.code() == SqlState::TOO_MANY_CONNECTIONS => Self::Full(escape_control_chars(db.message())),
            Some(db) => Self::Unavailable(escape_control_chars(db.message())),
            None => Self::Closed,
        }
    }
}
