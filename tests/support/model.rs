//! What tests without a server share.

pub mod hand_ins;
pub mod models;
pub mod mutate;
pub mod screen;
pub mod simulated;
