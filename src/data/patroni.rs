//! What the lab observes of Patroni and etcd.

pub mod log;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{NodeName, Stamp, worded};

/// The cluster's name: Patroni's `scope`.
pub const SCOPE: &str = "lab";

/// The name of etcd as an end of links.
pub const ETCD: &str = "etcd";

/// What a lab under Patroni has besides its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatroniPlan {
    /// 1 or 3.
    pub etcd_members: u8,
    /// Whether the shells have HAProxy.
    pub haproxy: bool,
}

impl PatroniPlan {
    /// Fails for a number of etcd's members that a lab can't have.
    pub fn validate_etcd_members(count: u32) -> Result<u8, String> {
        match count {
            1 => Ok(1),
            3 => Ok(3),
            _ => Err("etcd has 1 or 3 members here; with 2, it needs both for a quorum".to_owned()),
        }
    }
}

/// A program that the lab runs besides PostgreSQL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Service {
    Patroni(NodeName),
    /// A member of etcd, counted from 1.
    Etcd(u8),
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Patroni(node) => write!(f, "Patroni on {node}"),
            Self::Etcd(member) => write!(f, "etcd {member}"),
        }
    }
}

worded! {
    /// The state of a service's process.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum ServiceState {
        Running = "running",
        Frozen = "frozen",
        Down = "down",
    }
}

worded! {
    /// Patroni's `synchronous_mode`.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub enum SynchronousMode {
        #[default]
        Off = "off",
        On = "on",
        Quorum = "quorum",
    }
}

/// The dynamic configuration in etcd, as far as the lab shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DynamicConfig {
    pub ttl_s: u64,
    pub loop_wait_s: u64,
    pub synchronous_mode: SynchronousMode,
    /// `synchronous_node_count`. None if unknown.
    pub synchronous_node_count: Option<u32>,
    /// `synchronous_mode_strict`. It counts only with a synchronous mode.
    pub is_strict: bool,
    pub has_failsafe_mode: bool,
    pub is_paused: bool,
    /// `postgresql.use_pg_rewind`. None if unknown.
    pub uses_pg_rewind: Option<bool>,
    /// Whether it has `postgresql.pg_hba`, with which Patroni overwrites each node's file.
    #[serde(default)]
    pub has_pg_hba: bool,
    /// `maximum_lag_on_failover`, in bytes. None if unknown.
    pub max_lag_bytes: Option<u64>,
}

impl DynamicConfig {
    /// Whether Patroni promises to promote only a standby that has all acknowledged writes.
    pub fn is_synchronous(&self) -> bool {
        self.synchronous_mode != SynchronousMode::Off
    }
}

/// The leader key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub holder: NodeName,
    /// Whole seconds until it expires.
    pub left_s: u64,
}

impl Lease {
    /// When it was last renewed, within a second.
    pub fn renewed_at(&self, config: &DynamicConfig, now: Stamp) -> Stamp {
        let age_s = config.ttl_s.saturating_sub(self.left_s.saturating_add(1));
        Stamp(now.0.saturating_sub(age_s.saturating_mul(1_000_000)))
    }
}

/// The cluster's keys in etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdKeys {
    /// None while there is no leader.
    pub lease: Option<Lease>,
    pub config: DynamicConfig,
    /// The standbys that may be promoted in a synchronous mode.
    pub sync_standbys: Vec<NodeName>,
    /// Whether a switchover or a manual failover is requested.
    pub is_handover_requested: bool,
    /// The addresses that members have published, and that don't lead to them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub wrong_addresses: Vec<PublishedAddress>,
}

/// An address under which a member tells the others to reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedAddress {
    pub member: NodeName,
    /// Whether it is that of the REST API; else it is that of PostgreSQL.
    pub is_api: bool,
    /// "host:port".
    pub address: String,
}

/// A Patroni's answer to `GET /primary`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Whether its status code was 200: a load balancer sends clients there.
    pub passes_primary_check: bool,
    /// Patroni's words, such as "replica" and "running".
    pub role: String,
    pub state: String,
    pub needs_restart: bool,
    pub has_nofailover_tag: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_nosync_tag: bool,
    /// Whether it requires a watchdog, and can't use it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_watchdog_failed: bool,
    /// The name of its cluster, unless that is [`SCOPE`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_scope: Option<String>,
}

/// [`ETCD`], as a name.
pub fn etcd_name() -> NodeName {
    ETCD.parse().unwrap_or_else(|_| unreachable!("it is a valid name"))
}

/// What a node's watchdog has received, or has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchdogEvent {
    /// Patroni has sent a keepalive: the next one is due within so many seconds.
    Fed {
        timeout_s: u64,
    },
    Disarmed,
    /// No keepalive came for so many seconds, and the node is being killed.
    Fired {
        timeout_s: u64,
    },
}

/// An observation of Patroni or etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatroniObservation {
    /// A process has changed its state.
    Process(Service, ServiceState),
    /// The answer of a REST API has changed; None if there is none.
    Status(NodeName, Option<MemberStatus>),
    /// The keys have changed, or why they can't be read.
    Keys(Result<EtcdKeys, String>),
    /// New messages in a Patroni's log.
    Log(NodeName, Vec<String>),
    Watchdog(NodeName, WatchdogEvent),
    /// A Patroni has exited with this error.
    Failed(NodeName, Vec<String>),
}
