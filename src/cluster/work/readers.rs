//! Clients that read, and what their reads lack. Each read asks a server for the newest row of one client that writes.
//! Which of that client's writes were acknowledged before is known, so missing writes are counted, not guessed.

use std::collections::{BTreeMap, VecDeque};

use replab_data::terms::CommitLevel;
use replab_data::work::reads::{ReadPulse, ReadStats, ReadTargets};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::ModelMut;
use crate::work::reader_plan::ReaderPlan;
use crate::work::stale_share::{RecentReads, StaleShare};

/// What the chart shows, in microseconds.
const RECENT_US: u64 = 60_000_000;

/// The readers as the model sees them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Readers {
    /// What they were asked to do; None if there are no readers.
    pub plan: Option<ReaderPlan>,
    /// What they were to do at first: `reset` returns to it.
    pub first: Option<ReaderPlan>,
    /// Number of the plan.
    pub generation: u64,
    /// The last targets that were sent to them.
    pub targets: ReadTargets,
    /// What reads have lacked under this plan, by server.
    pub totals_by_node: BTreeMap<NodeName, ReadStats>,
    /// Their latest metrics.
    pub pulse: ReadPulse,
    /// For the chart, the oldest first.
    pub last_minute: VecDeque<ReadCounts>,
    /// The last seconds of all servers together, and of each one that is read from.
    pub last_seconds: RecentReads,
    last_seconds_by_node: BTreeMap<NodeName, RecentReads>,
    #[serde(default)]
    setup: WriteSetup,
}

/// The reads of all servers in one pulse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadCounts {
    pub at: Stamp,
    /// The reads that could be evaluated.
    pub reads: u64,
    pub stale: u64,
}

/// What decides whether a read of a healthy standby can be stale.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct WriteSetup {
    rule: Option<String>,
    level: Option<CommitLevel>,
    is_paused: bool,
}

/// Records the readers' report.
pub fn on_pulse(model: &mut ModelMut, pulse: ReadPulse) {
    let now = model.shared.now;
    let setup = WriteSetup {
        rule: model.write_target_rule_text().map(str::to_owned),
        level: Some(model.writer.level()),
        is_paused: model.writer.plan.paused,
    };

    let readers = &mut model.readers;
    if readers.setup != setup {
        readers.setup = setup;
        for recent in readers
            .last_seconds_by_node
            .values_mut()
            .chain([&mut readers.last_seconds])
        {
            recent.record_change(now);
        }
    }
    readers.record_read_metrics(now, pulse);
}

impl Readers {
    /// Sets a plan and drops all metrics of the last one.
    pub fn set_plan(&mut self, plan: Option<ReaderPlan>) {
        *self = Self {
            plan,
            first: self.first.take(),
            generation: self.generation + 1,
            targets: std::mem::take(&mut self.targets),
            ..Self::default()
        };
    }

    pub fn record_read_metrics(&mut self, now: Stamp, mut pulse: ReadPulse) {
        if self.plan.is_none() || pulse.generation != self.generation {
            return;
        }

        if pulse.nodes.is_empty() {
            // No client could read since the last report, so the last error still applies.
            pulse.last_error = pulse.last_error.or(self.pulse.last_error.take());
            pulse.failed_node = pulse.failed_node.or(self.pulse.failed_node.take());
        }

        let mut all = ReadStats::default();
        for (node, tally) in &pulse.nodes {
            self.totals_by_node.entry(node.clone()).or_default().add(tally);
            all.add(tally);
        }

        self.last_minute.push_back(ReadCounts {
            at: now,
            reads: all.evaluated_read_count(),
            stale: all.stale,
        });
        while self
            .last_minute
            .front()
            .is_some_and(|counts| now.us_since(counts.at) > RECENT_US)
        {
            self.last_minute.pop_front();
        }

        self.record_last_seconds_by_node(now, &pulse);
        // If only a server that is no longer read from had stale reads, they no longer count for the whole.
        let has_stale_reads = |recent: &RecentReads| recent.share().is_some_and(|share| share != StaleShare::None);
        if has_stale_reads(&self.last_seconds) && !self.last_seconds_by_node.values().any(has_stale_reads) {
            self.last_seconds = RecentReads::default();
        }
        self.last_seconds.record(now, all.evaluated_read_count(), all.stale);
        self.pulse = pulse;
    }

    fn record_last_seconds_by_node(&mut self, now: Stamp, pulse: &ReadPulse) {
        self.last_seconds_by_node
            .retain(|node, _| self.targets.nodes.contains(node));
        for node in &self.targets.nodes {
            let found = pulse.nodes.iter().find(|(name, _)| name == node);
            let (reads, stale) = found.map_or((0, 0), |(_, stats)| (stats.evaluated_read_count(), stats.stale));
            self.last_seconds_by_node
                .entry(node.clone())
                .or_default()
                .record(now, reads, stale);
        }
    }

    /// How many of the latest reads on a server were stale; None if it has answered none.
    pub fn stale_share_of(&self, node: &NodeName) -> Option<StaleShare> {
        self.last_seconds_by_node.get(node)?.share()
    }

    /// Percentage of stale reads by the latest metrics; None while there are no readers.
    pub(crate) fn current_stale_percent(&self) -> Option<f64> {
        self.plan.as_ref()?;
        let ReadCounts { reads, stale, .. } = self.last_minute.back()?;
        (*reads > 0).then(|| *stale as f64 * 100.0 / *reads as f64)
    }

    /// The sum of all servers.
    pub fn total_stats(&self) -> ReadStats {
        let mut total = ReadStats::default();
        for stats in self.totals_by_node.values() {
            total.add(stats);
        }
        total
    }

    /// Reads a second, by the latest metrics.
    pub fn reads_per_second(&self) -> f64 {
        let reads: u64 = self.pulse.nodes.iter().map(|(_, tally)| tally.reads).sum();
        if self.pulse.interval_us == 0 {
            0.0
        } else {
            reads as f64 * 1e6 / self.pulse.interval_us as f64
        }
    }
}
