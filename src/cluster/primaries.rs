//! Several primaries that get each other's writes by logical replication.

pub mod conflict_row;
pub mod delivery;
pub mod differences;
pub mod row_checks;
pub mod row_gaps;
pub mod subscription_status;
pub mod subscriptions;
