//! What follows from the faults of links: timeouts, and which links the lab can't fault.

mod connections;
mod direct;
pub mod timeouts;
