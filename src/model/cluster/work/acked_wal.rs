//! Where in the primary's WAL the acknowledged writes are. A client doesn't receive the LSN of its commit, so the
//! writes acknowledged between two samples of the primary are taken to be spread evenly over the WAL between them. Only
//! `verify` counts exactly.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::Lsn;

/// Beyond this many spans (two minutes of samples) the oldest are merged.
const MAX_SPANS: usize = 480;

/// The WAL between two samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WalSpan {
    start: Lsn,
    end: Lsn,
    /// Writes acknowledged meanwhile.
    acked: u64,
    /// Those of them that the present synchronous rule guarantees.
    guaranteed: u64,
}

/// The acknowledged writes of the present primary that some standby may still lack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckedWal {
    spans: VecDeque<WalSpan>,
    /// The primary's position at the first sample: nothing is known of earlier writes.
    #[serde(default)]
    start: Option<Lsn>,
    /// The primary's position at its last sample.
    end: Option<Lsn>,
    /// Writes acknowledged since then.
    writes_since_sample: u64,
}

impl AckedWal {
    /// Counts acknowledged writes, until the next sample shows where they are.
    pub fn record_acks(&mut self, writes: u64) {
        self.writes_since_sample += writes;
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
    }

    /// Records a sample of the primary, whose WAL ends at `end`. `guaranteed` is how many of the writes since the last
    /// sample were guaranteed. Every standby has the WAL up to `replicated`.
    pub(crate) fn record_sample(&mut self, end: Lsn, guaranteed: u64, replicated: Lsn) {
        let start = self.end.replace(end).unwrap_or(end);
        let acked = std::mem::take(&mut self.writes_since_sample);
        self.start.get_or_insert(end);
        if acked > 0 {
            self.spans.push_back(WalSpan {
                start,
                end,
                acked,
                guaranteed: guaranteed.min(acked),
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
            next.guaranteed += oldest.guaranteed;
        }
    }

    /// Whether all writes after this position were counted.
    pub fn covers(&self, position: Lsn) -> bool {
        self.start.is_some_and(|start| start <= position)
    }

    /// About how many acknowledged writes a standby lacks that has the WAL up to `position`. If it surely has the
    /// guaranteed writes (`has_guaranteed`), those aren't counted.
    pub(crate) fn writes_after(&self, position: Lsn, has_guaranteed: bool) -> u64 {
        let missing = |span: &WalSpan| {
            let writes = span.acked - if has_guaranteed { span.guaranteed } else { 0 };
            let share = span.end.bytes_ahead_of(position) as f64 / span.end.bytes_ahead_of(span.start).max(1) as f64;
            writes as f64 * share.min(1.0)
        };
        self.spans
            .iter()
            .rev()
            .take_while(|span| span.end > position)
            .map(missing)
            .sum::<f64>()
            .round() as u64
    }
}
