//! Compares any table of two groups by fingerprints of its parts; only parts that differ are read row by row,
//! so memory stays bounded. Which server wrote a row is known only for the lab's own table (`shared_rows`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::shared_rows::MAX_ROWS_SHOWN;
use crate::drive::shared_rows::markers::{self, DRAIN_TIMEOUT, DiffRounds};
use crate::drive::shared_rows::tables::{self, TableSession, query_both};
use crate::drive::{ActionResult, Context, Operation, Result};
use crate::model::lab::messages::OpOutput;
use crate::model::primaries::shared_rows::{DiffResult, OtherRowDifference, ReplicationPair};
use crate::pg::sql::fingerprints::{self, Fingerprint, Slice};
use crate::pg::sql::rows::TextRows;
use crate::runtime::Nodes;

/// The search ends after this many differing rows; the result then says "at least".
const MAX_DIFFERENCES: u64 = 10_000;
/// How long a part is read again while its rows keep changing.
const REREAD_TIMEOUT: Duration = Duration::from_secs(5);
/// How long all parts that differ are read, together.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Parts that are read at once while clients write.
const PARTS_PER_BATCH: usize = 50;
/// Then the comparison sleeps for this multiple of its read time: else the clients would complete a fifth fewer writes (bench `diff`).
const THROTTLE_FACTOR: u32 = 5;
const ROWS_PER_SLICE: u64 = 10_000;

/// The rows of a part: the hash of each key, then the hash of each row with that key, and how many such rows there are.
type RowHashes = BTreeMap<i64, BTreeMap<i64, i64>>;
/// The number of rows and the sum of their hashes, for each part.
type PartChecksums = BTreeMap<usize, (u64, String)>;

/// A comparison, with all that `resolve` needs to repair the table.
pub struct TableDiff<'a> {
    pub sides: [TableSession<'a>; 2],
    pub fingerprint: Fingerprint,
    pub bounds: Vec<String>,
    /// The hashes of the keys that differ, by part.
    pub differing_keys: Vec<(usize, Vec<i64>)>,
    pub result: DiffResult,
}

/// Compares a table once all writes in flight have arrived.
pub async fn diff_table(op: &Operation<impl Nodes>, pair: &ReplicationPair, table: &str) -> ActionResult {
    let mut compared = compare_table_copies(op, pair, table).await?;
    let differences = compared.first_differences().await?;
    Ok(OpOutput::Diffed(DiffResult { other_tables: differences, ..compared.result }))
}

pub async fn compare_table_copies<'a>(
    op: &Operation<impl Nodes>,
    pair: &'a ReplicationPair,
    table: &str,
) -> Result<TableDiff<'a>> {
    let lab = &op.lab;
    let (mut sides, shared) = tables::open_shared_table(lab, &pair.nodes, table).await?;
    let key = sides[0].query(&fingerprints::primary_key_query(&shared.name)).await?;
    let fingerprint = Fingerprint::new(&shared.name, &shared.columns, &key);
    let bounds = sides[0].query(&fingerprint.part_bounds_query()).await?;
    let bounds: Vec<String> = bounds.into_iter().filter_map(|row| row.into_iter().next()?).collect();
    for node in &pair.nodes {
        op.steps.record_sql(node, fingerprint.part_checksums_query(&bounds, &(0..bounds.len() + 1)));
    }
    let result = DiffResult { drained: wait_which_writes_arrive(lab, &sides).await, ..DiffResult::default() };
    let mut compared = TableDiff { sides, fingerprint, bounds, differing_keys: Vec::new(), result };
    if compared.result.drained == [true; 2] {
        compared.compare_part_checksums(lab).await?;
    }
    Ok(compared)
}

impl TableDiff<'_> {
    async fn compare_part_checksums(&mut self, lab: &Context<impl Nodes>) -> Result<()> {
        let (mut here, mut there) = (PartChecksums::new(), PartChecksums::new());
        let at_once = if lab.has_write_load() { PARTS_PER_BATCH } else { usize::MAX };
        let mut took = Duration::ZERO;
        for parts in self.fingerprint.part_batches(&self.bounds, at_once) {
            sleep(took * THROTTLE_FACTOR).await;
            let started = Instant::now();
            let [mine, theirs] =
                query_both(&mut self.sides, &self.fingerprint.part_checksums_query(&self.bounds, &parts)).await?;
            here.extend(parse_part_checksums(&mine));
            there.extend(parse_part_checksums(&theirs));
            took = if at_once == PARTS_PER_BATCH { started.elapsed() } else { Duration::ZERO };
        }
        let parts: BTreeSet<usize> = here.keys().chain(there.keys()).copied().collect();
        let (equal, suspects): (Vec<usize>, Vec<usize>) = parts.iter().partition(|n| here.get(n) == there.get(n));
        let rows = |of: &PartChecksums, part| of.get(&part).map_or(0, |(count, _)| *count);
        self.result.identical = equal.into_iter().map(|part| rows(&here, part)).sum();
        let started = Instant::now();
        for part in suspects {
            let count = rows(&here, part).max(rows(&there, part)) / ROWS_PER_SLICE + 1;
            for number in 0..count {
                if self.result.differing >= MAX_DIFFERENCES || started.elapsed() > TOTAL_TIMEOUT {
                    self.result.more = true;
                    return Ok(());
                }
                self.compare_rows(lab, part, Slice { number, count }).await?;
            }
        }
        Ok(())
    }

    /// Reads a slice of a part until each of its rows is known to be equal or not.
    async fn compare_rows(&mut self, lab: &Context<impl Nodes>, part: usize, slice: Slice) -> Result<()> {
        let text = self.fingerprint.row_hashes_query(&self.bounds, part, slice);
        let mut readings = DiffRounds::with_time_limit(REREAD_TIMEOUT);
        loop {
            let [mut here, mut there] = query_both(&mut self.sides, &text).await?.map(parse_row_hashes);
            let keys: BTreeSet<i64> = here.keys().chain(there.keys()).copied().collect();
            let mut rows: Vec<_> = keys.into_iter().map(|key| (key, here.remove(&key), there.remove(&key))).collect();
            let identical = rows.extract_if(.., |(_, mine, theirs)| mine == theirs).count() as u64;
            let moving = readings.drop_and_count_changing_rows(&mut rows, Clone::clone);
            if readings.is_finished(moving) || wait_which_writes_arrive(lab, &self.sides).await != [true; 2] {
                self.result.identical += identical;
                self.result.differing += rows.len() as u64;
                self.result.changing += moving;
                if !rows.is_empty() {
                    self.differing_keys.push((part, rows.into_iter().map(|(key, ..)| key).collect()));
                }
                return Ok(());
            }
        }
    }

    /// The texts of the first rows that differ.
    async fn first_differences(&mut self) -> Result<Vec<OtherRowDifference>> {
        let mut all = Vec::new();
        for (part, keys) in &self.differing_keys {
            let keys = &keys[..keys.len().min(MAX_ROWS_SHOWN - all.len())];
            let both =
                query_both(&mut self.sides, &self.fingerprint.row_texts_query(&self.bounds, *part, keys)).await?;
            for key in keys {
                let sides = both.each_ref().map(|rows| find_key_and_row_by_hash(rows, *key));
                let key = sides.iter().flatten().map(|(key, _)| key.clone()).next().unwrap_or_default();
                all.push(OtherRowDifference { key, sides: sides.map(|side| side.map(|(_, row)| row)) });
            }
            if all.len() >= MAX_ROWS_SHOWN {
                break;
            }
        }
        Ok(all)
    }
}

/// For each side, whether its writes have reached the other.
async fn wait_which_writes_arrive(lab: &Context<impl Nodes>, [a, b]: &[TableSession<'_>; 2]) -> [bool; 2] {
    let there = markers::wait_until_writes_arrive(lab, a.name, b.name, DRAIN_TIMEOUT).await.is_ok();
    [there, markers::wait_until_writes_arrive(lab, b.name, a.name, DRAIN_TIMEOUT).await.is_ok()]
}

fn parse_part_checksums(rows: &TextRows) -> PartChecksums {
    let part = |row: &Vec<Option<String>>| {
        let [Some(part), Some(count), Some(sum)] = row.as_slice() else { return None };
        Some((part.parse().ok()?, (count.parse().ok()?, sum.clone())))
    };
    rows.iter().filter_map(part).collect()
}

fn parse_row_hashes(rows: TextRows) -> RowHashes {
    let mut all = RowHashes::new();
    for row in rows {
        let numbers: Vec<i64> = row.iter().flatten().filter_map(|number| number.parse().ok()).collect();
        if let [key, row, count] = numbers[..] {
            all.entry(key).or_default().insert(row, count);
        }
    }
    all
}

/// The texts of the key with this hash and of its row.
fn find_key_and_row_by_hash(rows: &TextRows, hash: i64) -> Option<(String, String)> {
    let row = rows.iter().find(|row| row[0] == Some(hash.to_string()))?;
    let times = row[3].as_deref().filter(|times| *times != "1");
    let times = times.map_or(String::new(), |times| format!(", {times} times"));
    Some((row[1].clone()?, row[2].clone()? + &times))
}
