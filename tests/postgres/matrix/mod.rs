//! Twelve faults by four commit modes on a real lab: what a client observed, what was lost, what the lab reported, and the time to detection
//! and to recovery. docs/faults.md is generated from it.

#![allow(dead_code, reason = "each test program uses another part")]

pub mod cell;
pub mod faults;
pub mod page;
