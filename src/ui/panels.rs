//! The panels, and the lines that several of them share. Each has a file of its own.

pub(crate) mod commits;
pub(crate) mod comparison;
pub(crate) mod detection;
pub(crate) mod graphs;
pub(crate) mod journal;
pub mod lesson;
pub(crate) mod patroni;
pub(crate) mod reads;
pub(crate) mod replication;
pub(crate) mod rule_text;
pub mod shell;
pub(crate) mod shop;
pub(crate) mod slots;
pub(crate) mod subscriptions;
pub(crate) mod timeline;
pub(crate) mod topology;
pub(crate) mod trace;
pub(crate) mod transcript;
pub(crate) mod watch;
pub(crate) mod writes;
