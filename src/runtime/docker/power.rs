//! Starts and stops nodes: their containers.

use std::time::Duration;

use super::DockerRuntime;
use super::container::Container;
use super::failure::{PORT_HINT, hinted};
use super::freezer::{Freezer, cannot_freeze};
use crate::model::NodeName;
use crate::runtime::ports::is_free;
use crate::runtime::{Power, Result, locked};

impl Power for DockerRuntime {
    async fn start(&self, node: &NodeName) -> Result<()> {
        let Err(why) = self.start_server(node).await else { return Ok(()) };
        let Ok(container) = self.container(node, &why.what) else { return Err(why) };
        // As after `docker container prune`.
        if matches!(container.find().await, Ok(None)) {
            let hint = format!("`remove {node}`, then `add {node}`; promote a standby first if it is the primary");
            return Err(hinted(why.what, "its container was removed, and its data with it", hint));
        }
        Err(why)
    }

    async fn stop(&self, node: &NodeName, limit: Duration) -> Result<()> {
        let container = self.container(node, &format!("stop {node}"))?;
        match self.nodes.kept(node) {
            Some(kept) => kept.stop(&container, limit).await,
            None => container.stop(limit).await,
        }
    }

    async fn kill(&self, node: &NodeName) -> Result<()> {
        let container = self.container(node, &format!("kill {node}"))?;
        self.nodes.with(node, |entry| entry.kept = None);
        container.kill().await
    }

    async fn freeze(&self, node: &NodeName) -> Result<()> {
        self.container(node, &format!("freeze {node}"))?.set_frozen(true).await
    }

    async fn thaw(&self, node: &NodeName) -> Result<()> {
        self.container(node, &format!("thaw {node}"))?.set_frozen(false).await
    }

    fn no_freezer(&self) -> Option<String> {
        match &locked(&self.prepared).as_ref()?.template.freezer {
            Freezer::Refuses(why) => Some(cannot_freeze(why)),
            Freezer::Works | Freezer::Unknown => None,
        }
    }

    async fn limit_cpu(&self, node: &NodeName, thousandths: Option<u32>) -> Result<bool> {
        self.container(node, &format!("set {node}'s CPU limit"))?.limit_cpu(thousandths).await
    }
}

impl DockerRuntime {
    /// Releases a kept container, or starts a stopped one, the first time with its first files.
    async fn start_server(&self, name: &NodeName) -> Result<()> {
        let what = format!("start {name}");
        let (node, container) = self.node(name, &what)?;
        if let Some(kept) = self.nodes.kept_idle(name) {
            let released = kept.release(&what).await;
            self.nodes.with(name, |entry| {
                entry.kept = None;
                entry.is_marked = false;
            });
            released?;
            kept.report_running().await;
            return Ok(());
        }
        self.remove_mark(name, &container).await?;
        self.until_probe_is_gone().await;
        let started = match self.nodes.take_first_files(name) {
            Some(files) => {
                self.first_start(name, &files, &what).await.inspect_err(|_| self.nodes.set_first_files(name, files))
            }
            None => {
                node.until_port_is_free().await;
                container.start().await
            }
        };
        let Err(err) = started else { return self.connect_tunnel(name, &what).await };
        // Engines word errors differently, but the container's state can be checked if the engine answers.
        let Ok(state) = container.state().await else { return Err(err) };
        if state.paused == Some(true) {
            Err(hinted(what, "it is frozen", format!("thaw {name}")))
        } else if err.hint.is_none() && state.running != Some(true) && !node.published().is_none_or(is_free) {
            Err(hinted(what, err.why, PORT_HINT))
        } else {
            Err(err)
        }
    }

    /// Removes the mark that keeps the container at its next start. The mark may still be there if the first process was killed before it read it.
    pub(super) async fn remove_mark(&self, node: &NodeName, container: &Container) -> Result<()> {
        if self.nodes.with(node, |entry| std::mem::take(&mut entry.is_marked)) != Some(true) {
            return Ok(());
        }
        let removed = self.pack(&container.what)?.mark_kept(false)?.upload(container).await;
        if removed.is_err() {
            self.nodes.with(node, |entry| entry.is_marked = true);
        }
        removed
    }

    /// Directs the tunnel of a node without a port on this host to its newly started container.
    pub(super) async fn connect_tunnel(&self, name: &NodeName, what: &str) -> Result<()> {
        let (node, container) = self.node(name, what)?;
        let Some(tunnel) = node.tunnel else { return Ok(()) };
        self.until_relay_container_runs().await?;
        let network = self.prepared(what)?.network.await?;
        // A container that has already ended has no address, and its end is reported as an event.
        if let Ok(address) = container.address(Some(&network.id)).await {
            tunnel.point_to(Some(address));
        }
        Ok(())
    }
}
