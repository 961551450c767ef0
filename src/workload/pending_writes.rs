//! Writes tried and completed since the last flush, as ranges: a few entries for each client, however fast it writes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::sync::Notify;

use crate::model::work::ledger::{Ack, IdRange};
use crate::model::{WriteId, locked};
use crate::workload::{ClientState, WriterEvent};

/// Clients stop at this many entries: the lab isn't consuming them.
const FULL: usize = 16 * 1024;
const LATENCY_EVERY: Duration = Duration::from_millis(500);
const IN_FLIGHT_EVERY: Duration = Duration::from_millis(100);
const IN_FLIGHT_AFTER: Duration = Duration::from_millis(50);

/// Write latency, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The number of responses, excluding unknown outcomes.
    pub count: u64,
    /// The median.
    pub p50_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
    pub max_us: u64,
}

/// What all clients record. They are on one thread: the lock is hardly ever waited for.
#[derive(Debug)]
pub(super) struct PendingWrites {
    page: Mutex<Page>,
    /// Notified when there is something to send after an idle period.
    pub(super) news: Notify,
    pub(super) room: Notify,
    /// The first write on a new target was acknowledged.
    pub(super) first: Notify,
}

#[derive(Debug)]
struct Page {
    /// Counts the flushes: a slot's positions are only valid within its own batch.
    number: u64,
    dirty: bool,
    tried: Vec<IdRange>,
    settled: Vec<(IdRange, Ack)>,
    slots: Vec<Slot>,
    first_client: u32,
    in_flight: usize,
    reported_waiting: bool,
    waiting_at: Instant,
    latency: Histogram<u64>,
    latency_from: Instant,
    reported_latency: bool,
    states: BTreeMap<u32, ClientState>,
    connected: BTreeMap<u32, SocketAddr>,
    said: Option<String>,
    /// The target whose first acknowledged write is awaited.
    awaited: Option<String>,
    /// The target whose first acknowledged write has come.
    first: Option<String>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    page: u64,
    tried: Option<usize>,
    settled: Option<usize>,
    flying: Option<(u64, Instant)>,
}

impl PendingWrites {
    pub(super) fn new(first_client: u32, now: Instant) -> Self {
        // 3 significant digits, up to an hour.
        let latency = Histogram::new_with_bounds(1, 3_600_000_000, 3).expect("constant bounds, seen by every test");
        let page = Page {
            number: 1,
            dirty: false,
            tried: Vec::new(),
            settled: Vec::new(),
            slots: Vec::new(),
            first_client,
            in_flight: 0,
            reported_waiting: false,
            waiting_at: now,
            latency,
            latency_from: now,
            reported_latency: false,
            states: BTreeMap::new(),
            connected: BTreeMap::new(),
            said: None,
            awaited: None,
            first: None,
        };
        Self { page: Mutex::new(page), news: Notify::new(), room: Notify::new(), first: Notify::new() }
    }

    fn page(&self) -> MutexGuard<'_, Page> {
        locked(&self.page)
    }

    /// Records a write that is about to go out. False: the batch is full and nothing was recorded; wait for `has_capacity`.
    pub(super) fn tried(&self, id: WriteId, now: Instant) -> bool {
        let mut page = self.page();
        if page.tried.len() + page.settled.len() >= FULL {
            return false;
        }
        page.tried(id, now);
        self.wake(&mut page);
        true
    }

    pub(super) fn settled(&self, id: WriteId, ack: Ack, said: Option<String>, now: Instant) {
        let mut page = self.page();
        page.settled(id, ack, now);
        if said.is_some() {
            page.said = said;
        }
        self.wake(&mut page);
    }

    /// The current target has acknowledged a write. Call it after [`Self::settled`].
    pub(super) fn acked_there(&self) {
        let mut page = self.page();
        if let Some(target) = page.awaited.take() {
            page.first = Some(target);
            self.first.notify_one();
        }
    }

    /// The target has changed: its first acknowledged write is awaited.
    pub(super) fn begin_at(&self, target: &str) {
        self.page().awaited = (!target.is_empty()).then(|| target.to_owned());
    }

    pub(super) fn state(&self, client: u32, state: ClientState) {
        let mut page = self.page();
        page.connected.remove(&client);
        page.states.insert(client, state);
        self.wake(&mut page);
    }

    pub(super) fn connected(&self, client: u32, at: SocketAddr) {
        self.state(client, ClientState::Connected);
        self.page().connected.insert(client, at);
    }

    pub(super) fn counts(&self, at: Option<SocketAddr>) -> (usize, usize) {
        let page = self.page();
        (page.connected.values().filter(|there| Some(**there) == at).count(), page.in_flight)
    }

    fn wake(&self, page: &mut Page) {
        if !page.dirty {
            page.dirty = true;
            self.news.notify_one();
        }
    }

    /// Takes everything that is due. True: more will be due later, even without new records.
    pub(super) fn take(&self, now: Instant) -> (Vec<WriterEvent>, bool) {
        let mut page = self.page();
        let events = page.take(now);
        self.room.notify_waiters();
        (events, page.in_flight > 0 || page.reported_waiting || page.reported_latency || !page.latency.is_empty())
    }
}

fn range_of(id: WriteId) -> IdRange {
    IdRange { client: id.client, first: id.seq, last: id.seq }
}

impl Page {
    fn slot(&mut self, client: u32) -> &mut Slot {
        let at = (client - self.first_client) as usize;
        if at >= self.slots.len() {
            self.slots.resize(at + 1, Slot::default());
        }
        let number = self.number;
        let slot = &mut self.slots[at];
        if slot.page != number {
            *slot = Slot { page: number, tried: None, settled: None, flying: slot.flying };
        }
        slot
    }

    fn tried(&mut self, id: WriteId, now: Instant) {
        let fresh = self.tried.len();
        let slot = self.slot(id.client);
        slot.flying = Some((id.seq, now));
        let at = *slot.tried.get_or_insert(fresh);
        self.in_flight += 1;
        match self.tried.get_mut(at) {
            Some(range) => range.last = id.seq,
            None => self.tried.push(range_of(id)),
        }
    }

    fn settled(&mut self, id: WriteId, ack: Ack, now: Instant) {
        let fresh = self.settled.len();
        let slot = self.slot(id.client);
        let began = slot.flying.take();
        let known = slot.settled;
        self.in_flight -= usize::from(began.is_some());
        if let Some((_, began)) = began.filter(|_| ack != Ack::Unknown) {
            self.latency.saturating_record(now.saturating_duration_since(began).as_micros() as u64);
        }
        match known.and_then(|at| self.settled.get_mut(at)) {
            Some((range, class)) if *class == ack && range.last + 1 == id.seq => range.last = id.seq,
            _ => {
                self.slot(id.client).settled = Some(fresh);
                self.settled.push((range_of(id), ack));
            }
        }
    }

    fn take(&mut self, now: Instant) -> Vec<WriterEvent> {
        self.number += 1;
        self.dirty = false;
        let mut events = Vec::new();
        if !self.tried.is_empty() || !self.settled.is_empty() {
            let (tried, settled) = (std::mem::take(&mut self.tried), std::mem::take(&mut self.settled));
            events.push(WriterEvent::PendingWrites { tried, settled });
        }
        events.extend(self.first.take().map(WriterEvent::FirstAck));
        if !self.states.is_empty() {
            events.push(WriterEvent::Clients(std::mem::take(&mut self.states)));
        }
        events.extend(self.said.take().map(WriterEvent::Said));
        events.extend(self.waiting(now));
        events.extend(self.latency(now));
        events
    }

    fn waiting(&mut self, now: Instant) -> Option<WriterEvent> {
        if now < self.waiting_at {
            return None;
        }
        let numbered = self.slots.iter().zip(self.first_client..);
        let mut waiting: Vec<(WriteId, u64)> = numbered
            .filter_map(|(slot, client)| {
                let (seq, began) = slot.flying?;
                let age = now.saturating_duration_since(began);
                (age >= IN_FLIGHT_AFTER).then_some((WriteId { client, seq }, age.as_millis() as u64))
            })
            .collect();
        waiting.sort_by_key(|(id, age)| (std::cmp::Reverse(*age), *id));
        let news = self.reported_waiting || !waiting.is_empty();
        self.reported_waiting = !waiting.is_empty();
        self.waiting_at = now + IN_FLIGHT_EVERY;
        news.then_some(WriterEvent::InFlight(waiting))
    }

    fn latency(&mut self, now: Instant) -> Option<WriterEvent> {
        if now.saturating_duration_since(self.latency_from) < LATENCY_EVERY {
            return None;
        }
        let seen = &self.latency;
        let latency = Latency {
            count: seen.len(),
            p50_us: seen.value_at_quantile(0.50),
            p99_us: seen.value_at_quantile(0.99),
            max_us: seen.max(),
        };
        let news = latency.count > 0 || self.reported_latency;
        self.reported_latency = latency.count > 0;
        self.latency.reset();
        self.latency_from = now;
        news.then_some(WriterEvent::Latency(latency))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};

    fn id(client: u32, seq: u64) -> WriteId {
        WriteId { client, seq }
    }

    #[test]
    fn a_fast_client_is_one_entry() {
        let now = Instant::now();
        let pending = PendingWrites::new(1, now);
        for seq in 1..=1_000 {
            assert!(pending.tried(id(3, seq), now));
            pending.settled(id(3, seq), Ack::Acked, None, now);
        }
        let range = IdRange { client: 3, first: 1, last: 1_000 };
        let (events, _) = pending.take(now);
        assert_eq!(events, [WriterEvent::PendingWrites { tried: vec![range], settled: vec![(range, Ack::Acked)] }]);
        assert_eq!(range.count(), 1_000);
    }

    #[test]
    fn a_full_page_takes_no_more_tries_but_every_answer() {
        let now = Instant::now();
        let pending = PendingWrites::new(1, now);
        let mut seq = 0;
        let acks = [Ack::Acked, Ack::Failed];
        while pending.tried(id(1, seq + 1), now) {
            seq += 1;
            pending.settled(id(1, seq), acks[seq as usize % 2], None, now);
        }
        assert!(seq < FULL as u64);
        pending.take(now);
        assert!(pending.tried(id(1, seq + 1), now));
    }

    #[test]
    fn waiting_writes_are_told_until_there_are_none() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let pending = PendingWrites::new(1, start);
        pending.tried(id(1, 1), start);
        pending.tried(id(2, 1), at(20));
        assert!(!pending.take(at(25)).0.iter().any(|e| matches!(e, WriterEvent::InFlight(_))));
        let (events, more) = pending.take(at(130));
        assert!(events.contains(&WriterEvent::InFlight(vec![(id(1, 1), 130), (id(2, 1), 110)])) && more);
        pending.settled(id(1, 1), Ack::Acked, None, at(140));
        pending.settled(id(2, 1), Ack::Unknown, Some("gone".to_owned()), at(140));
        let (events, _) = pending.take(at(650));
        assert!(events.contains(&WriterEvent::InFlight(Vec::new())));
        assert!(events.contains(&WriterEvent::Said("gone".to_owned())));
        let latency = events.iter().find_map(|e| if let WriterEvent::Latency(l) = e { Some(l) } else { None }).unwrap();
        assert_eq!((latency.count, latency.p50_us / 1_000), (1, 140));
        let (events, more) = pending.take(at(1_200));
        assert!(matches!(events[..], [WriterEvent::Latency(Latency { count: 0, .. })]) && !more, "{events:?}");
    }

    proptest! {
        /// Whatever the order of tries, answers and flushes: every write comes out tried once and completed once, tried first.
        #[test]
        fn nothing_is_lost_or_doubled(steps in prop::collection::vec((0_u32..4, 0_u8..5), 0..300)) {
            let now = Instant::now();
            let pending = PendingWrites::new(10, now);
            let mut next = [0_u64; 4];
            let mut flying = [false; 4];
            let mut expected = BTreeMap::new();
            let mut out = Vec::new();
            for (client, what) in steps {
                let c = client as usize;
                let ack = [Ack::Acked, Ack::AckedWithWarning, Ack::Failed, Ack::Unknown].get(what as usize);
                match ack {
                    None => out.extend(pending.take(now).0),
                    Some(ack) if flying[c] => {
                        pending.settled(id(client + 10, next[c]), *ack, None, now);
                        expected.insert((client + 10, next[c]), *ack);
                        flying[c] = false;
                    }
                    Some(_) => {
                        next[c] += 1;
                        flying[c] = true;
                        prop_assert!(pending.tried(id(client + 10, next[c]), now));
                    }
                }
            }
            out.extend(pending.take(now).0);
            let (mut tried, mut got) = (BTreeSet::new(), BTreeMap::new());
            for event in out {
                let WriterEvent::PendingWrites { tried: t, settled: s } = event else { continue };
                for range in t {
                    for seq in range.first..=range.last {
                        prop_assert!(tried.insert((range.client, seq)));
                    }
                }
                for (range, ack) in s {
                    for seq in range.first..=range.last {
                        prop_assert!(tried.contains(&(range.client, seq)));
                        prop_assert_eq!(got.insert((range.client, seq), ack), None);
                    }
                }
            }
            prop_assert_eq!(got, expected);
            prop_assert_eq!(tried.len() as u64, next.iter().sum::<u64>());
        }
    }
}
