//! Which node an address leads to. `drive` enters every address that it gives a node or a relay, and samples are
//! completed from them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use replab_data::nodes::sample::Sample;
use replab_data::nodes::setup::Peer;
use replab_data::{NodeName, lock_ignoring_poison};

/// The port of a connection string that names none (manual, "Parameter Key Words").
const DEFAULT_PORT: u16 = 5432;
const LOCALHOST: &str = "localhost";

/// The addresses under which nodes reach each other. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct AddressBook(Arc<Mutex<BTreeMap<(String, u16), Destination>>>);

#[derive(Clone, Debug)]
struct Destination {
    node: NodeName,
    is_direct: bool,
}

impl AddressBook {
    /// Records a node's own address.
    pub fn insert(&self, host: &str, port: u16, node: &NodeName) {
        self.insert_destination(host, port, node, true);
    }

    /// Records the address of a relay that leads to `node`.
    pub fn insert_relay(&self, host: &str, port: u16, node: &NodeName) {
        self.insert_destination(host, port, node, false);
    }

    fn insert_destination(&self, host: &str, port: u16, node: &NodeName, is_direct: bool) {
        let node = node.clone();
        lock_ignoring_poison(&self.0).insert((canonical_host(host), port), Destination { node, is_direct });
    }

    /// Forgets the addresses of a node that is gone.
    pub fn forget(&self, node: &NodeName) {
        lock_ignoring_poison(&self.0).retain(|_, known| known.node != *node);
    }

    /// The node at "host:port" or "host"; None for a list of several, and for an address that the lab never gave out.
    pub fn node_at(&self, address: &str) -> Option<NodeName> {
        Some(self.destination_of(address)?.node)
    }

    fn destination_of(&self, address: &str) -> Option<Destination> {
        lock_ignoring_poison(&self.0).get(&parse_address(address)?).cloned()
    }

    /// Where a connection of `node` has arrived. In a container, localhost is the node itself.
    fn destination_from(&self, node: &NodeName, address: &str) -> Option<Destination> {
        let (host, port) = parse_address(address)?;
        match self.destination_of(address) {
            None if host == LOCALHOST => self.destination_of(&format!("{node}:{port}")),
            known => known,
        }
    }

    /// Fills in the nodes that the connection strings in a sample of `node` lead to. Where a standby's doesn't tell, its
    /// WAL receiver may.
    pub fn resolve(&self, node: &NodeName, sample: &mut Sample) {
        let Some(setup) = &mut sample.setup else { return };
        if let Some(peer) = setup.source.as_mut().map(|source| &mut source.peer) {
            let connected = || self.destination_from(node, &sample.receiver.as_ref()?.sender);
            complete_peer(peer, self.destination_of(&peer.address).or_else(connected));
        }
        for subscription in &mut setup.subscriptions {
            let peer = &mut subscription.publisher;
            complete_peer(peer, self.destination_of(&peer.address));
        }
    }
}

fn complete_peer(peer: &mut Peer, destination: Option<Destination>) {
    peer.is_direct = destination.as_ref().is_some_and(|known| known.is_direct);
    peer.node = destination.map(|known| known.node);
}

fn parse_address(address: &str) -> Option<(String, u16)> {
    match address.rsplit_once(':') {
        Some((host, port)) => Some((canonical_host(host), port.parse().ok()?)),
        None if address.is_empty() => None,
        None => Some((canonical_host(address), DEFAULT_PORT)),
    }
}

/// One spelling for this machine: by name, by address, or by a socket's directory.
fn canonical_host(host: &str) -> String {
    let is_local = ["", "127.0.0.1", "::1"].contains(&host) || host.starts_with('/');
    if is_local {
        LOCALHOST.to_owned()
    } else {
        host.to_ascii_lowercase()
    }
}
