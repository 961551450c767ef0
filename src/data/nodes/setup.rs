//! How a server is set up, by its own account: where it streams from, where its data came from, and what it subscribes
//! to.

use serde::{Deserialize, Serialize};

use crate::nodes::recovery::RecoveryTarget;
use crate::{Lsn, NodeName};

/// The part of a sample from which `roles` derives the shape of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setup {
    /// Where a standby streams from; None on a primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
    /// Where a primary's timeline forked off; None on timeline 1 and on a standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fork: Option<Lsn>,
    /// The last copy that the data directory was started from, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copy: Option<DataCopy>,
    /// A primary's subscriptions, in all its databases.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<SampledSubscription>,
    /// `recovery_min_apply_delay` in milliseconds; None for 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub apply_delay_ms: Option<u64>,
    /// The recovery target that it was started with. A primary keeps the setting, without effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_target: Option<RecoveryTarget>,
    /// Whether `restore_command` is set.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_restore_command: bool,
    /// The settings whose change waits for a restart, each as "name = 'value in force' (from: source)".
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pending_restart: Vec<String>,
    /// Whether both `wal_log_hints` and `data_checksums` are off.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_hint_logging: bool,
    /// Whether it runs archive recovery from a base backup, or may have been promoted after one. So this identifies a
    /// restored copy only when the node's data has just been replaced.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_restored: bool,
}

/// The server that a connection string leads to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// "host:port", as far as the string names them; empty if there is no connection string. Never the password.
    pub address: String,
    /// The node at that address, or behind the relay there; None if the lab knows of none.
    pub node: Option<NodeName>,
    /// Whether that is the node's own address, so that no relay can apply faults to the connection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_direct: bool,
}

/// A standby's `primary_conninfo` and `primary_slot_name`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub peer: Peer,
    /// The name that it connects with: that of the connection string, else `cluster_name`, else "walreceiver".
    pub application_name: String,
    pub slot: Option<String>,
    /// The role that it logs in with; None for the lab's own, and empty if the connection string names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// What `backup_label.old` says. Both `pg_basebackup` and `pg_rewind` write the label, and the next start renames it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataCopy {
    /// Whether `pg_rewind` wrote it.
    pub rewound: bool,
    /// Its start time and WAL location, which distinguish it from earlier copies.
    pub started: String,
}

/// A row of `pg_subscription`, with the state of its workers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampledSubscription {
    pub name: String,
    pub database: String,
    pub publisher: Peer,
    /// The database that it connects to, if that has another name; empty if the connection string names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publisher_database: Option<String>,
    /// The role that it logs in with; None if the connection string names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    pub enabled: bool,
    /// Whether its apply worker runs and has heard from the publisher.
    pub receives: bool,
    /// Whether a worker copies a table's existing rows.
    pub copies: bool,
    /// How often applying a change or copying a table has failed.
    pub errors: u64,
    /// Its name in log lines, such as "pg_16412". A recording may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// Whether its own `synchronous_commit` makes its commits wait for the server's synchronous standbys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_standbys: bool,
}

impl SampledSubscription {
    /// What identifies it on its server. Subscriptions in different databases may have the same name.
    pub fn key(&self) -> String {
        format!("subscription {} in {}", self.name, self.database)
    }

    /// The database that it connects to; empty if the connection string names none.
    pub fn source_database(&self) -> &str {
        self.publisher_database.as_ref().unwrap_or(&self.database)
    }

    /// The publisher's name, or its address if that is unknown to the lab.
    pub fn describe_publisher(&self) -> String {
        let unknown = || format!("an unknown server ({})", self.publisher.address);
        self.publisher.node.as_ref().map_or_else(unknown, ToString::to_string)
    }
}
