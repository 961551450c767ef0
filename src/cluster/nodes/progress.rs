//! What only several observations of a node show: whether its commits return, and whether replay keeps up.

use std::collections::VecDeque;

use replab_data::nodes::inspection::{BlockedSession, Inspection, Wait};
use replab_data::nodes::sample::{LockWait, Sample, WAL_PAGE_BYTES, WaitingCommit};
use replab_data::{Lsn, NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::{ModelMut, Node};

/// The upstream's position is noted at this interval, for a standby that hasn't reached it.
const POSITION_INTERVAL_MS: u64 = 1_000;
/// At most so many positions are kept. With a longer lag, its duration may be underestimated.
const MAX_POSITIONS: usize = 600;

/// An inspection that is older than this says nothing about now.
const INSPECTION_MAX_AGE_MS: u64 = 10_000;

/// The progress of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Since when its samples show received WAL, and no progress in replaying it.
    pub replay_stalled_since: Option<Stamp>,
    /// When a sample last showed a new replay position.
    pub replayed_at: Stamp,
    /// None unless it is a standby whose position can be compared with its upstream's.
    pub lag: Option<Lag>,
    /// Positions of the upstream that it hasn't replayed, each with the time when it was seen; the oldest first.
    unreplayed: VecDeque<(Stamp, Lsn)>,
    /// The process whose commit has waited longest for a standby, and since when samples show that.
    waiting_commit: Option<(i32, Stamp)>,
    /// How far the WAL was flushed when that commit was first seen waiting. Its record lies before that position.
    pub waiting_commit_lsn: Option<Lsn>,
    /// Sessions that have waited long for a lock, and when that was last seen.
    lock_wait: Option<(Stamp, LockWait)>,
    /// The sessions that are waiting for a lock. The lab only asks for them while the node has a terminal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked_sessions: Vec<BlockedSession>,
    /// Why the last inspection failed.
    pub inspection_error: Option<String>,
    /// Whether it has ever been seen with a subscription.
    pub has_subscribed: bool,
    /// The last inspection, and when it arrived.
    inspection: Option<(Stamp, Inspection)>,
    previous_inspection: Inspection,
}

/// How far a standby's replay is behind its upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lag {
    pub bytes: u64,
    /// For how long the upstream has had WAL that the standby hasn't replayed. Unlike the age of the last replayed commit,
    /// this doesn't grow while nothing is written.
    pub ms: u64,
}

/// A node's last two inspections.
#[derive(Clone, Copy, Debug)]
pub struct Inspections<'a> {
    pub last: &'a Inspection,
    pub previous: &'a Inspection,
}

impl<'a> Inspections<'a> {
    /// The waits that both show.
    pub fn lasting_waits(self) -> impl Iterator<Item = &'a Wait> {
        let was_waiting = move |wait: &&Wait| {
            let mut earlier = self.previous.waits.iter();
            earlier.any(|old| old.pid == wait.pid && old.kind == wait.kind)
        };
        self.last.waits.iter().filter(was_waiting)
    }
}

impl Node {
    /// Whether what was read at this time is about the server's current run, and still says something about now.
    fn is_recent(&self, at: Stamp) -> bool {
        at >= self.state_since
            && self
                .sampled_at
                .is_some_and(|now| now.ms_since(at) < INSPECTION_MAX_AGE_MS)
    }

    /// Whether the checks that need inspections apply. The oldest recordings have no inspections at all.
    pub fn has_been_inspected(&self) -> bool {
        self.progress.inspection.is_some()
    }

    pub fn lock_wait(&self) -> Option<&LockWait> {
        let (at, lock_wait) = self.progress.lock_wait.as_ref()?;
        (self.is_recent(*at) || !self.has_been_inspected()).then_some(lock_wait)
    }

    pub fn record_lock_wait(&mut self, now: Stamp, lock_wait: Option<LockWait>) {
        self.progress.lock_wait = lock_wait.map(|lock_wait| (now, lock_wait));
    }

    /// None if there is no recent inspection of the server's current run.
    pub fn inspections(&self) -> Option<Inspections<'_>> {
        let (at, last) = self.progress.inspection.as_ref()?;
        self.is_recent(*at).then_some(Inspections {
            last,
            previous: &self.progress.previous_inspection,
        })
    }

    pub fn record_inspection(&mut self, now: Stamp, mut inspection: Inspection) {
        let previous = self.inspections().map(|known| known.last.clone());
        self.progress.previous_inspection = previous.unwrap_or_default();
        inspection.keep_table_comparisons(&self.progress.previous_inspection);
        self.progress.inspection = Some((now, inspection));
        self.progress.inspection_error = None;
    }

    /// For how long one commit has been seen waiting for a standby, in milliseconds. The age of its statement alone would
    /// include the time before the commit.
    pub fn commit_wait_ms(&self) -> Option<u64> {
        let (_, since) = self.progress.waiting_commit?;
        let age_ms = self.longest_waiting_commit()?.age_us.unsigned_abs() / 1_000;
        Some(age_ms.min(self.sampled_at?.ms_since(since)))
    }

    pub fn longest_waiting_commit(&self) -> Option<&WaitingCommit> {
        self.sample.as_ref()?.waiting.iter().max_by_key(|commit| commit.age_us)
    }
}

/// Follows a node's new sample; `previous` is the one before.
pub fn follow_sample(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) {
    let now = model.shared.now;
    let Some(node) = model.node(name) else { return };
    let Some(sample) = &node.sample else { return };

    let has_replayed = previous.is_none_or(|old| old.replayed != sample.replayed);
    let is_replay_stalled = !has_replayed && sample.replayed.is_some_and(|replayed| replayed < sample.wal);
    let waiting_pid = node.longest_waiting_commit().map(|commit| commit.pid);
    let statement_age_us = node.longest_waiting_commit().map(|commit| commit.age_us);
    let previous_age_us = previous.and_then(|old| old.waiting.iter().map(|commit| commit.age_us).max());
    let flushed = sample.flushed;
    let has_subscription = !node.subscriptions().is_empty();

    // The upstream learns of replay only with the standby's next reply, so the standby's own position counts.
    let positions = match sample.replayed {
        Some(replayed) if node.is_standby() => model.view().standby_status(node).wal.map(|end| (replayed, end)),
        _ => None,
    };

    let Some(node) = model.node_mut(name) else { return };
    let progress = &mut node.progress;
    if has_replayed {
        progress.replayed_at = now;
    }
    if is_replay_stalled {
        progress.replay_stalled_since.get_or_insert(now);
    } else {
        progress.replay_stalled_since = None;
    }

    progress.has_subscribed |= has_subscription;

    let is_other_process = waiting_pid != progress.waiting_commit.map(|(pid, _)| pid);
    if is_other_process || statement_age_us < previous_age_us {
        progress.waiting_commit_lsn = flushed;
    }
    if is_other_process {
        progress.waiting_commit = waiting_pid.map(|pid| (pid, now));
    }

    if let Some((replayed, end)) = positions {
        progress.record_lag(now, replayed, end);
    } else {
        progress.lag = None;
        progress.unreplayed.clear();
    }
}

impl Progress {
    /// `end` is the upstream's position.
    fn record_lag(&mut self, now: Stamp, replayed: Lsn, end: Lsn) {
        self.unreplayed
            .retain(|(_, position)| (replayed < *position) && (*position <= end));

        let newest = self.unreplayed.back();
        let is_due = newest.is_none_or(|(at, position)| now.ms_since(*at) >= POSITION_INTERVAL_MS && *position < end);
        if replayed < end && is_due && self.unreplayed.len() < MAX_POSITIONS {
            self.unreplayed.push_back((now, end));
        }

        let mut positions = self.unreplayed.iter();
        let oldest = positions.find(|(_, position)| position.bytes_ahead_of(replayed) > WAL_PAGE_BYTES);
        self.lag = Some(Lag {
            bytes: end.bytes_ahead_of(replayed),
            ms: oldest.map_or(0, |(at, _)| now.ms_since(*at)),
        });
    }
}
