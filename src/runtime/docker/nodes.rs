//! Finds nodes: whether their containers run, and how they and the relays reach each other.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::sync::mpsc;

use super::confine::PORT;
use super::failure::plain;
use super::relay_container::{self, SidecarScope};
use super::{DockerRuntime, archive, reachability};
use crate::model::NodeName;
use crate::relay::{DialTarget, RelaySite};
use crate::runtime::{self, NodePath, Nodes, Result, RuntimeEvent, locked};

impl Nodes for DockerRuntime {
    fn postgres(&self) -> String {
        let version = locked(&self.prepared).as_ref().map(|prepared| prepared.template.version.clone());
        version.filter(|version| !version.is_empty()).unwrap_or_else(|| self.image.major.to_string())
    }

    async fn is_up(&self, node: &NodeName) -> Result<bool> {
        let container = self.container(node, &format!("inspect {node}"))?;
        Ok(self.nodes.kept_idle(node).is_none() && container.is_running().await?)
    }

    async fn control_address(&self, node: &NodeName) -> Result<SocketAddr> {
        // The port stays the same for the container's whole life, so the engine needn't be asked.
        let (found, _) = self.node(node, &format!("find {node}"))?;
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, found.port)))
    }

    fn command_line(&self) -> Option<(&'static str, String)> {
        Some(("docker", format!("replab-{}-", self.owner.lab)))
    }

    fn console(&self, node: &NodeName) -> Option<String> {
        self.nodes.get(node)?.tunnel?;
        let (program, names) = self.command_line()?;
        Some(format!("{program} exec -it {names}{node} psql -h {} -U postgres", archive::PRIVATE))
    }

    async fn peer_address(&self, node: &NodeName) -> Result<DialTarget> {
        let what = format!("find {node}'s address");
        let (network, (found, container)) = (self.prepared(&what)?.network.await?, self.node(node, &what)?);
        if self.nodes.runs_job(&found.id) {
            return Err(plain(what, "a program runs in its place"));
        }
        // If this host reaches the nodes itself, clients needn't go through the relay container.
        let helper = self.helper_for_all().or_else(|| self.helper().filter(|_| !network.shared));
        if helper.is_none() && !network.shared {
            return Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, found.port)).into());
        }
        let address = SocketAddr::new(container.address(Some(&network.id)).await?, PORT);
        Ok(helper.map_or(DialTarget::Tcp(address), |helper| helper.dial_target(address)))
    }

    async fn direct_address(&self, node: &NodeName) -> Result<(String, u16)> {
        // Without the network no address works, and its error is the one to report.
        self.prepared(&format!("find {node}"))?.network.await?;
        // A name, because another container may get the address after a restart, and because a standby's files
        // are written while its container is being created.
        Ok((node.to_string(), PORT))
    }

    async fn relay_host(&self) -> Result<(RelaySite, String)> {
        if let Some(helper) = self.helper() {
            return Ok((RelaySite::Sidecar(helper), relay_container::HOST.to_owned()));
        }
        let network = self.prepared("find the relays' address")?.network.await?;
        let (listen_address, host) = match network.listen_address().filter(|_| network.shared) {
            Some(listen_address) => listen_address,
            None => self.reachability(&network).await?.listen_address?,
        };
        Ok((listen_address.into(), host))
    }

    async fn move_relays(&self, why: &str) -> Result<()> {
        self.use_relay_container(SidecarScope::Links, why).await?;
        self.until_relay_container_runs().await.inspect_err(|_| *locked(&self.relay_container) = None)
    }

    fn sidecar_reason(&self) -> Option<String> {
        locked(&self.relay_container).as_ref().map(|container| container.why.clone())
    }

    fn firewall_command(&self) -> Option<&'static str> {
        if self.helper().is_some() {
            return None;
        }
        // Before the network exists, no firewall can have blocked it.
        let network = locked(&self.prepared).as_ref().and_then(|prepared| prepared.network.peek()?.clone().ok());
        Some(reachability::firewall_command(network.is_none_or(|network| network.shared)))
    }

    fn path(&self, _node: &NodeName, node_path: &NodePath) -> String {
        archive::path(node_path)
    }

    async fn free_bytes(&self) -> Option<u64> {
        match self.root.get_or_init(|| self.engine.root_dir()).await {
            Some(dir) => runtime::free_bytes(dir).ok(),
            None => self.free_bytes_from_inside().await,
        }
    }

    fn events(&self) -> Option<mpsc::Receiver<RuntimeEvent>> {
        locked(&self.receiver).take()
    }
}
