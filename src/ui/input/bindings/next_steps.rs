//! The natural next step in the sandbox: fail over, repoint, rejoin, or create lag. The key line offers it, and its key
//! acts on the step's node where it can do nothing with the selected one.

use replab_model::cluster::command::{Command, HandoverCommand, PatroniCommand, PowerAction};
use replab_model::commands::admit::check_admission;
use replab_model::{Model, Node, NodeName};

use crate::input::keys::Key;

/// A key of `bindings::TABLE` that leads on from the present state.
pub(crate) struct NextStep<'a> {
    pub key: Key,
    /// What it does, in one word.
    pub verb: &'static str,
    /// The node to do it with; None for the whole group.
    pub node: Option<&'a NodeName>,
    /// Whether it repairs the cluster; else it is a suggestion for a healthy one.
    pub repairs: bool,
}

fn repair<'a>(key: char, verb: &'static str, node: &'a Node) -> NextStep<'a> {
    NextStep {
        node: Some(&node.name),
        ..repair_group(key, verb)
    }
}

fn repair_group<'a>(key: char, verb: &'static str) -> NextStep<'a> {
    NextStep {
        key: Key::Char(key),
        verb,
        node: None,
        repairs: true,
    }
}

/// The next steps, the most urgent first, each with a different key. Empty in a lesson, which has its own steps.
pub(crate) fn next_steps(model: Model<'_>) -> Vec<NextStep<'_>> {
    if model.shared.script.is_some() {
        return Vec::new();
    }
    if model.patroni.is_some() {
        return next_steps_under_patroni(model);
    }
    let Some(primary) = model.group.primary_node() else {
        return Vec::new();
    };

    if let Some(election) = model.waiting_election() {
        let is_awaited = |node: &Node| election.waits_for.iter().any(|name| name == node.name.as_str());
        return match idle_others(model, primary).find(|node| node.is_down() && is_awaited(node)) {
            Some(node) => vec![repair('o', "start", node)],
            None => Vec::new(),
        };
    }

    if has_failed(primary) {
        let failover = HandoverCommand::Failover { allow_loss: false }.into();
        let mut steps = Vec::new();
        if check_admission(model, &failover).is_ok() {
            steps.push(repair_group('O', "failover"));
        }
        // The election may need that standby's answer.
        if let Some(frozen) = idle_others(model, primary).find(|node| node.is_frozen()) {
            steps.push(repair('f', "thaw", frozen));
        }
        return steps;
    }

    if model.primary_may_change() {
        return Vec::new();
    }

    let mut steps = repairs_after_promotion(model, primary);
    if steps.is_empty()
        && let Some(step) = replay_step(model, primary)
    {
        steps.push(step);
    }
    steps
}

/// Patroni fails over, repoints and rejoins by itself. What is left is to skip its wait, and to start a node.
fn next_steps_under_patroni(model: Model<'_>) -> Vec<NextStep<'_>> {
    let is_admitted = |command: Command| check_admission(model, &command).is_ok();
    if is_admitted(PatroniCommand::SkipLease.into()) {
        return vec![repair_group('K', "skip the lease")];
    }

    let can_start = |node: &&Node| node.is_down() && is_admitted(PowerAction::Start.command_for(node.name.clone()));
    let node = model.group.nodes.iter().find(can_start);
    Vec::from_iter(node.map(|node| repair('o', "start", node)))
}

/// The nodes other than the primary on which no operation is running.
fn idle_others<'a>(model: Model<'a>, primary: &'a Node) -> impl Iterator<Item = &'a Node> {
    let nodes = model.group.nodes.iter();
    nodes.filter(|node| node.name != primary.name && node.phase.is_none())
}

/// The steps that make the other nodes follow the primary again.
fn repairs_after_promotion<'a>(model: Model<'a>, primary: &'a Node) -> Vec<NextStep<'a>> {
    let is_replaced = |node: &Node| node.is_primary() && node.name != primary.name;
    let follows_replaced = |node: &Node| node.is_standby() && model.upstream_of(node).is_some_and(is_replaced);
    let is_orphan = |node: &Node| follows_replaced(node) || model.upstream_of(node).is_some_and(Node::is_down);
    let to_repoint = idle_others(model, primary)
        .find(|node| node.is_responding() && node.is_standby() && is_orphan(node) && model.can_follow(node, primary));

    let needs_rejoin = |node: &Node| {
        let is_same_cluster = node.sample.as_ref().map(|s| s.system_identifier) == model.system_identifier;
        let is_old_primary = is_replaced(node) && node.is_down() && is_same_cluster;
        is_old_primary || model.has_diverged(node) || (follows_replaced(node) && !model.can_follow(node, primary))
    };
    let to_rejoin = idle_others(model, primary).find(|node| !node.is_frozen() && needs_rejoin(node));

    // Of two primaries, the old one must end before it can rejoin.
    let mut steps = Vec::new();
    if let Some(rival) = model.group.rival_primaries().next() {
        steps.push(repair('k', "kill", rival));
    }

    // Neither repointing nor rejoining works across a cut.
    let is_cut = |node: &Node| model.is_link_cut(&node.name, &primary.name);
    if let Some(node) = to_repoint
        && !is_cut(node)
    {
        steps.push(repair('F', "repoint", node));
    }
    if to_repoint.is_some_and(is_cut) || to_rejoin.is_some_and(is_cut) {
        steps.push(repair_group('B', "heal all"));
    }
    if let Some(node) = to_rejoin
        && !is_cut(node)
    {
        steps.push(repair('j', "rejoin", node));
    }
    steps
}

/// Offers to resume a replay that the user has paused; or, in a healthy cluster, to pause one and so create lag.
fn replay_step<'a>(model: Model<'a>, primary: &'a Node) -> Option<NextStep<'a>> {
    let standbys = || idle_others(model, primary).filter(|node| node.is_responding() && node.is_standby());
    if let Some(paused) = standbys().find(|node| node.paused_by_user && !node.is_at_recovery_target()) {
        return Some(repair('z', "resume", paused));
    }

    let standby = standbys().next()?;
    if !model.faults().is_empty() || model.has_blocked_commits() {
        return None;
    }
    Some(NextStep {
        repairs: false,
        ..repair('z', "lag", standby)
    })
}

/// Whether a node is down, frozen, or has missed more than one sample.
pub(super) fn has_failed(node: &Node) -> bool {
    node.is_down() || node.is_frozen() || node.reported.unreachable
}
