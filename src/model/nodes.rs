//! Servers: the desired topology, samples of their state, and what is derived from them.

pub(crate) mod clean_stop;
pub(crate) mod disk;
pub(super) mod lifecycle;
pub mod limits;
pub(super) mod node;
pub mod recovery;
pub(super) mod roles;
pub mod sample;
pub mod setup;
pub mod slots;
pub mod snapshot;
pub mod sql_result;
pub mod sql_sessions;
pub mod standby_settings;
pub(super) mod subscribers;
pub mod topology;
pub mod watch;
