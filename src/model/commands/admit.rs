//! Decides whether a command may run now, for keys, prompt, scripts and lessons. Each family has its own checks in `validate`.

use crate::model::commands::checks::{nothing_else, streams};
use crate::model::commands::handler::{self, Admission};
use crate::model::commands::{Command, HandoverCommand};
use crate::model::primaries::subscriptions::SubscriptionState;
use crate::model::{Model, Node, Stage};

/// How long to wait for the next sample, which normally arrives within 250 ms.
const PATIENCE_MS: u64 = 2_000;

/// Whether a command may run now. A refusal by an outdated sample doesn't count; any other error says why not and what would help.
pub fn admit(model: Model, command: &Command) -> Admission {
    admit_now(model, command).or_else(|why| if look_is_due(model, command) { Ok(()) } else { Err(why) })
}

/// What the user should know before confirming the command.
pub fn consequence(model: Model, command: &Command) -> String {
    handler::handler_of(command).warn(model)
}

/// Whether it may run by the latest samples.
pub fn admit_now(model: Model, command: &Command) -> Admission {
    let facts = command.facts();
    if model.shared.read_only && !facts.only_looks {
        return Err("this lab is read-only: it was started with `--read-only`".to_owned());
    }
    match &model.shared.stage {
        Stage::Starting => return Err("the lab is still starting".to_owned()),
        Stage::Failed(why) => return Err(format!("the lab did not start: {why}")),
        Stage::Live => {}
    }
    if let (Some((_, why)), true) = (&model.shared.engine_down, facts.needs_engine) {
        return Err(format!("the engine doesn't answer ({why})"));
    }
    if model.shared.is_resetting() {
        return Err("the lab is being reset".to_owned());
    }
    handler::handler_of(command).judge(model)
}

/// Whether the next sample may change what is decided about this command: its nodes were acted on after their last sample.
pub fn look_is_due(model: Model, command: &Command) -> bool {
    let facts = command.facts();
    // No sample is needed to know that another command is in progress.
    if !facts.is_return() && nothing_else(model).is_err() {
        return false;
    }
    let judged_by = model.nodes_in_scope(&facts, facts.judged_by);
    let mut concerned = judged_by.iter().filter_map(|name| model.node(name));
    concerned.any(|node| unsettled(model, node)) || is_on_its_way(model, command) || (facts.shares && is_new(model))
}

/// Whether a subscription was just created, and no sample shows it yet.
fn is_new(model: Model) -> bool {
    model.shared.subscription_status.iter().any(|subscription| {
        subscription.state == SubscriptionState::Unseen && model.shared.now.ms_since(subscription.since) < PATIENCE_MS
    })
}

/// Whether no sample shows yet what the last action on this node did.
fn unsettled(model: Model, node: &Node) -> bool {
    let unseen = node.acted.is_some_and(|acted| node.look_began().is_none_or(|began| began < acted));
    unseen && node.runs() && just_now(model, node)
}

fn just_now(model: Model, node: &Node) -> bool {
    node.acted.is_some_and(|acted| model.shared.now.ms_since(acted) < PATIENCE_MS)
}

/// Whether the next primary was just repointed to the present one, and doesn't stream yet.
fn is_on_its_way(model: Model, command: &Command) -> bool {
    let Command::Handover(HandoverCommand::Switchover(name)) = command else { return false };
    let follows = |n: &&Node| n.runs() && n.upstream == model.primary && just_now(model, n);
    model.node(name).filter(follows).is_some_and(|n| !streams(model, n))
}
