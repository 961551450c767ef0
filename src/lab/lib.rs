//! A [`Lab`], and [`apply`], the only function that changes it. It reads no clock, does no I/O and never awaits.
//!
//! Everything that happens arrives as a [`messages::Msg`] with its time, and the work that follows goes out as
//! [`Effect`](replab_cluster::effect::Effect)s. The same messages always produce the same lab. A replay also follows the
//! recorded [decisions](replab_cluster::decisions).

#![warn(clippy::wildcard_enum_match_arm)]

pub mod messages;
mod snapshots;
mod state;
mod update;

pub use state::{Lab, LabModel};
pub use update::{Applied, Submitted, apply, update};
