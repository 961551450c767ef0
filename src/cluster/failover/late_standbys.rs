//! Late standbys: those that were unreachable during a handover are repointed to the new primary as soon as they
//! answer.

use replab_data::NodeName;
use replab_data::tone::Tone;

use crate::command::{Command, MemberCommand, PrimaryEffect, ProcessEffect};
use crate::journal::EntryKind;
use crate::nodes::roles;
use crate::{Model, ModelMut, Node};

/// The standbys that still follow the old primary after a handover.
pub(super) fn unrepointed_standbys(model: Model, old: &NodeName, new: &NodeName) -> Vec<NodeName> {
    let names = model.standbys_of(old).map(|node| node.name.clone());
    names.filter(|name| name != new).collect()
}

/// Remembers and reports standbys that still follow the old primary. `missed`: those that couldn't be repointed or
/// didn't follow in time, and why.
pub(crate) fn record_unrepointed_standbys(
    model: &mut ModelMut,
    old: &NodeName,
    new: &NodeName,
    missed: &[(NodeName, String)],
) {
    if let Some((_, why)) = missed.iter().find(|(name, _)| name == old) {
        let text = format!("{old} is no longer a primary, but isn't streaming yet: {why}");
        model.log(EntryKind::LateStandby, Tone::Warn, text);
    }

    for name in unrepointed_standbys(model.view(), old, new) {
        let why = match (missed.iter().find(|(n, _)| *n == name), model.node(&name)) {
            (Some((_, why)), _) => why.as_str(),
            (None, Some(node)) if node.is_frozen() => "it is frozen",
            (None, Some(node)) if node.is_down() => "it is down",
            (None, _) => "it didn't respond",
        };

        let source = model.node(&name).and_then(Node::source);
        if source.is_some_and(|source| source.peer.node.as_ref() == Some(new)) {
            let text = format!("{name} was repointed to {new}, but isn't streaming yet: {why}");
            model.log(EntryKind::LateStandby, Tone::Warn, text);
            roles::set_upstream(model, &name, Some(new));
            continue;
        }

        let text = format!("{name} still follows {old} ({why}); it will be repointed to {new} as soon as it responds");
        model.log(EntryKind::LateStandby, Tone::Warn, text);
        model.late_standbys.insert(name, old.clone());
    }
}

/// The commands for late standbys that are back. If a user has given one another upstream meanwhile, that is kept.
pub fn repoint_returned_standbys(model: &mut ModelMut) -> Vec<Command> {
    if model.late_standbys.is_empty() {
        return Vec::new();
    }

    if model.view().active_commands().any(moves_primary) {
        return Vec::new();
    }
    let Some(primary) = model
        .primary_node()
        .filter(|n| n.is_responding())
        .map(|n| n.name.clone())
    else {
        return Vec::new();
    };

    let mut commands = Vec::new();
    for (name, old) in std::mem::take(&mut model.late_standbys) {
        let Some(node) = model.node(&name) else { continue };
        if !node.follows(&old) || old == primary {
            continue;
        }

        if !has_answered_since_restart(model.view(), node) {
            model.late_standbys.insert(name, old);
        } else if node.is_standby() {
            let text = format!(
                "{name} is back and still follows {old}, which is no longer the primary: repointing it to {primary}"
            );
            model.log(EntryKind::LateStandbyReturned, Tone::Plain, text);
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

/// Whether a node has answered since it restarted: right after its start, its last sample is from before. False while a
/// command is starting or thawing it.
fn has_answered_since_restart(model: Model, node: &Node) -> bool {
    let starts_or_thaws = |c: &Command| {
        matches!(
            c.facts().effect_on(&node.name),
            Some(ProcessEffect::Starts | ProcessEffect::Thaws)
        )
    };
    let busy = model.active_commands().any(starts_or_thaws);
    node.is_responding() && !busy && node.sample_started_at().is_some_and(|began| began >= node.state_since)
}

/// Whether a command may change which node is the primary. One that only starts a node doesn't count.
fn moves_primary(command: &Command) -> bool {
    let facts = command.facts();
    let starts_node = matches!(facts.process_effect, Some((ProcessEffect::Starts, _)));
    facts.primary_effect != PrimaryEffect::Unchanged && !starts_node
}
