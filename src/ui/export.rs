//! Frames for pages and pictures, instead of a terminal.

pub mod animation;
pub(crate) mod svg;
