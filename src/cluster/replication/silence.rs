//! When a standby that PostgreSQL still lists counts as silent. The heartbeat makes a working one reply all the time.

use replab_data::network::links::DirectionFaults;
use replab_data::nodes::sample::SenderRow;

use crate::{LabStage, Model, Node};

/// A standby that hasn't replied for this long, while the heartbeat makes it reply every 100 ms, is silent.
pub(crate) const SILENT_US: i64 = 500_000;

/// The heartbeat must have run for this long before silence means anything.
pub(crate) const HEARTBEAT_WARMUP_MS: u64 = 1_500;

/// For this long after replab was stalled, links that broke meanwhile aren't reported: standbys try again every half
/// second.
const STALL_GRACE_MS: u64 = 3_000;

impl Model<'_> {
    /// Whether a reply is overdue: with a heartbeat, for WAL that isn't confirmed; else the regular status reply.
    pub(crate) fn is_silent(self, upstream: &Node, row: &SenderRow) -> bool {
        let Some(age) = row.reply_age_us else { return false };
        let has_unconfirmed_wal = upstream.sample.as_ref().is_some_and(|s| row.write < Some(s.wal));
        let age = self.silence_us(age, upstream);
        let standby = self.node_of_sender(upstream, row);
        let [down, back] = standby.map_or_default(|node| self.link_faults(upstream, node));

        // The time that a reply spends in transit, over a slow or a long link, isn't silence.
        let round_trip_us = standby.map_or(0, |node| {
            self.shared.regions.node_round_trip_us(&upstream.name, &node.name)
        });
        let delay = |faults: DirectionFaults| faults.slow.map_or(0, |slow| slow.delay_us + slow.jitter_us);
        let age = age.saturating_sub((round_trip_us + delay(down) + delay(back)) as i64);

        // Behind a cut silence means something without a heartbeat, too: no reply arrives, or no WAL to confirm.
        let cut = back.cut || (down.cut && has_unconfirmed_wal);

        // Behind a throttle, the WAL to confirm may be in transit for any time.
        let throttled = down.rate.is_some() || back.rate.is_some();
        // A standby replies only to a complete message, and that may take longer than any reply is due.
        let is_receiving = standby.is_some_and(|node| node.is_responding() && node.receiver().is_some());
        if throttled && is_receiving && !down.blocks() && !back.blocks() {
            return false;
        }

        let is_late = age > self.shared.extended(SILENT_US as u64) as i64;
        let has_missed_regular_reply = age > self.reply_due_us(upstream, standby);
        // A cut explains the silence, so an overloaded machine gets no more time.
        let is_silent_behind_cut = cut && age > SILENT_US;
        let has_missed_heartbeat = is_late && has_unconfirmed_wal && !throttled && self.has_heartbeat(upstream);
        has_missed_regular_reply || is_silent_behind_cut || has_missed_heartbeat
    }

    /// When a receiver's regular reply is overdue. It comes at least once in its own `wal_receiver_status_interval`,
    /// unless that is 0. A receiver that isn't a standby of the lab is taken to have its upstream's setting.
    pub(crate) fn reply_due_us(self, upstream: &Node, standby: Option<&Node>) -> i64 {
        let sample = standby.unwrap_or(upstream).sample.as_ref();
        match sample.map_or(10_000, |sample| sample.settings.wal_receiver_status_interval_ms) {
            0 => i64::MAX,
            interval_ms => (interval_ms + self.shared.extended(1_000)) as i64 * 1_000,
        }
    }

    /// The part of a silence reported by this node that came after replab itself was last stalled.
    pub(crate) fn silence_us(self, age_us: i64, reported_by: &Node) -> i64 {
        let Some(stalled_at) = self.shared.stall_ended_at else {
            return age_us;
        };
        let since = reported_by.sampled_at.unwrap_or(self.shared.now).us_since(stalled_at);
        age_us.min(i64::try_from(since).unwrap_or(i64::MAX))
    }

    /// Whether replab was stalled a moment ago: what broke meanwhile has had no time to recover.
    pub fn replab_recently_stalled(self) -> bool {
        self.shared
            .stall_ended_at
            .is_some_and(|stalled_at| self.shared.now.ms_since(stalled_at) < STALL_GRACE_MS)
    }

    /// How old the last message between two nodes may be before that means something: `SILENT_US` and the round trip.
    pub(crate) fn silence_threshold_us(self, a: &Node, b: &Node) -> i64 {
        SILENT_US + self.shared.regions.node_round_trip_us(&a.name, &b.name) as i64
    }

    /// The faults of a standby's link: down from its upstream, and back.
    pub(crate) fn link_faults(self, upstream: &Node, standby: &Node) -> [DirectionFaults; 2] {
        self.shared
            .links
            .faults_in_both_directions(&upstream.name.clone().into(), &standby.name.clone().into())
    }

    /// Whether the heartbeat has reached a node for long enough that silence behind it means something.
    pub(crate) fn has_heartbeat(self, node: &Node) -> bool {
        let warm =
            self.shared.stage == LabStage::Live && self.shared.now.ms_since(self.heartbeat_since) > HEARTBEAT_WARMUP_MS;
        self.heartbeat && warm && self.heartbeat_reaches(node)
    }

    /// Whether the heartbeat reaches a node, and so its standbys: it is written on the primary and goes down
    /// the cascade only as far as links carry. Behind a cut, or on another primary, a healthy standby is quiet.
    fn heartbeat_reaches(self, node: &Node) -> bool {
        let mut at = node;
        for _ in 0..self.nodes.len() {
            // A server that doesn't run passes nothing on, and its rows are old.
            if !at.is_running() {
                return false;
            }
            if self.primary.as_ref() == Some(&at.name) {
                return true;
            }
            if at.is_primary() {
                return false;
            }
            let Some(up) = self.upstream_of(at) else {
                return false;
            };

            let row = self.sender_of(up, at).row();
            // By age alone: `is_silent` would recurse forever in a cycle of nodes.
            let carries = row.is_some_and(|r| {
                r.reply_age_us
                    .is_none_or(|age| age <= self.silence_threshold_us(up, at))
            });
            if !carries || self.faults_in_effect(&up.name, &at.name).cut {
                return false;
            }
            at = up;
        }
        false
    }
}
