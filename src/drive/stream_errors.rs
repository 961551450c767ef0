//! Tells an action from a standby's log that it is useless to wait for it to stream.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use replab_data::log::known_errors::KnownError;
use replab_data::log::logged_errors::{Activity, LoggedError, LoggedErrors};
use replab_data::nodes::sample::LogLine;
use replab_data::{NodeName, Stamp, lock_ignoring_poison};
use tokio::time::Instant;

use crate::Context;

/// An error that is read this soon after a wait began may be from before the action's change.
const SETTLE_TIME: Duration = Duration::from_millis(700);
/// A standby tries again within this time, also with PostgreSQL's default for `wal_retrieve_retry_interval`.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(6);

/// The last error of each node's WAL receiver that won't pass by itself, and when it was read.
#[derive(Debug, Default)]
pub(crate) struct StreamErrors(Mutex<BTreeMap<NodeName, (&'static KnownError, Instant)>>);

impl StreamErrors {
    pub(crate) fn follow_log(&self, node: &NodeName, lines: &[LogLine]) {
        let mut errors = LoggedErrors::default();
        errors.follow_log(Stamp::default(), lines);
        let known = errors.last(Activity::Streaming).and_then(LoggedError::known);
        if let Some(known) = known.filter(|known| !known.may_pass) {
            lock_ignoring_poison(&self.0).insert(node.clone(), (known, Instant::now()));
        }
    }
}

impl Context {
    /// Whether a node has logged such an error at one of its last attempts.
    pub(crate) fn has_recent_stream_error(&self, node: &NodeName) -> bool {
        let errors = lock_ignoring_poison(&self.cluster.stream_errors.0);
        errors
            .get(node)
            .is_some_and(|(_, read_at)| read_at.elapsed() < RETRY_TIME)
    }

    /// Such an error that a node has logged during a wait that began at `started`.
    pub(crate) fn lasting_stream_error(&self, node: &NodeName, started: Instant) -> Option<&'static KnownError> {
        let (known, read_at) = *lock_ignoring_poison(&self.cluster.stream_errors.0).get(node)?;
        (read_at >= started + SETTLE_TIME).then_some(known)
    }
}
