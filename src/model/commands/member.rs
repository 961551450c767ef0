//! Members of the cluster: a standby follows another server, rejoins, is added or removed.

use serde::{Deserialize, Serialize};

use crate::model::basics::text::{one_or, plural};
use crate::model::commands::act::Act;
use crate::model::commands::checks::{answers, exists, nobody_moves, not_returning, running, streams};
use crate::model::commands::facts::{Facts, Fate, NodeScope, Part};
use crate::model::commands::handler::{Admission, Begun, Ended, Handler};
use crate::model::commands::spelling::spellings;
use crate::model::commands::{Command, Origin};
use crate::model::failover::lineage::{Rejoined, Road};
use crate::model::failover::promotion;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::{Effect, Happened};
use crate::model::nodes::sample::{NodeState, Role};
use crate::model::work::ledger::{Ids, and, count, listed, or};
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
#[expect(missing_docs, reason = "each variant's meaning is the help text of its row in the table")]
pub enum MemberCommand {
    Follow { standby: NodeName, upstream: NodeName },
    FollowAll(NodeName),
    Rejoin { node: NodeName, way: Option<RejoinMethod> },
    Add { name: NodeName, from: Option<NodeName> },
    AddFresh(NodeName),
    Remove(NodeName),
}

use MemberCommand as C;

spellings! {
    MemberCommand;
    "follow" "STANDBY NODE | all NODE" "repoint a standby to another upstream, or every node that can":
        ["all" node] => FollowAll(node);
        [standby upstream] => Follow { standby, upstream };
    "rejoin" "NODE [rewind | rebuild]" "rejoin a node as a standby: count its stranded rows, then run pg_rewind or else pg_basebackup":
        [node] => Rejoin { node, way: None };
        [node "rewind"] => Rejoin { node, way: Some(RejoinMethod::Rewind) };
        [node "rebuild"] => Rejoin { node, way: Some(RejoinMethod::Rebuild) };
    "add" "NAME [from NODE] | NAME fresh" "a new standby by pg_basebackup, or a separately initialised server":
        [name] => Add { name, from: None };
        [name "from" from] => Add { name, from: Some(from) };
        [name "fresh"] => AddFresh(name);
    "remove" "NODE" "remove a node and all its data":
        [node] => Remove(node);
}

impl C {
    pub(super) fn facts(&self) -> Facts {
        match self {
            Self::Follow { standby, upstream } => Facts {
                judged_by: NodeScope::Named,
                shows_on: NodeScope::Named,
                repoints: true,
                ..Facts::about(&[standby, upstream])
            },
            Self::FollowAll(n) => Facts {
                repoints: true,
                judged_by: NodeScope::Everybody,
                shows_on: NodeScope::Everybody,
                ..Facts::about(&[n])
            },
            Self::Rejoin { node, .. } => Facts {
                part: Part::IsUnsettled,
                asks_first: true,
                keeps_running_primary: true,
                judged_by: NodeScope::ItsAndUpstreams,
                shows_on: NodeScope::ItsAndPrimarys,
                ..Facts::of(Fate::IsCopied, node)
            },
            Self::Add { name, from } => Facts {
                names: Vec::from_iter(from.clone()),
                makes: Some(name.clone()),
                shows_on: NodeScope::ItsAndUpstreams,
                repoints: true,
                ..Facts::of(Fate::IsCopied, name)
            },
            Self::AddFresh(name) => {
                Facts { names: Vec::new(), makes: Some(name.clone()), ..Facts::of(Fate::Starts, name) }
            }
            Self::Remove(n) => Facts { asks_first: true, ..Facts::of(Fate::IsTakenAway, n) },
        }
    }
}

impl Handler for C {
    fn judge(&self, model: Model) -> Admission {
        match self {
            Self::Follow { standby, upstream } => followable(model, standby, upstream),
            Self::FollowAll(upstream) => followable_by_all(model, upstream),
            Self::Rejoin { node, way } => rejoinable(model, node, *way),
            Self::Add { name, from } => addable(model, name, from.as_ref()),
            Self::AddFresh(name) => unused(model, name),
            Self::Remove(n) => removable(model, n),
        }
    }

    fn warn(&self, model: Model) -> String {
        match self {
            Self::Rejoin { node, .. } => format!(
                "{}{node} becomes a standby. The lab counts the writer's rows that only {node} has, where they can be read. Then everything that \
                 only {node} has is discarded. This can't be undone.",
                change_of_primary(model)
                    .map_or(String::new(), |(old, new)| format!("{old} is down: {new} becomes the lab's primary. "))
            ),
            Self::Remove(n) => format!("{n} is removed with all its data. This can't be undone."),
            Self::Follow { .. } | Self::FollowAll(_) | Self::Add { .. } | Self::AddFresh(_) => String::new(),
        }
    }

    fn begin(&self, model: &mut ModelMut, _: Origin) -> Result<Begun, String> {
        let primary = || model.primary.clone().ok_or("there is no primary");
        Ok(Begun::Work(match self.clone() {
            Self::Follow { standby, upstream } => Act::Follow { standby, upstream },
            Self::FollowAll(upstream) => {
                Act::FollowAll { standbys: all_that_can_follow(model.view(), &upstream), upstream }
            }
            Self::Rejoin { node, way } => {
                let source = primary_to_follow(model.view()).map(|n| n.name.clone()).ok_or("there is no primary")?;
                Act::Rejoin { histories: model.pair(&node, &source), clients: model.clients(), node, source, way }
            }
            Self::Add { name, from } => Act::Add { name, upstream: from.map_or_else(primary, Ok)? },
            Self::AddFresh(name) => Act::AddFresh(name),
            Self::Remove(node) => Act::Remove { upstream: model.node(&node).and_then(|n| n.upstream.clone()), node },
        }))
    }

    fn book(&self, model: &mut ModelMut, _: OpId, op: &mut Op) -> Vec<Effect> {
        match self {
            Self::FollowAll(upstream) => op.targets = all_that_can_follow(model.view(), upstream),
            Self::Rejoin { node, .. } => {
                let effects = adopt_running_primary(model);
                warn_of_one_number(model, node);
                return effects;
            }
            Self::Add { name, from } => add_to_model(model, name, from.clone().or_else(|| model.primary.clone())),
            Self::AddFresh(name) => add_to_model(model, name, None),
            Self::Follow { .. } | Self::Remove(_) => {}
        }
        Vec::new()
    }

    fn fail(&self, model: &mut ModelMut) {
        if let Self::Add { name, .. } | Self::AddFresh(name) = self {
            model.nodes.retain(|n| n.name != *name || n.sample.is_some());
        }
    }

    fn end(&self, model: &mut ModelMut, ended: &Ended<'_>) -> Vec<Effect> {
        match self {
            Self::Follow { standby, upstream } => follow(model, standby, upstream),
            Self::FollowAll(upstream) => followed_all(model, upstream, ended.happened, ended.op),
            Self::Rejoin { node, .. } => has_rejoined(model, node, ended.happened),
            Self::Add { name, .. } | Self::AddFresh(name) => {
                model.set_state(name, NodeState::Running);
                if let Some(node) = model.node_mut(name) {
                    node.phase = None;
                }
            }
            Self::Remove(n) => return removed(model, n),
        }
        Vec::new()
    }

    fn tell(&self, model: Model, ended: &Ended<'_>) -> (Tone, String) {
        match (self, ended.happened) {
            (Self::Follow { standby, upstream }, _) => (Tone::Plain, format!("repointed {standby} to {upstream}")),
            (Self::FollowAll(upstream), Happened::Followed { missed }) if !missed.is_empty() => {
                let list: Vec<String> = missed.iter().map(|(n, why)| format!("{n} ({why})")).collect();
                (Tone::Warn, format!("repointed all standbys to {upstream} except {}", list.join(", ")))
            }
            (Self::FollowAll(upstream), _) => {
                (Tone::Plain, format!("repointed all eligible standbys to {upstream}"))
            }
            (Self::Rejoin { node, .. }, Happened::Rejoined(how)) => describe_rejoin(model, node, how, ended.op.since),
            (Self::Rejoin { .. }, _) => (Tone::Plain, format!("{self}: done")),
            (Self::Add { name, .. }, _) => (Tone::Good, format!("{name} is a standby created by pg_basebackup")),
            (Self::AddFresh(n), _) => {
                let text = format!(
                    "{n} is a separately initialised server: another system identifier, so it can never replicate physically"
                );
                (Tone::Good, text)
            }
            (Self::Remove(n), _) => (Tone::Warn, format!("{n} and its data were removed")),
        }
    }
}

fn followable(model: Model, standby: &NodeName, upstream: &NodeName) -> Admission {
    exists(model, upstream)?;
    if standby == upstream {
        return Err(format!("{standby} can't follow itself"));
    }
    running(model, standby)?;
    match exists(model, standby)?.role() {
        Some(Role::Primary) => {
            let hands_over =
                model.primary.as_ref() == Some(standby) && exists(model, upstream)?.role() != Some(Role::Primary);
            let cure = if hands_over {
                format!("`switchover {upstream}` makes it the standby")
            } else {
                format!("`fence {standby}`, then `rejoin {standby}` makes it a standby")
            };
            Err(format!("{standby} is a primary; it can't simply follow: its history may have forked. {cure}"))
        }
        Some(Role::Standby) if parted(model, standby, upstream) => Err(format!(
            "{standby} has diverged from {upstream}: their histories have forked; `rejoin {standby}` makes it a copy of the primary"
        )),
        Some(Role::Standby) if follows_already(model, upstream, standby) => {
            let first = model.primary.as_ref().filter(|p| *p != standby);
            let first = first.map_or(String::new(), |p| format!("; `follow {upstream} {p}` first"));
            Err(format!("{upstream} itself follows {standby}; that would create a cycle{first}"))
        }
        Some(Role::Standby) => Ok(()),
        None => Err(format!("{standby} has not answered yet")),
    }
}

fn parted(model: Model, node: &NodeName, from: &NodeName) -> bool {
    model.node(node).zip(model.node(from)).is_some_and(|(node, from)| model.has_parted(node, from))
}

/// Directly or through other nodes.
fn follows_already(model: Model, node: &NodeName, other: &NodeName) -> bool {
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

fn unused(model: Model, name: &NodeName) -> Admission {
    let being_made = model.begun().any(|c| c.facts().makes.as_ref() == Some(name));
    if model.node(name).is_some() || being_made { Err(format!("node {name} already exists")) } else { Ok(()) }
}

fn addable(model: Model, name: &NodeName, from: Option<&NodeName>) -> Admission {
    unused(model, name)?;
    match from {
        Some(from) => running(model, from),
        None => answers(model.primary_node()),
    }
}

fn removable(model: Model, name: &NodeName) -> Admission {
    exists(model, name)?;
    if model.primary.as_ref() == Some(name) {
        Err(format!("{name} is the primary; promote a standby first, or `reset`"))
    } else {
        Ok(())
    }
}

fn followable_by_all(model: Model, upstream: &NodeName) -> Admission {
    running(model, upstream)?;
    let none = all_that_can_follow(model, upstream).is_empty();
    if none { Err(format!("every eligible standby already follows {upstream}")) } else { Ok(()) }
}

/// The primary that a rejoining server will follow: the lab's primary. If that is down and exactly one other primary runs, the other one.
fn primary_to_follow(model: Model<'_>) -> Option<&Node> {
    let primary = model.group.primary_node();
    let is_down = |node: &Node| node.is_down() && model.return_of(&node.name).is_none();
    let mut others = model.group.rivals();
    match (others.next(), others.next()) {
        (Some(other), None) if primary.is_some_and(is_down) => Some(other),
        _ => primary,
    }
}

/// The lab's primary and the one that replaces it, if a rejoining server follows another one.
fn change_of_primary(model: Model) -> Option<(NodeName, NodeName)> {
    let new = &primary_to_follow(model)?.name;
    model.primary.clone().filter(|old| old != new).map(|old| (old, new.clone()))
}

fn adopt_running_primary(model: &mut ModelMut) -> Vec<Effect> {
    let Some((old, new)) = change_of_primary(model.view()) else { return Vec::new() };
    model.say(Who::Lab, Tone::Warn, format!("{old} is down: {new} becomes the lab's primary"));
    promotion::become_primary(model, &new, Some(format!("{old} was down, and {new} was kept")))
}

/// Several nodes may rejoin at once, each on its own, to the same primary.
fn rejoinable(model: Model, name: &NodeName, way: Option<RejoinMethod>) -> Admission {
    nobody_moves(model)?;
    let node = exists(model, name)?;
    not_returning(model, name)?;
    let primary = primary_to_follow(model).ok_or("there is no primary to follow; promote a standby first")?;
    if primary.name == *name {
        let rival = model.rivals().map(|n| &n.name).find(|n| *n != name);
        return Err(match (&node.state, rival) {
            (NodeState::Running, Some(rival)) => format!(
                "{name} is the lab's primary, and {rival} is a primary too: to keep {name}, `fence {rival}`, then \
                 `rejoin {rival}`; to keep {rival}, `fence {name}` first"
            ),
            (NodeState::Running, None) => {
                format!("{name} is the only running primary: there is no node for it to follow")
            }
            (_, Some(rival)) => format!("several other primaries are running besides {name}: `fence {rival}`, or another one, first"),
            _ => format!("{name} was the last primary: `start {name}`, or promote a standby first"),
        });
    }
    running(model, &primary.name)?;
    if model.rivals().any(|rival| rival.name == *name) {
        return Err(format!(
            "{name} runs as a primary alongside {} and may still acknowledge writes; `fence {name}` first, then `rejoin {name}`",
            primary.name
        ));
    }
    if node.is_frozen() {
        return Err(format!("{name} is frozen; `thaw {name}` or `kill {name}` first"));
    }
    if node.sample.as_ref().is_some_and(|s| Some(s.system_identifier) != model.system_identifier) {
        return Err(format!(
            "{name} is a separate cluster: its system identifier differs, so it can never follow; `remove {name}` removes it"
        ));
    }
    if model.is_cut(name, &primary.name) {
        return Err(format!("the link between {name} and {0} is cut; `heal {name} {0}` first", primary.name));
    }
    if let Some(why) = model.pair(name, &primary.name).one_number().filter(|_| way == Some(RejoinMethod::Rewind)) {
        return Err(format!("pg_rewind would confuse the timelines: {why}; `rejoin {name}` rebuilds it"));
    }
    let healthy = node.is_standby() && streams(model, node) && !model.has_diverged(node);
    if healthy {
        let upstream = node.upstream.as_ref().unwrap_or(&primary.name);
        let follow = if *upstream == primary.name {
            String::new()
        } else {
            format!("; `follow {name} {}` repoints it", primary.name)
        };
        return Err(format!("{name} is a healthy standby: it streams from {upstream}{follow}"));
    }
    Ok(())
}

/// The standbys that `follow all` repoints: all running ones, except those that follow `upstream` already and those that it follows itself.
fn all_that_can_follow(model: Model, upstream: &NodeName) -> Vec<NodeName> {
    let can = |n: &&Node| !n.follows(upstream) && followable(model, &n.name, upstream).is_ok();
    model.nodes.iter().filter(can).map(|n| n.name.clone()).collect()
}

/// The screen shows a node while it is being created.
fn add_to_model(model: &mut ModelMut, name: &NodeName, upstream: Option<NodeName>) {
    if model.node(name).is_none() {
        if let Some(upstream) = &upstream {
            model.shared.places.join(name, upstream);
        }
        let history = upstream.as_ref().and_then(|u| model.node(u)).and_then(|n| n.history);
        model.nodes.push(Node { history, ..Node::new(name.clone(), upstream) });
    }
}

/// Warns before the rejoin begins if a timeline that only the node has shares its number with one of the primary's.
fn warn_of_one_number(model: &mut ModelMut, node: &NodeName) {
    let Some(source) = model.primary.clone() else { return };
    if let Some(why) = model.pair(node, &source).one_number() {
        let text = format!(
            "{node} has diverged from {source}: {why}. PostgreSQL compares only numbers, so neither streaming nor pg_rewind would notice. \
             The rows that only {node} has are counted where they can be read, then {node} is rebuilt"
        );
        model.say(Who::Lab, Tone::Warn, text);
    }
}

fn followed_all(model: &mut ModelMut, upstream: &NodeName, happened: &Happened, op: &Op) {
    let Happened::Followed { missed } = happened else { return };
    for standby in all_that_can_follow(model.view(), upstream) {
        if op.targets.contains(&standby) && !missed.iter().any(|(n, _)| *n == standby) {
            follow(model, &standby, upstream);
        }
    }
}

fn has_rejoined(model: &mut ModelMut, name: &NodeName, happened: &Happened) {
    let Happened::Rejoined(how) = happened else { return };
    let served = model.serving().cloned();
    follow(model, name, &how.source);
    model.copy_history(name, &how.source);
    model.set_state(name, NodeState::Running);
    if let Some(node) = model.node_mut(name) {
        node.phase = None;
        // It has the settings of its source now.
        node.shortfall = None;
        if let Some(sample) = &mut node.sample {
            sample.role = Role::Standby;
        }
    }
    model.leave_waiting_behind(served.as_ref());
    model.group.rejoins.push((model.shared.now, name.clone(), how.clone()));
    drop_from_verification(model, name);
}

/// The rows that only this node had are gone: the last verification must not report them any more.
fn drop_from_verification(model: &mut ModelMut, name: &NodeName) {
    let read = model.verification.take();
    model.verification = read.and_then(|v| v.without(name, model.primary.as_ref()));
}

fn follow(model: &mut ModelMut, standby: &NodeName, upstream: &NodeName) {
    if let Some(node) = model.node_mut(standby) {
        node.reported.forked = false;
        node.upstream = Some(upstream.clone());
    }
}

fn removed(model: &mut ModelMut, name: &NodeName) -> Vec<Effect> {
    if model.serving() == Some(name) {
        // The commits that waited there went with it.
        model.reported_waiting = 0;
    }
    model.nodes.retain(|n| n.name != *name);
    model.shared.links.forget(name);
    model.shared.places.forget(name);
    drop_from_verification(model, name);
    if model.writer.plan.target.as_ref() != Some(name) {
        return Vec::new();
    }
    model.writer.follows = true;
    model.group.writer.plan.target.clone_from(&model.group.primary);
    model.say(Who::Lab, Tone::Plain, "the writer follows the primary again: its target is gone");
    vec![Effect::Writer(model.writer.plan.clone())]
}

/// Reports the rows that only the rejoining node has, before they are discarded.
pub fn counted(model: &mut ModelMut, id: OpId, only: &Ids) {
    let command = model.shared.ops.get(&id).and_then(|op| op.command.as_ref());
    let Some(Command::Member(C::Rejoin { node, .. })) = command.filter(|_| !only.is_empty()) else { return };
    let node = node.clone();
    let text = stranded(model.view(), &node, only);
    model.say(Who::Lab, Tone::Warn, text);
}

fn stranded(model: Model, node: &NodeName, only: &Ids) -> String {
    let (rows, acked) = (count(only), acknowledged(model, only));
    format!(
        "{} of the writer {} only on {node}: stranded ({}), {acked} of them acknowledged",
        plural(rows, "row"),
        one_or(rows, "is", "are"),
        listed(only)
    )
}

fn acknowledged(model: Model, ids: &Ids) -> u64 {
    count(&and(ids, &or(&model.ledger.acked, &model.ledger.warned)))
}

fn describe_rejoin(model: Model, node: &NodeName, how: &Rejoined, since: Stamp) -> (Tone, String) {
    let way = match how.road {
        Road::Straight => format!("{node} had nothing that {} lacks", how.source),
        Road::Rewound => format!("pg_rewind rewound {node}"),
        Road::Rebuilt => format!("pg_basebackup rebuilt {node}"),
    };
    let detour = how.detour.as_ref().map_or(String::new(), |why| format!(" ({why})"));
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
        Ok(only) if only.is_empty() && matches!(how.road, Road::Straight) => String::new(),
        Ok(only) if only.is_empty() => format!("; {node} had no row of the writer that {} lacks", how.source),
        Ok(only) => {
            let (n, acked) = (count(only), acknowledged(model, only));
            let (rows, are) = (plural(n, "row"), one_or(n, "is", "are"));
            format!(
                "; {rows} of the writer that only {node} had ({}) {are} discarded, {acked} of them acknowledged",
                listed(only)
            )
        }
    };
    let may_hold_more = beyond.is_some() && model.shared.has_programs;
    let others = if may_hold_more { "; whatever other programs committed there is discarded, too" } else { "" };
    let nothing = how.only.as_ref().is_ok_and(Ids::is_empty) && !may_hold_more;
    let seconds = model.shared.now.ms_since(since) as f64 / 1e3;
    let tone = if nothing { Tone::Good } else { Tone::Warn };
    (tone, format!("{node} follows {} after {seconds:.1} s: {way}{detour}{fork}{rows}{others}", how.source))
}
