//! What a relay sees on a connection of the psql that `i` opens.

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::nodes::sql_result::{Execution, SqlResult};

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
