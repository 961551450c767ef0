//! The lab's state, and [`apply`], the only function that changes it. It reads no clock, does no I/O and never
//! awaits.
//!
//! Each event arrives as a [`cluster::messages::Msg`] with its time; the work that follows goes out as
//! [`cluster::messages::Effect`]s. The same messages always produce the same model. A replay also follows the
//! recorded [`cluster::decisions`].
//!
//! The modules are layers, and each uses only those after it: `update`, [`lessons`], [`commands`], [`diagnosis`],
//! [`cluster`] and [`vocabulary`]. `tests/model/layers.rs` checks that, and lists the exceptions.

#![warn(clippy::wildcard_enum_match_arm)]

pub mod cluster;
pub mod commands;
pub mod diagnosis;
mod lab;
pub mod lessons;
mod snapshots;
mod update;
pub mod vocabulary;

pub use cluster::faults::Fault;
pub use cluster::nodes::node::{LogEntry, Node, ReportedState, SampledPosition};
pub use cluster::state::group::Group;
pub use cluster::state::lab::{Cluster, Model, ModelMut};
pub use cluster::state::operations::Op;
pub use cluster::state::shared::{LabStage, Shared};
pub use cluster::work::writer::{GuestClients, Writer};
pub use diagnosis::Diagnoser;
pub use lab::{Lab, LabModel};
pub use update::{Applied, Submitted, apply, update};
pub use vocabulary::ids::{NodeName, OpId, Stamp, WriteId};
pub use vocabulary::lsn::Lsn;
pub use vocabulary::mutex::lock_ignoring_poison;
pub use vocabulary::steps::ExactStep;
pub use vocabulary::text::escape_control_chars;

/// The default major version of PostgreSQL.
pub const POSTGRES: u32 = 18;
