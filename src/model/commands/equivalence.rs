//! Relations between commands: equivalence and inverse, and the state that a command leads to.

use crate::cluster::command::{
    ArchiveCommand, Command, HandoverCommand, LabCommand, LinkCommand, MemberCommand, NodeCommand, PatroniCommand,
    PatroniSetting, PowerAction, RestoreCommand, RuleCommand, SubscriptionCommand, WatchCommand, WorkloadCommand,
};
use crate::cluster::log::events::LogEvent;
use crate::cluster::replication::sync_rule::SyncRule;
use crate::commands::checks::is_streaming;
use crate::vocabulary::sql::{self, TokenKind};
use crate::{Lab, Model, Node, NodeName, Stamp};

impl Command {
    /// Whether another command does the same in a lab with these nodes: a rule that means the same, a link named from
    /// its other end, a statement with different whitespace or case. `heal` does what a single repair does.
    pub fn is_equivalent<'a>(&self, other: &Self, nodes: impl Iterator<Item = &'a NodeName> + Clone) -> bool {
        let (group, wanted) = self.split_group();
        let (other_group, given) = other.split_group();
        if group.zip(other_group).is_some_and(|(a, b)| a != b) {
            return false;
        }

        match (wanted, given) {
            (Self::Rule(RuleCommand::Sync(a)), Self::Rule(RuleCommand::Sync(b))) => a.is_equivalent(b),
            (
                Self::Link(LinkCommand::Heal(_))
                | Self::Archive(ArchiveCommand::HealNode(_) | ArchiveCommand::HealSegment(_))
                | Self::Node(
                    NodeCommand::PowerAction(PowerAction::Thaw | PowerAction::Start, _) | NodeCommand::ResumeReplay(_),
                ),
                Self::Link(LinkCommand::HealAll),
            ) => true,
            (Self::Link(LinkCommand::Heal(a)), Self::Link(LinkCommand::Heal(b))) => a.is_same_as(b, nodes),
            (Self::Link(LinkCommand::Inject(x, a)), Self::Link(LinkCommand::Inject(y, b))) => {
                x == y && a.is_same_as(b, nodes)
            }
            (Self::Lab(LabCommand::Sql(a)), Self::Lab(LabCommand::Sql(b))) => {
                a.node == b.node && a.session == b.session && normalize_sql(&a.text) == normalize_sql(&b.text)
            }
            (
                Self::Member(MemberCommand::Add { name, from }),
                Self::Member(MemberCommand::Add {
                    name: other,
                    from: source,
                }),
            ) => name == other && from.as_ref().zip(source.as_ref()).is_none_or(|(a, b)| a == b),
            (
                Self::Member(MemberCommand::Rejoin { node, method }),
                Self::Member(MemberCommand::Rejoin {
                    node: other,
                    method: other_method,
                }),
            ) => node == other && (method.is_none() || method == other_method),
            // `l` and the writer's window leave PostgreSQL's usual level to the server.
            (Self::Workload(WorkloadCommand::Commit(a)), Self::Workload(WorkloadCommand::Commit(b))) => {
                a.unwrap_or_default() == b.unwrap_or_default()
            }
            (Self::Restore(a), Self::Restore(b)) => a.is_equivalent(b),
            (Self::Watch(WatchCommand::Query(a)), Self::Watch(WatchCommand::Query(b))) => {
                normalize_sql(a) == normalize_sql(b)
            }
            (Self::SharedRows(a), Self::SharedRows(b)) => a.is_equivalent(b),
            _ => wanted == given,
        }
    }

    /// Whether it is SQL or a shell command: people also run these on servers of their own, and the lab can't foresee
    /// their effect.
    pub(crate) fn is_by_hand(&self) -> bool {
        self.sql().is_some() || self.shell_script().is_some()
    }

    /// Whether it crashes or freezes a server, which a DBA wouldn't do.
    pub(crate) fn is_server_fault(&self) -> bool {
        matches!(
            self.split_group().1,
            Self::Node(NodeCommand::PowerAction(PowerAction::Kill | PowerAction::Freeze, _))
        )
    }

    /// Whether it asks why a node is broken.
    pub(crate) fn is_why(&self) -> bool {
        matches!(self.split_group().1, Self::Why(_))
    }

    /// Whether it has SQL that its author wrote.
    pub(crate) fn carries_sql(&self) -> bool {
        matches!(
            self.split_group().1,
            Self::Lab(LabCommand::Sql(_)) | Self::Subscriptions(SubscriptionCommand::Ddl(_))
        )
    }

    /// Whether it lets the lab change the cluster. Commands for the clients don't, except for their
    /// `synchronous_commit`.
    pub fn is_shortcut(&self) -> bool {
        let command = self.split_group().1;
        let is_for_clients = matches!(command, Self::Workload(one) if !matches!(one, WorkloadCommand::Commit(_)));
        !(command.facts().read_only || command.is_by_hand() || is_for_clients)
    }

    /// Whether [`Self::is_in_effect`] can recognise it.
    pub(crate) fn has_observable_effect(&self) -> bool {
        let command = self.split_group().1;
        let is_restart = matches!(command, Self::Node(NodeCommand::PowerAction(PowerAction::Restart, _)));
        let is_lag_limit = matches!(
            command,
            Self::Patroni(PatroniCommand::Set(PatroniSetting::MaximumLagOnFailover, _))
        );
        !is_restart
            && !is_lag_limit
            && matches!(
                command,
                Self::Rule(RuleCommand::Sync(_))
                    | Self::Node(
                        NodeCommand::PowerAction(..) | NodeCommand::PauseReplay(_) | NodeCommand::ResumeReplay(_)
                    )
                    | Self::Archive(ArchiveCommand::Fetch(..))
                    | Self::Patroni(_)
                    | Self::Handover(
                        HandoverCommand::Promote(_) | HandoverCommand::Fence(_) | HandoverCommand::Switchover(_)
                    )
                    | Self::Member(
                        MemberCommand::Follow { .. } | MemberCommand::Rejoin { .. } | MemberCommand::Add { .. }
                    )
            )
    }

    /// Whether the cluster is in the state that this command leads to; None if samples can't show that. A crash and a
    /// clean stop leave the same state: the node's log after `since`, and the learner's `last_command`, tell them
    /// apart.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others are recognised as commands")]
    pub(crate) fn is_in_effect(&self, lab: &Lab, since: Stamp, last_command: Option<&str>) -> Option<bool> {
        let (group, command) = self.split_group();
        let facts = command.facts();
        let name = facts.creates.as_ref().or(facts.names.first());
        let group_index = match group {
            Some(group) => lab.group_index_by_name(group)?,
            None => name.and_then(|name| lab.group_index_of_node(name)).unwrap_or(0),
        };
        let model = lab.group_at(group_index);
        let node = name.and_then(|name| model.node(name));

        let node_is = |holds: &dyn Fn(&Node) -> bool| Some(node.is_some_and(holds));
        let was_last_command = |power: PowerAction, node: &Node| {
            last_command == Some(power.command_for(node.name.clone()).to_string().as_str())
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
            Self::Patroni(command) => command.is_in_effect(model),
            Self::Handover(HandoverCommand::Switchover(name)) if model.patroni.is_some() => {
                Some(model.primary.as_ref() == Some(name))
            }
            Self::Rule(RuleCommand::Sync(rule)) => Some(
                model
                    .primary_sync_rule()
                    .is_some_and(|current| rule.is_equivalent(&current)),
            ),
            Self::Node(NodeCommand::PowerAction(power, _)) => match power {
                PowerAction::Kill => node_is(&|n| {
                    n.is_down()
                        && !was_last_command(PowerAction::Stop, n)
                        && !was_shut_down(n, "fast")
                        && !was_shut_down(n, "smart")
                }),
                PowerAction::Stop => node_is(&|n| {
                    n.is_down() && !was_last_command(PowerAction::Kill, n) && !was_shut_down(n, "immediate")
                }),
                PowerAction::Start | PowerAction::Thaw => node_is(&Node::is_responding),
                PowerAction::Freeze => node_is(&Node::is_frozen),
                PowerAction::Restart => None,
            },
            Self::Node(NodeCommand::PauseReplay(_)) => node_is(&|n| is_paused(n) == Some(true)),
            Self::Node(NodeCommand::ResumeReplay(_)) => node_is(&|n| is_paused(n) == Some(false)),
            Self::Archive(ArchiveCommand::Fetch(_, on)) => node_is(&|n| n.has_restore_command() == *on),
            Self::Handover(HandoverCommand::Promote(_)) => node_is(&|n| {
                n.is_primary_now() || model.restore_of(n).is_some_and(|restore| restore.promoted_to.is_some())
            }),
            Self::Handover(HandoverCommand::Fence(_)) => node_is(&Node::is_down),
            Self::Member(MemberCommand::Follow { upstream, .. }) => {
                node_is(&|n| n.follows(upstream) && is_streaming(model, n))
            }
            Self::Member(MemberCommand::Rejoin { .. } | MemberCommand::Add { .. }) => {
                node_is(&|n| n.is_standby() && is_streaming(model, n))
            }
            _ => None,
        }
    }

    /// The command that undoes this one, if a single one does; `model` is as it was before.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no single command undoes any other")]
    pub fn inverse(&self, model: Model) -> Option<Self> {
        let power = |power: PowerAction, node: &NodeName| Some(power.command_for(node.clone()));
        match self.split_group().1 {
            Self::Node(NodeCommand::PowerAction(done, node)) => match done {
                PowerAction::Kill | PowerAction::Stop => power(PowerAction::Start, node),
                PowerAction::Start => power(PowerAction::Stop, node),
                PowerAction::Freeze => power(PowerAction::Thaw, node),
                PowerAction::Thaw => power(PowerAction::Freeze, node),
                PowerAction::Restart => None,
            },
            Self::Node(NodeCommand::PauseReplay(node)) => Some(NodeCommand::ResumeReplay(node.clone()).into()),
            Self::Node(NodeCommand::ResumeReplay(node)) => Some(NodeCommand::PauseReplay(node.clone()).into()),
            Self::Rule(RuleCommand::Sync(_)) if model.group_name.is_none() => {
                Some(RuleCommand::Sync(model.primary_sync_rule()?).into())
            }
            Self::Link(LinkCommand::Inject(_, which)) => Some(LinkCommand::Heal(which.clone()).into()),
            Self::Workload(WorkloadCommand::Pause) => Some(WorkloadCommand::Resume.into()),
            Self::Workload(WorkloadCommand::Resume) => Some(WorkloadCommand::Pause.into()),
            Self::Workload(WorkloadCommand::Commit(_)) if model.group_name.is_none() => {
                Some(WorkloadCommand::Commit(model.writer.plan.level).into())
            }
            Self::Watch(_) => {
                let before = model
                    .shared
                    .watch
                    .as_ref()
                    .map(|watch| WatchCommand::Query(watch.query.clone()));
                Some(before.unwrap_or(WatchCommand::Off).into())
            }
            Self::Archive(ArchiveCommand::Fail(node)) => {
                let node = node.as_ref().or(model.primary.as_ref())?;
                Some(ArchiveCommand::HealNode(node.clone()).into())
            }
            Self::Archive(ArchiveCommand::Fetch(node, on)) => Some(ArchiveCommand::Fetch(node.clone(), !on).into()),
            Self::Lab(LabCommand::Heartbeat(on)) => Some(LabCommand::Heartbeat(!on).into()),
            Self::Restore(RestoreCommand::Restore(request)) => Some(MemberCommand::Remove(request.node.clone()).into()),
            Self::Member(MemberCommand::Add { name, .. }) => Some(MemberCommand::Remove(name.clone()).into()),
            _ => None,
        }
    }
}

/// A statement without what makes no difference to PostgreSQL: comments, case and whitespace outside quotes, and the
/// last semicolon.
fn normalize_sql(text: &str) -> Vec<String> {
    let normalize = |(kind, token): (TokenKind, &str)| match kind {
        TokenKind::Whitespace | TokenKind::Comment => None,
        TokenKind::String | TokenKind::QuotedName => Some(token.to_owned()),
        TokenKind::Other => Some(token.to_ascii_lowercase()),
    };
    sql::tokens(text.trim().trim_end_matches(';'))
        .filter_map(normalize)
        .collect()
}

impl SyncRule {
    /// Whether two rules make commits wait for the same standbys. The order matters only where FIRST has a choice.
    fn is_equivalent(&self, other: &Self) -> bool {
        let sorted = |rule: &Self| {
            let mut names: Vec<String> = rule.names().iter().map(|name| name.to_ascii_lowercase()).collect();
            names.sort();
            names
        };
        let has_choice =
            |rule: &Self| rule.required_confirmations() < rule.names().len() as u32 || rule.matches_standby("*");
        let is_any = |rule: &Self| matches!(rule, Self::Any(..));
        let ignores_order = !has_choice(self) || (is_any(self) && is_any(other));

        self == other
            || (ignores_order
                && self.required_confirmations() == other.required_confirmations()
                && sorted(self) == sorted(other))
    }
}
