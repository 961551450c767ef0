//! The history that each node's data belongs to, as its samples show it.

use replab_data::failover::PollAnswer;
use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::nodes::sample::{Role, Sample};
use replab_data::nodes::setup::Setup;
use replab_data::tone::Tone;
use replab_data::{Lsn, NodeName};

use super::{SeenPromotion, is_being_changed, is_settled};
use crate::failover::handover::Timeline;
use crate::failover::{primary_change, promotion};
use crate::journal::EntryKind;
use crate::{ModelMut, Node};

/// Updates the history that a node's data belongs to, if the data is a new copy or the node has begun a timeline. It
/// also records a promotion that the lab's primary has yet to follow.
pub(super) fn follow_history(model: &mut ModelMut, name: &NodeName, setup: &Setup, previous: Option<&Sample>) {
    let is_new_copy = previous
        .and_then(|old| old.setup.as_ref())
        .is_some_and(|old| old.copy != setup.copy);
    let sample = model.node(name).and_then(|node| node.sample.as_ref());
    let is_new_copy = is_new_copy || sample.zip(previous).is_some_and(|(new, old)| has_gone_back(new, old));
    let is_history_unknown = model.node(name).is_some_and(|node| node.history.is_none());
    let is_copied = (is_new_copy || is_history_unknown) && !is_being_changed(model.view(), name);
    if is_copied {
        assign_history_to_copy(model, name, setup);
    }

    // The previous sample describes the data that the copy has replaced.
    let previous = if is_copied { None } else { previous };
    let Some(node) = model.node(name).filter(|n| n.is_primary()) else {
        return;
    };
    let Some((timeline, checkpoint)) = node.sample.as_ref().map(|s| (s.timeline, s.checkpoint)) else {
        return;
    };

    let known_timeline = node.history.and_then(|at| model.timelines.get(at)).map(|t| t.id);
    let began_timeline =
        known_timeline.is_some_and(|id| id < timeline) || previous.is_some_and(|old| old.timeline < timeline);
    let as_standby = previous.filter(|old| old.role == Role::Standby);

    // A primary that responds loses its clients only to a standby that was promoted. A restore, a recovery target or a
    // start without `standby.signal` makes a second primary.
    let promotes_itself = setup.recovery_target.as_ref().is_some_and(RecoveryTarget::promotes);
    let is_promotion = if model.primary_node().is_some_and(Node::is_responding) {
        began_timeline && as_standby.is_some() && !promotes_itself
    } else {
        began_timeline || as_standby.is_some()
    };
    if is_promotion && model.primary.as_ref() != Some(name) {
        let earlier_timelines = [known_timeline, as_standby.map(|old| old.timeline)];
        let standby_timeline = earlier_timelines
            .into_iter()
            .flatten()
            .filter(|id| *id < timeline)
            .max();
        let fork = if began_timeline { setup.fork } else { None };
        let standby_wal = fork.max(as_standby.map(|old| old.wal));
        let standby_position = PollAnswer {
            node: name.clone(),
            timeline: standby_timeline.unwrap_or(timeline),
            wal: standby_wal.unwrap_or_default(),
        };

        let diverged = model.has_other_history_than_primary(node);
        let source = as_standby.and_then(|old| old.setup.as_ref()?.source.as_ref());
        let application_name = source.map_or_else(|| name.to_string(), |s| s.application_name.clone());
        model.group.seen_promotion = Some(SeenPromotion {
            standby_position,
            application_name,
            at: model.shared.now,
            diverged,
        });
    }

    if began_timeline {
        promotion::start_timeline(model, name, timeline, previous.map(|old| old.timeline), setup.fork);
    } else {
        branch_history(model, name, checkpoint.or(as_standby.map(|old| old.wal)), is_copied);
    }
}

/// Whether a primary has restarted from files that are older than what it had flushed. A copy of a stopped server has no
/// backup label that would show that.
fn has_gone_back(sample: &Sample, previous: &Sample) -> bool {
    let has_restarted = sample.start_epoch_us != previous.start_epoch_us;
    let is_earlier = sample.checkpoint.is_some_and(|start| Some(start) < previous.flushed);
    has_restarted && previous.role == Role::Primary && sample.timeline <= previous.timeline && is_earlier
}

/// Gives a history of its own to a primary that has begun no timeline, although it writes on another node's or on a copy
/// of earlier data. `fork` is how much WAL it had before, if that is known.
fn branch_history(model: &mut ModelMut, name: &NodeName, fork: Option<Lsn>, is_copied: bool) {
    let Some(node) = model.node(name) else { return };
    let Some(parent_index) = node.history else { return };
    let Some(parent) = model.timelines.get(parent_index) else {
        return;
    };
    if (parent.node == *name && !is_copied) || !is_settled(model.view(), node) {
        return;
    }

    let branch = Timeline {
        id: parent.id,
        parent: Some(parent.id),
        fork,
        node: name.clone(),
        at: model.shared.now,
        parent_index: Some(parent_index),
    };
    let index = model.timelines.len();
    model.timelines.push(branch);
    model.set_history(name, Some(index));
    primary_change::follow_timeline(model, name);
}

/// Moves a standby on to its upstream's history where that has branched off without a new timeline number, once it has
/// replayed WAL that came from there.
pub(super) fn follow_branch(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) {
    let Some(node) = model.node(name) else { return };
    let Some(branch_index) = model.upstream_of(node).and_then(|upstream| upstream.history) else {
        return;
    };
    let Some(branch) = model.timelines.get(branch_index) else {
        return;
    };
    let Some((previous, sample)) = previous.zip(node.sample.as_ref()) else {
        return;
    };

    let is_branch_of_own = branch.parent == Some(branch.id) && branch.parent_index == node.history;
    let has_replayed_new_wal = previous.setup == sample.setup && sample.replayed > Some(previous.wal);
    if is_branch_of_own && has_replayed_new_wal && sample.receiver.is_some() {
        model.set_history(name, Some(branch_index));
    }
}

/// A copy has the history of the server that it follows, else of the primary, up to its own timeline. That may be its own
/// earlier history, if the primary itself was restored.
fn assign_history_to_copy(model: &mut ModelMut, name: &NodeName, setup: &Setup) {
    let Some(node) = model.node(name) else { return };
    let Some(sample) = &node.sample else { return };

    let source = model
        .upstream_of(node)
        .into_iter()
        .chain(model.primary_node())
        .chain(model.rival_primaries())
        .find(|other| other.history.is_some());
    let Some(source) = source else {
        return;
    };

    let history = model
        .history_of(source)
        .into_iter()
        .rfind(|entry| entry.id <= sample.timeline)
        .map(|e| e.index);

    let role = match &setup.recovery_target {
        _ if node.is_standby() => "a standby".to_owned(),
        Some(target) if target.promotes() => format!("a primary; it has {target} and recovery_target_action = promote"),
        _ => "a primary, as it has no standby.signal".to_owned(),
    };

    let text = match &setup.copy {
        Some(copy) if copy.rewound => {
            format!("{name} was rewound by pg_rewind, which discarded what only {name} had. It is running as {role}")
        }
        Some(_) => format!("{name} has started from a base backup. It is running as {role}"),
        None => format!("{name} has started from a copy of the cluster's files. It is running as {role}"),
    };
    model.log(EntryKind::DataReplaced(name.clone()), Tone::Plain, text);
    model.set_history(name, history);
    model.forget_replaced_data(name);
}
