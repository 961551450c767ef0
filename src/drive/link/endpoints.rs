//! Addresses for external applications: one for each node, one that always leads to the primary, and one to a standby. All
//! are relays on this machine, so faults of the clients' links apply to them too. They are created on first request.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::MutexGuard;

use crate::drive::link::{Conditions, Link, clients_to, current_address};
use crate::drive::{Context, Result};
use crate::model::network::links::Traffic;
use crate::model::nodes::topology::PlaceName;
use crate::model::{NodeName, locked};
use crate::pg::conf;
use crate::relay::{Dialled, Door};
use crate::runtime::Nodes;

/// What an address leads to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// The current primary.
    Primary,
    /// A standby that answers.
    Standby,
    /// This node, in any role.
    Node(NodeName),
    /// This node, for the lab's readers in that region.
    From(PlaceName, NodeName),
}

impl Endpoint {
    fn is_for_programs(&self) -> bool {
        !matches!(self, Self::From(..))
    }
}

/// The nodes that have these roles now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    /// The primary, while it answers.
    pub primary: Option<NodeName>,
    /// The first standby that answers.
    pub standby: Option<NodeName>,
}

/// An endpoint's relay, and the node that it leads to now.
#[derive(Debug)]
pub(super) struct Route {
    link: Link,
    to: Option<NodeName>,
}

impl Route {
    fn apply(&self, endpoint: &Endpoint, conditions: &Conditions) {
        let Some(node) = &self.to else { return };
        if let Endpoint::From(place, _) = endpoint {
            self.link.apply(&clients_to(node), &conditions.with_clients_at(place, node));
        } else {
            self.link.apply(&clients_to(node), conditions);
        }
    }
}

pub(super) type Endpoints = BTreeMap<Endpoint, Route>;

/// Starts a relay for applications, at `at` if possible. On a machine with only one loopback address any port of that one must do.
fn start_relay(at: Option<SocketAddr>) -> Result<Link> {
    // Refuse connections while the server is down: a multi-host client then tries the next one.
    let relay = |at: SocketAddr| Link::start(Door::at(at).shutting());
    at.and_then(|at| relay(at).ok()).map_or_else(|| relay((Ipv4Addr::LOCALHOST, 0).into()), Ok)
}

/// A free loopback address with the port of the primary's endpoint: some drivers take a list of hosts, but not of ports.
fn free_address(endpoints: &Endpoints) -> Option<SocketAddr> {
    let port = endpoints.get(&Endpoint::Primary)?.link.relay.address().port();
    let is_free = |at: &SocketAddr| endpoints.values().all(|route| route.link.relay.address() != *at);
    (2..=254).map(|last| SocketAddr::from((Ipv4Addr::new(127, 0, 0, last), port))).find(is_free)
}

impl<R: Nodes> Context<R> {
    /// The text of a password file for external applications.
    pub fn program_passfile(&self) -> String {
        conf::program_passfile(&self.passwords.lesson)
    }

    fn endpoints(&self) -> MutexGuard<'_, Endpoints> {
        locked(&self.network.endpoints)
    }

    /// All application addresses; creates missing relays.
    pub async fn addresses(&self, parts: &Parts) -> Result<Vec<(Endpoint, SocketAddr)>> {
        let nodes = self.node_names();
        self.endpoints().retain(|endpoint, _| match endpoint {
            Endpoint::Primary | Endpoint::Standby => true,
            Endpoint::Node(name) | Endpoint::From(_, name) => nodes.contains(name),
        });
        let wanted = [Endpoint::Primary, Endpoint::Standby].into_iter().chain(nodes.into_iter().map(Endpoint::Node));
        for endpoint in wanted {
            let free = free_address(&self.endpoints());
            if let Entry::Vacant(place) = self.endpoints().entry(endpoint) {
                place.insert(Route { link: start_relay(free)?, to: None });
            }
        }
        self.lead(parts).await;
        let all = self.endpoints();
        let for_programs = all.iter().filter(|(endpoint, _)| endpoint.is_for_programs());
        Ok(for_programs.map(|(endpoint, route)| (endpoint.clone(), route.link.relay.address())).collect())
    }

    /// The address of a node for readers in a region.
    pub(crate) async fn address_from(&self, place: &PlaceName, node: &NodeName) -> Result<SocketAddr> {
        let endpoint = Endpoint::From(place.clone(), node.clone());
        if let Some(route) = self.endpoints().get(&endpoint) {
            return Ok(route.link.relay.address());
        }
        let route = Route { link: Link::local()?, to: Some(node.clone()) };
        route.link.dial(self.runtime.peer_address(node).await?);
        route.apply(&endpoint, &self.conditions());
        let address = route.link.relay.address();
        self.endpoints().insert(endpoint, route);
        Ok(address)
    }

    pub(super) fn traffic_of_programs(&self) -> Vec<Traffic> {
        let is_used = |(endpoint, route): &(&Endpoint, &Route)| {
            endpoint.is_for_programs() && route.link.relay.reading().opened > 0
        };
        let traffic =
            |route: &Route| Some(Traffic { programs: true, ..route.link.traffic(clients_to(route.to.as_ref()?)) });
        self.endpoints().iter().filter(is_used).filter_map(|(_, route)| traffic(route)).collect()
    }

    /// Points each address to the node that has its role now, with the faults of the link to that node.
    pub async fn lead(&self, parts: &Parts) {
        let _in_turn = self.network.dialling.lock().await;
        let mut addresses = BTreeMap::new();
        for node in self.node_names() {
            addresses.extend(current_address(self, &node).await.map(|address| (node, address)));
        }
        let mut all = self.endpoints();
        let conditions = self.conditions().clone();
        for (endpoint, route) in all.iter_mut() {
            let to = match endpoint {
                Endpoint::Primary => parts.primary.clone(),
                Endpoint::Standby => parts.standby.clone(),
                Endpoint::Node(name) | Endpoint::From(_, name) => Some(name.clone()),
            };
            let before = std::mem::replace(&mut route.to, to);
            if before.is_some() && before != route.to {
                // Connections to the old node would get the new one's faults.
                route.link.relay.hang_up();
            }
            if let Some(address) = route.to.as_ref().map_or(Some(&Dialled::Nowhere), |node| addresses.get(node)) {
                route.link.dial(address.clone());
            }
            route.apply(endpoint, &conditions);
        }
    }

    /// Applies the current faults to all addresses.
    pub(super) fn apply_to_endpoints(&self) {
        let all = self.endpoints();
        let conditions = self.conditions().clone();
        all.iter().for_each(|(endpoint, route)| route.apply(endpoint, &conditions));
    }

    pub(super) fn for_endpoints_to(&self, node: &NodeName, act: impl Fn(&Link)) {
        self.endpoints().values().filter(|route| route.to.as_ref() == Some(node)).for_each(|route| act(&route.link));
    }

    pub(super) fn has_endpoints_to(&self, node: &NodeName) -> bool {
        self.endpoints().values().any(|route| route.to.as_ref() == Some(node))
    }
}
