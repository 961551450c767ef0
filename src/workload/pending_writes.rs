//! Writes tried and completed since the last flush, as ranges: a few entries for each client, however fast it writes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use replab_data::terms::CommitLevel;
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::{WriteId, lock_ignoring_poison};
use tokio::sync::Notify;

use crate::{ClientState, WriterEvent};

/// Clients stop at this many entries: the lab isn't consuming them.
const MAX_ENTRIES: usize = 16 * 1024;
const LATENCY_INTERVAL: Duration = Duration::from_millis(500);
const IN_FLIGHT_INTERVAL: Duration = Duration::from_millis(100);
const IN_FLIGHT_THRESHOLD: Duration = Duration::from_millis(50);

/// The latency of acknowledged writes, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The number of responses, excluding unknown outcomes.
    pub count: u64,
    pub p50_us: u64,
    pub p99_us: u64,
    pub max_us: u64,
}

/// What all clients record. They are on one thread: the lock is hardly ever waited for.
#[derive(Debug)]
pub(super) struct PendingWrites {
    batch: Mutex<WriteBatch>,
    /// Notified when there is something to send after an idle period.
    pub(super) has_data: Notify,
    /// Notified when the batch gets its first outcome.
    has_outcome: Notify,
    /// Notified when the batch has been taken.
    pub(super) has_capacity: Notify,
    /// Notified when the first write on a new target was acknowledged.
    pub(super) has_first_ack: Notify,
}

#[derive(Debug)]
struct WriteBatch {
    /// Counts the flushes: a slot's positions are only valid within its own batch.
    number: u64,
    dirty: bool,
    tried: Vec<IdRange>,
    completed: Vec<(IdRange, Ack)>,
    /// The weakest level of the commits in `completed`, and the last one that was reported.
    weakest_level: Option<CommitLevel>,
    reported_level: Option<CommitLevel>,
    slots: Vec<ClientSlot>,
    first_client: u32,
    in_flight: usize,
    /// Whether the last report had waiting writes: then the next one is sent even if it has none.
    reported_waiting: bool,
    /// When waiting writes are next checked.
    waiting_at: Instant,
    latency: Histogram<u64>,
    latency_from: Instant,
    reported_latency: bool,
    states: BTreeMap<u32, ClientState>,
    connected: BTreeMap<u32, SocketAddr>,
    last_message: Option<String>,
    /// The target whose first acknowledged write is awaited.
    awaited: Option<String>,
    /// The target whose first acknowledged write has come.
    first_ack: Option<String>,
}

/// What the batch has of one client.
#[derive(Clone, Copy, Debug, Default)]
struct ClientSlot {
    /// The number of the batch in which the two indexes are valid.
    batch: u64,
    /// The index of its range in [`WriteBatch::tried`].
    tried: Option<usize>,
    /// The index of its last range in [`WriteBatch::completed`].
    completed: Option<usize>,
    /// The number of its unanswered write, and when that was sent.
    in_flight: Option<(u64, Instant)>,
}

impl PendingWrites {
    pub(super) fn new(first_client: u32, now: Instant) -> Self {
        // 3 significant digits, up to an hour.
        let latency = Histogram::new_with_bounds(1, 3_600_000_000, 3).expect("constant bounds, seen by every test");
        let batch = WriteBatch {
            number: 1,
            dirty: false,
            tried: Vec::new(),
            completed: Vec::new(),
            weakest_level: None,
            reported_level: None,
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
            last_message: None,
            awaited: None,
            first_ack: None,
        };

        Self {
            batch: Mutex::new(batch),
            has_data: Notify::new(),
            has_outcome: Notify::new(),
            has_capacity: Notify::new(),
            has_first_ack: Notify::new(),
        }
    }

    fn lock_batch(&self) -> MutexGuard<'_, WriteBatch> {
        lock_ignoring_poison(&self.batch)
    }

    /// Records a write that is about to go out. False: the batch is full and nothing was recorded; wait for
    /// `has_capacity`.
    pub(super) fn try_record_attempt(&self, id: WriteId, now: Instant) -> bool {
        let mut batch = self.lock_batch();
        if batch.tried.len() + batch.completed.len() >= MAX_ENTRIES {
            return false;
        }
        batch.record_attempt(id, now);
        self.mark_dirty_and_notify(&mut batch);
        true
    }

    /// Records the level of an acknowledged commit, right before its outcome.
    pub(super) fn record_level(&self, level: CommitLevel) {
        let mut batch = self.lock_batch();
        batch.weakest_level = Some(batch.weakest_level.map_or(level, |weakest| weakest.min(level)));
    }

    pub(super) fn record_outcome(&self, id: WriteId, ack: Ack, message: Option<String>, now: Instant) {
        let mut batch = self.lock_batch();
        if batch.completed.is_empty() {
            self.has_outcome.notify_waiters();
        }
        batch.record_outcome(id, ack, now);
        if message.is_some() {
            batch.last_message = message;
        }
        self.mark_dirty_and_notify(&mut batch);
    }

    /// Waits for as long as the batch has writes, but no outcome.
    pub(super) async fn next_outcome(&self) {
        let outcome = self.has_outcome.notified();
        let is_due = {
            let batch = self.lock_batch();
            !batch.tried.is_empty() && batch.completed.is_empty()
        };
        if is_due {
            outcome.await;
        }
    }

    /// The current target has acknowledged a write. Call it after [`Self::record_outcome`].
    pub(super) fn record_target_ack(&self) {
        let mut batch = self.lock_batch();
        if let Some(target) = batch.awaited.take() {
            batch.first_ack = Some(target);
            self.has_first_ack.notify_one();
        }
    }

    /// The target has changed: its first acknowledged write is awaited.
    pub(super) fn set_target(&self, target: &str) {
        self.lock_batch().awaited = (!target.is_empty()).then(|| target.to_owned());
    }

    pub(super) fn record_state(&self, client: u32, state: ClientState) {
        let mut batch = self.lock_batch();
        batch.connected.remove(&client);
        batch.states.insert(client, state);
        self.mark_dirty_and_notify(&mut batch);
    }

    pub(super) fn record_connected(&self, client: u32, address: SocketAddr) {
        self.record_state(client, ClientState::Connected);
        self.lock_batch().connected.insert(client, address);
    }

    pub(super) fn connected_and_in_flight(&self, address: Option<SocketAddr>) -> (usize, usize) {
        let batch = self.lock_batch();
        let connected = batch
            .connected
            .values()
            .filter(|server| Some(**server) == address)
            .count();
        (connected, batch.in_flight)
    }

    fn mark_dirty_and_notify(&self, batch: &mut WriteBatch) {
        if !batch.dirty {
            batch.dirty = true;
            self.has_data.notify_one();
        }
    }

    /// Takes all events that are due. The flag says whether more will be due later, even without new records.
    pub(super) fn take_events_and_more_due(&self, now: Instant) -> (Vec<WriterEvent>, bool) {
        let mut batch = self.lock_batch();
        let events = batch.take_due_events(now);
        self.has_capacity.notify_waiters();

        let is_more_due =
            batch.in_flight > 0 || batch.reported_waiting || batch.reported_latency || !batch.latency.is_empty();
        (events, is_more_due)
    }
}

fn single_write_range(id: WriteId) -> IdRange {
    IdRange {
        client: id.client,
        first: id.seq,
        last: id.seq,
    }
}

impl WriteBatch {
    fn client_slot_mut(&mut self, client: u32) -> &mut ClientSlot {
        let at = (client - self.first_client) as usize;
        if at >= self.slots.len() {
            self.slots.resize(at + 1, ClientSlot::default());
        }

        let number = self.number;
        let slot = &mut self.slots[at];
        if slot.batch != number {
            *slot = ClientSlot {
                batch: number,
                tried: None,
                completed: None,
                in_flight: slot.in_flight,
            };
        }
        slot
    }

    fn record_attempt(&mut self, id: WriteId, now: Instant) {
        let next_index = self.tried.len();
        let slot = self.client_slot_mut(id.client);
        slot.in_flight = Some((id.seq, now));
        let at = *slot.tried.get_or_insert(next_index);
        self.in_flight += 1;

        match self.tried.get_mut(at) {
            Some(range) => range.last = id.seq,
            None => self.tried.push(single_write_range(id)),
        }
    }

    fn record_outcome(&mut self, id: WriteId, ack: Ack, now: Instant) {
        let next_index = self.completed.len();
        let slot = self.client_slot_mut(id.client);
        let last_range = slot.completed;
        if let Some((_, started)) = slot.in_flight.take() {
            self.in_flight -= 1;
            if matches!(ack, Ack::Acked | Ack::AckedWithWarning) {
                let took = now.saturating_duration_since(started);
                self.latency.saturating_record(took.as_micros() as u64);
            }
        }

        match last_range.and_then(|at| self.completed.get_mut(at)) {
            Some((range, range_ack)) if *range_ack == ack && range.last + 1 == id.seq => range.last = id.seq,
            _ => {
                self.client_slot_mut(id.client).completed = Some(next_index);
                self.completed.push((single_write_range(id), ack));
            }
        }
    }

    fn take_due_events(&mut self, now: Instant) -> Vec<WriterEvent> {
        self.number += 1;
        self.dirty = false;

        let mut events = Vec::new();
        if let Some(level) = self.weakest_level.take()
            && self.reported_level.replace(level) != Some(level)
        {
            events.push(WriterEvent::CommitLevel(level));
        }
        if !self.tried.is_empty() || !self.completed.is_empty() {
            let tried = std::mem::take(&mut self.tried);
            let completed = std::mem::take(&mut self.completed);
            events.push(WriterEvent::PendingWrites { tried, completed });
        }

        if let Some(target) = self.first_ack.take() {
            events.push(WriterEvent::FirstAck(target));
        }
        if !self.states.is_empty() {
            events.push(WriterEvent::Clients(std::mem::take(&mut self.states)));
        }
        if let Some(message) = self.last_message.take() {
            events.push(WriterEvent::ServerMessage(message));
        }

        if let Some(event) = self.waiting_writes_event_if_due(now) {
            events.push(event);
        }
        if let Some(event) = self.latency_event_if_due(now) {
            events.push(event);
        }
        events
    }

    fn waiting_writes_event_if_due(&mut self, now: Instant) -> Option<WriterEvent> {
        if now < self.waiting_at {
            return None;
        }

        let numbered = self.slots.iter().zip(self.first_client..);
        let mut waiting: Vec<(WriteId, u64)> = numbered
            .filter_map(|(slot, client)| {
                let (seq, started) = slot.in_flight?;
                let age = now.saturating_duration_since(started);
                (age >= IN_FLIGHT_THRESHOLD).then_some((WriteId { client, seq }, age.as_millis() as u64))
            })
            .collect();
        waiting.sort_by_key(|(id, age)| (std::cmp::Reverse(*age), *id));

        let should_report = self.reported_waiting || !waiting.is_empty();
        self.reported_waiting = !waiting.is_empty();
        self.waiting_at = now + IN_FLIGHT_INTERVAL;
        should_report.then_some(WriterEvent::InFlight(waiting))
    }

    fn latency_event_if_due(&mut self, now: Instant) -> Option<WriterEvent> {
        if now.saturating_duration_since(self.latency_from) < LATENCY_INTERVAL {
            return None;
        }

        let seen = &self.latency;
        let latency = Latency {
            count: seen.len(),
            p50_us: seen.value_at_quantile(0.50),
            p99_us: seen.value_at_quantile(0.99),
            max_us: seen.max(),
        };
        let should_report = latency.count > 0 || self.reported_latency;
        self.reported_latency = latency.count > 0;
        self.latency.reset();
        self.latency_from = now;
        should_report.then_some(WriterEvent::Latency(latency))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    fn id(client: u32, seq: u64) -> WriteId {
        WriteId { client, seq }
    }

    #[test]
    fn consecutive_writes_merge_into_one_range() {
        let now = Instant::now();
        let pending = PendingWrites::new(1, now);
        for seq in 1..=1_000 {
            assert!(pending.try_record_attempt(id(3, seq), now));
            pending.record_outcome(id(3, seq), Ack::Acked, None, now);
        }

        let range = IdRange {
            client: 3,
            first: 1,
            last: 1_000,
        };
        let (events, _) = pending.take_events_and_more_due(now);
        assert_eq!(
            events,
            [WriterEvent::PendingWrites {
                tried: vec![range],
                completed: vec![(range, Ack::Acked)]
            }]
        );
        assert_eq!(range.count(), 1_000);
    }

    #[test]
    fn full_batch_rejects_attempts_but_accepts_outcomes() {
        let now = Instant::now();
        let pending = PendingWrites::new(1, now);
        let mut seq = 0;
        let acks = [Ack::Acked, Ack::Failed];
        while pending.try_record_attempt(id(1, seq + 1), now) {
            seq += 1;
            pending.record_outcome(id(1, seq), acks[seq as usize % 2], None, now);
        }

        assert!(seq < MAX_ENTRIES as u64);
        pending.take_events_and_more_due(now);
        assert!(pending.try_record_attempt(id(1, seq + 1), now));
    }

    #[test]
    fn waiting_writes_are_reported_until_none_remain() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let pending = PendingWrites::new(1, start);
        pending.try_record_attempt(id(1, 1), start);
        pending.try_record_attempt(id(2, 1), at(20));
        assert!(
            !pending
                .take_events_and_more_due(at(25))
                .0
                .iter()
                .any(|e| matches!(e, WriterEvent::InFlight(_)))
        );
        let (events, more) = pending.take_events_and_more_due(at(130));
        assert!(events.contains(&WriterEvent::InFlight(vec![(id(1, 1), 130), (id(2, 1), 110)])) && more);
        pending.record_outcome(id(1, 1), Ack::Acked, None, at(140));
        pending.record_outcome(id(2, 1), Ack::Unknown, Some("gone".to_owned()), at(140));
        let (events, _) = pending.take_events_and_more_due(at(650));
        assert!(events.contains(&WriterEvent::InFlight(Vec::new())));
        assert!(events.contains(&WriterEvent::ServerMessage("gone".to_owned())));
        let latency = events
            .iter()
            .find_map(|e| if let WriterEvent::Latency(l) = e { Some(l) } else { None })
            .unwrap();
        assert_eq!((latency.count, latency.p50_us / 1_000), (1, 140));
        let (events, more) = pending.take_events_and_more_due(at(1_200));
        assert!(
            matches!(events[..], [WriterEvent::Latency(Latency { count: 0, .. })]) && !more,
            "{events:?}"
        );
    }

    proptest! {
        /// Whatever the order of tries, answers and flushes: every write comes out tried once and completed once, tried
        /// first.
        #[test]
        fn no_write_is_lost_or_duplicated(steps in prop::collection::vec((0_u32..4, 0_u8..5), 0..300)) {
            let now = Instant::now();
            let pending = PendingWrites::new(10, now);
            let mut next = [0_u64; 4];
            let mut in_flight = [false; 4];
            let mut expected = BTreeMap::new();
            let mut out = Vec::new();
            for (client, what) in steps {
                let c = client as usize;
                let ack = [Ack::Acked, Ack::AckedWithWarning, Ack::Failed, Ack::Unknown].get(what as usize);
                match ack {
                    None => out.extend(pending.take_events_and_more_due(now).0),
                    Some(ack) if in_flight[c] => {
                        pending.record_outcome(id(client + 10, next[c]), *ack, None, now);
                        expected.insert((client + 10, next[c]), *ack);
                        in_flight[c] = false;
                    }
                    Some(_) => {
                        next[c] += 1;
                        in_flight[c] = true;
                        prop_assert!(pending.try_record_attempt(id(client + 10, next[c]), now));
                    }
                }
            }
            out.extend(pending.take_events_and_more_due(now).0);
            let mut tried = BTreeSet::new();
            let mut got = BTreeMap::new();
            for event in out {
                let WriterEvent::PendingWrites { tried: t, completed: s } = event else { continue };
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
