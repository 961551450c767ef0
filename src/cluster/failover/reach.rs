//! How much of each timeline's WAL a history or a server has. Comparing that shows who may have writes that another
//! lacks, without reading a row.
//!
//! # Example
//!
//! p is killed at 0/900, and s1 is promoted at 0/500. Of timeline 1, p's history has `All` and s1's has `Until(0/500)`.
//! Of timeline 2, p's has `Nothing`. So each has WAL that the other lacks.

use replab_data::Lsn;

use crate::{Group, Node};

/// How much of one timeline's WAL there is. A greater value is more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    Nothing,
    Until(Lsn),
    All,
}

impl Reach {
    pub(crate) const UNTIL_UNKNOWN_FORK: Self = Self::Until(Lsn(0));
}

impl Group {
    /// How much of a timeline belongs to a history. Both are indexes into `timelines`. A fork that the lab doesn't know
    /// counts as the timeline's start.
    pub fn reach_of_history(&self, history: usize, timeline: usize) -> Reach {
        let ancestry = self.timeline_ancestry(history);
        let Some(position) = ancestry.iter().position(|index| *index == timeline) else {
            return Reach::Nothing;
        };

        let later = ancestry[position + 1..].iter().map(|index| self.timelines[*index].fork);
        later
            .min()
            .map_or(Reach::All, |fork| fork.map_or(Reach::UNTIL_UNKNOWN_FORK, Reach::Until))
    }

    /// How much of a timeline a server had at its last sample. None if its history is unknown.
    pub(crate) fn reach_of_node(&self, node: &Node, timeline: usize) -> Option<Reach> {
        let reach = self.reach_of_history(node.history?, timeline);
        Some(reach.min(Reach::Until(node.sample.as_ref()?.wal)))
    }

    /// The timelines of which a server is known to have more than this history has. It can't follow that history
    /// without losing that WAL.
    pub fn timelines_beyond<'a>(&'a self, node: &'a Node, history: usize) -> impl Iterator<Item = usize> + 'a {
        let ancestry = node.history.map_or_default(|own| self.timeline_ancestry(own));
        ancestry.into_iter().filter(move |timeline| {
            self.reach_of_node(node, *timeline) > Some(self.reach_of_history(history, *timeline))
        })
    }

    /// Whether a server is known to have WAL that the lab's primary will never have.
    pub fn has_wal_that_primary_lacks(&self, node: &Node) -> bool {
        let history = self.primary_node().and_then(|primary| primary.history);
        history.is_some_and(|history| self.timelines_beyond(node, history).next().is_some())
    }

    /// Whether a server may have writes that the lab's primary will never have. One that doesn't answer may have got
    /// further on its timeline than its last sample shows.
    pub fn may_have_writes_that_primary_lacks(&self, node: &Node) -> bool {
        let Some(primary) = self.primary_node().and_then(|primary| primary.history) else {
            return true;
        };
        let Some(own) = node.history else { return true };
        if !self.has_own_system_identifier(node) {
            return true;
        }

        let is_position_final = node.is_responding() && node.is_standby();
        self.has_wal_that_primary_lacks(node) || (own != primary && !is_position_final)
    }

    /// Whether a standby's replay ends exactly where the primary's history leaves its own.
    pub fn has_replayed_up_to_fork(&self, standby: &Node) -> bool {
        let histories = standby
            .history
            .zip(self.primary_node().and_then(|primary| primary.history));
        let fork = histories.and_then(|(own, primary)| self.fork_between(own, primary));
        fork.is_some() && standby.sample.as_ref().is_some_and(|sample| sample.replayed == fork)
    }

    /// Where two histories part; None if they are the same, or that isn't known.
    pub(crate) fn fork_between(&self, one: usize, other: usize) -> Option<Lsn> {
        let [one, other] = [one, other].map(|history| self.timeline_ancestry(history));
        let common = one.iter().zip(&other).take_while(|(a, b)| a == b).count();
        let next_timelines = [one.get(common), other.get(common)].into_iter().flatten();
        next_timelines.filter_map(|next| self.timelines.get(*next)?.fork).min()
    }
}
