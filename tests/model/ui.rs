//! The screen and its keys.

mod highlights;
mod labels;
mod markdown;
mod marks;
pub mod readable;
pub mod screens;
