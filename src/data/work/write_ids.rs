//! Sets of writes, as ranges of sequence numbers for each client.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ranges::Ranges;
use crate::text::joined;

/// What the client learned of one write. Never decided by time; see `docs/development/decisions/05-durability-guarantees.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Ack {
    /// `CommandComplete` with the expected tag.
    Acked,
    /// The same, after the WARNING that the wait for a synchronous standby was cancelled.
    AckedWithWarning,
    /// An ERROR followed by `ReadyForQuery`.
    Failed,
    /// Anything else: the connection ended, the server sent FATAL.
    Unknown,
}

/// Consecutive writes of one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    pub client: u32,
    /// First sequence number.
    pub first: u64,
    /// Last sequence number, inclusive.
    pub last: u64,
}

impl IdRange {
    pub fn count(&self) -> u64 {
        self.last - self.first + 1
    }
}

/// Sets of write ids, per client.
pub type WriteIds = BTreeMap<u32, Ranges>;

/// How many ids there are.
pub fn count_ids(ids: &WriteIds) -> u64 {
    ids.values().map(Ranges::count).sum()
}

/// `a` without `b`, per client.
pub fn ids_difference(a: &WriteIds, b: &WriteIds) -> WriteIds {
    map_ranges(a, |client, set| {
        b.get(client).map_or_else(|| set.clone(), |other| set.difference(other))
    })
}

/// The ids in both.
pub fn ids_intersection(a: &WriteIds, b: &WriteIds) -> WriteIds {
    map_ranges(a, |client, set| {
        b.get(client)
            .map_or_else(Ranges::default, |other| set.intersection(other))
    })
}

/// The first few ids as ranges: `1: 5-9`.
pub fn format_first_ids(ids: &WriteIds) -> String {
    const SHOWN: usize = 4;
    let format_range = |client: &u32, (first, last): &(u64, u64)| {
        if first == last {
            format!("{client}: {first}")
        } else {
            format!("{client}: {first}-{last}")
        }
    };
    let mut ranges = ids
        .iter()
        .flat_map(|(client, set)| set.as_slice().iter().map(move |range| format_range(client, range)));

    let shown = joined(ranges.by_ref().take(SHOWN), ", ");
    if ranges.next().is_some() {
        format!("{shown}, ...")
    } else {
        shown
    }
}

/// The ids in either.
pub fn ids_union(a: &WriteIds, b: &WriteIds) -> WriteIds {
    let mut all = a.clone();
    add_all(&mut all, b);
    all
}

pub fn add_all(ids: &mut WriteIds, added: &WriteIds) {
    for (client, set) in added {
        ids.entry(*client).or_default().extend(set);
    }
}

/// Replaces the ids of each client by what `map` returns, and drops the clients that have none left.
fn map_ranges(ids: &WriteIds, map: impl Fn(&u32, &Ranges) -> Ranges) -> WriteIds {
    ids.iter()
        .map(|(client, set)| (*client, map(client, set)))
        .filter(|(_, set)| !set.is_empty())
        .collect()
}

pub fn add_range(ids: &mut WriteIds, range: IdRange) {
    ids.entry(range.client).or_default().insert(range.first, range.last);
}
