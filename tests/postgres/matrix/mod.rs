//! Twelve faults by five modes on a real lab: what a client observed, what was lost, and what the lab reported.

pub mod cell;
pub mod faults;
mod page;
