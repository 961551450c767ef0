//! A traced commit for other programs: what `replab do --json trace` prints.

use replab_data::terms::CommitLevel;
use replab_data::work::trace::{CommitTrace, TraceClock, TraceEvent, TraceOutcome};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::work::trace_wording;

/// A traced commit at one moment. docs/reference/socket.md describes the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceReport {
    primary: NodeName,
    synchronous_standby_names: String,
    synchronous_commit: CommitLevel,
    clock: TraceClock,
    /// The end of the commit record, as PostgreSQL prints it; None if no relay saw it.
    commit_lsn: Option<String>,
    /// "acknowledged", "waiting", "cancelled" or "unknown".
    outcome: String,
    /// Microseconds that the client waited, or has waited so far.
    wait_us: u64,
    /// The standby whose reply released the commit.
    released_by: Option<NodeName>,
    /// The standbys whose reply a waiting commit lacks.
    waits_for: Vec<NodeName>,
    pub events: Vec<EventReport>,
}

/// A message, and its sentence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventReport {
    #[serde(flatten)]
    pub event: TraceEvent,
    pub description: String,
}

impl TraceReport {
    /// The state of a traced commit by `now`.
    pub fn of(trace: &CommitTrace, now: Stamp) -> Self {
        let outcome = match trace.outcome {
            TraceOutcome::Waiting => "waiting",
            TraceOutcome::Acknowledged => "acknowledged",
            TraceOutcome::Cancelled => "cancelled",
            TraceOutcome::Unknown(_) => "unknown",
        };

        let waits_for = match trace.missing_replies() {
            Some((_, names)) => names.into_iter().cloned().collect(),
            None => Vec::new(),
        };
        let described = |event: &TraceEvent| EventReport {
            event: event.clone(),
            description: trace_wording::describe_event(trace, event),
        };

        Self {
            primary: trace.plan.primary.clone(),
            synchronous_standby_names: trace.at_commit.rule.clone(),
            synchronous_commit: trace.plan.level,
            clock: trace.clock,
            commit_lsn: trace.commit_lsn.map(|lsn| lsn.to_string()),
            outcome: outcome.to_owned(),
            wait_us: trace.wait_us(now),
            released_by: trace.releasing_reply().and_then(TraceEvent::standby).cloned(),
            waits_for,
            events: trace.events.iter().map(described).collect(),
        }
    }
}
