//! Servers: the desired topology, samples of their state, and what is derived from them.

pub mod data_directory;
pub(crate) mod disk;
pub mod inspection;
pub(crate) mod lifecycle;
pub mod limits;
pub(crate) mod node;
pub(crate) mod progress;
pub mod psql;
pub mod recovery;
pub(crate) mod roles;
pub mod sample;
pub mod session_waits;
pub mod setup;
pub mod slots;
pub mod snapshot;
pub mod sql_result;
pub mod sql_sessions;
pub mod standby_settings;
pub mod statements;
pub(crate) mod subscribers;
pub mod topology;
pub mod watch;
