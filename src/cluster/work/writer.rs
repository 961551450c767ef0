//! The clients that write: their plan, their target, and their latest metrics.

use replab_data::nodes::topology::GroupName;
use replab_data::terms::CommitLevel;
use replab_data::work::commit_level::DefaultLevel;
use replab_data::work::writer::{Burst, Rate, WriterPlan, WriterPulse};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::work::client_log::ClientLog;

/// A pulse that arrives this long after a moment covers all writes tried before it: pulses come every 250 ms.
const RECORDED_MS: u64 = 300;
/// Without another error for this long, the clients don't count as failing any more: they may be paused.
const FAILURE_MS: u64 = 3_000;

/// Clients of other groups that write here.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct GuestClients {
    pub clients: u32,
    /// How fast they write, all together.
    pub(crate) rate: Rate,
}

/// The clients that write.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Writer {
    /// What they are to do now.
    pub plan: WriterPlan,
    /// What they were to do at first: `reset` returns to it.
    pub(crate) first: WriterPlan,
    /// The level that PostgreSQL gives them, by the last sample of their server.
    pub default_level: DefaultLevel,
    /// See [`Event::CommitLevel`](replab_data::event::Event::CommitLevel).
    pub acked_level: Option<CommitLevel>,
    /// Whether the target follows the primary.
    pub follows: bool,
    /// The group that they write to, while their own has no server that accepts writes.
    pub away: Option<GroupName>,
    /// Clients of other groups that write here for that reason.
    pub guests: Option<GuestClients>,
    /// How many of the clients exceed the server's connection limit.
    pub(crate) over_limit: u32,
    /// The node that the clients have moved to: the last one whose first acknowledgement has arrived. The ledger has
    /// all answers of the previous target by then.
    pub arrived: Option<NodeName>,
    /// The latest metrics.
    pub pulse: WriterPulse,
    /// When `pulse` arrived.
    pub pulse_at: Stamp,
    /// Why no write succeeds, if the clients get errors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<WriteFailure>,
    /// What one of the clients sent, and the answers.
    pub log: ClientLog,
    /// The progress of a `write`, from its first result until its last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished_burst: Option<Burst>,
    /// Whether the last `write` was a step of the lesson.
    pub is_burst_from_lesson: bool,
}

/// Errors that the clients get, with no commit in between.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteFailure {
    pub first_at: Stamp,
    pub last_at: Stamp,
    /// The last error.
    pub text: String,
}

impl Writer {
    /// Updates [`Self::failure`] from new metrics.
    pub(super) fn record_failure(&mut self, now: Stamp, pulse: &WriterPulse) {
        let previous = self.failure.take();
        let previous = previous.filter(|failure| now.ms_since(failure.last_at) < FAILURE_MS);
        self.failure = match &pulse.last_error {
            _ if pulse.commits > 0 => None,
            None => previous,
            Some(text) => Some(WriteFailure {
                first_at: previous.map_or(now, |failure| failure.first_at),
                last_at: now,
                text: text.clone(),
            }),
        };
    }

    /// Whether the clients write to this node, or would if it accepted writes.
    pub fn writes_to(&self, node: &NodeName) -> bool {
        self.away.is_none() && self.plan.target.as_ref() == Some(node)
    }

    /// Whether the ledger has all writes that were tried before `until`.
    pub fn has_recorded_writes_until(&self, until: Stamp) -> bool {
        self.pulse_at.ms_since(until) >= RECORDED_MS
    }
}
