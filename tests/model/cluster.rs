//! The cluster's subjects, each from its messages to the screen.

mod groups;
mod losses;
mod marked_write;
mod patroni;
pub mod primaries;
mod regions;
pub mod timeline;
mod trace;
mod waits;
mod watch;
