//! The effect of a command on the cluster: whether it is there already, and which command undoes it.

use replab_cluster::command::{
    ArchiveCommand, Command, HandoverCommand, LabCommand, LinkCommand, MemberCommand, NodeCommand, PatroniCommand,
    PatroniSetting, RestoreCommand, RuleCommand, WatchCommand, WorkloadCommand,
};
use replab_cluster::{Cluster, Model, Node};
use replab_data::action::PowerAction;
use replab_data::log::events::LogEvent;
use replab_data::{NodeName, Stamp};

use crate::commands::checks::is_streaming;
use crate::commands::patroni;

/// Whether [`is_in_effect`] can recognise it.
pub fn has_observable_effect(command: &Command) -> bool {
    let command = command.split_group().1;
    let is_restart = matches!(
        command,
        Command::Node(NodeCommand::PowerAction(PowerAction::Restart, _))
    );
    let is_lag_limit = matches!(
        command,
        Command::Patroni(PatroniCommand::Set(PatroniSetting::MaximumLagOnFailover, _))
    );
    !is_restart
        && !is_lag_limit
        && matches!(
            command,
            Command::Rule(RuleCommand::Sync(_))
                | Command::Node(
                    NodeCommand::PowerAction(..) | NodeCommand::PauseReplay(_) | NodeCommand::ResumeReplay(_)
                )
                | Command::Archive(ArchiveCommand::Fetch(..))
                | Command::Patroni(_)
                | Command::Handover(
                    HandoverCommand::Promote(_) | HandoverCommand::Fence(_) | HandoverCommand::Switchover(_)
                )
                | Command::Member(
                    MemberCommand::Follow { .. } | MemberCommand::Rejoin { .. } | MemberCommand::Add { .. }
                )
        )
}

/// Whether the cluster is in the state that this command leads to; None if samples can't show that. A crash and a
/// clean stop leave the same state: the node's log after `since`, and the learner's `last_command`, tell them
/// apart.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others are recognised as commands")]
pub fn is_in_effect(command: &Command, cluster: &Cluster, since: Stamp, last_command: Option<&str>) -> Option<bool> {
    let (group, command) = command.split_group();
    let facts = command.facts();
    let name = facts.creates.as_ref().or(facts.names.first());
    let group_index = match group {
        Some(group) => cluster.group_index_by_name(group)?,
        None => name.and_then(|name| cluster.group_index_of_node(name)).unwrap_or(0),
    };
    let model = cluster.group_at(group_index);
    let node = name.and_then(|name| model.node(name));

    let node_is = |holds: &dyn Fn(&Node) -> bool| Some(node.is_some_and(holds));
    let was_last_command = |power: PowerAction, node: &Node| {
        last_command == Some(Command::power(power, node.name.clone()).to_string().as_str())
    };
    let was_shut_down = |node: &Node, mode| {
        let mut recent = node.logs.iter().filter(|entry| entry.at >= since);
        recent.any(|entry| entry.line.event() == Some(LogEvent::ShutdownRequested(mode)))
    };
    let is_paused = |node: &Node| match &node.sample {
        Some(sample) if node.is_responding() => Some(sample.replay_paused),
        _ => None,
    };

    match command {
        Command::Patroni(command) => patroni::is_in_effect(command, model),
        Command::Handover(HandoverCommand::Switchover(name)) if model.patroni.is_some() => {
            Some(model.primary.as_ref() == Some(name))
        }
        Command::Rule(RuleCommand::Sync(rule)) => Some(
            model
                .primary_sync_rule()
                .is_some_and(|current| rule.is_equivalent(&current)),
        ),
        Command::Node(NodeCommand::PowerAction(power, _)) => match power {
            PowerAction::Kill => node_is(&|n| {
                n.is_down()
                    && !was_last_command(PowerAction::Stop, n)
                    && !was_shut_down(n, "fast")
                    && !was_shut_down(n, "smart")
            }),
            PowerAction::Stop => {
                node_is(&|n| n.is_down() && !was_last_command(PowerAction::Kill, n) && !was_shut_down(n, "immediate"))
            }
            PowerAction::Start | PowerAction::Thaw => node_is(&Node::is_responding),
            PowerAction::Freeze => node_is(&Node::is_frozen),
            PowerAction::Restart => None,
        },
        Command::Node(NodeCommand::PauseReplay(_)) => node_is(&|n| is_paused(n) == Some(true)),
        Command::Node(NodeCommand::ResumeReplay(_)) => node_is(&|n| is_paused(n) == Some(false)),
        Command::Archive(ArchiveCommand::Fetch(_, on)) => node_is(&|n| n.has_restore_command() == *on),
        Command::Handover(HandoverCommand::Promote(_)) => {
            node_is(&|n| n.is_primary_now() || model.restore_of(n).is_some_and(|restore| restore.promoted_to.is_some()))
        }
        Command::Handover(HandoverCommand::Fence(_)) => node_is(&Node::is_down),
        Command::Member(MemberCommand::Follow { upstream, .. }) => {
            node_is(&|n| n.follows(upstream) && is_streaming(model, n))
        }
        Command::Member(MemberCommand::Rejoin { .. } | MemberCommand::Add { .. }) => {
            node_is(&|n| n.is_standby() && is_streaming(model, n))
        }
        _ => None,
    }
}

/// The command that undoes this one, if a single one does; `model` is as it was before.
#[expect(clippy::wildcard_enum_match_arm, reason = "no single command undoes any other")]
pub fn inverse(command: &Command, model: Model) -> Option<Command> {
    let power = |power: PowerAction, node: &NodeName| Some(Command::power(power, node.clone()));
    match command.split_group().1 {
        Command::Node(NodeCommand::PowerAction(done, node)) => match done {
            PowerAction::Kill | PowerAction::Stop => power(PowerAction::Start, node),
            PowerAction::Start => power(PowerAction::Stop, node),
            PowerAction::Freeze => power(PowerAction::Thaw, node),
            PowerAction::Thaw => power(PowerAction::Freeze, node),
            PowerAction::Restart => None,
        },
        Command::Node(NodeCommand::PauseReplay(node)) => Some(NodeCommand::ResumeReplay(node.clone()).into()),
        Command::Node(NodeCommand::ResumeReplay(node)) => Some(NodeCommand::PauseReplay(node.clone()).into()),
        Command::Rule(RuleCommand::Sync(_)) if model.group_name.is_none() => {
            Some(RuleCommand::Sync(model.primary_sync_rule()?).into())
        }
        Command::Link(LinkCommand::Inject(_, which)) => Some(LinkCommand::Heal(which.clone()).into()),
        Command::Workload(WorkloadCommand::Pause) => Some(WorkloadCommand::Resume.into()),
        Command::Workload(WorkloadCommand::Resume) => Some(WorkloadCommand::Pause.into()),
        Command::Workload(WorkloadCommand::Commit(_)) if model.group_name.is_none() => {
            Some(WorkloadCommand::Commit(model.writer.plan.level).into())
        }
        Command::Watch(_) => {
            let before = model
                .shared
                .watch
                .as_ref()
                .map(|watch| WatchCommand::Query(watch.query.clone()));
            Some(before.unwrap_or(WatchCommand::Off).into())
        }
        Command::Archive(ArchiveCommand::Fail(node)) => {
            let node = node.as_ref().or(model.primary.as_ref())?;
            Some(ArchiveCommand::HealNode(node.clone()).into())
        }
        Command::Archive(ArchiveCommand::Fetch(node, on)) => Some(ArchiveCommand::Fetch(node.clone(), !on).into()),
        Command::Lab(LabCommand::Heartbeat(on)) => Some(LabCommand::Heartbeat(!on).into()),
        Command::Restore(RestoreCommand::Restore(request)) => Some(MemberCommand::Remove(request.node.clone()).into()),
        Command::Member(MemberCommand::Add { name, .. }) => Some(MemberCommand::Remove(name.clone()).into()),
        _ => None,
    }
}
