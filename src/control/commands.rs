//! Validates commands, starts them, and reports their results.
//!
//! Each family of [`replab_cluster::command`] has a file here with its `CommandHandler`. `routing` finds the groups that
//! a command is for, `admit` decides whether it may run, and `requests` starts it.

pub mod admit;
mod archive;
pub mod by_hand;
pub mod checks;
mod compare;
pub mod effects;
mod exam;
pub mod examples;
pub mod handler;
mod handover;
mod heal;
mod lab;
mod link;
pub mod member;
mod node;
pub mod patroni;
mod region;
pub mod repair_effect;
pub mod requests;
mod restore;
mod role_changes;
pub mod routing;
mod rule;
mod shared_rows;
mod shell;
mod subscriptions;
pub mod trace;
mod verify;
mod watch;
pub mod why;
mod workload;

pub use by_hand::ByHand;
