//! The structs that own all state: a `cluster` has its `group`s, and what is `shared` between them.

pub mod cluster;
pub mod group;
pub mod initial_state;
mod journal;
pub mod operations;
pub mod shared;
