//! Which history a server's data belongs to. A timeline's number doesn't identify it: two standbys that are promoted
//! off one timeline give theirs the same number, and PostgreSQL compares numbers alone. The lab saw which node was
//! promoted and when: each entry of `Group::timelines` is a history of its own, and each node's data belongs to one of
//! them, or to one that the lab didn't see begin.

use std::iter::successors;

use replab_data::NodeName;
use replab_data::failover::histories::{HistoryEntry, HistoryPair};

use crate::{Group, Node};

impl Group {
    /// The history of a node's data, from the first timeline on; empty if the lab doesn't know it.
    pub fn history_of(&self, node: &Node) -> Vec<HistoryEntry> {
        let ancestry = node.history.map_or_default(|at| self.timeline_ancestry(at));
        let entry_at = |index: usize| {
            let timeline = self.timelines.get(index)?;
            Some(HistoryEntry {
                index,
                id: timeline.id,
                by: timeline.node.clone(),
                fork: timeline.fork,
            })
        };
        ancestry.into_iter().filter_map(entry_at).collect()
    }

    /// The indexes of the timelines that led to this one, oldest first, and its own.
    pub(crate) fn timeline_ancestry(&self, timeline_index: usize) -> Vec<usize> {
        let parent_of = |index: &usize| self.timelines.get(*index)?.parent_index.filter(|parent| parent < index);
        let mut ancestry: Vec<usize> = successors(Some(timeline_index), parent_of).collect();
        ancestry.reverse();
        ancestry
    }

    /// The histories of a node and of the source that it is to follow.
    pub fn history_pair(&self, node: &NodeName, source: &NodeName) -> HistoryPair {
        let history = |name: &NodeName| self.node(name).map_or_default(|n| self.history_of(n));
        let via_upstream = self
            .node(node)
            .and_then(|n| self.history_followed_from_upstream(n))
            .unwrap_or_default();
        HistoryPair {
            node: history(node),
            source: history(source),
            via_upstream,
        }
    }

    /// A node's history, extended by the timelines to which it may have followed its upstream. It ends before a number
    /// that several timelines have, because the node may be on any of them.
    fn history_followed_from_upstream(&self, node: &Node) -> Option<Vec<HistoryEntry>> {
        let mut history = self.history_of(node);
        if history.is_empty() {
            return None;
        }

        let upstream_history = self.history_of(self.upstream_of(node)?);
        let later = upstream_history.strip_prefix(&history[..])?;
        let unambiguous = later
            .iter()
            .take_while(|entry| !self.is_timeline_id_ambiguous(entry.id));
        history.extend(unambiguous.cloned());
        Some(history)
    }

    fn is_timeline_id_ambiguous(&self, timeline: u32) -> bool {
        self.timelines.iter().filter(|t| t.id == timeline).count() > 1
    }

    /// Whether a node can't follow its upstream without `pg_rewind` or a new base backup.
    pub fn has_diverged(&self, node: &Node) -> bool {
        self.has_diverged_from(node, self.upstream_of(node))
    }

    /// The same for a node that is to get the WAL of `source`, directly or through other standbys.
    pub fn has_diverged_from(&self, node: &Node, source: Option<&Node>) -> bool {
        node.was_seen_diverged || source.is_some_and(|source| self.has_other_history_than(node, source))
    }

    /// Whether a node's history has diverged from that of `from`, so that it can't follow, whatever the numbers say;
    /// false if unknown. A node that only has more of a timeline than `from` had when leaving it doesn't count: no
    /// number hides that.
    pub fn has_other_history_than(&self, node: &Node, from: &Node) -> bool {
        let Some(own) = node.history else { return false };
        let Some(theirs) = from.history else { return false };

        let own = self.timeline_ancestry(own);
        let theirs = self.timeline_ancestry(theirs);
        // A standby's history may be newer than what is known of its upstream; a primary's own is known.
        let ahead = own.starts_with(&theirs) && !from.is_primary();
        !theirs.starts_with(&own) && !ahead
    }

    /// Whether WAL positions of two nodes can be compared: one history is the other's, or leads to it. True if unknown.
    pub(crate) fn are_lsns_comparable(&self, a: &Node, b: &Node) -> bool {
        let Some(a) = a.history else { return true };
        let Some(b) = b.history else { return true };

        let a = self.timeline_ancestry(a);
        let b = self.timeline_ancestry(b);
        a.starts_with(&b) || b.starts_with(&a)
    }

    /// Whether a node's history has diverged from that of the lab's primary.
    pub fn has_other_history_than_primary(&self, node: &Node) -> bool {
        self.primary_node()
            .is_some_and(|primary| primary.name != node.name && self.has_other_history_than(node, primary))
    }

    /// The node that created this node's timeline, if another timeline has the same number.
    pub fn ambiguous_timeline_creator(&self, node: &Node) -> Option<&NodeName> {
        let own = self.timelines.get(node.history?)?;
        self.is_timeline_id_ambiguous(own.id).then_some(&own.node)
    }

    /// Records that a standby was seen on a timeline. It has followed its upstreams there, if one of them has that
    /// timeline in its history. If the number isn't new to it, it keeps its own history, even if another history has
    /// that number too.
    pub(crate) fn record_standby_timeline(&mut self, name: &NodeName, timeline: u32) {
        if self.node(name).is_some_and(Node::is_standby) {
            self.advance_history(name, timeline);
        }
    }

    /// Moves a node's history on to a timeline that it was on while it still was a standby of its upstream.
    pub(crate) fn advance_history(&mut self, name: &NodeName, timeline: u32) {
        let Some(node) = self.node(name) else { return };
        let Some(own) = node.history else { return };
        if self.timelines.get(own).is_none_or(|t| t.id >= timeline) {
            return;
        }

        // The limit ends a cycle of upstreams.
        let mut upstreams = successors(self.upstream_of(node), |up| self.upstream_of(up)).take(self.nodes.len());
        if let Some(found) = upstreams.find_map(|up| self.find_timeline_index_between(own, timeline, up.history?)) {
            self.set_history(name, Some(found));
        }
    }

    /// Records which history a node's data belongs to.
    pub(crate) fn set_history(&mut self, name: &NodeName, history: Option<usize>) {
        if let Some(node) = self.node_mut(name) {
            node.history = history;
        }
    }

    /// Records that a node's data belongs to the same history as another's.
    pub(crate) fn copy_history(&mut self, name: &NodeName, other: &NodeName) {
        let history = self.node(other).and_then(|n| n.history);
        self.set_history(name, history);
    }

    /// The index of the timeline with this number, on the path from `ancestor_index` to `descendant_index`.
    fn find_timeline_index_between(
        &self,
        ancestor_index: usize,
        timeline: u32,
        descendant_index: usize,
    ) -> Option<usize> {
        let ancestry = self.timeline_ancestry(descendant_index);
        let start = ancestry.iter().position(|at| *at == ancestor_index)?;
        ancestry[start..]
            .iter()
            .copied()
            .find(|at| self.timelines[*at].id == timeline)
    }
}
