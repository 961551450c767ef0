//! `heal` without arguments, for one group after the other. It repairs each fault by its own command, and never creates a primary.

use crate::model::commands::action::Action;
use crate::model::commands::requests::{Accepted, start_or_defer_command};
use crate::model::commands::{ArchiveCommand, Command, CommandOrigin, NodeCommand, PowerAction};
use crate::model::lab::journal::{Actor, Tone};
use crate::model::lab::messages::Effect;
use crate::model::network::links::Links;
use crate::model::{Fault, Group, Model, ModelMut, Node, NodeName};

/// The command that repairs a node's fault, or why `heal` leaves the node as it is. None for links, and for a node that is being started.
fn repair_of(model: Model, fault: &Fault) -> Option<Result<Command, String>> {
    let raise = |n: &NodeName| Ok(NodeCommand::Raise(n.clone()).into());
    Some(match fault {
        Fault::Down(n) | Fault::Rival(n) if model.pending_start_of(n).is_some() => return None,
        Fault::ArchiveFails(n) if model.pending_start_of(n).is_some_and(|c| c.facts().is_rejoin()) => return None,
        Fault::ArchiveFails(n) => Ok(ArchiveCommand::HealNode(n.clone()).into()),
        Fault::SegmentLost(segment) => Ok(ArchiveCommand::HealSegment(*segment).into()),
        Fault::Frozen(n) => Ok(PowerAction::Thaw.command_for(n.clone())),
        Fault::Down(n) if model.is_restored_copy(n) => Ok(PowerAction::Start.command_for(n.clone())),
        Fault::Rival(n) => Err(format!(
            "{n} remains a second primary: `fence {n}` ends it, `rejoin {n}` then makes it a standby"
        )),
        Fault::Down(n) if !model.restarts_as_standby(n) && model.primary.as_ref() != Some(n) => Err(format!(
            "{n} stays down: it was a primary, and starting it would create a second one; `rejoin {n}` makes it a standby"
        )),
        Fault::Down(n) | Fault::ReplayStopped(n, _)
            if model.restarts_as_standby(n) && model.node(n)?.promotes_at_recovery_target() =>
        {
            Err(format!(
                "{n} is not started: with recovery_target_action = promote it may become a second primary"
            ))
        }
        Fault::ReplayStopped(n, _) => raise(n),
        // Whoever paused it, the target may be reached by now, or with the next record.
        Fault::ReplayPaused(n) | Fault::AtRecoveryTarget(n) if let Some(target) = model.node(n)?.recovery_target() => {
            Err(format!(
                "{n} stays paused: with {target}, resuming replay may end recovery. {}",
                target.removal_advice(n)
            ))
        }
        Fault::AtRecoveryTarget(_) | Fault::Link(_) | Fault::Isolated(_) | Fault::CutOff(_) => return None,
        // A setting is too low: resumed or started, it would stop again.
        Fault::ReplayPaused(n) | Fault::Down(n)
            if model.restarts_as_standby(n) && model.has_setting_below_primary(n) =>
        {
            raise(n)
        }
        Fault::ReplayPaused(n) => Ok(NodeCommand::ResumeReplay(n.clone()).into()),
        Fault::Down(n) => Ok(PowerAction::Start.command_for(n.clone())),
    })
}

/// Starts the repairs of this group; the first group also heals all links.
pub(super) fn heal_all(model: &mut ModelMut, origin: CommandOrigin) -> Result<Accepted, String> {
    let repairs: Vec<_> = model
        .view()
        .faults()
        .iter()
        .filter_map(|fault| repair_of(model.view(), fault))
        .collect();
    if model.number == 0 {
        model.shared.announce(origin.into(), Tone::Plain, "heal", Vec::new());
    }
    let entry = model.shared.journal.total_entries_written().checked_sub(1);
    if model.number == 0 && model.view().lab_faults().is_empty() {
        model
            .shared
            .announce(Actor::Lab, Tone::Plain, "there is no fault to heal", Vec::new());
    }
    report_orphaned_standbys(model);
    for why in repairs.iter().filter_map(|repair| repair.as_ref().err()) {
        model.log(Actor::Lab, Tone::Warn, why.clone());
    }
    let (mut ids, mut effects, mut refused) = (Vec::new(), Vec::new(), None);
    if !model.shared.links.is_healthy() {
        model.shared.links = Links::default();
        ids.push(model.register_op(Some(Command::HEAL), CommandOrigin::Lab));
        if let Some(op) = model.shared.ops.get_mut(&ids[0]) {
            op.entry = entry;
        }
        effects.push(Effect::Run(ids[0], Action::Links(Links::default())));
    }
    for fix in repairs.into_iter().flatten() {
        // The other commands have started: one that is refused must not end them.
        match start_or_defer_command(model, fix.clone(), CommandOrigin::Lab) {
            Ok((more, work)) => {
                ids.extend(more);
                effects.extend(work);
            }
            Err(why) => {
                model.log(Actor::Lab, Tone::Bad, format!("{fix}: {why}"));
                refused = Some(why);
            }
        }
    }
    refused.filter(|_| ids.is_empty()).map_or(Ok((ids, effects)), Err)
}

/// Says how a standby whose upstream is down for good can follow the current primary.
fn report_orphaned_standbys(model: &mut ModelMut) {
    let Some(primary) = model.primary.clone() else { return };
    let is_lost = |name: &NodeName| {
        *name != primary
            && model.view().pending_start_of(name).is_none()
            && model
                .node(name)
                .is_some_and(|n| n.is_down() && !model.restarts_as_standby(name))
    };
    let is_rejoining = |name: &NodeName| model.view().pending_start_of(name).is_some();
    let orphans = model
        .nodes
        .iter()
        .filter(|n| n.is_responding() && !is_rejoining(&n.name) && n.upstream.as_ref().is_some_and(is_lost));
    let texts: Vec<String> = orphans
        .filter_map(|n| {
            Some(format!(
                "{0} still follows {1}, which is down: `follow {0} {primary}`",
                n.name,
                n.upstream.as_ref()?
            ))
        })
        .collect();
    for text in texts {
        model.log(Actor::Lab, Tone::Warn, text);
    }
}

impl Group {
    fn has_setting_below_primary(&self, name: &NodeName) -> bool {
        self.node(name).is_some_and(|n| !self.setting_shortfalls(n).is_empty())
    }

    /// Whether a node that is down rejoins as a standby when started: it was one at its last sample.
    fn restarts_as_standby(&self, name: &NodeName) -> bool {
        self.node(name).is_some_and(Node::is_standby)
    }
}
