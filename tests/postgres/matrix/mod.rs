//! Twelve faults by five modes on a real lab: what a client observed, what was lost, what the lab reported, and the
//! time to recovery. docs/faults.md is generated from it.

pub mod cell;
pub mod faults;
pub mod page;
