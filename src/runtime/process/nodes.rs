//! Finds nodes: whether their servers run, and the ports where they listen.

use std::net::{Ipv4Addr, SocketAddr};

use replab_data::text::shell_quote_if_needed;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_relay::{DialTarget, ListenAddress, RelaySite};
use tokio::sync::mpsc;

use super::directories::{NodeDirs, store_dir};
use super::{ProcessRuntime, library_path_env, runtime_error};
use crate::{NodePath, Nodes, Result, RuntimeEvent, free_bytes};

impl Nodes for ProcessRuntime {
    fn postgres_version(&self) -> String {
        self.machine.programs.version().to_owned()
    }

    async fn is_up(&self, node: &NodeName) -> Result<bool> {
        let node = self.node(node)?;
        node.refresh_state().await;
        Ok(node.is_up())
    }

    async fn control_address(&self, node: &NodeName) -> Result<SocketAddr> {
        Ok(self.node(node)?.address())
    }

    /// A PostgreSQL that replab has downloaded isn't on the user's `PATH`.
    fn local_psql(&self) -> String {
        let dir = self.machine.programs.dir();
        let mut command = String::new();
        for (name, value) in library_path_env(dir) {
            command += &format!("{name}={} ", shell_quote_if_needed(&value.to_string_lossy()));
        }
        command + &shell_quote_if_needed(&dir.join("psql").to_string_lossy())
    }

    async fn relay_dial_target(&self, node: &NodeName) -> Result<DialTarget> {
        let what = format!("find {node}'s address");
        let node = self.node(node)?;
        // Another program may have taken its port.
        if !node.is_up() {
            return Err(runtime_error(what, "it is down"));
        }
        Ok(node.socket().map_or_else(|| node.address().into(), DialTarget::Unix))
    }

    async fn direct_address(&self, node: &NodeName) -> Result<(String, u16)> {
        let address = self.control_address(node).await?;
        Ok((address.ip().to_string(), address.port()))
    }

    async fn relay_site_and_host(&self) -> Result<(RelaySite, String)> {
        Ok((
            ListenAddress::on_loopback((Ipv4Addr::LOCALHOST, 0).into()).into(),
            Ipv4Addr::LOCALHOST.to_string(),
        ))
    }

    fn server_side_path(&self, node: &NodeName, node_path: &NodePath) -> String {
        let dirs = NodeDirs::in_lab_dir(&self.lab, node);
        dirs.resolve(node_path)
            .unwrap_or(dirs.root)
            .to_string_lossy()
            .into_owned()
    }

    fn store_path(&self) -> String {
        store_dir(&self.lab).to_string_lossy().into_owned()
    }

    async fn free_bytes(&self) -> Option<u64> {
        free_bytes(&self.lab).ok()
    }

    fn take_event_receiver(&self) -> Option<mpsc::Receiver<RuntimeEvent>> {
        lock_ignoring_poison(&self.receiver).take()
    }
}
