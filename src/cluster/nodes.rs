//! Servers: their last samples, and what is derived from them.

pub mod data_directory;
pub mod disk;
pub mod lifecycle;
pub mod node;
pub mod own_logins;
pub mod progress;
pub mod psql;
pub mod recovery;
pub mod roles;
pub mod session_waits;
pub mod slots;
pub mod snapshot;
pub mod sql_sessions;
pub mod standby_settings;
pub mod statements;
pub mod subscribers;
pub mod watch;
