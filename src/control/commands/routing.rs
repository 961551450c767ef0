//! Which groups a command is for.

use replab_cluster::command::{Command, CommandFacts, CommandOrigin, CommandScope};
use replab_cluster::effect::Effect;
use replab_cluster::state::cluster::route_effects;
use replab_cluster::{Cluster, Group, Model, ModelMut};
use replab_data::nodes::topology::GroupName;
use replab_data::{NodeName, OpId};

use crate::commands::admit::check_admission;
use crate::commands::requests::{self, Accepted};

/// The groups that a command is for, and the command without the group's name. The error says what is missing.
fn target_groups<'a>(cluster: &Cluster, command: &'a Command) -> Result<(Vec<usize>, &'a Command), String> {
    let (group, command) = command.split_group();
    if let Some(name) = group {
        let number = cluster
            .group_index_by_name(name)
            .ok_or_else(|| unknown_group_message(cluster, name))?;
        return Ok((vec![number], command));
    }

    let facts = command.facts();
    let groups = match facts.scope {
        CommandScope::Lab => vec![0],
        CommandScope::EachGroup => (0..cluster.group_count()).collect(),
        CommandScope::Group if cluster.group_count() == 1 => vec![0],
        CommandScope::Group => {
            vec![group_of_nodes(cluster, &facts)?.ok_or_else(|| group_required_message(cluster, command))?]
        }
    };
    Ok((groups, command))
}

/// The group that has all nodes that a command names; None if it names none.
fn group_of_nodes(cluster: &Cluster, facts: &CommandFacts) -> Result<Option<usize>, String> {
    let mut found: Option<(usize, &NodeName)> = None;
    for name in &facts.names {
        let group = cluster
            .group_index_of_node(name)
            .ok_or_else(|| unknown_node_message(cluster, name))?;
        match found {
            Some((other, first)) if other != group => {
                let mut subscriptions = cluster.shared.drawn_subscriptions();
                if facts.crosses_groups && subscriptions.any(|status| status.uses_link_between(first, name)) {
                    continue;
                }
                return Err(format!(
                    "{first} and {name} are in different groups, and nothing links them"
                ));
            }
            _ => found = Some((group, name)),
        }
    }

    Ok(found.map(|(group, _)| group))
}

fn unknown_node_message(cluster: &Cluster, name: &NodeName) -> String {
    let names: Vec<&str> = cluster
        .groups
        .iter()
        .flat_map(Group::node_names)
        .map(NodeName::as_str)
        .collect();
    format!("there is no node {name}; the nodes are {}", names.join(", "))
}

fn unknown_group_message(cluster: &Cluster, name: &GroupName) -> String {
    let names: Vec<&str> = cluster.shared.group_names.iter().map(GroupName::as_str).collect();
    if names.is_empty() {
        return format!("this lab has one group, and it has no name: leave `{name}` out");
    }
    format!("there is no group {name}; the groups are {}", names.join(", "))
}

fn group_required_message(cluster: &Cluster, command: &Command) -> String {
    let word = command.group_preposition().unwrap_or("in");
    let choices: Vec<String> = cluster
        .shared
        .group_names
        .iter()
        .map(|name| format!("`{command} {word} {name}`"))
        .collect();
    format!("in which group? {}", choices.join(" or "))
}

/// The number of the group that a command names, by itself or through its nodes. None if it names no group of this lab.
pub fn group_named_by(cluster: &Cluster, command: &Command) -> Option<usize> {
    match command.split_group() {
        (Some(name), _) => cluster.group_index_by_name(name),
        (None, command) => group_of_nodes(cluster, &command.facts()).ok()?,
    }
}

/// Whether a group that the command is for would accept it now.
pub fn would_accept(cluster: &Cluster, command: &Command) -> bool {
    target_groups(cluster, command).is_ok_and(|(groups, command)| {
        groups
            .into_iter()
            .any(|group| check_admission(cluster.group_at(group), command).is_ok())
    })
}

/// The commands that a command for a whole region stands for.
fn commands_for_nodes(cluster: &Cluster, command: &Command) -> Option<Vec<Command>> {
    command
        .expand_region_to_nodes(&cluster.shared.regions)
        .filter(|parts| !parts.is_empty())
}

/// Why `primary` names no node in a lab with several groups.
pub const SEVERAL_PRIMARIES: &str = "this lab has several primaries, so write a node's own name instead of `primary`";

/// The command with the current primary's name instead of `primary`. An open session stays on its node.
pub fn resolve_primary(model: Model, command: &Command) -> Result<Command, String> {
    if !command.has_primary_alias() {
        return Ok(command.clone());
    }
    if model.shared.group_names.len() > 1 {
        return Err(SEVERAL_PRIMARIES.to_owned());
    }

    let session = command
        .sql()
        .and_then(|sql| model.shared.sessions.get(sql.session.as_ref()?));
    let node = match session {
        Some(session) if session.is_open() => &session.node,
        _ => model.group.primary.as_ref().ok_or("there is no primary")?,
    };
    Ok(command.on_primary(node))
}

/// Fails if the command is for no group of this lab.
pub fn require_target(cluster: &Cluster, command: &Command) -> Result<(), String> {
    match commands_for_nodes(cluster, command) {
        Some(_) => Ok(()),
        None => target_groups(cluster, command).map(drop),
    }
}

/// Starts a command; the error says why it is refused. It counts as started if at least one group accepts it.
pub fn request_command(cluster: &mut Cluster, command: Command, origin: CommandOrigin) -> Result<Accepted, String> {
    if let Some(parts) = commands_for_nodes(cluster, &command) {
        let first_entry = cluster.shared.journal.total_entries_written();
        let accepted = combine_results(parts.into_iter().map(|part| request_command(cluster, part, origin)));
        cluster.shared.journal.mark_as_parts(first_entry, &command);
        return accepted;
    }
    start_in_groups(cluster, &command, |model, command| {
        requests::start_or_defer_command(model, command, origin)
    })
}

/// Starts a lesson's command without validating it, for a dry run that knows too little about the cluster.
pub fn start_unchecked(cluster: &mut Cluster, command: &Command) -> Vec<Effect> {
    let accepted = start_in_groups(cluster, command, |model, command| {
        requests::start_admitted_command(model, OpId(model.shared.next_op), command, CommandOrigin::Script)
    });
    accepted.map_or_default(|(_, effects)| effects)
}

fn start_in_groups(
    cluster: &mut Cluster,
    command: &Command,
    start: impl Fn(&mut ModelMut, Command) -> Result<Accepted, String>,
) -> Result<Accepted, String> {
    let (groups, command) = target_groups(cluster, command)?;
    combine_results(groups.into_iter().map(|group| {
        let (ids, effects) = start(&mut cluster.nth_mut(group), command.clone())?;
        Ok((ids, route_effects(group, effects)))
    }))
}

/// Combines the results of several groups. It is an error, the last one, only if all refused.
fn combine_results(all: impl Iterator<Item = Result<Accepted, String>>) -> Result<Accepted, String> {
    let mut all_ids = Vec::new();
    let mut all_effects = Vec::new();
    let mut any_started = false;
    let mut last_refusal = None;
    for result in all {
        match result {
            Ok((ids, effects)) => {
                any_started = true;
                all_ids.extend(ids);
                all_effects.extend(effects);
            }
            Err(why) => last_refusal = Some(why),
        }
    }

    match last_refusal {
        Some(why) if !any_started => Err(why),
        _ => Ok((all_ids, all_effects)),
    }
}
