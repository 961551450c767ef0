//! Which links exist, and which of them are cut.

use replab_data::NodeName;
use replab_data::network::links::{self, LinkEnd};

use crate::Model;

impl Model<'_> {
    /// Whether the connection between two nodes is cut, in one direction at least.
    pub fn is_link_cut(self, a: &NodeName, b: &NodeName) -> bool {
        self.faults_in_effect(a, b).cut || self.faults_in_effect(b, a).cut
    }

    /// Whether `from` connects to `to`, or would if it ran: clients to every node, a standby to its upstream, a
    /// subscriber to its publisher, and under Patroni each node to etcd and to every other node.
    pub fn would_connect_to(self, from: &LinkEnd, to: &LinkEnd) -> bool {
        match (from, to) {
            (LinkEnd::Client, LinkEnd::Node(to)) => !self.is_etcd(to),
            (LinkEnd::Node(from), LinkEnd::Node(to)) if self.patroni.is_some() => from != to && !self.is_etcd(from),
            (LinkEnd::Node(from), LinkEnd::Node(to)) => {
                let subscriptions = &self.shared.subscription_status;
                self.node(from).is_some_and(|n| n.follows(to) || n.subscribes_to(to))
                    || subscriptions
                        .iter()
                        .any(|status| status.subscriber == *from && status.publisher == *to)
            }
            (_, LinkEnd::Client) => false,
        }
    }

    /// Whether one of these links exists, or would if its ends ran.
    pub fn has_link(self, which: &links::LinkSelector) -> bool {
        which
            .directed_pairs(self.linked_nodes().into_iter())
            .iter()
            .any(|(a, b)| self.would_connect_to(a, b) || self.would_connect_to(b, a))
    }
}
