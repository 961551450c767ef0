//! How each standby replicates from its upstream. Streaming, last known, disconnected and
//! unreachable are different things, idle isn't lag, and old values carry their age.

use replab_data::nodes::sample::{ReceiverRow, SenderRow};
use replab_data::terms::{Stream, SyncState};
use replab_data::{Lsn, NodeName};

use crate::replication::wal_senders::{SenderMatch, has_name};
use crate::{Model, Node};

/// More WAL than this, in bytes a second, isn't the heartbeat alone. A beat is an update in place and its commit, 200
/// bytes in the shipped recordings, so ten beats are 2 kB; the rest is a margin for locks of its row, running-xacts
/// records and a late sample.
const HEARTBEAT_BYTES: u64 = 8 * 1024;

/// What is known of a standby's connection to its upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkStatus {
    /// Connected and answering.
    Connected(Stream),
    /// PostgreSQL still lists it, but it doesn't answer any more, or the upstream itself doesn't: this is the last
    /// known state.
    LastKnown {
        /// State of the stream then.
        state: Stream,
        /// Age of that knowledge in milliseconds.
        ms: u64,
    },
    /// The upstream answers and doesn't list it, or the standby itself reports that its connection is gone.
    Disconnected,
    /// Its history has diverged from its upstream's: it keeps reconnecting, but can't follow.
    Forked,
    /// The upstream has never answered, or the standby streams from a server that the lab doesn't know.
    Unseen,
}

/// How far the WAL has come on its way to a standby.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StagePositions {
    pub sent: Option<Lsn>,
    pub written: Option<Lsn>,
    pub flushed: Option<Lsn>,
    pub replayed: Option<Lsn>,
}

impl StagePositions {
    pub fn in_order(self) -> [Option<Lsn>; 4] {
        [self.sent, self.written, self.flushed, self.replayed]
    }
}

/// The replication status of one standby.
#[derive(Clone, Debug, PartialEq)]
pub struct StandbyStatus {
    pub name: NodeName,
    pub upstream: Option<NodeName>,
    pub link: LinkStatus,
    /// Its `sync_state` on the upstream; None if not connected.
    pub sync_state: Option<SyncState>,
    /// The upstream's WAL position; None if the standby's can't be compared with it.
    pub wal: Option<Lsn>,
    pub stages: StagePositions,
    /// Bytes that replay is behind the upstream; None if unknown.
    pub behind: Option<u64>,
    /// Microseconds that replay is behind: 0 if nothing is behind, None if unknown.
    pub lag_us: Option<i64>,
    pub write_lag_us: Option<i64>,
    pub flush_lag_us: Option<i64>,
    /// Nothing but the heartbeat is written, and nothing is behind.
    pub idle: bool,
    /// It isn't connected, and gets its WAL from an archive.
    pub from_archive: bool,
}

impl Model<'_> {
    /// The replication status of every standby.
    pub fn replication_status(self) -> Vec<StandbyStatus> {
        self.replication_status_of(|_| true)
    }

    /// The replication status of the standbys that are `wanted`.
    pub fn replication_status_of(self, wanted: impl Fn(&Node) -> bool) -> Vec<StandbyStatus> {
        let is_standby = |n: &&Node| (n.upstream.is_some() && !n.is_primary()) || n.source().is_some();
        self.nodes
            .iter()
            .filter(is_standby)
            .filter(|n| wanted(n))
            .map(|n| self.standby_status(n))
            .collect()
    }

    /// The status of one standby.
    pub fn standby_status(self, node: &Node) -> StandbyStatus {
        let upstream = self.upstream_of(node);
        let sender = upstream.map_or(SenderMatch::None, |u| self.sender_of(u, node));
        let row = sender.row();
        let link = match (upstream, node.receiver()) {
            (Some(up), Some(receiver)) if sender == SenderMatch::Ambiguous && !self.has_diverged(node) => {
                self.link_status_from_receiver(node, up, receiver)
            }
            _ => self.upstream_link_status(node, upstream, row),
        };

        // Positions in two histories can't be compared, whether the node runs or not.
        let identifier = |n: &Node| n.sample.as_ref().map(|s| s.system_identifier);
        let is_other_cluster = |up: &Node| node.source().is_some() && identifier(node) != identifier(up);
        let one_history =
            |up: &Node| !self.has_diverged(node) && !is_other_cluster(up) && self.are_lsns_comparable(node, up);
        let compared = upstream.filter(|up| one_history(up) && positions_are_comparable(up, &link));
        let wal = compared.and_then(|up| up.sample.as_ref()).map(|s| s.wal);
        let is_listed = matches!(link, LinkStatus::Connected(_) | LinkStatus::LastKnown { .. });
        let listed = if is_listed { row } else { None };

        let stages = match (listed, &node.sample) {
            (Some(row), _) => StagePositions {
                sent: row.sent,
                written: row.write,
                flushed: row.flush,
                replayed: row.replay,
            },
            // A standby that isn't connected has no row upstream: what it reports itself is the best there is.
            (None, Some(sample)) => StagePositions {
                flushed: sample.flushed,
                replayed: sample.replayed,
                ..StagePositions::default()
            },
            (None, None) => StagePositions::default(),
        };
        let behind = wal.zip(stages.replayed).map(|(w, replay)| w.bytes_ahead_of(replay));

        let fresh = matches!(link, LinkStatus::Connected(_));
        let stage_lag_us = |position: Option<Lsn>, reported_us: Option<i64>| {
            if !fresh {
                None
            } else if wal.is_some() && wal == position {
                Some(0)
            } else {
                reported_us
            }
        };

        StandbyStatus {
            name: node.name.clone(),
            upstream: node.upstream.clone(),
            sync_state: listed.map(|r| r.sync_state),
            wal,
            stages,
            lag_us: replay_lag_us(behind, row, fresh, node),
            write_lag_us: stage_lag_us(stages.written, row.and_then(|r| r.write_lag_us)),
            flush_lag_us: stage_lag_us(stages.flushed, row.and_then(|r| r.flush_lag_us)),
            idle: fresh && behind == Some(0) && self.only_heartbeat_is_written(upstream),
            from_archive: link == LinkStatus::Disconnected && self.is_fetching_from_archive(node),
            behind,
            link,
        }
    }

    /// Whether only the heartbeat is written: nothing by the lab's writer nor, as the growth of the WAL shows, by other
    /// programs.
    pub fn only_heartbeat_is_written(self, upstream: Option<&Node>) -> bool {
        // Both of the last two rates must be high: a checkpoint or autovacuum writes some ten pages at once (68 kB were
        // measured), but not in every sample.
        let is_written = |node: &Node| node.wal_rates.iter().all(|rate| *rate > HEARTBEAT_BYTES);
        self.writer.pulse.commits == 0 && !upstream.into_iter().chain(self.primary_node()).any(is_written)
    }

    fn upstream_link_status(self, node: &Node, upstream: Option<&Node>, row: Option<&SenderRow>) -> LinkStatus {
        let Some(upstream) = upstream else {
            let streams = node.source().is_some()
                && node.is_responding()
                && node.receiver().is_some_and(|r| r.status == Stream::Streaming);
            return if streams {
                LinkStatus::Unseen
            } else {
                LinkStatus::Disconnected
            };
        };

        let Some(sampled_at) = upstream.sampled_at else {
            return LinkStatus::Unseen;
        };

        let last_known = |row: &SenderRow, ms: u64| LinkStatus::LastKnown { state: row.state, ms };
        let since_last_reply_ms = |row: &SenderRow| {
            let age_when_sampled = row.reply_age_us.unwrap_or(0).unsigned_abs() / 1_000;
            age_when_sampled + self.shared.now.ms_since(sampled_at)
        };
        match row {
            _ if self.has_diverged(node) && node.is_running() => LinkStatus::Forked,
            Some(_) if !upstream.is_responding() && has_lost_upstream(node, upstream) => LinkStatus::Disconnected,
            Some(row) if !upstream.is_responding() => last_known(row, since_last_reply_ms(row)),
            Some(row) if node.is_frozen() => last_known(row, self.shared.now.ms_since(node.state_since)),
            // A connection that is only starting has nothing to reply to yet.
            Some(row) if row.state != Stream::Startup && self.is_silent(upstream, row) => {
                last_known(row, since_last_reply_ms(row))
            }
            Some(row) => LinkStatus::Connected(row.state),
            None => LinkStatus::Disconnected,
        }
    }

    /// The link as the standby itself reports it, as far as it can know: for when its WAL sender can't be distinguished
    /// from others.
    fn link_status_from_receiver(self, node: &Node, upstream: &Node, receiver: &ReceiverRow) -> LinkStatus {
        let last_known = |ms| LinkStatus::LastKnown {
            state: receiver.status,
            ms,
        };
        if node.is_down() {
            return LinkStatus::Disconnected;
        }
        if let Some(ms) = self.stale_sample_age_ms(node).max(self.stale_sample_age_ms(upstream)) {
            return last_known(ms);
        }

        // Behind a cut the node hears nothing, or its upstream hears nothing of it: then its WAL sender is the most
        // silent one.
        let [down, back] = self.link_faults(upstream, node);
        let reply_ages_us = upstream
            .senders()
            .filter(|row| has_name(row, node.application_name()))
            .filter_map(|r| r.reply_age_us);
        let upstream_silent_us = if down.cut { receiver.last_msg_age_us } else { None };
        let standby_silent_us = if back.cut { reply_ages_us.max() } else { None };
        let silent_us = upstream_silent_us.max(standby_silent_us).unwrap_or(0);

        if silent_us > self.silence_threshold_us(upstream, node) {
            last_known(silent_us.unsigned_abs() / 1_000)
        } else {
            LinkStatus::Connected(receiver.status)
        }
    }

    /// Age in milliseconds of what is known of a node; None if it is fresh.
    pub fn stale_sample_age_ms(self, node: &Node) -> Option<u64> {
        (!node.is_responding()).then(|| self.shared.now.ms_since(node.sampled_at.unwrap_or(node.state_since)))
    }
}

/// Whether a standby's position and the last known one of its upstream are equally old. How far a server got before it
/// ended isn't known.
fn positions_are_comparable(upstream: &Node, link: &LinkStatus) -> bool {
    match link {
        LinkStatus::Connected(_) => true,
        LinkStatus::LastKnown { .. } => !upstream.is_down(),
        LinkStatus::Disconnected => upstream.is_responding(),
        LinkStatus::Forked | LinkStatus::Unseen => false,
    }
}

/// Whether both servers are down, or the standby has reported no WAL receiver since its upstream last answered. A
/// standby notices its upstream's death at once, but neither a freeze nor a cut link. Its report still counts if it
/// goes down later.
fn has_lost_upstream(node: &Node, upstream: &Node) -> bool {
    let has_reported = node.sampled_at > upstream.sampled_at && node.is_standby() && node.receiver().is_none();
    has_reported || (node.is_down() && upstream.is_down())
}

/// `replay_lag` keeps its last value once idle (`docs/reference/facts.md`, "Lag and detection"), so it counts only while bytes
/// are behind. If the standby doesn't answer its upstream, the lag in time isn't known; if it isn't connected, the age
/// of its last replayed commit counts.
fn replay_lag_us(bytes_behind: Option<u64>, row: Option<&SenderRow>, fresh: bool, node: &Node) -> Option<i64> {
    let replay_age_us = || match &node.sample {
        Some(sample) if node.is_responding() => sample.replay_age_us,
        _ => None,
    };
    match (bytes_behind?, row) {
        (0, Some(_)) if fresh => Some(0),
        (_, Some(row)) if fresh => row.replay_lag_us.or_else(replay_age_us),
        (_, Some(_)) => None,
        (_, None) => replay_age_us(),
    }
}
