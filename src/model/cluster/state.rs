//! The structs that own all state: a `lab` has its `group`s, and what is `shared` between them.

pub(crate) mod group;
pub(crate) mod initial_state;
mod journal;
pub mod lab;
pub(crate) mod operations;
pub(crate) mod shared;
