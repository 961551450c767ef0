//! Which history a server's data belongs to. A timeline's number doesn't identify it: two standbys that are promoted
//! off one timeline give theirs the same number, and PostgreSQL compares numbers alone. The lab saw which node was
//! promoted and when: each entry of `Group::timelines` is a history of its own, and each node's data belongs to one of
//! them, or to one that the lab didn't see begin.

use std::fmt;
use std::iter::successors;

use serde::{Deserialize, Serialize};

use crate::cluster::failover::transactions::TransactionCount;
use crate::cluster::work::ledger::WriteIds;
use crate::vocabulary::terms::worded;
use crate::{Group, Lsn, Node, NodeName};

/// One timeline of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryEntry {
    /// Its index in `Group::timelines`, which identifies it.
    pub index: usize,
    pub id: u32,
    /// The node whose promotion created it.
    pub by: NodeName,
    /// Where it forked off the one before, if known.
    pub fork: Option<Lsn>,
}

impl fmt::Display for HistoryEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "timeline {} of {}", self.id, self.by)
    }
}

/// Where two histories diverge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Divergence {
    Identical,
    /// The source switched to another timeline there: a node with no more WAL than that has nothing of its own.
    SourceSwitched(Option<Lsn>),
    /// Both wrote their own WAL from there.
    Diverged(Option<Lsn>),
}

/// The histories of a node and of the source that it is to follow, from the first timeline on; empty if the lab doesn't
/// know them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryPair {
    pub node: Vec<HistoryEntry>,
    pub source: Vec<HistoryEntry>,
    /// The node's history and what its upstream's adds to it: the node may have followed there since its last sample.
    pub via_upstream: Vec<HistoryEntry>,
}

impl HistoryPair {
    /// Where they diverge, if the servers report these timelines; an error if that
    /// isn't known, or if equal numbers hide it from streaming and `pg_rewind`.
    pub fn divergence(&self, node_timeline: u32, source_timeline: u32) -> Result<Divergence, String> {
        let pair = Self {
            node: self.history_up_to(node_timeline).to_vec(),
            ..self.clone()
        };
        require_history_ends_at(&pair.node, node_timeline)?;
        require_history_ends_at(&pair.source, source_timeline)?;
        if let Some(why) = pair.describe_timeline_id_clash() {
            return Err(why);
        }
        if let Some(HistoryEntry { by, .. }) = pair.branch_before_fork() {
            return Err(format!(
                "{by} continued from earlier data without a new timeline, so pg_rewind would find the wrong fork"
            ));
        }

        let common = pair.common_prefix_len();
        Ok(match (pair.node.get(common), pair.source.get(common)) {
            (None, None) => Divergence::Identical,
            (None, Some(next)) if next.id == node_timeline => {
                let by = &next.by;
                return Err(format!(
                    "{by} became a primary without a new timeline, so pg_rewind would find no fork"
                ));
            }
            (None, Some(next)) => Divergence::SourceSwitched(next.fork),
            (Some(own), None) => Divergence::Diverged(own.fork),
            (Some(own), Some(theirs)) => Divergence::Diverged(own.fork.zip(theirs.fork).map(|(a, b)| a.min(b))),
        })
    }

    /// The source's branch, if that has kept its timeline's number and may begin before the node's own timeline does.
    /// PostgreSQL only knows of the later fork.
    pub(crate) fn branch_before_fork(&self) -> Option<&HistoryEntry> {
        let common = self.common_prefix_len();
        let parent = self.source.get(common.checked_sub(1)?)?;
        let (own, branch) = self.node.get(common).zip(self.source.get(common))?;
        let is_later = branch.fork.zip(own.fork).is_some_and(|(theirs, ours)| theirs >= ours);
        (branch.id == parent.id && !is_later).then_some(branch)
    }

    /// The node's history, up to the timeline that it reports if its upstream led there.
    fn history_up_to(&self, timeline: u32) -> &[HistoryEntry] {
        let reached = (self.node.len()..self.via_upstream.len()).find(|at| self.via_upstream[*at].id == timeline);
        reached.map_or(&self.node, |at| &self.via_upstream[..=at])
    }

    /// Why PostgreSQL would confuse the two histories, if it would. It compares only numbers, and a timeline that only
    /// the node has may share its number with one of the source's.
    pub fn describe_timeline_id_clash(&self) -> Option<String> {
        let unshared = self.node.iter().skip(self.common_prefix_len());
        let twin = |entry: &HistoryEntry| self.source.iter().find(|s| s.id == entry.id);
        let (own, other) = unshared.rev().find_map(|entry| Some((entry, twin(entry)?)))?;

        // One node may have begun both.
        let later = |entry: &HistoryEntry, than: &HistoryEntry| {
            if entry.by == than.by && entry.index > than.index {
                " begun later"
            } else {
                ""
            }
        };

        Some(format!(
            "{own}{} and {other}{} are two histories with the same number",
            later(own, other),
            later(other, own)
        ))
    }

    fn common_prefix_len(&self) -> usize {
        self.node
            .iter()
            .zip(&self.source)
            .take_while(|(a, b)| a.index == b.index)
            .count()
    }

    /// "timeline 2 of s1", or "timeline 2" if neither history has it.
    pub fn describe_timeline(&self, timeline: u32) -> String {
        let entries = self.node.iter().chain(&self.source);
        entries
            .rev()
            .find(|entry| entry.id == timeline)
            .map_or_else(|| format!("timeline {timeline}"), ToString::to_string)
    }
}

fn require_history_ends_at(history: &[HistoryEntry], timeline: u32) -> Result<(), String> {
    match history.last() {
        Some(entry) if entry.id == timeline => Ok(()),
        _ => Err(format!(
            "the lab did not see which node created timeline {timeline}, so histories can't be compared"
        )),
    }
}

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
    pub(crate) fn has_other_history_than(&self, node: &Node, from: &Node) -> bool {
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

worded! {
    /// How a node rejoined.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum RejoinedBy {
        /// It had nothing of its own and simply followed.
        Straight = "straight",
        /// By pg_rewind.
        Rewound = "rewound",
        /// By a new base backup.
        Rebuilt = "rebuilt",
    }
}

/// The result of a rejoin, and what happened to the node's own WAL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejoined {
    pub method: RejoinedBy,
    /// Why a quicker method wasn't used, if one was tried.
    pub fallback_reason: Option<String>,
    /// The node it follows.
    pub source: NodeName,
    /// Where the histories diverged, if they did.
    pub fork: Option<Lsn>,
    /// How far its own history went.
    pub end: Option<Lsn>,
    /// Rows that only it had, or why they could not be counted.
    pub discarded_rows: Result<WriteIds, String>,
    /// The other transactions that only it had. The model adds them from its count of the node's WAL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discarded_transactions: Option<TransactionCount>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history_entry(no: usize, id: u32, by: &str, fork: u64) -> HistoryEntry {
        HistoryEntry {
            index: no,
            id,
            by: by.parse().unwrap(),
            fork: (no > 0).then_some(Lsn(fork)),
        }
    }

    /// p began timeline 1; s1 and s2 each a timeline 2, off the same one; s2 a timeline 3; s3 a 4 off that of s1.
    fn history_entries() -> [HistoryEntry; 5] {
        [
            history_entry(0, 1, "p", 0),
            history_entry(1, 2, "s1", 90),
            history_entry(2, 2, "s2", 90),
            history_entry(3, 3, "s2", 200),
            history_entry(4, 4, "s3", 300),
        ]
    }

    fn pair(node: &[usize], source: &[usize]) -> HistoryPair {
        let line = |all: &[usize]| all.iter().map(|at| history_entries()[*at].clone()).collect();
        HistoryPair {
            node: line(node),
            source: line(source),
            via_upstream: Vec::new(),
        }
    }

    fn divergence(node: &[usize], source: &[usize]) -> Result<Divergence, String> {
        let number = |all: &[usize]| all.last().map_or(1, |at| history_entries()[*at].id);
        pair(node, source).divergence(number(node), number(source))
    }

    #[test]
    fn finds_the_divergence_point() {
        assert_eq!(divergence(&[0], &[0]), Ok(Divergence::Identical));
        assert_eq!(divergence(&[0, 2], &[0, 2]), Ok(Divergence::Identical));
        assert_eq!(divergence(&[0], &[0, 1]), Ok(Divergence::SourceSwitched(Some(Lsn(90)))));
        assert_eq!(
            divergence(&[0, 2], &[0, 2, 3]),
            Ok(Divergence::SourceSwitched(Some(Lsn(200))))
        );
        assert_eq!(divergence(&[0, 1], &[0]), Ok(Divergence::Diverged(Some(Lsn(90)))));
    }

    /// The same numbers in both, at the end or before it: `pg_rewind` takes the numbers for the histories.
    #[test]
    fn detects_timeline_id_collision_anywhere_in_history() {
        let two = "timeline 2 of s1 and timeline 2 of s2 are two histories with the same number";
        for (node, source) in [
            (&[0, 1][..], &[0, 2][..]),
            (&[0, 1], &[0, 2, 3]),
            (&[0, 1, 4], &[0, 2, 3]),
        ] {
            let why = divergence(node, source).unwrap_err();
            assert!(why.starts_with(two), "{why}");
        }
    }

    #[test]
    fn unknown_histories_are_not_compared() {
        let why = pair(&[0], &[0, 1]).divergence(2, 2).unwrap_err();
        assert_eq!(
            why,
            "the lab did not see which node created timeline 2, so histories can't be compared"
        );
        assert!(pair(&[], &[0]).divergence(1, 1).is_err() && pair(&[0], &[0]).divergence(1, 2).is_err());
        assert_eq!(pair(&[0, 1], &[0]).describe_timeline(2), "timeline 2 of s1");
        assert_eq!(pair(&[0], &[0]).describe_timeline(7), "timeline 7");
    }

    /// Killed right after it had followed its upstream to another timeline, before the next sample.
    #[test]
    fn history_is_inferred_from_upstream_without_a_sample() {
        let led = |node: &[usize], source: &[usize], by: &[usize]| HistoryPair {
            via_upstream: pair(by, &[]).node,
            ..pair(node, source)
        };
        assert_eq!(led(&[0], &[0, 2], &[0, 2]).divergence(2, 2), Ok(Divergence::Identical));
        assert_eq!(
            led(&[0], &[0, 2, 3], &[0, 2, 3]).divergence(2, 3),
            Ok(Divergence::SourceSwitched(Some(Lsn(200))))
        );
        assert_eq!(
            led(&[0], &[0, 2], &[0, 2]).divergence(1, 2),
            Ok(Divergence::SourceSwitched(Some(Lsn(90)))),
            "it had not moved"
        );

        assert!(
            led(&[0], &[0, 2], &[0, 1]).divergence(2, 2).is_err(),
            "it followed the other timeline 2"
        );
        assert!(
            led(&[0], &[0, 2], &[0]).divergence(2, 2).is_err(),
            "no upstream was on that timeline"
        );
    }
}
