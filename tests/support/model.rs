//! What tests without a server share.

pub mod models;
pub mod mutate;
pub mod simulated;
