//! The servers: their planned topology, and the results of sampling and querying them.

pub mod inspection;
pub mod limits;
pub mod psql;
pub mod recovery;
pub mod sample;
pub mod setup;
pub mod sql_result;
pub mod standby_settings;
pub mod topology;
pub mod watch;
