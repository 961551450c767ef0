//! The second pass of a comparison: finds the rows that differ in the suspect slices.
//!
//! A row may be unequal only because a client's write is on its way. So it counts as differing only if it is unequal in
//! the same way in two readings, and all writes have arrived between them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use replab_data::primaries::shared_rows::DiffResult;
use replab_pg::sql::rows::TextRows;
use tokio::time::Instant;

use super::checksums::Suspect;
use super::{Comparison, TableDiff};
use crate::Result;
use crate::session::{self, Session};
use crate::shared_rows::markers::DiffRounds;

/// `diff` ends the search after this many differing rows; the result then says "at least".
const MAX_DIFFERENCES: u64 = 10_000;
/// It also ends the search in a table after this time.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a slice is read again while its rows keep changing.
const REREAD_TIMEOUT: Duration = Duration::from_secs(5);

/// What one server has under one key: the hash of each row, and how many such rows there are. Only a table without a
/// primary key can have more than one.
type RowHashes = BTreeMap<i64, i64>;

/// A key whose rows aren't equal on the two servers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UnequalRow {
    key_hash: i64,
    on_a: Option<RowHashes>,
    on_b: Option<RowHashes>,
}

/// What one reading of a slice has found.
struct Reading {
    identical: u64,
    unequal: Vec<UnequalRow>,
}

/// A slice that has to be read again, because it has unequal rows that may still be changing.
struct PendingSlice {
    suspect: Suspect,
    rounds: DiffRounds<UnequalRow>,
}

impl Comparison<'_> {
    /// Adds the rows of these slices to the result, and the keys that differ to `diff`.
    pub(super) async fn compare_rows(
        &mut self,
        sides: &mut [Session],
        diff: &mut TableDiff<'_>,
        suspects: Vec<Suspect>,
    ) -> Result<()> {
        let mut pending = self.read_first_time(sides, diff, suspects).await?;
        while !pending.is_empty() {
            self.wait_for_writes_in_flight().await;
            if !self.have_writes_arrived() {
                break;
            }

            let mut still_pending = Vec::new();
            for slice in pending {
                let reading = read_slice(sides, diff, slice.suspect).await?;
                still_pending.extend(evaluate(slice, reading, diff, &mut self.result));
            }
            pending = still_pending;
        }
        Ok(())
    }

    /// Stops early if it has found enough, unless a repair needs every difference.
    async fn read_first_time(
        &mut self,
        sides: &mut [Session],
        diff: &mut TableDiff<'_>,
        suspects: Vec<Suspect>,
    ) -> Result<Vec<PendingSlice>> {
        let started = Instant::now();
        let mut unequal_rows = self.result.differing;
        let mut pending = Vec::new();
        for suspect in suspects {
            let has_searched_enough = unequal_rows >= MAX_DIFFERENCES || started.elapsed() > SEARCH_TIMEOUT;
            if has_searched_enough && !self.is_held {
                self.result.is_incomplete = true;
                break;
            }

            let reading = read_slice(sides, diff, suspect).await?;
            unequal_rows += reading.unequal.len() as u64;
            let rounds = DiffRounds::with_time_limit(REREAD_TIMEOUT);
            pending.extend(evaluate(
                PendingSlice { suspect, rounds },
                reading,
                diff,
                &mut self.result,
            ));
        }
        Ok(pending)
    }
}

async fn read_slice(sides: &mut [Session], diff: &TableDiff<'_>, suspect: Suspect) -> Result<Reading> {
    let query = diff
        .fingerprint
        .row_hashes_query(&diff.bounds, suspect.part, suspect.slice);
    let answers = session::query_all(sides, &query).await?;
    let mut rows_on_a = parse_row_hashes(&answers[0]);
    let mut rows_on_b = parse_row_hashes(&answers[1]);
    let all_keys: BTreeSet<i64> = rows_on_a.keys().chain(rows_on_b.keys()).copied().collect();

    let mut identical = 0;
    let mut unequal = Vec::new();
    for key_hash in all_keys {
        let on_a = rows_on_a.remove(&key_hash);
        let on_b = rows_on_b.remove(&key_hash);
        if on_a == on_b {
            identical += 1;
        } else {
            unequal.push(UnequalRow { key_hash, on_a, on_b });
        }
    }
    Ok(Reading { identical, unequal })
}

/// Returns the slice if it has to be read again. Otherwise this reading is final, and goes into `diff` and `result`.
fn evaluate(
    mut slice: PendingSlice,
    reading: Reading,
    diff: &mut TableDiff<'_>,
    result: &mut DiffResult,
) -> Option<PendingSlice> {
    let mut differing = reading.unequal;
    let changing = slice.rounds.drop_and_count_changing_rows(&mut differing, Clone::clone);
    if !slice.rounds.is_finished(changing) {
        return Some(slice);
    }

    result.identical += reading.identical;
    result.differing += differing.len() as u64;
    result.changing += changing;
    for row in &differing {
        result.missing[0] += u64::from(row.on_a.is_none());
        result.missing[1] += u64::from(row.on_b.is_none());
    }

    if !differing.is_empty() {
        let keys = differing.iter().map(|row| row.key_hash).collect();
        diff.differing_keys.push((slice.suspect.part, keys));
    }
    None
}

/// One server's rows, by the hash of their key.
fn parse_row_hashes(answer: &TextRows) -> BTreeMap<i64, RowHashes> {
    let mut by_key: BTreeMap<i64, RowHashes> = BTreeMap::new();
    for row in answer {
        let numbers: Vec<i64> = row.iter().flatten().filter_map(|number| number.parse().ok()).collect();
        if let [key_hash, row_hash, count] = numbers[..] {
            by_key.entry(key_hash).or_default().insert(row_hash, count);
        }
    }
    by_key
}
