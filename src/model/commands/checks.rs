//! Checks that several families of commands share. Each error is a sentence that says why not, and what would help.

use crate::model::basics::terms::Stream;
use crate::model::commands::handler::Admission;
use crate::model::commands::{Command, Part};
use crate::model::nodes::sample::{NodeState, Role};
use crate::model::replication::status::Link;
use crate::model::{Model, Node, NodeName};

pub fn exists<'a>(model: Model<'a>, name: &NodeName) -> Result<&'a Node, String> {
    model.group.node(name).ok_or_else(|| {
        let names: Vec<&str> = model.nodes.iter().map(|n| n.name.as_str()).collect();
        format!("there is no node {name}; the nodes are {}", names.join(", "))
    })
}

pub fn all_exist(model: Model, names: &[NodeName]) -> Admission {
    names.iter().try_for_each(|name| exists(model, name).map(drop))
}

pub fn answers(primary: Option<&Node>) -> Admission {
    let node = primary.ok_or("there is no primary; promote a standby first")?;
    match node.state {
        NodeState::Running => Ok(()),
        NodeState::Frozen => Err(format!("{0} is frozen; `thaw {0}` first", node.name)),
        NodeState::Exited(_) | NodeState::Created | NodeState::Unknown => {
            Err(format!("{0} is down; `start {0}`, or promote a standby", node.name))
        }
    }
}

pub fn up(model: Model, name: &NodeName) -> Admission {
    match exists(model, name)?.state {
        NodeState::Exited(_) => Err(format!("{name} is already down")),
        NodeState::Created => Err(not_known(model, name)),
        NodeState::Running | NodeState::Frozen | NodeState::Unknown => Ok(()),
    }
}

pub fn running(model: Model, name: &NodeName) -> Admission {
    match exists(model, name)?.state {
        NodeState::Running => Ok(()),
        NodeState::Frozen => Err(format!("{name} is frozen; `thaw {name}` first")),
        NodeState::Exited(_) => Err(format!("{name} is down; `start {name}` first")),
        NodeState::Created | NodeState::Unknown => Err(not_known(model, name)),
    }
}

/// The error for a node that is neither known to run nor known to be down: it is being created, or can't be queried.
pub fn not_known(model: Model, name: &NodeName) -> String {
    not_returning(model, name).err().unwrap_or_else(|| format!("the state of {name} is not known yet"))
}

pub fn not_returning(model: Model, name: &NodeName) -> Admission {
    model.return_of(name).map_or(Ok(()), |already| Err(format!("`{already}` is in progress")))
}

pub fn down(model: Model, name: &NodeName) -> Admission {
    match exists(model, name)?.state {
        NodeState::Exited(_) | NodeState::Created => not_returning(model, name),
        NodeState::Frozen => Err(format!("{name} is frozen, not down; `thaw {name}`")),
        NodeState::Running | NodeState::Unknown => Err(format!("{name} is already running")),
    }
}

pub fn promotable(model: Model, name: &NodeName) -> Admission {
    running(model, name)?;
    not_returning(model, name)?;
    nobody_comes_back(model)?;
    match exists(model, name)?.role() {
        Some(Role::Primary) => Err(format!("{name} is already a primary")),
        Some(Role::Standby) => model.stopped_by(name).map_or(Ok(()), |why| {
            Err(format!("{name} has stopped replaying ({why}): PostgreSQL can't promote it; `raise {name}` first"))
        }),
        None => Err(format!("{name} has not answered yet")),
    }
}

/// Whether a standby streams from its upstream. Across a cut it doesn't, whatever the last sample says.
pub fn streams(model: Model, node: &Node) -> bool {
    let cut = node.upstream.as_ref().is_some_and(|up| model.is_cut(up, &node.name));
    node.runs() && !cut && model.rung(node).link == Link::Connected(Stream::Streaming)
}

/// Fails while another command changes the primary or rejoins a node.
pub fn nothing_else(model: Model) -> Admission {
    nobody_moves(model)?;
    nobody_comes_back(model)
}

/// Fails while a node rejoins: it needs the primary that it copies.
pub fn nobody_comes_back(model: Model) -> Admission {
    none_under_way(model, |c| c.facts().is_return())
}

/// Fails while a command makes another node the primary.
pub fn nobody_moves(model: Model) -> Admission {
    none_under_way(model, |c| c.facts().part == Part::Moves)
}

/// Fails while another command changes subscriptions or writes rows that they carry: these run one at a time in the whole lab.
pub fn subscriptions_are_free(model: Model) -> Admission {
    let mut under_way = model.shared.ops.values().filter(|op| !op.put_off).filter_map(|op| op.command.as_ref());
    let busy = under_way.find(|command| command.facts().shares);
    busy.map_or(Ok(()), |command| Err(format!("`{command}` is in progress")))
}

pub fn none_under_way(model: Model, what: impl Fn(&Command) -> bool) -> Admission {
    model.begun().find(|c| what(c)).map_or(Ok(()), |c| Err(format!("`{c}` is in progress")))
}
