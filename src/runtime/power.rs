//! Starts and stops nodes: the second of a runtime's three parts.
//!
//! A failover manager such as Patroni provides [`Nodes`] and this part: it creates its nodes itself, and the lab only
//! breaks them. An engine provides it too; an existing cluster doesn't.

use std::time::Duration;

use replab_data::NodeName;

use super::{Nodes, Result};

/// Starts, stops and freezes nodes, regardless of what created them.
pub trait Power: Nodes {
    /// Starts the server; returns when its process exists, not when it accepts connections.
    fn start(&self, node: &NodeName) -> impl Future<Output = Result<()>> + Send;
    /// Fast shutdown (SIGINT). An error after `limit`: the server may still be stopping then.
    fn stop(&self, node: &NodeName, limit: Duration) -> impl Future<Output = Result<()>> + Send;
    /// Sends SIGKILL to every process of the node, frozen or not.
    fn kill(&self, node: &NodeName) -> impl Future<Output = Result<()>> + Send;
    /// Freezes every process of the node.
    fn freeze(&self, node: &NodeName) -> impl Future<Output = Result<()>> + Send;
    /// Undoes `freeze`.
    fn thaw(&self, node: &NodeName) -> impl Future<Output = Result<()>> + Send;
    /// Limits a node to this share of one processor, in thousandths; None removes the limit. False if this runtime
    /// can't do that.
    fn try_limit_cpu(&self, node: &NodeName, millicores: Option<u32>) -> impl Future<Output = Result<bool>> + Send;
}
