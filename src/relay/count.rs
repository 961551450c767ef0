//! Counts what has passed a relay.

use std::sync::Mutex;

use replab_data::lock_ignoring_poison;
use replab_data::network::links::DirectionTraffic;
use serde::{Deserialize, Serialize};

use crate::protocol::{Direction, WireActivity};

/// A snapshot of a relay's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayStats {
    /// From the connecting side to the upstream.
    pub up: DirectionTraffic,
    /// From the upstream to the connecting side.
    pub down: DirectionTraffic,
    /// How often bytes from the upstream followed bytes to it: a request and its response.
    pub round_trips: u64,
    /// Connections ever accepted.
    pub opened: u64,
    /// Connections open now.
    pub open: u64,
    /// Open connections with an unanswered request.
    pub waiting: u64,
}

impl RelayStats {
    /// Adds the totals from `before`, when an earlier helper process ran the relay. The connections of that time have
    /// ended.
    pub(super) fn plus_earlier_totals(self, before: &Self) -> Self {
        Self {
            up: sum(self.up, before.up),
            down: sum(self.down, before.down),
            round_trips: self.round_trips + before.round_trips,
            opened: self.opened + before.opened,
            ..self
        }
    }
}

/// The running counts of one relay.
#[derive(Debug)]
pub(super) struct TrafficCounters(Mutex<RelayStats>);

impl Default for TrafficCounters {
    fn default() -> Self {
        let nothing = DirectionTraffic {
            bytes: 0,
            messages: Some(0),
        };
        Self(Mutex::new(RelayStats {
            up: nothing,
            down: nothing,
            ..RelayStats::default()
        }))
    }
}

impl TrafficCounters {
    pub(super) fn snapshot(&self) -> RelayStats {
        *lock_ignoring_poison(&self.0)
    }

    /// Takes over the counts of a relay in the helper.
    pub(super) fn set(&self, stats: RelayStats) {
        *lock_ignoring_poison(&self.0) = stats;
    }

    /// Counts a connection as open until the result is dropped.
    pub(super) fn track_open_connection(&self) -> OpenGuard<'_> {
        let mut counts = lock_ignoring_poison(&self.0);
        counts.opened += 1;
        counts.open += 1;
        OpenGuard(self)
    }

    /// Counts bytes that were forwarded, with what they mean in the protocol.
    pub(super) fn record(&self, direction: Direction, bytes: usize, activity: WireActivity) {
        let mut counts = lock_ignoring_poison(&self.0);
        let passed = if direction == Direction::Up {
            &mut counts.up
        } else {
            &mut counts.down
        };

        let added = DirectionTraffic {
            bytes: bytes as u64,
            messages: activity.messages,
        };
        *passed = sum(*passed, added);

        if activity.starts_request {
            counts.waiting += 1;
        }
        if activity.completes_round_trip {
            counts.round_trips += 1;
            counts.waiting -= 1;
        }
    }

    /// Records that a connection closed with a request unanswered.
    pub(super) fn abandon_request(&self) {
        lock_ignoring_poison(&self.0).waiting -= 1;
    }
}

pub(super) struct OpenGuard<'a>(&'a TrafficCounters);

impl Drop for OpenGuard<'_> {
    fn drop(&mut self) {
        lock_ignoring_poison(&self.0.0).open -= 1;
    }
}

fn sum(a: DirectionTraffic, b: DirectionTraffic) -> DirectionTraffic {
    DirectionTraffic {
        bytes: a.bytes + b.bytes,
        messages: a.messages.zip(b.messages).map(|(a, b)| a + b),
    }
}
