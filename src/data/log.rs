//! The logs of the servers. `events` classifies a line, `logged_errors` keeps the errors of a server's current run, and
//! `known_errors` has the common ones.

pub mod cause_name;
pub mod events;
pub mod known_errors;
pub mod logged_errors;
pub mod pattern;
