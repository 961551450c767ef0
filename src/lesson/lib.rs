//! A lesson: its steps and conditions, how it is played on a cluster, and what the learner has done.

#![warn(clippy::wildcard_enum_match_arm)]

pub mod condition;
pub mod playback;
pub mod playing;
pub mod policy;
pub mod script;
