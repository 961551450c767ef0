//! PostgreSQL as the lab uses it: configuration files, all SQL text, control connections, and the writers' wire
//! protocol.

pub mod archive;
pub mod classify;
pub mod conf;
mod config_files;
pub mod connect;
pub mod conninfo;
pub mod console;
pub mod control;
pub mod driver;
pub mod files;
pub mod framing;
pub mod overload;
pub mod patroni;
pub mod polling;
pub mod probe;
pub mod programs;
pub mod psql_traffic;
pub mod quote;
pub mod restore;
pub mod script;
pub mod secret;
pub mod sql;
pub mod startup_message;
pub mod traced_commit;
pub mod trial_restore;
pub mod versions;
pub mod wal_stream;
pub mod watch;
pub mod wire;

pub use classify::{Classifier, WriteOutcome};
pub use console::{Console, Privileges, QueryLimits, QueryResponse, ServerMessage};
pub use control::{Control, ControlError, ServerError};
pub use secret::{Passwords, Secret, TemplateKey};
pub use wire::{Insert, Login, Wire, WireError};
