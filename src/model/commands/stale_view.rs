//! Samples that are older than the last act on their node: what they refuse may be right by now. The next one decides, within 250 ms.

use crate::model::commands::checks::{nothing_else, streams};
use crate::model::commands::{Command, HandoverCommand};
use crate::model::nodes::sample::NodeState;
use crate::model::primaries::subscriptions::SubscriptionState;
use crate::model::{Model, Node};

/// A sample that doesn't come within this time is waited for no longer.
const PATIENCE_MS: u64 = 2_000;

/// Whether the next sample may change what is decided about this command.
pub(in crate::model) fn look_is_due(model: Model, command: &Command) -> bool {
    let facts = command.facts();
    // No sample is needed to know that another command is under way.
    if !facts.is_return() && nothing_else(model).is_err() {
        return false;
    }
    let judged_by = model.nodes_in_scope(&facts, facts.judged_by);
    let mut concerned = judged_by.iter().filter_map(|name| model.node(name));
    concerned.any(|node| unsettled(model, node)) || is_on_its_way(model, command) || (facts.shares && is_new(model))
}

/// Whether a subscription was just made, and no sample shows it yet.
fn is_new(model: Model) -> bool {
    model
        .shared
        .subscription_status
        .iter()
        .any(|flow| flow.state == SubscriptionState::Unseen && model.shared.now.ms_since(flow.since) < PATIENCE_MS)
}

/// Whether no sample shows yet what the last act on this node did.
fn unsettled(model: Model, node: &Node) -> bool {
    let unseen = node.acted.is_some_and(|acted| node.look_began().is_none_or(|began| began < acted));
    unseen && node.state == NodeState::Running && just_now(model, node)
}

fn just_now(model: Model, node: &Node) -> bool {
    node.acted.is_some_and(|acted| model.shared.now.ms_since(acted) < PATIENCE_MS)
}

/// Whether the next primary was just told to follow the present one, and doesn't stream yet.
fn is_on_its_way(model: Model, command: &Command) -> bool {
    let Command::Handover(HandoverCommand::Switchover(name)) = command else { return false };
    let follows = |n: &&Node| n.state == NodeState::Running && n.upstream == model.primary && just_now(model, n);
    model.node(name).filter(follows).is_some_and(|n| !streams(model, n))
}
