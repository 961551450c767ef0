//! Works out what is wrong with a cluster, and runs the commands that change it.
//!
//! The two need each other: advice only names a command that the lab would accept, and a command's result says what is
//! still wrong.

#![warn(clippy::wildcard_enum_match_arm)]

pub mod commands;
pub mod diagnosis;

pub use diagnosis::Diagnoser;
