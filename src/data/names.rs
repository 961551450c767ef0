//! The names that the lab uses on its servers.

/// The `application_name` of the lab's own connections.
pub const CONTROL_NAME: &str = "replab control";

/// The `application_name` of the `sql` command.
pub const CONSOLE_APPLICATION: &str = "replab prompt";

/// The database with the lab's tables.
pub const LAB_DATABASE: &str = "lab";

/// The table that the clients write to.
pub const WRITES_TABLE: &str = "replab.writes";
