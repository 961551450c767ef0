//! Which groups a message or a command concerns.

use crate::model::commands::requests::{self, Accepted};
use crate::model::commands::{Command, CommandFacts, CommandOrigin, CommandScope};
use crate::model::lab::groups::route_effects;
use crate::model::lab::messages::{Effect, Msg};
use crate::model::nodes::sample::Observation;
use crate::model::nodes::topology::GroupName;
use crate::model::{Group, Lab, ModelMut, NodeName, OpId};

/// The groups that a message concerns.
pub fn affected_groups(lab: &Lab, msg: &Msg) -> Vec<usize> {
    let of_node = |name: &NodeName| vec![lab.group_index_of_node(name).unwrap_or(0)];
    let of_op = |id: &OpId| vec![lab.shared.ops.get(id).map_or(0, |op| op.group)];
    match msg {
        Msg::Observed(Observation::Node(name, _))
        | Msg::Phase(Some(name), _)
        | Msg::Probed(name, _)
        | Msg::OtherSlots(name, _)
        | Msg::FirstAck(name) => of_node(name),
        Msg::SessionEnded(name, _) => lab
            .shared
            .sessions
            .get(name)
            .map_or(vec![0], |session| of_node(&session.node)),
        Msg::Reached(id, _) | Msg::Done(id, _) => of_op(id),
        Msg::Observed(Observation::Engine(_) | Observation::Traffic(_) | Observation::Disk(_))
        | Msg::Tick
        | Msg::Stalled(_) => (0..lab.group_count()).collect(),
        Msg::Open(_)
        | Msg::Watched(..)
        | Msg::Command(..)
        | Msg::Play(_)
        | Msg::Queried(..)
        | Msg::ShellOpened
        | Msg::Graded(..)
        | Msg::Shop(_)
        | Msg::Phase(None, _)
        | Msg::Observed(Observation::Relays(_) | Observation::Store(_))
        | Msg::Tried(_)
        | Msg::Wrote(_)
        | Msg::Pulse(_)
        | Msg::Reads(_)
        | Msg::Of(..) => vec![0],
    }
}

/// The groups that a command is for, and the command without the group's name. The error says what is missing.
fn target_groups<'a>(lab: &Lab, command: &'a Command) -> Result<(Vec<usize>, &'a Command), String> {
    let (group, command) = command.split_group();
    if let Some(name) = group {
        return lab
            .group_index_by_name(name)
            .map(|number| (vec![number], command))
            .ok_or_else(|| unknown_group_message(lab, name));
    }
    let facts = command.facts();
    let groups = match facts.scope {
        CommandScope::Lab => vec![0],
        CommandScope::EachGroup => (0..lab.group_count()).collect(),
        CommandScope::Group if lab.group_count() == 1 => vec![0],
        CommandScope::Group => vec![group_of_nodes(lab, &facts)?.ok_or_else(|| group_required_message(lab, command))?],
    };
    Ok((groups, command))
}

/// The group that has all these nodes; None if there are no nodes.
fn group_of_nodes(lab: &Lab, facts: &CommandFacts) -> Result<Option<usize>, String> {
    let mut found: Option<(usize, &NodeName)> = None;
    for name in &facts.names {
        let group = lab.group_index_of_node(name).ok_or_else(|| {
            let names: Vec<&str> = lab
                .groups
                .iter()
                .flat_map(Group::node_names)
                .map(NodeName::as_str)
                .collect();
            format!("there is no node {name}; the nodes are {}", names.join(", "))
        })?;
        match found {
            Some((other, first)) if other != group => {
                if facts.crosses_groups
                    && lab
                        .shared
                        .subscription_status
                        .iter()
                        .any(|subscription| subscription.uses_link_between(first, name))
                {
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

fn unknown_group_message(lab: &Lab, name: &GroupName) -> String {
    let names: Vec<&str> = lab.shared.group_names.iter().map(GroupName::as_str).collect();
    if names.is_empty() {
        return format!("this lab has one group, and it has no name: leave `{name}` out");
    }
    format!("there is no group {name}; the groups are {}", names.join(", "))
}

fn group_required_message(lab: &Lab, command: &Command) -> String {
    let word = command.group_preposition().unwrap_or("in");
    let choices: Vec<String> = lab
        .shared
        .group_names
        .iter()
        .map(|name| format!("`{command} {word} {name}`"))
        .collect();
    format!("in which group? {}", choices.join(" or "))
}

/// Starts a command; the error says why it is refused. It counts as started if at least one group accepts it.
pub fn request_command(lab: &mut Lab, command: Command, origin: CommandOrigin) -> Result<Accepted, String> {
    if let Some(parts) = command
        .expand_region_to_nodes(&lab.shared.regions)
        .filter(|parts| !parts.is_empty())
    {
        return combine_results(parts.into_iter().map(|part| request_command(lab, part, origin)));
    }
    start_in_groups(lab, &command, |model, command| {
        requests::start_or_defer_command(model, command, origin)
    })
}

/// Starts a lesson's command without validating it, for a dry run that knows too little about the cluster.
pub fn start_unchecked(lab: &mut Lab, command: &Command) -> Vec<Effect> {
    let accepted = start_in_groups(lab, command, |model, command| {
        requests::start_admitted_command(model, None, command, CommandOrigin::Script)
    });
    accepted.map(|(_, effects)| effects).unwrap_or_default()
}

fn start_in_groups(
    lab: &mut Lab,
    command: &Command,
    start: impl Fn(&mut ModelMut, Command) -> Result<Accepted, String>,
) -> Result<Accepted, String> {
    let (groups, command) = target_groups(lab, command)?;
    combine_results(groups.into_iter().map(|group| {
        let (ids, effects) = start(&mut lab.nth_mut(group), command.clone())?;
        Ok((ids, route_effects(group, effects)))
    }))
}

/// Combines the results of several groups: an error only if all refused.
fn combine_results(all: impl Iterator<Item = Result<Accepted, String>>) -> Result<Accepted, String> {
    let (started, refused): (Vec<_>, Vec<_>) = all.partition(Result::is_ok);
    match refused.into_iter().next_back() {
        Some(why) if started.is_empty() => why,
        _ => {
            let (ids, effects): (Vec<_>, Vec<_>) = started.into_iter().flatten().unzip();
            Ok((
                ids.into_iter().flatten().collect(),
                effects.into_iter().flatten().collect(),
            ))
        }
    }
}
