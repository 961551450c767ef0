//! Builds the report from the model: one for each group, and their sums if the lab has several.

use replab_cluster::LabStage;
use replab_cluster::failover::handover::{Handover, HandoverKind, Timeline};
use replab_cluster::fault_log::FaultSpan;
use replab_cluster::work::ledger::LedgerCounts;
use replab_cluster::work::verdict::{NodeTally, SplitBrainSide};
use replab_control::diagnosis::status::NodeStatus;
use replab_data::failover::histories::Rejoined;
use replab_data::work::write_ids::{WriteIds, ids_union};
use replab_data::{NodeName, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::script::Script;

use crate::archive::{ArchiveReport, backup_report, restore_report};
use crate::learner::LearnerReport;
use crate::{
    ExpectationTotals, FaultReport, HandoverReport, NodeReport, RejoinReport, Report, SideReport, StepReport,
    TimelineReport, TransactionsReport, VERSION, WriteTotals,
};

/// Verdicts, the best one first.
const VERDICTS: [&str; 3] = ["sound", "unknown", "broken"];

impl Report {
    /// The report of one group.
    pub fn from_group(model: LabModel) -> Self {
        let LedgerCounts {
            tried,
            acked,
            acked_with_warning,
            failed,
            unknown,
            ..
        } = model.ledger.counts();

        let mut report = Self {
            report_version: VERSION,
            replab: env!("CARGO_PKG_VERSION").to_owned(),
            verdict: "unknown".to_owned(),
            findings: vec!["the nodes were not read".to_owned()],
            writes: WriteTotals {
                tried,
                acked,
                acked_with_warning,
                failed,
                unknown,
                lost: 0,
                stranded: 0,
            },
            bring_up_ms: model.shared.bring_up_ms,
            postgres: model.shared.postgres.clone(),
            runtime: model.shared.runtime.clone(),
            acked_ids: ids_union(&model.ledger.acked, &model.ledger.warned),
            unknown_ids: model.ledger.unknown.clone(),
            lost_transactions: model.disclosed_lost_transactions().map(|count| TransactionsReport {
                count: count.transactions,
                exact: count.is_exact,
                tables: count.tables,
            }),
            loss_checks: model.loss_statuses_of_changes(),
            faults: model.fault_log.iter().map(fault_report).collect(),
            status: nodes_with_findings(model),
            timelines: model
                .timelines
                .iter()
                .map(|one| timeline_report(one, &model.timelines))
                .collect(),
            handovers: model.handovers.iter().map(handover_report).collect(),
            rejoins: model.rejoins.iter().map(rejoin_report).collect(),
            archive: ArchiveReport::new(model),
            backups: model.recovery.backups.iter().map(backup_report).collect(),
            restores: model.recovery.restores.iter().map(restore_report).collect(),
            measured: model.shared.comparisons.clone(),
            group: model.group_name.as_ref().map(ToString::to_string),
            error: model.abort_reason().map(str::to_owned),
            ..Self::default()
        };

        if let Some(script) = model.lesson() {
            let (passed, failed) = script.passed_and_failed_counts();
            report.scenario = Some(script.name.clone());
            report.expectations = ExpectationTotals { passed, failed };
            report.steps = step_reports(script);
            report.learner = script
                .interactive
                .then(|| LearnerReport::from_script(script, model.shared.now));
        }

        if let Some(verification) = &model.verification {
            report.verdict = verification.verdict.word().into();
            report.findings = verification.findings();
            report.losses = verification.describe_losses();
            report.undelivered.clone_from(&verification.undelivered);
            report.writes.lost = verification.lost;
            report.lost_ids = verification.lost_ids.clone();
            report.writes.stranded = verification.stranded;
            report.stranded_ids = verification.stranded_ids.clone();
            report.read_at_ms = Some(verification.at.0 / 1_000);
            report.outdated = model.describe_outdated_reading();
            report.nodes = verification.nodes.iter().map(node_report).collect();
            report.sides = verification.sides.iter().map(split_brain_side_report).collect();
        }
        report
    }

    /// The report of a lab as it stands.
    pub fn from_lab(lab: &Lab) -> Self {
        let first = Self::from_group(lab.first_group());
        if lab.group_count() == 1 {
            return first;
        }

        // The learner and the tables of `compare` belong to the whole lab.
        let groups: Vec<Self> = lab
            .iter()
            .map(|model| Self {
                measured: Vec::new(),
                learner: None,
                ..Self::from_group(model)
            })
            .collect();

        let worst = groups
            .iter()
            .map(|r| r.verdict.as_str())
            .max_by_key(|word| VERDICTS.iter().position(|w| w == word));
        let losses = groups
            .iter()
            .filter(|r| !r.losses.is_empty())
            .map(|r| prefix_with_group(r, &r.losses));

        let mut faults = concat_groups(&groups, |r| &r.faults);
        faults.sort_by(|a, b| (a.from_ms, &a.what).cmp(&(b.from_ms, &b.what)));
        faults.dedup();

        // Both groups of a pair list its rows.
        let mut undelivered = concat_groups(&groups, |r| &r.undelivered);
        undelivered.sort();
        undelivered.dedup();

        let mut handovers = concat_groups(&groups, |r| &r.handovers);
        handovers.sort_by(|a, b| (&a.old, &a.new).cmp(&(&b.old, &b.new)));

        Self {
            verdict: worst.unwrap_or_default().to_owned(),
            findings: groups
                .iter()
                .flat_map(|r| r.findings.iter().map(|text| prefix_with_group(r, text)))
                .collect(),
            losses: losses.collect::<Vec<_>>().join("; "),
            writes: groups.iter().map(|r| r.writes).fold(WriteTotals::default(), sum),
            lost_transactions: sum_transactions(&groups),
            loss_checks: lab.loss_statuses(),
            outdated: groups
                .iter()
                .find_map(|r| Some(prefix_with_group(r, r.outdated.as_ref()?))),
            error: groups.iter().find_map(|r| r.error.clone()),
            acked_ids: WriteIds::new(),
            lost_ids: WriteIds::new(),
            stranded_ids: WriteIds::new(),
            unknown_ids: WriteIds::new(),
            timelines: concat_groups(&groups, |r| &r.timelines),
            status: concat_groups(&groups, |r| &r.status),
            rejoins: concat_groups(&groups, |r| &r.rejoins),
            nodes: concat_groups(&groups, |r| &r.nodes),
            sides: concat_groups(&groups, |r| &r.sides),
            undelivered,
            faults,
            handovers,
            group: None,
            groups,
            ..first
        }
    }
}

/// There are none before the lab has started, nor while a task hides the causes.
fn nodes_with_findings(model: LabModel) -> Vec<NodeStatus> {
    if model.shared.stage != LabStage::Live || model.shared.disclosure().hides_causes {
        return Vec::new();
    }

    let mut nodes = model.node_statuses();
    nodes.retain(|node| node.findings().next().is_some());
    nodes
}

fn prefix_with_group(report: &Report, text: &str) -> String {
    format!("{}: {text}", report.group.as_deref().unwrap_or_default())
}

fn concat_groups<T: Clone>(groups: &[Report], field_of: fn(&Report) -> &Vec<T>) -> Vec<T> {
    groups.iter().flat_map(field_of).cloned().collect()
}

fn sum(a: WriteTotals, b: WriteTotals) -> WriteTotals {
    WriteTotals {
        tried: a.tried + b.tried,
        acked: a.acked + b.acked,
        acked_with_warning: a.acked_with_warning + b.acked_with_warning,
        failed: a.failed + b.failed,
        unknown: a.unknown + b.unknown,
        lost: a.lost + b.lost,
        stranded: a.stranded + b.stranded,
    }
}

/// None if no group has a count.
fn sum_transactions(groups: &[Report]) -> Option<TransactionsReport> {
    let counts = groups.iter().filter_map(|group| group.lost_transactions.clone());
    let mut sum = counts.reduce(|mut sum, other| {
        sum.count += other.count;
        sum.exact &= other.exact;
        for table in other.tables {
            table.add_to(&mut sum.tables);
        }
        sum
    })?;
    sum.exact &= groups.iter().all(|group| group.lost_transactions.is_some());
    Some(sum)
}

fn step_reports(script: &Script) -> Vec<StepReport> {
    let finished_steps = script.steps.iter().zip(&script.playback.results).enumerate();
    let reports = finished_steps.map(|(index, (step, result))| StepReport {
        name: script.reported_step_name(index).to_owned(),
        kind: step.kind_name().to_owned(),
        ok: result.ok,
        ms: result.ms,
        detail: result.detail.clone(),
    });
    reports.collect()
}

fn fault_report(span: &FaultSpan) -> FaultReport {
    let from_ms = span.from.0 / 1_000;
    let to_ms = span.to.map(|at| at.0 / 1_000);
    FaultReport {
        kind: span.kind.clone(),
        what: span.what.clone(),
        from_ms,
        to_ms,
    }
}

fn timeline_report(timeline: &Timeline, all: &[Timeline]) -> TimelineReport {
    let parent = timeline.parent_index.and_then(|index| all.get(index));
    TimelineReport {
        id: timeline.id,
        parent: timeline.parent,
        parent_node: parent.map(|parent| parent.node.to_string()),
        fork: timeline.fork.map(|lsn| lsn.to_string()),
        node: timeline.node.to_string(),
        at_ms: timeline.at.0 / 1_000,
    }
}

fn handover_report(handover: &Handover) -> HandoverReport {
    let (kind, cause, from) = match handover.kind {
        HandoverKind::Switchover => ("switchover", "asked for", "order"),
        HandoverKind::Failover(cause) if handover.by_patroni && !handover.exact => {
            ("failover", cause.description(), "last renewal")
        }
        HandoverKind::Failover(cause) => (
            "failover",
            cause.description(),
            if handover.exact { "fault" } else { "last good probe" },
        ),
    };
    let promoted_node = if handover.promoted.is_some() {
        handover.new.as_ref()
    } else {
        None
    };

    HandoverReport {
        kind: kind.to_owned(),
        cause: cause.to_owned(),
        old: handover.old.as_ref().map(ToString::to_string),
        new: promoted_node.map(ToString::to_string),
        from: from.to_owned(),
        split: handover.phase_times(),
        failed: handover.failed.clone(),
        unlogged_tables: handover.unlogged_tables.clone(),
        by_patroni: handover.by_patroni,
    }
}

fn rejoin_report((at, node, how): &(Stamp, NodeName, Rejoined)) -> RejoinReport {
    RejoinReport {
        node: node.to_string(),
        at_ms: at.0 / 1_000,
        method: how.method.word().to_owned(),
        fallback_reason: how.fallback_reason.clone(),
        fork: how.fork.map(|lsn| lsn.to_string()),
        end: how.end.map(|lsn| lsn.to_string()),
        discarded: how.discarded_rows.clone().ok(),
    }
}

fn node_report((node, tally): (&NodeName, &NodeTally)) -> NodeReport {
    let NodeTally {
        rows,
        present,
        missing,
        unreadable,
        ..
    } = tally.clone();
    NodeReport {
        node: node.to_string(),
        rows,
        present,
        missing,
        unreadable,
    }
}

fn split_brain_side_report((node, side): (&NodeName, &SplitBrainSide)) -> SideReport {
    SideReport {
        node: node.to_string(),
        only: side.only.clone(),
        lost_if_it_loses: side.acked_only,
    }
}
