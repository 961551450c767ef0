//! Checks commands, registers them as operations and turns them into effects. If an outdated sample would refuse a
//! command wrongly, the command waits for the next sample. It also waits for an earlier command that would undo it.

use replab_cluster::command::{Command, CommandOrigin, HandoverCommand, MemberCommand, PrimaryEffect, RuleCommand};
use replab_cluster::decisions::{Admission, Decision, Request};
use replab_cluster::effect::Effect;
use replab_cluster::failover::handover::Handover;
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::old_rules::OldRule;
use replab_cluster::{Model, ModelMut, Op};
use replab_data::OpId;
use replab_data::tone::Tone;

use crate::commands::admit::{admit_by_latest_samples, needs_fresh_sample};
use crate::commands::handler::{self, Started, ValidationResult};
use crate::commands::heal;

/// A switchover usually stops the old primary in some tenths of a second.
const SLOW_SHUTDOWN_MS: u64 = 1_500;

/// What a command started: the operations to wait for (none if it is done already), and the effects.
pub type Accepted = (Vec<OpId>, Vec<Effect>);

/// Runs a command of the lab itself, and reports a refusal.
pub fn run_lab_issued_command(model: &mut ModelMut, command: Command) -> Vec<Effect> {
    match start_or_defer_command(model, command.clone(), CommandOrigin::Lab) {
        Ok((_, effects)) => effects,
        Err(why) => {
            model.log(
                EntryKind::CommandRefused(command.clone()),
                Tone::Bad,
                format!("{command}: {why}"),
            );
            Vec::new()
        }
    }
}

/// Starts a command, or defers it until a new sample; the error says why it is refused.
pub(crate) fn start_or_defer_command(
    model: &mut ModelMut,
    command: Command,
    origin: CommandOrigin,
) -> Result<Accepted, String> {
    let request = Request {
        group: model.number,
        command,
        origin,
        deferred_as: None,
    };
    let proposal = propose_admission(model.view(), &request);
    match model.shared.decisions.decide(Decision::Command(request, proposal)) {
        Some(Decision::Command(request, admission)) => carry_out(model, &request, admission),
        _ => Ok(Accepted::default()),
    }
}

fn propose_admission(model: Model, request: &Request) -> Admission {
    let Request {
        command, deferred_as, ..
    } = request;
    let verdict = admit_by_latest_samples(model, command);
    if must_wait_for_sample(model, command, &verdict) || must_wait_for_earlier(model, *deferred_as, command) {
        return Admission::Deferred(deferred_as.unwrap_or(OpId(model.shared.next_op)));
    }
    verdict.map_or_else(Admission::Refused, |()| Admission::Started(None))
}

/// Does what has been decided about a request.
fn carry_out(model: &mut ModelMut, request: &Request, admission: Admission) -> Result<Accepted, String> {
    let op = model.view().op(Some(request.command.clone()), request.origin);
    match admission {
        Admission::Refused(why) => Err(why),
        Admission::Deferred(id) => {
            model.shared.claim_op_id(id);
            model.shared.ops.insert(id, Op { deferred: true, ..op });
            Ok((vec![id], Vec::new()))
        }
        Admission::Started(recorded_id) => {
            let id = recorded_id
                .or(request.deferred_as)
                .unwrap_or(OpId(model.shared.next_op));
            let started = start_admitted_command(model, id, request.command.clone(), request.origin);
            if model.shared.decisions.is_following() {
                // The recording has the operation's result, even if today's code sees no work to do.
                if recorded_id.is_some() && !model.shared.ops.contains_key(&id) {
                    model.shared.claim_op_id(id);
                    model.shared.ops.insert(id, op);
                    return Ok((vec![id], Vec::new()));
                }
                return started;
            }

            let is_own = |op: &Op| op.command.as_ref() == Some(&request.command);
            let outcome = match &started {
                // A `heal` only fails for its repairs, which have their own decisions.
                Err(why) if request.command != Command::HEAL => Admission::Refused(why.clone()),
                _ => Admission::Started(model.shared.ops.get(&id).is_some_and(is_own).then_some(id)),
            };
            model.shared.decisions.amend(request, outcome);
            started
        }
    }
}

/// Whether the command is deferred until a new sample arrives. That is so if an outdated sample refuses it. `rejoin`
/// waits even if that sample allows it, because a node that rejoins loses what only it has. A rule waits too, so that
/// it isn't set on a primary that a promotion has just replaced.
fn must_wait_for_sample(model: Model, command: &Command, verdict: &ValidationResult) -> bool {
    let is_for_old_primary = matches!(command, Command::Rule(_)) && model.seen_promotion.is_some();
    (verdict.is_err() || command.facts().is_rejoin() || is_for_old_primary) && needs_fresh_sample(model, command)
}

/// Whether the command is deferred until one that is in progress has ended. Faults never wait: `drive/halts.rs` keeps
/// an earlier command from undoing those. `id` is the command's own, if it has been deferred before.
fn must_wait_for_earlier(model: Model, id: Option<OpId>, command: &Command) -> bool {
    // An election may wait indefinitely.
    if model.shared.has_old_rule(OldRule::CommandsOverlap) || model.waiting_election().is_some() {
        return false;
    }
    // Repointing or removing a slow standby is how a user ends a shutdown that is waiting for it.
    let is_stuck = |handover: &Handover| {
        handover.detected.is_none() && model.shared.now.ms_since(handover.started_at) >= SLOW_SHUTDOWN_MS
    };
    if matches!(command, Command::Member(_)) && model.active_handover().is_some_and(is_stuck) {
        return false;
    }

    let must_follow = |earlier: &Command| match model.patroni {
        // Patroni orders its own changes, but each `sync` waits until it sees its own rule.
        Some(_) => sets_rule(command) && sets_rule(earlier) && !model.shared.has_old_rule(OldRule::PatroniRulesOverlap),
        None => depends_on(command, earlier),
    };
    model.shared.ops.iter().any(|(other_id, other)| {
        let is_earlier = other.group == model.number && id.is_none_or(|id| *other_id < id);
        is_earlier && other.command.as_ref().is_some_and(must_follow)
    })
}

fn sets_rule(command: &Command) -> bool {
    matches!(command, Command::Rule(RuleCommand::Sync(_)))
}

/// Whether running both commands at once could lose the effect of either.
fn depends_on(later: &Command, earlier: &Command) -> bool {
    let facts = earlier.facts();
    let is_handover = facts.primary_effect == PrimaryEffect::Changes;

    if sets_rule(later) {
        is_handover || sets_rule(earlier)
    } else if let Command::Handover(HandoverCommand::Switchover(_)) = later {
        sets_rule(earlier)
    } else if let Command::Member(MemberCommand::Follow { standby: node, .. } | MemberCommand::Remove(node)) = later {
        let is_repointing = (facts.repoints || facts.is_rejoin()) && facts.names.first() == Some(node);
        is_handover || is_repointing || facts.repoints_all()
    } else if let Command::Member(MemberCommand::FollowAll(_)) = later {
        is_handover || facts.repoints
    } else {
        false
    }
}

/// Starts or refuses the deferred commands that have nothing left to wait for.
pub fn resume_deferred(model: &mut ModelMut) -> Vec<Effect> {
    if model.shared.decisions.left_to_follow() == Some(0) {
        return Vec::new();
    }

    let waiting: Vec<OpId> = model
        .shared
        .ops
        .iter()
        .filter(|(_, op)| op.deferred && op.group == model.number)
        .map(|(id, _)| *id)
        .collect();
    let mut effects = Vec::new();

    for id in waiting {
        let Some(op) = model.shared.ops.remove(&id) else {
            continue;
        };
        let Some(command) = op.command.clone() else { continue };
        let request = Request {
            group: op.group,
            command,
            origin: op.origin,
            deferred_as: Some(id),
        };

        let proposal = propose_admission(model.view(), &request);
        if !matches!(proposal, Admission::Deferred(_))
            && let Some(Decision::Command(request, admission)) =
                model.shared.decisions.decide(Decision::Command(request, proposal))
        {
            effects.extend(carry_out_unattended(model, &request, admission));
        } else {
            model.shared.ops.insert(id, op);
        }
    }
    effects
}

/// Does what has been decided about a request for whose answer no caller is waiting, and reports a refusal.
pub fn carry_out_unattended(model: &mut ModelMut, request: &Request, admission: Admission) -> Vec<Effect> {
    if let Some(id) = request.deferred_as {
        model.shared.ops.remove(&id);
    }
    let why = match carry_out(model, request, admission) {
        Ok((_, effects)) => return effects,
        Err(why) => why,
    };

    // A lesson reports the failure of its own step.
    let Request { command, origin, .. } = request;
    if *origin != CommandOrigin::Script {
        let kind = EntryKind::CommandRefused(command.clone());
        model.add_entry(JournalEntry::new(kind, Tone::Bad, format!("{command}: {why}")).by((*origin).into()));
    }
    if let Some(id) = request.deferred_as {
        model.shared.record_result(id, Some(why));
    }
    Vec::new()
}

/// Starts an admitted command. Its operation, if it needs one, gets the number `id`.
pub fn start_admitted_command(
    model: &mut ModelMut,
    id: OpId,
    command: Command,
    origin: CommandOrigin,
) -> Result<Accepted, String> {
    if command == Command::HEAL {
        return heal::heal_all(model, id, origin);
    }

    let handler = handler::handler_of(model, &command);
    let action = match handler.start(model, origin)? {
        Started::Immediate(sentence, effects) => {
            model.add_command_entry(
                JournalEntry::new(EntryKind::Command(command.clone()), Tone::Plain, sentence).by(origin.into()),
            );
            return Ok((Vec::new(), effects));
        }
        Started::Reported => return Ok((Vec::new(), Vec::new())),
        Started::Merged(id) => return Ok((vec![id], Vec::new())),
        Started::Work(action) => action,
    };
    model.shared.claim_op_id(id);

    // Of a statement that a lesson repeats, the journal has the first try and the last answer.
    let is_retry = origin == CommandOrigin::Script && model.shared.lesson.is_retrying_statement;
    let entry = if is_retry {
        model.shared.journal.last_of_kind(&EntryKind::Command(command.clone()))
    } else {
        model.add_command_entry(
            JournalEntry::new(EntryKind::Command(command.clone()), Tone::Plain, command.to_string()).by(origin.into()),
        );
        model.shared.journal.total_entries_written().checked_sub(1)
    };

    // Of several faults that take a node out of service the first counts, until it is healthy again (see `downtime`).
    if let Some(node) = command.facts().node_taken_down() {
        model.group.fault_at.entry(node.clone()).or_insert(model.shared.now);
    }

    let mut op = Op {
        entry,
        is_retry,
        ..model.view().op(Some(command.clone()), origin)
    };
    let mut effects = handler.prepare_operation(model, id, &mut op);
    model.shared.ops.insert(id, op);
    effects.push(Effect::Run(id, action));
    Ok((vec![id], effects))
}
