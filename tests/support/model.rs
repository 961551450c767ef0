//! What tests without a server share.

pub mod simulated;
pub mod mutate;
pub mod models;
