//! Addresses for external applications: one for each node, one that always leads to the primary, and one to a standby.
//! All are relays on this machine, so faults of the clients' links apply to them too. They are created on first
//! request.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::MutexGuard;

use replab_data::network::links::Traffic;
use replab_data::nodes::topology::RegionName;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::control::ApplicationLogin;
use replab_pg::{conf, sql};
use replab_relay::{DialTarget, ListenAddress};

use crate::link::{Link, NetworkConditions, client_link_ends, current_address};
use crate::{Context, Result};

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

/// Starts a relay for applications, at the `preferred` address if possible. Otherwise, as on a machine with only one
/// loopback address, it takes any port of 127.0.0.1.
fn start_relay(preferred: Option<SocketAddr>) -> Result<Link> {
    // Refuse connections while the server is down: a multi-host client then tries the next one.
    let start_at = |address: SocketAddr| Link::start(ListenAddress::on_loopback(address).close_when_down());
    if let Some(address) = preferred
        && let Ok(link) = start_at(address)
    {
        return Ok(link);
    }
    start_at((Ipv4Addr::LOCALHOST, 0).into())
}

/// A free loopback address with the port of the primary's endpoint: some drivers take a list of hosts, but not of
/// ports.
fn free_loopback_address(endpoints: &Endpoints) -> Option<SocketAddr> {
    let port = endpoints.get(&Endpoint::Primary)?.link.relay.address().port();
    let is_free = |at: &SocketAddr| endpoints.values().all(|route| route.link.relay.address() != *at);
    (2..=254)
        .map(|last| SocketAddr::from((Ipv4Addr::new(127, 0, 0, last), port)))
        .find(is_free)
}

impl Context {
    /// The text of a password file for external applications.
    pub fn application_passfile_text(&self) -> String {
        conf::application_passfile(&self.passwords.lesson, self.has_test_database())
    }

    /// How external applications log in to a running node.
    pub(crate) async fn application_login(&self, node: &NodeName) -> ApplicationLogin {
        let (role, database) = if self.has_test_database() {
            (sql::application::SUPERUSER, sql::application::TEST_DATABASE)
        } else {
            (sql::LESSON_ROLE, sql::DATABASE)
        };
        let socket = match self.runtime.relay_dial_target(node).await {
            Ok(DialTarget::Unix(socket)) => Some(socket),
            Ok(DialTarget::Tcp(_) | DialTarget::Lab(_) | DialTarget::Sidecar(..) | DialTarget::Down) | Err(_) => None,
        };
        ApplicationLogin {
            role,
            password: self.passwords.lesson.clone(),
            database,
            socket,
        }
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
        let mut traffic = Vec::new();
        for (endpoint, route) in self.endpoints().iter() {
            let is_used = endpoint.is_external() && route.link.relay.stats().opened > 0;
            if is_used && let Some(node) = &route.to {
                traffic.push(Traffic {
                    external: true,
                    ..route.link.traffic(client_link_ends(node))
                });
            }
        }
        traffic
    }

    /// Points each address to the node that has its role now, with the faults of the link to that node.
    pub async fn route_endpoints(&self, roles: &RoleHolders) {
        let _guard = self.network.dialling.lock().await;
        let mut addresses = BTreeMap::new();
        for node in self.node_names() {
            if let Some(address) = current_address(self, &node).await {
                addresses.insert(node, address);
            }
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

            let address = match &route.to {
                Some(node) => addresses.get(node),
                None => Some(&DialTarget::Down),
            };
            if let Some(address) = address {
                route.link.set_target(address.clone());
            }

            route.apply_network_conditions(endpoint, &conditions);
        }
    }

    /// Applies the current faults to all addresses.
    pub(super) fn apply_faults_to_endpoints(&self) {
        let all = self.endpoints();
        let conditions = self.network_conditions().clone();
        for (endpoint, route) in all.iter() {
            route.apply_network_conditions(endpoint, &conditions);
        }
    }

    pub(super) fn for_each_endpoint_to(&self, node: &NodeName, apply: impl Fn(&Link)) {
        for route in self.endpoints().values() {
            if route.to.as_ref() == Some(node) {
                apply(&route.link);
            }
        }
    }

    pub(super) fn has_endpoints_to(&self, node: &NodeName) -> bool {
        self.endpoints().values().any(|route| route.to.as_ref() == Some(node))
    }
}
