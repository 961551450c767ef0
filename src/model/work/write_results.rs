//! Records the writer's results, and which writes the synchronous rule guarantees.

use crate::model::lab::messages::{Effect, WriterPulse};
use crate::model::nodes::sample::Role;
use crate::model::work::history::Point;
use crate::model::work::ledger::{Ack, IdRange};
use crate::model::{Lsn, Model, ModelMut, Node};

/// Adds writes to the ledger, before they are sent.
pub fn tried(model: &mut ModelMut, ranges: &[IdRange]) -> Vec<Effect> {
    model.ledger.tried(ranges);
    for writes in ranges {
        model.group.writer.log.note(model.shared.now, *writes, None);
    }
    Vec::new()
}

/// Adds answers to the ledger.
pub fn wrote(model: &mut ModelMut, answers: &[(IdRange, Ack)]) -> Vec<Effect> {
    model.ledger.wrote(answers);
    for (writes, ack) in answers {
        model.group.writer.log.note(model.shared.now, *writes, Some(*ack));
    }
    if !may_be_promised(model.view()) {
        model.ledger.settle_promise(false);
    }
    Vec::new()
}

/// Records the writer's metrics, and adds a point to the charts.
pub fn pulse(model: &mut ModelMut, pulse: WriterPulse) -> Vec<Effect> {
    let seconds = pulse.interval_us as f64 / 1e6;
    let behind = model.view().ladder().into_iter().filter_map(|r| Some((r.name, r.behind?))).collect();
    model.group.history.push(Point {
        at: model.shared.now,
        commits_per_s: if seconds > 0.0 { pulse.commits as f64 / seconds } else { 0.0 },
        p50_us: pulse.p50_us,
        p99_us: pulse.p99_us,
        oldest_us: pulse.waiting.iter().map(|w| w.age_us).max().unwrap_or(0),
        behind,
        stale: model.group.readers.stale_now(),
    });
    model.writer.pulse_at = model.shared.now;
    model.writer.pulse = pulse;
    Vec::new()
}

/// Writes acknowledged since the last sample count as guaranteed only if this one shows the same rule, and nothing was changing it in between.
pub fn settle_promise(model: &mut ModelMut) {
    let Some(sample) = model.primary_node().and_then(|n| n.sample.as_ref()) else { return };
    let seen = sample.settings.synchronous_standby_names.clone();
    let is_primary = sample.role == Role::Primary;
    let changing = model.view().begun().any(|c| c.facts().configures);
    let same = model.rule_seen.as_ref() == Some(&seen);
    let end = sample.wal;
    // If it isn't known which standby confirms, nothing is guaranteed.
    let clear = model.primary_node().is_some_and(|p| model.view().impostors(p).is_empty());
    let counts = same && is_primary && !changing && clear && may_be_promised(model.view());
    let promised = model.ledger.settle_promise(counts);
    if is_primary {
        let mut rule_coverage = std::mem::take(&mut model.rule_coverage);
        rule_coverage.seen(&seen, end, promised, |at| all_have_flushed(model.view(), at));
        model.rule_coverage = rule_coverage;
    }
    model.rule_seen = (!changing && is_primary && clear).then_some(seen);
}

/// Whether the last sample showed a rule that the writer's commits wait for. The rule is the primary's: it guarantees nothing
/// for writes that an old primary acknowledges, right after another was promoted or because `target` keeps the writer there.
fn may_be_promised(model: Model) -> bool {
    let writer = &model.writer;
    let there = writer.arrived == model.primary && writer.plan.target == model.primary;
    writer.plan.level.waits() && there && model.rule_seen.as_ref().is_some_and(|rule| !rule.is_empty())
}

/// Whether every other node of the lab has flushed the primary's WAL up to here, as the primary reports it.
fn all_have_flushed(model: Model, at: Lsn) -> bool {
    let Some(primary) = model.primary_node() else { return false };
    let has = |n: &Node| model.feed(primary, n).row().is_some_and(|row| row.flush >= Some(at));
    model.nodes.iter().filter(|n| n.name != primary.name).all(has)
}
