//! A random number generator that is reproducible for a seed, on every machine and with every version of the program.
//!
//! The generator is xorshift128 as in `rand_xorshift`, whose stream is fixed. How its numbers
//! become choices is implemented here, because the `rand` crate may change that with its version.

use rand_core::{Rng as _, SeedableRng as _};
use rand_xorshift::XorShiftRng;

/// Random choices, reproducible from a seed.
#[derive(Clone, Debug)]
pub struct SeededRng(XorShiftRng);

impl SeededRng {
    /// The generator of one round.
    pub fn new(seed: u64, round: u32) -> Self {
        // Rounds must not share a stream: any odd number with well mixed bits works.
        const ROUND_MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
        Self(XorShiftRng::seed_from_u64(
            seed ^ u64::from(round).wrapping_mul(ROUND_MULTIPLIER),
        ))
    }

    /// A number below `n`; 0 if `n` is 0.
    pub fn below(&mut self, n: u64) -> u64 {
        // The upper half of the product: uniform, up to a bias of one in 2^64 / n.
        ((u128::from(self.0.next_u64()) * u128::from(n)) >> 64) as u64
    }

    /// A number from `low` to `high`, inclusive.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    /// True with a probability of `percent` in 100.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// A random element; None if the slice is empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.below(items.len() as u64) as usize)
    }

    /// `count` elements in random order, or all if there are fewer.
    pub fn sample<T: Clone>(&mut self, items: &[T], count: usize) -> Vec<T> {
        let mut left = items.to_vec();
        let mut taken = Vec::new();
        while taken.len() < count && !left.is_empty() {
            taken.push(left.remove(self.below(left.len() as u64) as usize));
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pinned: a different stream would change the run of every seed that users have saved.
    #[test]
    fn stream_for_seed_is_stable() {
        let mut rng = SeededRng::new(7, 3);
        let drawn: Vec<u64> = (0..8).map(|_| rng.below(1_000)).collect();
        assert_eq!(drawn, EXPECTED);
    }

    const EXPECTED: [u64; 8] = [530, 64, 871, 782, 852, 746, 218, 512];

    #[test]
    fn values_stay_within_and_reach_bounds() {
        let mut rng = SeededRng::new(1, 1);
        let drawn: Vec<u64> = (0..2_000).map(|_| rng.between(3, 9)).collect();
        assert_eq!((drawn.iter().min(), drawn.iter().max()), (Some(&3), Some(&9)));
        assert!(
            (3..=9).all(|n| drawn.iter().filter(|f| **f == n).count() > 200),
            "each about 285 times"
        );
        assert_eq!((rng.below(0), rng.pick::<u8>(&[])), (0, None));
        let all = [1, 2, 3, 4, 5];

        for count in 0..7 {
            let mut sampled = rng.sample(&all, count);
            assert_eq!(sampled.len(), count.min(5));
            sampled.sort_unstable();
            sampled.dedup();
            assert_eq!(sampled.len(), count.min(5), "each once");
        }
    }
}
