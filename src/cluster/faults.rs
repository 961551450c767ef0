//! The faults of a group now: of its nodes, of its links, and a second primary.

use replab_data::NodeName;
use replab_data::archive::segment::Segment;
use replab_data::network::links::{LinkEnd, LinkFault, LinkFaultKind};
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::topology::RegionName;
use replab_data::patroni::{Service, ServiceState};
use serde::{Deserialize, Serialize};

use crate::nodes::standby_settings::PauseReason;
use crate::patroni::Member;
use crate::{Cluster, Group, Model, Node};

/// A fault in force. One of a single node begins as a `NodeFault`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// A fault of a link.
    Link(LinkFault),
    /// Every link of a node (or of the clients) is cut, both ways.
    Isolated(LinkEnd),
    /// Every link between a region and all others is cut; with two regions in the lab, both are named.
    CutOff(Vec<RegionName>),
    Frozen(NodeName),
    Down(NodeName),
    /// The user has paused replay on a standby.
    ReplayPaused(NodeName),
    /// PostgreSQL has paused replay on a standby, and why: "max_connections 150 < 300 on p".
    ReplayStopped(NodeName, String),
    /// A standby has paused at its recovery target. `heal` leaves it there.
    AtRecoveryTarget(NodeName),
    /// A second primary of the same cluster runs: two histories diverge.
    Rival(NodeName),
    /// `archive fail` has broken a node's `archive_command`.
    ArchiveFails(NodeName),
    /// `archive lose` has taken a segment out of the archive.
    SegmentLost(Segment),
    /// A Patroni or a member of etcd is down or frozen.
    Service(Service, ServiceState),
}

impl Fault {
    /// A few words for the state line and for reports.
    pub fn describe(&self) -> String {
        match self {
            Self::Link(fault) => fault.to_string(),
            Self::Isolated(end) => format!("{end} is isolated"),
            Self::CutOff(regions) => match &regions[..] {
                [a, b] => format!("{a} and {b} are cut off from each other"),
                _ => format!("{} is cut off from all other regions", regions[0]),
            },
            Self::Frozen(n) => format!("{n} is frozen"),
            Self::Down(n) => format!("{n} is down"),
            Self::ReplayStopped(n, why) => format!("{n} has stopped replaying: {why}"),
            Self::ReplayPaused(n) => format!("replay on {n} is paused"),
            Self::AtRecoveryTarget(n) => format!("{n} is paused at its recovery target"),
            Self::Rival(n) => format!("{n} is a primary too"),
            Self::ArchiveFails(n) => format!("archiving is failing on {n}"),
            Self::SegmentLost(segment) => format!("the archive is missing {segment}"),
            Self::Service(service, state) => format!("{service} is {state}"),
        }
    }

    /// Whether it keeps this node's server from working.
    pub fn stops(&self, node: &NodeName) -> bool {
        match self {
            Self::Down(name) | Self::Frozen(name) => name == node,
            Self::Link(_)
            | Self::Isolated(_)
            | Self::CutOff(_)
            | Self::ReplayPaused(_)
            | Self::ReplayStopped(..)
            | Self::AtRecoveryTarget(_)
            | Self::Rival(_)
            | Self::ArchiveFails(_)
            | Self::SegmentLost(_)
            | Self::Service(..) => false,
        }
    }
}

impl Group {
    fn is_rival_primary(&self, node: &Node) -> bool {
        let same = self.has_own_system_identifier(node);
        same && node.is_primary_now() && self.primary.as_ref().is_some_and(|p| *p != node.name)
    }

    /// Other primaries of this cluster that run besides the lab's: a split brain.
    pub fn rival_primaries(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|n| n.is_running() && self.is_rival_primary(n))
    }

    /// All running primaries of this cluster, the lab's first; None if there is only one. One that is down or frozen
    /// accepts no writes.
    pub fn split_brain_primaries(&self) -> Option<Vec<&NodeName>> {
        let runs = |n: &&Node| n.is_running() && (n.is_primary_now() || self.is_just_promoted(n));
        let all: Vec<&NodeName> = self
            .primary_node()
            .filter(runs)
            .into_iter()
            .chain(self.rival_primaries())
            .map(|n| &n.name)
            .collect();
        (all.len() > 1).then_some(all)
    }
}

impl Model<'_> {
    /// Faults of links; a node or a region that is cut off from all others is one fault.
    fn active_link_faults(self) -> Vec<Fault> {
        // This runs at every message, and mostly no link has a fault.
        if self.shared.links.is_healthy() {
            return Vec::new();
        }

        let regions = self.shared.regions.isolated_regions(&self.shared.links);
        let by_region =
            |a: &LinkEnd, b: &LinkEnd| regions.iter().any(|(_, all)| all.iter().any(|(c, d)| (a, b) == (c, d)));
        let isolated = if regions.is_empty() {
            self.shared.links.isolated_ends(self.linked_nodes().into_iter())
        } else {
            Vec::new()
        };

        let is_covered = |f: &LinkFault| {
            let whole = by_region(&f.from, &f.to) || isolated.contains(&f.from) || isolated.contains(&f.to);
            f.both && f.kind == LinkFaultKind::Cut && whole
        };
        let rest = self
            .shared
            .links
            .faults()
            .into_iter()
            .filter(|f| !is_covered(f))
            .map(Fault::Link)
            .collect::<Vec<_>>();
        let regions = regions
            .iter()
            .map(|(names, _)| Fault::CutOff(names.iter().map(|name| (*name).clone()).collect()));
        regions
            .chain(isolated.iter().cloned().map(Fault::Isolated))
            .chain(rest)
            .collect()
    }

    /// The faults of this group's nodes and archive, and of all links.
    pub fn faults(self) -> Vec<Fault> {
        self.active_link_faults()
            .into_iter()
            .chain(self.group.node_faults())
            .chain(self.group.archive_faults())
            .chain(self.service_faults())
            .collect()
    }

    /// The services that don't run. A Patroni that has stopped with its PostgreSQL is a part of that node's fault.
    fn service_faults(self) -> Vec<Fault> {
        let Some(patroni) = &self.patroni else {
            return Vec::new();
        };

        let is_fault = |(service, state): &(Service, ServiceState)| match service {
            _ if *state == ServiceState::Running => false,
            Service::Patroni(name) => !patroni
                .member(name)
                .is_some_and(|member| self.is_stopped_with_node(member)),
            Service::Etcd(_) => true,
        };
        let stopped = patroni.services().filter(is_fault);
        stopped.map(|(service, state)| Fault::Service(service, state)).collect()
    }

    /// Whether a Patroni is down or frozen, and its PostgreSQL is too.
    pub fn is_stopped_with_node(self, member: &Member) -> bool {
        self.node(&member.name).is_some_and(|node| match member.process {
            ServiceState::Running => false,
            ServiceState::Frozen => node.is_frozen(),
            ServiceState::Down => node.is_down(),
        })
    }

    /// The faults of the whole lab, those of [`Self::faults`] first.
    pub fn lab_faults(self) -> Vec<Fault> {
        let others = self
            .shared
            .node_faults
            .iter()
            .filter(|(group, _)| *group != self.number);
        self.faults()
            .into_iter()
            .chain(others.map(|(_, fault)| fault.clone()))
            .collect()
    }
}

impl Cluster {
    /// Lets each of several groups see the faults of the others.
    pub fn share_node_faults(&mut self) {
        if self.group_count() > 1 {
            let faults = self
                .groups
                .iter()
                .flat_map(|group| group.node_faults().map(|fault| (group.number, fault)));
            self.shared.node_faults = faults.collect();
        }
    }
}

/// What is wrong with one node. `Group::fault_of` detects these.
#[derive(Clone, Debug)]
pub enum NodeFault {
    Frozen,
    Down,
    Rival,
    ReplayPaused(PauseReason),
}

impl NodeFault {
    /// None if it is too early to report it.
    fn into_fault(self, node: NodeName) -> Option<Fault> {
        Some(match self {
            Self::Frozen => Fault::Frozen(node),
            Self::Down => Fault::Down(node),
            Self::Rival => Fault::Rival(node),
            Self::ReplayPaused(PauseReason::User) => Fault::ReplayPaused(node),
            Self::ReplayPaused(PauseReason::Postgres(low)) => Fault::ReplayStopped(node, low.to_string()),
            Self::ReplayPaused(PauseReason::Target) => Fault::AtRecoveryTarget(node),
            Self::ReplayPaused(PauseReason::Unknown) => return None,
        })
    }
}

impl Group {
    /// The node's most serious fault.
    pub(crate) fn fault_of(&self, node: &Node) -> Option<NodeFault> {
        match node.state {
            NodeState::Frozen => Some(NodeFault::Frozen),
            // Its restore has failed, and is about to remove it.
            NodeState::Exited(_) if node.is_restored && node.sample.is_none() => None,
            NodeState::Exited(_) => Some(NodeFault::Down),
            NodeState::Created | NodeState::Running | NodeState::Unknown => self.fault_while_running(node),
        }
    }

    fn fault_while_running(&self, node: &Node) -> Option<NodeFault> {
        if node.is_restored {
            // A restored copy is meant to pause at its target, so that is no fault.
            None
        } else if self.is_rival_primary(node) {
            Some(NodeFault::Rival)
        } else {
            self.replay_pause_reason(node).map(NodeFault::ReplayPaused)
        }
    }

    pub(crate) fn node_faults(&self) -> impl Iterator<Item = Fault> {
        self.nodes
            .iter()
            .filter_map(|node| self.fault_of(node)?.into_fault(node.name.clone()))
    }
}
