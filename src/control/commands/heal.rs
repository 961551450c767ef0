//! `heal` without arguments, for one group after the other. It repairs each fault by its own command, and never creates
//! a primary.

use replab_cluster::command::patroni::repair_command;
use replab_cluster::command::{ArchiveCommand, Command, CommandOrigin, NodeCommand};
use replab_cluster::effect::Effect;
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::symptom::Symptom;
use replab_cluster::{Fault, Group, Model, ModelMut, Node};
use replab_data::action::{Action, PowerAction};
use replab_data::log::logged_errors::Activity;
use replab_data::network::links::Links;
use replab_data::patroni::Service;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId};

use crate::Diagnoser;
use crate::commands::requests::{Accepted, start_or_defer_command};
use crate::diagnosis::findings::{Cause, Finding};

/// The command that repairs a node's fault, or why `heal` leaves the node as it is. None for links, and for a node that
/// is being started.
fn repair_of(model: Model, fault: &Fault) -> Option<Result<Command, String>> {
    let raise = |n: &NodeName| Ok(NodeCommand::Raise(n.clone()).into());
    Some(match fault {
        Fault::Down(n) | Fault::Rival(n) if model.pending_start_of(n).is_some() => return None,
        Fault::Service(service, _) => Ok(repair_command(model.patroni.as_ref()?, service)?),
        // Patroni starts its PostgreSQL, and demotes a second primary.
        Fault::Down(n) | Fault::Rival(n) if let Some(patroni) = model.patroni.as_ref().filter(|p| p.manages(n)) => {
            let why = format!("{n} stays as it is while the cluster is paused: `patroni resume`");
            Err(patroni.keys.config.is_paused.then_some(why)?)
        }
        Fault::Rival(_) if model.patroni.is_some() => return None,
        Fault::Down(n) if let Some(patroni) = &model.patroni => {
            Ok(repair_command(patroni, &Service::Patroni(n.clone()))?)
        }
        Fault::ArchiveFails(n) if model.pending_start_of(n).is_some_and(|c| c.facts().is_rejoin()) => return None,
        Fault::ArchiveFails(n) => Ok(ArchiveCommand::HealNode(n.clone()).into()),
        Fault::SegmentLost(segment) => Ok(ArchiveCommand::HealSegment(*segment).into()),
        Fault::Frozen(n) => Ok(Command::power(PowerAction::Thaw, n.clone())),
        Fault::Down(n) if model.is_restored_copy(n) => Ok(Command::power(PowerAction::Start, n.clone())),
        Fault::Rival(n) => Err(format!(
            "{n} remains a second primary: `why {n}` shows how to keep either, and what that discards"
        )),
        Fault::Down(n) if !restarts_as_standby(&model, n) && model.primary.as_ref() != Some(n) => {
            Err(why_not_started(model, model.node(n)?))
        }
        Fault::Down(n) | Fault::ReplayStopped(n, _)
            if restarts_as_standby(&model, n) && model.node(n)?.promotes_at_recovery_target() =>
        {
            Err(format!(
                "{n} was not started: with recovery_target_action = promote it may become a second primary"
            ))
        }
        Fault::ReplayStopped(n, _) => raise(n),
        // Whoever paused replay, the recovery target may be reached by now, or with the next record.
        Fault::ReplayPaused(n) | Fault::AtRecoveryTarget(n) if let Some(target) = model.node(n)?.recovery_target() => {
            Err(format!(
                "{n} stays paused: with {target}, resuming replay may end recovery. {}",
                target.removal_advice(n)
            ))
        }
        Fault::AtRecoveryTarget(_) | Fault::Link(_) | Fault::Isolated(_) | Fault::CutOff(_) => return None,
        // A setting is too low: resumed or started, it would stop again.
        Fault::ReplayPaused(n) | Fault::Down(n)
            if restarts_as_standby(&model, n) && has_setting_below_primary(&model, n) =>
        {
            raise(n)
        }
        Fault::ReplayPaused(n) => Ok(NodeCommand::ResumeReplay(n.clone()).into()),
        Fault::Down(n) => Ok(Command::power(PowerAction::Start, n.clone())),
    })
}

/// Why `heal` doesn't start a node that the lab hasn't seen as a standby.
fn why_not_started(model: Model, node: &Node) -> String {
    let name = &node.name;
    if node.errors.last(Activity::Running).is_some() {
        format!("{name} stays down: it exited with an error, which `why {name}` explains")
    } else if node.is_primary() {
        format!(
            "{name} stays down: it was a primary, and starting it would create a second one; {}",
            Diagnoser(model).suggest_rejoin(name, "makes it a standby")
        )
    } else {
        format!("{name} stays down: it has never responded, so it might start as a second primary")
    }
}

/// Starts the repairs of this group; the first group also heals all links, in the operation `id`.
pub(super) fn heal_all(model: &mut ModelMut, id: OpId, origin: CommandOrigin) -> Result<Accepted, String> {
    let repairs: Vec<_> = model
        .view()
        .faults()
        .iter()
        .filter_map(|fault| repair_of(model.view(), fault))
        .collect();
    if model.number == 0 {
        model
            .shared
            .add_entry(JournalEntry::new(EntryKind::Command(Command::HEAL), Tone::Plain, "heal").by(origin.into()));
    }

    let entry = model.shared.journal.total_entries_written().checked_sub(1);
    if model.number == 0 && model.view().lab_faults().is_empty() {
        let (tone, text) = match describe_remaining_problem(model.view()) {
            Some(problem) => (
                Tone::Warn,
                format!("there is no fault to heal, but {problem}: `why` says more"),
            ),
            None => (Tone::Plain, "there is no fault to heal".to_owned()),
        };
        model.shared.log(EntryKind::CommandDone(Command::HEAL), tone, text);
    }

    if model.patroni.is_none() {
        report_orphaned_standbys(model);
    }
    for why in repairs.iter().filter_map(|repair| repair.as_ref().err()) {
        model.log(EntryKind::NotHealed, Tone::Warn, why.clone());
    }

    let mut ids = Vec::new();
    let mut effects = Vec::new();
    let mut refused = None;
    if !model.shared.links.is_healthy() {
        model.shared.links = Links::default();
        model.register_op(id, Some(Command::HEAL), CommandOrigin::Lab).entry = entry;
        ids.push(id);
        effects.push(Effect::Run(id, Action::Links(Links::default())));
    }

    for fix in repairs.into_iter().filter_map(Result::ok) {
        // Other repairs may have started already, so one that is refused is only logged.
        match start_or_defer_command(model, fix.clone(), CommandOrigin::Lab) {
            Ok((repair_ids, repair_effects)) => {
                ids.extend(repair_ids);
                effects.extend(repair_effects);
            }
            Err(why) => {
                model.log(
                    EntryKind::CommandRefused(fix.clone()),
                    Tone::Bad,
                    format!("{fix}: {why}"),
                );
                refused = Some(why);
            }
        }
    }

    match refused {
        Some(why) if ids.is_empty() => Err(why),
        _ => Ok((ids, effects)),
    }
}

/// Says how a standby whose upstream is down for good can follow the current primary.
fn report_orphaned_standbys(model: &mut ModelMut) {
    let Some(primary) = model.primary.clone() else { return };
    let is_lost = |name: &NodeName| {
        *name != primary
            && model.view().pending_start_of(name).is_none()
            && model
                .node(name)
                .is_some_and(|n| n.is_down() && !restarts_as_standby(model, name))
    };
    let is_rejoining = |name: &NodeName| model.view().pending_start_of(name).is_some();

    let mut texts = Vec::new();
    for node in &model.nodes {
        if node.is_responding()
            && !is_rejoining(&node.name)
            && let Some(upstream) = &node.upstream
            && is_lost(upstream)
        {
            let name = &node.name;
            texts.push(format!(
                "{name} still follows {upstream}, which is down: `follow {name} {primary}`"
            ));
        }
    }

    for text in texts {
        model.log(EntryKind::NotHealed, Tone::Warn, text);
    }
}

fn has_setting_below_primary(group: &Group, name: &NodeName) -> bool {
    group
        .node(name)
        .is_some_and(|n| !group.setting_shortfalls(n).is_empty())
}

/// Whether a node that is down rejoins as a standby when started: it was one at its last sample.
fn restarts_as_standby(group: &Group, name: &NodeName) -> bool {
    group.node(name).is_some_and(Node::is_standby)
}

/// A problem of the lab that no command in progress explains.
fn describe_remaining_problem(model: Model) -> Option<String> {
    let remains = |problem: &Finding| problem.symptom != Symptom::Empty && !matches!(problem.cause, Cause::Command(_));
    let own = Diagnoser(model).problems().into_iter().find(remains);
    own.map(|problem| problem.summary())
        .or(Diagnoser(model).first_problem_badge())
}
