//! The table of this lab's nodes: their containers, ports and running jobs. Shared by the runtime's methods and the watch.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use super::attendant::Attendant;
use super::kept_container::KeptContainer;
use super::tunnel::TunnelListener;
use crate::model::NodeName;
use crate::runtime::ports::{Ports, wait_until_free};
use crate::runtime::{DataOrigin, NodeFile, Result, lock_ignoring_poison};

#[derive(Clone, Debug)]
pub(super) struct ContainerNode {
    /// The id of its container.
    pub(super) id: String,
    /// The port on 127.0.0.1, the same for the container's whole life.
    pub(super) port: u16,
    /// Listens on that port if the container's own port isn't on this host.
    pub(super) tunnel: Option<Arc<TunnelListener>>,
    pub(super) origin: DataOrigin,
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
    pub(super) kept: Option<Arc<KeptContainer>>,
    /// The container is marked to be kept at its start, and may not have read the mark yet.
    pub(super) is_marked: bool,
    pub(super) attendant: Option<Arc<Attendant>>,
    pub(super) has_shell_files: bool,
}

#[derive(Debug, Default)]
struct NodeTableState {
    nodes: HashMap<NodeName, NodeEntry>,
    /// Ports of all nodes, including those that are being created.
    ports: Ports,
    /// Containers that run a job, with the channel that reports its end. If the caller is cancelled, a job
    /// stays here until the engine reports its end.
    jobs: HashMap<String, oneshot::Sender<()>>,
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

    /// Adds to the first files of a node; false if the node was started already.
    pub(super) fn try_add_initial_files(&self, name: &NodeName, files: &[NodeFile]) -> bool {
        let add = |entry: &mut NodeEntry| entry.first_files.as_mut().map(|first| first.extend_from_slice(files));
        self.with_entry(name, add).flatten().is_some()
    }

    /// The node's kept container, if it is still up.
    pub(super) fn kept_container(&self, name: &NodeName) -> Option<Arc<KeptContainer>> {
        self.with_entry(name, |entry| {
            entry.kept.take_if(|kept| kept.is_gone());
            entry.kept.clone()
        })?
    }

    /// The node's kept container, if nothing runs in it.
    pub(super) fn idle_kept_container(&self, name: &NodeName) -> Option<Arc<KeptContainer>> {
        self.kept_container(name).filter(|kept| kept.exit_code().is_some())
    }

    /// What controls the node's server, if its container has had a shell since its start.
    pub(super) fn attendant(&self, name: &NodeName) -> Option<Arc<Attendant>> {
        self.with_entry(name, |entry| {
            entry.attendant.take_if(|attendant| attendant.is_gone());
            entry.attendant.clone()
        })?
    }

    pub(super) fn insert(&self, name: &NodeName, node: ContainerNode, first_files: Option<Vec<NodeFile>>) {
        let mut inner = lock_ignoring_poison(&self.0);
        inner.ports.reclaim(node.port);
        let entry = NodeEntry {
            node,
            first_files,
            kept: None,
            is_marked: false,
            attendant: None,
            has_shell_files: false,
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

    /// Suppresses this container's events until the engine reports the job's end, which the channel signals.
    pub(super) fn register_job(&self, container_id: &str) -> oneshot::Receiver<()> {
        let (end, ended) = oneshot::channel();
        lock_ignoring_poison(&self.0).jobs.insert(container_id.to_owned(), end);
        ended
    }

    /// Whether a job runs in this container instead of a server.
    pub(super) fn is_running_job(&self, container_id: &str) -> bool {
        lock_ignoring_poison(&self.0).jobs.contains_key(container_id)
    }

    pub(super) fn forget_job(&self, container_id: &str) {
        lock_ignoring_poison(&self.0).jobs.remove(container_id);
    }

    /// Forgets cancelled jobs after the event stream broke, because their ends may have been missed.
    pub(super) fn forget_cancelled_jobs(&self) {
        lock_ignoring_poison(&self.0).jobs.retain(|_, end| !end.is_closed());
    }

    /// Records an event (`action`) of this container. False if it belongs to a job, or to a container that is no longer a node.
    pub(super) fn record_and_check_server_event(&self, name: &NodeName, container_id: &str, action: &str) -> bool {
        let mut inner = lock_ignoring_poison(&self.0);
        if action == "die"
            && let Some(end) = inner.jobs.remove(container_id)
        {
            // Fails if the job's caller was cancelled.
            let _ = end.send(());
            return false;
        }
        !inner.jobs.contains_key(container_id)
            && inner.nodes.get(name).is_some_and(|entry| entry.node.id == container_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table_with_one_node() -> (NodeTable, NodeName) {
        let (nodes, name) = (NodeTable::default(), "p".parse::<NodeName>().expect("a name"));
        nodes.insert(
            &name,
            ContainerNode {
                id: "c1".into(),
                port: 1,
                tunnel: None,
                origin: DataOrigin::Empty,
            },
            None,
        );
        (nodes, name)
    }

    #[test]
    fn events_of_replaced_container_are_ignored() {
        let (nodes, name) = table_with_one_node();
        assert!(nodes.record_and_check_server_event(&name, "c1", "die"));
        assert!(!nodes.record_and_check_server_event(&name, "c0", "destroy"));
        nodes.remove(&name);
        assert!(!nodes.record_and_check_server_event(&name, "c1", "die"));
    }

    #[tokio::test]
    async fn job_events_are_not_server_events() {
        let (nodes, name) = table_with_one_node();
        let ended = nodes.register_job("c1");
        assert!(!nodes.record_and_check_server_event(&name, "c1", "start"));
        assert!(!nodes.record_and_check_server_event(&name, "c1", "die"));
        ended.await.expect("its end is reported");
        assert!(nodes.record_and_check_server_event(&name, "c1", "start"));
        drop(nodes.register_job("c1"));
        assert!(!nodes.record_and_check_server_event(&name, "c1", "start"));
        nodes.forget_cancelled_jobs();
        assert!(nodes.record_and_check_server_event(&name, "c1", "die"));
    }
}
