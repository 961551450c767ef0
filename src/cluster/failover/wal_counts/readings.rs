//! Which WAL is read and when, and what happens to each reading.

use replab_data::failover::wal_reading::{WalRange, WalReading, WalRequest, WalWork};
use replab_data::tone::Tone;
use replab_data::{ExactStep, Lsn, NodeName, Stamp};

use super::StoredReading;
use crate::effect::Effect;
use crate::journal::{EntryKind, JournalEntry};
use crate::{Model, ModelMut, Node};

/// WAL that is still growing is read again after this time if someone else may have written, or if the advice relies on
/// its having nothing. Otherwise it is read after the longer one.
const BUSY_PAUSE_MS: u64 = 1_000;
const IDLE_PAUSE_MS: u64 = 15_000;
/// The pause is also at least this multiple of the time that the reading took.
const PAUSE_FACTOR: u64 = 5;

impl StoredReading {
    /// Whether a new reading could give another result.
    fn may_have_changed(&self, node: &Node) -> bool {
        let has_more = node.sample.as_ref().is_some_and(|sample| sample.wal > self.wal.end);
        self.has_failed || self.started_at < node.state_since || (node.is_running() && (has_more || self.was_growing))
    }
}

impl Model<'_> {
    /// The ranges that should be counted on a server: what the primary lacks, or on the primary, what such a server
    /// lacks.
    fn wanted_ranges(self, node: &Node) -> Vec<(usize, WalRange)> {
        if node.is_restored {
            return Vec::new();
        }
        let Some(primary) = self.primary_node() else {
            return Vec::new();
        };
        let beyond = |other: &Node| self.ranges_beyond(node, other.history?);
        if node.name != primary.name {
            return beyond(primary).unwrap_or_default();
        }

        let mut ranges: Vec<(usize, WalRange)> = Vec::new();
        let challengers = self.members().filter(|other| self.is_challenger(other));
        for range in challengers.filter_map(beyond).flatten() {
            if !ranges.contains(&range) {
                ranges.push(range);
            }
        }
        ranges
    }

    fn is_due(self, node: &Node, stored: &StoredReading) -> bool {
        if stored.started_at < node.state_since {
            return true;
        }

        let others = &self.shared.other_writers;
        let is_busy = others.has_open_shell || others.last_active_at >= Some(stored.started_at);
        let pause_ms = if (is_busy || stored.wal.count.is_nothing()) && !stored.has_failed {
            BUSY_PAUSE_MS
        } else {
            IDLE_PAUSE_MS
        };
        let has_paused = self.shared.now.ms_since(stored.started_at) >= pause_ms.max(stored.took_ms * PAUSE_FACTOR);
        has_paused && stored.may_have_changed(node)
    }

    /// The request for those of a server's ranges that have no count yet, or whose count `needs_update`.
    fn request(
        self,
        node: &Node,
        catalog_node: Option<&Node>,
        needs_update: impl Fn(&StoredReading) -> bool,
    ) -> Option<WalRequest> {
        let mut ranges = self.wanted_ranges(node);
        ranges.retain(|(timeline, range)| {
            self.stored_reading(&node.name, *timeline, range.from)
                .is_none_or(&needs_update)
        });
        if ranges.is_empty() {
            return None;
        }

        let preferred = catalog_node.unwrap_or(node);
        let mut servers = [preferred].into_iter().chain(self.primary_node()).chain(self.members());
        let catalog = servers.find(|server| server.is_responding() && self.has_own_system_identifier(server))?;
        let histories = node.history.zip(catalog.history);
        let has_kept_number = |entry: &&Node| {
            let own = entry.history.and_then(|index| self.timelines.get(index));
            entry.name != node.name && node.is_standby() && own.is_some_and(|own| own.parent == Some(own.id))
        };
        let restored_primary = self.primary_node().filter(has_kept_number);

        Some(WalRequest {
            node: node.name.clone(),
            ranges: ranges.into_iter().map(|(_, range)| range).collect(),
            catalog_node: catalog.name.clone(),
            catalog_fork: histories.and_then(|(own, theirs)| self.fork_between(own, theirs)),
            overwritten_since_us: restored_primary
                .and_then(|primary| self.wal_counts.first_starts_us.get(&primary.history?).copied()),
        })
    }

    /// What a command has to do for an up-to-date count of these servers. A rejoin stops its server first, so it names
    /// another one as the `catalog_node`.
    pub fn wal_work<'n>(self, nodes: impl IntoIterator<Item = &'n Node>, catalog_node: Option<&Node>) -> WalWork {
        let mut work = WalWork::default();
        for node in nodes {
            let request = self.request(node, catalog_node, |stored| stored.may_have_changed(node));
            work.requests.extend(request);
            work.steps.extend(self.waldump_steps(node));
        }
        work
    }

    /// The request for all of a server's WAL that the primary lacks; None if there is none, or nobody to name its tables.
    pub fn request_for_whole_count(self, node: &Node, catalog_node: &Node) -> Option<WalRequest> {
        self.request(node, Some(catalog_node), |_| true)
    }

    /// The `pg_waldump` commands for the WAL on this server that the primary lacks.
    fn waldump_steps(self, node: &Node) -> Vec<ExactStep> {
        if self.primary.as_ref() == Some(&node.name) || self.shared.disclosure().hides_causes {
            return Vec::new();
        }
        let ranges = self.wanted_ranges(node).into_iter();
        ranges.map(|(_, range)| range.waldump_step(&node.name)).collect()
    }
}

/// Starts the readings that are due. None starts during a failover, which they could only delay.
pub fn request_due_counts(model: &mut ModelMut) -> Vec<Effect> {
    let primary = model.primary_node().filter(|primary| primary.is_responding());
    if let Some((history, sample)) = primary.and_then(|primary| primary.history.zip(primary.sample.as_ref())) {
        let start_us = sample.start_epoch_us;
        model.wal_counts.first_starts_us.entry(history).or_insert(start_us);
    }

    let view = model.view();
    if view.timelines.len() < 2 || view.is_changing_primary() || view.shared.is_resetting() {
        return Vec::new();
    }

    let is_free =
        |node: &&Node| !view.wal_counts.pending.contains(&node.name) && view.pending_start_of(&node.name).is_none();
    let due = |node: &Node| view.request(node, None, |stored| view.is_due(node, stored));
    let requests: Vec<WalRequest> = view.members().filter(is_free).filter_map(due).collect();

    let nodes = requests.iter().map(|request| request.node.clone());
    model.wal_counts.pending.extend(nodes);
    requests.into_iter().map(Effect::CountTransactions).collect()
}

/// Stores the counts of the ranges that are still wanted.
pub fn on_reading(model: &mut ModelMut, name: &NodeName, reading: WalReading) {
    model.wal_counts.pending.retain(|pending| pending != name);
    let Some(node) = model.node(name).cloned() else { return };
    let wanted = model.view().wanted_ranges(&node);

    for (range, result) in reading.ranges {
        let Some(&(timeline, _)) = wanted.iter().find(|(_, wanted)| *wanted == range) else {
            continue;
        };

        let mut count = StoredReading {
            node: name.clone(),
            timeline,
            from: range.from,
            has_failed: result.is_err(),
            wal: result.unwrap_or_default(),
            was_growing: reading.was_server_up && node.is_primary() && range.until.is_none(),
            started_at: Stamp(model.shared.now.0.saturating_sub(reading.took_us)),
            took_ms: reading.took_us / 1_000,
        };
        count.wal.count.is_exact &= count.wal.end >= known_end(&node, &range);
        // On a standby, unlogged tables are empty. A primary has them once, on its last timeline.
        if !node.is_primary() || range.until.is_some() {
            count.wal.count.unlogged_tables.clear();
        }

        store(&mut model.wal_counts.readings, &node, count);
    }
    report_count(model, &node);
    if model.view().pending_start_of(name).is_some() {
        record_discard(model, name);
    }
}

/// Call this when a rejoin begins. It keeps what the server is about to discard.
pub fn record_discard(model: &mut ModelMut, name: &NodeName) {
    let view = model.view();
    let servers = view.node(name).zip(view.primary_node());
    let count = servers.and_then(|(node, source)| view.transactions_only_on(node, source));
    match count {
        Some(count) => model.wal_counts.discarding.insert(name.clone(), count),
        None => model.wal_counts.discarding.remove(name),
    };
}

/// How far the server's last sample shows its WAL to go in this range. A reading that ends earlier has missed some.
fn known_end(node: &Node, range: &WalRange) -> Lsn {
    let sampled = node
        .sample
        .as_ref()
        .and_then(|sample| sample.replayed.or(sample.flushed));
    match sampled {
        // A running server may have been sampled after the reading.
        Some(end) if end > range.from && !node.accepts_writes() => range.until.map_or(end, |until| until.min(end)),
        _ => Lsn::default(),
    }
}

/// An earlier count stays if it has found more, because the server's WAL may have been removed or rewound since.
fn store(counts: &mut Vec<StoredReading>, node: &Node, mut new: StoredReading) {
    let index = counts
        .iter()
        .position(|old| old.is_of(&node.name, new.timeline, new.from));
    if let Some(old) = index.map(|index| counts.remove(index)) {
        let size = |count: &StoredReading| count.wal.count.transactions + count.wal.count.client_writes;
        let is_worse = new.wal.end < old.wal.end || (!new.wal.count.is_exact && size(&new) <= size(&old));
        if is_worse {
            let may_be_more = old.was_growing || new.wal.end > old.wal.end;
            new.wal = old.wal;
            new.wal.count.is_exact &= !may_be_more;
        }
    }
    counts.push(new);
}

/// Reports the transactions that only this server has, once it has stopped adding more. A lesson may ask about them, so
/// it has to run `verify`.
fn report_count(model: &mut ModelMut, node: &Node) {
    let view = model.view();
    let primary = view.primary_node().filter(|primary| primary.name != node.name);
    let Some((primary, count)) = primary.and_then(|primary| Some((primary, view.transactions_only_on(node, primary)?)))
    else {
        return;
    };
    let is_reported = view.wal_counts.reported.get(&node.name) == Some(&count.transactions);
    let is_rejoining = view.pending_start_of(&node.name).is_some();
    let is_quiet = is_reported || node.accepts_writes() || (view.shared.lesson.is_playing && !is_rejoining);
    let Some(transactions) = count.describe_transactions() else {
        return;
    };
    if is_quiet || view.shared.disclosure().hides_causes {
        return;
    }

    let text = format!("{} has WAL that {} lacks, with {transactions}", node.name, primary.name);
    let entry = JournalEntry::new(EntryKind::TransactionsCounted(node.name.clone()), Tone::Warn, text)
        .with_steps(view.waldump_steps(node));
    model.wal_counts.reported.insert(node.name.clone(), count.transactions);
    model.add_entry(entry);
}
