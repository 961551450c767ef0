//! Compares any table of two groups by fingerprints of its parts; only parts that differ are read row by row,
//! so memory stays bounded. Which server wrote a row is known only for the lab's own table (`shared_rows`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join;
use tokio::time::{Instant, sleep};

use crate::drive::shared_rows;
use crate::drive::shared_rows::tables::{self, Rows, Side};
use crate::drive::{Context, Failure, Steps};
use crate::model::primaries::shared_rows::{DiffResult, OtherRowDifference, Pair};
use crate::pg::sql::fingerprints::{self, Fingerprint, Slice};
use crate::runtime::Nodes;

/// The search ends after so many rows that differ; the result then says "at least".
const MOST: usize = 10_000;
const SHOWN: usize = 20;
/// How long a part is read again while its rows keep changing.
const AGAIN: Duration = Duration::from_secs(5);
/// How long all parts that differ are read, together.
const IN_ALL: Duration = Duration::from_secs(30);
/// Parts that are read at once while clients write.
const STRETCH: usize = 50;
/// Then the comparison rests so many times as long as it read: else the clients would complete a fifth fewer writes (bench `diff`).
const REST: u32 = 5;
const SLICE: u64 = 10_000;

/// The rows of a part: the hash of each key, then the hash of each row with that key, and how many such rows there are.
type Part = BTreeMap<i64, BTreeMap<i64, i64>>;
/// The number of rows and the sum of their hashes, for each part.
type Sums = BTreeMap<usize, (u64, String)>;
/// The hash of a key, and the rows that each side has under it.
type Odd = (i64, [Option<BTreeMap<i64, i64>>; 2]);

pub(crate) struct Compared<'a> {
    pub(crate) sides: [Side<'a>; 2],
    pub(crate) print: Fingerprint,
    pub(crate) bounds: Vec<String>,
    /// The hashes of the keys that differ, by part.
    pub(crate) odd: Vec<(usize, Vec<i64>)>,
    pub(crate) found: DiffResult,
}

/// Compares a table once all writes under way have arrived.
pub async fn table<R: Nodes>(
    lab: &Context<R>,
    pair: &Pair,
    table: &str,
    steps: &mut Steps,
) -> Result<DiffResult, Failure> {
    let Compared { sides: [mut a, mut b], print, bounds, odd, found, .. } = compared(lab, pair, table, steps).await?;
    let strange = texts(&mut a, &mut b, (&print, &bounds), &odd).await?;
    Ok(DiffResult { strange, ..found })
}

/// The same, with all that `resolve` needs to repair the table.
pub(crate) async fn compared<'a, R: Nodes>(
    lab: &Context<R>,
    pair: &'a Pair,
    table: &str,
    steps: &mut Steps,
) -> Result<Compared<'a>, Failure> {
    let ([mut a, mut b], shared) = tables::open(lab, &pair.nodes, table).await?;
    let key = a.ask(&fingerprints::key_of(&shared.name)).await?;
    let print = Fingerprint::new(&shared.name, &shared.columns, &key);
    let bounds: Vec<String> =
        a.ask(&print.bounds()).await?.into_iter().filter_map(|row| row.into_iter().next()?).collect();
    for side in [&a, &b] {
        steps.sql(side.name, print.parts(&bounds, &(0..bounds.len() + 1)));
    }
    if let Some(drained) = drain(&a, &b).await {
        let found = DiffResult { drained, ..DiffResult::default() };
        return Ok(Compared { sides: [a, b], print, bounds, odd: Vec::new(), found });
    }
    let (mut here, mut there) = (Sums::new(), Sums::new());
    let at_once = if lab.is_written_to() { STRETCH } else { usize::MAX };
    let mut took = Duration::ZERO;
    for parts in print.stretches(&bounds, at_once) {
        sleep(took * REST).await;
        let (began, text) = (Instant::now(), print.parts(&bounds, &parts));
        let (mine, theirs) = try_join(a.ask(&text), b.ask(&text)).await?;
        here.extend(sums(&mine));
        there.extend(sums(&theirs));
        took = if at_once == STRETCH { began.elapsed() } else { Duration::ZERO };
    }
    let numbers: BTreeSet<usize> = here.keys().chain(there.keys()).copied().collect();
    let suspects: Vec<usize> = numbers.into_iter().filter(|n| here.get(n) != there.get(n)).collect();
    let alike = here.iter().filter(|(n, _)| !suspects.contains(n)).map(|(_, (count, _))| *count).sum();
    let mut found = DiffResult { drained: [true; 2], alike, ..DiffResult::default() };
    let (began, mut odd) = (Instant::now(), Vec::new());
    let rows = |of: &Sums, part| of.get(&part).map_or(0, |(count, _)| *count);
    let slices = suspects.into_iter().flat_map(|part| {
        let count = rows(&here, part).max(rows(&there, part)) / SLICE + 1;
        (0..count).map(move |number| (part, Slice { number, count }))
    });
    for (part, slice) in slices {
        if found.differing >= MOST as u64 || began.elapsed() > IN_ALL {
            found.more = true;
            break;
        }
        let (same, differ, moving) = compare_rows(&mut a, &mut b, &print.rows(&bounds, part, slice)).await?;
        (found.alike, found.differing, found.moving) =
            (found.alike + same, found.differing + differ.len() as u64, found.moving + moving);
        odd.push((part, differ.into_iter().map(|(key, _)| key).collect()));
    }
    Ok(Compared { sides: [a, b], print, bounds, odd, found })
}

/// None once the writes of each side have reached the other; else which of the two directions worked.
async fn drain(a: &Side<'_>, b: &Side<'_>) -> Option<[bool; 2]> {
    let there = shared_rows::arrive((a.name, &a.control), &b.control, shared_rows::DRAIN_LIMIT).await.is_ok();
    let back = shared_rows::arrive((b.name, &b.control), &a.control, shared_rows::DRAIN_LIMIT).await.is_ok();
    (!(there && back)).then_some([there, back])
}

fn sums(rows: &Rows) -> Sums {
    let part = |row: &Vec<Option<String>>| {
        let [Some(part), Some(count), Some(sum)] = row.as_slice() else { return None };
        Some((part.parse().ok()?, (count.parse().ok()?, sum.clone())))
    };
    rows.iter().filter_map(part).collect()
}

fn part(rows: &Rows) -> Part {
    let mut all = Part::new();
    for row in rows {
        let numbers: Vec<i64> = row.iter().flatten().filter_map(|number| number.parse().ok()).collect();
        if let [key, row, count] = numbers[..] {
            all.entry(key).or_default().insert(row, count);
        }
    }
    all
}

/// Reads a part until each of its rows is known to be equal or not. A row differs only if both sides still have what they had before the
/// last marker went both ways. Gives the number of equal rows, the rows that differ, and the number of rows that change too often to tell.
async fn compare_rows(a: &mut Side<'_>, b: &mut Side<'_>, text: &str) -> Result<(u64, Vec<Odd>, u64), Failure> {
    let (began, mut seen) = (Instant::now(), BTreeSet::new());
    loop {
        let (here, there) = try_join(a.ask(text), b.ask(text)).await?;
        let (mut here, mut there) = (part(&here), part(&there));
        let keys: BTreeSet<i64> = here.keys().chain(there.keys()).copied().collect();
        let all = keys.len();
        let sides = keys.into_iter().map(|key| (key, [here.remove(&key), there.remove(&key)]));
        let odd: Vec<Odd> = sides.filter(|(_, [mine, theirs])| mine != theirs).collect();
        let alike = (all - odd.len()) as u64;
        let (known, moving): (Vec<Odd>, Vec<Odd>) = odd.into_iter().partition(|row| seen.contains(row));
        if moving.is_empty() || began.elapsed() > AGAIN || drain(a, b).await.is_some() {
            return Ok((alike, known, moving.len() as u64));
        }
        seen = known.into_iter().chain(moving).collect();
    }
}

async fn texts(
    a: &mut Side<'_>,
    b: &mut Side<'_>,
    (print, bounds): (&Fingerprint, &[String]),
    odd: &[(usize, Vec<i64>)],
) -> Result<Vec<OtherRowDifference>, Failure> {
    let mut all: Vec<OtherRowDifference> = Vec::new();
    for (part, keys) in odd.iter().filter(|(_, keys)| !keys.is_empty()) {
        let keys: Vec<i64> = keys.iter().copied().take(SHOWN - all.len()).collect();
        let text = print.texts(bounds, *part, &keys);
        let (here, there) = try_join(a.ask(&text), b.ask(&text)).await?;
        for key in keys {
            let of = |rows: &Rows| {
                let row = rows.iter().find(|row| row[0].as_deref() == Some(&key.to_string()))?;
                let times = row[3].as_deref().filter(|times| *times != "1");
                let times = times.map_or(String::new(), |times| format!(", {times} times"));
                Some((row[1].clone()?, row[2].clone()? + &times))
            };
            let (mine, theirs) = (of(&here), of(&there));
            let name = mine.iter().chain(&theirs).map(|(name, _)| name.clone()).next().unwrap_or_default();
            all.push(OtherRowDifference { key: name, sides: [mine, theirs].map(|side| side.map(|(_, row)| row)) });
        }
        if all.len() >= SHOWN {
            break;
        }
    }
    Ok(all)
}
