//! The state of a cluster, and the subjects that it consists of. Only this crate can add a method to that state.
//!
//! The subjects use each other's types. One that wants a command to run returns it, and the lab starts it. Commands and
//! journal entries are defined here because they carry the subjects' types, but `replab-control` runs the commands.

#![warn(clippy::wildcard_enum_match_arm)]

pub mod archive;
pub mod command;
pub mod decisions;
pub mod effect;
pub mod failover;
pub mod fault_log;
pub mod faults;
pub mod incident;
pub mod journal;
pub mod lesson_policy;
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
pub mod wording;
pub mod work;

pub use faults::Fault;
pub use nodes::node::{LogEntry, Node, ReportedState, SampledPosition};
pub use state::cluster::{Cluster, Model, ModelMut};
pub use state::group::Group;
pub use state::operations::Op;
pub use state::shared::{LabStage, Shared};
pub use work::writer::{GuestClients, Writer};
