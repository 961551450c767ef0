//! Who is the primary, who follows whom, and on which history. Samples decide, whoever made the change: a command, a
//! user in a shell, or another program. A command's result only records the change ahead of the next sample, through
//! [`set_upstream`] and `promotion::become_primary`.
//!
//! Recordings of earlier versions have no [`Setup`] in their samples. There the commands' results are all that is
//! known.

use serde::{Deserialize, Serialize};

use crate::commands::{Command, PrimaryEffect};
use crate::failover::election::PollAnswer;
use crate::failover::handover::{HandoverKind, Timeline};
use crate::failover::promotion;
use crate::lab::journal::{Actor, Tone};
use crate::lab::messages::Effect;
use crate::lab::wording;
use crate::nodes::recovery::{self, RecoveryTarget};
use crate::nodes::sample::{Role, Sample};
use crate::nodes::setup::{Setup, Source};
use crate::restore::copies;
use crate::{LabStage, Lsn, Model, ModelMut, Node, NodeName, Stamp};

/// For this long after a command's result, a sample that contradicts it may be older than the command, or than its
/// reload.
const SETTLE_MS: u64 = 500;

/// A promotion that a sample has shown, until its node is the lab's primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenPromotion {
    /// The node, and how much WAL it had as a standby.
    #[serde(rename = "had")]
    standby_position: PollAnswer,
    /// The name that the old primary's rule knew it by.
    application_name: String,
    at: Stamp,
    /// Whether its history had diverged from the primary's before.
    diverged: bool,
}

impl SeenPromotion {
    /// Whether this is the promoted node, and it connected with this name.
    pub(crate) fn is_of(&self, node: &Node, application_name: &str) -> bool {
        self.standby_position.node == node.name && self.application_name.eq_ignore_ascii_case(application_name)
    }
}

/// Records which node a node follows, as the result of a command.
pub fn set_upstream(model: &mut ModelMut, name: &NodeName, upstream: Option<&NodeName>) {
    store_upstream(model, name, upstream);
    if let Some(node) = model.group.node_mut(name) {
        node.commanded_at = Some(model.shared.now);
    }
}

/// Records that a command has made a node a standby of `upstream`, on that one's history.
pub fn set_standby_of(model: &mut ModelMut, name: &NodeName, upstream: &NodeName) {
    set_upstream(model, name, Some(upstream));
    model.copy_history(name, upstream);
    if let Some(sample) = model.node_mut(name).and_then(|node| node.sample.as_mut()) {
        sample.role = Role::Standby;
    }
}

fn store_upstream(model: &mut ModelMut, name: &NodeName, upstream: Option<&NodeName>) {
    if let Some(node) = model.node_mut(name) {
        node.upstream = upstream.cloned();
        node.reported.forked = false;
    }
}

/// Derives the cluster's shape from a node's new sample, which has replaced `previous`.
pub fn follow_sample(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) -> Vec<Effect> {
    if let Some(effects) = copies::follow_sample(model, name, previous) {
        return effects;
    }
    let Some(sample) = model.node(name).and_then(|n| n.sample.as_ref()) else {
        return Vec::new();
    };

    let role = sample.role;
    let timeline = sample.timeline;
    let setup = sample.setup.clone();
    let is_ours = Some(sample.system_identifier) == model.system_identifier;
    if !is_ours && previous.is_some_and(|old| Some(old.system_identifier) == model.system_identifier) {
        report_other_system_identifier(model, name);
    }
    if let Some(previous) = previous
        && (previous.role != role || previous.timeline != timeline)
    {
        report_role_or_timeline_change(model, name, previous, role, timeline);
    }

    let mut effects = Vec::new();
    match setup {
        Some(setup) if model.shared.stage == LabStage::Live => {
            // A standby's history is found through its new upstream, and a promoted node's through its old one.
            if role == Role::Standby {
                effects.extend(follow_upstream(model, name, &setup));
                follow_branch(model, name, previous);
                recovery::report_new_target(model, name, previous);
            }
            if is_ours {
                follow_history(model, name, &setup, previous);
            }
            if role == Role::Primary {
                effects.extend(follow_upstream(model, name, &setup));
            }

            report_rule_change(model, name, previous);
        }
        // A promotion always starts a new timeline.
        _ if is_ours && role == Role::Primary && previous.is_some_and(|old| old.timeline < timeline) => {
            promotion::start_timeline(model, name, timeline, previous.map(|old| old.timeline), None);
        }
        _ => {}
    }

    model.record_standby_timeline(name, timeline);
    effects.extend(follow_primary(model));
    report_divergence(model, name);
    report_second_primary(model, name);
    effects
}

/// Whether a command is changing the node's role, upstream or data: its samples then show intermediate states.
fn is_being_changed(model: Model, name: &NodeName) -> bool {
    let changes = |command: &Command| {
        let facts = command.facts();
        let named = facts.names.first() == Some(name) || facts.creates.as_ref() == Some(name);
        (named && (facts.repoints || facts.is_rejoin())) || facts.repoints_all()
    };
    is_handing_over(model) || model.active_commands().any(changes)
}

/// Whether a command is making another node the primary. An election doesn't count until it has chosen a standby.
fn is_handing_over(model: Model) -> bool {
    let moves = |command: &Command| command.facts().primary_effect == PrimaryEffect::Changes;
    let is_electing = model
        .active_handover()
        .is_some_and(|h| h.kind != HandoverKind::Switchover && h.elected.is_none());
    model.is_promoting() || (!is_electing && model.active_commands().any(moves))
}

/// Whether the node's last sample can be trusted: no command is changing the node, or changed it just before the
/// sample.
fn is_settled(model: Model, node: &Node) -> bool {
    let is_recent = |at| {
        node.sample_started_at()
            .is_none_or(|began| began.ms_since(at) < SETTLE_MS)
    };
    !node.commanded_at.is_some_and(is_recent) && !is_being_changed(model, &node.name)
}

/// Records that a node follows the node of its group that its `primary_conninfo` leads to. Returns an effect if that is
/// a change.
fn follow_upstream(model: &mut ModelMut, name: &NodeName, setup: &Setup) -> Option<Effect> {
    let node = model.node(name)?;
    let source = setup.source.as_ref();
    let upstream = source
        .and_then(|s| s.peer.node.as_ref())
        .filter(|up| *up != name && model.node(up).is_some());
    let unknown_upstream = match source {
        Some(source) if upstream.is_none() => Some(source.peer.address.clone()),
        _ => None,
    };

    let has_moved = node.upstream.as_ref() != upstream;
    if (!has_moved && node.reported.unknown_upstream == unknown_upstream) || !is_settled(model.view(), node) {
        return None;
    }

    model.node_mut(name)?.reported.unknown_upstream = unknown_upstream;
    if let Some(source) = source {
        let (tone, text) = describe_source(name, source, upstream);
        model.log(Actor::Lab, tone, text);
    }

    if !has_moved {
        return None;
    }

    store_upstream(model, name, upstream);
    // It doesn't stream from there yet. This makes the journal report when it does.
    if let Some(node) = model.node_mut(name) {
        "disconnected".clone_into(&mut node.reported.link);
    }
    Some(Effect::Upstream(name.clone(), upstream.cloned()))
}

fn describe_source(name: &NodeName, source: &Source, upstream: Option<&NodeName>) -> (Tone, String) {
    let Source {
        peer,
        application_name,
        slot,
        ..
    } = source;

    let problem = match (upstream, &peer.node) {
        (Some(upstream), _) => {
            let slot = slot
                .as_ref()
                .map_or("without a slot".to_owned(), |slot| format!("with the slot {slot}"));
            let text = format!("{name} is set to follow {upstream}, as application_name {application_name}, {slot}");
            return (Tone::Plain, text);
        }
        (None, Some(other)) if other == name => format!("its primary_conninfo leads to {name} itself"),
        (None, Some(other)) => format!("its primary_conninfo leads to {other}, which is not in its cluster"),
        (None, None) if peer.address.is_empty() => "it has no primary_conninfo".to_owned(),
        (None, None) => format!(
            "its primary_conninfo names {}, which is unknown to the lab",
            peer.address
        ),
    };
    (Tone::Warn, format!("{name} is a standby of no node: {problem}"))
}

/// Updates the history that a node's data belongs to, if the data is a new copy or the node has begun a timeline. It
/// also records a promotion that the lab's primary has yet to follow.
fn follow_history(model: &mut ModelMut, name: &NodeName, setup: &Setup, previous: Option<&Sample>) {
    let is_new_copy = previous
        .and_then(|old| old.setup.as_ref())
        .is_some_and(|old| old.copy != setup.copy);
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
    let Some(timeline) = node.sample.as_ref().map(|s| s.timeline) else {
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

        let diverged = model.has_diverged_from_primary(node);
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
        branch_history(model, name, as_standby.map(|old| old.wal), is_copied);
    }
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
}

/// Moves a standby on to its upstream's history where that has branched off without a new timeline number, once it has
/// replayed WAL that came from there.
fn follow_branch(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) {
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

/// A copy has the history of the server that it follows, else of the primary, up to its own timeline.
fn assign_history_to_copy(model: &mut ModelMut, name: &NodeName, setup: &Setup) {
    let Some(node) = model.node(name) else { return };
    let Some(sample) = &node.sample else { return };

    let others = model
        .upstream_of(node)
        .into_iter()
        .chain(model.primary_node())
        .chain(model.rival_primaries());
    let Some(source) = others.into_iter().find(|n| n.name != *name && n.history.is_some()) else {
        return;
    };

    let history = model
        .history_of(source)
        .into_iter()
        .rfind(|entry| entry.id <= sample.timeline)
        .map(|e| e.index);

    let role = if node.is_standby() {
        "a standby"
    } else {
        "a primary, as it has no standby.signal"
    };

    let text = match &setup.copy {
        Some(copy) if copy.rewound => {
            format!("{name} was rewound by pg_rewind, which discarded what only {name} had. It runs as {role}")
        }
        Some(_) => format!("{name} has started from a base backup. It runs as {role}"),
        None => format!("{name} has started from a copy of the cluster's files. It runs as {role}"),
    };
    model.log(Actor::Lab, Tone::Plain, text);
    model.set_history(name, history);
    model.forget_replaced_data(name);
}

/// Updates the lab's primary: it is the node that was promoted last. If that one is a standby again, the first other
/// node that accepts writes takes its role.
pub fn follow_primary(model: &mut ModelMut) -> Vec<Effect> {
    let is_demoted = |node: &&Node| node.setup().is_some() && node.is_standby() && is_settled(model.view(), node);
    let demoted = model.primary_node().filter(is_demoted).map(|node| node.name.clone());
    let is_undecided = model.seen_promotion.is_some() || demoted.is_some() || model.primary.is_none();
    if !is_undecided
        || model.shared.stage != LabStage::Live
        || model.shared.is_resetting()
        || is_handing_over(model.view())
    {
        return Vec::new();
    }

    if let Some(seen) = model.seen_promotion.clone() {
        return adopt_promoted(model, &seen);
    }

    let runs = |n: &&Node| n.accepts_writes() && model.has_own_system_identifier(n);
    let running: Vec<NodeName> = model.nodes.iter().filter(runs).map(|n| n.name.clone()).collect();
    if let Some(name) = running.first() {
        model.log(
            Actor::Lab,
            Tone::Warn,
            format!("{name} accepts writes, and becomes the lab's primary"),
        );
        return promotion::become_primary(
            model,
            name,
            Some(format!("{name} became the primary without an election")),
        );
    }

    let Some(old) = demoted else { return Vec::new() };
    model.log(
        Actor::Lab,
        Tone::Warn,
        format!("{old} is a standby now: there is no primary until one is promoted"),
    );
    model.primary = None;
    model.sampled_rule = None;
    vec![Effect::Heartbeat(None)]
}

/// Makes a promoted node the lab's primary. Whether the promotion lost guaranteed writes depends on what the other
/// standbys have, so this waits for their next samples.
fn adopt_promoted(model: &mut ModelMut, seen: &SeenPromotion) -> Vec<Effect> {
    let name = &seen.standby_position.node;
    let Some(node) = model.node(name).filter(|n| n.is_primary()) else {
        model.seen_promotion = None;
        return Vec::new();
    };

    let since = model
        .primary_node()
        .filter(|old| old.is_down())
        .map_or(seen.at, |old| old.state_since.min(seen.at));
    let is_outdated = |n: &Node| n.is_standby() && n.is_responding() && n.sample_started_at() < Some(since);
    if model.nodes.iter().any(is_outdated) {
        return Vec::new();
    }

    let loss_risk = match &model.primary {
        Some(old) if seen.diverged => Some(format!("{name} is on another history than {old}")),
        Some(_) => model.promotion_loss_risk(name, Some(&seen.standby_position)),
        None => Some(format!("{name} became the primary without an election")),
    };

    let timeline = node.sample.as_ref().map_or(0, |s| s.timeline);
    let fork = node.setup().and_then(|s| s.fork);
    let (tone, text) = model.describe_promotion(name, timeline, fork, node.sync_rule_text().unwrap_or_default());
    let risk = loss_risk
        .as_ref()
        .map_or(String::new(), |why| format!(". Acknowledged writes may be lost: {why}"));
    model.log(Actor::Lab, tone, text + &risk);
    promotion::become_primary(model, name, loss_risk)
}

/// Reports a synchronous rule that no command has set.
fn report_rule_change(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) {
    let Some(node) = model.node(name).filter(|n| n.is_primary()) else {
        return;
    };

    let Some(previous) = previous.filter(|old| old.role == Role::Primary) else {
        return;
    };
    let Some(rule) = node.sync_rule_text() else { return };
    if rule == previous.settings.synchronous_standby_names {
        return;
    }

    let view = model.view();
    let may_set_rule = |command: &Command| command.facts().configures || command.facts().cuts_links;
    if !is_settled(view, node) || view.active_commands().any(may_set_rule) {
        return;
    }

    let text = match rule.trim() {
        "" => format!("the rule on {name} is off now: commits return when {name} has flushed them"),
        rule if model.write_target_name() == Some(name) => {
            let renamed = view.standbys_of(name).filter(|n| !n.connects_as(n.name.as_str()));
            let aliases: Vec<String> = renamed
                .map(|n| format!(" The standby {} connects as {}.", n.name, n.application_name()))
                .collect();
            format!(
                "the rule on {name} is {rule} now. {}{}",
                view.describe_rule(),
                aliases.concat()
            )
        }
        rule => format!("the rule on {name} is {rule} now"),
    };
    model.log(Actor::Lab, Tone::Plain, text);
}

fn report_role_or_timeline_change(model: &mut ModelMut, name: &NodeName, previous: &Sample, role: Role, timeline: u32) {
    let text = match ((previous.role, previous.timeline), (role, timeline)) {
        ((Role::Standby, _), (Role::Primary, tl)) => format!("{name} says that it is a primary now, on timeline {tl}"),
        ((Role::Primary, _), (Role::Standby, tl)) => format!("{name} says that it is a standby now, on timeline {tl}"),
        ((_, old), (_, new)) => format!("{name} went from timeline {old} to {new}"),
    };
    model.log(Actor::Lab, Tone::Plain, text);
}

/// A server may silently initialise an empty data directory and continue as if nothing had happened.
fn report_other_system_identifier(model: &mut ModelMut, name: &NodeName) {
    let text = format!(
        "{name} is another cluster now: its system identifier has changed, so its data directory was reinitialised outside \
         the lab. Writes can no longer be verified; `reset` rebuilds the lab"
    );
    model.log(Actor::Lab, Tone::Bad, text.clone());
    model.foreign_node.get_or_insert(text);
}

/// Reports once that a standby has diverged from its upstream. Its log may say nothing: with equal timeline numbers
/// PostgreSQL may keep streaming.
fn report_divergence(model: &mut ModelMut, name: &NodeName) {
    let Some(node) = model.node(name).filter(|n| !n.reported.forked && n.is_standby()) else {
        return;
    };
    let Some(upstream) = model.upstream_of(node) else {
        return;
    };
    if model.view().pending_start_of(name).is_some() || !model.has_diverged_from(node, upstream) {
        return;
    }

    let text = wording::describe_diverged_standby(model.view(), name, &upstream.name);
    if let Some(node) = model.node_mut(name) {
        node.reported.forked = true;
    }

    model.log(Actor::Lab, Tone::Bad, text);
}

/// Reports a second primary once; not during a handover, when the last sample may be outdated.
fn report_second_primary(model: &mut ModelMut, name: &NodeName) {
    if model.view().primary_may_change() || model.seen_promotion.is_some() {
        return;
    }

    let is_rival = model
        .split_brain_primaries()
        .is_some_and(|all| all.contains(&name) && model.primary.as_ref() != Some(name));
    let Some(node) = model.node_mut(name) else { return };
    let was_reported = std::mem::replace(&mut node.reported.rival, is_rival);
    if was_reported || !is_rival {
        return;
    }

    let primary_name = model.primary.as_ref().map_or("no other", NodeName::as_str);
    let text = format!(
        "{name} is a primary too, alongside {primary_name}: two histories diverge, and each may acknowledge what the other \
         lacks. `fence {name}` ends one of them; `verify` says which rows only one of them has"
    );
    model.log(Actor::Lab, Tone::Bad, text);
}

impl ModelMut<'_> {
    /// A node has another server's data and settings now: the rows that only it had are gone, and the last verification
    /// must not report them.
    pub(crate) fn forget_replaced_data(&mut self, name: &NodeName) {
        if let Some(node) = self.node_mut(name) {
            node.shortfall = None;
            node.reported.forked = false;
        }

        let verification = self.verification.take();
        self.verification = verification.and_then(|v| v.without_node(name, self.primary.as_ref()));
    }
}
