//! The clients of each group: starts and ends them, and sends them their plans with the servers' current addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::join_all;
use replab_data::network::links::LinkEnd;
use replab_data::work::reads::ReadTargets;
use replab_data::work::writer::{WriterPlan, client_id_range_of};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::polling::Polling;
use replab_workload::{ReaderPool, Writers};
use tokio::task::JoinHandle;

use crate::{Context, Result};

/// How long a move of clients waits for writes in flight. A commit that waits for a standby takes longer.
pub const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a move waits for log-ins: a server that is down or frozen accepts none.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The clients of all groups.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// Empty while the lab is reset.
    running: Mutex<Vec<GroupClients>>,
    /// By group. Locked while their routing changes.
    pub configs: tokio::sync::Mutex<BTreeMap<usize, ClientConfig>>,
}

/// The clients of a group, and the tasks that forward their messages.
#[derive(Debug)]
struct GroupClients {
    writers: Writers,
    readers: ReaderPool,
    forwarding: [JoinHandle<()>; 2],
}

/// What a group's clients do, and the server that they write to.
#[derive(Debug, Default)]
pub(crate) struct ClientConfig {
    group: usize,
    writes: WriterPlan,
    pub target: Option<(NodeName, SocketAddr)>,
    pub reads: ReadTargets,
}

impl ClientConfig {
    fn get_or_insert_for_group(all: &mut BTreeMap<usize, Self>, group: usize) -> &mut Self {
        all.entry(group).or_insert_with(|| Self {
            group,
            ..Self::default()
        })
    }

    fn target_address(&self) -> Option<SocketAddr> {
        self.target.as_ref().map(|(_, address)| *address)
    }
}

impl Context {
    fn lock_running_clients(&self) -> MutexGuard<'_, Vec<GroupClients>> {
        lock_ignoring_poison(&self.clients.running)
    }

    /// Starts the clients of `group_count` groups. Their numbers start at 1, and one million later in
    /// each next group. No table of this cluster has rows of earlier clients with the same numbers.
    pub fn start_writers(&self, group_count: usize) -> std::io::Result<()> {
        for group in 0..group_count.max(1) {
            let (events, forwarding_writes) = replab_workload::spawn_write_event_forwarder(self.out.clone(), group);
            let writers = Writers::spawn(
                self.passwords.writer.clone(),
                *client_id_range_of(group).start(),
                events,
            )?;

            let (metrics, forwarding_reads) = replab_workload::spawn_read_metrics_forwarder(self.out.clone(), group);
            let readers = ReaderPool::spawn(self.passwords.writer.clone(), writers.acked_writes(), metrics)?;
            self.lock_running_clients().push(GroupClients {
                writers,
                readers,
                forwarding: [forwarding_writes, forwarding_reads],
            });
        }
        Ok(())
    }

    /// Ends the clients; returns when their last results have been sent: later results come from new clients, even
    /// under the same numbers.
    pub(super) async fn stop_writers(&self) {
        let all = std::mem::take(&mut *self.lock_running_clients());
        for GroupClients {
            writers,
            readers,
            forwarding,
        } in all
        {
            readers.stop().await;
            writers.stop().await;
            // These tasks end with the clients.
            join_all(forwarding).await;
        }
    }

    /// Whether any client is currently writing continuously.
    pub(super) fn has_write_load(&self) -> bool {
        let writes = |plan: replab_workload::WriterConfig| !(plan.paused || plan.held || plan.clients == 0);
        self.lock_running_clients()
            .iter()
            .any(|group| writes(group.writers.plan()))
    }

    /// Makes a group's clients write `count` rows in addition to their plan.
    pub fn write_extra_rows(&self, group: usize, count: u32) {
        if let Some(group) = self.lock_running_clients().get(group) {
            group.writers.request_write_burst(u64::from(count));
        }
    }

    /// Makes a group's clients write one more row, and report which one that is.
    pub fn write_marked_row(&self, group: usize) {
        if let Some(group) = self.lock_running_clients().get(group) {
            group.writers.request_marked_write();
        }
    }

    /// Sends a group's writers their plan, with the current address of their server.
    pub async fn set_write_plan(&self, group: usize, plan: &WriterPlan) {
        let mut all = self.clients.configs.lock().await;
        let config = ClientConfig::get_or_insert_for_group(&mut all, group);
        config.writes.clone_from(plan);
        let address = self.optional_client_address(plan.target.as_ref()).await;
        config.target = plan.target.clone().zip(address);
        self.send_write_plan(config, plan.paused);
    }

    /// Sends a group's readers their plan, with the servers' current addresses.
    pub async fn set_read_plan(&self, group: usize, reads: &ReadTargets) {
        let mut all = self.clients.configs.lock().await;
        let config = ClientConfig::get_or_insert_for_group(&mut all, group);
        config.reads.clone_from(reads);
        self.send_read_plan(config).await;
    }

    fn send_write_plan(&self, config: &ClientConfig, paused: bool) {
        if let Some(group) = self.lock_running_clients().get(config.group) {
            group.writers.set_plan(replab_workload::WriterConfig {
                paused,
                ..replab_workload::plan(&config.writes, config.target_address())
            });
        }
    }

    pub(super) async fn send_read_plan(&self, ClientConfig { group, reads, .. }: &ClientConfig) {
        let mut servers = Vec::new();
        for node in &reads.nodes {
            let address = match &reads.region {
                Some(region) => self.node_address_for_region(region, node).await,
                None => self.client_address(node).await,
            };
            if let Ok(address) = address {
                servers.push((node.clone(), address));
            }
        }

        let written_at = self.optional_client_address(reads.written_at.as_ref()).await;
        if let Some(group) = self.lock_running_clients().get(*group) {
            group
                .readers
                .set_plan(replab_workload::build_read_plan(reads, servers, written_at));
        }
    }

    /// The address for clients of a node: its relay while there is one, else the server itself.
    pub(super) async fn client_address(&self, node: &NodeName) -> Result<SocketAddr> {
        let relay = self
            .links()
            .get(&(LinkEnd::Client, node.clone().into()))
            .map(|link| link.relay.address());
        match relay {
            Some(address) => Ok(address),
            None => Ok(self.runtime.control_address(node).await?),
        }
    }

    async fn optional_client_address(&self, node: Option<&NodeName>) -> Option<SocketAddr> {
        self.client_address(node?).await.ok()
    }

    /// Moves a group's writers to another address of their server, between two writes if possible.
    pub(super) async fn move_writers(&self, config: &mut ClientConfig, node: &NodeName, address: SocketAddr) {
        self.send_write_plan(config, true);
        self.wait_for_writers(config, DRAIN_TIMEOUT, Writers::is_drained).await;

        config.target = Some((node.clone(), address));
        self.send_write_plan(config, true);
        let clients = config.writes.clients as usize;
        let are_connected = |writers: &Writers| writers.connected_and_in_flight(Some(address)).0 >= clients;
        self.wait_for_writers(config, LOGIN_TIMEOUT, are_connected).await;

        self.send_write_plan(config, config.writes.paused);
    }

    /// Waits until `accept` holds or `limit` expires.
    async fn wait_for_writers(&self, config: &ClientConfig, limit: Duration, accept: impl Fn(&Writers) -> bool) {
        let polling = Polling::new(limit, POLL_INTERVAL);
        let must_wait = || {
            self.lock_running_clients()
                .get(config.group)
                .is_some_and(|group| !accept(&group.writers))
        };
        while must_wait() && polling.retry().await {}
    }
}
