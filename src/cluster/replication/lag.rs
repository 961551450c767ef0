//! Lag as the screen shows it: against the current primary, and without the heartbeat. Conditions and reports use
//! `status`, which compares each standby with its own upstream, as `pg_stat_replication` does.

use replab_data::Lsn;

use crate::failover::primary_change::PrimaryChange;
use crate::primaries::subscriptions::SubscriptionState;
use crate::replication::status::{LinkStatus, StandbyStatus};
use crate::{Cluster, Group, Model, Node};

/// Up to five heartbeats of 200 bytes may be in transit to a standby that is up to date.
const HEARTBEATS_IN_TRANSIT_BYTES: u64 = 1_024;

impl StandbyStatus {
    /// The position up to which it has the WAL on disk, replayed or not.
    pub fn received(&self) -> Option<Lsn> {
        self.stages[2].max(self.stages[3])
    }

    /// Bytes of WAL that it hasn't received; None if unknown.
    pub fn unreceived_bytes(&self) -> Option<u64> {
        Some(self.wal?.bytes_ahead_of(self.received()?))
    }
}

impl Model<'_> {
    /// [`Self::lag_of`] every node that has an upstream, and of the cluster's standbys that have lost theirs.
    pub fn lags(self) -> Vec<StandbyStatus> {
        let is_own_standby = |n: &Node| n.is_standby() && !n.is_restored && self.has_own_system_identifier(n);
        self.nodes
            .iter()
            .filter(|n| (n.upstream.is_some() && !n.is_primary()) || is_own_standby(n))
            .filter(|n| !self.is_just_promoted(n))
            .map(|n| self.lag_behind_primary(n))
            .collect()
    }

    /// How far a standby of a rival is behind the lab's primary is unknown, however well it keeps up with that rival.
    fn lag_behind_primary(self, node: &Node) -> StandbyStatus {
        let mut status = self.lag_of(node);
        if self.rival_followed_by(node).is_some() {
            status.behind = None;
            status.lag_us = None;
            status.idle = false;
        }
        status
    }

    /// A standby's status, with `wal`, `behind`, `lag_us` and `idle` relative to the primary. One that follows a second
    /// primary is compared with that.
    pub fn lag_of(self, node: &Node) -> StandbyStatus {
        let (mut status, streams) = self.status_against_primary(node, self.nodes.len());
        let is_paused = node.sample.as_ref().is_some_and(|s| s.replay_paused);
        let allowed = if self.heartbeat && !is_paused {
            HEARTBEATS_IN_TRANSIT_BYTES
        } else {
            0
        };
        status.idle = streams
            && status.behind.is_some_and(|bytes| bytes <= allowed)
            && self.only_heartbeat_is_written(self.upstream_of(node));
        if status.idle {
            status.wal = status.stages[3];
            status.behind = Some(0);
            status.lag_us = Some(0);
        }
        status
    }

    /// A standby's status relative to the primary, and whether every link from the primary to it is connected. `hops`
    /// limits the recursion in a cycle of upstreams.
    fn status_against_primary(self, node: &Node, hops: usize) -> (StandbyStatus, bool) {
        let mut status = self.standby_status(node);
        let is_connected = matches!(status.link, LinkStatus::Connected(_));
        let is_source = |up: &Node| self.primary.as_ref() == Some(&up.name) || up.accepts_writes();
        let upstream = self.upstream_of(node);
        if upstream.is_some_and(is_source) {
            return (status, is_connected);
        }

        let upstream_status = if let Some(upstream) = upstream
            && is_connected
            && hops > 0
        {
            let (upstream_status, streams) = self.status_against_primary(upstream, hops - 1);
            streams.then_some(upstream_status)
        } else {
            None
        };

        if let Some(above) = &upstream_status {
            // Servers are sampled at different moments, so the gaps of the links are added up: each is from one sample.
            status.wal = status
                .wal
                .zip(above.unreceived_bytes())
                .map(|(wal, bytes)| Lsn(wal.0.saturating_add(bytes)));
            status.lag_us = status
                .lag_us
                .map(|own| own.saturating_add(above.lags_us[1].unwrap_or(0)));
        } else {
            // Nothing of the primary arrives here: the node is never shown as up to date.
            let primary = self
                .primary_node()
                .filter(|p| p.is_responding() && self.can_follow(node, p));
            status.wal = primary
                .and_then(|p| p.sample.as_ref())
                .map(|s| s.wal)
                .filter(|w| Some(*w) > status.stages[3]);
            status.lag_us = match &node.sample {
                Some(sample) if node.is_responding() && status.wal.is_some() => sample.replay_age_us,
                _ => None,
            };
            status.lags_us = [None; 2];
        }

        status.behind = status
            .wal
            .zip(status.stages[3])
            .map(|(wal, replay)| wal.bytes_ahead_of(replay));
        (status, upstream_status.is_some())
    }

    /// While no primary runs: each standby against the one that has received the most WAL, by what each reports itself.
    /// `behind` is what it hasn't received, because a promotion replays the rest.
    pub fn lags_without_primary(self) -> Option<Vec<StandbyStatus>> {
        if !self.primary_node()?.is_down() || self.rival_primaries().next().is_some() {
            return None;
        }

        let sample_of = |status: &StandbyStatus| {
            let node = self
                .group
                .node(&status.name)
                .filter(|n| !self.has_diverged_from(n, self.primary_node()));
            node?.sample.as_ref()
        };
        let mut standbys = self.replication_status();
        let most = standbys.iter().filter_map(sample_of).map(|s| s.wal).max()?;

        for status in &mut standbys {
            let sample = sample_of(status);
            status.stages = sample.map_or([None; 4], |s| [None, None, Some(s.wal), s.replayed]);
            status.wal = sample.map(|_| most);
            status.behind = status.unreceived_bytes();
            status.lag_us = None;
            status.idle = false;
        }
        Some(standbys)
    }
}
