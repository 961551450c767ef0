//! Starts and stops nodes: their containers.

use std::time::Duration;

use super::DockerRuntime;
use super::container::Container;
use super::failure::{PORT_HINT, error_with_hint};
use super::freezer::{Freezer, cannot_freeze_message};
use crate::model::NodeName;
use crate::runtime::ports::is_free;
use crate::runtime::{Power, Result, lock_ignoring_poison};

impl Power for DockerRuntime {
    async fn start(&self, node: &NodeName) -> Result<()> {
        let Err(why) = self.start_server(node).await else {
            return Ok(());
        };
        let Ok(container) = self.container(node, &why.what) else {
            return Err(why);
        };
        // As after `docker container prune`.
        if matches!(container.inspect_id_and_labels().await, Ok(None)) {
            let hint = format!("`remove {node}`, then `add {node}`; promote a standby first if it is the primary");
            return Err(error_with_hint(
                why.what,
                "its container was removed, and its data with it",
                hint,
            ));
        }
        Err(why)
    }

    async fn stop(&self, node: &NodeName, limit: Duration) -> Result<()> {
        let container = self.container(node, &format!("stop {node}"))?;
        if let Some(attendant) = self.nodes.attendant(node) {
            return attendant.stop_server(limit, &container.what).await;
        }
        match self.nodes.kept_container(node) {
            Some(kept) => kept.stop_server(&container, limit).await,
            None => container.stop(limit).await,
        }
    }

    async fn kill(&self, node: &NodeName) -> Result<()> {
        let container = self.container(node, &format!("kill {node}"))?;
        // The shells stay, unless only the engine can end the server.
        if let Some(attendant) = self.nodes.attendant(node)
            && container.state().await?.paused != Some(true)
            && attendant.kill_server(&container.what).await.is_ok()
        {
            return Ok(());
        }
        self.nodes
            .with_entry(node, |entry| (entry.kept, entry.attendant) = (None, None));
        container.kill().await
    }

    async fn freeze(&self, node: &NodeName) -> Result<()> {
        let container = self.container(node, &format!("freeze {node}"))?;
        match self.nodes.attendant(node) {
            Some(attendant) => attendant.set_frozen(true, &container.what).await,
            None => container.set_frozen(true).await,
        }
    }

    async fn thaw(&self, node: &NodeName) -> Result<()> {
        let container = self.container(node, &format!("thaw {node}"))?;
        container.set_frozen(false).await?;
        match self.nodes.attendant(node) {
            Some(attendant) => attendant.set_frozen(false, &container.what).await,
            None => Ok(()),
        }
    }

    fn freeze_unsupported_reason(&self) -> Option<String> {
        match &lock_ignoring_poison(&self.prepared).as_ref()?.template.freezer {
            Freezer::Refuses(why) => Some(cannot_freeze_message(why)),
            Freezer::Works | Freezer::Unknown => None,
        }
    }

    async fn try_limit_cpu(&self, node: &NodeName, thousandths: Option<u32>) -> Result<bool> {
        self.container(node, &format!("set {node}'s CPU limit"))?
            .try_limit_cpu(thousandths)
            .await
    }
}

impl DockerRuntime {
    /// Releases a kept container, or starts a stopped one, the first time with its first files.
    async fn start_server(&self, name: &NodeName) -> Result<()> {
        let what = format!("start {name}");
        let (node, container) = self.node_and_container(name, &what)?;
        if let Some(attendant) = self.nodes.attendant(name) {
            return attendant.start_server(&what).await;
        }
        if let Some(kept) = self.nodes.idle_kept_container(name) {
            let released = kept.release_with_server(&what).await;
            self.nodes.with_entry(name, |entry| {
                entry.kept = None;
                entry.is_marked = false;
            });
            released?;
            kept.report_running().await;
            return Ok(());
        }
        self.clear_keep_container_flag(name, &container).await?;
        self.wait_for_probe_removal().await;
        let started = match self.nodes.take_initial_files(name) {
            Some(files) => self
                .start_for_first_time(name, &files, &what)
                .await
                .inspect_err(|_| self.nodes.set_initial_files(name, files)),
            None => {
                node.wait_until_port_is_free().await;
                container.start().await
            }
        };
        let Err(err) = started else {
            return self.connect_tunnel(name, &what).await;
        };
        // Engines word errors differently, but the container's state can be checked if the engine answers.
        let Ok(state) = container.state().await else {
            return Err(err);
        };
        if state.paused == Some(true) {
            Err(error_with_hint(what, "it is frozen", format!("thaw {name}")))
        } else if err.hint.is_none() && state.running != Some(true) && !node.published_host_port().is_none_or(is_free) {
            Err(error_with_hint(what, err.why, PORT_HINT))
        } else {
            Err(err)
        }
    }

    /// Removes the mark that keeps the container at its next start. The mark may still be there if the first process was killed before it read it.
    pub(super) async fn clear_keep_container_flag(&self, node: &NodeName, container: &Container) -> Result<()> {
        if self
            .nodes
            .with_entry(node, |entry| std::mem::take(&mut entry.is_marked))
            != Some(true)
        {
            return Ok(());
        }
        let removed = self
            .new_server_owned_archive(&container.what)?
            .add_keep_container_flag(false)?
            .upload(container)
            .await;
        if removed.is_err() {
            self.nodes.with_entry(node, |entry| entry.is_marked = true);
        }
        removed
    }

    /// Directs the tunnel of a node without a port on this host to its newly started container.
    pub(super) async fn connect_tunnel(&self, name: &NodeName, operation: &str) -> Result<()> {
        let (node, container) = self.node_and_container(name, operation)?;
        let Some(tunnel) = node.tunnel else { return Ok(()) };
        self.wait_for_relay_container().await?;
        let network = self.require_prepared(operation)?.network.await?;
        // A container that has already ended has no address, and its end is reported as an event.
        if let Ok(address) = container.address(Some(&network.id)).await {
            tunnel.set_target_address(Some(address));
        }
        Ok(())
    }
}
