//! The connections of the psql that `i` opens. psql runs its statements itself, and the lab only watches them pass.

use replab_data::nodes::psql::PsqlConnection;
use replab_data::nodes::sql_result::SessionState;
use replab_data::{NodeName, OpId};
use serde::{Deserialize, Serialize};

use crate::Shared;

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
