//! Asks the lab's own validation whether it refuses a command, however the steps before it turn out.

use super::dry_run::{DryRun, set_replay_paused, set_role};
use crate::model::commands::admit::check_admission;
use crate::model::commands::{Command, CommandFacts, NodeScope};
use crate::model::network::links::{LinkEnd, LinkFaultKind, LinkSelector, Links};
use crate::model::nodes::sample::{NodeState, Role, SenderRow};
use crate::model::nodes::standby_settings::Shortfall;
use crate::model::{Lab, Node, NodeName};

/// One possible assignment of a dry run's unknowns.
struct Guess<'a> {
    primary: &'a NodeName,
    /// Of the unknown nodes that the command names. The others run: that allows the most.
    state: NodeState,
    /// Of the nodes whose role is unknown.
    role: Role,
    /// Whether all else went well: upstreams, links, streaming, replay and settings.
    is_healthy: bool,
}

/// Why the lab refuses the command, if no guess makes the lab admit it.
pub fn reason_if_certainly_refused(run: &DryRun, command: &Command) -> Option<String> {
    // Commands across groups are validated against subscription status, which only servers know. `flow` itself checks sessions.
    if run.lab.group_count() > 1
        || command.sql().is_some()
        || command.expand_region_to_nodes(&run.lab.shared.regions).is_some()
    {
        return None;
    }
    let facts = command.facts();
    let mut first = None;
    for primary in possible_primaries(run, &facts) {
        for state in [NodeState::Running, NodeState::Frozen, NodeState::Exited(None)] {
            for (role, is_healthy) in [Role::Standby, Role::Primary]
                .into_iter()
                .flat_map(|r| [(r, true), (r, false)])
            {
                let lab = lab_for_guess(
                    run,
                    &facts,
                    &Guess {
                        primary,
                        state: state.clone(),
                        role,
                        is_healthy,
                    },
                );
                first.get_or_insert(check_admission(lab.first_group(), command).err()?);
            }
        }
    }
    first
}

/// The nodes that may be the lab's primary, the model's own first.
fn possible_primaries<'a>(run: &'a DryRun, facts: &CommandFacts) -> Vec<&'a NodeName> {
    let group = &run.lab.groups[0];
    // While the lesson waited, the learner may have promoted a standby.
    let may_have_promoted = run.has_waited && facts.keeps_running_primary;
    let is_possible = |node: &&Node| {
        let is_open = !run.knows_primary || group.primary.as_ref() == Some(&node.name);
        (is_open && node.role() != Some(Role::Standby)) || (may_have_promoted && !facts.names.contains(&node.name))
    };
    let mut names: Vec<&NodeName> = group.members().filter(is_possible).map(|node| &node.name).collect();
    names.sort_by_key(|name| Some(*name) != group.primary.as_ref());
    if names.is_empty() {
        Vec::from_iter(&group.primary)
    } else {
        names
    }
}

/// The lab as it is if the guess is right. No file says whether a standby has lost its slot, or has too low a setting: only a fault-free
/// cluster, for a command that names no node, is assumed healthy.
fn lab_for_guess(run: &DryRun, facts: &CommandFacts, guess: &Guess<'_>) -> Lab {
    let is_healthy = guess.is_healthy || (facts.names.is_empty() && run.is_fault_free());
    let mut lab = run.lab.clone();
    let group = &mut lab.groups[0];
    group.primary = Some(guess.primary.clone());
    group.writer.plan.target.take_if(|_| group.writer.follows);
    let mut streams = Vec::new();
    for node in &mut group.nodes {
        if node.state == NodeState::Unknown {
            let is_possible = guess.state != NodeState::Frozen || run.ever_frozen.contains(&node.name);
            let is_guessed = is_possible && facts.names.contains(&node.name);
            node.state = if is_guessed {
                guess.state.clone()
            } else {
                NodeState::Running
            };
        }
        let is_primary = *guess.primary == node.name;
        set_role(
            node,
            if is_primary {
                Role::Primary
            } else {
                node.role().unwrap_or(guess.role)
            },
        );
        if run.unknown_replay.contains(&node.name) {
            set_replay_paused(node, !is_healthy);
        }
        // While the lesson waited, the learner may have repointed a standby.
        node.upstream
            .take_if(|_| run.has_waited && facts.observed_on == NodeScope::AllNodes);
        node.shortfall = (!is_healthy && facts.starts_node(&node.name)).then(Shortfall::default);
        if is_healthy && node.role() == Some(Role::Standby) {
            let upstream = node.upstream.get_or_insert_with(|| guess.primary.clone()).clone();
            streams.extend((node.state == NodeState::Running).then(|| (upstream, node.name.to_string())));
        }
    }
    for (upstream, name) in streams {
        let server = group.nodes.iter_mut().find(|node| node.name == upstream);
        if let Some(sample) = server.and_then(|node| node.sample.as_mut()) {
            sample.senders.push(SenderRow {
                name,
                state: "streaming".into(),
                ..SenderRow::default()
            });
        }
    }
    // Only commands about links are validated against their faults: a learner heals them in passing.
    if !(run.knows_links && facts.crosses_groups) {
        lab.shared.links = Links::default();
        // Any fault lets `heal` run, and this one hinders no other command.
        for name in group.node_names().filter(|_| !is_healthy) {
            lab.shared.links.inject(
                LinkSelector::Of(LinkEnd::Node(name.clone())).directed_pairs(group.node_names()),
                LinkFaultKind::Refuse,
            );
        }
    }
    lab
}
