//! Counts what has passed a relay.

use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use crate::model::network::links::Passed;
use crate::relay::locked;
use crate::relay::talk::{Direction, Heard};

/// A snapshot of a relay's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// From the connecting side to the upstream.
    pub up: Passed,
    /// From the upstream to the connecting side.
    pub down: Passed,
    /// How often bytes from the upstream followed bytes to it: a request and its response.
    pub round_trips: u64,
    /// Connections ever accepted.
    pub opened: u64,
    /// Connections open now.
    pub open: u64,
    /// Open connections with an unanswered request.
    pub waiting: u64,
}

impl Reading {
    /// Adds the counts from `before`, when another helper ran the relay. The connections of that time have ended.
    pub(super) fn after(self, before: &Self) -> Self {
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
pub(super) struct Counts(Mutex<Reading>);

impl Default for Counts {
    fn default() -> Self {
        let nothing = Passed { bytes: 0, messages: Some(0) };
        Self(Mutex::new(Reading { up: nothing, down: nothing, ..Reading::default() }))
    }
}

impl Counts {
    pub(super) fn reading(&self) -> Reading {
        *locked(&self.0)
    }

    /// Takes over the counts of a relay in the helper.
    pub(super) fn set(&self, reading: Reading) {
        *locked(&self.0) = reading;
    }

    /// Counts a connection as open until the result is dropped.
    pub(super) fn open(&self) -> Open<'_> {
        let mut counts = locked(&self.0);
        counts.opened += 1;
        counts.open += 1;
        Open(self)
    }

    pub(super) fn passed(&self, direction: Direction, bytes: usize, heard: Heard) {
        let mut counts = locked(&self.0);
        let passed = if direction == Direction::Up { &mut counts.up } else { &mut counts.down };
        *passed = sum(*passed, Passed { bytes: bytes as u64, messages: heard.messages });
        counts.round_trips += u64::from(heard.turn);
        counts.waiting = counts.waiting + u64::from(heard.asks) - u64::from(heard.turn);
    }

    /// Records that a connection closed with a request unanswered.
    pub(super) fn gives_up(&self) {
        locked(&self.0).waiting -= 1;
    }
}

pub(super) struct Open<'a>(&'a Counts);

impl Drop for Open<'_> {
    fn drop(&mut self) {
        locked(&self.0.0).open -= 1;
    }
}

fn sum(a: Passed, b: Passed) -> Passed {
    Passed { bytes: a.bytes + b.bytes, messages: a.messages.zip(b.messages).map(|(a, b)| a + b) }
}
