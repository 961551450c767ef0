//! The first pass of a comparison: finds the parts of a table whose checksums differ.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use replab_pg::sql::fingerprints::Slice;
use replab_pg::sql::rows::TextRows;
use tokio::time::{Instant, sleep};

use super::{Comparison, TableDiff};
use crate::Result;
use crate::session::{self, Session};

/// Parts that are read at once while clients write.
const PARTS_PER_BATCH: usize = 50;
/// While clients write, the comparison sleeps between batches for this multiple of its read time. Otherwise the clients
/// would complete a fifth fewer writes (bench `diff`).
const THROTTLE_FACTOR: u32 = 5;
/// A larger part is cut into slices, so that the next pass holds only about this many rows in memory.
const ROWS_PER_SLICE: u64 = 10_000;

#[derive(Debug, PartialEq, Eq)]
struct Checksum {
    rows: u64,
    sum_of_hashes: String,
}

/// One server's checksums, by the number of the part. A part without rows has none.
type Checksums = BTreeMap<usize, Checksum>;

/// Rows among which at least one may differ.
#[derive(Clone, Copy, Debug)]
pub(super) struct Suspect {
    pub part: usize,
    pub slice: Slice,
}

impl Comparison<'_> {
    /// Counts the rows of the equal parts as identical, and returns the slices of the other parts.
    pub(super) async fn compare_checksums(
        &mut self,
        sides: &mut [Session],
        diff: &TableDiff<'_>,
    ) -> Result<Vec<Suspect>> {
        let (on_a, on_b) = self.read_checksums(sides, diff).await?;
        let all_parts: BTreeSet<usize> = on_a.keys().chain(on_b.keys()).copied().collect();

        let mut suspects = Vec::new();
        for part in all_parts {
            let rows_in = |checksums: &Checksums| checksums.get(&part).map_or(0, |checksum| checksum.rows);
            let rows = rows_in(&on_a).max(rows_in(&on_b));
            if on_a.get(&part) == on_b.get(&part) {
                self.result.identical += rows;
                continue;
            }

            let count = rows / ROWS_PER_SLICE + 1;
            for number in 0..count {
                let slice = Slice { number, count };
                suspects.push(Suspect { part, slice });
            }
        }
        Ok(suspects)
    }

    async fn read_checksums(&self, sides: &mut [Session], diff: &TableDiff<'_>) -> Result<(Checksums, Checksums)> {
        let clients_are_writing = self.op.lab.has_write_load() && !self.is_held;
        let batch_size = if clients_are_writing {
            PARTS_PER_BATCH
        } else {
            usize::MAX
        };

        let mut on_a = Checksums::new();
        let mut on_b = Checksums::new();
        let mut last_read_time = Duration::ZERO;
        for parts in diff.fingerprint.part_batches(&diff.bounds, batch_size) {
            sleep(last_read_time * THROTTLE_FACTOR).await;

            let started = Instant::now();
            let query = diff.fingerprint.part_checksums_query(&diff.bounds, &parts);
            let answers = session::query_all(sides, &query).await?;
            on_a.extend(parse_checksums(&answers[0]));
            on_b.extend(parse_checksums(&answers[1]));
            last_read_time = started.elapsed();
        }
        Ok((on_a, on_b))
    }
}

fn parse_checksums(answer: &TextRows) -> Checksums {
    let parse = |row: &Vec<Option<String>>| {
        let [Some(part), Some(rows), Some(sum)] = row.as_slice() else {
            return None;
        };
        let checksum = Checksum {
            rows: rows.parse().ok()?,
            sum_of_hashes: sum.clone(),
        };
        Some((part.parse().ok()?, checksum))
    };
    answer.iter().filter_map(parse).collect()
}
