//! The connections of the psql that `i` opens. psql runs its statements itself, and the lab only watches them pass.

use serde::{Deserialize, Serialize};

use crate::cluster::nodes::sql_result::{SessionState, SqlResult};
use crate::cluster::nodes::statements::Execution;
use crate::{NodeName, OpId, Shared};

/// The number of a connection, which is unique within a lab.
pub type ConnectionId = u64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PsqlConnection {
    pub node: NodeName,
    pub database: String,
    /// The process id of its backend.
    pub pid: i32,
}

/// What has happened on a connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PsqlEvent {
    Connected(PsqlConnection),
    /// psql has sent this statement.
    Sent(String),
    /// That statement's result, or why it has none.
    Ended(Result<SqlResult, String>, Execution),
    Closed,
}

/// An open connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PsqlSession {
    pub connection: PsqlConnection,
    /// The operation of the statement that is running.
    pub op: Option<OpId>,
    pub state: SessionState,
}

impl Shared {
    /// Whether psql is connected to this backend.
    pub fn has_psql_session(&self, node: &NodeName, pid: i32) -> bool {
        let mut connections = self.psql_sessions.values().map(|session| &session.connection);
        connections.any(|connection| connection.node == *node && connection.pid == pid)
    }
}
