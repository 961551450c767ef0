//! The delay line: what was read waits here until it is due, in order.
//!
//! Each segment has its own due time, so a delay adds latency and leaves throughput alone. Memory is bounded by [`MEMORY`] for each direction of a
//! connection: a program that sends more has to wait, as with a full TCP window. Timers count milliseconds, so a segment may be 1 ms late.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use tokio::time::Instant;

use crate::model::network::links::Slow;

/// Maximum bytes in flight: 80 ms at 50 MB/s.
const MEMORY: usize = 4 * 1024 * 1024;
/// Memory overhead per segment, in bytes.
const OVERHEAD: usize = 64;

#[derive(Debug)]
pub(super) enum Piece {
    Bytes(Vec<u8>),
    End(io::Result<()>),
}

#[derive(Debug, Default)]
pub(super) struct DelayLine {
    pieces: VecDeque<(Instant, Piece)>,
    /// Bytes of the first segment already forwarded.
    done: usize,
    size: usize,
    ended: bool,
    random: fastrand::Rng,
}

impl DelayLine {
    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Whether more may be read. Without a delay: only when everything was forwarded.
    pub(super) fn takes_more(&self, slow: Option<Slow>) -> bool {
        !self.ended && if slow.is_some() { self.size < MEMORY } else { self.pieces.is_empty() }
    }

    pub(super) fn push(&mut self, piece: Piece, slow: Option<Slow>) {
        let wanted = Instant::now() + slow.map_or(Duration::ZERO, |slow| self.random_delay(slow));
        // No segment overtakes the one before it.
        let due = self.pieces.back().map_or(wanted, |(last, _)| wanted.max(*last));
        match &piece {
            Piece::Bytes(bytes) => self.size += bytes.len() + OVERHEAD,
            Piece::End(_) => self.ended = true,
        }
        self.pieces.push_back((due, piece));
    }

    fn random_delay(&mut self, slow: Slow) -> Duration {
        let (low, high) = (slow.delay_us - slow.jitter_us, slow.delay_us + slow.jitter_us);
        Duration::from_micros(self.random.u64(low..=high))
    }

    /// Applies a changed delay: nothing in flight waits longer than the new delay allows.
    pub(super) fn retime(&mut self, slow: Option<Slow>) {
        let latest = Instant::now() + slow.map_or(Duration::ZERO, |s| Duration::from_micros(s.delay_us + s.jitter_us));
        for (due, _) in &mut self.pieces {
            *due = latest.min(*due);
        }
    }

    /// The next segment and its due time. No bytes means end of stream.
    pub(super) fn next(&self) -> Option<(Instant, Option<&[u8]>)> {
        self.pieces.front().map(|(due, piece)| match piece {
            Piece::Bytes(bytes) => (*due, Some(&bytes[self.done..])),
            Piece::End(_) => (*due, None),
        })
    }

    /// Marks bytes of the next segment as forwarded. Returns the segment once it is complete.
    pub(super) fn handed_on(&mut self, count: usize) -> Option<Piece> {
        self.done += count;
        let is_complete =
            |(_, piece): &mut (Instant, Piece)| !matches!(piece, Piece::Bytes(bytes) if self.done < bytes.len());
        let (_, piece) = self.pieces.pop_front_if(is_complete)?;
        self.done = 0;
        if let Piece::Bytes(bytes) = &piece {
            self.size -= bytes.len() + OVERHEAD;
        }
        Some(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Whatever the delays, segments come out in the order they went in, none before its time, and none is lost.
        #[test]
        fn order_is_kept(delays in prop::collection::vec((1_u64..100_000, 0_u64..100), 1..60)) {
            let mut line = DelayLine::default();
            let before = Instant::now();
            for (i, (delay, share)) in delays.iter().enumerate() {
                let slow = Slow::new(*delay, delay * share / 100).unwrap();
                line.push(Piece::Bytes(vec![i as u8; 1 + i % 3]), Some(slow));
                let (due, _) = line.pieces[line.pieces.len() - 1];
                prop_assert!(due >= before + Duration::from_micros(slow.delay_us - slow.jitter_us));
            }
            prop_assert!(line.pieces.iter().is_sorted_by_key(|(due, _)| *due));
            line.retime(Some(Slow::new(10, 0).unwrap()));
            prop_assert!(line.pieces.iter().all(|(due, _)| *due <= Instant::now() + Duration::from_micros(10)));
            for i in 0..delays.len() {
                while let Some((_, Some(bytes))) = line.next() {
                    prop_assert_eq!(bytes[0], i as u8);
                    if line.handed_on(1).is_some() { break }
                }
            }
            prop_assert!(line.is_empty() && line.size == 0);
        }
    }
}
