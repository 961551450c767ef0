//! Lag as the screen shows it: against the current primary, and without the heartbeat. Conditions and reports use
//! `status`, which compares each standby with its own upstream, as `pg_stat_replication` does.
//!
//! In the cascade p → s1 → s2, `pg_stat_replication` on s1 may show no lag for s2 while s1 is 2 MB behind p. Here s2
//! is 2 MB behind too. If s1 is cut off, s2 is compared with p's position directly.

use replab_data::Lsn;

use crate::replication::status::{LinkStatus, StagePositions, StandbyStatus};
use crate::{Model, Node};

/// Up to five heartbeats of 200 bytes may be in transit to a standby that is up to date.
const HEARTBEATS_IN_TRANSIT_BYTES: u64 = 1_024;

/// A standby's status relative to the primary at the top of its cascade.
struct PathToPrimary {
    status: StandbyStatus,
    /// Whether every link from that primary to the standby is connected.
    is_unbroken: bool,
}

impl StandbyStatus {
    /// The position up to which it has the WAL on disk, replayed or not.
    pub fn received(&self) -> Option<Lsn> {
        self.stages.flushed.max(self.stages.replayed)
    }

    /// Bytes of WAL that it hasn't received; None if unknown.
    pub fn unreceived_bytes(&self) -> Option<u64> {
        Some(self.wal?.bytes_ahead_of(self.received()?))
    }

    /// Servers are sampled at different moments, so their positions can't be subtracted. Each link's gap is from one
    /// sample, though. `wal` therefore becomes the upstream's position plus what the upstream lacks.
    fn add_lag_of_upstream(&mut self, upstream: &Self) {
        let upstream_wal_and_gap = self.wal.zip(upstream.unreceived_bytes());
        self.wal = upstream_wal_and_gap.map(|(wal, gap)| Lsn(wal.0.saturating_add(gap)));
        let upstream_lag_us = upstream.flush_lag_us.unwrap_or(0);
        self.lag_us = self.lag_us.map(|own| own.saturating_add(upstream_lag_us));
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
            .map(|n| self.lag_behind_labs_primary(n))
            .collect()
    }

    /// How far a standby of a rival is behind the lab's primary is unknown, however well it keeps up with that rival.
    fn lag_behind_labs_primary(self, node: &Node) -> StandbyStatus {
        let mut status = self.lag_of(node);
        if self.rival_followed_by(node).is_some() {
            status.behind = None;
            status.lag_us = None;
            status.idle = false;
        }
        status
    }

    /// A standby's status, with `wal`, `behind`, `lag_us` and `idle` relative to the primary from which its WAL comes.
    /// In a split brain, that may be the rival.
    pub fn lag_of(self, node: &Node) -> StandbyStatus {
        let PathToPrimary {
            mut status,
            is_unbroken,
        } = self.path_to_primary(node, self.nodes.len());
        let is_paused = node.sample.as_ref().is_some_and(|s| s.replay_paused);
        let in_transit = if self.heartbeat && !is_paused {
            HEARTBEATS_IN_TRANSIT_BYTES
        } else {
            0
        };

        status.idle = is_unbroken
            && status.behind.is_some_and(|bytes| bytes <= in_transit)
            && self.only_heartbeat_is_written(self.upstream_of(node));
        if status.idle {
            status.wal = status.stages.replayed;
            status.behind = Some(0);
            status.lag_us = Some(0);
        }
        status
    }

    /// Follows a standby's upstreams. `hops` limits the recursion if they form a cycle.
    fn path_to_primary(self, node: &Node, hops: usize) -> PathToPrimary {
        let mut status = self.standby_status(node);
        let is_connected = matches!(status.link, LinkStatus::Connected(_));
        let is_primary = |up: &Node| self.primary.as_ref() == Some(&up.name) || up.accepts_writes();
        let upstream = self.upstream_of(node);
        if upstream.is_some_and(is_primary) {
            return PathToPrimary {
                status,
                is_unbroken: is_connected,
            };
        }

        let upstream_path = match upstream {
            Some(upstream) if is_connected && hops > 0 => {
                let path = self.path_to_primary(upstream, hops - 1);
                path.is_unbroken.then_some(path)
            }
            _ => None,
        };
        match &upstream_path {
            Some(path) => status.add_lag_of_upstream(&path.status),
            None => self.compare_cut_off_standby(node, &mut status),
        }

        let positions = status.wal.zip(status.stages.replayed);
        status.behind = positions.map(|(wal, replayed)| wal.bytes_ahead_of(replayed));
        PathToPrimary {
            status,
            is_unbroken: upstream_path.is_some(),
        }
    }

    /// No WAL of the primary arrives at this standby. It is either behind or unknown, but never up to date.
    fn compare_cut_off_standby(self, node: &Node, status: &mut StandbyStatus) {
        let primary = self
            .primary_node()
            .filter(|primary| primary.is_responding() && self.can_follow(node, primary));
        let primary_wal = primary.and_then(|primary| Some(primary.sample.as_ref()?.wal));

        status.wal = primary_wal.filter(|wal| status.stages.replayed.is_none_or(|replayed| *wal > replayed));
        status.lag_us = match &node.sample {
            Some(sample) if node.is_responding() && status.wal.is_some() => sample.replay_age_us,
            _ => None,
        };
        status.write_lag_us = None;
        status.flush_lag_us = None;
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
            status.stages = StagePositions {
                flushed: sample.map(|s| s.wal),
                replayed: sample.and_then(|s| s.replayed),
                ..StagePositions::default()
            };
            status.wal = sample.map(|_| most);
            status.behind = status.unreceived_bytes();
            status.lag_us = None;
            status.idle = false;
        }
        Some(standbys)
    }
}
