//! What the lab's clients are asked to do, and what they measure.

pub mod commit_level;
pub mod comparison;
pub mod dumps;
pub mod exam;
pub mod node_rows;
pub mod reads;
pub mod shop;
pub mod trace;
pub mod write_ids;
pub mod writer;
