//! Keeps an action from starting a node that a later action has killed or stopped.
//!
//! For example, `restart p` may wait a minute for a frozen standby. If a failover fences p meanwhile, the shutdown seems
//! to have ended, and starting p would create a second primary.

use std::collections::BTreeMap;
use std::sync::Mutex;

use replab_data::action::PowerAction;
use replab_data::{NodeName, lock_ignoring_poison};
use tokio::time::Instant;

use crate::node::STOP_TIMEOUT;
use crate::{Failure, Operation, Result};

/// For each node, the last request to kill or stop it, and when that was made.
pub(crate) type Halts = Mutex<BTreeMap<NodeName, (PowerAction, Instant)>>;

impl Operation {
    /// Records that the node is meant to stay down, if `power` kills or stops it.
    pub(crate) fn record_halt(&self, power: PowerAction, node: &NodeName) {
        if matches!(power, PowerAction::Kill | PowerAction::Stop) {
            lock_ignoring_poison(&self.lab.cluster.halts).insert(node.clone(), (power, Instant::now()));
        }
    }

    /// How the node was halted after this action began, if it was.
    pub(crate) fn later_halt(&self, node: &NodeName) -> Option<PowerAction> {
        let (power, at) = *lock_ignoring_poison(&self.lab.cluster.halts).get(node)?;
        (at > self.started_at).then_some(power)
    }

    /// Fails if the node was killed or stopped after this action began.
    pub(crate) fn require_no_later_halt(&self, node: &NodeName) -> Result<()> {
        let Some(power) = self.later_halt(node) else {
            return Ok(());
        };
        let how = if power == PowerAction::Kill {
            "killed"
        } else {
            "stopped"
        };
        Err(Failure::Other(format!(
            "{node} was {how} in the meantime, and stays down"
        )))
    }

    /// Starts a node's server, without waiting for it. Fails if the node was killed or stopped after this action began.
    pub(crate) async fn launch(&self, node: &NodeName) -> Result<()> {
        let runtime = &self.lab.runtime;
        self.require_no_later_halt(node)?;
        runtime.start(node).await?;

        // A request that came during the start may have found no server to end.
        match self.later_halt(node) {
            Some(PowerAction::Kill) => runtime.kill(node).await?,
            Some(_) => runtime.stop(node, STOP_TIMEOUT).await?,
            None => {}
        }
        self.require_no_later_halt(node)
    }
}
