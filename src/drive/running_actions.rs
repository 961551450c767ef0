//! Keeps earlier actions from going on while the cluster is being reset.
//!
//! For example, `add s1` could create a container just after the reset has removed all nodes, or repoint a node of the
//! new cluster. A reset therefore cancels such actions. Waiting for them isn't enough, because some never end by
//! themselves, such as a statement that is blocked.

use replab_data::OpId;
use tokio::sync::{RwLock, watch};

#[derive(Debug, Default)]
pub(crate) struct RunningActions {
    /// Operations are numbered in order. A failover consists of several actions with the same number, so even one that
    /// starts after the reset is known to be outdated.
    latest_reset: watch::Sender<Option<OpId>>,
    /// Each running action holds a read lock.
    running: RwLock<()>,
}

impl RunningActions {
    /// Runs an action of operation `id`. Returns None if a later reset has cancelled it.
    pub(crate) async fn run<T>(&self, id: OpId, action: impl Future<Output = T>) -> Option<T> {
        let _running = self.running.read().await;
        let mut latest_reset = self.latest_reset.subscribe();
        tokio::select! {
            biased;
            _ = latest_reset.wait_for(|reset| *reset > Some(id)) => None,
            result = action => Some(result),
        }
    }

    /// Cancels the actions that are older than this reset, and waits until they have ended.
    pub(crate) async fn cancel_before(&self, reset: OpId) {
        self.latest_reset.send_replace(Some(reset));
        drop(self.running.write().await);
    }
}
