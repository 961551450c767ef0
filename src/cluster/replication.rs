//! How standbys replicate from their primary, and the commits that wait for them.

mod following;
mod lag;
pub mod largest_lag;
mod primary_rule;
mod rule_description;
pub mod rule_wording;
pub(crate) mod silence;
pub mod status;
pub mod sync_candidates;
pub mod takeover;
pub mod waiting_commits;
pub mod wal_extent;
pub mod wal_senders;
