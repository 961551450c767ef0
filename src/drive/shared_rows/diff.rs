//! Compares any tables of two groups by fingerprints of their parts; only parts that differ are read row by row,
//! so memory stays bounded. Which server wrote a row is known only for the lab's own table (`shared_rows`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join;
use replab_model::NodeName;
use replab_model::cluster::primaries::shared_rows::{DiffResult, OtherRowDifference};
use replab_pg::sql::fingerprints::{Fingerprint, SESSION, Slice};
use replab_pg::sql::rows::{TextRows, decode_selected_rows};
use replab_pg::sql::tables::Table;
use tokio::time::{Instant, sleep};

use crate::session::{self, Session};
use crate::shared_rows::MAX_ROWS_SHOWN;
use crate::shared_rows::markers::{self, DRAIN_TIMEOUT, DiffRounds};
use crate::shared_rows::tables::Catalogs;
use crate::{Context, Failure, Operation, Result};

/// `diff` ends the search after this many differing rows; the result then says "at least".
const MAX_DIFFERENCES: u64 = 10_000;
/// How long a part is read again while its rows keep changing.
const REREAD_TIMEOUT: Duration = Duration::from_secs(5);
/// How long `diff` reads the parts of a table that differ.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Parts that are read at once while clients write.
const PARTS_PER_BATCH: usize = 50;
/// While clients write, the comparison sleeps between batches for this multiple of its read time. Otherwise the clients
/// would complete a fifth fewer writes (bench `diff`).
const THROTTLE_FACTOR: u32 = 5;
const ROWS_PER_SLICE: u64 = 10_000;

/// The rows of a part: the hash of each key, then the hash of each row with that key, and how many such rows there are.
type RowHashes = BTreeMap<i64, BTreeMap<i64, i64>>;
/// The number of rows and the sum of their hashes, for each part.
type PartChecksums = BTreeMap<usize, (u64, String)>;

/// The rows that differ in one table.
pub struct TableDiff<'a> {
    pub table: &'a Table,
    pub fingerprint: Fingerprint,
    /// The keys that divide the table into parts.
    pub bounds: Vec<String>,
    /// The hashes of the keys that differ, by part.
    pub differing_keys: Vec<(usize, Vec<i64>)>,
}

/// A comparison of two servers.
pub struct Comparison<'a> {
    pub op: &'a Operation,
    pub nodes: &'a [NodeName; 2],
    /// Whether the writers are held for a repair: then it finds every difference, and doesn't pause.
    pub is_held: bool,
    pub result: DiffResult,
}

/// Compares tables once all writes in flight have arrived. `selection`: see [`Catalogs::select`].
pub async fn diff_tables(op: &Operation, nodes: &[NodeName; 2], selection: &str) -> Result<DiffResult> {
    let tables = Catalogs::read(&op.lab, nodes).await?.select(selection)?;
    let mut comparison = Comparison {
        op,
        nodes,
        is_held: false,
        result: DiffResult::default(),
    };

    let differing = comparison.compare(&tables).await?;
    let mut result = comparison.result;
    result.compared_tables = tables.iter().map(|table| table.name.clone()).collect();
    op.lab
        .cluster
        .controls
        .watch_tables(differing.iter().map(|diff| diff.table.name.clone()));
    if tables.len() > 1 {
        result.differing_tables = differing.iter().map(|diff| diff.table.name.clone()).collect();
    }

    for TableDiff { table, .. } in &differing {
        if !table.filters.is_empty() {
            let name = &table.name;
            result.notes.push(format!(
                "The publication has a row filter or column list for {name}, so its rows may differ on purpose"
            ));
        }
    }
    Ok(result)
}

impl Comparison<'_> {
    /// Counts the rows of these tables in the result, and returns the tables that differ.
    pub async fn compare<'t>(&mut self, tables: &'t [Table]) -> Result<Vec<TableDiff<'t>>> {
        let mut differing = Vec::new();
        self.result.drained = wait_which_writes_arrive(&self.op.lab, self.nodes).await;

        // Reading a lesson's table may call its functions: they get no more privileges than the lesson has.
        for as_lesson in [false, true] {
            let mut sides = Vec::new();
            for table in tables.iter().filter(|table| table.is_lesson_owned == as_lesson) {
                if self.result.drained != [true; 2] {
                    return Ok(differing);
                }
                if sides.is_empty() {
                    sides = session::open_all(&self.op.lab, self.nodes, as_lesson, SESSION).await?;
                }

                let diff = self.compare_table(&mut sides, table).await;
                let diff =
                    diff.map_err(|why| Failure::Other(format!("not all rows of {} can be read: {why}", table.name)))?;
                if !diff.differing_keys.is_empty() {
                    differing.push(diff);
                }
            }
        }
        Ok(differing)
    }

    async fn compare_table<'t>(&mut self, sides: &mut [Session], table: &'t Table) -> Result<TableDiff<'t>> {
        let fingerprint = Fingerprint::new(table);
        let bounds = decode_selected_rows(&sides[0].query(&fingerprint.part_bounds_query()).await?);
        let bounds = bounds.ok_or_else(|| Failure::Other("its keys are not valid text".to_owned()))?;
        let bounds: Vec<String> = bounds.into_iter().flatten().flatten().collect();
        if !self.is_held {
            for node in self.nodes {
                self.op
                    .steps
                    .record_sql(node, fingerprint.part_checksums_query(&bounds, &(0..bounds.len() + 1)));
            }
        }

        let mut diff = TableDiff {
            table,
            fingerprint,
            bounds,
            differing_keys: Vec::new(),
        };
        let suspects = self.compare_part_checksums(sides, &diff).await?;
        self.compare_rows(sides, &mut diff, suspects).await?;
        self.add_first_differences(sides, &diff).await?;
        Ok(diff)
    }

    /// The slices of the parts whose checksums differ.
    async fn compare_part_checksums(
        &mut self,
        sides: &mut [Session],
        diff: &TableDiff<'_>,
    ) -> Result<Vec<(usize, Slice)>> {
        let mut on_a = PartChecksums::new();
        let mut on_b = PartChecksums::new();
        let batch_size = if self.op.lab.has_write_load() && !self.is_held {
            PARTS_PER_BATCH
        } else {
            usize::MAX
        };
        let mut took = Duration::ZERO;

        for parts in diff.fingerprint.part_batches(&diff.bounds, batch_size) {
            sleep(took * THROTTLE_FACTOR).await;
            let started = Instant::now();
            let both = session::query_all(sides, &diff.fingerprint.part_checksums_query(&diff.bounds, &parts)).await?;
            on_a.extend(parse_part_checksums(&both[0]));
            on_b.extend(parse_part_checksums(&both[1]));
            took = started.elapsed();
        }

        let mut suspects = Vec::new();
        let all_parts: BTreeSet<usize> = on_a.keys().chain(on_b.keys()).copied().collect();
        for part in all_parts {
            let rows = [&on_a, &on_b].map(|checksums| checksums.get(&part).map_or(0, |(count, _)| *count));
            if on_a.get(&part) == on_b.get(&part) {
                self.result.identical += rows[0];
            } else {
                let count = rows[0].max(rows[1]) / ROWS_PER_SLICE + 1;
                suspects.extend((0..count).map(|number| (part, Slice { number, count })));
            }
        }
        Ok(suspects)
    }

    /// Reads these slices in rounds, with markers sent both ways in between, until each of their rows is known to be
    /// equal or not.
    async fn compare_rows(
        &mut self,
        sides: &mut [Session],
        diff: &mut TableDiff<'_>,
        suspects: Vec<(usize, Slice)>,
    ) -> Result<()> {
        let mut pending: Vec<_> = suspects.into_iter().map(|(part, slice)| (part, slice, None)).collect();
        let started = Instant::now();
        let mut unequal = self.result.differing;
        while !pending.is_empty() {
            for (part, slice, readings) in std::mem::take(&mut pending) {
                let is_first = readings.is_none();
                if is_first && !self.is_held && (unequal >= MAX_DIFFERENCES || started.elapsed() > TOTAL_TIMEOUT) {
                    self.result.is_incomplete = true;
                    break;
                }

                let both =
                    session::query_all(sides, &diff.fingerprint.row_hashes_query(&diff.bounds, part, slice)).await?;
                let mut on_a = parse_row_hashes(&both[0]);
                let mut on_b = parse_row_hashes(&both[1]);
                let keys: BTreeSet<i64> = on_a.keys().chain(on_b.keys()).copied().collect();
                let mut rows: Vec<_> = keys
                    .into_iter()
                    .map(|key| (key, on_a.remove(&key), on_b.remove(&key)))
                    .collect();

                let identical = rows.extract_if(.., |(_, of_a, of_b)| of_a == of_b).count() as u64;
                let mut readings = readings.unwrap_or_else(|| DiffRounds::with_time_limit(REREAD_TIMEOUT));
                let changing = readings.drop_and_count_changing_rows(&mut rows, Clone::clone);
                if !readings.is_finished(changing) {
                    unequal += changing;
                    pending.push((part, slice, Some(readings)));
                    continue;
                }

                self.result.identical += identical;
                self.result.differing += rows.len() as u64;
                self.result.changing += changing;
                for (_, of_a, of_b) in &rows {
                    self.result.missing[0] += u64::from(of_a.is_none());
                    self.result.missing[1] += u64::from(of_b.is_none());
                }
                if !rows.is_empty() {
                    diff.differing_keys
                        .push((part, rows.into_iter().map(|(key, ..)| key).collect()));
                }
            }

            if !pending.is_empty() {
                self.result.drained = wait_which_writes_arrive(&self.op.lab, self.nodes).await;
                if self.result.drained != [true; 2] {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Adds the texts of the first rows that differ to the result.
    async fn add_first_differences(&mut self, sides: &mut [Session], diff: &TableDiff<'_>) -> Result<()> {
        let shown = &mut self.result.other_tables;
        for (part, keys) in &diff.differing_keys {
            let keys = &keys[..keys.len().min(MAX_ROWS_SHOWN - shown.len())];
            if keys.is_empty() {
                break;
            }

            let both = session::query_all(sides, &diff.fingerprint.row_texts_query(&diff.bounds, *part, keys)).await?;
            for key in keys {
                let sides = [0, 1].map(|side| find_key_and_row_by_hash(&both[side], *key));
                let key = sides
                    .iter()
                    .flatten()
                    .map(|(key, _)| key.clone())
                    .next()
                    .unwrap_or_default();
                let sides = sides.map(|side| side.map(|(_, row)| row));
                shown.push(OtherRowDifference {
                    table: diff.table.name.clone(),
                    columns: diff.table.column_names().into_iter().map(str::to_owned).collect(),
                    key,
                    sides,
                });
            }
        }
        Ok(())
    }
}

/// For each side, whether its writes have reached the other.
async fn wait_which_writes_arrive(lab: &Context, [a, b]: &[NodeName; 2]) -> [bool; 2] {
    let arrive = |from, to| markers::wait_until_writes_arrive(lab, from, to, DRAIN_TIMEOUT);
    let (a_to_b, b_to_a) = join(arrive(a, b), arrive(b, a)).await;
    [a_to_b.is_ok(), b_to_a.is_ok()]
}

fn parse_part_checksums(rows: &TextRows) -> PartChecksums {
    let part = |row: &Vec<Option<String>>| {
        let [Some(part), Some(count), Some(sum)] = row.as_slice() else {
            return None;
        };
        Some((part.parse().ok()?, (count.parse().ok()?, sum.clone())))
    };
    rows.iter().filter_map(part).collect()
}

fn parse_row_hashes(rows: &TextRows) -> RowHashes {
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
    let times = match row[3].as_deref() {
        None | Some("1") => String::new(),
        Some(times) => format!(", {times} times"),
    };
    let key = row[1].clone()?;
    let text = row[2].clone()?;
    Some((key, text + &times))
}
