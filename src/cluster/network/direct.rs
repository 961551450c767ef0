//! Connections that were set up by hand with a node's own address, such as `host=p`. They don't pass through a relay,
//! so faults and distances don't affect them.

use replab_data::NodeName;
use replab_data::network::links::DirectionFaults;

use crate::{Model, Node};

impl Model<'_> {
    /// The nodes that this one streams from or subscribes to without a relay.
    pub fn direct_peers_of(self, node: &Node) -> impl Iterator<Item = &NodeName> {
        // Under Patroni, a member's address leads to a relay too.
        let has_relays = self.patroni.is_none() && self.shared.platform.direct_links.is_none();
        let publishers = node.subscriptions().iter().map(|row| &row.publisher);
        let peers = node.source().map(|source| &source.peer).into_iter().chain(publishers);
        peers
            .filter(move |peer| has_relays && peer.is_direct)
            .filter_map(|peer| peer.node.as_ref())
    }

    pub fn connects_directly(self, from: &NodeName, to: &NodeName) -> bool {
        self.node(from)
            .is_some_and(|node| self.direct_peers_of(node).any(|peer| peer == to))
    }

    /// Two primaries have a second connection, in the other direction.
    fn has_only_direct_connection(self, from: &NodeName, to: &NodeName) -> bool {
        self.connects_directly(from, to) && !self.would_connect_to(&to.clone().into(), &from.clone().into())
    }

    /// The faults that affect what one node sends to another over their current connection.
    pub fn faults_in_effect(self, from: &NodeName, to: &NodeName) -> DirectionFaults {
        let links = &self.shared.links;
        if links.is_healthy() || self.has_only_direct_connection(from, to) || self.has_only_direct_connection(to, from)
        {
            return DirectionFaults::default();
        }
        links.faults_between_nodes(from, to)
    }

    /// Says why a fault doesn't affect this node, and how to change that.
    pub fn describe_direct_connection(self, name: &NodeName, peer: &NodeName) -> String {
        let fix = if self.node(name).is_some_and(Node::is_standby) {
            format!("run `follow {name} {peer}`")
        } else {
            let prefix = peer.as_str().to_ascii_uppercase();
            format!("put ${prefix}_HOST and ${prefix}_PORT into the subscription's connection string")
        };
        format!(
            "{name} connects to {peer}'s own address, and not to the lab's relay. To make faults work there, `heal`, \
             {fix}, and try again"
        )
    }
}
