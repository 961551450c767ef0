//! Compares any table of two groups by fingerprints of its parts; only parts that differ are read row by row,
//! so memory stays bounded. Which server wrote a row is known only for the lab's own table (`shared_rows`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::shared_rows::SHOWN;
use crate::drive::shared_rows::markers::{self, DRAIN_LIMIT, Readings};
use crate::drive::shared_rows::tables::{self, Session, ask_both};
use crate::drive::{Context, Done, Operation, Result};
use crate::model::lab::messages::Happened;
use crate::model::primaries::shared_rows::{DiffResult, OtherRowDifference, Pair};
use crate::pg::sql::fingerprints::{self, Fingerprint, Slice};
use crate::pg::sql::rows::Texts;
use crate::runtime::Nodes;

/// The search ends after this many differing rows; the result then says "at least".
const MOST: u64 = 10_000;
/// How long a part is read again while its rows keep changing.
const AGAIN: Duration = Duration::from_secs(5);
/// How long all parts that differ are read, together.
const IN_ALL: Duration = Duration::from_secs(30);
/// Parts that are read at once while clients write.
const STRETCH: usize = 50;
/// Then the comparison sleeps for this multiple of its read time: else the clients would complete a fifth fewer writes (bench `diff`).
const REST: u32 = 5;
const SLICE: u64 = 10_000;

/// The rows of a part: the hash of each key, then the hash of each row with that key, and how many such rows there are.
type Part = BTreeMap<i64, BTreeMap<i64, i64>>;
/// The number of rows and the sum of their hashes, for each part.
type Sums = BTreeMap<usize, (u64, String)>;

/// A comparison, with all that `resolve` needs to repair the table.
pub struct Compared<'a> {
    pub sides: [Session<'a>; 2],
    pub print: Fingerprint,
    pub bounds: Vec<String>,
    /// The hashes of the keys that differ, by part.
    pub odd: Vec<(usize, Vec<i64>)>,
    pub found: DiffResult,
}

/// Compares a table once all writes in flight have arrived.
pub async fn table(op: &Operation<impl Nodes>, pair: &Pair, table: &str) -> Done {
    let mut compared = compare(op, pair, table).await?;
    let strange = compared.first_differences().await?;
    Ok(Happened::Diffed(DiffResult { strange, ..compared.found }))
}

pub async fn compare<'a>(op: &Operation<impl Nodes>, pair: &'a Pair, table: &str) -> Result<Compared<'a>> {
    let lab = &op.lab;
    let (mut sides, shared) = tables::open(lab, &pair.nodes, table).await?;
    let key = sides[0].ask(&fingerprints::key_of(&shared.name)).await?;
    let print = Fingerprint::new(&shared.name, &shared.columns, &key);
    let bounds = sides[0].ask(&print.bounds()).await?;
    let bounds: Vec<String> = bounds.into_iter().filter_map(|row| row.into_iter().next()?).collect();
    for node in &pair.nodes {
        op.steps.sql(node, print.parts(&bounds, &(0..bounds.len() + 1)));
    }
    let found = DiffResult { drained: drain(lab, &sides).await, ..DiffResult::default() };
    let mut compared = Compared { sides, print, bounds, odd: Vec::new(), found };
    if compared.found.drained == [true; 2] {
        compared.compare_parts(lab).await?;
    }
    Ok(compared)
}

impl Compared<'_> {
    async fn compare_parts(&mut self, lab: &Context<impl Nodes>) -> Result<()> {
        let (mut here, mut there) = (Sums::new(), Sums::new());
        let at_once = if lab.is_written_to() { STRETCH } else { usize::MAX };
        let mut took = Duration::ZERO;
        for parts in self.print.stretches(&self.bounds, at_once) {
            sleep(took * REST).await;
            let began = Instant::now();
            let [mine, theirs] = ask_both(&mut self.sides, &self.print.parts(&self.bounds, &parts)).await?;
            here.extend(sums(&mine));
            there.extend(sums(&theirs));
            took = if at_once == STRETCH { began.elapsed() } else { Duration::ZERO };
        }
        let parts: BTreeSet<usize> = here.keys().chain(there.keys()).copied().collect();
        let (equal, suspects): (Vec<usize>, Vec<usize>) = parts.iter().partition(|n| here.get(n) == there.get(n));
        let rows = |of: &Sums, part| of.get(&part).map_or(0, |(count, _)| *count);
        self.found.alike = equal.into_iter().map(|part| rows(&here, part)).sum();
        let began = Instant::now();
        for part in suspects {
            let count = rows(&here, part).max(rows(&there, part)) / SLICE + 1;
            for number in 0..count {
                if self.found.differing >= MOST || began.elapsed() > IN_ALL {
                    self.found.more = true;
                    return Ok(());
                }
                self.compare_rows(lab, part, Slice { number, count }).await?;
            }
        }
        Ok(())
    }

    /// Reads a slice of a part until each of its rows is known to be equal or not.
    async fn compare_rows(&mut self, lab: &Context<impl Nodes>, part: usize, slice: Slice) -> Result<()> {
        let text = self.print.rows(&self.bounds, part, slice);
        let mut readings = Readings::within(AGAIN);
        loop {
            let [mut here, mut there] = ask_both(&mut self.sides, &text).await?.map(hashes);
            let keys: BTreeSet<i64> = here.keys().chain(there.keys()).copied().collect();
            let mut rows: Vec<_> = keys.into_iter().map(|key| (key, here.remove(&key), there.remove(&key))).collect();
            let alike = rows.extract_if(.., |(_, mine, theirs)| mine == theirs).count() as u64;
            let moving = readings.keep_differing(&mut rows, Clone::clone);
            if readings.are_over(moving) || drain(lab, &self.sides).await != [true; 2] {
                self.found.alike += alike;
                self.found.differing += rows.len() as u64;
                self.found.moving += moving;
                if !rows.is_empty() {
                    self.odd.push((part, rows.into_iter().map(|(key, ..)| key).collect()));
                }
                return Ok(());
            }
        }
    }

    /// The texts of the first rows that differ.
    async fn first_differences(&mut self) -> Result<Vec<OtherRowDifference>> {
        let mut all = Vec::new();
        for (part, keys) in &self.odd {
            let keys = &keys[..keys.len().min(SHOWN - all.len())];
            let both = ask_both(&mut self.sides, &self.print.texts(&self.bounds, *part, keys)).await?;
            for key in keys {
                let sides = both.each_ref().map(|rows| key_and_row(rows, *key));
                let key = sides.iter().flatten().map(|(key, _)| key.clone()).next().unwrap_or_default();
                all.push(OtherRowDifference { key, sides: sides.map(|side| side.map(|(_, row)| row)) });
            }
            if all.len() >= SHOWN {
                break;
            }
        }
        Ok(all)
    }
}

/// For each side, whether its writes have reached the other.
async fn drain(lab: &Context<impl Nodes>, [a, b]: &[Session<'_>; 2]) -> [bool; 2] {
    let there = markers::drain(lab, a.name, b.name, DRAIN_LIMIT).await.is_ok();
    [there, markers::drain(lab, b.name, a.name, DRAIN_LIMIT).await.is_ok()]
}

fn sums(rows: &Texts) -> Sums {
    let part = |row: &Vec<Option<String>>| {
        let [Some(part), Some(count), Some(sum)] = row.as_slice() else { return None };
        Some((part.parse().ok()?, (count.parse().ok()?, sum.clone())))
    };
    rows.iter().filter_map(part).collect()
}

fn hashes(rows: Texts) -> Part {
    let mut all = Part::new();
    for row in rows {
        let numbers: Vec<i64> = row.iter().flatten().filter_map(|number| number.parse().ok()).collect();
        if let [key, row, count] = numbers[..] {
            all.entry(key).or_default().insert(row, count);
        }
    }
    all
}

/// The texts of the key with this hash and of its row.
fn key_and_row(rows: &Texts, hash: i64) -> Option<(String, String)> {
    let row = rows.iter().find(|row| row[0] == Some(hash.to_string()))?;
    let times = row[3].as_deref().filter(|times| *times != "1");
    let times = times.map_or(String::new(), |times| format!(", {times} times"));
    Some((row[1].clone()?, row[2].clone()? + &times))
}
