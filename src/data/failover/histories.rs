//! The timelines of two servers side by side: where they fork, and how one was rejoined to the other.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::failover::transactions::TransactionCount;
use crate::work::write_ids::WriteIds;
use crate::{Lsn, NodeName, worded};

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
    pub fn branch_before_fork(&self) -> Option<&HistoryEntry> {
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
