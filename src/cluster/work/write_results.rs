//! Records the writer's results, and which writes the synchronous rule guarantees.

use replab_data::Lsn;
use replab_data::nodes::sample::Role;
use replab_data::terms::CommitLevel;
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::work::writer::WriterPulse;

use crate::effect::Effect;
use crate::failover::promotion::describe_split_brain;
use crate::work::acked_wal::CommitsSinceSample;
use crate::work::burst;
use crate::work::history::{ChartPoint, StandbyLag};
use crate::{Model, ModelMut, Node};

const HEARTBEAT_INTERVAL_S: f64 = 0.1;
/// PostgreSQL's default for `wal_writer_delay`.
const WAL_WRITER_DELAY_S: f64 = 0.2;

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
    model.place_acks(answers);
    model.ledger.had_unflushed_commits |= model.writer.level_of_acks() == CommitLevel::Off;
    for (writes, ack) in answers {
        model.group.writer.log.record(model.shared.now, *writes, Some(*ack));
    }

    if let Some(why) = split_brain_behind_acks(model.view()) {
        model.ledger.record_acks_of_former_primary(why);
    }
    if !commits_wait_for_sync_rule(model.view()) && !commits_are_promised_by_patroni(model.view()) {
        model.ledger.resolve_guarantee(false);
    }
    Vec::new()
}

/// Describes the split brain, if the clients are writing to a second primary.
fn split_brain_behind_acks(model: Model) -> Option<String> {
    let rival = model
        .rival_primaries()
        .find(|rival| model.writer.arrived.as_ref() == Some(&rival.name))?;
    Some(describe_split_brain(&rival.name, model.primary.as_ref()?))
}

/// Records the writer's metrics, and adds a point to the charts.
pub fn record_writer_metrics(model: &mut ModelMut, pulse: WriterPulse) -> Vec<Effect> {
    let seconds = pulse.interval_us as f64 / 1e6;
    let commits_per_s = if seconds > 0.0 {
        pulse.commits as f64 / seconds
    } else {
        0.0
    };
    if let Some(progress) = pulse.burst {
        burst::record_progress(model, progress);
    }
    model.group.writer.record_failure(model.shared.now, &pulse);
    let previous_at = model.writer.pulse_at;
    model.writer.pulse_at = model.shared.now;
    model.writer.pulse = pulse;

    let standbys = model.view().lags();
    let largest_lag = model.view().largest_lag(&standbys).amount();
    let pulse = &model.writer.pulse;
    let point = ChartPoint {
        at: model.shared.now,
        commits_per_s,
        p50_us: pulse.p50_us,
        p99_us: pulse.p99_us,
        oldest_us: pulse.waiting.iter().map(|w| w.age_us).max().unwrap_or(0),
        is_blocked: model.view().has_blocked_commits(),
        lags: standbys.into_iter().map(StandbyLag::from).collect(),
        largest_lag,
        stale: model.group.readers.current_stale_percent(),
    };
    model.group.history.push(point);

    super::commit_cost::record_sample(model, previous_at);
    Vec::new()
}

/// Decides, at a sample of the primary, whether the writes acknowledged since its previous sample are guaranteed. They
/// are only if both samples show the same rule, and nothing was changing it in between.
pub fn resolve_guarantee(model: &mut ModelMut) {
    let Some(sample) = model.primary_node().and_then(|n| n.sample.as_ref()) else {
        return;
    };

    let rule = sample.settings.synchronous_standby_names.clone();
    let default_level = sample.settings.synchronous_commit.parse::<CommitLevel>();
    let wal_end = sample.wal;
    let is_primary = sample.role == Role::Primary;
    let is_changing = model.view().active_commands().any(|command| command.facts().configures);
    let is_same_rule = model.sampled_rule.as_ref() == Some(&rule);

    // If it isn't known which standby confirms, nothing is guaranteed.
    let knows_all_senders = model
        .primary_node()
        .is_some_and(|primary| model.view().foreign_senders(primary).is_empty());
    let is_rule_reliable = is_primary && !is_changing && knows_all_senders;
    let is_under_rule = is_same_rule && is_rule_reliable && commits_wait_for_sync_rule(model.view());
    let are_guaranteed = is_under_rule || commits_are_promised_by_patroni(model.view());
    if is_under_rule && let Some(patroni) = &mut model.patroni {
        patroni.is_strict_in_force = patroni.keys.config.is_strict && patroni.keys.config.is_synchronous();
    }

    let is_rule_in_force = is_same_rule && is_rule_reliable && !rule.is_empty();
    let commits = CommitsSinceSample {
        guaranteed: if are_guaranteed {
            model.ledger.undecided_count()
        } else {
            0
        },
        are_guaranteed,
        unflushed: unflushed_writes(model.view()),
        has_other_sessions: model.view().may_have_other_writers(),
        sessions_wait: is_rule_in_force && default_level.is_ok_and(CommitLevel::waits_for_standbys),
        subscriptions_wait: is_rule_in_force && !model.view().has_asynchronous_subscription(),
    };
    record_wal_of_acked_writes(model, wal_end, commits, is_same_rule);
    let has_guaranteed_writes = model.ledger.resolve_guarantee(are_guaranteed);
    if is_primary {
        let mut rule_coverage = std::mem::take(&mut model.rule_coverage);
        rule_coverage.record_sample(&rule, wal_end, has_guaranteed_writes, |at| {
            all_have_flushed(model.view(), at)
        });
        model.rule_coverage = rule_coverage;
    }

    model.sampled_rule = is_rule_reliable.then_some(rule);
}

/// About how many acknowledged writes are only in the primary's WAL buffers. With `synchronous_commit = off`, a commit
/// stays there until the WAL writer or the heartbeat flushes it, which takes half of their interval on average.
fn unflushed_writes(model: Model) -> u64 {
    if model.writer.level() != CommitLevel::Off {
        return 0;
    }
    let interval_s = if model.heartbeat {
        HEARTBEAT_INTERVAL_S
    } else {
        WAL_WRITER_DELAY_S
    };
    (model.commit_rate() * interval_s / 2.0).ceil() as u64
}

/// Records that the writes acknowledged since the primary's last sample are in its WAL before `end`.
fn record_wal_of_acked_writes(model: &mut ModelMut, end: Lsn, commits: CommitsSinceSample, is_same_rule: bool) {
    let standbys = model.nodes.iter().filter(|n| n.is_standby());
    let replicated = standbys
        .filter_map(|n| Some(n.sample.as_ref()?.wal))
        .chain(model.view().confirmed_positions().map(|(_, position)| position))
        .min()
        .unwrap_or(end);

    let writes_to_primary = model.writer.plan.target == model.primary;
    let has_uncounted_subscription = model.view().has_uncounted_subscription();
    let acked_wal = &mut model.group.ledger.acked_wal;
    acked_wal.record_incoming(0, has_uncounted_subscription);
    if !writes_to_primary {
        acked_wal.discard_writes_since_sample();
    }
    if !is_same_rule {
        acked_wal.end_guarantees();
    }

    acked_wal.record_sample(end, commits, replicated);
}

/// Whether the last sample showed a rule that the writer's commits wait for. The rule is the primary's: it guarantees
/// nothing for writes that an old primary acknowledges, right after another was promoted or because `target` keeps the
/// writer there.
fn commits_wait_for_sync_rule(model: Model) -> bool {
    let writer = &model.writer;
    let writes_to_primary = writer.arrived == model.primary && writer.plan.target == model.primary;
    let has_rule = model.sampled_rule.as_ref().is_some_and(|rule| !rule.is_empty());
    clients_wait_for_standbys(model) && writes_to_primary && has_rule
}

/// Whether `synchronous_mode_strict` promises the writer's commits, whatever the rule and the server are.
fn commits_are_promised_by_patroni(model: Model) -> bool {
    model.has_strict_patroni() && clients_wait_for_standbys(model)
}

/// Whether the level in force waits for standbys, and that of the last acknowledged commits did too.
fn clients_wait_for_standbys(model: Model) -> bool {
    let writer = &model.writer;
    let has_new_acks = model.ledger.undecided_count() > 0;
    writer.level().waits_for_standbys() && (!has_new_acks || writer.level_of_acks().waits_for_standbys())
}

/// Whether every other member of the cluster has flushed the primary's WAL up to `at`, as the primary reports it.
fn all_have_flushed(model: Model, at: Lsn) -> bool {
    let Some(primary) = model.primary_node() else {
        return false;
    };

    let has_flushed = |node: &Node| {
        model
            .sender_of(primary, node)
            .row()
            .is_some_and(|row| row.flush >= Some(at))
    };
    model
        .members()
        .filter(|node| node.name != primary.name)
        .all(has_flushed)
}
