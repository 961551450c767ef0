//! Late standbys: those that were unreachable during a handover are repointed to the new primary as soon as they answer.

use crate::model::commands::{Command, MemberCommand, PrimaryEffect, ProcessEffect};
use crate::model::lab::journal::{Actor, Tone};
use crate::model::nodes::roles;
use crate::model::{Model, ModelMut, Node, NodeName};

/// Remembers and reports standbys that still follow the old primary. `missed`: those that couldn't be repointed or didn't follow in time, and why.
pub fn record_unrepointed_standbys(
    model: &mut ModelMut,
    old: &NodeName,
    new: &NodeName,
    missed: &[(NodeName, String)],
) {
    let behind: Vec<NodeName> = model
        .standbys_of(old)
        .map(|n| n.name.clone())
        .filter(|n| n != new)
        .collect();
    for name in behind {
        let why = match (missed.iter().find(|(n, _)| *n == name), model.node(&name)) {
            (Some((_, why)), _) => why.as_str(),
            (None, Some(node)) if node.is_frozen() => "it is frozen",
            (None, Some(node)) if node.is_down() => "it is down",
            (None, _) => "it didn't answer",
        };
        if model
            .node(&name)
            .and_then(Node::source)
            .is_some_and(|source| source.peer.node.as_ref() == Some(new))
        {
            let text = format!("{name} is repointed to {new}, but doesn't stream yet: {why}");
            model.log(Actor::Lab, Tone::Warn, text);
            roles::set_upstream(model, &name, Some(new));
            continue;
        }
        let text = format!("{name} still follows {old} ({why}); it will be repointed to {new} as soon as it answers");
        model.log(Actor::Lab, Tone::Warn, text);
        model.late_standbys.insert(name, old.clone());
    }
}

/// The commands for late standbys that are back. If a user has given one another upstream meanwhile, that is kept.
pub fn repoint_returned_standbys(model: &mut ModelMut) -> Vec<Command> {
    if model.late_standbys.is_empty() {
        return Vec::new();
    }
    let moving = model.view().active_commands().any(moves_primary);
    let Some(primary) = model
        .primary_node()
        .filter(|n| n.is_responding() && !moving)
        .map(|n| n.name.clone())
    else {
        return Vec::new();
    };
    let mut commands = Vec::new();
    for (name, old) in std::mem::take(&mut model.late_standbys) {
        let Some(node) = model.node(&name).filter(|n| n.follows(&old) && old != primary) else {
            continue;
        };
        if !has_answered_since_restart(model.view(), node) {
            model.late_standbys.insert(name, old);
        } else if node.is_standby() {
            let text = format!(
                "{name} is back and still follows {old}, which is no longer the primary: repointing it to {primary}"
            );
            model.log(Actor::Lab, Tone::Plain, text);
            commands.push(
                MemberCommand::Follow {
                    standby: name,
                    upstream: primary.clone(),
                }
                .into(),
            );
        }
    }
    commands
}

/// Whether it has answered since it restarted: right after its start the last good sample is older. One being started or thawed is left alone.
fn has_answered_since_restart(model: Model, node: &Node) -> bool {
    let coming = |c: &Command| {
        [Some(ProcessEffect::Starts), Some(ProcessEffect::Thaws)].contains(&c.facts().effect_on(&node.name))
    };
    let busy = model.active_commands().any(coming);
    node.is_responding() && !busy && node.sample_started_at().is_some_and(|began| began >= node.state_since)
}

/// A command that only starts a node leaves the primary where it is.
fn moves_primary(command: &Command) -> bool {
    let facts = command.facts();
    facts.primary_effect != PrimaryEffect::Unchanged
        && !facts
            .process_effect
            .is_some_and(|(fate, _)| fate == ProcessEffect::Starts)
}
