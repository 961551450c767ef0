//! Whom a standby follows, and whom it could follow.

use crate::failover::primary_change::PrimaryChange;
use crate::{Group, Model, Node};

impl Group {
    /// Whether the lab has made this node its primary since its last sample, which still shows a standby.
    pub fn is_just_promoted(&self, node: &Node) -> bool {
        let is_unsampled =
            |change: &PrimaryChange| change.new == node.name && node.sample_started_at() < Some(change.at);
        node.is_standby() && node.is_running() && self.last_promotion().is_some_and(is_unsampled)
    }

    /// The second primary from which a standby gets its WAL, directly or through other standbys.
    pub fn rival_followed_by(&self, standby: &Node) -> Option<&Node> {
        let upstreams = std::iter::successors(self.upstream_of(standby), |node| self.upstream_of(node));
        let source = upstreams.take(self.nodes.len()).find(|node| !node.is_standby())?;
        self.rival_primaries().find(|rival| rival.name == source.name)
    }
}

impl Model<'_> {
    /// Whether a standby has replayed nothing that the history of `source` lacks, as far as the lab knows.
    pub fn can_follow(self, node: &Node, source: &Node) -> bool {
        if self.has_diverged_from(node, Some(source)) {
            return false;
        }

        let history = self.history_of(source);
        let fork = history
            .iter()
            .skip_while(|entry| Some(entry.index) != node.history)
            .nth(1)
            .and_then(|e| e.fork);
        fork.is_none_or(|fork| node.sample.as_ref().is_none_or(|s| s.replayed.unwrap_or(s.wal) <= fork))
    }
}
