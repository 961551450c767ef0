//! Commands for one node: its processes, replay and settings. The journal message for each says which other servers
//! notice at once.

use replab_cluster::command::{Command, CommandOrigin, NodeCommand};
use replab_cluster::effect::Effect;
use replab_cluster::replication::wal_senders::{SenderMatch, has_name};
use replab_cluster::{Model, ModelMut, Node};
use replab_data::NodeName;
use replab_data::action::{Action, PowerAction};
use replab_data::nodes::sample::{NodeState, SenderRow};
use replab_data::outcome::OpOutput;
use replab_data::text::{count_with_noun, singular_or_plural};
use replab_data::tone::Tone;

use crate::commands::checks::{
    require_down, require_no_pending_start, require_node, require_nodes, require_running, require_up,
    unknown_state_error,
};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for NodeCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        match self {
            Self::PowerAction(PowerAction::Kill, n) => require_up(model, n),
            Self::PowerAction(PowerAction::Stop | PowerAction::Restart, n) | Self::Files(n) => {
                require_running(model, n)
            }
            Self::PowerAction(PowerAction::Start, n) => require_down(model, n),
            Self::PowerAction(PowerAction::Freeze, n) => validate_freeze(model, n),
            Self::PowerAction(PowerAction::Thaw, n) => validate_thaw(model, n),
            Self::Raise(n) => validate_raise_settings(model, n),
            Self::PauseReplay(n) => validate_replay_change(model, n, true),
            Self::ResumeReplay(n) => validate_replay_change(model, n, false),
            Self::Set { .. } | Self::File { .. } => require_nodes(model, &self.facts().names),
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        Ok(Started::Work(match self.clone() {
            Self::PowerAction(power, node) => Action::Power(power, node),
            Self::Raise(node) => {
                let shortfalls = model.node(&node).map_or_default(|n| model.setting_shortfalls(n));
                Action::Raise {
                    node,
                    settings: shortfalls.into_iter().map(|s| (s.setting, s.needed)).collect(),
                }
            }
            Self::PauseReplay(node) => Action::Replay { node, pause: true },
            Self::ResumeReplay(node) => Action::Replay { node, pause: false },
            Self::Set { name, value, node } => {
                let nodes = match node {
                    Some(node) => vec![node],
                    None => model.node_names().cloned().collect(),
                };
                Action::Set { nodes, name, value }
            }
            Self::Files(node) => Action::Files(node),
            Self::File { node, file, line } => Action::File {
                node,
                file: file.file_name(),
                line,
            },
        }))
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        match self {
            Self::PowerAction(PowerAction::Kill, n) => {
                model.set_node_state_after(ended.id, n, NodeState::Exited(Some(137)));
            }
            Self::PowerAction(PowerAction::Stop, _) if *ended.outcome == OpOutput::KilledMeanwhile => {}
            Self::PowerAction(PowerAction::Stop, n) => {
                model.set_node_state_after(ended.id, n, NodeState::Exited(Some(0)));
                if model.primary.as_ref() == Some(n) {
                    model.ledger.acked_wal.record_clean_shutdown();
                }
            }
            Self::PowerAction(PowerAction::Freeze, n) => model.set_node_state_after(ended.id, n, NodeState::Frozen),
            Self::PowerAction(PowerAction::Start | PowerAction::Restart | PowerAction::Thaw, n) | Self::Raise(n) => {
                model.set_node_state_after(ended.id, n, NodeState::Running);
                model.heartbeat_since = model.shared.now;
            }
            Self::PauseReplay(n) => set_replay_paused(model, n, true),
            Self::ResumeReplay(n) => set_replay_paused(model, n, false),
            Self::Set { node, .. } => record_setting(model, node.as_ref(), &Command::from(self.clone())),
            Self::Files(n) => {
                if let OpOutput::Files(result) = ended.outcome
                    && let Some(node) = model.group.node_mut(n)
                {
                    node.files = Some((model.shared.now, result.clone()));
                }
            }
            Self::File { node, .. } => record_setting(model, Some(node), &Command::from(self.clone())),
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        match self {
            Self::PowerAction(PowerAction::Kill, n) => (Tone::Warn, describe_kill(model, n)),
            Self::PowerAction(PowerAction::Stop, n) if *ended.outcome == OpOutput::KilledMeanwhile => {
                (Tone::Warn, format!("{n} was killed before its shutdown had finished"))
            }
            Self::PowerAction(PowerAction::Stop, n) => (Tone::Warn, describe_stop(model, n)),
            Self::PowerAction(PowerAction::Start, n) => describe_start(model, n, "was started"),
            Self::PowerAction(PowerAction::Restart, n) if *ended.outcome == OpOutput::NotStreaming => {
                let (_, text) = describe_start(model, n, "was restarted, but isn't streaming yet");
                (Tone::Warn, text)
            }
            Self::PowerAction(PowerAction::Restart, n) => {
                describe_start(model, n, "was restarted, and has reread its configuration files")
            }
            Self::PowerAction(PowerAction::Freeze, n) => (Tone::Warn, describe_freeze(model, n)),
            Self::PowerAction(PowerAction::Thaw, n) => (Tone::Good, format!("{n} was thawed and is running again")),
            Self::Raise(n) => (
                Tone::Plain,
                format!("{n} was restarted with settings as high as its primary's, and is replaying again"),
            ),
            Self::PauseReplay(n) => (
                Tone::Warn,
                format!("replay on {n} is paused: it still receives and flushes WAL, but queries see nothing new"),
            ),
            Self::ResumeReplay(n) if model.node(n).is_some_and(|node| node.reached_target) => (
                Tone::Warn,
                format!("replay on {n} was resumed at its recovery target: recovery ends, and {n} becomes a primary"),
            ),
            Self::ResumeReplay(n) => (Tone::Good, format!("replay on {n} was resumed")),
            Self::Set { name, value, .. }
                if name.eq_ignore_ascii_case("synchronous_commit") && model.writer.plan.level.is_some() =>
            {
                (
                    Tone::Plain,
                    format!(
                        "{name} = {value} is now the default for other sessions. The lab's clients keep their own level \
                     until `commit default`"
                    ),
                )
            }
            Self::Set { name, value, .. } => (Tone::Plain, format!("{name} = {value} is in effect after a reload")),
            Self::Files(n) => {
                let lines = if let OpOutput::Files(result) = ended.outcome {
                    result.rows.len() as u64
                } else {
                    0
                };
                (
                    Tone::Plain,
                    format!(
                        "{n}'s files have {} changed from PostgreSQL's defaults; e shows them",
                        count_with_noun(lines, "line")
                    ),
                )
            }
            Self::File { node, file, .. } => {
                let text = format!(
                    "{} on {node} was written; `restart {node}` makes {node} read it",
                    file.file_name()
                );
                (Tone::Plain, text)
            }
        }
    }
}

/// Records the setting that the command has changed: on one node, or without `node` on all nodes of the group.
fn record_setting(model: &mut ModelMut, node: Option<&NodeName>, command: &Command) {
    let Some((name, value, _)) = command.changed_setting() else {
        return;
    };

    for server in &mut model.nodes {
        if node.is_none_or(|node| server.name == *node) {
            server.changed_settings.insert(name.to_owned(), value.to_owned());
        }
    }
}

fn validate_freeze(model: Model, name: &NodeName) -> ValidationResult {
    require_running(model, name)?;
    match &model.shared.platform.no_freezer {
        Some(why) => Err(format!("nodes can't be frozen here: {why}")),
        None => Ok(()),
    }
}

fn validate_thaw(model: Model, name: &NodeName) -> ValidationResult {
    if require_node(model, name)?.state == NodeState::Frozen {
        Ok(())
    } else {
        Err(format!("{name} is not frozen"))
    }
}

/// Validates `replay pause` if `pause` is true, and `replay resume` otherwise.
fn validate_replay_change(model: Model, name: &NodeName, pause: bool) -> ValidationResult {
    require_running(model, name)?;
    let node = require_node(model, name)?;
    if node.is_primary() {
        return Err(format!("{name} is a primary: it doesn't replay WAL"));
    }

    if let Some(why) = model.describe_pausing_shortfall(name) {
        let then = if pause { "" } else { "; if resumed, it would shut down" };
        return Err(format!(
            "PostgreSQL has paused replay on {name} itself: {why}{then}. `raise {name}` fixes it"
        ));
    }

    if let Some(sample) = &node.sample
        && sample.replay_paused == pause
    {
        let state = if pause { "already paused" } else { "not paused" };
        return Err(format!("replay on {name} is {state}"));
    }
    Ok(())
}

/// A node that is down may be raised, too: started as it is, it would shut down again.
fn validate_raise_settings(model: Model, name: &NodeName) -> ValidationResult {
    let node = require_node(model, name)?;
    require_no_pending_start(model, name)?;
    match node.state {
        NodeState::Running | NodeState::Exited(_) => {}
        NodeState::Frozen => return Err(format!("{name} is frozen; `thaw {name}` first")),
        NodeState::Created | NodeState::Unknown => return Err(unknown_state_error(model, name)),
    }

    if model.setting_shortfalls(node).is_empty() {
        return Err(format!("no setting on {name} is known to be too low for a standby"));
    }
    Ok(())
}

fn set_replay_paused(model: &mut ModelMut, name: &NodeName, paused: bool) {
    if let Some(node) = model.node_mut(name) {
        node.paused_by_user = paused;
        // `heal` needs this before the next sample.
        if let Some(sample) = &mut node.sample {
            sample.replay_paused = paused;
        }
    }
}

/// A start is no good news if the server is a second primary now, or will be.
fn describe_start(model: Model, name: &NodeName, what: &str) -> (Tone, String) {
    let is_primary_of_cluster = |node: &Node| node.is_primary() && model.has_own_system_identifier(node);
    let is_second_primary = model.node(name).is_some_and(is_primary_of_cluster)
        && model
            .primary_node()
            .is_some_and(|primary| primary.name != *name && primary.is_running());
    let target = model.node(name).and_then(Node::recovery_target);
    match target {
        _ if is_second_primary => (Tone::Warn, format!("{name} {what}: it is a second primary")),
        Some(target) if target.promotes() && !model.is_restored_copy(name) => (
            Tone::Warn,
            format!("{name} {what}: at {target} it becomes a second primary"),
        ),
        _ => (Tone::Good, format!("{name} {what}")),
    }
}

fn describe_kill(model: Model, name: &NodeName) -> String {
    let others: Vec<&str> = model
        .rival_primaries()
        .filter(|n| n.name != *name)
        .map(|n| n.name.as_str())
        .collect();

    if model.primary.as_ref() == Some(name) {
        // Primaries of other groups keep running.
        let no_writes = match &model.group_name {
            Some(group) if model.shared.group_names.len() > 1 => {
                format!("no server in group {group} can accept writes")
            }
            _ => "no server can accept writes".to_owned(),
        };
        return match (others.as_slice(), model.nodes.iter().any(Node::is_standby)) {
            ([], true) => format!("{name} was killed: {no_writes} until {name} is started or a standby is promoted"),
            ([], false) => format!("{name} was killed: {no_writes} until {name} is started"),
            (others, _) => {
                let accept = singular_or_plural(others.len() as u64, "accepts", "accept");
                format!("{name} was killed; {} still {accept} writes", others.join(", "))
            }
        };
    }

    format!(
        "{name} was killed{}",
        model
            .node(name)
            .map_or(String::new(), |node| describe_when_upstream_notices(model, node))
    )
}

/// Whether the server's last sample shows this standby connected. A connection that only bears the standby's name
/// doesn't count, and a server that is down has no standbys.
fn has_standby(model: Model, server: &Node, standby: &Node) -> bool {
    !server.is_down() && model.sender_of(server, standby) != SenderMatch::None
}

/// Says when the upstream of a killed node notices. It learns of the closed connection over the link from the standby,
/// so a cut, delay or limit there holds that back.
fn describe_when_upstream_notices(model: Model, node: &Node) -> String {
    let Some(upstream) = model.upstream_of(node) else {
        return String::new();
    };

    let up = &upstream.name;
    let connected = has_standby(model, upstream, node);
    let faults = model.faults_in_effect(&node.name, up);

    match upstream.state {
        NodeState::Running if !connected => String::new(),
        NodeState::Running if faults.cut => {
            let limit = upstream.sample.as_ref().map_or(0, |s| s.settings.wal_sender_timeout_ms);
            let until = if limit > 0 { " until wal_sender_timeout" } else { "" };
            format!(": because of the cut {up} isn't notified, and still counts it as connected{until}")
        }
        NodeState::Running => match (faults.slow, faults.rate) {
            (Some(slow), None) => format!(": its connections closed at once, and {up} will find out {slow} later"),
            // The end of the connection comes after the data that is already on its way.
            (_, Some(_)) => {
                format!(
                    ": its connections closed at once, and {up} will find out once the data already on the slow link \
                     has arrived"
                )
            }
            (None, None) => format!(": its connections closed at once, so {up} knows"),
        },
        NodeState::Frozen if connected => format!(": {up} is frozen and will find out when it is thawed"),
        NodeState::Frozen | NodeState::Created | NodeState::Exited(_) | NodeState::Unknown => String::new(),
    }
}

/// Describes a clean shutdown, and for a primary which standbys have all its WAL. A primary that shuts down waits for
/// each connected standby, but eventually gives up on one behind a cut.
fn describe_stop(model: Model, name: &NodeName) -> String {
    let stopped = format!("{name} was shut down cleanly");
    let Some(node) = model.node(name).filter(|n| n.is_primary()) else {
        return stopped;
    };

    // It is down by now: its last sample shows which standbys were connected.
    let connected = model
        .nodes
        .iter()
        .filter(|n| n.name != *name && model.sender_of(node, n) != SenderMatch::None);
    let is_reachable = |n: &&Node| n.is_running() && !model.is_link_cut(name, &n.name);
    let (reached, missed): (Vec<&Node>, Vec<&Node>) = connected.partition(is_reachable);
    let list = |nodes: &[&Node]| nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>().join(", ");

    match (reached.as_slice(), missed.as_slice()) {
        ([], []) => stopped,
        (reached, []) => format!("{stopped}: all its WAL reached {}", list(reached)),
        ([], missed) => format!("{stopped}: its last WAL may not have reached {}", list(missed)),
        (reached, missed) => {
            format!(
                "{stopped}: all its WAL reached {}; its last WAL may not have reached {}",
                list(reached),
                list(missed)
            )
        }
    }
}

fn describe_freeze(model: Model, name: &NodeName) -> String {
    let Some(node) = model.node(name) else {
        return format!("{name} is frozen");
    };

    let upstream = model.upstream_of(node);
    let is_standby_down = |row: &SenderRow| {
        let standby = model.nodes.iter().find(|n| has_name(row, n.application_name()));
        standby.is_some_and(Node::is_down)
    };
    let has_standbys = node.senders().any(|row| !is_standby_down(row));
    let is_connected_to_upstream = upstream.is_some_and(|up| has_standby(model, up, node));
    let is_write_target = model.write_target_name() == Some(name);

    if has_standbys || is_connected_to_upstream || is_write_target {
        format!("{name} is frozen: connected but silent. The others will give up on it only after a timeout")
    } else {
        format!("{name} is frozen: it isn't responding")
    }
}
