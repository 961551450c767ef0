//! The table of this lab's nodes: their containers, ports and supervisors. Shared by the runtime's methods and the
//! watch.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use replab_data::{NodeName, lock_ignoring_poison};

use super::supervisor::Supervisor;
use super::tunnel::TunnelListener;
use crate::ports::{Ports, wait_until_free};
use crate::{DataOrigin, NodeFile, Result};

#[derive(Clone, Debug)]
pub(super) struct ContainerNode {
    /// The id of its container.
    pub(super) id: String,
    /// The port on 127.0.0.1, the same for the container's whole life.
    pub(super) port: u16,
    /// Listens on that port if the container's own port isn't on this host.
    pub(super) tunnel: Option<Arc<TunnelListener>>,
    pub(super) origin: DataOrigin,
    pub(super) supervisor: Arc<Supervisor>,
    /// Locked while the container or its server is being started.
    pub(super) starting: Arc<tokio::sync::Mutex<()>>,
}

impl ContainerNode {
    pub(super) fn published_host_port(&self) -> Option<u16> {
        self.tunnel.is_none().then_some(self.port)
    }

    pub(super) async fn wait_until_port_is_free(&self) {
        if let Some(port) = self.published_host_port() {
            wait_until_free(port).await;
        }
    }
}

#[derive(Debug)]
pub(super) struct NodeEntry {
    node: ContainerNode,
    /// The files of a node that was never started.
    first_files: Option<Vec<NodeFile>>,
    /// The container was marked to start without its server, and may not have read the mark yet.
    pub(super) has_idle_mark: bool,
}

#[derive(Debug, Default)]
struct NodeTableState {
    nodes: HashMap<NodeName, NodeEntry>,
    /// Ports of all nodes, including those that are being created.
    ports: Ports,
}

#[derive(Clone, Debug, Default)]
pub(super) struct NodeTable(Arc<Mutex<NodeTableState>>);

impl NodeTable {
    /// Reads or changes a node's entry; None if there is no such node.
    pub(super) fn with_entry<T>(&self, name: &NodeName, change: impl FnOnce(&mut NodeEntry) -> T) -> Option<T> {
        lock_ignoring_poison(&self.0).nodes.get_mut(name).map(change)
    }

    pub(super) fn get(&self, name: &NodeName) -> Option<ContainerNode> {
        self.with_entry(name, |entry| entry.node.clone())
    }

    pub(super) fn take_initial_files(&self, name: &NodeName) -> Option<Vec<NodeFile>> {
        self.with_entry(name, |entry| entry.first_files.take())?
    }

    pub(super) fn set_initial_files(&self, name: &NodeName, files: Vec<NodeFile>) {
        self.with_entry(name, |entry| entry.first_files = Some(files));
    }

    /// Adds to the first files of a node; false if those were written already, or if there is no such node.
    pub(super) fn try_add_initial_files(&self, name: &NodeName, files: &[NodeFile]) -> bool {
        let added = self.with_entry(name, |entry| {
            let Some(first_files) = &mut entry.first_files else {
                return false;
            };
            first_files.extend_from_slice(files);
            true
        });
        added.unwrap_or(false)
    }

    pub(super) fn insert(&self, name: &NodeName, node: ContainerNode, first_files: Option<Vec<NodeFile>>) {
        let mut inner = lock_ignoring_poison(&self.0);
        inner.ports.reclaim(node.port);
        let entry = NodeEntry {
            node,
            first_files,
            has_idle_mark: false,
        };
        inner.nodes.insert(name.clone(), entry);
    }

    pub(super) fn remove(&self, name: &NodeName) -> Option<ContainerNode> {
        let mut inner = lock_ignoring_poison(&self.0);
        let node = inner.nodes.remove(name)?.node;
        inner.ports.release(node.port);
        Some(node)
    }

    pub(super) fn clear(&self) {
        let mut inner = lock_ignoring_poison(&self.0);
        inner.nodes.clear();
        inner.ports = Ports::default();
    }

    pub(super) fn claim_port(&self) -> Result<u16> {
        lock_ignoring_poison(&self.0).ports.claim()
    }

    pub(super) fn release_port(&self, port: u16) {
        lock_ignoring_poison(&self.0).ports.release(port);
    }

    pub(super) fn container_ids(&self) -> Vec<String> {
        lock_ignoring_poison(&self.0)
            .nodes
            .values()
            .map(|entry| entry.node.id.clone())
            .collect()
    }

    /// The node, if this is still its container: it may have been removed, or created again.
    pub(super) fn get_if_in_container(&self, name: &NodeName, container_id: &str) -> Option<ContainerNode> {
        self.get(name).filter(|node| node.id == container_id)
    }
}
