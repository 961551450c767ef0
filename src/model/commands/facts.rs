//! Static properties of each command, independent of the cluster's state. Each family declares them in its own file.

use crate::model::NodeName;

/// What a command does to the processes of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// They end.
    Ends,
    /// They are frozen: connected, but silent.
    Freezes,
    /// Frozen ones resume.
    Thaws,
    /// They are started, perhaps after they were ended.
    Starts,
    /// The node's data is copied from another node, then they are started.
    IsCopied,
    /// They end, and the data is deleted.
    IsTakenAway,
}

/// What a command does to the role of the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Part {
    /// Nothing.
    #[default]
    Stays,
    /// Meanwhile the primary may be down, or another one may come up, so the failure detector doesn't count.
    IsUnsettled,
    /// It makes another node the primary.
    Moves,
}

/// The nodes that a fact is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeScope {
    /// None.
    #[default]
    Nobody,
    /// Those that the command names.
    Named,
    /// The node whose processes the command changes, and its upstream.
    ItsAndUpstreams,
    /// The node whose processes the command changes, and the primary.
    ItsAndPrimarys,
    /// Every node.
    Everybody,
}

/// How much of the lab a command is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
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
pub struct Facts {
    /// Nodes that must exist. The names in a synchronous rule aren't among them: they need not.
    pub names: Vec<NodeName>,
    /// The node that it creates.
    pub makes: Option<NodeName>,
    /// How much of the lab it is about.
    pub reach: Reach,
    /// Whether it may name nodes of several groups that subscriptions link. It runs in the group of the first.
    pub crosses: bool,
    /// What it does to the processes of a node, and of which one.
    pub fate: Option<(Fate, NodeName)>,
    /// What it does to the role of the primary.
    pub part: Part,
    /// Whether it moves standbys to another upstream.
    pub repoints: bool,
    /// Whether it changes settings of servers, so that earlier samples of them may be wrong.
    pub configures: bool,
    /// Whether it cuts standbys off for moments.
    pub severs: bool,
    /// Whether it changes subscriptions, or writes rows that they carry.
    pub shares: bool,
    /// Whether the container engine must answer for it.
    pub needs_engine: bool,
    /// Whether the user must confirm it, because it destroys something for good.
    pub asks_first: bool,
    /// Whether the primary that still runs becomes the lab's primary: `fence` and `rejoin`.
    pub keeps_running_primary: bool,
    /// Whether a read-only lab allows it.
    pub only_looks: bool,
    /// The nodes whose last sample decides whether it may run. The next sample may allow what that one refuses.
    pub judged_by: NodeScope,
    /// The nodes on which only the next sample shows what it did.
    pub shows_on: NodeScope,
}

impl Facts {
    /// The facts of a command that changes the processes of one existing node.
    pub(super) fn of(fate: Fate, node: &NodeName) -> Self {
        Self { names: vec![node.clone()], fate: Some((fate, node.clone())), needs_engine: true, ..Self::default() }
    }

    /// The facts of a command that names nodes and leaves their processes alone.
    pub(super) fn about(names: &[&NodeName]) -> Self {
        Self { names: names.iter().map(|n| (*n).clone()).collect(), ..Self::default() }
    }

    /// What it does to the processes of this node.
    pub fn fate_of(&self, node: &NodeName) -> Option<Fate> {
        self.fate.as_ref().filter(|(_, whose)| whose == node).map(|(fate, _)| *fate)
    }

    /// Whether it rejoins an existing node, with data copied from another.
    pub fn is_return(&self) -> bool {
        self.makes.is_none() && self.fate.as_ref().is_some_and(|(fate, _)| *fate == Fate::IsCopied)
    }

    /// The node that it takes out of service.
    pub fn victim(&self) -> Option<&NodeName> {
        self.fate.as_ref().filter(|(fate, _)| [Fate::Ends, Fate::Freezes].contains(fate)).map(|(_, node)| node)
    }

    /// Whether it creates, starts or rejoins this node.
    pub fn brings(&self, node: &NodeName) -> bool {
        [Some(Fate::Starts), Some(Fate::IsCopied)].contains(&self.fate_of(node))
    }

    /// Whether it ends processes of this node, or may do so as a side effect.
    pub fn ends(&self, node: &NodeName) -> bool {
        self.brings(node) || [Some(Fate::Ends), Some(Fate::IsTakenAway)].contains(&self.fate_of(node))
    }
}
