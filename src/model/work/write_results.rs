//! Records the writer's results, and which writes the synchronous rule guarantees.

use crate::model::lab::messages::{Effect, WriterPulse};
use crate::model::nodes::sample::Role;
use crate::model::work::history::{ChartPoint, StandbyLag};
use crate::model::work::ledger::{Ack, IdRange};
use crate::model::{Lsn, Model, ModelMut, Node};

/// Adds writes to the ledger, before they are sent.
pub fn on_attempts(model: &mut ModelMut, ranges: &[IdRange]) -> Vec<Effect> {
    model.ledger.record_attempts(ranges);
    for writes in ranges {
        model.group.writer.log.record(model.shared.now, *writes, None);
    }
    Vec::new()
}

/// Adds answers to the ledger.
pub fn on_acks(model: &mut ModelMut, answers: &[(IdRange, Ack)]) -> Vec<Effect> {
    model.ledger.record_acks(answers);
    model
        .group
        .incidents
        .record_answers(model.shared.now, answers, model.group.writer.plan.target.as_ref());
    for (writes, ack) in answers {
        model.group.writer.log.record(model.shared.now, *writes, Some(*ack));
    }
    if !commits_wait_for_sync_rule(model.view()) {
        model.ledger.resolve_guarantee(false);
    }
    Vec::new()
}

/// Records the writer's metrics, and adds a point to the charts.
pub fn record_writer_metrics(model: &mut ModelMut, pulse: WriterPulse) -> Vec<Effect> {
    let seconds = pulse.interval_us as f64 / 1e6;
    let lags = model.view().lags().into_iter().map(StandbyLag::from).collect();
    model.group.history.push(ChartPoint {
        at: model.shared.now,
        commits_per_s: if seconds > 0.0 {
            pulse.commits as f64 / seconds
        } else {
            0.0
        },
        p50_us: pulse.p50_us,
        p99_us: pulse.p99_us,
        oldest_us: pulse.waiting.iter().map(|w| w.age_us).max().unwrap_or(0),
        lags,
        stale: model.group.readers.current_stale_percent(),
    });
    model.writer.pulse_at = model.shared.now;
    model.writer.pulse = pulse;
    Vec::new()
}

/// Writes acknowledged since the last sample count as guaranteed only if this one shows the same rule, and nothing was changing it in between.
pub fn resolve_guarantee(model: &mut ModelMut) {
    let Some(sample) = model.primary_node().and_then(|n| n.sample.as_ref()) else {
        return;
    };
    let seen = sample.settings.synchronous_standby_names.clone();
    let is_primary = sample.role == Role::Primary;
    let changing = model.view().active_commands().any(|c| c.facts().configures);
    let same = model.sampled_rule.as_ref() == Some(&seen);
    let end = sample.wal;
    // If it isn't known which standby confirms, nothing is guaranteed.
    let clear = model
        .primary_node()
        .is_some_and(|p| model.view().foreign_senders(p).is_empty());
    let counts = same && is_primary && !changing && clear && commits_wait_for_sync_rule(model.view());
    place_acked_writes(model, end, counts, same);
    let guaranteed = model.ledger.resolve_guarantee(counts);
    if is_primary {
        let mut rule_coverage = std::mem::take(&mut model.rule_coverage);
        rule_coverage.record_sample(&seen, end, guaranteed, |at| all_have_flushed(model.view(), at));
        model.rule_coverage = rule_coverage;
    }
    model.sampled_rule = (!changing && is_primary && clear).then_some(seen);
}

/// Records that the writes acknowledged since the primary's last sample are in its WAL before `end`.
fn place_acked_writes(model: &mut ModelMut, end: Lsn, are_guaranteed: bool, is_same_rule: bool) {
    let guaranteed = if are_guaranteed {
        model.ledger.undecided_count()
    } else {
        0
    };
    let standbys = model.nodes.iter().filter(|n| n.is_standby());
    let replicated = standbys
        .filter_map(|n| Some(n.sample.as_ref()?.wal))
        .min()
        .unwrap_or(end);
    let writes_here = model.writer.plan.target == model.primary;
    let acked_wal = &mut model.group.ledger.acked_wal;
    if !writes_here {
        acked_wal.discard_unplaced();
    }
    if !is_same_rule {
        acked_wal.end_guarantees();
    }
    acked_wal.record_sample(end, guaranteed, replicated);
}

/// Whether the last sample showed a rule that the writer's commits wait for. The rule is the primary's: it guarantees nothing
/// for writes that an old primary acknowledges, right after another was promoted or because `target` keeps the writer there.
fn commits_wait_for_sync_rule(model: Model) -> bool {
    let writer = &model.writer;
    let there = writer.arrived == model.primary && writer.plan.target == model.primary;
    writer.plan.level.waits_for_standbys() && there && model.sampled_rule.as_ref().is_some_and(|rule| !rule.is_empty())
}

/// Whether every other node of the lab has flushed the primary's WAL up to here, as the primary reports it.
fn all_have_flushed(model: Model, at: Lsn) -> bool {
    let Some(primary) = model.primary_node() else {
        return false;
    };
    let has = |n: &Node| {
        model
            .sender_of(primary, n)
            .row()
            .is_some_and(|row| row.flush >= Some(at))
    };
    model.members().filter(|n| n.name != primary.name).all(has)
}
