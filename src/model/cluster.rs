//! The subjects of a cluster, the state that holds them, and the commands and messages about them. These modules use
//! each other's types. A subject that wants a command to run returns it, and `update` starts it.

pub mod archive;
pub mod cause_name;
pub mod command;
pub mod decisions;
pub mod failover;
pub mod fault_log;
pub(crate) mod faults;
pub mod incident;
pub mod journal;
pub mod lesson_policy;
pub mod log;
pub mod messages;
pub mod network;
pub mod nodes;
pub mod old_rules;
pub mod overload;
pub mod patroni;
pub mod primaries;
pub mod replication;
pub mod restore;
pub mod state;
pub mod symptom;
pub(crate) mod wording;
pub mod work;
