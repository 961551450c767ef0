//! The natural next step in the sandbox: fail over, repoint, rejoin, or create lag. The key line offers it, and its key acts on the step's node
//! where it can do nothing with the selected one.

use crate::keys::Key;
use crate::model::commands::HandoverCommand;
use crate::model::commands::admit::check_admission;
use crate::model::{Model, Node, NodeName};

/// A key of `bindings::TABLE` that leads on from the present state.
pub(in crate::ui) struct NextStep<'a> {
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

/// The next steps, the most urgent first, each with another key. A lesson has its own.
pub(in crate::ui) fn next_steps(model: Model<'_>) -> Vec<NextStep<'_>> {
    let Some(primary) = model.group.primary_node().filter(|_| model.shared.script.is_none()) else {
        return Vec::new();
    };
    let others = || {
        model
            .group
            .nodes
            .iter()
            .filter(|n| n.name != primary.name && n.phase.is_none())
    };
    if let Some(election) = model.waiting_election() {
        let awaited = others().find(|n| n.is_down() && election.waits_for.iter().any(|name| name == n.name.as_str()));
        return awaited.map(|node| repair('o', "start", node)).into_iter().collect();
    }
    if has_failed(primary) {
        let can = check_admission(model, &HandoverCommand::Failover { allow_loss: false }.into()).is_ok();
        return can.then_some(repair_group('O', "failover")).into_iter().collect();
    }
    if model.primary_may_change() {
        return Vec::new();
    }
    // Two primaries: the old one must end before it can rejoin.
    let rival = model
        .group
        .rival_primaries()
        .next()
        .map(|node| repair('k', "kill", node));
    let is_replaced = |node: &Node| node.is_primary() && node.name != primary.name;
    let follows_replaced = |node: &Node| node.is_standby() && model.upstream_of(node).is_some_and(is_replaced);
    let is_orphan = |node: &Node| follows_replaced(node) || model.upstream_of(node).is_some_and(Node::is_down);
    let repoint =
        others().find(|n| n.is_responding() && n.is_standby() && is_orphan(n) && model.can_follow(n, primary));
    let has_left = |node: &Node| {
        (is_replaced(node)
            && node.is_down()
            && node.sample.as_ref().map(|s| s.system_identifier) == model.system_identifier)
            || node.reported.forked
            || (follows_replaced(node) && !model.can_follow(node, primary))
    };
    let rejoin = others().find(|n| !n.is_frozen() && has_left(n));
    // Neither works across a cut.
    let is_cut = |node: &&Node| model.is_link_cut(&node.name, &primary.name);
    let heal = repoint
        .filter(is_cut)
        .or(rejoin.filter(is_cut))
        .map(|_| repair_group('B', "heal all"));
    let repoint = repoint.filter(|n| !is_cut(n)).map(|n| repair('F', "repoint", n));
    let repairs = [
        rival,
        repoint,
        heal,
        rejoin.filter(|n| !is_cut(n)).map(|n| repair('j', "rejoin", n)),
    ];
    let mut steps: Vec<NextStep> = repairs.into_iter().flatten().collect();
    if steps.is_empty() {
        let standbys = || others().filter(|n| n.is_responding() && n.is_standby());
        let is_healthy = |_: &&Node| model.faults().is_empty() && !model.has_blocked_commits();
        let paused = standbys()
            .find(|n| n.paused_by_user && !n.is_at_recovery_target())
            .map(|n| repair('z', "resume", n));
        steps.extend(paused.or_else(|| {
            standbys().next().filter(is_healthy).map(|n| NextStep {
                repairs: false,
                ..repair('z', "lag", n)
            })
        }));
    }
    steps
}

/// Whether a node is down, frozen, or has missed more than one sample.
pub(super) fn has_failed(node: &Node) -> bool {
    node.is_down() || node.is_frozen() || node.reported.unreachable
}
