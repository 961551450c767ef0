//! Members of the cluster: a standby follows another server, rejoins, is added or removed.

use serde::{Deserialize, Serialize};

use crate::model::basics::text::{count_with_noun, singular_or_plural};
use crate::model::commands::action::Action;
use crate::model::commands::checks::{
    is_streaming, require_member, require_no_handover, require_node, require_not_rejoining, require_primary,
    require_running, require_unused_name,
};
use crate::model::commands::facts::{CommandFacts, NodeScope, PrimaryEffect, ProcessEffect};
use crate::model::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::model::commands::syntax::spellings;
use crate::model::commands::{Command, CommandOrigin};
use crate::model::failover::lineage::{Rejoined, RejoinedBy};
use crate::model::failover::promotion;
use crate::model::lab::journal::{Actor, Tone};
use crate::model::lab::messages::{Effect, OpOutput};
use crate::model::nodes::roles;
use crate::model::nodes::sample::{NodeState, Role};
use crate::model::work::ledger::{WriteIds, count, format_first_ids, ids_intersection, ids_union};
use crate::model::{Model, ModelMut, Node, NodeName, Op, OpId, Stamp};

/// How a node that has left the cluster's history rejoins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RejoinMethod {
    /// By pg_rewind, and not otherwise.
    Rewind,
    /// By a fresh base backup.
    Rebuild,
}

/// A command about members and their upstreams.
#[derive(Clone, Debug, PartialEq)]
pub enum MemberCommand {
    Follow {
        standby: NodeName,
        upstream: NodeName,
    },
    FollowAll(NodeName),
    Rejoin {
        node: NodeName,
        method: Option<RejoinMethod>,
    },
    Add {
        name: NodeName,
        from: Option<NodeName>,
    },
    AddFresh(NodeName),
    AddEmpty(NodeName),
    Remove(NodeName),
}

use MemberCommand as C;

spellings! {
    MemberCommand;
    "follow" "STANDBY NODE | all NODE" "repoint a standby to another upstream, or every node that can":
        ["all" node] => FollowAll(node);
        [standby upstream] => Follow { standby, upstream };
    "rejoin" "NODE [rewind | rebuild]" "rejoin a node as a standby: count its stranded rows, then run pg_rewind or else pg_basebackup":
        [node] => Rejoin { node, method: None };
        [node "rewind"] => Rejoin { node, method: Some(RejoinMethod::Rewind) };
        [node "rebuild"] => Rejoin { node, method: Some(RejoinMethod::Rebuild) };
    "add" "NAME [from NODE] | NAME fresh | NAME empty" "a new standby by pg_basebackup, a separately initialised server, or an empty data directory to fill in a shell":
        [name] => Add { name, from: None };
        [name "from" from] => Add { name, from: Some(from) };
        [name "fresh"] => AddFresh(name);
        [name "empty"] => AddEmpty(name);
    "remove" "NODE" "remove a node and all its data":
        [node] => Remove(node);
}

impl C {
    pub(super) fn facts(&self) -> CommandFacts {
        match self {
            Self::Follow { standby, upstream } => CommandFacts {
                validated_against: NodeScope::Named,
                observed_on: NodeScope::Named,
                repoints: true,
                ..CommandFacts::naming_nodes(&[standby, upstream])
            },
            Self::FollowAll(n) => CommandFacts {
                repoints: true,
                validated_against: NodeScope::AllNodes,
                observed_on: NodeScope::AllNodes,
                ..CommandFacts::naming_nodes(&[n])
            },
            Self::Rejoin { node, .. } => CommandFacts {
                primary_effect: PrimaryEffect::Uncertain,
                needs_confirmation: true,
                keeps_running_primary: true,
                validated_against: NodeScope::TargetAndUpstream,
                observed_on: NodeScope::TargetAndPrimary,
                ..CommandFacts::with_process_effect(ProcessEffect::IsCopied, node)
            },
            Self::Add { name, from } => CommandFacts {
                names: Vec::from_iter(from.clone()),
                creates: Some(name.clone()),
                observed_on: NodeScope::TargetAndUpstream,
                repoints: true,
                ..CommandFacts::with_process_effect(ProcessEffect::IsCopied, name)
            },
            Self::AddFresh(name) | Self::AddEmpty(name) => CommandFacts {
                names: Vec::new(),
                creates: Some(name.clone()),
                ..CommandFacts::with_process_effect(ProcessEffect::Starts, name)
            },
            Self::Remove(n) => CommandFacts {
                needs_confirmation: true,
                ..CommandFacts::with_process_effect(ProcessEffect::IsRemoved, n)
            },
        }
    }
}

impl CommandHandler for C {
    fn validate(&self, model: Model) -> ValidationResult {
        if !matches!(self, Self::Remove(_)) {
            self.facts()
                .names
                .iter()
                .try_for_each(|name| require_member(model, name))?;
        }
        match self {
            Self::Follow { standby, upstream } => validate_follow(model, standby, upstream),
            Self::FollowAll(upstream) => validate_follow_all(model, upstream),
            Self::Rejoin { node, method } => validate_rejoin(model, node, *method),
            Self::Add { name, from } => validate_add(model, name, from.as_ref()),
            Self::AddFresh(name) | Self::AddEmpty(name) => require_unused_name(model, name),
            Self::Remove(n) => validate_remove(model, n),
        }
    }

    fn confirmation_warning(&self, model: Model) -> String {
        match self {
            Self::Rejoin { node, .. } => format!(
                "{}{node} becomes a standby. The lab counts the writer's rows that only {node} has, where they can be read. Then everything that \
                 only {node} has is discarded. This can't be undone.",
                old_and_replacement_primary(model).map_or(String::new(), |(old, new)| format!(
                    "{old} is down: {new} becomes the lab's primary. "
                ))
            ),
            Self::Remove(n) => format!("{n} is removed with all its data. This can't be undone."),
            Self::Follow { .. } | Self::FollowAll(_) | Self::Add { .. } | Self::AddFresh(_) | Self::AddEmpty(_) => {
                String::new()
            }
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let primary = || model.primary.clone().ok_or("there is no primary");
        Ok(Started::Work(match self.clone() {
            Self::Follow { standby, upstream } => Action::Follow { standby, upstream },
            Self::FollowAll(upstream) => Action::FollowAll {
                standbys: standbys_to_repoint(model.view(), &upstream),
                upstream,
            },
            Self::Rejoin { node, method } => {
                let source = primary_to_follow(model.view())
                    .map(|n| n.name.clone())
                    .ok_or("there is no primary")?;
                Action::Rejoin {
                    histories: model.history_pair(&node, &source),
                    clients: model.client_id_range(),
                    node,
                    source,
                    method,
                }
            }
            Self::Add { name, from } => Action::Add {
                name,
                upstream: from.map_or_else(primary, Ok)?,
            },
            Self::AddFresh(name) => Action::AddFresh(name),
            Self::AddEmpty(name) => Action::AddEmpty(name),
            Self::Remove(node) => Action::Remove {
                upstream: model.node(&node).and_then(|n| n.upstream.clone()),
                node,
            },
        }))
    }

    fn prepare_operation(&self, model: &mut ModelMut, _: OpId, op: &mut Op) -> Vec<Effect> {
        match self {
            Self::FollowAll(upstream) => op.targets = standbys_to_repoint(model.view(), upstream),
            Self::Rejoin { node, .. } => {
                let effects = adopt_running_primary(model);
                warn_of_timeline_id_clash(model, node);
                return effects;
            }
            Self::Add { name, from } => add_node_to_model(model, name, from.clone().or_else(|| model.primary.clone())),
            Self::AddFresh(name) | Self::AddEmpty(name) => add_node_to_model(model, name, None),
            Self::Follow { .. } | Self::Remove(_) => {}
        }
        Vec::new()
    }

    fn on_failure(&self, model: &mut ModelMut) {
        if let Self::Add { name, .. } | Self::AddFresh(name) | Self::AddEmpty(name) = self {
            model.nodes.retain(|n| n.name != *name || n.sample.is_some());
        }
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        match self {
            Self::Follow { standby, upstream } => roles::set_upstream(model, standby, Some(upstream)),
            Self::FollowAll(upstream) => on_followed_all(model, upstream, ended.outcome, ended.op),
            Self::Rejoin { node, .. } => on_rejoined(model, node, ended.outcome),
            Self::Add { name, .. } | Self::AddFresh(name) => {
                model.set_node_state(name, NodeState::Running);
                if let Some(node) = model.node_mut(name) {
                    node.phase = None;
                }
            }
            Self::AddEmpty(_) => {}
            Self::Remove(n) => return on_removed(model, n),
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        match (self, ended.outcome) {
            (Self::Follow { standby, upstream }, _) => (Tone::Plain, format!("repointed {standby} to {upstream}")),
            (Self::FollowAll(upstream), OpOutput::Followed { missed }) if !missed.is_empty() => {
                let list: Vec<String> = missed.iter().map(|(n, why)| format!("{n} ({why})")).collect();
                (
                    Tone::Warn,
                    format!("repointed all standbys to {upstream} except {}", list.join(", ")),
                )
            }
            (Self::FollowAll(upstream), _) => (Tone::Plain, format!("repointed all eligible standbys to {upstream}")),
            (Self::Rejoin { node, .. }, OpOutput::Rejoined(how)) => describe_rejoin(model, node, how, ended.op.since),
            (Self::Rejoin { .. }, _) => (Tone::Plain, format!("{self}: done")),
            (Self::Add { name, .. }, _) => (Tone::Good, format!("{name} is a standby created by pg_basebackup")),
            (Self::AddFresh(n), _) => {
                let text = format!(
                    "{n} is a separately initialised server: another system identifier, so it can never replicate physically"
                );
                (Tone::Good, text)
            }
            (Self::AddEmpty(n), _) => (
                Tone::Good,
                format!("{n} has an empty data directory and no server: fill it in `replab shell {n}`"),
            ),
            (Self::Remove(n), _) => (Tone::Warn, format!("{n} and its data were removed")),
        }
    }
}

fn validate_follow(model: Model, standby: &NodeName, upstream: &NodeName) -> ValidationResult {
    require_node(model, upstream)?;
    if standby == upstream {
        return Err(format!("{standby} can't follow itself"));
    }
    require_running(model, standby)?;
    match require_node(model, standby)?.role() {
        Some(Role::Primary) => {
            let hands_over =
                model.primary.as_ref() == Some(standby) && require_node(model, upstream)?.role() != Some(Role::Primary);
            let fix = if hands_over {
                format!("`switchover {upstream}` makes it the standby")
            } else {
                format!("`fence {standby}`, then `rejoin {standby}` makes it a standby")
            };
            Err(format!(
                "{standby} is a primary; it can't simply follow: its history may have forked. {fix}"
            ))
        }
        Some(Role::Standby) if has_diverged_from(model, standby, upstream) => Err(format!(
            "{standby} has diverged from {upstream}: their histories have forked; `rejoin {standby}` makes it a copy of the primary"
        )),
        Some(Role::Standby) if is_downstream_of(model, upstream, standby) => {
            let first = model.primary.as_ref().filter(|p| *p != standby);
            let first = first.map_or(String::new(), |p| format!("; `follow {upstream} {p}` first"));
            Err(format!(
                "{upstream} itself follows {standby}; that would create a cycle{first}"
            ))
        }
        Some(Role::Standby) => Ok(()),
        None => Err(format!("{standby} has not answered yet")),
    }
}

fn has_diverged_from(model: Model, node: &NodeName, from: &NodeName) -> bool {
    model
        .node(node)
        .zip(model.node(from))
        .is_some_and(|(node, from)| model.has_diverged_from(node, from))
}

/// Directly or through other nodes.
fn is_downstream_of(model: Model, node: &NodeName, other: &NodeName) -> bool {
    let mut at = model.node(node);
    for _ in 0..model.nodes.len() {
        match at.filter(|n| !n.is_primary()).and_then(|n| n.upstream.as_ref()) {
            Some(up) if up == other => return true,
            Some(up) => at = model.node(up),
            None => return false,
        }
    }
    false
}

fn validate_add(model: Model, name: &NodeName, from: Option<&NodeName>) -> ValidationResult {
    require_unused_name(model, name)?;
    match from {
        Some(from) => require_running(model, from),
        None => require_primary(model.primary_node()),
    }
}

fn validate_remove(model: Model, name: &NodeName) -> ValidationResult {
    if require_node(model, name)?.is_restored {
        return require_not_rejoining(model, name);
    }
    if model.primary.as_ref() == Some(name) {
        Err(format!("{name} is the primary; promote a standby first, or `reset`"))
    } else {
        Ok(())
    }
}

fn validate_follow_all(model: Model, upstream: &NodeName) -> ValidationResult {
    require_running(model, upstream)?;
    let none = standbys_to_repoint(model, upstream).is_empty();
    if none {
        Err(format!("every eligible standby already follows {upstream}"))
    } else {
        Ok(())
    }
}

/// The primary that a rejoining server will follow: the lab's primary. If that is down and exactly one other primary runs, the other one.
fn primary_to_follow(model: Model<'_>) -> Option<&Node> {
    let primary = model.group.primary_node();
    let is_down = |node: &Node| node.is_down() && model.pending_start_of(&node.name).is_none();
    let mut others = model.group.rival_primaries();
    match (others.next(), others.next()) {
        (Some(other), None) if primary.is_some_and(is_down) => Some(other),
        _ => primary,
    }
}

/// The lab's primary and the one that replaces it, if a rejoining server follows another one.
fn old_and_replacement_primary(model: Model) -> Option<(NodeName, NodeName)> {
    let new = &primary_to_follow(model)?.name;
    model
        .primary
        .clone()
        .filter(|old| old != new)
        .map(|old| (old, new.clone()))
}

fn adopt_running_primary(model: &mut ModelMut) -> Vec<Effect> {
    let Some((old, new)) = old_and_replacement_primary(model.view()) else {
        return Vec::new();
    };
    model.log(
        Actor::Lab,
        Tone::Warn,
        format!("{old} is down: {new} becomes the lab's primary"),
    );
    promotion::become_primary(model, &new, Some(format!("{old} was down, and {new} was kept")))
}

/// Several nodes may rejoin at once, each on its own, to the same primary.
fn validate_rejoin(model: Model, name: &NodeName, method: Option<RejoinMethod>) -> ValidationResult {
    require_no_handover(model)?;
    let node = require_node(model, name)?;
    require_not_rejoining(model, name)?;
    let primary = primary_to_follow(model).ok_or("there is no primary to follow; promote a standby first")?;
    if primary.name == *name {
        let rival = model.rival_primaries().map(|n| &n.name).find(|n| *n != name);
        return Err(match (&node.state, rival) {
            (NodeState::Running, Some(rival)) => format!(
                "{name} is the lab's primary, and {rival} is a primary too: to keep {name}, `fence {rival}`, then \
                 `rejoin {rival}`; to keep {rival}, `fence {name}` first"
            ),
            (NodeState::Running, None) => {
                format!("{name} is the only running primary: there is no node for it to follow")
            }
            (_, Some(rival)) => {
                format!("several other primaries are running besides {name}: `fence {rival}`, or another one, first")
            }
            _ => format!("{name} was the last primary: `start {name}`, or promote a standby first"),
        });
    }
    require_running(model, &primary.name)?;
    if model.rival_primaries().any(|rival| rival.name == *name) {
        return Err(format!(
            "{name} runs as a primary alongside {} and may still acknowledge writes; `fence {name}` first, then `rejoin {name}`",
            primary.name
        ));
    }
    if node.is_frozen() {
        return Err(format!("{name} is frozen; `thaw {name}` or `kill {name}` first"));
    }
    if node
        .sample
        .as_ref()
        .is_some_and(|s| Some(s.system_identifier) != model.system_identifier)
    {
        return Err(format!(
            "{name} is a separate cluster: its system identifier differs, so it can never follow; `remove {name}` removes it"
        ));
    }
    if model.is_link_cut(name, &primary.name) {
        return Err(format!(
            "the link between {name} and {0} is cut; `heal {name} {0}` first",
            primary.name
        ));
    }
    if let Some(why) = model
        .history_pair(name, &primary.name)
        .describe_timeline_id_clash()
        .filter(|_| method == Some(RejoinMethod::Rewind))
    {
        return Err(format!(
            "pg_rewind would confuse the timelines: {why}; `rejoin {name}` rebuilds it"
        ));
    }
    let healthy = node.is_standby() && is_streaming(model, node) && !model.has_diverged_from_primary(node);
    if healthy {
        let upstream = node.upstream.as_ref().unwrap_or(&primary.name);
        let follow = if *upstream == primary.name {
            String::new()
        } else {
            format!("; `follow {name} {}` repoints it", primary.name)
        };
        return Err(format!(
            "{name} is a healthy standby: it streams from {upstream}{follow}"
        ));
    }
    Ok(())
}

/// The standbys that `follow all` repoints: all running ones, except those that follow `upstream` already and those that it follows itself.
fn standbys_to_repoint(model: Model, upstream: &NodeName) -> Vec<NodeName> {
    let can = |n: &&Node| !n.follows(upstream) && validate_follow(model, &n.name, upstream).is_ok();
    model.members().filter(can).map(|n| n.name.clone()).collect()
}

/// The screen shows a node while it is being created.
fn add_node_to_model(model: &mut ModelMut, name: &NodeName, upstream: Option<NodeName>) {
    if model.node(name).is_none() {
        if let Some(upstream) = &upstream {
            model.shared.regions.place_with_upstream(name, upstream);
        }
        let history = upstream.as_ref().and_then(|u| model.node(u)).and_then(|n| n.history);
        model.nodes.push(Node {
            history,
            ..Node::new(name.clone(), upstream)
        });
    }
}

/// Warns before the rejoin begins if a timeline that only the node has shares its number with one of the primary's.
fn warn_of_timeline_id_clash(model: &mut ModelMut, node: &NodeName) {
    let Some(source) = model.primary.clone() else { return };
    if let Some(why) = model.history_pair(node, &source).describe_timeline_id_clash() {
        let text = format!(
            "{node} has diverged from {source}: {why}. PostgreSQL compares only numbers, so neither streaming nor pg_rewind would notice. \
             The rows that only {node} has are counted where they can be read, then {node} is rebuilt"
        );
        model.log(Actor::Lab, Tone::Warn, text);
    }
}

fn on_followed_all(model: &mut ModelMut, upstream: &NodeName, output: &OpOutput, op: &Op) {
    let OpOutput::Followed { missed } = output else { return };
    for standby in standbys_to_repoint(model.view(), upstream) {
        if op.targets.contains(&standby) && !missed.iter().any(|(n, _)| *n == standby) {
            roles::set_upstream(model, &standby, Some(upstream));
        }
    }
}

fn on_rejoined(model: &mut ModelMut, name: &NodeName, output: &OpOutput) {
    let OpOutput::Rejoined(how) = output else { return };
    let served = model.write_target_name().cloned();
    roles::set_standby_of(model, name, &how.source);
    model.set_node_state(name, NodeState::Running);
    if let Some(node) = model.node_mut(name) {
        node.phase = None;
    }
    model.leave_waiting_behind(served.as_ref());
    model.group.rejoins.push((model.shared.now, name.clone(), how.clone()));
    model.forget_replaced_data(name);
}

fn on_removed(model: &mut ModelMut, name: &NodeName) -> Vec<Effect> {
    if model.write_target_name() == Some(name) {
        // The commits that waited there went with it.
        model.reported_waiting = 0;
    }
    model.nodes.retain(|n| n.name != *name);
    model.shared.links.remove_faults_of_node(name);
    model.shared.regions.forget(name);
    model.forget_replaced_data(name);
    if model.writer.plan.target.as_ref() != Some(name) {
        return Vec::new();
    }
    model.writer.follows = true;
    model.group.writer.plan.target.clone_from(&model.group.primary);
    model.log(
        Actor::Lab,
        Tone::Plain,
        "the writer follows the primary again: its target is gone",
    );
    vec![Effect::Writer(model.writer.plan.clone())]
}

/// Reports the rows that only the rejoining node has, before they are discarded.
pub fn report_stranded_rows(model: &mut ModelMut, id: OpId, stranded_ids: &WriteIds) {
    let command = model.shared.ops.get(&id).and_then(|op| op.command.as_ref());
    let Some(Command::Member(C::Rejoin { node, .. })) = command.filter(|_| !stranded_ids.is_empty()) else {
        return;
    };
    let node = node.clone();
    let text = describe_stranded(model.view(), &node, stranded_ids);
    model.log(Actor::Lab, Tone::Warn, text);
}

fn describe_stranded(model: Model, node: &NodeName, stranded_ids: &WriteIds) -> String {
    let (rows, acked) = (count(stranded_ids), count_acknowledged(model, stranded_ids));
    format!(
        "{} of the writer {} only on {node}: stranded ({}), {acked} of them acknowledged",
        count_with_noun(rows, "row"),
        singular_or_plural(rows, "is", "are"),
        format_first_ids(stranded_ids)
    )
}

fn count_acknowledged(model: Model, ids: &WriteIds) -> u64 {
    count(&ids_intersection(
        ids,
        &ids_union(&model.ledger.acked, &model.ledger.warned),
    ))
}

fn describe_rejoin(model: Model, node: &NodeName, how: &Rejoined, since: Stamp) -> (Tone, String) {
    let method = match how.method {
        RejoinedBy::Straight => format!("{node} had nothing that {} lacks", how.source),
        RejoinedBy::Rewound => format!("pg_rewind rewound {node}"),
        RejoinedBy::Rebuilt => format!("pg_basebackup rebuilt {node}"),
    };
    let detour = how
        .fallback_reason
        .as_ref()
        .map_or(String::new(), |why| format!(" ({why})"));
    let beyond = how.fork.zip(how.end).filter(|(fork, end)| end > fork);
    let fork = beyond.map_or(String::new(), |(fork, end)| {
        format!(
            "; {node}'s history had forked from {0}'s at {fork} and continued to {end}, {1} bytes",
            how.source,
            end.bytes_ahead_of(fork)
        )
    });
    let rows = match &how.only {
        Err(why) => format!("; the rows that only {node} had could not be counted: {why}"),
        // Only the writer's rows are counted; what the user wrote is WAL beyond the fork, too.
        Ok(only) if only.is_empty() && beyond.is_some() => ": WAL beyond the fork, but no row of the writer".to_owned(),
        Ok(only) if only.is_empty() && matches!(how.method, RejoinedBy::Straight) => String::new(),
        Ok(only) if only.is_empty() => format!("; {node} had no row of the writer that {} lacks", how.source),
        Ok(only) => {
            let (n, acked) = (count(only), count_acknowledged(model, only));
            let (rows, are) = (count_with_noun(n, "row"), singular_or_plural(n, "is", "are"));
            format!(
                "; {rows} of the writer that only {node} had ({}) {are} discarded, {acked} of them acknowledged",
                format_first_ids(only)
            )
        }
    };
    let may_hold_more = beyond.is_some() && model.shared.has_external_clients;
    let others = if may_hold_more {
        "; whatever other programs committed there is discarded, too"
    } else {
        ""
    };
    let nothing = how.only.as_ref().is_ok_and(WriteIds::is_empty) && !may_hold_more;
    let seconds = model.shared.now.ms_since(since) as f64 / 1e3;
    let tone = if nothing { Tone::Good } else { Tone::Warn };
    (
        tone,
        format!(
            "{node} follows {} after {seconds:.1} s: {method}{detour}{fork}{rows}{others}",
            how.source
        ),
    )
}
