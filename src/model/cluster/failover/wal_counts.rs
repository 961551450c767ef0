//! Counts the transactions beyond a fork: which WAL is read and when, and what the readings add up to.
//!
//! The unit is one timeline of one server, from the position where another history has left it. Whenever a server may
//! have such WAL, `Effect::CountTransactions` reads it, and `observe/wal.rs` counts it. A count is kept when its server
//! is rewound, because the transactions stay lost.
//!
//! # Example
//!
//! p is killed at 0/900, and s1 is promoted at 0/500. The lab reads p's timeline 1 from 0/500, and finds 2 transactions.
//! They are what only p has, and also what the failover has lost. Because p has something of its own, the lab also
//! reads s1's timeline 2 from 0/500, so that the advice can say what going back to p would discard.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::archive::segment::Segment;
use crate::cluster::failover::primary_change::PrimaryChange;
use crate::cluster::failover::reach::Reach;
use crate::cluster::failover::transactions::TransactionCount;
use crate::cluster::journal::{EntryKind, JournalEntry, Tone};
use crate::cluster::messages::Effect;
use crate::{ExactStep, Group, Lsn, Model, ModelMut, Node, NodeName, Stamp};

/// WAL that is still growing is read again after this time if someone else may have written, or if the advice relies on
/// its having nothing. Otherwise it is read after the longer one.
const BUSY_PAUSE_MS: u64 = 1_000;
const IDLE_PAUSE_MS: u64 = 15_000;
/// The pause is also at least this multiple of the time that the reading took.
const PAUSE_FACTOR: u64 = 5;

/// The transactions to count: those whose commit record is on one timeline, between two positions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalRange {
    pub timeline: u32,
    pub from: Lsn,
    /// None for the end of the server's WAL.
    pub until: Option<Lsn>,
    /// The server's history: each timeline's number, and where it begins.
    pub history: Vec<(u32, Lsn)>,
}

impl WalRange {
    /// How to read the same WAL on a plain server.
    pub fn waldump_step(&self, node: &NodeName) -> ExactStep {
        let end = self.until.map_or_default(|end| format!(" -e {end}"));
        ExactStep::RealWorld(format!(
            "run `pg_waldump -p $PGDATA/pg_wal -t {} -s {}{end}` on {node}",
            self.timeline, self.from
        ))
    }

    pub fn first_segment(&self) -> u64 {
        Segment::number_at(self.from)
    }
}

/// What to read on one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalRequest {
    pub node: NodeName,
    pub ranges: Vec<WalRange>,
    /// The running server whose catalogs name the tables.
    pub catalog_node: NodeName,
    /// Where its history parts from the node's, if it does. Its catalogs say nothing about later tables.
    pub catalog_fork: Option<Lsn>,
    /// If a restored primary may have overwritten this WAL: when that server started, in microseconds since 1970.
    pub overwritten_since_us: Option<i64>,
}

/// The counting that is a part of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalWork {
    pub requests: Vec<WalRequest>,
    /// The equivalent on plain servers, also for the WAL that has been counted already.
    pub steps: Vec<ExactStep>,
}

/// The result of reading one range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountedWal {
    pub count: TransactionCount,
    /// Where the valid WAL ended.
    pub end: Lsn,
}

impl CountedWal {
    /// The result for a server whose WAL ends before the range begins.
    pub fn ending_before(range: &WalRange) -> Self {
        Self {
            count: TransactionCount::zero(),
            end: range.from,
        }
    }
}

/// The answer to a [`WalRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalReading {
    /// Each range with its result, or with the reason why it couldn't be read.
    pub ranges: Vec<(WalRange, Result<CountedWal, String>)>,
    pub was_server_up: bool,
    pub took_us: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WalCount {
    node: NodeName,
    /// An index into `Group::timelines`.
    timeline: usize,
    from: Lsn,
    wal: CountedWal,
    /// Whether the server was running as a primary, and so may have written more since.
    was_growing: bool,
    has_failed: bool,
    started_at: Stamp,
    took_ms: u64,
}

impl WalCount {
    fn is_of(&self, node: &Node, timeline: usize, from: Lsn) -> bool {
        self.node == node.name && self.timeline == timeline && self.from == from
    }

    /// Whether a new reading could give another result.
    fn may_have_changed(&self, node: &Node) -> bool {
        let has_more = node.sample.as_ref().is_some_and(|sample| sample.wal > self.wal.end);
        self.has_failed || self.started_at < node.state_since || (node.is_running() && (has_more || self.was_growing))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalCounts {
    counts: Vec<WalCount>,
    /// The servers whose WAL is being read.
    pending: Vec<NodeName>,
    /// How many transactions the journal has reported for each server.
    reported: BTreeMap<NodeName, u64>,
    /// What each rejoining server is about to discard. Its history changes before the rejoin ends.
    discarding: BTreeMap<NodeName, TransactionCount>,
    /// When the primary first started on each of its histories, in microseconds since 1970.
    first_starts_us: BTreeMap<usize, i64>,
}

impl Group {
    /// The parts of a server's history that another history lacks, each with the index of its timeline. None if one of
    /// them begins at an unknown position.
    fn ranges_beyond(&self, node: &Node, other: usize) -> Option<Vec<(usize, WalRange)>> {
        if !self.has_own_system_identifier(node) {
            return None;
        }

        let own = node.history?;
        let ancestry = self.timeline_ancestry(own);
        let entry = |index: &usize| Some((self.timelines.get(*index)?.id, self.start_of_timeline(*index)?));
        let history: Vec<(u32, Lsn)> = ancestry.iter().map(entry).collect::<Option<_>>()?;

        let mut ranges = Vec::new();
        for timeline in ancestry {
            let reach = self.reach_of_history(own, timeline);
            if reach <= self.reach_of_history(other, timeline) {
                continue;
            }

            let range = WalRange {
                timeline: self.timelines[timeline].id,
                from: self.first_position_outside(other, timeline)?,
                until: if let Reach::Until(end) = reach { Some(end) } else { None },
                history: history.clone(),
            };
            // After a restart, a standby only shows how much WAL it has once it has replayed that, and receives more.
            let has_receiver = node.sample.as_ref().is_some_and(|sample| sample.receiver.is_some());
            let is_known_to_end = node.is_responding() && has_receiver;
            if !is_known_to_end || self.reach_of_node(node, timeline) > Some(Reach::Until(range.from)) {
                ranges.push((timeline, range));
            }
        }
        Some(ranges)
    }

    fn start_of_timeline(&self, index: usize) -> Option<Lsn> {
        match index {
            0 => Some(Lsn::default()),
            _ => self.timelines.get(index)?.fork,
        }
    }

    /// Where the part of a timeline begins that a history lacks. None if it has all, or if the fork isn't known.
    fn first_position_outside(&self, history: usize, timeline: usize) -> Option<Lsn> {
        let start = self.start_of_timeline(timeline)?;
        match self.reach_of_history(history, timeline) {
            Reach::Nothing => Some(start),
            Reach::Until(Lsn(0)) | Reach::All => None,
            Reach::Until(fork) => Some(fork.max(start)),
        }
    }

    fn stored_count(&self, node: &Node, timeline: usize, from: Lsn) -> Option<&WalCount> {
        let mut counts = self.wal_counts.counts.iter();
        counts.find(|count| count.is_of(node, timeline, from))
    }

    /// What was committed on `node` that `other` lacks. None until it has been counted.
    pub fn transactions_only_on(&self, node: &Node, other: &Node) -> Option<TransactionCount> {
        let mut sum = TransactionCount::zero();
        for (timeline, range) in self.ranges_beyond(node, other.history?)? {
            let stored = self.stored_count(node, timeline, range.from)?;
            if stored.was_growing && stored.started_at < node.state_since {
                return None;
            }
            sum.add(stored.wal.count.clone());
        }
        Some(sum)
    }

    /// The counts that together cover the most of a timeline from a position on, in the order of the WAL.
    fn counts_covering(&self, timeline: usize, from: Lsn) -> Vec<&WalCount> {
        let counts = self.wal_counts.counts.iter();
        let mut counts: Vec<&WalCount> = counts
            .filter(|count| count.timeline == timeline && count.from >= from)
            .collect();
        let is_authors = |count: &WalCount| count.node == self.timelines[timeline].node;
        counts.sort_by_key(|count| {
            let rank = (count.wal.end, count.wal.count.is_exact, is_authors(count));
            (count.from, std::cmp::Reverse(rank))
        });

        let mut chosen: Vec<&WalCount> = Vec::new();
        for count in counts {
            if chosen
                .last()
                .is_none_or(|last| count.from > last.from && count.from >= last.wal.end)
            {
                chosen.push(count);
            }
        }
        chosen
    }

    /// What a timeline has from a position on. Only the server that wrote it is sure to have had all of it.
    fn count_of_timeline(&self, timeline: usize, from: Lsn) -> Option<TransactionCount> {
        let counts = self.counts_covering(timeline, from);
        let last = counts.last()?;
        let author = &self.timelines[timeline].node;
        let is_outdated = |node: &Node| last.was_growing && last.started_at < node.state_since;
        let is_final = last.node == *author && !self.node(author).is_some_and(is_outdated);

        let mut sum = TransactionCount::zero();
        let mut covered = from;
        for count in &counts {
            sum.is_exact &= count.from <= covered;
            covered = count.wal.end;
            sum.add(count.wal.count.clone());
        }
        sum.is_exact &= is_final;

        let is_awaited = self.wal_counts.pending.contains(author) && !is_final;
        (!is_awaited).then_some(sum)
    }

    /// Whether a timeline ends at this position, because a switchover has stopped its primary there.
    fn ends_with_switchover(&self, timeline: usize, position: Lsn) -> bool {
        let mut changes = self.primary_changes.iter();
        let last = changes.rfind(|change| change.old_history == Some(timeline));
        last.is_some_and(|change| {
            self.is_lossless_switchover(change) && change.fork.is_none_or(|fork| fork == position)
        })
    }

    /// The counts of all the timelines that the primary lacks a part of, each with the timeline's index. A count is None
    /// until that WAL has been read.
    fn lost_by_timeline(&self) -> Option<Vec<(usize, Option<TransactionCount>)>> {
        let history = self.last_primary_history()?;
        let mut lost = Vec::new();
        for (timeline, entry) in self.timelines.iter().enumerate() {
            let is_of_copy = self.node(&entry.node).is_some_and(|node| node.is_restored);
            if is_of_copy || self.reach_of_history(history, timeline) == Reach::All {
                continue;
            }

            let from = self.first_position_outside(history, timeline)?;
            match self.count_of_timeline(timeline, from) {
                None if self.ends_with_switchover(timeline, from) => {}
                count => lost.push((timeline, count)),
            }
        }
        Some(lost)
    }
}

impl Model<'_> {
    /// The committed transactions that the lab's primary lacks, on whichever timeline. None until they have been counted.
    pub fn lost_transactions(self) -> Option<TransactionCount> {
        let mut sum = TransactionCount::zero();
        let mut is_any_unread = false;
        for (timeline, count) in self.lost_by_timeline()? {
            match count {
                Some(mut count) => {
                    self.add_statements(timeline, &mut count);
                    sum.add(count);
                }
                None => is_any_unread = true,
            }
        }

        sum.is_exact &= !is_any_unread;
        (!is_any_unread || sum.transactions > 0).then_some(sum)
    }

    /// The same, unless a task hides what has happened.
    pub fn disclosed_lost_transactions(self) -> Option<TransactionCount> {
        if self.shared.disclosure().hides_causes {
            return None;
        }
        self.lost_transactions()
    }

    /// Those of them that this change of the primary has lost. None until they have been counted.
    pub(crate) fn transactions_lost_by(self, change: &PrimaryChange) -> Option<TransactionCount> {
        let mut sum = TransactionCount::zero();
        if self.is_lossless_switchover(change) {
            return Some(sum);
        }

        let (old, new) = change.old_history.zip(change.history)?;
        for timeline in self.timeline_ancestry(old) {
            let old_reach = self.reach_of_history(old, timeline);
            if old_reach <= self.reach_of_history(new, timeline) {
                continue;
            }

            let from = self.first_position_outside(new, timeline)?;
            if let Reach::Until(until) = old_reach {
                let mut counts = self.wal_counts.counts.iter();
                let of_old_primary = counts.find(|count| {
                    Some(&count.node) == change.old.as_ref() && count.timeline == timeline && count.from == from
                });
                if until > from {
                    sum.add(of_old_primary?.wal.count.clone());
                }
            } else {
                sum.add(self.count_of_timeline(timeline, from)?);
            }
        }
        Some(sum)
    }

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

    /// Whether a server could be kept instead of the primary: it is a second primary, or may have commits that the
    /// primary lacks.
    pub(crate) fn is_challenger(self, node: &Node) -> bool {
        if self.patroni.is_some() {
            return false;
        }
        let Some(primary) = self.primary_node() else {
            return false;
        };
        let is_member = !node.is_restored && self.has_own_system_identifier(node);
        if !is_member || node.name == primary.name || !node.has_sampled_data() {
            return false;
        }

        let is_rival = self.rival_primaries().any(|rival| rival.name == node.name);
        is_rival
            || match self.transactions_only_on(node, primary) {
                Some(count) => !count.is_nothing(),
                None => self.has_wal_that_primary_lacks(node),
            }
    }

    fn is_due(self, node: &Node, stored: &WalCount) -> bool {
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
        needs_update: impl Fn(&WalCount) -> bool,
    ) -> Option<WalRequest> {
        let mut ranges = self.wanted_ranges(node);
        ranges.retain(|(timeline, range)| self.stored_count(node, *timeline, range.from).is_none_or(&needs_update));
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
    pub(crate) fn wal_work<'n>(
        self,
        nodes: impl IntoIterator<Item = &'n Node>,
        catalog_node: Option<&Node>,
    ) -> WalWork {
        let mut work = WalWork::default();
        for node in nodes {
            let request = self.request(node, catalog_node, |stored| stored.may_have_changed(node));
            work.requests.extend(request);
            work.steps.extend(self.waldump_steps(node));
        }
        work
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
pub(crate) fn request_due_counts(model: &mut ModelMut) -> Vec<Effect> {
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
pub(crate) fn on_reading(model: &mut ModelMut, name: &NodeName, reading: WalReading) {
    model.wal_counts.pending.retain(|pending| pending != name);
    let Some(node) = model.node(name).cloned() else { return };
    let wanted = model.view().wanted_ranges(&node);

    for (range, result) in reading.ranges {
        let Some(&(timeline, _)) = wanted.iter().find(|(_, wanted)| *wanted == range) else {
            continue;
        };

        let mut count = WalCount {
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
        store(&mut model.wal_counts.counts, &node, count);
    }
    report_count(model, &node);
    if model.view().pending_start_of(name).is_some() {
        record_discard(model, name);
    }
}

/// Call this when a rejoin begins. It keeps what the server is about to discard.
pub(crate) fn record_discard(model: &mut ModelMut, name: &NodeName) {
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
fn store(counts: &mut Vec<WalCount>, node: &Node, mut new: WalCount) {
    let index = counts.iter().position(|old| old.is_of(node, new.timeline, new.from));
    if let Some(old) = index.map(|index| counts.remove(index)) {
        let size = |count: &WalCount| count.wal.count.transactions + count.wal.count.client_writes;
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
    let is_quiet = is_reported || node.accepts_writes() || (view.shared.script.is_some() && !is_rejoining);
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

impl WalCounts {
    /// What a finished rejoin has discarded; None if that wasn't counted.
    pub(crate) fn take_discard(&mut self, node: &NodeName) -> Option<TransactionCount> {
        self.discarding.remove(node)
    }

    /// Call this when a server's data has been replaced, so that its next transactions beyond a fork are reported.
    pub(crate) fn forget_report(&mut self, node: &NodeName) {
        self.reported.remove(node);
    }
}
