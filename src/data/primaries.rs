//! Logical replication between several primaries: their subscriptions, rows and schema changes.

pub mod row_changes;
pub mod schema_change;
pub mod shared_rows;
pub mod write_mix;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::nodes::topology::Subscription;

/// A subscription and the servers that it connects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedSubscription {
    /// As configured when the lab started.
    pub plan: Subscription,
    pub publisher: NodeName,
    pub subscriber: NodeName,
}
