//! The links of a lab under Patroni: from each node to etcd, and to the other nodes' servers and REST APIs.
//!
//! A member advertises one address for its server and one for its API. A router listens at each, and passes a
//! connection to the relay of the node that it comes from. So link faults also apply to `pg_rewind`, to the election and
//! to `failsafe_mode`.
//!
//! Patroni asks etcd for the addresses of its members. Proxies rewrite the answer, so that each node gets its relays.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use replab_data::NodeName;
use replab_data::patroni::etcd_name;
use replab_pg::sql::CONTROL_ROLE;
use replab_relay::proxy::{Proxy, Route};

use super::api::basic_authorization;
use super::etcd;
use crate::link::{self, Link, LinkEnds, NetworkConditions};
use crate::{Context, Result};

#[derive(Debug, Default)]
pub(crate) struct ServiceRelays {
    /// The relays to REST APIs and to etcd's members. Those to servers are the lab's usual ones.
    relays: Vec<(LinkEnds, Link)>,
    /// The routers of each node's server and API.
    routers: BTreeMap<NodeName, [Proxy; 2]>,
    /// Between the relays to etcd and its members.
    etcd_proxies: Vec<Proxy>,
}

/// The `application_name` of the programs that a node's Patroni runs. With the node's own name, `pg_basebackup` would
/// count as a synchronous standby.
pub(super) fn application_name_of_tools(node: &NodeName) -> String {
    format!("Patroni on {node}")
}

impl ServiceRelays {
    /// Starts all relays and routers. `apis` has the address at which each node's API will listen.
    pub(super) async fn start(
        lab: &Context,
        apis: &BTreeMap<NodeName, SocketAddr>,
        etcd: &[SocketAddr],
    ) -> Result<Self> {
        let mut network = Self::default();
        for (node, api) in apis {
            network.link_to_etcd(node, etcd)?;

            let mut to_server = Vec::new();
            let mut to_api = Vec::new();
            for from in apis.keys() {
                let api_relay = if from == node {
                    *api
                } else {
                    to_server.extend(routes_to_server(lab, from, node).await?);
                    network.add_relay(from, node, *api)?
                };
                to_api.push(route_to_api(lab, from, api_relay));
            }

            let server = Proxy::routing(to_server, lab.runtime.control_address(node).await?)?;
            let address = server.address();
            lab.cluster
                .addresses
                .insert(&address.ip().to_string(), address.port(), node);
            network
                .routers
                .insert(node.clone(), [server, Proxy::routing(to_api, *api)?]);
        }
        Ok(network)
    }

    fn link_to_etcd(&mut self, node: &NodeName, members: &[SocketAddr]) -> Result<()> {
        let mut links = Vec::new();
        let mut rewrites = Vec::new();
        for member in members {
            let link = Link::start_on_localhost()?;
            rewrites.push((etcd::client_url(*member), etcd::client_url(link.relay.address())));
            links.push(link);
        }

        for (link, member) in links.into_iter().zip(members) {
            let proxy = Proxy::rewriting(*member, rewrites.clone())?;
            link.set_target(proxy.address().into());
            self.etcd_proxies.push(proxy);
            self.relays.push(((node.clone().into(), etcd_name().into()), link));
        }
        Ok(())
    }

    fn add_relay(&mut self, from: &NodeName, to: &NodeName, target: SocketAddr) -> Result<SocketAddr> {
        let link = Link::start_on_localhost()?;
        link.set_target(target.into());
        let address = link.relay.address();
        self.relays.push(((from.clone().into(), to.clone().into()), link));
        Ok(address)
    }

    fn relay_addresses(&self, from: &NodeName, to: &NodeName) -> Vec<SocketAddr> {
        let ends: LinkEnds = (from.clone().into(), to.clone().into());
        let between = self.relays.iter().filter(|(known, _)| *known == ends);
        between.map(|(_, link)| link.relay.address()).collect()
    }

    /// Where a node reaches etcd's members.
    pub(super) fn etcd_addresses(&self, from: &NodeName) -> Vec<SocketAddr> {
        self.relay_addresses(from, &etcd_name())
    }

    /// Where a node reaches another node's API.
    pub(super) fn api_address(&self, from: &NodeName, to: &NodeName) -> Option<SocketAddr> {
        self.relay_addresses(from, to).pop()
    }

    /// The addresses that a node advertises for its server and for its API.
    pub(super) fn advertised_addresses(&self, node: &NodeName) -> Option<[SocketAddr; 2]> {
        Some(self.routers.get(node)?.each_ref().map(Proxy::address))
    }

    /// Applies the faults of all links. Returns the links to etcd on which that changes anything.
    pub(crate) fn apply_network_conditions(&self, conditions: &NetworkConditions) -> Vec<&LinkEnds> {
        let etcd = etcd_name();
        let mut changed = Vec::new();
        for (ends, link) in &self.relays {
            if link.apply_network_conditions(ends, conditions) && ends.1.node() == Some(&etcd) {
                changed.push(ends);
            }
        }
        changed.dedup();
        changed
    }
}

/// The routes of a node's WAL receiver and of its Patroni's programs, by the `application_name` in their startup packet.
async fn routes_to_server(lab: &Context, from: &NodeName, to: &NodeName) -> Result<[Route; 2]> {
    let relay = link::open_link_for_shell(lab, from, to).await?;
    let route = |name: String| {
        let marker = format!("\0application_name\0{name}\0").into_bytes();
        Route {
            replacement: marker.clone(),
            marker,
            target: (Ipv4Addr::LOCALHOST, relay.port).into(),
        }
    };
    Ok([from.to_string(), application_name_of_tools(from)].map(route))
}

/// A node sends its own name as the user. An API knows only one user, so the router puts that in.
fn route_to_api(lab: &Context, from: &NodeName, target: SocketAddr) -> Route {
    let password = &lab.passwords.control;
    Route {
        marker: basic_authorization(from.as_str(), password).into_bytes(),
        replacement: basic_authorization(CONTROL_ROLE, password).into_bytes(),
        target,
    }
}
