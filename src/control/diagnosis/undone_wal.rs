//! Which servers still have the WAL that a restore over the primary has undone, and whether they can be promoted.

use replab_cluster::Node;
use replab_cluster::failover::primary_change::{ChangeKind, PrimaryChange};

use crate::Diagnoser;

impl<'a> Diagnoser<'a> {
    /// The server with the most WAL that the primary had before it went back in time, and no longer has.
    pub(crate) fn server_ahead_of_restored_primary(self) -> Option<&'a Node> {
        let change = self.primary_changes.last()?;
        // Patroni decides by itself which history survives.
        if self.patroni.is_some() {
            return None;
        }

        let is_holder = |node: &&Node| {
            let is_member = !node.is_restored && self.has_own_system_identifier(node);
            is_member && self.primary.as_ref() != Some(&node.name) && node.has_sampled_data()
        };
        // Among equals, the first node wins.
        let holders = self.group.nodes.iter().rev().filter(is_holder);
        let ahead = holders.filter(|node| self.has_wal_undone_by(change, node));
        ahead.max_by_key(|node| (!self.is_overwritten(node), node.wal_position(), node.is_responding()))
    }

    /// Whether this change was a restart from older data, and the node has some of the WAL that it has undone.
    fn has_wal_undone_by(self, change: &PrimaryChange, node: &Node) -> bool {
        let Some((old, new)) = change.old_history.zip(change.history) else {
            return false;
        };
        let was_undone = |timeline: usize| self.reach_of_history(old, timeline) > self.reach_of_history(new, timeline);
        change.kind == ChangeKind::Resumed && self.timelines_beyond(node, new).any(was_undone)
    }

    /// Whether a standby has streamed a restored primary's new WAL over the end of its own, which happens if the timeline
    /// number is the same. It can still be queried, but it crashes if it is promoted, and loses its rows if it restarts.
    pub(super) fn is_overwritten(self, standby: &Node) -> bool {
        let primary = self.primary_node().filter(|primary| standby.follows(&primary.name));
        let Some((own, theirs)) = standby
            .sample
            .as_ref()
            .zip(primary.and_then(|node| node.sample.as_ref()))
        else {
            return false;
        };
        let is_ahead = self
            .primary_changes
            .last()
            .is_some_and(|change| self.has_wal_undone_by(change, standby));
        let has_received_more = own.replayed.is_some_and(|end| end < own.wal && end < theirs.wal);
        is_ahead && has_received_more && own.timeline == theirs.timeline
    }
}
