//! Which node an address leads to. `drive` enters every address that it gives a node or a relay, and samples are
//! completed from them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use replab_model::cluster::nodes::sample::Sample;
use replab_model::{NodeName, lock_ignoring_poison};

/// The port of a connection string that names none (manual, "Parameter Key Words").
const DEFAULT_PORT: u16 = 5432;

/// The addresses under which nodes reach each other. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct AddressBook(Arc<Mutex<BTreeMap<(String, u16), NodeName>>>);

impl AddressBook {
    /// Records that connections to this address arrive at `node`, directly or through a relay.
    pub fn insert(&self, host: &str, port: u16, node: &NodeName) {
        lock_ignoring_poison(&self.0).insert((canonical_host(host), port), node.clone());
    }

    /// Forgets the addresses of a node that is gone.
    pub fn forget(&self, node: &NodeName) {
        lock_ignoring_poison(&self.0).retain(|_, known| known != node);
    }

    /// The node at "host:port" or "host"; None for a list of several, and for an address that the lab never gave out.
    pub fn node_at(&self, address: &str) -> Option<NodeName> {
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) => (host, port.parse().ok()?),
            None if address.is_empty() => return None,
            None => (address, DEFAULT_PORT),
        };
        lock_ignoring_poison(&self.0)
            .get(&(canonical_host(host), port))
            .cloned()
    }

    /// Fills in the nodes that a sample's connection strings lead to. Where a standby's doesn't tell, its WAL receiver
    /// may.
    pub fn resolve(&self, sample: &mut Sample) {
        let Some(setup) = &mut sample.setup else { return };
        if let Some(peer) = setup.source.as_mut().map(|source| &mut source.peer) {
            peer.node = self
                .node_at(&peer.address)
                .or_else(|| self.node_at(&sample.receiver.as_ref()?.sender));
        }
        for subscription in &mut setup.subscriptions {
            subscription.publisher.node = self.node_at(&subscription.publisher.address);
        }
    }
}

/// One spelling for this machine: by name, by address, or by a socket's directory.
fn canonical_host(host: &str) -> String {
    let is_local = ["", "127.0.0.1", "::1"].contains(&host) || host.starts_with('/');
    if is_local {
        "localhost".to_owned()
    } else {
        host.to_ascii_lowercase()
    }
}
