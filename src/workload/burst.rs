//! The extra writes that were asked for: how many are still to be sent, and what became of the others.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use replab_data::work::write_ids::Ack;
use replab_data::work::writer::Burst;
use replab_data::{WriteId, lock_ignoring_poison};

#[derive(Debug, Default)]
pub(super) struct BurstCounter {
    /// Every write reads this, so it isn't behind the lock.
    unsent: AtomicU64,
    latest: Mutex<Option<Progress>>,
    /// Whether the next of these writes is to be marked.
    marks_next: AtomicBool,
    /// The marked write, until it is reported.
    marked: Mutex<Option<WriteId>>,
}

#[derive(Debug)]
struct Progress {
    burst: Burst,
    requested_at: Instant,
    is_reported: bool,
}

impl BurstCounter {
    /// Adds writes to the unfinished burst, or begins a new one.
    pub(super) fn add_writes(&self, count: u64) {
        let mut latest = lock_ignoring_poison(&self.latest);
        latest.take_if(|progress| progress.burst.is_finished());
        let progress = latest.get_or_insert_with(|| Progress {
            burst: Burst::default(),
            requested_at: Instant::now(),
            is_reported: true,
        });
        progress.burst.requested += count;
        self.unsent.fetch_add(count, Ordering::Relaxed);
    }

    pub(super) fn add_marked_write(&self) {
        self.marks_next.store(true, Ordering::Relaxed);
        self.add_writes(1);
    }

    pub(super) fn has_unsent_marked_write(&self) -> bool {
        self.marks_next.load(Ordering::Relaxed)
    }

    /// Records that a write which [`Self::try_take_one`] has allowed is being sent.
    pub(super) fn record_attempt(&self, id: WriteId) {
        if self.marks_next.swap(false, Ordering::Relaxed) {
            *lock_ignoring_poison(&self.marked) = Some(id);
        }
    }

    pub(super) fn take_marked_write(&self) -> Option<WriteId> {
        lock_ignoring_poison(&self.marked).take()
    }

    pub(super) fn try_take_one(&self) -> bool {
        let take_one = |unsent: u64| unsent.checked_sub(1);
        self.is_pending()
            && self
                .unsent
                .try_update(Ordering::Relaxed, Ordering::Relaxed, take_one)
                .is_ok()
    }

    pub(super) fn is_pending(&self) -> bool {
        self.unsent.load(Ordering::Relaxed) > 0
    }

    /// Records the result of a write that [`Self::try_take_one`] has allowed.
    pub(super) fn record_result(&self, ack: Ack) {
        let mut latest = lock_ignoring_poison(&self.latest);
        let Some(progress) = latest.as_mut() else { return };
        progress.is_reported = false;

        let burst = &mut progress.burst;
        burst.answered += 1;
        burst.acked += u64::from(matches!(ack, Ack::Acked | Ack::AckedWithWarning));
        burst.warned += u64::from(ack == Ack::AckedWithWarning);
        burst.took_us = progress.requested_at.elapsed().as_micros() as u64;
    }

    /// The burst, if a write has had its result since the last call.
    pub(super) fn take_progress(&self) -> Option<Burst> {
        let mut latest = lock_ignoring_poison(&self.latest);
        let progress = latest.as_mut().filter(|progress| !progress.is_reported)?;
        progress.is_reported = true;
        Some(progress.burst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(counter: &BurstCounter) -> Option<[u64; 4]> {
        let burst = counter.take_progress()?;
        Some([burst.requested, burst.answered, burst.acked, burst.warned])
    }

    #[test]
    fn a_request_joins_the_burst_until_that_is_finished() {
        let counter = BurstCounter::default();
        counter.add_writes(2);
        assert_eq!(counts(&counter), None);

        counter.record_result(Ack::Acked);
        counter.add_writes(1);
        assert_eq!(counts(&counter), Some([3, 1, 1, 0]));
        counter.record_result(Ack::Unknown);
        counter.record_result(Ack::AckedWithWarning);
        assert_eq!(counts(&counter), Some([3, 3, 2, 1]));
        assert_eq!(counts(&counter), None);

        counter.add_writes(1);
        counter.record_result(Ack::Failed);
        assert_eq!(counts(&counter), Some([1, 1, 0, 0]));
    }
}
