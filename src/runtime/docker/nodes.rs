//! Finds nodes: whether their containers run, and how they and the relays reach each other.

use std::net::{Ipv4Addr, SocketAddr};

use replab_data::{NodeName, lock_ignoring_poison};
use replab_relay::{DialTarget, RelaySite};
use tokio::sync::mpsc;

use super::confine::PORT;
use super::failure::{ErrorContext as _, runtime_error};
use super::network::ALLOW_DOCKER_BRIDGES;
use super::relay_container::{self, SidecarScope};
use super::{DockerRuntime, archive};
use crate::{NodePath, Nodes, Result, RuntimeEvent};

impl Nodes for DockerRuntime {
    fn postgres_version(&self) -> String {
        let version = lock_ignoring_poison(&self.prepared)
            .as_ref()
            .map(|prepared| prepared.template.version.clone());
        version
            .filter(|version| !version.is_empty())
            .unwrap_or_else(|| self.image.major.to_string())
    }

    async fn is_up(&self, node: &NodeName) -> Result<bool> {
        let (found, container) = self.node_and_container(node, &format!("inspect {node}"))?;
        Ok(container.is_running().await? && found.supervisor.has_server())
    }

    async fn control_address(&self, node: &NodeName) -> Result<SocketAddr> {
        // The port stays the same for the container's whole life, so the engine needn't be asked.
        let (found, _) = self.node_and_container(node, &format!("find {node}"))?;
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, found.port)))
    }

    fn engine_cli_and_name_prefix(&self) -> Option<(&'static str, String)> {
        Some(("docker", format!("replab-{}-", self.owner.lab)))
    }

    fn psql_command(&self, node: &NodeName) -> Option<String> {
        // Only a tunnel ends with this program; a published port stays valid.
        self.nodes.get(node)?.tunnel?;

        let (program, names) = self.engine_cli_and_name_prefix()?;
        Some(format!(
            "{program} exec -it {names}{node} psql -h {} -U postgres",
            archive::PRIVATE
        ))
    }

    async fn relay_dial_target(&self, node: &NodeName) -> Result<DialTarget> {
        let what = format!("find {node}'s address");
        let network = self.require_prepared(&what)?.network.await?;
        let (found, container) = self.node_and_container(node, &what)?;
        if !found.supervisor.has_server() {
            return Err(runtime_error(what, "it is down"));
        }

        // If this host reaches the nodes itself, clients needn't go through the relay container.
        let mut helper = self.sidecar_for_all_connections();
        if helper.is_none() && !network.shared {
            helper = self.sidecar_for_links();
        }
        if helper.is_none() && !network.shared {
            return Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, found.port)).into());
        }

        let address = SocketAddr::new(container.address(Some(&network.id)).await?, PORT);
        Ok(match helper {
            Some(helper) => helper.dial_target(address),
            None => DialTarget::Tcp(address),
        })
    }

    async fn direct_address(&self, node: &NodeName) -> Result<(String, u16)> {
        // Without the network no address works, and its error is the one to report.
        self.require_prepared(&format!("find {node}"))?.network.await?;
        // A name, because another container may get the address after a restart, and because a standby's files
        // are written while its container is being created.
        Ok((node.to_string(), PORT))
    }

    async fn relay_site_and_host(&self) -> Result<(RelaySite, String)> {
        if let Some(helper) = self.sidecar_for_links() {
            return Ok((RelaySite::Sidecar(helper), relay_container::HOST.to_owned()));
        }

        let network = self.require_prepared("find the relays' address")?.network.await?;
        let (listen_address, host) = match network.gateway_listen_address() {
            Some(listen_address) if network.shared => listen_address,
            _ => self.probe_reachability(&network).await?.listen_address?,
        };
        Ok((listen_address.into(), host))
    }

    async fn wait_for_new_relays(&self) -> Result<()> {
        let Some(helper) = self.sidecar_for_links() else {
            return self.wait_for_host_listeners().await.failed("test a new port");
        };

        // A sidecar that is down is reported as an event.
        helper.wait_until_changes_applied().await;
        Ok(())
    }

    async fn move_relays_to_sidecar(&self, why: &str) -> Result<()> {
        self.use_relay_container(SidecarScope::Links, why).await?;

        let started = self.wait_for_relay_container().await;
        if started.is_err() {
            *lock_ignoring_poison(&self.relay_container) = None;
        }
        started
    }

    fn sidecar_reason(&self) -> Option<String> {
        lock_ignoring_poison(&self.relay_container)
            .as_ref()
            .map(|container| container.why.clone())
    }

    fn firewall_allow_command(&self) -> Option<&'static str> {
        if self.sidecar_for_links().is_some() {
            return None;
        }

        // Before the network exists, no firewall can have blocked it.
        let network = lock_ignoring_poison(&self.prepared)
            .as_ref()
            .and_then(|prepared| prepared.network.peek()?.clone().ok());
        match network {
            Some(network) => network.firewall_allow_command(),
            None => Some(ALLOW_DOCKER_BRIDGES),
        }
    }

    fn server_side_path(&self, _node: &NodeName, node_path: &NodePath) -> String {
        archive::path_in_container(node_path)
    }

    fn store_path(&self) -> String {
        archive::STORE.to_owned()
    }

    async fn free_bytes(&self) -> Option<u64> {
        match self.root.get_or_init(|| self.engine.local_storage_dir()).await {
            Some(dir) => crate::free_bytes(dir).ok(),
            None => self.free_bytes_in_containers().await,
        }
    }

    fn take_event_receiver(&self) -> Option<mpsc::Receiver<RuntimeEvent>> {
        lock_ignoring_poison(&self.receiver).take()
    }
}
