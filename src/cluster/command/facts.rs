//! Static properties of each command, independent of the cluster's state. Each family declares them in its own file.

use replab_data::NodeName;

use crate::command::{Command, LabCommand, SharedRowsCommand, ShellCommand, SubscriptionCommand, WorkloadCommand};

/// What a command does to the processes of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessEffect {
    /// They end.
    Terminates,
    /// They are frozen: connected, but silent.
    Freezes,
    /// Frozen ones resume.
    Thaws,
    /// They are started, perhaps after they were ended.
    Starts,
    /// The node's data is copied from another node, then they are started.
    IsCopied,
    /// They end, and the data is deleted.
    IsRemoved,
}

/// What a command does to the role of the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PrimaryEffect {
    #[default]
    Unchanged,
    /// While it runs, the primary may be down or another one may come up, so the failure detector doesn't count
    /// failures.
    Uncertain,
    /// It makes another node the primary.
    Changes,
}

/// The nodes that a fact is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeScope {
    #[default]
    NoNodes,
    /// Those that the command names.
    Named,
    /// The node whose processes the command changes, and its upstream.
    TargetAndUpstream,
    /// The node whose processes the command changes, and the primary.
    TargetAndPrimary,
    AllNodes,
}

/// How much of the lab a command is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommandScope {
    /// One group: that of the nodes that it names, or the group that it names.
    #[default]
    Group,
    /// Every group in turn.
    EachGroup,
    /// The lab as a whole, once.
    Lab,
}

/// What a command does, whatever state the cluster is in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandFacts {
    /// Nodes that must exist. The names in a synchronous rule aren't among them, because a rule may name any standby.
    pub names: Vec<NodeName>,
    /// The node that it creates.
    pub creates: Option<NodeName>,
    /// How much of the lab it is about.
    pub scope: CommandScope,
    /// Whether it may name nodes of several groups that subscriptions link. It runs in the group of the first.
    pub crosses_groups: bool,
    /// What it does to the processes of a node, and of which one.
    pub process_effect: Option<(ProcessEffect, NodeName)>,
    /// What it does to the role of the primary.
    pub primary_effect: PrimaryEffect,
    /// Whether it moves standbys to another upstream.
    pub repoints: bool,
    /// Whether it changes settings of servers, so that earlier samples of them may be wrong.
    pub(crate) configures: bool,
    /// Whether it cuts standbys off for moments.
    pub cuts_links: bool,
    /// Whether it changes subscriptions, or writes rows that they carry.
    pub uses_subscriptions: bool,
    /// Whether the container engine must answer for it.
    pub needs_engine: bool,
    /// Whether the user must confirm it, because it destroys something for good.
    pub needs_confirmation: bool,
    /// Whether the primary that still runs becomes the lab's primary: `fence` and `rejoin`.
    pub keeps_running_primary: bool,
    /// Whether its result is a trace of one commit.
    pub traces: bool,
    /// Whether it replaces or ends the watched query.
    pub changes_watch: bool,
    /// Whether a read-only lab allows it.
    pub read_only: bool,
    /// The nodes whose last sample decides whether it may run. The next sample may allow what that one refuses.
    pub validated_against: NodeScope,
    /// The nodes on which only the next sample shows what it did.
    pub observed_on: NodeScope,
}

impl CommandFacts {
    /// The facts of a command that changes the processes of one existing node.
    pub(crate) fn with_process_effect(effect: ProcessEffect, node: &NodeName) -> Self {
        Self {
            names: vec![node.clone()],
            process_effect: Some((effect, node.clone())),
            needs_engine: true,
            ..Self::default()
        }
    }

    /// The facts of a command that names nodes and leaves their processes alone.
    pub(crate) fn naming_nodes(names: &[&NodeName]) -> Self {
        Self {
            names: names.iter().map(|n| (*n).clone()).collect(),
            ..Self::default()
        }
    }

    /// What it does to the processes of this node.
    pub fn effect_on(&self, node: &NodeName) -> Option<ProcessEffect> {
        self.process_effect
            .as_ref()
            .filter(|(_, target)| target == node)
            .map(|(effect, _)| *effect)
    }

    /// Whether it rejoins an existing node, with data copied from another.
    pub fn is_rejoin(&self) -> bool {
        self.creates.is_none() && matches!(self.process_effect, Some((ProcessEffect::IsCopied, _)))
    }

    /// Whether it may move any standby to another upstream.
    pub fn repoints_all(&self) -> bool {
        self.repoints && self.observed_on == NodeScope::AllNodes
    }

    /// The node that it takes out of service.
    pub fn node_taken_down(&self) -> Option<&NodeName> {
        match &self.process_effect {
            Some((ProcessEffect::Terminates | ProcessEffect::Freezes, node)) => Some(node),
            _ => None,
        }
    }

    /// Whether it creates, starts or rejoins this node.
    pub fn starts_node(&self, node: &NodeName) -> bool {
        matches!(
            self.effect_on(node),
            Some(ProcessEffect::Starts | ProcessEffect::IsCopied)
        )
    }

    /// Whether it ends processes of this node, or may do so as a side effect.
    pub(crate) fn may_terminate_node(&self, node: &NodeName) -> bool {
        self.starts_node(node)
            || matches!(
                self.effect_on(node),
                Some(ProcessEffect::Terminates | ProcessEffect::IsRemoved)
            )
    }
}

impl Command {
    /// Whether it may commit changes that aren't in the ledger.
    pub(crate) fn may_write_rows(&self) -> bool {
        let command = self.split_group().1;
        if let Self::SharedRows(command) = command {
            return !command.facts().read_only;
        }
        self.runs_own_text()
    }

    /// Whether it runs SQL or a script that isn't the lab's.
    pub(crate) fn runs_own_text(&self) -> bool {
        matches!(
            self.split_group().1,
            Self::Lab(LabCommand::Sql(_))
                | Self::Shell(ShellCommand::Run { .. })
                | Self::Subscriptions(SubscriptionCommand::Ddl(_))
        )
    }

    /// Whether it is `write`.
    pub fn is_burst(&self) -> bool {
        matches!(self.split_group().1, Self::Workload(WorkloadCommand::Write(_)))
    }

    /// Whether it only sets what the clients do, and so has succeeded as soon as it is accepted.
    pub fn is_for_clients(&self) -> bool {
        matches!(self.split_group().1, Self::Workload(_))
    }

    /// Whether it stands for a DBA's work or for a fault. The others only observe, set what the clients do, or are
    /// already SQL or a shell's line.
    pub fn is_work_on_servers(&self) -> bool {
        !matches!(
            self.split_group().1,
            Self::Lab(_) | Self::Shell(_) | Self::Watch(_) | Self::Workload(_) | Self::Trace(_)
        )
    }

    /// Whether it is `conflict`.
    pub fn is_conflict(&self) -> bool {
        matches!(self, Self::SharedRows(SharedRowsCommand::Conflict(..)))
    }

    /// Whether it is `compare`.
    pub fn is_comparison(&self) -> bool {
        matches!(self, Self::Compare(_))
    }

    /// Whether it may affect the commit latency other than through the rule, the commit level or the links.
    pub(crate) fn may_disturb_commits(&self) -> bool {
        !matches!(
            self.split_group().1,
            Self::Rule(_)
                | Self::Link(_)
                | Self::Region(_)
                | Self::Trace(_)
                | Self::Why(_)
                | Self::Workload(WorkloadCommand::Commit(_) | WorkloadCommand::Write(1))
        )
    }
}
