//! Connects the clients to the servers: directly, or through a relay while the clients' link to a node has a fault or that node is far away.
//!
//! Clients move before the fault is in force and after it is healed, if possible while no write
//! is under way: the outcome of a write must come from the fault, not from the lab's rerouting.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::drive::link::{self, Link, Pair, in_words};
use crate::drive::{Context, Failure, Steps};
use crate::model::NodeName;
use crate::model::lab::messages::WriterPlan;
use crate::model::network::links::End;
use crate::model::work::readers::ReadOrders;
use crate::relay::Door;
use crate::runtime::Nodes;
use crate::workload;

/// How long a move of clients waits for writes under way. A commit that waits for a standby takes longer.
const SETTLE: Duration = Duration::from_millis(500);
/// How long a move waits for log-ins: a server that is down or frozen accepts none.
const LOG_IN: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// What a group's clients do, and the server that they write to.
#[derive(Debug, Default)]
pub struct Way {
    group: usize,
    plan: WriterPlan,
    at: Option<(NodeName, SocketAddr)>,
    reads: ReadOrders,
}

fn way_of(ways: &mut Vec<Way>, group: usize) -> &mut Way {
    while ways.len() <= group {
        let group = ways.len();
        ways.push(Way { group, ..Way::default() });
    }
    &mut ways[group]
}

fn pair(node: &NodeName) -> Pair {
    (End::Client, End::Node(node.clone()))
}

impl<R: Nodes> Context<R> {
    /// Sends a group's writers their plan, with the current address of their server.
    pub async fn order(&self, group: usize, plan: &WriterPlan) {
        let mut ways = self.ways.lock().await;
        let way = way_of(&mut ways, group);
        way.plan.clone_from(plan);
        way.at = match &plan.target {
            Some(node) => self.client_address(node).await.ok().map(|address| (node.clone(), address)),
            None => None,
        };
        self.send_orders(way, plan.paused);
    }

    /// Sends a group's readers their plan, with the servers' current addresses.
    pub async fn order_reads(&self, group: usize, orders: &ReadOrders) {
        let mut ways = self.ways.lock().await;
        let way = way_of(&mut ways, group);
        way.reads.clone_from(orders);
        self.send_read_orders(way).await;
    }

    async fn send_read_orders(&self, way: &Way) {
        let mut servers = Vec::new();
        for node in &way.reads.nodes {
            let address = match &way.reads.place {
                Some(place) => self.address_from(place, node).await,
                None => self.client_address(node).await,
            };
            if let Ok(address) = address {
                servers.push((node.clone(), address));
            }
        }
        let written_at = match &way.reads.written_at {
            Some(node) => self.client_address(node).await.ok(),
            None => None,
        };
        if let Some(staff) = self.writers().get(way.group) {
            staff.readers.set(workload::read_plan(&way.reads, servers, written_at));
        }
    }

    /// The address for clients of a node: its relay while there is one, else the server itself.
    pub async fn client_address(&self, node: &NodeName) -> Result<SocketAddr, Failure> {
        let relay = self.relays().get(&pair(node)).map(|link| link.address());
        match relay {
            Some(address) => Ok(address),
            None => Ok(self.runtime.control_address(node).await?),
        }
    }

    pub(super) async fn forget_ways(&self) {
        self.ways.lock().await.clear();
    }

    fn send_orders(&self, way: &Way, paused: bool) {
        let plan = WriterPlan { paused, ..way.plan.clone() };
        if let Some(staff) = self.writers().get(way.group) {
            staff.writers.set(workload::plan(&plan, way.at.as_ref().map(|(_, address)| *address)));
        }
    }

    /// Makes the relays that clients need after a change of faults, and removes those that they don't need any more.
    pub(super) async fn reroute_clients(&self, steps: &mut Steps) -> Result<(), Failure> {
        self.harm_programs();
        let mut ways = self.ways.lock().await;
        let nodes: Vec<NodeName> = self.nodes().keys().cloned().collect();
        for node in nodes {
            let pair = pair(&node);
            // The clients that write to this node and so must move, if any.
            let way = ways.iter_mut().find(|way| way.at.as_ref().is_some_and(|(at, _)| *at == node));
            let there = self.relays().get(&pair).cloned();
            let needed = self.told().touches(&pair.0, &pair.1);
            match (there, needed) {
                (None, true) => self.relay_clients(way, &node, &pair, steps).await?,
                (Some(_), false) => {
                    if let Some(way) = way {
                        let address = self.runtime.control_address(&node).await?;
                        self.move_clients(way, &node, address).await;
                        steps.note(format!("the clients connect to {node} directly again"));
                    }
                    self.relays().remove(&pair);
                }
                _ => {}
            }
        }
        for way in ways.iter().filter(|way| way.reads.clients > 0) {
            self.send_read_orders(way).await;
        }
        Ok(())
    }

    async fn relay_clients(
        &self,
        way: Option<&mut Way>,
        node: &NodeName,
        pair: &Pair,
        steps: &mut Steps,
    ) -> Result<(), Failure> {
        let link = Arc::new(Link::start(Door::at((Ipv4Addr::LOCALHOST, 0).into()))?);
        // A server that is down is dialled when it starts.
        if let Ok(address) = self.runtime.peer_address(node).await {
            link.dial(address);
        }
        if let Some(way) = way {
            self.move_clients(way, node, link.address()).await;
            steps.note(format!("the clients connect to {node} through a relay"));
        }
        let told = self.told().clone();
        link.obey(pair, &told);
        self.relays().insert(pair.clone(), link);
        // The server may have started or ended meanwhile.
        if link::dial(self, node).await.is_err() {
            link::dial_again(self, node).await;
        }
        steps.note(format!("relay client to {node}: {}", in_words(pair, &told.links)));
        Ok(())
    }

    async fn move_clients(&self, way: &mut Way, node: &NodeName, address: SocketAddr) {
        self.send_orders(way, true);
        let old = way.at.as_ref().map(|(_, at)| *at);
        self.until_clients(SETTLE, (way.group, old), |_, in_flight| in_flight == 0).await;
        way.at = Some((node.clone(), address));
        self.send_orders(way, true);
        let clients = way.plan.clients as usize;
        self.until_clients(LOG_IN, (way.group, Some(address)), |connected, _| connected >= clients).await;
        self.send_orders(way, way.plan.paused);
    }

    /// Waits until `good`, with the number of connected clients and of writes under way, or until `limit` is over.
    async fn until_clients(
        &self,
        limit: Duration,
        (group, at): (usize, Option<SocketAddr>),
        good: impl Fn(usize, usize) -> bool,
    ) {
        let end = Instant::now() + limit;
        while Instant::now() < end {
            let counts = self.writers().get(group).map(|staff| staff.writers.counts(at));
            if counts.is_none_or(|(connected, in_flight)| good(connected, in_flight)) {
                return;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
