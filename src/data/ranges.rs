//! A set of numbers kept as ranges, so that millions of consecutive ids need little memory. A tree, as in
//! `rangemap`, would have to search for each write, whereas this appends it.

use serde::{Deserialize, Serialize};

/// A set of `u64`, as sorted ranges (first, last) that neither touch nor overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ranges(Vec<(u64, u64)>);

impl Ranges {
    /// The ranges, in order.
    pub fn as_slice(&self) -> &[(u64, u64)] {
        &self.0
    }

    /// How many numbers are in the set.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|(first, last)| last - first + 1).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, n: u64) -> bool {
        let after = self.0.partition_point(|(first, _)| *first <= n);
        after > 0 && self.0[after - 1].1 >= n
    }

    /// Adds `first..=last`. Appending at the end, the usual case, searches and moves nothing.
    pub fn insert(&mut self, first: u64, last: u64) {
        debug_assert!(first <= last);
        match self.0.last_mut() {
            Some(end) if first <= end.1 => self.merge(first, last),
            Some(end) if first == end.1 + 1 => end.1 = last,
            _ => self.0.push((first, last)),
        }
    }

    /// Replaces the ranges that `first..=last` touches or overlaps by one.
    fn merge(&mut self, first: u64, last: u64) {
        let from = self.0.partition_point(|(_, end)| end.saturating_add(1) < first);
        let to = self.0.partition_point(|(begin, _)| *begin <= last.saturating_add(1));
        let merged = match self.0.get(from..to) {
            Some([.., end]) => (first.min(self.0[from].0), last.max(end.1)),
            _ => (first, last),
        };
        self.0.splice(from..to, [merged]);
    }

    /// Adds all of `other`.
    pub(crate) fn extend(&mut self, other: &Self) {
        for (first, last) in &other.0 {
            self.insert(*first, *last);
        }
    }

    /// What is in `self` and not in `other`.
    #[must_use]
    pub(crate) fn difference(&self, other: &Self) -> Self {
        let mut rest = Vec::new();
        let mut holes = other.0.iter().peekable();
        'ranges: for &(mut first, last) in &self.0 {
            while holes.next_if(|hole| hole.1 < first).is_some() {}

            for &(begin, end) in holes.clone().take_while(|hole| hole.0 <= last) {
                if begin > first {
                    rest.push((first, begin - 1));
                }
                if end >= last {
                    continue 'ranges;
                }
                first = end + 1;
            }

            rest.push((first, last));
        }
        Self(rest)
    }

    /// What is in both sets.
    #[must_use]
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }
}

impl FromIterator<(u64, u64)> for Ranges {
    fn from_iter<I: IntoIterator<Item = (u64, u64)>>(ranges: I) -> Self {
        let mut set = Self::default();
        for (first, last) in ranges {
            set.insert(first, last);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn arb_ranges() -> impl Strategy<Value = Vec<(u64, u64)>> {
        prop::collection::vec((0u64..80, 0u64..12).prop_map(|(a, n)| (a, a + n)), 0..20)
    }

    fn naive(ranges: &[(u64, u64)]) -> BTreeSet<u64> {
        ranges.iter().flat_map(|(a, b)| *a..=*b).collect()
    }

    fn to_set(set: &Ranges) -> BTreeSet<u64> {
        naive(set.as_slice())
    }

    proptest! {
        #[test]
        fn behaves_like_btree_set(a in arb_ranges(), b in arb_ranges()) {
            let (x, y): (Ranges, Ranges) = (a.iter().copied().collect(), b.iter().copied().collect());
            let (nx, ny) = (naive(&a), naive(&b));
            prop_assert_eq!(to_set(&x), nx.clone());
            prop_assert_eq!(x.count(), nx.len() as u64);
            prop_assert!(x.as_slice().windows(2).all(|w| w[0].1 + 1 < w[1].0), "ranges touch: {:?}", x);
            prop_assert_eq!(to_set(&x.difference(&y)), nx.difference(&ny).copied().collect());
            prop_assert_eq!(to_set(&x.intersection(&y)), nx.intersection(&ny).copied().collect());
            for n in 0..95 { prop_assert_eq!(x.contains(n), nx.contains(&n)); }
            let mut both = x.clone();
            both.extend(&y);
            prop_assert_eq!(to_set(&both), nx.union(&ny).copied().collect());
        }
    }
}
