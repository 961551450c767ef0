//! Starts and stops nodes: their process trees.

use std::time::Duration;

use replab_data::NodeName;

use super::ProcessRuntime;
use crate::{Power, Result};

impl Power for ProcessRuntime {
    async fn start(&self, node: &NodeName) -> Result<()> {
        self.node(node)?.start().await
    }

    async fn stop(&self, node: &NodeName, limit: Duration) -> Result<()> {
        self.node(node)?.stop(limit).await
    }

    async fn kill(&self, node: &NodeName) -> Result<()> {
        self.node(node)?.kill().await
    }

    async fn freeze(&self, node: &NodeName) -> Result<()> {
        self.node(node)?.freeze().await
    }

    async fn thaw(&self, node: &NodeName) -> Result<()> {
        self.node(node)?.thaw().await
    }

    async fn try_limit_cpu(&self, node: &NodeName, millicores: Option<u32>) -> Result<bool> {
        self.node(node)?.try_limit_cpu(millicores).await
    }
}
