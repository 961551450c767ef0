//! What clients write and read, and what became of it.

pub mod acked_wal;
pub mod burst;
pub mod client_limit;
pub mod client_log;
pub mod commit_cost;
pub mod commit_level;
mod commit_rate;
pub mod crash;
pub mod dumps;
pub mod durability_guarantee;
pub mod history;
pub mod ledger;
pub mod loss;
pub mod loss_estimate;
pub mod loss_status;
pub mod marked_write;
pub mod other_writers;
pub mod read_routing;
pub mod readers;
mod reading_age;
pub mod stale_share;
pub mod timeline_writes;
pub mod trace_report;
pub mod trace_wording;
pub mod verdict;
pub mod write_results;
pub mod writer;
