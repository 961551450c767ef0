//! Which faults were in force, from when to when.

use replab_data::patroni::Service;
use replab_data::terms::WalStatus;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::{Fault, LabStage, Model, ModelMut};

/// Spans kept; a chaos run has hundreds.
const MAX_SPANS: usize = 10_000;

/// A fault, and how long it lasted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultSpan {
    /// Its kind in a word: cut, frozen, down and so on (docs/reference/report-format.md lists them).
    pub kind: String,
    /// The fault in words, with the names of nodes.
    pub what: String,
    /// When it started.
    pub from: Stamp,
    /// When it ended; None while it lasts.
    pub to: Option<Stamp>,
}

/// Records which faults have started or ended since the last call.
pub fn record_faults(model: &mut ModelMut) {
    if model.shared.stage != LabStage::Live {
        return;
    }

    // What `reset` does to nodes is not a fault.
    let active = if model.shared.is_resetting() {
        Vec::new()
    } else {
        active_fault_kinds_and_texts(model.view())
    };

    let at = model.shared.now;
    for span in model.fault_log.iter_mut().filter(|s| s.to.is_none()) {
        if !active.iter().any(|(_, what)| *what == span.what) {
            span.to = Some(at);
        }
    }

    for (kind, what) in active {
        if !model.fault_log.iter().any(|s| s.to.is_none() && s.what == what) {
            model.fault_log.push(FaultSpan {
                kind: kind.to_owned(),
                what,
                from: at,
                to: None,
            });
        }
    }

    let over = model.fault_log.len().saturating_sub(MAX_SPANS);
    model.fault_log.drain(..over);
}

/// Logs a server process that died and ended all sessions: that fault is over at once.
pub fn record_crash(model: &mut ModelMut, node: &NodeName) {
    let at = model.shared.now;
    let what = format!("a process of {node} died");
    model.fault_log.push(FaultSpan {
        kind: "crash".to_owned(),
        what,
        from: at,
        to: Some(at),
    });
}

/// The faults that `heal` knows, and those that it can't repair.
fn active_fault_kinds_and_texts(model: Model) -> Vec<(&'static str, String)> {
    let mut faults = model.faults();
    if model.patroni.is_some() {
        // These are only steps of a command that kills a whole node, or of Patroni's failover.
        faults.retain(|fault| {
            let is_promotion = matches!(fault, Fault::Rival(_)) && model.seen_promotion.is_some();
            let is_part_of_command = matches!(fault, Fault::Service(Service::Patroni(name), _)
                if model.active_commands().any(|command| command.facts().node_taken_down() == Some(name)));
            !is_promotion && !is_part_of_command
        });
    }

    let mut active: Vec<_> = faults
        .iter()
        .map(|fault| (fault_kind_name(fault), fault.describe()))
        .collect();
    if model.shared.engine_down.is_some() {
        active.push(("engine-lost", "the engine isn't responding".to_owned()));
    }

    for node in &model.nodes {
        let Some(sample) = &node.sample else { continue };
        let on = &node.name;
        for slot in &sample.slots {
            if slot.wal_status == Some(WalStatus::Lost) {
                active.push(("slot-lost", format!("slot {} on {on} is lost", slot.name)));
            }
        }
    }
    active
}

fn fault_kind_name(fault: &Fault) -> &'static str {
    match fault {
        Fault::Link(fault) => fault.kind.link_state_name(),
        Fault::Isolated(_) => "isolated",
        Fault::CutOff(_) => "region-cut",
        Fault::Frozen(_) => "frozen",
        Fault::Down(_) => "down",
        Fault::ReplayPaused(_) => "replay-paused",
        Fault::ReplayStopped(..) => "replay-stopped",
        Fault::AtRecoveryTarget(_) => "recovery-target",
        Fault::Rival(_) => "second-primary",
        Fault::ArchiveFails(_) => "archive-fails",
        Fault::SegmentLost(_) => "segment-lost",
        Fault::Service(Service::Patroni(_), _) => "patroni",
        Fault::Service(Service::Etcd(_), _) => "etcd",
    }
}
