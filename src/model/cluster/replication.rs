//! How standbys replicate from their primary, and the commits that wait for them.

pub mod lag;
mod rule_description;
pub mod status;
pub(crate) mod sync_candidates;
pub mod sync_rule;
pub mod takeover;
pub mod waiting_commits;
pub mod wal_extent;
pub(crate) mod wal_senders;
