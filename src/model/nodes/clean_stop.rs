//! Explains a slow clean stop once. In a fast shutdown (manual, "Shutting Down the Server") PostgreSQL first sends all WAL to standbys and subscribers,
//! and waits until they confirm it.

use crate::model::basics::text::{capitalize, joined};
use crate::model::commands::{PowerAction, PrimaryEffect};
use crate::model::lab::journal::{Actor, Tone};
use crate::model::network::links::LinkEnd;
use crate::model::{Model, ModelMut, Node, NodeName, Op};

/// A stop usually takes some tenths of a second.
const SLOW_STOP_MS: u64 = 1_500;

/// Reports which standbys and subscribers a slow shutdown waits for.
pub fn explain_slow_stops(model: &mut ModelMut) {
    let slow = model
        .shared
        .ops
        .iter()
        .find_map(|(id, op)| Some((*id, node_slow_to_shut_down(model.view(), op)?)));
    let Some((id, node)) = slow else { return };
    let reasons = slow_receiver_reasons(model.view(), &node);
    model.shared.ops.entry(id).and_modify(|op| op.explained = true);
    if reasons.is_empty() {
        return;
    }
    // A distance is no fault: `heal` leaves it.
    let healed = if reasons.iter().any(|(_, is_fault)| *is_fault) {
        "`heal` removes the fault; "
    } else {
        ""
    };
    let reasons = capitalize(&joined(reasons.iter().map(|(why, _)| why), "; "));
    let text = format!(
        "{node} is still shutting down. PostgreSQL waits until each connected standby and subscriber has confirmed all WAL. {reasons}. {healed}`kill {node}` doesn't wait"
    );
    model.log(Actor::Lab, Tone::Warn, text);
}

fn node_slow_to_shut_down(model: Model, op: &Op) -> Option<NodeName> {
    let command = op
        .command
        .as_ref()
        .filter(|_| !op.deferred && !op.explained && op.group == model.number)?;
    let is_clean = |n: &Node| {
        [PowerAction::Stop, PowerAction::Restart]
            .map(|power| power.command_for(n.name.clone()))
            .contains(command)
    };
    let moves = command.facts().primary_effect == PrimaryEffect::Changes;
    let node = model
        .nodes
        .iter()
        .find(|n| is_clean(n) || (moves && model.primary.as_ref() == Some(&n.name)))?;
    let lasts = model.shared.now.ms_since(op.since) >= SLOW_STOP_MS;
    (lasts && node.is_running() && !node.is_responding()).then(|| node.name.clone())
}

/// Why standbys and subscribers are slow to confirm WAL, and whether that is a fault.
fn slow_receiver_reasons(model: Model, node: &NodeName) -> Vec<(String, bool)> {
    let here = LinkEnd::Node(node.clone());
    let standbys = model
        .nodes
        .iter()
        .filter(|n| n.follows(node) && !n.is_primary())
        .map(|n| &n.name);
    let subscriptions = model
        .shared
        .subscription_status
        .iter()
        .filter(|status| status.publisher == *node);
    let why = |name: &NodeName| {
        let there = LinkEnd::Node(name.clone());
        if model.node(name).is_some_and(Node::is_frozen) {
            Some((format!("node {name} is frozen"), true))
        } else if model.shared.links.has_fault(&here, &there) {
            let fault = if model.is_link_cut(node, name) { "cut" } else { "slow" };
            Some((format!("the link to {name} is {fault}"), true))
        } else {
            model
                .shared
                .regions
                .distance_between(&here, &there)
                .map(|away| (format!("node {name} is {away}"), false))
        }
    };
    standbys
        .chain(subscriptions.map(|status| &status.subscriber))
        .filter_map(why)
        .collect()
}
