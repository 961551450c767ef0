//! What a program does regularly while the cluster is healthy. After a fault it must do each of these things again.

use std::collections::BTreeMap;
use std::sync::Arc;

use replab_data::NodeName;

/// An activity is regular after so many pauses between its runs. With fewer it may have been part of the program's
/// setup.
const REGULAR_PAUSES: u64 = 3;
/// Runs within a shorter time are one burst.
const MIN_SPAN_MS: u64 = 1_000;
/// How much longer than twice its longest pause an activity may be missing, and still count as running.
const SLACK_MS: u64 = 500;
/// Statements with generated names, such as cursors, have a new shape each time.
const MAX_ACTIVITIES: usize = 20_000;

/// Something that a program does. A shape is the hash of a statement's text without its values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    /// A query of this shape succeeded, or a write of it was committed.
    Statement(u64),
    /// A statement of this shape changed rows of this table.
    Change(u64, String),
    /// Any statement wrote to this table.
    Table(String),
}

/// What a fault may expect of an activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Regularity {
    /// It must happen again.
    Regular,
    /// It is due again, but has happened too seldom to be sure that it repeats.
    Probable,
    /// It has happened once, has stopped, or has pauses that are too long for the time limit.
    Seldom,
}

/// An activity that has not happened since a fault.
#[derive(Clone, Debug)]
pub(super) struct Awaited {
    pub regularity: Regularity,
    /// The statement that did it last.
    pub text: Arc<str>,
    /// The node that ran that statement.
    pub node: NodeName,
    /// When that was.
    pub last: u64,
}

/// How often each activity happens. Times are milliseconds since the exam started.
#[derive(Debug)]
pub(super) struct Activities {
    cadences: BTreeMap<Activity, Cadence>,
    /// When the cluster last became healthy; None from a fault until then. Pauses that span a fault aren't measured.
    healthy_since: Option<u64>,
    /// When the program last changed its schema.
    pub migrated_at: u64,
}

#[derive(Debug)]
struct Cadence {
    text: Arc<str>,
    node: NodeName,
    last: u64,
    pauses: u64,
    total_pause: u64,
    longest_pause: u64,
}

impl Default for Activities {
    fn default() -> Self {
        Self {
            cadences: BTreeMap::new(),
            healthy_since: Some(0),
            migrated_at: 0,
        }
    }
}

impl Activities {
    /// Records that the cluster is healthy again, so that pauses are measured from now on.
    pub(super) fn resume(&mut self, now: u64) {
        self.healthy_since = Some(now);
    }

    /// Records that a statement with this text has done something on a node.
    pub(super) fn record(&mut self, now: u64, activity: Activity, text: &Arc<str>, node: &NodeName) {
        let Some(cadence) = self.cadences.get_mut(&activity) else {
            if self.healthy_since.is_some() && self.cadences.len() < MAX_ACTIVITIES {
                self.cadences.insert(activity, Cadence::new(now, text, node));
            }
            return;
        };

        if self.healthy_since.is_some_and(|since| since <= cadence.last) {
            let pause = now - cadence.last;
            cadence.pauses += 1;
            cadence.total_pause += pause;
            cadence.longest_pause = cadence.longest_pause.max(pause);
        }

        cadence.last = now;
        cadence.node.clone_from(node);
    }

    /// Records the start of a fault. Returns the activities that it interrupts, given that the program has `limit_ms`
    /// to recover.
    ///
    /// A seldom activity is left out if it has not happened since the last migration, or since the previous trial,
    /// whose report has named it.
    pub(super) fn interrupt(&mut self, now: u64, limit_ms: u64) -> BTreeMap<Activity, Awaited> {
        let seldom_cutoff = self.healthy_since.take().unwrap_or(now).max(self.migrated_at);
        let mut awaited = BTreeMap::new();
        for (activity, cadence) in &self.cadences {
            let regularity = cadence.regularity(now, limit_ms);
            if regularity == Regularity::Seldom && cadence.last < seldom_cutoff {
                continue;
            }

            let entry = Awaited {
                regularity,
                text: cadence.text.clone(),
                node: cadence.node.clone(),
                last: cadence.last,
            };
            awaited.insert(activity.clone(), entry);
        }
        awaited
    }
}

impl Cadence {
    fn new(now: u64, text: &Arc<str>, node: &NodeName) -> Self {
        Self {
            text: text.clone(),
            node: node.clone(),
            last: now,
            pauses: 0,
            total_pause: 0,
            longest_pause: 0,
        }
    }

    fn regularity(&self, now: u64, limit_ms: u64) -> Regularity {
        let repeats = self.total_pause >= MIN_SPAN_MS;
        let is_running = now - self.last <= 2 * self.longest_pause + SLACK_MS;
        let is_due_in_time = 2 * self.longest_pause <= limit_ms;
        if !(repeats && is_running && is_due_in_time) {
            Regularity::Seldom
        } else if self.pauses < REGULAR_PAUSES {
            Regularity::Probable
        } else {
            Regularity::Regular
        }
    }
}
