//! What clients write and read, and what became of it.

pub(crate) mod acked_wal;
pub mod burst;
pub(crate) mod client_limit;
pub mod client_log;
pub mod commit_cost;
pub mod commit_level;
mod commit_rate;
pub mod comparison;
pub mod durability_guarantee;
pub mod exam;
pub mod history;
pub mod ledger;
pub mod loss;
pub mod loss_estimate;
pub mod marked_write;
pub mod node_rows;
pub mod other_writers;
pub(crate) mod read_routing;
pub mod readers;
mod reading_age;
pub mod shop;
pub mod stale_share;
pub(crate) mod timeline_writes;
pub mod trace;
pub mod verdict;
pub(crate) mod write_results;
pub(crate) mod writer;
