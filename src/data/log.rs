//! The logs of the servers. `events` classifies a line, `logged_errors` keeps the errors of a server's current run, and
//! `known_errors` has the common ones. `own_logins` tells the lab's logins from those of others.

pub mod cause_name;
pub mod events;
pub mod known_errors;
pub mod logged_errors;
pub mod pattern;
