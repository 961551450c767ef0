//! Asks the lab's own validation whether it refuses a command, however the steps before it turn out.

use replab_cluster::command::{Command, CommandFacts, NodeScope};
use replab_cluster::{Cluster, Node};
use replab_control::commands::admit::check_admission;
use replab_control::commands::patroni::managed::why_patroni_refuses;
use replab_data::NodeName;
use replab_data::network::links::{LinkEnd, LinkFaultKind, LinkSelector, Links};
use replab_data::nodes::sample::{NodeState, Role, SenderRow};
use replab_data::nodes::standby_settings::Shortfall;
use replab_lab::Lab;

use super::dry_run::{DryRun, set_replay_paused, set_role};

/// One possible assignment of a dry run's unknowns.
struct Guess<'a> {
    primary: &'a NodeName,
    /// The state of the unknown nodes that the command names. Other unknown nodes run, which admits the most commands.
    state: NodeState,
    /// The role of the nodes whose role is unknown.
    role: Role,
    /// Whether all else went well: upstreams, links, streaming, replay and settings.
    is_healthy: bool,
}

/// Why the lab refuses the command, if no guess makes the lab admit it.
pub(super) fn reason_if_certainly_refused(run: &DryRun, command: &Command) -> Option<String> {
    // Patroni stops, starts and promotes servers at any time.
    if run.is_under_patroni() {
        return why_patroni_refuses(command);
    }
    let command = &run.resolve_primary(command)?;

    // Commands across groups are validated against subscription status, which only servers know. `flow` itself checks
    // sessions.
    if run.lab.group_count() > 1
        || command.sql().is_some()
        || command.expand_region_to_nodes(&run.lab.shared.regions).is_some()
    {
        return None;
    }

    let facts = command.facts();
    let mut first_reason = None;
    for primary in possible_primaries(run, &facts) {
        for state in [NodeState::Running, NodeState::Frozen, NodeState::Exited(None)] {
            for role in [Role::Standby, Role::Primary] {
                for is_healthy in [true, false] {
                    let guess = Guess {
                        primary,
                        state: state.clone(),
                        role,
                        is_healthy,
                    };
                    let lab = lab_for_guess(run, &facts, &guess);

                    let Err(reason) = check_admission(lab.first_group().state(), command) else {
                        return None;
                    };
                    first_reason.get_or_insert(reason);
                }
            }
        }
    }
    first_reason
}

/// The nodes that may be the lab's primary, the model's own first.
fn possible_primaries<'a>(run: &'a DryRun, facts: &CommandFacts) -> Vec<&'a NodeName> {
    let group = &run.lab.groups[0];
    // While the lesson waited, the learner may have promoted a standby.
    let may_have_promoted = run.has_waited && facts.keeps_running_primary;
    let is_possible = |node: &&Node| {
        let is_candidate = !run.knows_primary || group.primary.as_ref() == Some(&node.name);
        (is_candidate && node.role() != Some(Role::Standby)) || (may_have_promoted && !facts.names.contains(&node.name))
    };

    let mut names: Vec<&NodeName> = group.members().filter(is_possible).map(|node| &node.name).collect();
    names.sort_by_key(|name| Some(*name) != group.primary.as_ref());
    if names.is_empty() {
        Vec::from_iter(&group.primary)
    } else {
        names
    }
}

/// The lab as it is if the guess is right. A lesson's file doesn't say whether a standby has lost its slot or has too
/// low a setting, so both cases are guessed. Only a fault-free cluster, for a command that names no node, is always
/// taken as healthy.
fn lab_for_guess(run: &DryRun, facts: &CommandFacts, guess: &Guess<'_>) -> Lab {
    let is_healthy = guess.is_healthy || (facts.names.is_empty() && run.is_fault_free());
    let mut lab = run.lab.clone();
    let Cluster { shared, groups } = &mut *lab;
    let group = &mut groups[0];
    group.primary = Some(guess.primary.clone());
    if group.writer.follows {
        group.writer.plan.target = None;
    }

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

        let role = if *guess.primary == node.name {
            Role::Primary
        } else {
            node.role().unwrap_or(guess.role)
        };
        set_role(node, role);
        if run.unknown_replay.contains(&node.name) {
            set_replay_paused(node, !is_healthy);
        }

        // While the lesson waited, the learner may have repointed a standby.
        if run.has_waited && facts.observed_on == NodeScope::AllNodes {
            node.upstream = None;
        }

        node.shortfall = (!is_healthy && facts.starts_node(&node.name)).then(Shortfall::default);
        if is_healthy && node.role() == Some(Role::Standby) {
            let upstream = node.upstream.get_or_insert_with(|| guess.primary.clone()).clone();
            if node.state == NodeState::Running {
                streams.push((upstream, node.name.to_string()));
            }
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

    // Only commands about links are validated against the links' faults, because a learner may have healed them.
    if !(run.knows_links && facts.crosses_groups) {
        shared.links = Links::default();
        if !is_healthy {
            // Any fault lets `heal` run, and this one hinders no other command.
            for name in group.node_names() {
                let pairs = LinkSelector::Of(LinkEnd::Node(name.clone())).directed_pairs(group.node_names());
                shared.links.inject(pairs, LinkFaultKind::Refuse);
            }
        }
    }
    lab
}
