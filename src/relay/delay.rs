//! The delay line: what was read waits here until it is due, in order.
//!
//! Each segment has its own due time, so a delay adds latency and leaves throughput alone. Memory is bounded by
//! [`MAX_BUFFERED_BYTES`] for each direction of a connection: a program that sends more has to wait, as with a full TCP
//! window. Timers count milliseconds, so a segment may be 1 ms late.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use replab_data::network::links::LinkDelay;
use tokio::time::Instant;

/// Maximum bytes in flight: 80 ms at 50 MB/s.
const MAX_BUFFERED_BYTES: usize = 4 * 1024 * 1024;
/// Memory overhead per segment, in bytes.
const OVERHEAD: usize = 64;

#[derive(Debug)]
pub(super) enum Segment {
    /// Bytes, with the time at which they were read.
    Bytes(Vec<u8>, Instant),
    /// The end of the stream, or the error that ended it.
    End(io::Result<()>),
}

#[derive(Debug, Default)]
pub(super) struct DelayLine {
    /// Each segment with its due time.
    segments: VecDeque<(Instant, Segment)>,
    /// Bytes of the first segment already forwarded.
    forwarded: usize,
    /// The bytes that the segments take, with their overhead.
    size: usize,
    ended: bool,
    random: fastrand::Rng,
}

impl DelayLine {
    pub(super) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Whether more may be read. Without a delay: only when everything was forwarded.
    pub(super) fn has_capacity(&self, link_delay: Option<LinkDelay>) -> bool {
        if self.ended {
            return false;
        }

        if link_delay.is_some() {
            self.size < MAX_BUFFERED_BYTES
        } else {
            self.segments.is_empty()
        }
    }

    pub(super) fn push(&mut self, segment: Segment, link_delay: Option<LinkDelay>) {
        let wanted = Instant::now() + link_delay.map_or(Duration::ZERO, |slow| self.random_delay(slow));
        // No segment overtakes the one before it.
        let due = self.segments.back().map_or(wanted, |(last, _)| wanted.max(*last));
        match &segment {
            Segment::Bytes(bytes, _) => self.size += bytes.len() + OVERHEAD,
            Segment::End(_) => self.ended = true,
        }
        self.segments.push_back((due, segment));
    }

    fn random_delay(&mut self, link_delay: LinkDelay) -> Duration {
        let low = link_delay.delay_us - link_delay.jitter_us;
        let high = link_delay.delay_us + link_delay.jitter_us;
        Duration::from_micros(self.random.u64(low..=high))
    }

    /// Applies a changed delay: nothing in flight waits longer than the new delay allows.
    pub(super) fn apply_changed_delay(&mut self, link_delay: Option<LinkDelay>) {
        let longest_us = link_delay.map_or(0, |delay| delay.delay_us + delay.jitter_us);
        let latest = Instant::now() + Duration::from_micros(longest_us);
        for (due, _) in &mut self.segments {
            *due = latest.min(*due);
        }
    }

    /// The due time of the next segment, and its bytes that aren't forwarded yet. The bytes are None at the end of the
    /// stream.
    pub(super) fn peek_next_segment(&self) -> Option<(Instant, Option<&[u8]>)> {
        self.segments.front().map(|(due, segment)| match segment {
            Segment::Bytes(bytes, _) => (*due, Some(&bytes[self.forwarded..])),
            Segment::End(_) => (*due, None),
        })
    }

    /// When the bytes of the next segment were read.
    pub(super) fn next_read_at(&self) -> Option<Instant> {
        if let (_, Segment::Bytes(_, read_at)) = self.segments.front()? {
            Some(*read_at)
        } else {
            None
        }
    }

    /// Marks bytes of the next segment as forwarded. Returns the segment once it is complete.
    pub(super) fn advance(&mut self, forwarded_bytes: usize) -> Option<Segment> {
        self.forwarded += forwarded_bytes;
        if let Some((_, Segment::Bytes(bytes, _))) = self.segments.front()
            && self.forwarded < bytes.len()
        {
            return None;
        }

        let (_, segment) = self.segments.pop_front()?;
        self.forwarded = 0;
        if let Segment::Bytes(bytes, _) = &segment {
            self.size -= bytes.len() + OVERHEAD;
        }
        Some(segment)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Whatever the delays, segments come out in the order they went in, none before its time, and none is lost.
        #[test]
        fn order_is_preserved(delays in prop::collection::vec((1_u64..100_000, 0_u64..100), 1..60)) {
            let mut line = DelayLine::default();
            let before = Instant::now();
            for (i, (delay, share)) in delays.iter().enumerate() {
                let slow = LinkDelay::new(*delay, delay * share / 100).unwrap();
                line.push(Segment::Bytes(vec![i as u8; 1 + i % 3], before), Some(slow));
                let (due, _) = line.segments[line.segments.len() - 1];
                prop_assert!(due >= before + Duration::from_micros(slow.delay_us - slow.jitter_us));
            }
            prop_assert!(line.segments.iter().is_sorted_by_key(|(due, _)| *due));
            line.apply_changed_delay(Some(LinkDelay::new(10, 0).unwrap()));
            prop_assert!(line.segments.iter().all(|(due, _)| *due <= Instant::now() + Duration::from_micros(10)));
            for i in 0..delays.len() {
                while let Some((_, Some(bytes))) = line.peek_next_segment() {
                    prop_assert_eq!(bytes[0], i as u8);
                    if line.advance(1).is_some() { break }
                }
            }
            prop_assert!(line.is_empty() && line.size == 0);
        }
    }
}
