//! A node becomes the primary: a timeline begins, and the writer and the heartbeat move there. `poll_standbys` has it
//! elected.

use replab_data::nodes::sample::Role;
use replab_data::outcome::{HandoverResult, Milestone};
use replab_data::text::joined;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_data::{Lsn, NodeName, OpId};

use crate::effect::Effect;
use crate::failover::handover::{Handover, Timeline};
use crate::failover::late_standbys;
use crate::failover::primary_change::{self, ChangeKind};
use crate::journal::EntryKind;
use crate::nodes::roles;
use crate::patroni::handovers::{record_rule_change, take_was_forced};
use crate::work::durability_guarantee::RULE_CHANGED;
use crate::{Group, Model, ModelMut};

impl Group {
    /// The handover that this operation does.
    pub(super) fn handover_mut(&mut self, id: OpId) -> Option<&mut Handover> {
        self.handovers.iter_mut().rev().find(|h| h.op == id)
    }
}

/// The writer logs in to the next primary, and holds back until that accepts writes: a login takes longer than
/// promoting a small server.
pub(crate) fn prepare_writer(model: Model, next: &NodeName) -> Vec<Effect> {
    if !model.writer.follows {
        return Vec::new();
    }

    let plan = WriterPlan {
        target: Some(next.clone()),
        paused: true,
        ..model.writer.plan.clone()
    };
    vec![Effect::Writer(plan)]
}

/// Records how far a handover has come, and starts what follows.
pub fn on_handover_milestone(model: &mut ModelMut, id: OpId, reached: Milestone) -> Vec<Effect> {
    let rule = model.rule_coverage.last_rule().to_owned();
    let Some(h) = model.group.handover_mut(id) else {
        return Vec::new();
    };

    match reached {
        Milestone::Stopped => h.detected = Some(model.shared.now),
        Milestone::Chosen(node) => {
            h.elected = Some(model.shared.now);
            if let Some(old) = h.old.clone() {
                model.copy_history(&node, &old);
            }
            return prepare_writer(model.view(), &node);
        }
        Milestone::Followed => h.repointed = Some(model.shared.now),
        Milestone::Counted(_)
        | Milestone::Dumped(..)
        | Milestone::Sending(_)
        | Milestone::Executed(_)
        | Milestone::Measured(_)
        | Milestone::UnloggedTables(..)
        | Milestone::Traced(_) => {}
        Milestone::Open(node) => {
            h.promoted = Some(model.shared.now);
            h.new = Some(node.clone());
            h.old_rule = rule;
            let loss_risk = h.loss_risk.clone();
            let kind = h.kind.into();
            return become_primary(model, &node, kind, loss_risk);
        }
    }
    Vec::new()
}

/// Reports the unlogged tables that are empty on a promoted node.
pub fn record_unlogged_tables(model: &mut ModelMut, id: OpId, node: &NodeName, listed: Result<Vec<String>, String>) {
    const NAMED: usize = 5;
    let tables = match listed {
        Ok(tables) => tables,
        Err(why) => {
            let text = format!("any unlogged tables are empty on {node}, but the lab could not list them: {why}");
            return model.log(EntryKind::UnloggedTables, Tone::Warn, text);
        }
    };

    let more = if tables.len() > NAMED {
        format!(" and {} more", tables.len() - NAMED)
    } else {
        String::new()
    };

    let (subject, has) = if tables.len() == 1 {
        ("table", "has lost its")
    } else {
        ("tables", "have lost their")
    };

    let text = format!(
        "the unlogged {subject} {}{more} {has} rows, if there were any: unlogged rows are not in the WAL, so {node} never received them",
        joined(tables.iter().take(NAMED), ", ")
    );
    model.log(EntryKind::UnloggedTables, Tone::Warn, text);
    if let Some(handover) = model.handover_mut(id) {
        handover.unlogged_tables = tables;
    }
}

/// Updates the durability guarantees when another node becomes the primary. A loss risk (why it may lack guaranteed
/// writes) voids all guarantees, including those no sample had confirmed yet. A recent rule change voids the earlier
/// ones. What Patroni promises in a synchronous mode, only a manual failover to another standby voids.
fn carry_over_guarantees(model: &mut ModelMut, name: &NodeName, mut loss_risk: Option<String>) {
    let is_covered = model.rule_coverage.take_election_coverage();
    if take_was_forced(model, name) {
        loss_risk = Some(format!(
            "a manual failover promoted {name}, which was not a synchronous standby"
        ));
    } else if model.has_synchronous_patroni() {
        record_rule_change(model, name);
        if model.has_strict_patroni() {
            model.ledger.resolve_guarantee(true);
        }
        return model.ledger.record_primary_change();
    }

    if !is_covered && loss_risk.is_none() {
        model.ledger.void_guarantees(RULE_CHANGED);
    }

    model.ledger.record_primary_change();
    if let Some(why) = loss_risk {
        model.ledger.void_guarantees(&why);
        model.unsafe_election.get_or_insert(why);
    }
}

/// Call this before a manually promoted node becomes the lab's primary. If the old primary is still running, its other
/// standbys can confirm writes that the promoted node will never get. Returns that as the promotion's loss risk.
pub fn record_split_brain(model: &mut ModelMut, promoted: &NodeName) -> Option<String> {
    let why = model.view().split_brain_risk(promoted)?;
    model.ledger.record_split_brain(&why);
    Some(why)
}

impl Model<'_> {
    /// Describes the split brain that promoting this node causes. None if the primary isn't running.
    pub fn split_brain_risk(self, promoted: &NodeName) -> Option<String> {
        let old = self.primary_node()?;
        let is_rival = old.name != *promoted && old.is_running() && old.is_primary();
        if !is_rival {
            return None;
        }

        let is_stopping = self
            .active_commands()
            .any(|command| command.facts().node_taken_down() == Some(&old.name));
        Some(if is_stopping {
            format!("{promoted} was promoted before {} had stopped", old.name)
        } else {
            describe_split_brain(&old.name, promoted)
        })
    }
}

/// The reason that the ledger gives for the old primary's lost writes.
pub(crate) fn describe_split_brain(old: &NodeName, new: &NodeName) -> String {
    format!("{old} and {new} were both primaries (split brain)")
}

/// Makes a node the primary: the writer and the heartbeat move there. `loss_risk`: why it may lack guaranteed writes,
/// if so.
pub fn become_primary(
    model: &mut ModelMut,
    name: &NodeName,
    kind: ChangeKind,
    loss_risk: Option<String>,
) -> Vec<Effect> {
    model.place_writes_of_primary();
    primary_change::record(model, name, kind);
    if let Some(watch) = &mut model.shared.watch {
        watch.record_promotion(name);
    }
    model.sampled_rule = None;
    model.remember_rule_before_promotion();
    carry_over_guarantees(model, name, loss_risk);
    if model.ledger.guaranteed.is_empty()
        && let Some(change) = model.primary_changes.last_mut()
    {
        change.acked_wal.end_guarantees();
    }

    let previous_target = model.write_target_name().cloned();
    model.primary = Some(name.clone());
    model.seen_promotion = None;
    roles::set_upstream(model, name, None);
    if let Some(sample) = model.node_mut(name).and_then(|node| node.sample.as_mut()) {
        sample.role = Role::Primary;
        sample.receiver = None;
        sample.waiting.clear();
    }

    model.group.detector.reset(model.shared.now);
    let mut effects = Vec::new();
    // Under Patroni the clients wait for its check.
    if model.writer.follows && model.patroni.is_none() {
        model.writer.plan.target = Some(name.clone());
        effects.push(Effect::Writer(model.writer.plan.clone()));
    }

    model.leave_waiting_behind(previous_target.as_ref());
    if model.heartbeat {
        model.heartbeat_since = model.shared.now;
        effects.push(Effect::Heartbeat(Some(name.clone())));
    }
    effects
}

/// Records that a node began a timeline. It is taken to have been on the one before, even if no sample showed it there.
/// Numbers aren't unique: two standbys promoted off one timeline use the same, and a node that rejoined in between may
/// begin several with one number.
pub(crate) fn start_timeline(
    model: &mut ModelMut,
    name: &NodeName,
    timeline: u32,
    parent_timeline: Option<u32>,
    fork: Option<Lsn>,
) {
    let history = |model: Model| model.node(name).and_then(|n| n.history);
    let known = history(model.view()).and_then(|at| model.timelines.get_mut(at));
    if let Some(known) = known.filter(|t| t.id == timeline && t.node == *name) {
        known.fork = known.fork.or(fork);
        return primary_change::follow_timeline(model, name);
    }

    // A standby whose log says that it can't follow has stayed on the timeline that it had.
    if model.node(name).is_some_and(|n| !n.was_seen_diverged) {
        model.advance_history(name, timeline.saturating_sub(1));
    }

    let at = model.shared.now;
    let parent_index = history(model.view());
    let forked_off = parent_index.and_then(|at| model.timelines.get(at)).map(|t| t.id);
    let older = || model.timelines.iter().map(|t| t.id).filter(|id| *id < timeline).max();
    let parent = forked_off
        .or(parent_timeline)
        .filter(|id| *id < timeline)
        .or_else(older);

    model.timelines.push(Timeline {
        id: timeline,
        parent,
        fork,
        node: name.clone(),
        at,
        parent_index,
    });
    model.group.set_history(name, Some(model.group.timelines.len() - 1));
    primary_change::follow_timeline(model, name);
}

/// Records the timeline and the rule of a new primary.
pub fn record_promotion(
    model: &mut ModelMut,
    name: &NodeName,
    timeline: u32,
    fork: Option<Lsn>,
    sync_standby_names: &str,
) {
    let sampled_timeline = model.node(name).and_then(|n| n.sample.as_ref()).map(|s| s.timeline);
    start_timeline(model, name, timeline, sampled_timeline, fork);
    if let Some(sample) = model.node_mut(name).and_then(|n| n.sample.as_mut()) {
        sample.timeline = timeline;
        sync_standby_names.clone_into(&mut sample.settings.synchronous_standby_names);
    }
}

/// A failover or switchover has succeeded.
pub fn on_handover_succeeded(model: &mut ModelMut, id: OpId, result: &HandoverResult) {
    let Some(h) = model.group.handover_mut(id) else { return };
    h.alone = result.followed.is_empty();
    if h.alone {
        h.repointed = None;
    } else {
        h.repointed.get_or_insert(model.shared.now);
    }

    let old = h.old.clone();
    let Some(new) = h.new.clone() else { return };
    record_promotion(model, &new, result.timeline, result.fork, &result.names);
    for name in &result.followed {
        roles::set_standby_of(model, name, &new);
    }

    let mut not_following: Vec<NodeName> = result.missed.iter().map(|(name, _)| name.clone()).collect();
    if let Some(old) = old {
        not_following.extend(late_standbys::unrepointed_standbys(model.view(), &old, &new));
        late_standbys::record_unrepointed_standbys(model, &old, &new, &result.missed);
    }
    if let Some(h) = model.group.handover_mut(id) {
        h.not_following.extend(not_following);
    }

    report_handover_timings(model);
}

/// The writer's first write was acknowledged on this node.
pub fn record_first_acked_write(model: &mut ModelMut, node: &NodeName) {
    let wanted = |h: &&mut Handover| h.new.as_ref() == Some(node) && h.promoted.is_some() && h.acked.is_none();
    if let Some(h) = model.group.handovers.last_mut().filter(wanted) {
        h.acked = Some(model.shared.now);
        // Whether other standbys follow is known only at the end of the handover.
        if model.view().active_handover().is_none() {
            report_handover_timings(model);
        }
    }
}

fn report_handover_timings(model: &mut ModelMut) {
    let Some(h) = model.handovers.last_mut().filter(|h| !h.reported && h.failed.is_none()) else {
        return;
    };
    if let Some(sentence) = h.timing_summary() {
        h.reported = true;
        model.log(EntryKind::HandoverTimings, Tone::Good, sentence);
    }
}

/// A handover has failed: the writer goes back to where it was.
pub fn on_handover_failed(model: &mut ModelMut, id: OpId, why: &str) -> Vec<Effect> {
    let Some(h) = model.handover_mut(id) else {
        return Vec::new();
    };
    h.failed = Some(why.to_owned());
    h.waits_for.clear();
    vec![Effect::Writer(model.writer.plan.clone())]
}
