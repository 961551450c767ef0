//! How much WAL each server has, in positions that can be compared with the primary's.

use replab_data::Lsn;

use crate::replication::status::{LinkStatus, StandbyStatus};
use crate::{Model, Node};

/// The end of a server's WAL. For one that doesn't answer, this is what it is known to have had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalExtent {
    /// The end of what it has on its disk.
    pub end: Lsn,
    /// The end of what it has replayed; for a primary, the same as `end`.
    pub replayed: Lsn,
    /// Where the primary's history leaves this server's. Its WAL beyond that point isn't on the primary.
    pub fork: Option<Lsn>,
}

impl WalExtent {
    /// Bytes of its WAL that the primary will never have.
    pub fn bytes_beyond_fork(&self) -> u64 {
        self.fork.map_or(0, |fork| self.end.bytes_ahead_of(fork))
    }
}

impl Node {
    /// The WAL that this standby had by its own account when the primary was last sampled. Over a slow link, that is
    /// more than the primary has heard of.
    pub(super) fn position_when_sampling(&self, primary: &Self) -> Option<Lsn> {
        if self.sampled_at <= primary.sampled_at {
            return Some(self.sample.as_ref()?.wal);
        }
        Some(self.previous_position?.wal)
    }
}

impl Model<'_> {
    /// Bytes of the primary's WAL that a standby hasn't replayed, as its bar shows them. Unlike `status.behind`, this
    /// leaves out the WAL whose confirmation is still on its way back.
    pub fn bytes_behind(self, status: &StandbyStatus) -> Option<u64> {
        let reported = status.behind?;
        let primary = self.primary_node()?.sample.as_ref()?;
        match self.extent_by_lag(self.node(&status.name)?, status) {
            Some(extent) => Some(primary.wal.bytes_ahead_of(extent.replayed)),
            None => Some(reported),
        }
    }

    /// None for a node that was never sampled, or that belongs to another cluster. `status` is its [`Self::lag_of`].
    pub fn wal_extent(self, node: &Node, status: Option<&StandbyStatus>) -> Option<WalExtent> {
        let sample = node.sample.as_ref()?;
        if !self.has_own_system_identifier(node) {
            return None;
        }
        if let Some(extent) = status.and_then(|status| self.extent_by_lag(node, status)) {
            return Some(extent);
        }

        if node.is_primary() {
            let end = sample.wal.max(self.wal_passed_on_by(node));
            return Some(WalExtent {
                end,
                replayed: end,
                fork: self.fork_from_primary(node),
            });
        }

        // The primary's sample may be older than this one, but a standby that streams its WAL has no more than it.
        let fork = self.fork_from_primary(node);
        let is_connected =
            status.is_some_and(|status| matches!(status.link, LinkStatus::Connected(_) | LinkStatus::Unseen));
        let primary = self.primary_node().filter(|primary| primary.is_responding());
        let end = match primary.and_then(|primary| primary.sample.as_ref()) {
            Some(newest) if is_connected && fork.is_none() => sample.wal.min(newest.wal),
            _ => sample.wal,
        };
        Some(WalExtent {
            end,
            replayed: sample.replayed.unwrap_or(end).min(end),
            fork,
        })
    }

    /// The extent of a standby that streams the primary's WAL. Its lag is from one moment, whereas the samples of two
    /// servers are not.
    fn extent_by_lag(self, node: &Node, status: &StandbyStatus) -> Option<WalExtent> {
        let primary = self.primary_node().filter(|primary| primary.is_responding())?;
        let upstreams = std::iter::successors(self.upstream_of(node), |up| self.upstream_of(up));
        let is_fed_by_primary = upstreams.take(self.nodes.len()).any(|up| up.name == primary.name);
        if !is_fed_by_primary || !matches!(status.link, LinkStatus::Connected(_)) {
            return None;
        }

        let newest = primary.sample.as_ref()?.wal;
        let mut end = Lsn(newest.0.saturating_sub(status.unreceived_bytes()?));
        let mut replayed = Lsn(newest.0.saturating_sub(status.behind?));

        if let Some((sample, position)) = node.sample.as_ref().zip(node.position_when_sampling(primary)) {
            let position = position.min(sample.wal).min(newest);
            end = end.max(position);
            replayed = replayed.max(position.min(sample.replayed.unwrap_or_default()));
        }

        // The samples of a cascade are from different moments, but no standby has more than its upstream.
        if let Some(upstream) = self.upstream_of(node).filter(|up| up.name != primary.name)
            && let Some(above) = self.extent_by_lag(upstream, &self.lag_of(upstream))
        {
            end = end.min(above.end);
        }

        Some(WalExtent {
            end,
            replayed: replayed.min(end),
            fork: None,
        })
    }

    /// The end of the WAL that others are known to have from a primary that no longer answers. Their samples are newer.
    fn wal_passed_on_by(self, primary: &Node) -> Lsn {
        if primary.is_responding() {
            return Lsn::default();
        }

        let is_its_standby = |node: &&Node| {
            node.is_standby() && node.history == primary.history && !self.may_have_left_its_history(node)
        };
        let standbys = self.nodes.iter().filter(is_its_standby);
        let positions = standbys.filter_map(|node| Some(node.sample.as_ref()?.wal));

        let children = self
            .timelines
            .iter()
            .filter(|child| child.parent_index == primary.history);
        let forks = children.filter_map(|child| child.fork);
        positions.chain(forks).max().unwrap_or_default()
    }

    /// Where the histories of a node and the primary part; None if they have the same one, or that isn't known.
    fn fork_from_primary(self, node: &Node) -> Option<Lsn> {
        if self.may_have_left_its_history(node) {
            return None;
        }
        self.fork_between(node.history?, self.primary_node()?.history?)
    }

    /// Whether a standby's position may be on the next timeline already. The lab only learns that it was repointed when
    /// the handover ends. After a switchover, the old timeline has no WAL beyond the fork.
    fn may_have_left_its_history(self, node: &Node) -> bool {
        let Some((history, sample)) = node.history.zip(node.sample.as_ref()) else {
            return false;
        };
        let is_on_later_timeline = self.timelines.get(history).is_some_and(|own| own.id < sample.timeline);
        let is_switched_over = self.last_promotion().is_some_and(|change| {
            let is_left = change.old_history == Some(history) && self.is_lossless_switchover(change);
            is_left && self.rival_primaries().next().is_none() && !self.loss_of(change).is_lost()
        });
        node.is_standby() && (is_on_later_timeline || is_switched_over)
    }
}
