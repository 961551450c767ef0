//! Lesson playback: steps, conditions, and what advances them.

pub mod condition;
pub(crate) mod playing;
pub mod policy;
pub mod script;
