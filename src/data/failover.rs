//! What the servers answer during a failover, and what their WAL holds after it.

pub mod histories;
pub mod transactions;
pub mod wal_reading;

use serde::{Deserialize, Serialize};

use crate::nodes::sample::Role;
use crate::{Lsn, NodeName};

/// What one probe found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    Answered {
        role: Role,
        /// Its WAL position: written by a primary, received by a standby.
        wal: Lsn,
        /// Whether a standby is connected to its upstream, as far as it knows.
        streams: bool,
    },
    /// It has no free connection. So it is alive, but its role and WAL position are unknown.
    Full(String),
    /// The connection is gone and a new one is refused.
    Refused(String),
}

/// One standby's answer to a poll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PollAnswer {
    pub node: NodeName,
    /// The timeline it received last.
    pub timeline: u32,
    /// The greatest of its received and replayed positions.
    pub wal: Lsn,
}
