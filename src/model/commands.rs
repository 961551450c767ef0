//! Validates commands, starts them, and reports their results.
//!
//! Each family of [`crate::cluster::command`] has a file here with its `CommandHandler`. `routing` finds the groups that
//! a command is for, `admit` decides whether it may run, and `requests` starts it.

pub mod admit;
mod archive;
pub mod by_hand;
pub(crate) mod checks;
mod compare;
pub mod effects;
mod exam;
pub mod examples;
pub(crate) mod handler;
mod handover;
mod heal;
mod lab;
mod link;
pub(crate) mod member;
mod node;
pub mod patroni;
mod region;
pub mod repair_effect;
pub(crate) mod requests;
mod restore;
mod role_changes;
pub mod routing;
mod rule;
mod shared_rows;
mod shell;
mod subscriptions;
pub(crate) mod trace;
mod watch;
pub mod why;
mod workload;

pub use by_hand::ByHand;
