//! Tracks since when injected faults have kept the primary out of service: the start of a handover's downtime. Healed faults don't count.

use serde::{Deserialize, Serialize};

use crate::model::commands::Command;
use crate::model::failover::detector::FailoverCause;
use crate::model::failover::handover::Handover;
use crate::model::network::links::LinkEnd;
use crate::model::{Group, Model, ModelMut, Node, NodeName, Stamp};

/// Since when links of the primary are cut or refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokenLinks {
    /// The link to its clients.
    pub clients: Option<Stamp>,
    /// The links to all of its standbys.
    pub standbys: Option<Stamp>,
}

/// Updates since when faults last, and whether the writer is idle during a handover.
pub(in crate::model) fn update_downtime(model: &mut ModelMut) {
    let now = model.shared.now;
    let since = |before: Option<Stamp>, holds: bool| holds.then(|| before.unwrap_or(now));
    let (clients, standbys) = cut_from_clients_and_standbys(model.view());
    let broken = &mut model.broken_links;
    (broken.clients, broken.standbys) = (since(broken.clients, clients), since(broken.standbys, standbys));
    forget_past_faults(model);
    let is_idle = model.writer.plan.paused || model.writer.plan.clients == 0;
    if let Some(handover) = model.handovers.last_mut().filter(|h| is_idle && h.acked.is_none()) {
        handover.idle = true;
    }
}

/// Whether the primary is cut off from its clients, and from all of its standbys.
fn cut_from_clients_and_standbys(model: Model) -> (bool, bool) {
    // This runs at every message, and mostly no link is broken.
    let Some(primary) = model.primary.as_ref().filter(|_| !model.shared.links.is_healthy()) else {
        return (false, false);
    };
    let here = LinkEnd::from(primary.clone());
    let broken = |end: &LinkEnd| {
        model
            .shared
            .links
            .faults_in_both_directions(&here, end)
            .iter()
            .any(|lane| lane.cut || lane.refuse)
    };
    let standbys = model.standbys_able_to_stream(primary);
    let all = !standbys.is_empty() && standbys.into_iter().all(|n| broken(&LinkEnd::from(n)));
    (broken(&LinkEnd::Client), all)
}

/// A running node is healthy unless a command in progress stops it: its next fault starts a new downtime.
fn forget_past_faults(model: &mut ModelMut) {
    let mut at = std::mem::take(&mut model.fault_at);
    at.retain(|name, _| {
        let runs = model.node(name).is_none_or(Node::is_running);
        !runs
            || model
                .view()
                .active_commands()
                .any(|command| command.facts().node_taken_down() == Some(name))
    });
    model.fault_at = at;
}

/// Whether a command in progress may stop this node's processes, so that their exit is expected.
pub(in crate::model) fn ends(model: Model, command: &Command, node: &NodeName) -> bool {
    let replaced = |h: &Handover| {
        let its = model.shared.ops.get(&h.op).and_then(|op| op.command.as_ref());
        its == Some(command) && h.old.as_ref() == Some(node)
    };
    *command == Command::RESET
        || command.facts().may_terminate_node(node)
        || model.active_handover().is_some_and(replaced)
}

impl Group {
    /// When the fault began for which the primary is replaced, if it is one of the lab's own. A primary without standbys
    /// still serves its clients: that counts only if it is the reason, not if the primary died of something else later.
    pub(in crate::model) fn fault_start(&self, cause: FailoverCause) -> Option<Stamp> {
        let primary = self.primary_node()?;
        let BrokenLinks { clients, standbys } = self.broken_links;
        let out_of_service = self
            .fault_at
            .get(&primary.name)
            .copied()
            .into_iter()
            .chain(clients)
            .min();
        match cause {
            FailoverCause::Refused | FailoverCause::Silent => out_of_service,
            FailoverCause::CutOff => standbys,
            FailoverCause::Ordered => out_of_service.or(standbys.filter(|_| primary.is_running())),
        }
    }
}
