//! When each write was acknowledged, so that lost writes can be placed in time. The size is bounded: far from events,
//! batches are merged.

use replab_data::Stamp;
use replab_data::work::write_ids::{IdRange, WriteIds};
use serde::{Deserialize, Serialize};

/// The log is thinned at about this many ranges of ids, but not before it has `MIN_BATCHES`, and at `MAX_BATCHES` at
/// the latest.
const MAX_RANGES: usize = 8_192;
const MIN_BATCHES: usize = 128;
pub const MAX_BATCHES: usize = 768;

/// The writer reports its answers this often.
const BATCH_US: u64 = 20_000;

/// Clients don't get their answers in the order of the WAL, so a surviving write may come between lost ones. Closer
/// periods are one.
const SAME_PERIOD_MS: u64 = 250;

/// The writes that were acknowledged from one moment to another, both included.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct AckBatch {
    from: Stamp,
    to: Stamp,
    /// One range for each client, from its first acknowledged write to its last.
    writes: Vec<IdRange>,
}

impl AckBatch {
    fn add(&mut self, ranges: impl IntoIterator<Item = IdRange>) {
        for range in ranges {
            match self.writes.iter_mut().find(|known| known.client == range.client) {
                Some(known) => {
                    known.first = known.first.min(range.first);
                    known.last = known.last.max(range.last);
                }
                None => self.writes.push(range),
            }
        }
    }

    /// How many of these writes the batch has.
    fn count_among(&self, ids: &WriteIds) -> u64 {
        let mut count = 0;
        for range in &self.writes {
            let Some(client_ids) = ids.get(&range.client) else {
                continue;
            };
            for &(first, last) in client_ids.as_slice() {
                let common_first = range.first.max(first);
                let common_last = range.last.min(last);
                if common_first <= common_last {
                    count += common_last - common_first + 1;
                }
            }
        }
        count
    }
}

/// A period in which some writes of a set were acknowledged; both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckPeriod {
    pub from: Stamp,
    pub to: Stamp,
    /// How many writes of the set.
    pub writes: u64,
}

/// The times of all acknowledgements since the ledger began, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AckLog {
    batches: Vec<AckBatch>,
}

impl AckLog {
    /// Adds writes that were acknowledged at `at`. If the log is full, `events` is asked for the moments near which it
    /// stays exact.
    pub fn record(
        &mut self,
        at: Stamp,
        writes: impl IntoIterator<Item = IdRange>,
        events: impl FnOnce() -> Vec<Stamp>,
    ) {
        let mut batch = AckBatch {
            from: at,
            to: at,
            writes: Vec::new(),
        };
        batch.add(writes);

        let limit = (MAX_RANGES / batch.writes.len().max(1)).clamp(MIN_BATCHES, MAX_BATCHES);
        self.batches.push(batch);

        if self.batches.len() > limit {
            let mut events = events();
            events.push(at);
            events.sort_unstable();
            self.thin(limit * 3 / 4, &events);
        }
    }

    /// Merges neighbours until at most `wanted` batches are left. A batch may last for a share of its distance to the
    /// nearest event.
    fn thin(&mut self, wanted: usize, events: &[Stamp]) {
        let mut share = 1.0 / 256.0;
        while self.batches.len() > wanted {
            self.batches.dedup_by(|later, earlier| {
                let next = events.partition_point(|event| *event < earlier.from);
                let since_event_us = next.checked_sub(1).map(|n| earlier.from.us_since(events[n]));
                let until_event_us = events.get(next).map(|event| event.us_since(later.to));
                let distance = [since_event_us, until_event_us].into_iter().flatten().min();

                let allowed_us = distance.unwrap_or(0).saturating_add(BATCH_US) as f64 * share;
                let merges = later.to.us_since(earlier.from) as f64 <= allowed_us;
                if merges {
                    earlier.to = later.to;
                    earlier.add(later.writes.drain(..));
                }
                merges
            });
            share *= 1.5;
        }
    }

    /// When the last write was acknowledged.
    pub(crate) fn last_at(&self) -> Option<Stamp> {
        self.batches.last().map(|batch| batch.to)
    }

    /// For each client, all ids up to the last one that was surely acknowledged by `at`.
    pub(crate) fn writes_until(&self, at: Stamp) -> WriteIds {
        let mut ids = WriteIds::new();
        for range in self
            .batches
            .iter()
            .take_while(|batch| batch.to <= at)
            .flat_map(|batch| &batch.writes)
        {
            ids.entry(range.client).or_default().insert(0, range.last);
        }
        ids
    }

    pub fn batch_count(&self) -> usize {
        self.batches.len()
    }

    /// The periods in which these writes were acknowledged, oldest first.
    pub fn periods_of(&self, ids: &WriteIds) -> Vec<AckPeriod> {
        let mut periods = Vec::<AckPeriod>::new();
        let mut is_open = false;
        for batch in &self.batches {
            let writes = batch.count_among(ids);
            match periods.last_mut() {
                _ if writes == 0 => {}
                Some(last) if is_open || batch.from.ms_since(last.to) < SAME_PERIOD_MS => {
                    last.to = batch.to;
                    last.writes += writes;
                }
                _ => periods.push(AckPeriod {
                    from: batch.from,
                    to: batch.to,
                    writes,
                }),
            }

            is_open = writes > 0;
        }
        periods
    }
}
