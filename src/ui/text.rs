//! Turns text and numbers into lines of a given width.

pub(crate) mod command_lines;
pub mod glossary;
pub(crate) mod large_text;
pub(crate) mod markdown;
pub(crate) mod metrics;
pub mod prose;
