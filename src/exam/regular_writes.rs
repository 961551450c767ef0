//! Which tables a program writes regularly. After a fault it must write each of them again.

use std::collections::{BTreeMap, BTreeSet};

/// Fewer writes, or writes within a shorter time, may be the program's setup.
const MIN_WRITES: u64 = 3;
const MIN_SPAN_MS: u64 = 1_000;
/// How much longer than twice its longest pause a writer may be silent, and still count as running.
const SLACK_MS: u64 = 500;

/// The writes to each table while the cluster was healthy. Times are milliseconds since the exam started.
#[derive(Debug, Default)]
pub(super) struct RegularWrites {
    tables: BTreeMap<String, Cadence>,
    /// When the cluster last became healthy. Pauses that began earlier are the fault's.
    healthy_since: u64,
}

#[derive(Debug, Default)]
struct Cadence {
    writes: u64,
    first: u64,
    last: u64,
    longest_pause: u64,
}

impl RegularWrites {
    pub(super) fn resume(&mut self, now: u64) {
        self.healthy_since = now;
    }

    pub(super) fn record(&mut self, now: u64, table: &str) {
        let new = || Cadence { first: now, last: now, ..Cadence::default() };
        let cadence = self.tables.entry(table.to_owned()).or_insert_with(new);
        cadence.longest_pause = cadence.longest_pause.max(now - cadence.last.max(self.healthy_since));
        cadence.writes += 1;
        cadence.last = now;
    }

    /// The tables that are still written, and so often that a write is due well within `limit_ms`.
    pub(super) fn tables(&self, now: u64, limit_ms: u64) -> BTreeSet<String> {
        let is_regular = |cadence: &Cadence| {
            cadence.writes >= MIN_WRITES
                && cadence.last - cadence.first >= MIN_SPAN_MS
                && now - cadence.last <= 2 * cadence.longest_pause + SLACK_MS
                && 2 * cadence.longest_pause <= limit_ms
        };
        self.tables.iter().filter(|(_, cadence)| is_regular(cadence)).map(|(table, _)| table.clone()).collect()
    }
}
