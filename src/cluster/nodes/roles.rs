//! Derives from samples which node is the primary, which upstream each standby follows, and which history each is on.
//!
//! Users can change servers from a shell, so the lab can't infer roles from its own commands alone. Each sample has a
//! `Setup` (`nodes/setup.rs`), in which the server describes itself. If a recorded sample has none, the
//! role comes from commands alone.
//!
//! # What is derived
//!
//! - A standby's **upstream** comes from `primary_conninfo`. `observe/addresses.rs` knows which node each relay or
//!   direct address leads to. Any other address is shown as unknown.
//! - The **lab's primary** is the most recently promoted standby or, while the primary isn't responding, any node that
//!   starts a new timeline. If the old primary is still running, the cluster has a split brain. If the primary restarts
//!   as a standby, the role passes to another running primary, if there is one.
//! - A node's **history** is the chain of timelines that its data belongs to. It comes from a new timeline's fork
//!   point, and from `backup_label.old`, which shows that `pg_basebackup` or `pg_rewind` was used. A node that becomes
//!   a primary without starting a timeline diverges under the old timeline number.
//!
//! Other modules derive the rest in the same way:
//!
//! - A standby's **WAL sender** is identified by its `application_name` (else `cluster_name`, else `walreceiver`) and
//!   its slot. If several senders share a name and have no slots, none is matched (`replication/wal_senders.rs`).
//! - A **restored copy** is a new data directory with a `restore_command` and no `standby.signal`
//!   (`restore/copies.rs`). The node then counts as neither a primary nor a standby.
//! - The **rule, slots and subscriptions** come from the server's settings and catalogs. `subscribers.rs` reports
//!   subscriptions that the lab didn't plan.
//! - A **manual stop** is recognised by the shutdown request in the log of the run that ended (`lifecycle.rs`).
//!
//! # Commands and samples
//!
//! A command records its result through `set_upstream` and `promotion::become_primary`, so that clients move without
//! waiting for a sample. While the command runs, and for half a second after it, samples don't override its result,
//! because they may show an earlier or intermediate state. After that the node is *settled*: samples take precedence,
//! and `Effect::Upstream` notifies `drive` of a changed upstream.
//!
//! # Example
//!
//! A user kills p, and runs `pg_ctl promote` in s1's shell. The next sample shows s1 as a primary on timeline 2, which
//! is recorded as a `SeenPromotion`. The lab waits until the other responding standbys have been sampled since p went
//! down. It then evaluates the promotion like an election, and makes s1 the lab's primary. If s2 was ahead of s1, the
//! durability guarantees no longer apply.

mod history;
pub mod reports;

use replab_data::failover::PollAnswer;
use replab_data::nodes::sample::{Role, Sample};
use replab_data::nodes::setup::{Setup, Source};
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use self::history::{follow_branch, follow_history};
use self::reports::{report_other_system_identifier, report_role_or_timeline_change, report_rule_change};
use crate::command::{Command, PrimaryEffect};
use crate::effect::Effect;
use crate::failover::handover::HandoverKind;
use crate::failover::primary_change::ChangeKind;
use crate::failover::promotion;
use crate::journal::EntryKind;
use crate::nodes::node::ReportedLink;
use crate::{LabStage, Model, ModelMut, Node};

/// For this long after a command's result, a sample that contradicts it may be older than the command, or than its
/// reload.
const SETTLE_MS: u64 = 500;

/// A promotion that a sample has shown, until its node is the lab's primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenPromotion {
    /// The node, and how much WAL it had as a standby.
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
        node.was_seen_diverged = false;
    }
}

/// Derives the cluster's shape from a node's new sample, which has replaced `previous`.
pub fn follow_sample(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) -> Vec<Effect> {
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

/// Whether a command is making another node the primary. An election doesn't count until it has chosen a standby, and
/// neither does a request to Patroni.
fn is_handing_over(model: Model) -> bool {
    if model.patroni.is_some() {
        return false;
    }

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
        model.log(EntryKind::UpstreamChanged(name.clone()), tone, text);
    }

    if !has_moved {
        return None;
    }

    store_upstream(model, name, upstream);
    // It doesn't stream from there yet. This makes the journal report when it does.
    if let Some(node) = model.node_mut(name) {
        node.reported.link = Some(ReportedLink::Disconnected);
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
        (None, Some(other)) if other == name => format!("its primary_conninfo points to {name} itself"),
        (None, Some(other)) => format!("its primary_conninfo points to {other}, which is not in its cluster"),
        (None, None) if peer.address.is_empty() => "it has no primary_conninfo".to_owned(),
        (None, None) => format!(
            "its primary_conninfo names {}, which is unknown to the lab",
            peer.address
        ),
    };
    (Tone::Warn, format!("{name} is a standby with no upstream: {problem}"))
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
            EntryKind::PrimaryChanged,
            Tone::Warn,
            format!("{name} is accepting writes, and is now the lab's primary"),
        );
        return promotion::become_primary(
            model,
            name,
            ChangeKind::Kept,
            Some(format!("{name} became the primary without an election")),
        );
    }

    let Some(old) = demoted else { return Vec::new() };
    model.log(
        EntryKind::PrimaryChanged,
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

    // Patroni will demote it again: until then it is a second primary.
    if model.writable_leader().is_some_and(|leader| leader != name) {
        model.seen_promotion = None;
        return Vec::new();
    }

    let since = model
        .primary_node()
        .filter(|old| old.is_down())
        .map_or(seen.at, |old| old.state_since.min(seen.at));
    let is_outdated = |n: &Node| n.is_standby() && n.is_responding() && n.sample_started_at() < Some(since);
    if model.nodes.iter().any(is_outdated) {
        return Vec::new();
    }

    let loss_risk = match &model.primary {
        Some(old) if seen.diverged => Some(format!("{name} has diverged from {old}")),
        Some(_) => model.promotion_loss_risk(name, Some(&seen.standby_position), model.shared),
        None => Some(format!("{name} became the primary without an election")),
    };

    let timeline = node.sample.as_ref().map_or(0, |s| s.timeline);
    if model.patroni.is_some() {
        model.log(
            EntryKind::PrimaryChanged,
            Tone::Good,
            format!("{name} is the primary, on timeline {timeline}"),
        );
        let kind = model.kind_of_patronis_handover().unwrap_or(ChangeKind::Failover);
        return promotion::become_primary(model, name, kind, loss_risk);
    }

    let fork = node.setup().and_then(|s| s.fork);
    let (tone, text) = model.describe_promotion(name, timeline, fork, node.sync_rule_text().unwrap_or_default());
    // A server that was just stopped in a shell may still count as running, but it no longer answers.
    let is_old_primary_writable = model.primary_node().is_some_and(Node::accepts_writes);
    let loss_risk = if is_old_primary_writable {
        promotion::record_split_brain(model, name).or(loss_risk)
    } else {
        loss_risk
    };
    let earlier_rule_risk = model.view().earlier_rule_risk(name, seen.standby_position.wal);
    let risk = loss_risk
        .as_ref()
        .or(earlier_rule_risk.as_ref())
        .map_or(String::new(), |why| format!(". Acknowledged writes may be lost: {why}"));
    model.log(EntryKind::PrimaryChanged, tone, text + &risk);
    promotion::become_primary(model, name, ChangeKind::Failover, loss_risk)
}

impl ModelMut<'_> {
    /// A node has another server's data and settings now: the rows that only it had are gone, and the last verification
    /// must not report them.
    pub fn forget_replaced_data(&mut self, name: &NodeName) {
        if let Some(node) = self.node_mut(name) {
            // The log of the new data may arrive before its first sample.
            if !node.has_logged_shortfall_since_start() {
                node.shortfall = None;
            }
            node.was_seen_diverged = false;
        }
        self.wal_counts.forget_report(name);

        let verification = self.verification.take();
        self.verification = verification.and_then(|v| v.without_node(name, self.primary.as_ref()));
    }
}
