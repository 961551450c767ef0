//! A traced commit for other programs: what `replab do --json trace` prints.

use serde::{Deserialize, Serialize};

use crate::cluster::work::trace::{CommitTrace, TraceClock, TraceEvent, TraceOutcome};
use crate::vocabulary::terms::CommitLevel;
use crate::{NodeName, Stamp};

/// A traced commit at one moment. docs/reference/socket.md describes the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceReport {
    pub primary: NodeName,
    pub synchronous_standby_names: String,
    pub synchronous_commit: CommitLevel,
    pub clock: TraceClock,
    /// The end of the commit record, as PostgreSQL prints it; None if no relay saw it.
    pub commit_lsn: Option<String>,
    /// "acknowledged", "waiting", "cancelled" or "unknown".
    pub outcome: String,
    /// Microseconds that the client waited, or has waited so far.
    pub wait_us: u64,
    /// The standby whose reply released the commit.
    pub released_by: Option<NodeName>,
    /// The standbys whose reply a waiting commit lacks.
    pub waits_for: Vec<NodeName>,
    pub events: Vec<EventReport>,
}

/// A message, and its sentence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventReport {
    #[serde(flatten)]
    pub event: TraceEvent,
    pub description: String,
}

impl CommitTrace {
    /// Its state by `now`.
    pub fn report(&self, now: Stamp) -> TraceReport {
        let outcome = match self.outcome {
            TraceOutcome::Waiting => "waiting",
            TraceOutcome::Acknowledged => "acknowledged",
            TraceOutcome::Cancelled => "cancelled",
            TraceOutcome::Unknown(_) => "unknown",
        };

        let waits_for = match self.missing_replies() {
            Some((_, names)) => names.into_iter().cloned().collect(),
            None => Vec::new(),
        };
        let described = |event: &TraceEvent| EventReport {
            event: event.clone(),
            description: self.describe_event(event),
        };

        TraceReport {
            primary: self.plan.primary.clone(),
            synchronous_standby_names: self.at_commit.rule.clone(),
            synchronous_commit: self.plan.level,
            clock: self.clock,
            commit_lsn: self.commit_lsn.map(|lsn| lsn.to_string()),
            outcome: outcome.to_owned(),
            wait_us: self.wait_us(now),
            released_by: self.releasing_reply().and_then(TraceEvent::standby).cloned(),
            waits_for,
            events: self.events.iter().map(described).collect(),
        }
    }
}
