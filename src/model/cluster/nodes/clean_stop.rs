//! Explains a slow clean stop once. In a fast shutdown (manual, "Shutting Down the Server") PostgreSQL first sends all
//! WAL to standbys and subscribers, and waits until they confirm it.

use crate::cluster::command::{PowerAction, PrimaryEffect};
use crate::cluster::journal::{EntryKind, Tone};
use crate::cluster::network::links::LinkEnd;
use crate::vocabulary::text::{capitalize, joined};
use crate::{Model, ModelMut, Node, NodeName, Op};

/// A stop usually takes some tenths of a second.
const SLOW_STOP_MS: u64 = 1_500;

/// Why a standby or subscriber is slow to confirm WAL.
struct DelayReason {
    text: String,
    /// Whether `heal` removes the cause. The distance between regions is not a fault.
    is_fault: bool,
}

/// Reports which standbys and subscribers a slow shutdown waits for.
pub fn explain_slow_stops(model: &mut ModelMut) {
    let slow = model
        .shared
        .ops
        .iter()
        .find_map(|(id, op)| Some((*id, node_slow_to_shut_down(model.view(), op)?)));
    let Some((id, node)) = slow else { return };

    let reasons = slow_receiver_reasons(model.view(), &node);
    if let Some(op) = model.shared.ops.get_mut(&id) {
        op.explained = true;
    }
    if reasons.is_empty() {
        return;
    }

    let healed = if reasons.iter().any(|reason| reason.is_fault) {
        "`heal` removes the fault; "
    } else {
        ""
    };
    let reasons = capitalize(&joined(reasons.iter().map(|reason| &reason.text), "; "));
    let text = format!(
        "{node} is still shutting down. PostgreSQL waits until each connected standby and subscriber has confirmed all WAL. {reasons}. {healed}`kill {node}` doesn't wait"
    );
    model.log(EntryKind::SlowStop, Tone::Warn, text);
}

/// The node whose clean shutdown this operation has long been waiting for, unless that was explained already.
fn node_slow_to_shut_down(model: Model, op: &Op) -> Option<NodeName> {
    if op.deferred || op.explained || op.group != model.number {
        return None;
    }

    let command = op.command.as_ref()?;
    let is_stopped_cleanly = |n: &Node| {
        [PowerAction::Stop, PowerAction::Restart]
            .map(|power| power.command_for(n.name.clone()))
            .contains(command)
    };
    let changes_primary = command.facts().primary_effect == PrimaryEffect::Changes;
    let is_replaced = |n: &Node| changes_primary && model.primary.as_ref() == Some(&n.name);
    let node = model.nodes.iter().find(|n| is_stopped_cleanly(n) || is_replaced(n))?;

    let is_slow = model.shared.now.ms_since(op.since) >= SLOW_STOP_MS;
    (is_slow && node.is_running() && !node.is_responding()).then(|| node.name.clone())
}

/// Why the standbys and subscribers of a node are slow to confirm WAL.
fn slow_receiver_reasons(model: Model, node: &NodeName) -> Vec<DelayReason> {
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

    standbys
        .chain(subscriptions.map(|status| &status.subscriber))
        .filter_map(|receiver| delay_reason(model, node, receiver))
        .collect()
}

fn delay_reason(model: Model, sender: &NodeName, name: &NodeName) -> Option<DelayReason> {
    if model.node(name).is_some_and(Node::is_frozen) {
        return Some(DelayReason {
            text: format!("node {name} is frozen"),
            is_fault: true,
        });
    }

    let sender_end = LinkEnd::Node(sender.clone());
    let receiver_end = LinkEnd::Node(name.clone());
    if model.shared.links.has_fault(&sender_end, &receiver_end) {
        let fault = if model.is_link_cut(sender, name) { "cut" } else { "slow" };
        return Some(DelayReason {
            text: format!("the link to {name} is {fault}"),
            is_fault: true,
        });
    }

    let away = model.shared.regions.distance_between(&sender_end, &receiver_end)?;
    Some(DelayReason {
        text: format!("node {name} is {away}"),
        is_fault: false,
    })
}
