//! A cluster under Patroni. Patroni decides, and the lab observes: roles still come from SQL samples.
//!
//! `observations` follows the processes, the REST APIs and etcd, and `messages` what `log` reads. `handovers` measures
//! the changes of leader, and `clients` routes the writers.

use replab_data::patroni::{
    ETCD, EtcdKeys, Lease, MemberStatus, PatroniPlan, Service, ServiceState, SynchronousMode, etcd_name,
};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::{Group, Node};

pub mod clients;
pub mod handovers;
pub mod observations;
pub mod recent_log;

/// Why `--keep` and its key are refused.
pub const CANNOT_BE_KEPT: &str = "a lab under Patroni can't be kept, because its nodes reach etcd through replab";

/// A lease that is older than `loop_wait` by more than this many seconds is no longer being renewed. etcd rounds down.
const RENEWAL_SLACK_S: u64 = 2;

/// Why a Patroni has ended that nobody has stopped or killed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExitReason {
    /// The lines of its fatal error.
    Error(Vec<String>),
    /// Its watchdog has killed the node.
    Watchdog { timeout_s: u64 },
}

/// One node's Patroni.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub name: NodeName,
    pub process: ServiceState,
    /// None while its REST API doesn't answer.
    pub status: Option<MemberStatus>,
    /// What it has logged since it last had nothing to do, each message once and the newest last.
    pub messages: Vec<String>,
    /// When its watchdog resets the node; None unless that is armed.
    pub watchdog_deadline: Option<Stamp>,
    /// None again once it is started.
    pub exit_reason: Option<ExitReason>,
    /// When `process` or `status` last changed.
    pub changed_at: Stamp,
}

impl Member {
    pub fn is_running(&self) -> bool {
        self.process == ServiceState::Running
    }

    pub fn other_scope(&self) -> Option<&str> {
        self.status.as_ref()?.other_scope.as_deref()
    }

    /// What it believes about its node, in a word or two.
    pub fn belief(&self) -> &str {
        let Some(status) = &self.status else {
            return if self.is_running() {
                "no answer"
            } else {
                self.process.word()
            };
        };

        if status.state != "running" {
            &status.state
        } else if status.passes_primary_check {
            "leader"
        } else {
            &status.role
        }
    }

    /// Whether Patroni reports that its server is running as a replica.
    pub fn is_running_replica(&self) -> bool {
        let is_replica = |status: &MemberStatus| status.state == "running" && status.role == "replica";
        self.status.as_ref().is_some_and(is_replica)
    }
}

/// What the lab knows of Patroni and etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Patroni {
    /// [`ETCD`], as a name.
    pub etcd_name: NodeName,
    /// The process of each member of etcd.
    pub etcd: Vec<ServiceState>,
    /// The keys when they were last read.
    pub keys: EtcdKeys,
    /// Why the lab can't read them now.
    etcd_error: Option<String>,
    pub members: Vec<Member>,
    pub has_watchdog: bool,
    /// Whether a sample has shown `synchronous_mode_strict` in force, and it has stayed on since.
    pub(crate) is_strict_in_force: bool,
    pub leadership: handovers::Leadership,
}

impl Patroni {
    /// The state after bring-up, before the first observation.
    pub(crate) fn new<'a>(plan: PatroniPlan, nodes: impl Iterator<Item = &'a NodeName>) -> Self {
        let member = |name: &NodeName| Member {
            name: name.clone(),
            process: ServiceState::Running,
            status: None,
            messages: Vec::new(),
            watchdog_deadline: None,
            exit_reason: None,
            changed_at: Stamp::default(),
        };

        Self {
            etcd_name: etcd_name(),
            etcd: vec![ServiceState::Running; plan.etcd_members.into()],
            keys: EtcdKeys::default(),
            etcd_error: None,
            members: nodes.map(member).collect(),
            has_watchdog: false,
            is_strict_in_force: false,
            leadership: handovers::Leadership::default(),
        }
    }

    pub fn member(&self, name: &NodeName) -> Option<&Member> {
        self.members.iter().find(|member| member.name == *name)
    }

    fn member_mut(&mut self, name: &NodeName) -> Option<&mut Member> {
        self.members.iter_mut().find(|member| member.name == *name)
    }

    /// Whether Patroni runs on this node.
    pub fn manages(&self, name: &NodeName) -> bool {
        self.member(name).is_some_and(Member::is_running)
    }

    /// All services with their states, etcd's first.
    pub(crate) fn services(&self) -> impl Iterator<Item = (Service, ServiceState)> {
        let etcd = (1..).map(Service::Etcd).zip(self.etcd.iter().copied());
        let of_member = |member: &Member| (Service::Patroni(member.name.clone()), member.process);
        etcd.chain(self.members.iter().map(of_member))
    }

    /// None if the lab has no such service.
    pub fn state_of(&self, service: &Service) -> Option<ServiceState> {
        let (_, state) = self.services().find(|(known, _)| known == service)?;
        Some(state)
    }

    pub fn running_etcd_members(&self) -> usize {
        let running = self.etcd.iter().filter(|state| **state == ServiceState::Running);
        running.count()
    }

    /// Whether more than half of etcd's members run.
    pub fn has_quorum(&self) -> bool {
        self.running_etcd_members() * 2 > self.etcd.len()
    }

    /// The keys, unless etcd can't be read now.
    pub fn current_keys(&self) -> Option<&EtcdKeys> {
        if self.etcd_error.is_none() && self.has_quorum() {
            Some(&self.keys)
        } else {
            None
        }
    }

    /// The leader key, if etcd can be read and has one.
    pub fn lease(&self) -> Option<&Lease> {
        self.current_keys()?.lease.as_ref()
    }

    /// The leader key, if its holder doesn't renew it any more.
    pub fn expiring_lease(&self) -> Option<&Lease> {
        let lease = self.lease()?;
        let config = &self.keys.config;
        let is_overdue = config.ttl_s.saturating_sub(lease.left_s) > config.loop_wait_s.saturating_add(RENEWAL_SLACK_S);
        (is_overdue || !self.manages(&lease.holder)).then_some(lease)
    }

    /// Whether a node's Patroni answers `/primary` with 200.
    pub fn passes_primary_check(&self, name: &NodeName) -> bool {
        let status = self.member(name).and_then(|member| member.status.as_ref());
        status.is_some_and(|status| status.passes_primary_check)
    }

    /// The node to which a load balancer sends new connections.
    pub fn node_passing_primary_check(&self) -> Option<&NodeName> {
        self.answering_node().filter(|name| self.passes_primary_check(name))
    }

    /// A node whose Patroni answers, the leader if it does.
    pub fn answering_node(&self) -> Option<&NodeName> {
        let answering = self.members.iter().filter(|member| member.status.is_some());
        let member = answering.min_by_key(|member| !self.passes_primary_check(&member.name))?;
        Some(&member.name)
    }
}

impl Group {
    /// Whether Patroni promises that a failover loses no acknowledged write.
    pub(crate) fn has_synchronous_patroni(&self) -> bool {
        let patroni = self.patroni.as_ref();
        patroni.is_some_and(|patroni| patroni.keys.config.is_synchronous())
    }

    /// Whether Patroni's synchronous mode lets a standby win an election. In quorum mode it needn't be one of the
    /// `synchronous` standbys itself, if they can confirm that it isn't behind.
    pub fn patroni_may_elect(&self, standby: &NodeName, synchronous: &[NodeName]) -> bool {
        let answers = |name: &NodeName| self.node(name).is_some_and(Node::is_responding);
        let Some(patroni) = &self.patroni else { return true };
        match patroni.keys.config.synchronous_mode {
            SynchronousMode::Off => true,
            SynchronousMode::On => synchronous.contains(standby),
            SynchronousMode::Quorum => synchronous.contains(standby) || synchronous.iter().any(answers),
        }
    }

    /// Whether Patroni promises that every acknowledged write is on a standby, whatever the rule is.
    pub(crate) fn has_strict_patroni(&self) -> bool {
        self.patroni.as_ref().is_some_and(|patroni| patroni.is_strict_in_force)
    }

    /// The holder of the leader key, if it accepts writes.
    pub(crate) fn writable_leader(&self) -> Option<&NodeName> {
        let holder = &self.patroni.as_ref()?.lease()?.holder;
        self.node(holder)?.accepts_writes().then_some(holder)
    }

    /// Whether this is the name of etcd as an end of links.
    pub fn is_etcd(&self, name: &NodeName) -> bool {
        self.patroni.is_some() && name.as_str() == ETCD
    }
}
