//! The report of a run, built from the model alone. Its JSON form (docs/reference/report-format.md) is versioned and only ever
//! added to.

pub mod archive;
mod chart;
mod format;
mod from_lab;
pub mod html;
pub mod junit;
pub mod learner;
pub mod markdown;
pub mod markup;
pub mod sections;
mod timeline;

pub use format::{EXTENSIONS, ReportFormat, parse_path};
use replab_cluster::failover::handover::PhaseTimes;
use replab_cluster::primaries::row_gaps::UndeliveredRows;
use replab_cluster::work::loss_status::LossStatus;
use replab_control::diagnosis::status::NodeStatus;
use replab_data::failover::transactions::TableChanges;
use replab_data::work::comparison::ComparisonTable;
use replab_data::work::write_ids::WriteIds;
use serde::{Deserialize, Serialize};

/// The version of the JSON report. It is incremented if a field is removed or changes its meaning, which should not
/// happen.
const VERSION: u32 = 1;

/// The JSON report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// `VERSION`.
    pub report_version: u32,
    /// The program that wrote it.
    pub replab: String,
    /// The lesson, if one was played.
    pub scenario: Option<String>,
    /// What the learner did; none in a headless run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learner: Option<learner::LearnerReport>,
    /// "sound", "unknown" or "broken".
    pub verdict: String,
    /// The sentences that explain the verdict.
    pub findings: Vec<String>,
    pub writes: WriteTotals,
    pub expectations: ExpectationTotals,
    /// From the first request to all standbys streaming, in milliseconds; none when it failed.
    pub bring_up_ms: Option<u64>,
    /// The server's version.
    pub postgres: String,
    /// "docker" or "process".
    pub runtime: String,
    /// The result of each step.
    pub steps: Vec<StepReport>,
    /// Ids of acknowledged writes as ranges, per client: {"1": [[1, 500]]}.
    pub acked_ids: WriteIds,
    /// Ids of acknowledged writes that the primary lacked at the last reading, as `acked_ids`.
    #[serde(default)]
    pub lost_ids: WriteIds,
    /// Those of `lost_ids` that another node had.
    #[serde(default)]
    pub stranded_ids: WriteIds,
    /// Ids of the writes without an answer.
    #[serde(default)]
    pub unknown_ids: WriteIds,
    /// The losses at the last reading, in words.
    #[serde(default)]
    pub losses: String,
    /// The other committed transactions that the primary lacks; none if they weren't counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_transactions: Option<TransactionsReport>,
    /// What each change of the primary has lost, and whether each pair of primaries has the same rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub loss_checks: Vec<LossStatus>,
    /// The rows that one primary had at the last reading, and that will never reach another.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undelivered: Vec<UndeliveredRows>,
    /// All faults, oldest first.
    #[serde(default)]
    pub faults: Vec<FaultReport>,
    /// The nodes that have problems or warnings at the end, as in `replab status --json`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub status: Vec<NodeStatus>,
    /// The cluster's timelines, oldest first.
    #[serde(default)]
    pub timelines: Vec<TimelineReport>,
    /// Failovers and switchovers, oldest first.
    #[serde(default)]
    pub handovers: Vec<HandoverReport>,
    /// Nodes that rejoined as standbys, oldest first.
    #[serde(default)]
    pub rejoins: Vec<RejoinReport>,
    /// The WAL archive at the end, if the lab has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<archive::ArchiveReport>,
    /// Base backups, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<archive::BackupReport>,
    /// Restored copies, also those that were removed; oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<archive::RestoreReport>,
    /// When the last verification ran, in milliseconds since the lab was opened.
    pub read_at_ms: Option<u64>,
    /// What has happened since then, if that verification no longer describes the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated: Option<String>,
    /// The writer's rows on each node at the last reading.
    #[serde(default)]
    pub nodes: Vec<NodeReport>,
    /// If two primaries ran at the last reading: the rows that only one of them has.
    #[serde(default)]
    pub sides: Vec<SideReport>,
    /// The tables of `compare`: times in milliseconds, sizes in bytes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub measured: Vec<ComparisonTable>,
    /// Set only by `replab chaos`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chaos: Option<replab_chaos::report::ChaosReport>,
    /// The group of this report; none if the lab has only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// One report for each group, if there are several. The outer one then has the sums of their writes, the worst
    /// verdict, and all their nodes, handovers, rejoins and timelines; the ids of writes are only here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Self>,
    /// Why the lab did not start or the run was aborted, if so.
    pub error: Option<String>,
}

/// Committed transactions that aren't the lab's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionsReport {
    count: u64,
    /// False if some of the WAL couldn't be read, so that there may be more.
    exact: bool,
    tables: Vec<TableChanges>,
}

/// A fault while it lasted, in milliseconds since the lab was opened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultReport {
    /// One word like "cut", "frozen" or "down": docs/reference/report-format.md has them all.
    kind: String,
    /// In words, with the nodes' names.
    pub what: String,
    /// When it began, as the lab saw it.
    from_ms: u64,
    /// When it ended; null if it never did.
    pub to_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TimelineReport {
    id: u32,
    /// The timeline that it forked from.
    parent: Option<u32>,
    /// The node that began the parent: two timelines may have the same number.
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_node: Option<String>,
    /// The LSN of the fork.
    fork: Option<String>,
    /// The node that was promoted.
    node: String,
    /// Milliseconds since the lab began.
    at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HandoverReport {
    /// "failover" or "switchover".
    kind: String,
    pub cause: String,
    /// The old primary.
    old: Option<String>,
    /// The new primary; none if the handover failed.
    pub new: Option<String>,
    /// What the times count from: "fault", "last good probe" or "last renewal" (of Patroni's lease) for a failover,
    /// "order" for a switchover.
    from: String,
    /// Its parts, in milliseconds.
    #[serde(flatten)]
    split: PhaseTimes,
    /// Why it failed.
    failed: Option<String>,
    /// The unlogged tables, which are empty on the new primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlogged_tables: Vec<String>,
    /// Whether Patroni has made it. Detection then lasts until the leader key is gone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_patroni: bool,
}

/// A node that rejoined as a standby.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RejoinReport {
    node: String,
    /// Milliseconds since the lab began.
    at_ms: u64,
    /// "straight", "rewound" or "rebuilt".
    #[serde(rename = "road")]
    method: String,
    /// Why a quicker method failed, if one was tried.
    #[serde(rename = "detour")]
    fallback_reason: Option<String>,
    /// The LSN where its WAL diverged.
    fork: Option<String>,
    /// The LSN where its own WAL ended.
    end: Option<String>,
    /// Rows of the writer that only this node had, and that were discarded; none if they could not be counted.
    #[serde(rename = "thrown_away")]
    discarded: Option<WriteIds>,
}

/// The writer's rows on a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeReport {
    node: String,
    /// Rows of the writer that are there, however their commits were answered.
    rows: u64,
    /// Acknowledged writes that are there.
    present: u64,
    /// Acknowledged writes that are not.
    missing: u64,
    /// Why it could not be read; the counts are 0 then.
    unreadable: Option<String>,
}

/// One side of a split brain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SideReport {
    /// The primary.
    pub node: String,
    /// Rows of the writer that only it has.
    pub only: WriteIds,
    /// The acknowledged ones among them: lost if another side wins.
    pub lost_if_it_loses: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteTotals {
    /// Attempts.
    pub tried: u64,
    /// Acknowledged without a warning.
    pub acked: u64,
    /// Acknowledged with a warning.
    pub acked_with_warning: u64,
    /// Refused.
    failed: u64,
    /// Without an answer.
    pub unknown: u64,
    /// Acknowledged, and missing on the primary at the last reading.
    pub lost: u64,
    /// Lost ones that another node still has.
    pub stranded: u64,
}

impl WriteTotals {
    /// All attempts and their results, as a sum that adds up even while commits wait.
    pub fn summary(&self) -> String {
        let Self {
            tried,
            acked,
            acked_with_warning,
            failed,
            unknown,
            ..
        } = self;
        let pending = tried.saturating_sub(acked + acked_with_warning + failed + unknown);
        let in_progress = if pending > 0 {
            format!(" + {pending} in progress")
        } else {
            String::new()
        };
        format!(
            "{tried} tried = {acked} acked + {acked_with_warning} acked with warning + {failed} failed + {unknown} unknown{in_progress}"
        )
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectationTotals {
    pub passed: usize,
    pub failed: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepReport {
    pub name: String,
    /// Its action, like "do" or "expect": docs/reference/report-format.md has them all.
    kind: String,
    pub ok: bool,
    /// How long it took, in milliseconds.
    ms: u64,
    /// The evidence.
    pub detail: String,
}

impl Report {
    /// The reports of the groups; this one if there is only one group.
    pub fn group_reports(&self) -> &[Self] {
        if self.groups.is_empty() {
            std::slice::from_ref(self)
        } else {
            &self.groups
        }
    }

    /// As pretty JSON with a newline at the end.
    pub fn json(&self) -> String {
        pretty_json(self)
    }

    /// Only the tables of `compare`, as JSON.
    pub fn comparison_tables_json(&self) -> String {
        pretty_json(&self.measured)
    }

    /// The error as a sentence.
    pub fn error_message(&self) -> Option<String> {
        let what = if self.bring_up_ms.is_some() {
            "the run was aborted"
        } else {
            "the lab did not start"
        };
        self.error.as_ref().map(|why| format!("{what}: {why}"))
    }

    /// Whether nothing failed and no durability guarantee was broken.
    pub fn is_success(&self) -> bool {
        self.error.is_none() && self.steps.iter().all(|s| s.ok) && self.verdict != "broken"
    }
}

fn pretty_json(value: &impl Serialize) -> String {
    let text = serde_json::to_string_pretty(value).unwrap_or_else(|e| unreachable!("a report is plain data: {e}"));
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_totals_add_up() {
        let writes = WriteTotals {
            tried: 9,
            acked: 5,
            unknown: 1,
            ..WriteTotals::default()
        };

        assert_eq!(
            writes.summary(),
            "9 tried = 5 acked + 0 acked with warning + 0 failed + 1 unknown + 3 in progress"
        );
        assert!(WriteTotals { acked: 8, ..writes }.summary().ends_with("1 unknown"));
    }
}
