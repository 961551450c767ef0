//! Starts and exits of servers. An exit that no command asked for is reported as unexpected, unless the server's log
//! shows a shutdown request.

use replab_data::nodes::sample::NodeState;
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::failover::downtime;
use crate::journal::EntryKind;
use crate::{LabStage, Model, ModelMut};

/// A server's last log lines may arrive this long after its exit.
const LOG_DELAY_MS: u64 = 1_500;

/// An exit that no command asked for, until the journal has reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnaskedExit {
    at: Stamp,
    /// None for a server that was started in a shell: only its parent gets its exit code.
    code: Option<i64>,
}

/// Records a node's new state, and reports it unless a command will.
pub fn on_state_change(model: &mut ModelMut, name: &NodeName, state: NodeState) {
    let now = model.shared.now;
    let is_asked = model
        .view()
        .active_commands()
        .any(|c| downtime::may_stop_node(model.view(), c, name));
    let is_test = model.shared.lesson.is_restarting_for_test;
    if is_test {
        model.heartbeat_since = now;
    }
    let should_report = model.shared.stage == LabStage::Live && !is_asked && !is_test;
    let has_shells = may_have_shells(model.view());

    let Some(node) = model.node_mut(name) else { return };
    if std::mem::discriminant(&node.state) == std::mem::discriminant(&state) {
        return;
    }

    let was_down = node.is_down() || node.state == NodeState::Created;
    node.state = state;
    node.state_since = now;
    if node.is_down() {
        node.errors.on_exit();
    }
    if !should_report {
        if node.is_down() {
            node.errors.mark_exit_reported();
        }
        return;
    }

    if let NodeState::Exited(code) = node.state {
        node.reported.exit = Some(UnaskedExit { at: now, code });
        report_exits(model);
    } else if node.is_running() && was_down && has_shells {
        model.heartbeat_since = now;
        report_exit(model, name, true);
        let text = if model.patroni.is_some() {
            format!("PostgreSQL on {name} has started")
        } else {
            format!("{name} was started by hand")
        };
        model.log(EntryKind::Started(name.clone()), Tone::Good, text);
    }
}

/// Whether the user may have started or stopped servers in a shell. False in recordings of versions without shells,
/// whose samples have no setup.
fn may_have_shells(model: Model) -> bool {
    model.nodes.iter().any(|node| node.setup().is_some())
}

/// Reports each exit whose cause is known by now, or whose log lines are overdue.
pub fn report_exits(model: &mut ModelMut) {
    let exited = model.nodes.iter().filter(|node| node.reported.exit.is_some());
    let names: Vec<NodeName> = exited.map(|node| node.name.clone()).collect();
    for name in names {
        report_exit(model, &name, false);
    }
}

/// Reports a node's exit, unless its log may still explain it. If the server runs again (`is_back`), the report doesn't
/// wait for the log. `diagnosis::journal` adds the error that has ended a server.
fn report_exit(model: &mut ModelMut, name: &NodeName, is_back: bool) {
    let now = model.shared.now;
    let has_shells = may_have_shells(model.view());
    let has_patroni = model.patroni.is_some();
    let Some(node) = model.node_mut(name) else { return };
    let Some(exit) = node.reported.exit else { return };

    let (error, request) = node.errors.unreported_end();
    let may_be_asked = has_shells && exit.code.is_none_or(|code| code == 0) && error.is_none();
    let is_at_target = error.is_some_and(|error| error.message() == "shutdown at recovery target");
    let (tone, text) = match request {
        _ if is_at_target => (
            Tone::Warn,
            format!("{name} has shut down at its recovery target, and will do so again at every start"),
        ),
        _ if !may_be_asked => {
            let how = exit.code.map_or(String::new(), |code| format!(" (exit code {code})"));
            (Tone::Bad, format!("{name} went down unexpectedly{how}"))
        }
        // Patroni or a user may have asked for it. The journal quotes Patroni's reasons.
        Some(request) if has_patroni => (
            Tone::Warn,
            format!("PostgreSQL on {name} has shut down, in {} mode", request.mode),
        ),
        Some(request) if request.mode == "immediate" => (
            Tone::Warn,
            format!("{name} was shut down by hand, in immediate mode: its next start will recover from WAL"),
        ),
        Some(_) => (Tone::Warn, format!("{name} was shut down cleanly, by hand")),
        None if is_back => (Tone::Warn, format!("{name} was down for a moment")),
        None if now.ms_since(exit.at) < LOG_DELAY_MS => return,
        None if exit.code.is_some() => (Tone::Warn, format!("{name} has shut down; its log may say why")),
        None => (Tone::Bad, format!("{name} went down unexpectedly")),
    };

    node.reported.exit = None;
    node.errors.mark_exit_reported();
    model.log(EntryKind::Exited(name.clone()), tone, text);
}
