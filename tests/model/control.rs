//! Commands, findings and advice.

mod commands;
mod incidents;
mod repairs;
mod situation;
