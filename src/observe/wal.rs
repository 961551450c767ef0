//! Counts the committed transactions in a server's WAL files, and their rows for each table.
//!
//! `pg_waldump` shows the same records, but names only files. It can't say which table a file belongs to if the table was
//! created after the fork, nor whether it is a TOAST table or the temporary copy of a table that is being rewritten. The
//! WAL itself has the answers, in its changes to `pg_class`.
//!
//! | module | job |
//! |---|---|
//! | `pages` | joins the pages of segments into records, and finds the end of the WAL |
//! | `record` | splits a record into its blocks and its data |
//! | `heap` | reads the records that change rows |
//! | `catalog` | knows the table of each file, from a running server and from the WAL |
//! | `tally` | adds up the rows of each transaction, and counts them when it commits |
//!
//! The formats are those of PostgreSQL's headers, from version 15 to 19, on a little-endian machine with 8 kB pages.

mod catalog;
mod heap;
mod pages;
mod record;
mod tally;

use std::ops::ControlFlow;

use replab_data::Lsn;
use replab_data::archive::segment::Segment;
use replab_data::failover::wal_reading::{CountedWal, WalRange};
use replab_pg::control::DatabaseCatalog;

use self::catalog::Catalog;
use self::pages::RecordReader;
use self::tally::Tally;

/// A scan begins this many segments early, because a transaction may have begun before the fork.
const SEGMENTS_BEFORE: u64 = 2;

/// What to count, and what is known beforehand.
#[derive(Clone, Debug)]
pub struct ScanPlan {
    pub range: WalRange,
    pub major_version: u32,
    pub catalogs: Vec<DatabaseCatalog>,
    /// The catalogs say nothing about tables that were created after this position.
    pub catalog_fork: Option<Lsn>,
    /// A commit that is later than this, in microseconds since 1970, has overwritten the WAL that was to be counted.
    pub overwritten_since_us: Option<i64>,
}

impl ScanPlan {
    /// The number of the segment from which on all WAL is needed.
    fn first_needed_segment(&self) -> u64 {
        let start = self
            .catalog_fork
            .map_or(self.range.from, |fork| fork.min(self.range.from));
        Segment::number_at(start)
    }

    /// Of the files in `pg_wal`, those to scan, in their order. With `from_oldest`, that includes all earlier ones.
    pub fn select_segments(&self, files: &[Segment], from_oldest: bool) -> Vec<Segment> {
        let first = if from_oldest {
            0
        } else {
            self.first_needed_segment().saturating_sub(SEGMENTS_BEFORE)
        };
        let last = self.range.until.map_or(u64::MAX, Segment::number_at);
        let is_in_history = |file: &Segment| {
            let mut history = self.range.history.iter();
            history.any(|(timeline, start)| *timeline == file.timeline && Segment::number_at(*start) <= file.number)
        };

        let mut selected = files.to_vec();
        selected.retain(|file| (first..=last).contains(&file.number) && is_in_history(file));
        // A new timeline's first segment begins with a copy of the old one's.
        selected.sort_by_key(|file| (file.number, std::cmp::Reverse(file.timeline)));
        selected.dedup_by_key(|file| file.number);
        selected
    }
}

/// The result of a scan.
#[derive(Debug)]
pub struct ScanResult {
    pub wal: CountedWal,
    /// Whether earlier WAL may have more rows of these transactions, or the name of a table.
    pub needs_earlier_wal: bool,
}

/// A scan in progress. Its memory only grows with the transactions that are open at once, and with the catalogs.
#[derive(Debug)]
pub struct Scan {
    first_needed_segment: u64,
    first_counted_segment: u64,
    /// The segment that continues the WAL that has been read; None if the scan has to begin again.
    next_segment: Option<u64>,
    /// The first segment of the unbroken WAL that has been read.
    first_segment: Option<u64>,
    reader: RecordReader,
    tally: Tally,
}

impl Scan {
    pub fn new(plan: &ScanPlan) -> Self {
        Self {
            first_needed_segment: plan.first_needed_segment(),
            first_counted_segment: plan.range.first_segment(),
            next_segment: None,
            first_segment: None,
            reader: RecordReader::default(),
            tally: Tally::new(plan, Catalog::new(&plan.catalogs)),
        }
    }

    /// Reads the next of the selected segments. It breaks at the end of the WAL.
    pub fn read_segment(&mut self, number: u64, bytes: &[u8]) -> ControlFlow<()> {
        if self.next_segment != Some(number) {
            if self.next_segment > Some(self.first_counted_segment) {
                return ControlFlow::Break(());
            }
            self.reader = RecordReader::default();
            self.tally.forget_open_transactions();
            self.first_segment = Some(number);
        }

        let flow = self.reader.read_segment(number, bytes, |record| self.tally.add(record));
        // Earlier WAL may have a gap, as on a standby that was rewound.
        self.next_segment = flow.is_continue().then_some(number + 1);
        if number < self.first_counted_segment {
            return ControlFlow::Continue(());
        }
        flow
    }

    pub fn finish(self) -> ScanResult {
        let has_start = self
            .first_segment
            .is_some_and(|first| first <= self.first_counted_segment);
        let has_all_ddl = self
            .first_segment
            .is_some_and(|first| first <= self.first_needed_segment);
        let mut result = self.tally.finish(self.reader.end(), has_all_ddl);
        result.wal.count.is_exact &= has_start;
        result
    }
}
