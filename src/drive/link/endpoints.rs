//! Addresses for external applications: one for each node, one that always leads to the primary, and one to a standby. All
//! are relays on this machine, so faults of the clients' links apply to them too. They are created on first request.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::MutexGuard;

use crate::drive::link::{Link, NetworkConditions, client_link_ends, current_address};
use crate::drive::{Context, Result};
use crate::model::network::links::Traffic;
use crate::model::nodes::topology::RegionName;
use crate::model::{NodeName, lock_ignoring_poison};
use crate::pg::conf;
use crate::relay::{DialTarget, ListenAddress};
use crate::runtime::Nodes;

/// What an address leads to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    Primary,
    /// A standby that answers.
    Standby,
    /// This node, in any role.
    Node(NodeName),
    /// This node, for the lab's readers in that region.
    From(RegionName, NodeName),
}

impl Endpoint {
    fn is_external(&self) -> bool {
        !matches!(self, Self::From(..))
    }
}

/// The nodes that have these roles now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleHolders {
    /// The primary, while it answers.
    pub primary: Option<NodeName>,
    /// The first standby that answers.
    pub standby: Option<NodeName>,
}

/// An endpoint's relay, and the node that it leads to now.
#[derive(Debug)]
pub(super) struct EndpointRoute {
    link: Link,
    to: Option<NodeName>,
}

impl EndpointRoute {
    fn apply_network_conditions(&self, endpoint: &Endpoint, conditions: &NetworkConditions) {
        let Some(node) = &self.to else { return };
        if let Endpoint::From(region, _) = endpoint {
            self.link.apply_network_conditions(
                &client_link_ends(node),
                &conditions.with_clients_in_region(region, node),
            );
        } else {
            self.link.apply_network_conditions(&client_link_ends(node), conditions);
        }
    }
}

pub(super) type Endpoints = BTreeMap<Endpoint, EndpointRoute>;

/// Starts a relay for applications, at `at` if possible. On a machine with only one loopback address any port of that one must do.
fn start_relay(at: Option<SocketAddr>) -> Result<Link> {
    // Refuse connections while the server is down: a multi-host client then tries the next one.
    let relay = |at: SocketAddr| Link::start(ListenAddress::on_loopback(at).close_when_down());
    at.and_then(|at| relay(at).ok())
        .map_or_else(|| relay((Ipv4Addr::LOCALHOST, 0).into()), Ok)
}

/// A free loopback address with the port of the primary's endpoint: some drivers take a list of hosts, but not of ports.
fn free_loopback_address(endpoints: &Endpoints) -> Option<SocketAddr> {
    let port = endpoints.get(&Endpoint::Primary)?.link.relay.address().port();
    let is_free = |at: &SocketAddr| endpoints.values().all(|route| route.link.relay.address() != *at);
    (2..=254)
        .map(|last| SocketAddr::from((Ipv4Addr::new(127, 0, 0, last), port)))
        .find(is_free)
}

impl<R: Nodes> Context<R> {
    /// The text of a password file for external applications.
    pub fn application_passfile_text(&self) -> String {
        conf::application_passfile(&self.passwords.lesson, self.has_test_database())
    }

    fn endpoints(&self) -> MutexGuard<'_, Endpoints> {
        lock_ignoring_poison(&self.network.endpoints)
    }

    /// All application addresses; creates missing relays.
    pub async fn ensure_endpoint_addresses(&self, roles: &RoleHolders) -> Result<Vec<(Endpoint, SocketAddr)>> {
        let nodes = self.node_names();
        self.endpoints().retain(|endpoint, _| match endpoint {
            Endpoint::Primary | Endpoint::Standby => true,
            Endpoint::Node(name) | Endpoint::From(_, name) => nodes.contains(name),
        });
        let wanted = [Endpoint::Primary, Endpoint::Standby]
            .into_iter()
            .chain(nodes.into_iter().map(Endpoint::Node));
        for endpoint in wanted {
            let free = free_loopback_address(&self.endpoints());
            if let Entry::Vacant(entry) = self.endpoints().entry(endpoint) {
                entry.insert(EndpointRoute {
                    link: start_relay(free)?,
                    to: None,
                });
            }
        }
        self.route_endpoints(roles).await;
        let all = self.endpoints();
        let external = all.iter().filter(|(endpoint, _)| endpoint.is_external());
        Ok(external
            .map(|(endpoint, route)| (endpoint.clone(), route.link.relay.address()))
            .collect())
    }

    /// The address of a node for readers in a region.
    pub(crate) async fn node_address_for_region(&self, region: &RegionName, node: &NodeName) -> Result<SocketAddr> {
        let endpoint = Endpoint::From(region.clone(), node.clone());
        if let Some(route) = self.endpoints().get(&endpoint) {
            return Ok(route.link.relay.address());
        }
        let route = EndpointRoute {
            link: Link::start_on_localhost()?,
            to: Some(node.clone()),
        };
        route.link.set_target(self.runtime.relay_dial_target(node).await?);
        route.apply_network_conditions(&endpoint, &self.network_conditions());
        let address = route.link.relay.address();
        self.endpoints().insert(endpoint, route);
        Ok(address)
    }

    pub(super) fn application_traffic(&self) -> Vec<Traffic> {
        let is_used = |(endpoint, route): &(&Endpoint, &EndpointRoute)| {
            endpoint.is_external() && route.link.relay.stats().opened > 0
        };
        let traffic = |route: &EndpointRoute| {
            Some(Traffic {
                external: true,
                ..route.link.traffic(client_link_ends(route.to.as_ref()?))
            })
        };
        self.endpoints()
            .iter()
            .filter(is_used)
            .filter_map(|(_, route)| traffic(route))
            .collect()
    }

    /// Points each address to the node that has its role now, with the faults of the link to that node.
    pub async fn route_endpoints(&self, roles: &RoleHolders) {
        let _guard = self.network.dialling.lock().await;
        let mut addresses = BTreeMap::new();
        for node in self.node_names() {
            addresses.extend(current_address(self, &node).await.map(|address| (node, address)));
        }
        let mut all = self.endpoints();
        let conditions = self.network_conditions().clone();
        for (endpoint, route) in all.iter_mut() {
            let to = match endpoint {
                Endpoint::Primary => roles.primary.clone(),
                Endpoint::Standby => roles.standby.clone(),
                Endpoint::Node(name) | Endpoint::From(_, name) => Some(name.clone()),
            };
            let before = std::mem::replace(&mut route.to, to);
            if before.is_some() && before != route.to {
                // Connections to the old node would get the new one's faults.
                route.link.relay.close_all_connections();
            }
            if let Some(address) = route
                .to
                .as_ref()
                .map_or(Some(&DialTarget::Down), |node| addresses.get(node))
            {
                route.link.set_target(address.clone());
            }
            route.apply_network_conditions(endpoint, &conditions);
        }
    }

    /// Applies the current faults to all addresses.
    pub(super) fn apply_faults_to_endpoints(&self) {
        let all = self.endpoints();
        let conditions = self.network_conditions().clone();
        all.iter()
            .for_each(|(endpoint, route)| route.apply_network_conditions(endpoint, &conditions));
    }

    pub(super) fn for_each_endpoint_to(&self, node: &NodeName, apply: impl Fn(&Link)) {
        self.endpoints()
            .values()
            .filter(|route| route.to.as_ref() == Some(node))
            .for_each(|route| apply(&route.link));
    }

    pub(super) fn has_endpoints_to(&self, node: &NodeName) -> bool {
        self.endpoints().values().any(|route| route.to.as_ref() == Some(node))
    }
}
