//! Rate limiting for the clients.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use replab_data::lock_ignoring_poison;

use super::WriterConfig;
use crate::burst::BurstCounter;

/// The maximum schedule lag that is caught up. The rest is dropped, so there is no burst after a stall.
const MAX_CATCH_UP: Duration = Duration::from_millis(50);

/// When a client may make its next write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Permit {
    Now,
    /// Now, as a part of a burst.
    Burst,
    At(Instant),
    /// Wait for another plan or a command.
    Idle,
}

/// The time of one write. A client keeps it until then, because a new one at every wake-up would be later each time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    at: Instant,
    /// The schedule that it belongs to.
    generation: u64,
}

/// The schedule of all clients: one slot for each write. Slots are absolute times, so late timers don't add up.
#[derive(Debug)]
pub(super) struct RateLimiter {
    next: Mutex<Slot>,
}

impl RateLimiter {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            next: Mutex::new(Slot { at: now, generation: 0 }),
        }
    }

    /// Restarts the schedule after a plan change. The slots that were handed out no longer count.
    pub(super) fn restart_schedule(&self, now: Instant) {
        let mut next = lock_ignoring_poison(&self.next);
        next.at = now;
        next.generation += 1;
    }

    /// `reserved` is the client's slot. After `Permit::At`, the client asks again when it wakes up.
    pub(super) fn next_write_permit(
        &self,
        plan: &WriterConfig,
        burst: &BurstCounter,
        reserved: &mut Option<Slot>,
        clock: impl FnOnce() -> Instant,
    ) -> Permit {
        if plan.held {
            return Permit::Idle;
        }
        if burst.try_take_one() {
            return Permit::Burst;
        }

        match plan.rate {
            _ if plan.paused || plan.clients == 0 => Permit::Idle,
            None => Permit::Now,
            Some(rate) if rate > 0.0 => {
                let now = clock();
                let slot = self.keep_or_reserve(reserved.take(), rate, now);
                if slot.at <= now {
                    return Permit::Now;
                }
                *reserved = Some(slot);
                Permit::At(slot.at)
            }
            Some(_) => Permit::Idle,
        }
    }

    fn keep_or_reserve(&self, reserved: Option<Slot>, rate: f64, now: Instant) -> Slot {
        let generation = lock_ignoring_poison(&self.next).generation;
        match reserved {
            Some(slot) if slot.generation == generation => slot,
            _ => Slot {
                at: self.reserve_next_write_time(rate, now),
                generation,
            },
        }
    }

    pub(super) fn reserve_next_write_time(&self, rate: f64, now: Instant) -> Instant {
        let gap = Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::from_hours(1));
        let mut next = lock_ignoring_poison(&self.next);
        let earliest = now.checked_sub(MAX_CATCH_UP.max(gap)).unwrap_or(now);
        let at = next.at.max(earliest);
        next.at = at + gap;
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(rate: Option<f64>) -> WriterConfig {
        WriterConfig {
            clients: 4,
            rate,
            ..WriterConfig::default()
        }
    }

    /// How many writes one client gets out in `span`, whose timers come `late` and whose writes take `busy`.
    fn count(rate: f64, span: Duration, late: Duration, busy: Duration) -> u32 {
        let start = Instant::now();
        let pace = RateLimiter::new(start);
        let extra = BurstCounter::default();
        let mut now = start;
        let mut writes = 0;
        while now < start + span {
            let mut reserved = None;
            while let Permit::At(slot) = pace.next_write_permit(&plan(Some(rate)), &extra, &mut reserved, || now) {
                now = slot + late;
            }
            now += busy;
            writes += 1;
        }
        writes
    }

    #[test]
    fn rate_holds_despite_late_timers() {
        let ms = Duration::from_millis(1);
        for (rate, seconds) in [(10.0, 10), (500.0, 2), (5_000.0, 1), (0.5, 20)] {
            let writes = f64::from(count(rate, Duration::from_secs(seconds), ms, Duration::from_micros(20)));
            let wanted = rate * seconds as f64;
            assert!(
                (writes - wanted).abs() <= wanted * 0.02 + 1.0,
                "{rate}: {writes} of {wanted}"
            );
        }
    }

    #[test]
    fn a_client_that_is_woken_keeps_its_slot_until_the_schedule_restarts() {
        let now = Instant::now();
        let pace = RateLimiter::new(now);
        let mut reserved = None;
        let mut ask = || pace.next_write_permit(&plan(Some(2.0)), &BurstCounter::default(), &mut reserved, || now);
        assert_eq!(ask(), Permit::Now);
        for _ in 0..60 {
            assert_eq!(ask(), Permit::At(now + Duration::from_millis(500)));
        }

        pace.restart_schedule(now);
        assert_eq!(ask(), Permit::Now);
    }

    #[test]
    fn no_burst_after_a_stall() {
        let start = Instant::now();
        let pace = RateLimiter::new(start);
        let extra = BurstCounter::default();
        let later = start + Duration::from_mins(1);
        let flood = (0..10_000)
            .take_while(|_| pace.next_write_permit(&plan(Some(1_000.0)), &extra, &mut None, || later) == Permit::Now)
            .count();
        assert!(flood <= 52, "{flood}");
    }

    #[test]
    fn pause_allows_burst_writes_but_hold_does_not() {
        let pace = RateLimiter::new(Instant::now());
        let extra = BurstCounter::default();
        let paused = WriterConfig {
            paused: true,
            ..plan(None)
        };
        extra.add_writes(2);
        let got: Vec<_> = (0..3)
            .map(|_| pace.next_write_permit(&paused, &extra, &mut None, Instant::now))
            .collect();
        assert_eq!(got, [Permit::Burst, Permit::Burst, Permit::Idle]);
        extra.add_writes(1);
        let held = WriterConfig {
            held: true,
            ..plan(None)
        };
        assert_eq!(
            pace.next_write_permit(&held, &extra, &mut None, Instant::now),
            Permit::Idle,
            "not even these"
        );

        assert_eq!(
            pace.next_write_permit(&paused, &extra, &mut None, Instant::now),
            Permit::Burst,
            "they are written later"
        );
        assert_eq!(
            pace.next_write_permit(&plan(None), &extra, &mut None, Instant::now),
            Permit::Now
        );
        assert_eq!(
            pace.next_write_permit(&WriterConfig::default(), &extra, &mut None, Instant::now),
            Permit::Idle,
            "no clients"
        );

        assert_eq!(
            pace.next_write_permit(&plan(Some(0.0)), &extra, &mut None, Instant::now),
            Permit::Idle
        );
    }
}
