//! Explains a slow clean stop once. In a fast shutdown (manual 18.5) PostgreSQL first sends all WAL to standbys and subscribers,
//! and waits until they confirm it.

use crate::model::basics::text::first_up;
use crate::model::commands::{Part, Power};
use crate::model::lab::journal::{Tone, Who};
use crate::model::network::links::End;
use crate::model::nodes::sample::{NodeState, Role};
use crate::model::{Model, ModelMut, Node, NodeName, Op};

/// A stop usually takes some tenths of a second.
const LONG_MS: u64 = 1_500;

/// Reports which standbys and subscribers a slow shutdown waits for.
pub fn explain_slow_stops(model: &mut ModelMut) {
    let Some((id, node)) = model.shared.ops.iter().find_map(|(id, op)| Some((*id, slow_shutdown(model.view(), op)?)))
    else {
        return;
    };
    let reasons = slow_receivers(model.view(), &node);
    model.shared.ops.entry(id).and_modify(|op| op.told = true);
    if reasons.is_empty() {
        return;
    }
    // A distance is no fault: `heal` leaves it.
    let healed = if reasons.iter().any(|(_, is_fault)| *is_fault) { "`heal` removes the fault; " } else { "" };
    let reasons: Vec<String> = reasons.into_iter().map(|(why, _)| why).collect();
    let text = format!(
        "{node} is still shutting down. PostgreSQL waits until each connected standby and subscriber has confirmed all WAL. {}. {healed}`kill {node}` doesn't wait",
        first_up(&reasons.join("; "))
    );
    model.say(Who::Lab, Tone::Warn, text);
}

fn slow_shutdown(model: Model, op: &Op) -> Option<NodeName> {
    let command = op.command.as_ref().filter(|_| !op.put_off && !op.told && op.group == model.number)?;
    let is_clean =
        |node: &&Node| [Power::Stop, Power::Restart].map(|power| power.of(node.name.clone())).contains(command);
    let moves = command.facts().part == Part::Moves;
    let node =
        model.nodes.iter().find(|node| is_clean(node) || (moves && model.primary.as_ref() == Some(&node.name)))?;
    let lasts = model.shared.now.ms_since(op.since) >= LONG_MS;
    (lasts && node.state == NodeState::Running && !node.answers()).then(|| node.name.clone())
}

/// Why standbys and subscribers are slow to confirm WAL, and whether that is a fault.
fn slow_receivers(model: Model, node: &NodeName) -> Vec<(String, bool)> {
    let here = End::Node(node.clone());
    let followers = model.nodes.iter().filter(|n| n.upstream.as_ref() == Some(node) && n.role() != Some(Role::Primary));
    let subscribers =
        model.shared.subscription_status.iter().filter(|flow| flow.publisher == *node).map(|flow| &flow.subscriber);
    let receivers = followers.map(|n: &Node| &n.name).chain(subscribers);
    let why = |name: &NodeName| {
        let there = End::Node(name.clone());
        let frozen = model.node(name).is_some_and(|n| n.state == NodeState::Frozen);
        let wrong = model.shared.links.touches(&here, &there);
        match (frozen, wrong, model.shared.places.away(&here, &there)) {
            (true, ..) => Some((format!("{name} is frozen"), true)),
            (_, true, _) if model.shared.links.is_cut(&here, &there) => {
                Some((format!("the link to {name} is cut"), true))
            }
            (_, true, _) => Some((format!("the link to {name} is slow"), true)),
            (.., Some(away)) => Some((format!("{name} is {away}"), false)),
            _ => None,
        }
    };
    receivers.filter_map(why).collect()
}
