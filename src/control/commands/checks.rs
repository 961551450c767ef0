//! Checks that several families of commands share. Each error is a sentence that says why not, and what would help.

use replab_cluster::command::{Command, PrimaryEffect};
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::{Model, Node};
use replab_data::NodeName;
use replab_data::nodes::sample::{NodeState, Role};
use replab_data::terms::Stream;

use crate::commands::handler::ValidationResult;

pub(crate) fn require_node<'a>(model: Model<'a>, name: &NodeName) -> Result<&'a Node, String> {
    model.group.node(name).ok_or_else(|| {
        let names: Vec<&str> = model.nodes.iter().map(|n| n.name.as_str()).collect();
        format!("there is no node {name}; the nodes are {}", names.join(", "))
    })
}

pub(crate) fn require_nodes(model: Model, names: &[NodeName]) -> ValidationResult {
    for name in names {
        require_node(model, name)?;
    }
    Ok(())
}

pub(crate) fn require_unused_name(model: Model, name: &NodeName) -> ValidationResult {
    let being_created = model
        .active_commands()
        .any(|c| c.facts().creates.as_ref() == Some(name));
    if model.node(name).is_some() || being_created {
        Err(format!("node {name} already exists"))
    } else {
        Ok(())
    }
}

/// Fails for a restored copy.
pub(crate) fn require_member(model: Model, name: &NodeName) -> ValidationResult {
    if model.is_restored_copy(name) {
        return Err(format!(
            "{name} is a restored copy, not a member of the cluster; `remove {name}` removes it"
        ));
    }
    Ok(())
}

pub(crate) fn require_primary(primary: Option<&Node>) -> ValidationResult {
    let node = primary.ok_or("there is no primary; promote a standby first")?;
    match node.state {
        NodeState::Running => Ok(()),
        NodeState::Frozen => Err(format!("{0} is frozen; `thaw {0}` first", node.name)),
        NodeState::Exited(_) | NodeState::Created | NodeState::Unknown => {
            Err(format!("{0} is down; `start {0}`, or promote a standby", node.name))
        }
    }
}

/// Fails if the node is down or has not been started yet. Unlike [`require_running`], it accepts a node that is frozen
/// or whose state is unknown.
pub(crate) fn require_up(model: Model, name: &NodeName) -> ValidationResult {
    match require_node(model, name)?.state {
        NodeState::Exited(_) => Err(format!("{name} is already down")),
        NodeState::Created => Err(unknown_state_error(model, name)),
        NodeState::Running | NodeState::Frozen | NodeState::Unknown => Ok(()),
    }
}

pub(crate) fn require_running(model: Model, name: &NodeName) -> ValidationResult {
    match require_node(model, name)?.state {
        NodeState::Running => Ok(()),
        NodeState::Frozen => Err(format!("{name} is frozen; `thaw {name}` first")),
        NodeState::Exited(_) => Err(format!("{name} is down; `start {name}` first")),
        NodeState::Created | NodeState::Unknown => Err(unknown_state_error(model, name)),
    }
}

/// The error for a node that is neither known to run nor known to be down: it is being created, or can't be queried.
pub(crate) fn unknown_state_error(model: Model, name: &NodeName) -> String {
    require_no_pending_start(model, name)
        .err()
        .unwrap_or_else(|| format!("the state of {name} is not known yet"))
}

/// Fails while a command in progress creates, starts or rejoins this node.
pub(crate) fn require_no_pending_start(model: Model, name: &NodeName) -> ValidationResult {
    model
        .pending_start_of(name)
        .map_or(Ok(()), |already| Err(format!("`{already}` is in progress")))
}

pub(crate) fn require_down(model: Model, name: &NodeName) -> ValidationResult {
    match require_node(model, name)?.state {
        NodeState::Exited(_) | NodeState::Created => require_no_pending_start(model, name),
        NodeState::Frozen => Err(format!("{name} is frozen, not down; `thaw {name}`")),
        NodeState::Running | NodeState::Unknown => Err(format!("{name} is already running")),
    }
}

pub(crate) fn require_promotable(model: Model, name: &NodeName) -> ValidationResult {
    require_running(model, name)?;
    require_no_pending_start(model, name)?;
    require_no_rejoin(model)?;
    match require_node(model, name)?.role() {
        Some(Role::Primary) => Err(format!("{name} is already a primary")),
        Some(Role::Standby) => model.describe_pausing_shortfall(name).map_or(Ok(()), |why| {
            Err(format!(
                "{name} has stopped replaying ({why}): PostgreSQL can't promote it; `raise {name}` first"
            ))
        }),
        None => Err(format!("{name} has not responded yet")),
    }
}

/// Whether a standby streams from its upstream. Across a cut it doesn't, whatever the last sample says.
pub fn is_streaming(model: Model, node: &Node) -> bool {
    let cut = node
        .upstream
        .as_ref()
        .is_some_and(|up| model.is_link_cut(up, &node.name));
    node.is_running() && !cut && model.standby_status(node).link == LinkStatus::Connected(Stream::Streaming)
}

/// Fails while another command changes the primary or rejoins a node.
pub(crate) fn require_stable_topology(model: Model) -> ValidationResult {
    require_no_handover(model)?;
    require_no_rejoin(model)
}

/// Fails while a node rejoins: it needs the primary that it copies.
fn require_no_rejoin(model: Model) -> ValidationResult {
    require_none_in_progress(model, |c| c.facts().is_rejoin())
}

/// Fails while a command makes another node the primary.
pub(crate) fn require_no_handover(model: Model) -> ValidationResult {
    require_none_in_progress(model, |c| c.facts().primary_effect == PrimaryEffect::Changes)
}

/// Fails while another command changes subscriptions or writes rows that they carry: these run one at a time in the
/// whole lab.
pub(crate) fn require_idle_subscriptions(model: Model) -> ValidationResult {
    let mut in_progress = model
        .shared
        .ops
        .values()
        .filter(|op| !op.deferred)
        .filter_map(|op| op.command.as_ref());
    let busy = in_progress.find(|command| command.facts().uses_subscriptions);
    busy.map_or(Ok(()), |command| Err(format!("`{command}` is in progress")))
}

/// Fails while a command of this group that matches `predicate` is in progress.
pub(crate) fn require_none_in_progress(model: Model, predicate: impl Fn(&Command) -> bool) -> ValidationResult {
    model
        .active_commands()
        .find(|c| predicate(c))
        .map_or(Ok(()), |c| Err(format!("`{c}` is in progress")))
}
