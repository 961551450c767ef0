//! Addresses for other programs than the lab's: one for each node, one that always leads to the primary, and one to a standby. All
//! are relays on this machine, so faults of the clients' links hold for these programs, too. They are made when a program first asks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{MutexGuard, PoisonError};

use crate::drive::link::{Link, Told, traffic};
use crate::drive::{Context, Failure};
use crate::model::NodeName;
use crate::model::network::links::{End, Traffic};
use crate::model::nodes::topology::PlaceName;
use crate::pg::conf::program_passfile;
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
    /// This node, for the lab's readers at that place.
    From(PlaceName, NodeName),
}

impl Endpoint {
    fn is_for_programs(&self) -> bool {
        !matches!(self, Self::From(..))
    }

    /// Starts its relay, at `at` if possible. On a machine with only one loopback address any port of that one must do.
    fn open(&self, at: Option<SocketAddr>) -> Result<Link, Failure> {
        let relay = |at: SocketAddr| {
            let door = Door::at(at);
            // Refuse connections while the server is down: a program that knows several servers then goes on to the next one.
            Link::start(if self.is_for_programs() { door.shutting() } else { door })
        };
        at.and_then(|at| relay(at).ok()).map_or_else(|| relay((Ipv4Addr::LOCALHOST, 0).into()), Ok)
    }
}

/// A free loopback address with the port of the primary's endpoint: some drivers take a list of hosts, but not of ports.
fn free_address(endpoints: &Endpoints) -> Option<SocketAddr> {
    let port = endpoints.get(&Endpoint::Primary)?.link.address().port();
    let is_free = |at: &SocketAddr| endpoints.values().all(|lead| lead.link.address() != *at);
    (2..=254).map(|last| SocketAddr::from((Ipv4Addr::new(127, 0, 0, last), port))).find(is_free)
}

/// The nodes that have these roles now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    /// The primary, while it answers.
    pub primary: Option<NodeName>,
    /// The first standby that answers.
    pub standby: Option<NodeName>,
}

#[derive(Debug)]
pub(crate) struct Lead {
    link: Link,
    to: Option<NodeName>,
}

pub(crate) type Endpoints = BTreeMap<Endpoint, Lead>;

impl<R: Nodes> Context<R> {
    /// The text of a password file for other programs than the lab's.
    pub fn program_passfile(&self) -> String {
        program_passfile(&self.passwords.lesson)
    }

    fn endpoints(&self) -> MutexGuard<'_, Endpoints> {
        self.endpoints.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All addresses for programs; missing relays are made.
    pub async fn addresses(&self, parts: &Parts) -> Result<Vec<(Endpoint, SocketAddr)>, Failure> {
        let nodes: Vec<NodeName> = self.nodes().keys().cloned().collect();
        self.endpoints().retain(|endpoint, _| match endpoint {
            Endpoint::Primary | Endpoint::Standby => true,
            Endpoint::Node(name) | Endpoint::From(_, name) => nodes.contains(name),
        });
        let wanted = [Endpoint::Primary, Endpoint::Standby].into_iter().chain(nodes.into_iter().map(Endpoint::Node));
        for endpoint in wanted {
            let free = free_address(&self.endpoints());
            if let Entry::Vacant(place) = self.endpoints().entry(endpoint) {
                let link = place.key().open(free)?;
                place.insert(Lead { link, to: None });
            }
        }
        self.lead(parts).await;
        let all = self.endpoints();
        let for_programs = all.iter().filter(|(endpoint, _)| endpoint.is_for_programs());
        Ok(for_programs.map(|(endpoint, lead)| (endpoint.clone(), lead.link.address())).collect())
    }

    /// The address of a node for readers at a place.
    pub(crate) async fn address_from(&self, place: &PlaceName, node: &NodeName) -> Result<SocketAddr, Failure> {
        let endpoint = Endpoint::From(place.clone(), node.clone());
        if let Some(lead) = self.endpoints().get(&endpoint) {
            return Ok(lead.link.address());
        }
        let link = endpoint.open(None)?;
        link.dial(self.runtime.peer_address(node).await?);
        let lead = Lead { link, to: Some(node.clone()) };
        let address = lead.link.address();
        lead.obey(&endpoint, &self.told().clone());
        self.endpoints().insert(endpoint, lead);
        Ok(address)
    }

    pub(crate) fn traffic_of_programs(&self) -> Vec<Traffic> {
        let all = self.endpoints();
        let used = all.iter().filter(|(endpoint, lead)| endpoint.is_for_programs() && lead.link.reading().opened > 0);
        let traffic = |(_, lead): (&Endpoint, &Lead)| {
            let pair = (End::Client, End::Node(lead.to.clone()?));
            Some(Traffic { programs: true, ..traffic(&pair, &lead.link) })
        };
        used.filter_map(traffic).collect()
    }

    /// Points each address to the node that has its role now, with the faults of the link to that node.
    pub async fn lead(&self, parts: &Parts) {
        let _in_turn = self.dialling.lock().await;
        let nodes: Vec<NodeName> = self.nodes().keys().cloned().collect();
        let mut there = BTreeMap::new();
        for node in nodes {
            let address = match self.runtime.peer_address(&node).await {
                Ok(address) => address,
                // The engine doesn't answer, so nothing is known of this node. It may still run: its addresses stay as they are.
                Err(_) if self.runtime.is_up(&node).await.is_err() => continue,
                // A node that is down is dialled when it starts.
                Err(_) => Dialled::Nowhere,
            };
            there.insert(node, address);
        }
        let mut all = self.endpoints();
        let told = self.told().clone();
        for (endpoint, lead) in all.iter_mut() {
            let to = match endpoint {
                Endpoint::Primary => parts.primary.clone(),
                Endpoint::Standby => parts.standby.clone(),
                Endpoint::Node(name) | Endpoint::From(_, name) => Some(name.clone()),
            };
            let before = std::mem::replace(&mut lead.to, to);
            if before.is_some() && before != lead.to {
                // Connections to the old node would get the new one's faults.
                lead.link.hang_up();
            }
            match lead.to.as_ref().map(|node| there.get(node).cloned()) {
                Some(Some(address)) => lead.link.dial(address),
                Some(None) => {}
                None => lead.link.dial(Dialled::Nowhere),
            }
            lead.obey(endpoint, &told);
        }
    }

    /// Applies the current faults to all addresses.
    pub(crate) fn harm_programs(&self) {
        let all = self.endpoints();
        let told = self.told().clone();
        all.iter().for_each(|(endpoint, lead)| lead.obey(endpoint, &told));
    }

    /// Calls `act` with each relay that leads to this node.
    pub(crate) fn for_programs(&self, node: &NodeName, act: impl Fn(&Link)) {
        self.endpoints().values().filter(|lead| lead.to.as_ref() == Some(node)).for_each(|lead| act(&lead.link));
    }

    /// Whether some address leads to this node.
    pub(crate) fn has_programs_for(&self, node: &NodeName) -> bool {
        self.endpoints().values().any(|lead| lead.to.as_ref() == Some(node))
    }
}

impl Lead {
    fn obey(&self, endpoint: &Endpoint, told: &Told) {
        let Some(node) = &self.to else { return };
        let pair = (End::Client, End::Node(node.clone()));
        match endpoint {
            Endpoint::From(place, _) => drop(self.link.obey(&pair, &told.with_clients_at(place, node))),
            Endpoint::Primary | Endpoint::Standby | Endpoint::Node(_) => drop(self.link.obey(&pair, told)),
        }
    }
}
