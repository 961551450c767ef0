//! Short questions about a node, by its state and its last sample, and about its place in its group.

use crate::model::nodes::sample::{NodeState, ReceiverRow, Role, SenderRow};
use crate::model::{Group, Node, NodeName};

impl Node {
    /// Whether its container or processes run; PostgreSQL in it may not answer.
    pub fn runs(&self) -> bool {
        self.state == NodeState::Running
    }

    /// Whether it is frozen.
    pub fn is_frozen(&self) -> bool {
        self.state == NodeState::Frozen
    }

    /// Whether it was stopped or killed, or has crashed.
    pub fn is_down(&self) -> bool {
        matches!(self.state, NodeState::Exited(_))
    }

    /// Whether its last sample shows a primary; see also [`Node::is_primary_now`].
    pub fn is_primary(&self) -> bool {
        self.role() == Some(Role::Primary)
    }

    /// Whether its last sample shows a standby.
    pub fn is_standby(&self) -> bool {
        self.role() == Some(Role::Standby)
    }

    /// Whether it answers as a primary now.
    pub fn takes_writes(&self) -> bool {
        self.answers() && self.is_primary_now()
    }

    /// Whether it was told to follow this node.
    pub fn follows(&self, upstream: &NodeName) -> bool {
        self.upstream.as_ref() == Some(upstream)
    }

    /// `synchronous_standby_names` in its last sample.
    pub fn rule_text(&self) -> Option<&str> {
        Some(&self.sample.as_ref()?.settings.synchronous_standby_names)
    }

    /// The WAL senders in its last sample.
    pub fn senders(&self) -> impl Iterator<Item = &SenderRow> {
        self.sample.iter().flat_map(|sample| &sample.senders)
    }

    /// The WAL receiver in its last sample.
    pub fn receiver(&self) -> Option<&ReceiverRow> {
        self.sample.as_ref()?.receiver.as_ref()
    }
}

impl Group {
    /// The node that this one was told to follow.
    pub fn upstream_of(&self, node: &Node) -> Option<&Node> {
        self.node(node.upstream.as_ref()?)
    }

    /// The node with this `application_name`: PostgreSQL compares those without case.
    pub fn node_called(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name.as_str().eq_ignore_ascii_case(name))
    }
}
