//! Tracks since when injected faults have kept the primary out of service: the start of a handover's downtime. Healed
//! faults don't count.

use replab_data::network::links::{DirectionFaults, LinkEnd};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::failover::detector::FailoverCause;
use crate::failover::handover::Handover;
use crate::{Group, Model, ModelMut, Node};

/// Since when links of the primary are cut or refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokenLinks {
    /// The link to its clients.
    clients: Option<Stamp>,
    /// The links to all of its standbys.
    standbys: Option<Stamp>,
}

/// Updates since when faults last, and whether the writer is idle during a handover.
pub fn update_downtime(model: &mut ModelMut) {
    let now = model.shared.now;
    let (is_cut_from_clients, is_cut_from_standbys) = cut_from_clients_and_standbys(model.view());
    let broken = &mut model.broken_links;
    broken.clients = is_cut_from_clients.then_some(broken.clients.unwrap_or(now));
    broken.standbys = is_cut_from_standbys.then_some(broken.standbys.unwrap_or(now));
    forget_past_faults(model);

    let is_idle = model.writer.plan.paused || model.writer.plan.clients == 0;
    if is_idle
        && let Some(handover) = model.handovers.last_mut()
        && handover.acked.is_none()
    {
        handover.idle = true;
    }
}

/// Whether the primary is cut off from its clients, and from all of its standbys.
fn cut_from_clients_and_standbys(model: Model) -> (bool, bool) {
    // This runs at every message, and mostly no link is broken.
    if model.shared.links.is_healthy() {
        return (false, false);
    }
    let Some(primary) = &model.primary else {
        return (false, false);
    };

    let primary_end = LinkEnd::from(primary.clone());
    let is_broken = |end: &LinkEnd| {
        let directions = model.shared.links.faults_in_both_directions(&primary_end, end);
        directions.iter().any(DirectionFaults::blocks)
    };
    let standbys = model.standbys_able_to_stream(primary);
    let are_all_broken = !standbys.is_empty() && standbys.into_iter().all(|n| is_broken(&LinkEnd::from(n)));
    (is_broken(&LinkEnd::Client), are_all_broken)
}

/// A running node is healthy unless a command in progress stops it: its next fault starts a new downtime.
fn forget_past_faults(model: &mut ModelMut) {
    let mut fault_at = std::mem::take(&mut model.fault_at);
    fault_at.retain(|name, _| {
        let runs = model.node(name).is_none_or(Node::is_running);
        let takes_it_down = |command: &Command| command.facts().node_taken_down() == Some(name);
        !runs || model.view().active_commands().any(takes_it_down)
    });
    model.fault_at = fault_at;
}

/// Whether a command in progress may stop this node's processes, so that their exit is expected.
pub(crate) fn may_stop_node(model: Model, command: &Command, node: &NodeName) -> bool {
    let replaced = |h: &Handover| {
        let handover_command = model.shared.ops.get(&h.op).and_then(|op| op.command.as_ref());
        handover_command == Some(command) && h.old.as_ref() == Some(node)
    };
    *command == Command::RESET
        || command.facts().may_terminate_node(node)
        || model.active_handover().is_some_and(replaced)
}

impl Group {
    /// When the fault began for which the primary is replaced, if the lab injected it. A primary that is cut off from
    /// its standbys still serves its clients. So that fault counts only if it causes the failover, not if the primary
    /// died of something else later.
    pub(crate) fn fault_start(&self, cause: FailoverCause) -> Option<Stamp> {
        let primary = self.primary_node()?;
        let BrokenLinks { clients, standbys } = self.broken_links;
        let taken_down_at = self.fault_at.get(&primary.name).copied();
        let out_of_service = [taken_down_at, clients].into_iter().flatten().min();

        match cause {
            FailoverCause::CutOff => standbys,
            FailoverCause::Ordered if primary.is_running() => out_of_service.or(standbys),
            FailoverCause::Refused
            | FailoverCause::Silent
            | FailoverCause::Ordered
            | FailoverCause::LeaseExpired
            | FailoverCause::LeaseSkipped
            | FailoverCause::KeyReleased => out_of_service,
        }
    }
}
