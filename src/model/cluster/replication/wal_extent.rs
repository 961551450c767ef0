//! How much WAL each server has, in positions that can be compared with the primary's.

use crate::cluster::replication::status::{LinkStatus, StandbyStatus};
use crate::{Lsn, Model, Node};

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

impl Model<'_> {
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
        Some(WalExtent {
            end: sample.wal,
            replayed: sample.replayed.unwrap_or(sample.wal),
            fork: self.fork_from_primary(node),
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

        let end = primary.sample.as_ref()?.wal.0;
        Some(WalExtent {
            end: Lsn(end.saturating_sub(status.unreceived_bytes()?)),
            replayed: Lsn(end.saturating_sub(status.behind?)),
            fork: None,
        })
    }

    /// The end of the WAL that others are known to have from a primary that no longer answers. Their samples are newer.
    fn wal_passed_on_by(self, primary: &Node) -> Lsn {
        if primary.is_responding() {
            return Lsn::default();
        }

        let is_its_standby = |node: &&Node| node.is_standby() && node.history == primary.history;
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
        self.fork_between(node.history?, self.primary_node()?.history?)
    }
}
