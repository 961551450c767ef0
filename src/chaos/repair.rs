//! Repairs a lab after a round: picks the next command from the model, until every standby is streaming again.

use replab_cluster::command::{Command, HandoverCommand, MemberCommand, PrimaryEffect, ProcessEffect};
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::{Fault, LabStage, Node, Op};
use replab_data::nodes::sample::Role;
use replab_data::terms::Stream;
use replab_data::{NodeName, Stamp};
use replab_lab::LabModel;

/// A standby that isn't streaming this long after the last command won't recover on its own and must rejoin.
pub const STUCK_MS: u64 = 2_500;

/// The next command, or None to wait. `ms_since_last_command` is the time since the last command ran. Call again when
/// the command has finished.
pub fn next_repair_command(model: LabModel, ms_since_last_command: u64) -> Option<Command> {
    if model.shared.stage != LabStage::Live || model.shared.ops.values().any(|op| !may_run_in_background(model, op)) {
        return None;
    }
    if model.detector.auto.is_some() {
        return Some(HandoverCommand::AutoFailover(None).into());
    }
    if model.faults().iter().any(|f| should_heal_fault(model, f)) {
        return Some(Command::HEAL);
    }

    let primary = model.primary_node().filter(|n| n.is_responding())?;
    let mut others = model
        .nodes
        .iter()
        .filter(|n| n.name != primary.name && model.pending_start_of(&n.name).is_none());
    others.find_map(|n| repair_command_for_node(model, n, &primary.name, ms_since_last_command))
}

/// Whether other nodes can be repaired during `op`. They can while a standby starts or rejoins, but not while that
/// command is still deferred, so that no node gets two commands.
pub fn may_run_in_background(model: LabModel, op: &Op) -> bool {
    let is_primary = |node: &NodeName| model.primary.as_ref() == Some(node);
    let rejoins = |command: &Command| {
        let facts = command.facts();
        facts.primary_effect == PrimaryEffect::Uncertain
            && facts
                .process_effect
                .is_some_and(|(effect, node)| effect != ProcessEffect::Terminates && !is_primary(&node))
    };
    !op.deferred && op.command.as_ref().is_some_and(rejoins)
}

/// Whether `heal` should undo this fault. A former primary that is down stays as it is.
fn should_heal_fault(model: LabModel, fault: &Fault) -> bool {
    match fault {
        Fault::Rival(_) | Fault::AtRecoveryTarget(_) => false,
        Fault::Down(name) if model.pending_start_of(name).is_some() => false,
        Fault::Down(name) => model.primary.as_ref() == Some(name) || model.node(name).is_some_and(Node::is_standby),
        Fault::Link(_)
        | Fault::ArchiveFails(_)
        | Fault::SegmentLost(_)
        | Fault::Isolated(_)
        | Fault::CutOff(_)
        | Fault::Frozen(_)
        | Fault::Service(..)
        | Fault::ReplayPaused(_)
        | Fault::ReplayStopped(..) => true,
    }
}

/// The command that brings a node closer to streaming from the primary; None if it streams, or may still do so.
fn repair_command_for_node(
    model: LabModel,
    node: &Node,
    primary: &NodeName,
    ms_since_last_command: u64,
) -> Option<Command> {
    if model.rival_primaries().any(|rival| rival.name == node.name) {
        return Some(HandoverCommand::Fence(node.name.clone()).into());
    }

    // It was a primary, or an earlier rejoin failed.
    let has_other_history = !node.is_standby() || model.has_diverged_from(node, model.primary_node());
    let follows_primary = node.upstream.as_ref() == Some(primary);
    let is_stuck = follows_primary && ms_since_last_command >= STUCK_MS && !is_streaming(model, node);

    let command = if has_other_history || !node.is_running() || is_stuck {
        MemberCommand::Rejoin {
            node: node.name.clone(),
            method: None,
        }
    } else if follows_primary {
        return None;
    } else {
        MemberCommand::Follow {
            standby: node.name.clone(),
            upstream: primary.clone(),
        }
    };
    Some(command.into())
}

fn is_streaming(model: LabModel, node: &Node) -> bool {
    model.standby_status(node).link == LinkStatus::Connected(Stream::Streaming)
}

/// An error unless the lab is healthy in samples started after `since`: no fault, and every node responds and streams
/// on the primary's timeline.
pub fn check_healthy(model: LabModel, since: Stamp) -> Result<(), String> {
    if let Some(op) = model.shared.ops.values().next() {
        let what = op
            .command
            .as_ref()
            .map_or_else(|| "bring-up".to_owned(), ToString::to_string);
        return Err(format!("`{what}` has not finished"));
    }

    if !model.faults().is_empty() {
        return Err(format!("{} faults are active", model.faults().len()));
    }

    let primary = model.primary_node().ok_or("there is no primary")?;
    for node in &model.nodes {
        let name = &node.name;
        let sample = match &node.sample {
            Some(sample) if node.is_responding() => sample,
            _ => return Err(format!("{name} isn't responding")),
        };
        if node.sample_started_at().is_none_or(|started| started < since) {
            return Err(format!("{name} has not been sampled again yet"));
        }

        let timeline = primary.sample.as_ref().map(|sample| sample.timeline);
        let should_be_primary = *name == primary.name;
        match (sample.role, should_be_primary) {
            (Role::Primary, false) => return Err(format!("{name} is a primary too")),
            (Role::Standby, true) => return Err(format!("{name} is a standby, but should be the primary")),
            (Role::Standby, false) if !node.follows(&primary.name) => {
                return Err(format!("{name} isn't following {}", primary.name));
            }
            (Role::Standby, false) if !is_streaming(model, node) => {
                return Err(format!(
                    "{name} isn't streaming from {}: {}",
                    primary.name,
                    describe_link(model, node)
                ));
            }
            (Role::Standby, false) if Some(sample.timeline) != timeline => {
                return Err(format!(
                    "{name} is on timeline {}, not on {}'s timeline",
                    sample.timeline, primary.name
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

fn describe_link(model: LabModel, node: &Node) -> String {
    match model.standby_status(node).link {
        LinkStatus::Connected(state) => state.to_string(),
        LinkStatus::LastKnown { state, ms } => format!("last known as {state} {ms} ms ago"),
        LinkStatus::Disconnected => "disconnected".to_owned(),
        LinkStatus::Forked => "forked".to_owned(),
        LinkStatus::Unseen => "never seen".to_owned(),
    }
}

/// An error unless, in samples started after `since`, the lab is healthy, no write is in flight, and every standby has
/// replayed everything.
pub fn check_caught_up(model: LabModel, since: Stamp) -> Result<(), String> {
    check_healthy(model, since)?;
    let pending = model.ledger.counts().pending;
    if pending > 0 {
        return Err(format!("{pending} writes are still in flight"));
    }

    let statuses = model.replication_status();
    if let Some(status) = statuses.iter().find(|status| status.behind != Some(0)) {
        let bytes = status.behind.map_or("unknown".to_owned(), |bytes| bytes.to_string());
        return Err(format!("{} is {bytes} bytes behind", status.name));
    }
    Ok(())
}
