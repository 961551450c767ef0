//! Where in the primary's WAL the acknowledged writes are. A client doesn't receive the LSN of its commit, so the
//! writes acknowledged between two samples of the primary are taken to be spread evenly over the WAL between them. Only
//! `verify` counts exactly. The rows from other primaries are spread in the same way. Of anyone else's commits, the lab
//! only knows the position before which they are.

use std::collections::VecDeque;

use replab_data::Lsn;
use serde::{Deserialize, Serialize};

use crate::work::loss_estimate::MissingWrites;

/// Beyond this many spans (two minutes of samples) the oldest are merged.
const MAX_SPANS: usize = 480;

/// The WAL between two samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WalSpan {
    start: Lsn,
    end: Lsn,
    /// Writes acknowledged meanwhile, to this group's clients or to other primaries.
    acked: u64,
    /// Those of them that this group's clients wrote.
    own: u64,
    /// Those of them that the present synchronous rule guarantees.
    guaranteed: u64,
}

/// The acknowledged writes of the present primary that some standby may still lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckedWal {
    spans: VecDeque<WalSpan>,
    /// The primary's position at the first sample: nothing is known of earlier writes.
    start: Option<Lsn>,
    /// The primary's position at its last sample.
    end: Option<Lsn>,
    /// Writes acknowledged since then.
    writes_since_sample: u64,
    /// Rows from other primaries that were confirmed since then.
    incoming_since_sample: u64,
    /// Whether uncounted rows may have come with those.
    has_uncounted_incoming: bool,
    /// The end of the WAL that may have uncounted commits.
    uncounted_end: Lsn,
    /// The same for the commits of this server's own sessions, which are passed on to other primaries.
    local_uncounted_end: Lsn,
    /// The same for the commits that the present rule doesn't guarantee at the server's default level.
    unguaranteed_end: Lsn,
    /// Whether a wait of such a commit was cancelled since the last sample.
    has_cancelled_wait: bool,
    /// Whether the rule guaranteed the writes of this group's clients at the last sample.
    is_synchronous: bool,
    /// About how many of their writes were only in the WAL buffers then.
    unflushed: u64,
}

/// What is known of the commits between two samples of the primary.
#[derive(Clone, Copy, Debug)]
pub struct CommitsSinceSample {
    /// How many writes of this group's clients are guaranteed.
    pub(crate) guaranteed: u64,
    /// Whether the rule guarantees their writes, even if there were none.
    pub(crate) are_guaranteed: bool,
    /// About how many of their acknowledged writes are only in the WAL buffers, and so beyond the sampled position.
    pub(crate) unflushed: u64,
    /// Whether other sessions may have committed.
    pub(crate) has_other_sessions: bool,
    /// Whether those waited for a standby, unless they chose a weaker level.
    pub(crate) sessions_wait: bool,
    /// Whether the commits of all subscriptions waited for a standby.
    pub(crate) subscriptions_wait: bool,
}

impl AckedWal {
    /// Counts acknowledged writes, until the next sample shows where they are.
    pub(crate) fn record_acks(&mut self, writes: u64) {
        self.writes_since_sample += writes;
    }

    /// Counts rows from another primary in the same way.
    pub(crate) fn record_incoming(&mut self, rows: u64, may_have_other_rows: bool) {
        self.incoming_since_sample += rows;
        self.has_uncounted_incoming |= may_have_other_rows;
    }

    /// Forgets the writes since the last sample: another server acknowledged them.
    pub(crate) fn discard_writes_since_sample(&mut self) {
        self.writes_since_sample = 0;
    }

    /// Forgets which writes are guaranteed, because the rule has changed: the new rule says nothing of earlier writes.
    pub(crate) fn end_guarantees(&mut self) {
        for span in &mut self.spans {
            span.guaranteed = 0;
        }
        self.unguaranteed_end = self.uncounted_end;
        self.is_synchronous = false;
    }

    /// Records that someone else's commit was acknowledged without a standby, because its wait was cancelled.
    pub fn record_cancelled_wait(&mut self) {
        self.has_cancelled_wait = true;
    }

    /// Records that the primary has written its WAL buffers, as it does when it shuts down.
    pub fn record_clean_shutdown(&mut self) {
        self.unflushed = 0;
    }

    /// Records a sample of the primary, whose WAL ends at `end`. Every standby and subscriber has the WAL up to
    /// `replicated`.
    pub(crate) fn record_sample(&mut self, end: Lsn, commits: CommitsSinceSample, replicated: Lsn) {
        let start = self.end.replace(end).unwrap_or(end);
        let own = std::mem::take(&mut self.writes_since_sample);
        let incoming = std::mem::take(&mut self.incoming_since_sample);
        self.start.get_or_insert(end);
        self.is_synchronous = commits.are_guaranteed && commits.subscriptions_wait;
        self.unflushed = commits.unflushed;
        self.record_uncounted_commits(end, commits);
        if own + incoming > 0 {
            let guaranteed_incoming = if commits.subscriptions_wait { incoming } else { 0 };
            self.spans.push_back(WalSpan {
                start,
                end,
                acked: own + incoming,
                own,
                guaranteed: commits.guaranteed.min(own) + guaranteed_incoming,
            });
        }

        while self.spans.front().is_some_and(|span| span.end <= replicated) {
            self.spans.pop_front();
        }

        if self.spans.len() > MAX_SPANS
            && let Some(oldest) = self.spans.pop_front()
        {
            let next = &mut self.spans[0];
            next.start = oldest.start;
            next.acked += oldest.acked;
            next.own += oldest.own;
            next.guaranteed += oldest.guaranteed;
        }
    }

    fn record_uncounted_commits(&mut self, end: Lsn, commits: CommitsSinceSample) {
        let has_incoming = std::mem::take(&mut self.has_uncounted_incoming);
        if commits.has_other_sessions {
            self.local_uncounted_end = end;
        }
        if commits.has_other_sessions || has_incoming {
            self.uncounted_end = end;
        }
        if (commits.has_other_sessions && !commits.sessions_wait) || (has_incoming && !commits.subscriptions_wait) {
            self.unguaranteed_end = end;
        }
        if std::mem::take(&mut self.has_cancelled_wait) {
            self.uncounted_end = end;
            self.unguaranteed_end = end;
        }
    }

    /// About how many acknowledged writes were only in the WAL buffers at the last sample.
    pub(crate) fn unflushed_writes(&self) -> u64 {
        self.unflushed
    }

    pub(crate) fn unguaranteed_writes_since_sample(&self) -> u64 {
        if self.is_synchronous {
            0
        } else {
            self.writes_since_sample
        }
    }

    /// What a new primary lacks whose timeline began at `fork`. It has the writes that are still marked as guaranteed.
    /// Everyone else's commits are left out, because they are counted in the WAL.
    pub(crate) fn missing_after_fork(&self, fork: Lsn) -> MissingWrites {
        let bytes = self.end.map_or(0, |end| end.bytes_ahead_of(fork));
        let unsampled = if bytes > 0 {
            self.unguaranteed_writes_since_sample()
        } else {
            0
        };
        MissingWrites {
            writes: self.writes_after(fork, true) + unsampled + self.unflushed,
            bytes,
            may_be_more: bytes > 0 && !self.covers(fork),
            is_synchronous: self.is_synchronous,
            has_other_writers: false,
        }
    }

    /// Whether all writes of the lab's clients after this position were counted.
    pub(crate) fn covers(&self, position: Lsn) -> bool {
        self.start.is_some_and(|start| start <= position)
    }

    /// Whether the WAL after this position may have anyone else's commits. With `has_guaranteed`, those that waited
    /// for a standby by default don't count.
    pub(crate) fn has_uncounted_writes_after(&self, position: Lsn, has_guaranteed: bool) -> bool {
        position
            < if has_guaranteed {
                self.unguaranteed_end
            } else {
                self.uncounted_end
            }
    }

    pub(crate) fn has_local_uncounted_writes_after(&self, position: Lsn) -> bool {
        position < self.local_uncounted_end
    }

    /// About how many acknowledged writes a standby lacks that has the WAL up to `position`. If it surely has the
    /// guaranteed writes (`has_guaranteed`), those aren't counted.
    pub(crate) fn writes_after(&self, position: Lsn, has_guaranteed: bool) -> u64 {
        self.sum_after(position, |span| {
            span.acked - if has_guaranteed { span.guaranteed } else { 0 }
        })
    }

    /// About how many writes of this group's clients are between two positions.
    pub(crate) fn own_writes_between(&self, start: Lsn, end: Lsn) -> u64 {
        let [after_start, after_end] = [start, end].map(|position| self.sum_after(position, |span| span.own));
        after_start.saturating_sub(after_end)
    }

    fn sum_after(&self, position: Lsn, writes_in: impl Fn(&WalSpan) -> u64) -> u64 {
        let mut sum = 0.0;
        for span in self.spans.iter().rev().take_while(|span| span.end > position) {
            let share = span.end.bytes_ahead_of(position) as f64 / span.end.bytes_ahead_of(span.start).max(1) as f64;
            sum += writes_in(span) as f64 * share.min(1.0);
        }
        sum.round() as u64
    }
}
