//! Plain data: names, units, samples, actions and their results. The crates that do I/O see nothing else of the lab.
//!
//! Nothing here knows the lab's state. A type belongs here only if one of those crates fills it or reads it.

#![warn(clippy::wildcard_enum_match_arm)]

pub mod action;
pub mod archive;
pub mod durations;
pub mod error_report;
pub mod event;
pub mod experiment;
pub mod failover;
pub mod goal_query;
pub mod ids;
pub mod log;
pub mod lsn;
pub mod mutex;
pub mod names;
pub mod network;
pub mod nodes;
pub mod outcome;
pub mod passwords;
pub mod patroni;
pub mod primaries;
pub mod ranges;
pub mod restore;
pub mod rng;
pub mod sentences;
pub mod settings;
pub mod sql;
pub mod steps;
pub mod sync_rule;
pub mod terms;
pub mod text;
pub mod time_axis;
pub mod tone;
pub mod units;
pub mod work;

pub use ids::{NodeName, OpId, Stamp, WriteId};
pub use lsn::Lsn;
pub use mutex::lock_ignoring_poison;
pub use steps::ExactStep;
pub use text::escape_control_chars;

/// The default major version of PostgreSQL.
pub const POSTGRES: u32 = 18;
